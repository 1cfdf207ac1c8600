"""Changes in how the kubelet runs Pods and reports their status."""

import asyncio
import base64
import dataclasses
import tempfile
from pathlib import Path
from unittest import mock

import pytest

from kubus.actors.kubelet.environment.environment import PodEnvironment, environment, expand_variables
from kubus.actors.kubelet.eviction.garbage_collection import insufficient_space_message
from kubus.actors.kubelet.eviction.ranking import rank_for_eviction
from kubus.actors.kubelet.pods.kuberuntime.backoff import Backoff
from kubus.actors.kubelet.pods.kuberuntime.compute import ProbeHealth, compute_pod_actions
from kubus.actors.kubelet.pods.qos import container_resources
from kubus.actors.kubelet.runtime import runtime_specs
from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError
from kubus.actors.kubelet.stats.usage import DiskUsage, PodUsage, Usage
from kubus.actors.kubelet.status.container_status import StatusInputs
from kubus.actors.kubelet.status.pod_status import generate_pod_status
from kubus.api import features
from kubus.api.meta import get_condition
from kubus.api.objects.declared_features import kubelet_features
from kubus.containerd.errors import UnimplementedError, error_from_grpc_status
from kubus.containerd.proto import cri_pb2 as cri
from tests.actors.kubelet.node.world import World, scenario
from tests.actors.kubelet.sample_pods import NOW_S, container, instance, pod, runtime, sandbox
from tests.simulated.upstream_changes.probes import changes_in

WEB, INIT = container("web"), container("init")
PROXY = container("proxy", restartPolicy="Always", startupProbe={"tcpSocket": {"port": 1}})
STARTED = {"proxy-1": ProbeHealth(started=True, ready=True)}


def starts(obj, observed, healths=None) -> list[str]:
    return [action.name for action in compute_pod_actions(obj, observed, healths or {}, Backoff(), NOW_S).start]


def test_containers_start_when_a_restarted_sidecar_passes_its_startup_probe():
    observed = runtime(instance(PROXY, "exited", exit_code=137), instance(PROXY, attempt=1))
    obj = pod(WEB, inits=(PROXY,), restartPolicy="Never")
    assert (starts(obj, observed), starts(obj, observed, STARTED)) == ([], ["web"])


def test_container_restarts_before_a_new_kubelet_has_probed_its_sidecar():
    assert starts(pod(WEB, inits=(PROXY,)), runtime(instance(PROXY), instance(WEB, "exited", exit_code=1))) == ["web"]


def test_init_container_runs_again_in_a_new_sandbox():
    observed = runtime(
        instance(INIT, "exited"), instance(WEB, "exited", exit_code=137), sandboxes=(sandbox(ready=False), sandbox(1))
    )
    assert starts(pod(WEB, inits=(INIT,)), observed) == ["init"]


def test_newest_sandbox_has_the_highest_attempt_although_the_clock_went_back():
    second = sandbox(1)
    second = dataclasses.replace(second, sandbox=dataclasses.replace(second.sandbox, created_ns=1))
    assert runtime(sandboxes=(second, sandbox(ready=False))).sandbox is second


@changes_in("1.36", before=None, after="Completed")
def test_pod_is_initialized_after_its_init_container_was_removed():
    status = generate_pod_status(pod(WEB, inits=(INIT,)), runtime(instance(WEB)), {}, StatusInputs(NOW_S))
    assert get_condition(status["conditions"], "Initialized")["status"] == "True"
    return status["initContainerStatuses"][0]["state"].get("terminated", {}).get("reason")


def test_resize_conditions_have_the_generation_of_their_resize():
    status, obj, conditions = {}, pod(WEB), {}
    for generation, kind in ((2, "PodResizeInProgress"), (3, "PodResizePending")):
        obj["metadata"]["generation"], conditions = generation, conditions | {kind: ("", "")}
        inputs = StatusInputs(NOW_S, more_conditions=conditions)
        status = generate_pod_status(obj, runtime(instance(WEB)), status, inputs)
    assert [get_condition(status["conditions"], kind)["observedGeneration"] for kind in conditions] == [2, 3]


@changes_in("1.34", before={}, after={"2MB": 4 << 20})
def test_container_gets_the_huge_pages_of_its_pod():
    obj = pod(WEB, resources={"limits": {"memory": "1Gi", "hugepages-2Mi": "4Mi"}})
    return container_resources(obj, WEB, 1 << 30).hugepage_limits


def test_eviction_compares_usage_with_pod_level_requests():
    within, above = pod(WEB, resources={"requests": {"memory": "1Gi"}}), pod(WEB)
    above["metadata"]["uid"] = "u2"
    usages = {
        uid: PodUsage(uid, "default", "p", Usage(working_set_bytes=used), ()) for uid, used in (("u1", 9), ("u2", 1))
    }
    assert rank_for_eviction([within, above], usages, "memory") == [above, within]


def test_dollar_sign_before_a_multibyte_character_is_kept():
    assert expand_variables("$£ $(A)", {"A": "€"}) == "$£ €"


def test_all_containers_restart_promptly_and_say_why(tmp_path: Path):
    rules = [{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [88]}}]

    async def play(world: World) -> None:
        ruled = container("web", restartPolicy="Never", restartPolicyRules=rules)
        world.create(ruled, rules={"run-seconds": "5", "exit-code": "88"}, restartPolicy="Never")
        await world.until(world.ready)
        assert await world.until(lambda: world.only()["restartCount"] == 1 and world.ready()) < 6
        last = world.only()["lastState"]["terminated"]
        assert (last["reason"], last["exitCode"]) == ("RestartingAllContainers", 137)
        assert len((await world.driver.list()).containers) == 2, "the previous instance has the previous log"

    scenario(tmp_path, play)


def test_sandbox_condition_is_true_before_the_image_is_pulled(tmp_path: Path):
    async def play(world: World) -> None:
        async def never(*arguments: object) -> None:
            await asyncio.Event().wait()

        world.driver.pull_image = never
        world.create(container("web", imagePullPolicy="Always"))
        await asyncio.sleep(5)
        assert get_condition(world.status()["conditions"], "PodReadyToStartContainers")["status"] == "True"
        assert "waiting" in world.only()["state"]

    scenario(tmp_path, play)


def test_deletion_interrupts_a_post_start_hook(tmp_path: Path):
    async def play(world: World) -> None:
        world.create(container("web", lifecycle={"postStart": {"sleep": {"seconds": 30}}}))
        await asyncio.sleep(2)
        world.api.request_deletion("p", 30)
        assert await world.until(lambda: world.api.pod("p") is None) < 5

    scenario(tmp_path, play)


def test_new_pod_with_pod_level_resources_reports_no_resize(tmp_path: Path):
    async def play(world: World) -> None:
        seen = set()

        def is_ready() -> bool:
            seen.update(condition["type"] for condition in world.status().get("conditions", ()))
            return world.ready()

        world.create(WEB, resources={"limits": {"cpu": "1", "memory": "1Gi"}})
        await world.until(is_ready)
        assert not [kind for kind in seen if "Resize" in kind]

    scenario(tmp_path, play)


def test_sidecar_is_resized_in_place(tmp_path: Path):
    async def play(world: World) -> None:
        sidecar = container("side", restartPolicy="Always", resources={"requests": {"cpu": "100m"}})
        world.create(WEB, inits=(sidecar,))
        await world.until(world.ready)
        resized = {"name": "side", "resources": {"requests": {"cpu": "200m"}}}
        world.api.edit("pods", "default/p", {"spec": {"initContainers": [resized]}}, "resize", kind="strategic")
        await world.until(lambda: world.status()["initContainerStatuses"][0]["resources"] == resized["resources"])
        assert world.status()["initContainerStatuses"][0]["restartCount"] == 0

    scenario(tmp_path, play)


def test_longest_restart_backoff_is_configurable(tmp_path: Path):
    async def play(world: World) -> None:
        world.create(WEB, rules={"run-seconds": "0.1", "exit-code": "1"})
        await asyncio.sleep(20)
        assert world.only()["restartCount"] >= 6  # 2 with the default

    scenario(tmp_path, play, max_container_restart_period_s=2)


def test_pod_resources_api_gets_only_active_pods(tmp_path: Path):
    async def play(world: World) -> None:
        world.create(WEB, name="finished", rules={"run-seconds": "1"}, restartPolicy="Never")
        world.create(WEB)
        await asyncio.sleep(5)
        assert world.status("finished")["phase"] == "Succeeded"
        assert [active["metadata"]["name"] for active in world.node.pods.admitted_pods()] == ["p"]

    scenario(tmp_path, play)


def test_events_have_the_version_and_uid_of_their_node_or_pod(tmp_path: Path):
    async def play(world: World) -> None:
        world.create(WEB)
        world.node._record_node_event("Normal", "Test", "A simulated node has no Events of its own.")
        await asyncio.sleep(5)
        subjects = (world.api.pod("p"), world.api.objects["nodes"]["w1"])
        found = {(event["involvedObject"]["apiVersion"], event["involvedObject"]["uid"]) for event in world.api.events}
        assert found == {("v1", subject["metadata"]["uid"]) for subject in subjects}

    scenario(tmp_path, play)


def test_rejected_pod_holds_no_resources(tmp_path: Path):
    async def play(world: World) -> None:
        whole = world.api.objects["nodes"]["w1"]["status"]["allocatable"]["cpu"]
        large = container("web", resources={"requests": {"cpu": whole}})
        world.create(large, name="rejected", nodeSelector={"absent": "label"})
        world.create(large)
        await world.until(world.ready)
        assert world.status("rejected")["phase"] == "Failed"

    scenario(tmp_path, play)


@changes_in("1.33", before=["Running", "Running"], after=["Pending", "Running"])
def test_pod_is_pending_while_it_initializes_again_after_a_reboot():
    def phase(init) -> str:
        instances = instance(WEB, "exited", exit_code=255), instance(init, attempt=1, sandbox_id=sandbox(1).sandbox.id)
        observed = runtime(*instances, sandboxes=(sandbox(ready=False), sandbox(1)))
        return generate_pod_status(pod(WEB, inits=(init,)), observed, {"phase": "Running"}, StatusInputs(NOW_S))[
            "phase"
        ]

    return [phase(INIT), phase(PROXY)]


def resize(world: World, name: str, cpu: str, is_guaranteed: bool = False) -> None:
    resized = {"name": "web", "resources": sized(cpu, is_guaranteed)}
    world.api.edit("pods", f"default/{name}", {"spec": {"containers": [resized]}}, "resize", kind="strategic")


def sized(cpu: str, is_guaranteed: bool = False) -> dict:
    amounts = {"cpu": cpu, "memory": "1Mi"}
    return {"requests": amounts} | ({"limits": amounts} if is_guaranteed else {})


@pytest.mark.parametrize(
    ("version", "advantage", "winner"),
    [("1.33", "priority", "first"), ("1.34", "priority", "second"), ("1.34", "class", "second"),
     ("1.34", "waiting time", "second"), ("1.34", "priority, but too large", "first")],
)  # fmt: skip
def test_deferred_resizes_are_allocated_in_order(tmp_path: Path, version: str, advantage: str, winner: str):
    """The Pod `first` is the first to retry after the resources are free."""

    async def play(world: World) -> None:
        def is_allocated(name: str) -> bool:
            return world.only(name)["allocatedResources"]["cpu"] != "1"

        cpus = int(world.api.objects["nodes"]["w1"]["status"]["allocatable"]["cpu"])
        is_guaranteed = advantage == "class"
        world.add_priority_class("high", 1)
        priority = {"priorityClassName": "high"} if "priority" in advantage else {}
        world.create(container("web", resources=sized("1")), name="first")
        world.create(container("web", resources=sized("1", is_guaranteed)), name="second", **priority)
        world.create(container("web", resources=sized(str(cpus - 2))), name="filler")
        await world.until(lambda: all(map(world.ready, ("first", "second", "filler"))))
        sizes = {"first": cpus - 1, "second": cpus - ("too large" not in advantage)}
        for name in ("second", "first") if advantage == "waiting time" else ("first", "second"):
            resize(world, name, str(sizes[name]), is_guaranteed and name == "second")
            await asyncio.sleep(6 if advantage == "waiting time" else 3)
        world.api.request_deletion("filler", 1)
        await asyncio.sleep(30)
        assert list(filter(is_allocated, sizes)) == [winner]

    with features.using(features.FeatureSet(version)):
        scenario(tmp_path, play)


@pytest.mark.parametrize(("version", "cpu", "error"), [("1.35", "2", None), ("1.36", "1", "not now")])
def test_runtime_refuses_a_resize(tmp_path: Path, version: str, cpu: str, error: str | None):
    async def play(world: World) -> None:
        world.driver.request_pod_resize = mock.AsyncMock(side_effect=RuntimeRejectedError("not now"))
        world.create(container("web", resources=sized("1")))
        await world.until(world.ready)
        resize(world, "p", "2")
        await asyncio.sleep(5)
        condition = get_condition(world.status()["conditions"], "PodResizeInProgress") or {}
        assert (world.only()["resources"]["requests"]["cpu"], condition.get("message")) == (cpu, error)

    with features.using(features.FeatureSet(version)):
        scenario(tmp_path, play)


def test_runtime_that_lacks_a_method_does_not_refuse():
    statuses = [("UNIMPLEMENTED", "unknown method"), ("UNKNOWN", "not implemented yet"), ("UNKNOWN", "NRI plugin: no")]
    assert [type(error_from_grpc_status(*status)) for status in statuses] == [
        *[UnimplementedError] * 2,
        RuntimeRejectedError,
    ]


@changes_in(
    "1.35",
    before="Failed to garbage collect required amount of images. Attempted to free 9 bytes, but only found 7 bytes "
    "eligible to free.",
    after="Insufficient free disk space on the node's image filesystem (96% of 10.5 GiB used). Failed to free "
    "sufficient space by deleting unused images (freed 7 bytes). Investigate disk usage, as it could be used by active "
    "images, logs, volumes, or other data.",
)
def test_failed_image_collection_states_the_disk_usage():
    return insufficient_space_message(DiskUsage(capacity_bytes=21 << 29, available_bytes=1 << 29), 9, 7)


@changes_in("1.34", before=[], after=["cpu1/thermal_throttle"])
def test_thermal_counters_are_masked():
    with tempfile.TemporaryDirectory() as cpus, mock.patch.object(runtime_specs, "CPUS_DIR", Path(cpus)):
        for name in ("cpu0/cache", "cpu1/thermal_throttle"):
            Path(cpus, name).mkdir(parents=True)
        return [path.removeprefix(f"{cpus}/") for path in runtime_specs.default_masked_paths() if cpus in path]


def test_binary_secret_in_a_variable_can_be_sent_to_the_runtime():
    secret = {"metadata": {"name": "s"}, "data": {"A": base64.b64encode(b"a\xff").decode()}}
    reference = {"name": "B", "valueFrom": {"secretKeyRef": {"name": "s", "key": "A"}}}
    user = container("web", envFrom=[{"secretRef": {"name": "s"}}], env=[reference])
    variables = environment(pod(user), user, PodEnvironment(lookup=lambda kind, name: secret))
    sent = [cri.KeyValue(key=key, value=value) for key, value in variables if key in "AB"]
    assert [cri.KeyValue.FromString(item.SerializeToString()).value for item in sent] == ["a\ufffd"] * 2


@changes_in("1.36", before=False, after=True)
def test_node_declares_websocket_streams():
    return "ExtendWebSocketsToKubelet" in kubelet_features()
