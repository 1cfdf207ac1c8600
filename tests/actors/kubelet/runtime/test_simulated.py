"""A simulated node assumes whatever lets a Pod run, unless the user says otherwise."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from kubus.actors.kubelet.node import machine
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedDriver
from kubus.actors.kubelet.runtime.simulated.rules import container_behavior
from kubus.api.config import KubeletConfig
from kubus.api.objects.pods import is_ready
from kubus.node import mounting
from tests.actors.kubelet.node.world import World, scenario
from tests.actors.kubelet.sample_pods import container, pod

HTTP_HOOK = {"httpGet": {"host": "127.0.0.1", "port": 1}}
PROFILE = {"type": "Localhost", "localhostProfile": "absent"}
ALL_MEMORY = {"requests": {"memory": "64Gi"}}


def mounted(**source: Any) -> dict[str, Any]:
    mount = {"name": "v", "mountPath": "/v"}
    return {"containers": [container(volumeMounts=[mount])], "volumes": [{"name": "v", **source}]}


UNKNOWABLE = {
    "user of the image": {"securityContext": {"runAsNonRoot": True, "runAsGroup": 5}},
    "present image": {"containers": [container(imagePullPolicy="Never")]},
    "pull secret": {"imagePullSecrets": [{"name": "absent"}]},
    "image volume": mounted(image={"reference": "example.com/data:1"}),
    "host socket": mounted(hostPath={"path": "/absent", "type": "Socket"}),
    "host device": mounted(hostPath={"path": "/dev/absent", "type": "CharDevice"}),
    "CSI driver": mounted(csi={"driver": "example.com"}),
    "profiles": {"securityContext": {"seccompProfile": PROFILE, "appArmorProfile": PROFILE}},
    "runtime features": {"hostUsers": False, "securityContext": {"supplementalGroupsPolicy": "Strict"}},
    "HTTP hooks": {"containers": [container(lifecycle={"postStart": HTTP_HOOK, "preStop": HTTP_HOOK})]},
    "memory usage": {"containers": [container(resources=ALL_MEMORY)]},
}


def warnings_of(world: World) -> str:
    return "\n".join(event["message"] for event in world.api.events if event["type"] == "Warning")


@pytest.mark.parametrize("subject", UNKNOWABLE)
def test_a_pod_runs_and_stops_without_a_warning(tmp_path: Path, subject: str) -> None:
    async def play(world: World) -> None:
        spec = dict(UNKNOWABLE[subject])
        world.create(*spec.pop("containers", ()), **spec)
        await asyncio.sleep(30)
        assert world.ready()
        world.api.request_deletion("p", 5)
        await asyncio.sleep(10)
        assert (world.api.pod("p"), warnings_of(world)) == (None, "")

    scenario(tmp_path, play)


@pytest.mark.parametrize(
    ("fields", "rules", "warning"),
    [
        ({"securityContext": {"runAsUser": 0}}, {}, "runAsUser breaks non-root policy"),
        ({}, {"image-user": "0"}, "image will run as root"),
        ({}, {"container.web.image-user": "nginx"}, "non-numeric user (nginx)"),
        ({"lifecycle": {"postStart": {"httpGet": {"port": "undeclared"}}}}, {}, "PostStartHook failed"),
        ({"resources": {"requests": {"memory": "40Gi"}}}, {}, "low on resource: memory"),
    ],
)
def test_what_the_user_has_stated_still_fails(tmp_path: Path, fields: dict, rules: dict, warning: str) -> None:
    async def play(world: World) -> None:
        world.create(container("web", **fields), rules=rules, securityContext={"runAsNonRoot": True})
        await asyncio.sleep(20)
        assert not world.ready() and warning in warnings_of(world)

    scenario(tmp_path, play, eviction_hard={"memory.available": "50%"})


def test_the_kernel_of_the_machine_has_no_effect(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mounting, "supports_recursive_readonly", lambda: False)

    async def play(world: World) -> None:
        mount = {"name": "v", "mountPath": "/v", "readOnly": True, "recursiveReadOnly": "Enabled"}
        world.create(container(volumeMounts=[mount]), volumes=[{"name": "v", "emptyDir": {}}])
        await world.until(world.ready)
        assert mount in world.only()["volumeMounts"]

    scenario(tmp_path, play)


@pytest.mark.parametrize(
    ("own", "port", "expected"),
    [("10.1.2.3", None, "10.1.2.3"), ("127.0.0.1", None, "192.0.2.1"), ("127.0.0.1", 0, "127.0.0.1")],
)
def test_only_a_node_that_listens_has_a_loopback_address(
    monkeypatch, own: str, port: int | None, expected: str
) -> None:
    monkeypatch.setattr(machine, "own_address", lambda: own)
    assert machine.simulated_address(KubeletConfig(port=port)) == expected


def create_pod_of_job(world: World, annotations: dict[str, str]) -> None:
    made = pod(container("web"), inits=(container("side", restartPolicy="Always"),), restartPolicy="Never")
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": "j", "uid": "1"}
    made["metadata"] = {"name": "p", "namespace": "default", "ownerReferences": [owner], "annotations": annotations}
    world.api.put("pods", made)


def test_the_sidecar_of_a_job_runs_until_it_is_stopped(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        create_pod_of_job(world, {"simulated.kubus.dev/container.web.run-seconds": "20"})
        await world.until(lambda: world.status().get("phase") == "Succeeded")
        assert (world.status()["initContainerStatuses"][0]["restartCount"], warnings_of(world)) == (0, "")

    scenario(tmp_path, play)


def test_a_job_still_ends_after_a_restart_of_the_kubelet(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        create_pod_of_job(world, {})
        await world.until(world.ready)
        await world.kill()
        world.driver = SimulatedDriver(0.05, world.clock)
        await world.start()
        await world.until(lambda: world.status()["phase"] == "Succeeded")

    scenario(tmp_path, play)


@pytest.mark.parametrize(
    ("rules", "was_ready"),
    [({"exit-code": "1"}, False), ({"run-seconds": "0"}, False), ({"exit-code": "1", "run-seconds": "1"}, True)],
)
def test_a_container_that_exits_at_once_is_never_ready(tmp_path: Path, rules: dict, was_ready: bool) -> None:
    async def play(world: World) -> None:
        changes = []
        world.api.feed.observe(changes.append)
        world.create(rules=rules)
        await asyncio.sleep(20)
        assert world.only()["restartCount"] == 2
        assert any(is_ready(one.new) for one in changes if one.key.startswith("/registry/pods/")) is was_ready

    scenario(tmp_path, play)


@pytest.mark.parametrize("text", ["inf", "9" * 400, str(2**31)], ids=["infinity", "400 digits", "32 bits"])
def test_an_exit_code_that_a_status_cannot_hold_is_ignored(text: str) -> None:
    assert container_behavior({"simulated.kubus.dev/exit-code": text}, "c", True, 0).exit_code == 0
