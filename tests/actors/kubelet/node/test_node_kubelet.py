"""Tests of a whole node in virtual time, with a real kubelet, a simulated runtime and a fake API server."""

import asyncio
import json
import random
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.runtime.runtime import ExecResult
from kubus.api import features
from kubus.api.config import PriorityGrace
from kubus.api.meta import get_condition
from tests.actors.kubelet.node.world import World, kill_sandbox, scenario
from tests.actors.kubelet.sample_pods import container
from tests.support.seeds import tiered

CRITICAL = "system-cluster-critical"


def test_node_registers_and_renews_its_lease(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        nodes = world.api.objects["nodes"]
        await world.until(world.has_node_status)
        ready = {item["type"]: item["status"] for item in nodes["w1"]["status"]["conditions"]}
        assert ready == {"MemoryPressure": "False", "DiskPressure": "False", "PIDPressure": "False", "Ready": "True"}
        assert nodes["w1"]["metadata"]["labels"]["kubernetes.io/hostname"] == "w1"
        leases = world.api.objects["leases.coordination.k8s.io"]
        first = leases["kube-node-lease/w1"]["spec"]["renewTime"]
        await asyncio.sleep(25)
        assert leases["kube-node-lease/w1"]["spec"]["renewTime"] > first
        statuses = world.api.writes.count(("patch", "nodes"))
        await asyncio.sleep(200)
        assert world.api.writes.count(("patch", "nodes")) == statuses, "an unchanged status is not written"
        await asyncio.sleep(200)
        assert world.api.writes.count(("patch", "nodes")) == statuses + 1, "except every five minutes"
        world.api.drop("nodes", "w1")
        await world.until(world.has_node_status)

    scenario(tmp_path, play)


def test_node_that_is_marked_unresponsive_reports_its_status_at_once(tmp_path: Path) -> None:
    """Otherwise a pool could replace a node that has just recovered."""

    async def play(world: World) -> None:
        def ready() -> dict[str, Any]:
            return get_condition(world.api.objects["nodes"]["w1"]["status"]["conditions"], "Ready") or {}

        await world.until(world.has_node_status)
        for _ in range(5):
            await asyncio.sleep(13)
            world.api.mark_unresponsive("w1")
            assert await world.until(lambda: ready()["status"] == "True") < 0.1

    scenario(tmp_path, play)


def test_a_pod_runs_and_is_deleted(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        before = world.api.writes.count(("patch", "pods"))
        world.create()
        took_s = await world.until(lambda: world.ready())
        assert took_s < 0.08
        assert world.api.writes.count(("patch", "pods")) - before == 1, "one status write for a quick start"
        assert world.status()["podIP"].startswith("10.0.0.")
        world.api.request_deletion("p", 5)
        await world.until(lambda: world.api.pod("p") is None)
        state = await world.driver.list()
        assert (list(state.sandboxes), list(state.containers)) == ([], [])
        reasons = [event["reason"] for event in world.api.events]
        assert reasons == ["Pulled", "Created", "Started", "Killing"]

    scenario(tmp_path, play)


def test_slow_start_reports_an_intermediate_status(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(rules={"start-latency-ms": "2000"})
        await world.until(lambda: bool(world.status().get("containerStatuses")), 1.5)
        assert world.only()["state"]["waiting"]["reason"] == "ContainerCreating"
        await world.until(lambda: world.ready())

    scenario(tmp_path, play)


def test_a_crash_loop_backs_off_as_documented(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(rules={"exit-code": "1", "run-seconds": "0.5"})
        begin, starts = world.clock.monotonic(), []
        while world.clock.monotonic() - begin < 900:
            count = (world.status().get("containerStatuses") or [{}])[0].get("restartCount", 0)
            if count > len(starts):
                starts.append(world.clock.monotonic() - begin)
            await asyncio.sleep(0.2)
        gaps = [round(later - sooner) for sooner, later in zip(starts, starts[1:], strict=False)]
        assert gaps[:5] == pytest.approx([10, 20, 40, 80, 160], abs=2)
        assert all(gap == pytest.approx(300, abs=2) for gap in gaps[5:])
        assert world.only()["state"]["waiting"]["reason"] == "CrashLoopBackOff"
        assert world.only()["state"]["waiting"]["message"].startswith("back-off 5m0s restarting")
        assert world.only()["lastState"]["terminated"]["exitCode"] == 1

    scenario(tmp_path, play)


def test_a_container_runs_once_its_post_start_hook_has_ended(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(container("web", lifecycle={"postStart": {"sleep": {"seconds": 30}}}))
        await asyncio.sleep(10)
        assert (world.status()["phase"], world.ready()) == ("Pending", False)
        assert world.only()["state"] == {"waiting": {"reason": "ContainerCreating"}}
        assert (world.only()["ready"], world.only()["started"]) == (False, False)
        assert 19 < await world.until(lambda: world.ready()) < 22
        assert world.status()["phase"] == "Running"

    scenario(tmp_path, play)


def test_hook_output_is_kept_out_of_events(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Hook output can be secret, and Events are readable by more users than logs."""

    async def fails(*_: Any) -> ExecResult:
        return ExecResult(1, b"a secret", b"")

    async def play(world: World) -> None:
        monkeypatch.setattr(world.driver, "exec_sync", fails)
        hook = {"exec": {"command": ["hook"]}}
        world.create(container("web", lifecycle={"preStop": hook}))
        await world.until(lambda: world.ready())
        world.api.request_deletion("p", 30)
        await world.until(lambda: world.api.pod("p") is None)
        world.create(container("web", lifecycle={"postStart": hook}), name="q")
        await world.until(lambda: any(event["reason"] == "FailedPostStartHook" for event in world.api.events))
        messages = {event["reason"]: event["message"] for event in world.api.events if event["reason"].endswith("Hook")}
        assert messages == {"FailedPreStopHook": "PreStopHook failed", "FailedPostStartHook": "PostStartHook failed"}

    scenario(tmp_path, play)


def test_start_failures_back_off(tmp_path: Path) -> None:
    """With a missing command, for example, each attempt leaves an instance that exited without starting."""

    async def play(world: World) -> None:
        world.create(rules={"start-error": "no such command"})
        await asyncio.sleep(2)
        assert world.only()["state"]["waiting"]["reason"] == "CrashLoopBackOff"
        ended = world.only()["lastState"]["terminated"]
        assert (ended["reason"], ended["exitCode"], ended["message"]) == ("StartError", 128, "no such command")
        await asyncio.sleep(300)
        assert world.only()["restartCount"] == 5, "at once, then after 10, 20, 40 and 80 s"
        failed = next(event for event in world.api.events if event["reason"] == "Failed")
        assert (failed["message"], failed["involvedObject"]["fieldPath"]) == (
            "Error: no such command",
            "spec.containers{web}",
        )

    scenario(tmp_path, play)


@pytest.mark.parametrize("name", ["Not A Name", "web:a:b", "web@sha256:12", "a/B", "a" * 600, "web:-x"])
def test_invalid_image_name_is_reported(tmp_path: Path, name: str) -> None:
    async def play(world: World) -> None:
        world.create(container("web", image=name))
        await world.until(lambda: bool(world.status().get("containerStatuses")))
        assert world.only()["state"]["waiting"]["reason"] == "InvalidImageName"
        assert {event["reason"] for event in world.api.events} >= {"InspectFailed", "Failed"}

    scenario(tmp_path, play)


@pytest.mark.parametrize(
    "name", ["web", "kubus.local/pause", "host:5000/a/b_c--d:v1.0", f"a@sha256:{'0' * 64}", "[::1]:5000/x", "A.io/x"]
)
def test_an_image_is_found_by_any_of_its_names(tmp_path: Path, name: str) -> None:
    async def play(world: World) -> None:
        world.create(container("web", image=name))
        await world.until(lambda: world.ready())

    scenario(tmp_path, play)


def test_failed_image_pull_is_retried(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(container("web", image="nowhere.invalid/a:1"))
        await world.until(lambda: "waiting" in (world.status().get("containerStatuses") or [{"state": {}}])[0]["state"])
        assert world.only()["state"]["waiting"]["reason"] == "ErrImagePull"
        await world.until(lambda: world.only()["state"]["waiting"]["reason"] == "ImagePullBackOff", 5)
        await world.until(lambda: "Error: ImagePullBackOff" in {event["message"] for event in world.api.events}, 5)
        patch = {"spec": {"containers": [{"name": "web", "image": "there:1"}]}}
        world.api.edit("pods", "default/p", patch, kind="strategic")
        assert await world.until(lambda: world.ready()) < 1.0, "a new image is tried at once"

    scenario(tmp_path, play)


def test_init_containers_and_sidecars_start_in_order(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        inits = (container("first"), container("proxy", restartPolicy="Always"), container("second"))
        world.create(container("web"), inits=inits, restartPolicy="Never", rules={"container.web.run-seconds": "3"})
        await world.until(lambda: world.ready())
        started = [event["involvedObject"]["fieldPath"] for event in world.api.events if event["reason"] == "Started"]
        assert [path.partition("{")[2][:-1] for path in started] == ["first", "proxy", "second", "web"]
        await world.until(lambda: world.status()["phase"] == "Succeeded")
        proxy = next(item for item in world.status()["initContainerStatuses"] if item["name"] == "proxy")
        assert "terminated" in proxy["state"]

    scenario(tmp_path, play)


def test_pod_fails_at_its_active_deadline(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(activeDeadlineSeconds=30)
        await world.until(lambda: world.ready())
        await world.until(lambda: world.status()["phase"] == "Failed")
        assert world.status()["reason"] == "DeadlineExceeded"
        assert not (await world.driver.list()).sandboxes[0].ready
        events = [event for event in world.api.events if event["reason"] == "DeadlineExceeded"]
        await world.kill()
        await world.start()
        await asyncio.sleep(5)
        again = [event for event in world.api.events if event["reason"] == "DeadlineExceeded"]
        assert len(events) == len(again) == 1, "what has ended has not ended again for the next kubelet"

    scenario(tmp_path, play)


def test_shortened_grace_period_takes_effect_immediately(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(rules={"stop-seconds": "1000"}, terminationGracePeriodSeconds=600)
        await world.until(lambda: world.ready())
        world.api.request_deletion("p", 600)
        await asyncio.sleep(5)
        assert world.api.pod("p") is not None
        world.api.request_deletion("p", 1)
        assert await world.until(lambda: world.api.pod("p") is None) < 3

    scenario(tmp_path, play)


def test_a_forced_deletion_leaves_nothing(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create()
        await world.until(lambda: world.ready())
        world.api.drop("pods", "default/p")
        world.create()
        await world.until(lambda: world.ready())
        await asyncio.sleep(40)
        assert len((await world.driver.list()).sandboxes) == 1

    scenario(tmp_path, play)


@pytest.mark.parametrize("when", ["it runs", "it ends already", "its kubelet is away"])
def test_pod_removed_from_the_api_gets_the_minimum_grace_period(tmp_path: Path, when: str) -> None:
    """A container that ignores SIGTERM is killed after 2 s, regardless of the Pod's grace period."""

    async def play(world: World) -> None:
        world.create(rules={"stop-seconds": "1000"}, terminationGracePeriodSeconds=600)
        await world.until(lambda: world.ready())
        if when == "it ends already":
            world.api.request_deletion("p", 600)
            await asyncio.sleep(5)
        if when == "its kubelet is away":
            await world.kill()
        world.api.drop("pods", "default/p")
        if when == "its kubelet is away":
            await world.start()
        begun_s = world.clock.monotonic()
        while (await world.driver.list()).sandboxes:
            await asyncio.sleep(0.01)
        assert 2 <= world.clock.monotonic() - begun_s < 4

    scenario(tmp_path, play)


def test_restarted_kubelet_adopts_running_pods_and_removes_orphans(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        for name in ("kept", "dropped"):
            world.create(name=name)
            await world.until(lambda name=name: world.ready(name))
        identity, writes = world.only("kept")["containerID"], len(world.api.writes)
        await world.kill()
        world.api.drop("pods", "default/dropped")
        await world.start()
        await asyncio.sleep(40)
        assert world.only("kept")["containerID"] == identity
        assert world.only("kept")["restartCount"] == 0
        assert [item.pod_name for item in (await world.driver.list()).sandboxes] == ["kept"]
        assert ("patch", "pods") not in world.api.writes[writes:], "a status that is true is not written again"

    scenario(tmp_path, play)


def test_containers_keep_running_during_an_api_outage(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(rules={"run-seconds": "5"})
        await world.until(lambda: world.ready())
        world.api.set_reachable(False)
        await asyncio.sleep(600)
        containers = (await world.driver.list()).containers
        assert max(item.attempt for item in containers) >= 5, "restarted by policy"
        world.api.set_reachable(True)
        await world.until(lambda: world.only()["restartCount"] >= 5, 30)

    scenario(tmp_path, play)


@pytest.mark.parametrize("seed", tiered(range(30), fast=5, in_ci=10))
def test_pods_converge_after_repeated_kubelet_kills(tmp_path: Path, seed: int) -> None:
    """Kill the kubelet repeatedly while Pods are created and deleted. The final state must match the API."""

    async def play(world: World) -> None:
        rng = random.Random(seed)
        await world.start()
        alive: set[str] = set()
        for number in range(12):
            name = f"p{number}"
            world.create(container("web"), container("side"), inits=(container("init"),), name=name)
            alive.add(name)
            await asyncio.sleep(rng.uniform(0, 0.3))
            if rng.random() < 0.5:
                gone = rng.choice(sorted(alive))
                alive.discard(gone)
                if rng.random() < 0.3:
                    world.api.drop("pods", f"default/{gone}")
                else:
                    world.api.request_deletion(gone, rng.choice((1, 2)))
            if rng.random() < 0.6:
                await world.kill()
                await asyncio.sleep(rng.uniform(0, 0.1))
                await world.start()
        await world.until(lambda: all(world.ready(name) for name in alive), 120)
        await world.until(lambda: len(world.api.objects["pods"]) == len(alive), 120)
        await asyncio.sleep(60)
        state = await world.driver.list()
        ready = sorted(item.pod_name for item in state.sandboxes if item.ready)
        assert ready == sorted(alive)
        running = sorted((item.pod_name, item.name) for item in state.containers if item.state.value == "running")
        wanted = sorted((name, part) for name in alive for part in ("web", "side"))
        assert running == wanted, (running, wanted, state.containers)
        assert {item.pod_name for item in state.containers} == alive

    scenario(tmp_path, play, started=False)


def test_memory_pressure_evicts_the_pod_with_the_highest_usage(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        requests = {"resources": {"requests": {"memory": "60Gi"}}}
        world.create(container("c", **requests), name="modest")
        world.create(name="greedy", rules={"memory": "4090Mi"})
        await world.until(lambda: world.ready("modest") and world.ready("greedy"))
        await world.until(lambda: world.status("greedy").get("phase") == "Failed")
        assert world.status("greedy")["reason"] == "Evicted"
        assert "low on resource: memory" in world.status("greedy")["message"]
        assert world.ready("modest")
        await world.until(lambda: _condition(world, "MemoryPressure") == "True")
        world.create(name="late")
        await world.until(lambda: world.status("late").get("phase") == "Failed")
        assert world.status("late")["reason"] == "Evicted"
        await world.until(lambda: _condition(world, "MemoryPressure") == "False", 400)

    scenario(tmp_path, play)


def test_oversized_pod_is_rejected_and_admitted_pod_stays(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(container("c", resources={"requests": {"cpu": "20"}}), name="first")
        await world.until(lambda: world.ready("first"))
        world.create(container("c", resources={"requests": {"cpu": "20"}}), name="second")
        await world.until(lambda: world.status("second").get("phase") == "Failed")
        assert world.status("second")["reason"] == "OutOfcpu"
        await world.kill()
        await world.start()
        await asyncio.sleep(5)
        assert world.ready("first")

    scenario(tmp_path, play)


@pytest.mark.parametrize(
    "scarce", [{"resources": {"requests": {"cpu": "20"}}}, {"ports": [{"containerPort": 80, "hostPort": 80}]}]
)
def test_pod_that_was_deleted_by_force_leaves_room_while_it_stops(tmp_path: Path, scarce: dict[str, Any]) -> None:
    async def play(world: World) -> None:
        world.create(container("c", **scarce), name="first", rules={"stop-seconds": "1000"})
        await world.until(lambda: world.ready("first"))
        world.api.drop("pods", "default/first")
        world.create(container("c", **scarce), name="second")
        await world.until(lambda: world.status("second").get("phase") in ("Running", "Failed"))
        assert world.status("second")["phase"] == "Running"

    scenario(tmp_path, play)


def test_resize_progress_is_reported_in_events(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        def resize_events() -> dict[str, str]:
            return {one["reason"]: one["message"] for one in world.api.events if one["reason"].startswith("Resize")}

        async def resized(cpu: str, generation: int, outcome: str) -> dict[str, Any]:
            patch = {"spec": {"containers": [{"name": "web", "resources": {"requests": {"cpu": cpu}}}]}}
            world.api.edit("pods", "default/p", patch, "resize", kind="strategic")
            await world.until(lambda: outcome in resize_events())
            return {"containers": [{"name": "web", "resources": {"requests": {"cpu": cpu}}}], "generation": generation}

        world.create(container("web", resources={"requests": {"cpu": "1"}}))
        await world.until(world.ready)
        requested = await resized("2", 2, "ResizeCompleted")
        for reason, words in (("ResizeStarted", "Pod resize started: "), ("ResizeCompleted", "Pod resize completed: ")):
            assert json.loads(resize_events()[reason].removeprefix(words)) == requested
        too_much = await resized("999", 3, "ResizeInfeasible")
        refused = json.loads(resize_events()["ResizeInfeasible"].removeprefix("Pod resize Infeasible: "))
        assert refused.pop("error").startswith("Node didn't have enough capacity: cpu")
        assert refused == too_much

    with features.using(features.FeatureSet("1.35")):  # later versions deny an infeasible resize at admission
        scenario(tmp_path, play)


def _condition(world: World, kind: str) -> str:
    conditions = world.api.objects["nodes"]["w1"]["status"]["conditions"]
    return str(next(item["status"] for item in conditions if item["type"] == kind))


def test_critical_pod_preempts_other_pods(tmp_path: Path) -> None:
    def container_requesting(cpu: str, **fields: Any) -> dict[str, Any]:
        return container(resources={"requests": {"cpu": cpu, "memory": "1Mi"}, **fields})

    async def play(world: World) -> None:
        world.create(container_requesting("20", limits={"cpu": "20", "memory": "1Mi"}), name="sure")
        world.create(container_requesting("6"), name="small", rules={"stop-seconds": "3"})
        world.create(container_requesting("5"), name="smaller")
        await world.until(lambda: all(world.ready(name) for name in ("sure", "small", "smaller")))
        world.create(container_requesting("7"), name="plain")
        await world.until(lambda: world.status("plain").get("reason") == "OutOfcpu")
        world.add_priority_class(CRITICAL, 2_000_000_000)
        world.create(container_requesting("7"), name="critical", priorityClassName=CRITICAL)
        begin = world.clock.monotonic()
        await world.until(lambda: world.ready("critical"))
        assert world.clock.monotonic() - begin > 3, "the other has its grace"
        assert (world.status("small")["phase"], world.status("small")["reason"]) == ("Failed", "Preempting")
        conditions = {item["type"]: item for item in world.status("small")["conditions"]}
        assert conditions["DisruptionTarget"]["reason"] == "TerminationByKubelet"
        assert world.ready("smaller")
        assert world.ready("sure")
        world.create(container_requesting("400"), name="huge", priorityClassName=CRITICAL)
        await world.until(lambda: world.status("huge").get("reason") == "OutOfcpu")
        assert world.ready("sure"), "nobody leaves for who can't be taken in all the same"

    scenario(tmp_path, play)


def test_graceful_shutdown_terminates_pods_and_reports_them(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(name="plain", rules={"stop-seconds": "3"})
        world.add_priority_class(CRITICAL, 2_000_000_000)
        world.create(name="critical", priorityClassName=CRITICAL)
        await world.until(lambda: world.ready("plain") and world.ready("critical"))
        assert world.node is not None
        begin = world.clock.monotonic()
        stopping = asyncio.ensure_future(world.node.stop())
        await world.until(lambda: world.status("plain").get("phase") == "Failed")
        assert world.status("plain")["reason"] == "Terminated"
        await stopping
        assert world.status("critical")["reason"] == "Terminated"
        assert 3.0 <= world.clock.monotonic() - begin < 12.0
        world.create(name="late")
        await world.until(lambda: world.status("late").get("reason") == "NodeShutdown")

    scenario(tmp_path, play, shutdown_grace_period_s=10.0, shutdown_grace_period_critical_pods_s=4.0)


def test_graceful_shutdown_terminates_pods_in_priority_order(tmp_path: Path) -> None:
    groups = [PriorityGrace(100, 2.0), PriorityGrace(0, 5.0), PriorityGrace(1000, 3.0)]

    async def play(world: World) -> None:
        for name, priority in (("least", -5), ("low", 7), ("middle", 999), ("high", 5000)):
            world.add_priority_class(name, priority)
            world.create(name=name, priorityClassName=name, rules={"stop-seconds": "60"})
        names = ("least", "low", "middle", "high")
        await world.until(lambda: all(world.ready(name) for name in names))
        assert world.node is not None
        stopping = asyncio.ensure_future(world.node.stop())
        ended: dict[str, float] = {}
        begin = world.clock.monotonic()

        def all_failed() -> bool:
            for name in names:
                if world.status(name).get("phase") == "Failed":
                    ended.setdefault(name, round(world.clock.monotonic() - begin))
            return len(ended) == len(names)

        await world.until(all_failed)
        assert ended == {"least": 5, "low": 5, "middle": 7, "high": 10}
        await stopping

    scenario(tmp_path, play, shutdown_grace_period_by_pod_priority=groups)


@pytest.mark.parametrize("field", ["labels", "annotations"])
def test_changed_metadata_ends_the_delay_after_a_config_error(tmp_path: Path, field: str) -> None:
    async def play(world: World) -> None:
        with mock.patch.object(type(world.driver), "create_container", side_effect=ConfigError("missing value")):
            world.create()
            await asyncio.sleep(2)
        assert world.status()["containerStatuses"][0]["state"]["waiting"]["reason"] == "CreateContainerConfigError"
        world.api.edit("pods", "default/p", {"metadata": {field: {"folder": "logs"}}})
        assert await world.until(world.ready) < 1

    scenario(tmp_path, play)


@pytest.mark.parametrize("policy", ["Always", "OnFailure", "Never"])
def test_slow_restart_with_a_new_image_does_not_finish_the_pod(tmp_path: Path, policy: str) -> None:
    async def play(world: World) -> None:
        world.create(rules={"run-seconds": "1000"}, restartPolicy=policy)
        await world.until(world.ready)
        create = type(world.driver).create_container

        async def create_slowly(*arguments):
            await asyncio.sleep(5)
            return await create(*arguments)

        with mock.patch.object(type(world.driver), "create_container", create_slowly):
            (spec,) = world.api.pod("p")["spec"]["containers"]
            world.api.edit("pods", "default/p", {"spec": {"containers": [spec | {"image": "web:2"}]}})
            await asyncio.sleep(10)
        assert (world.status()["phase"], world.only()["restartCount"], world.ready()) == ("Running", 1, True)

    scenario(tmp_path, play)


def resize_memory(world: World, memory: str = "128Mi") -> None:
    first, *others = world.api.pod("p")["spec"]["containers"]
    resized = first | {"resources": {"requests": {"memory": memory}}}
    world.api.edit("pods", "default/p", {"spec": {"containers": [resized, *others]}}, "resize")


def restarted_by_resize() -> dict[str, Any]:
    resize_policy = [{"resourceName": "memory", "restartPolicy": "RestartContainer"}]
    return container(resources={"requests": {"memory": "64Mi"}}, resizePolicy=resize_policy)


async def stop_cleanly(driver, container_id, *arguments):
    driver.end_session(container_id, has_failed=False)


@pytest.mark.parametrize("policy", ["Always", "OnFailure"])
@pytest.mark.parametrize("creation_s", [0, 5])
@pytest.mark.parametrize("cause", [kill_sandbox, resize_memory])
def test_container_that_is_stopped_for_a_restart_runs_again(
    tmp_path: Path, policy: str, creation_s: int, cause: Callable[[World], None]
) -> None:
    """It exits with code 0, which does not mean that it has finished. The API would accept no state after that."""

    async def play(world: World) -> None:
        world.create(restarted_by_resize(), restartPolicy=policy)
        await world.until(world.ready)
        create = type(world.driver).create_container

        async def create_slowly(*arguments):
            await asyncio.sleep(creation_s)
            return await create(*arguments)

        with mock.patch.multiple(type(world.driver), create_container=create_slowly, stop_container=stop_cleanly):
            cause(world)
            await world.until(lambda: world.only()["restartCount"] == 1 and world.ready())
        assert world.only()["lastState"]["terminated"]["exitCode"] == 0

    scenario(tmp_path, play)


@pytest.mark.parametrize("policy", ["Always", "OnFailure"])
def test_each_resize_restarts_without_a_backoff(tmp_path: Path, policy: str) -> None:
    async def play(world: World) -> None:
        world.create(restarted_by_resize(), restartPolicy=policy)
        await world.until(world.ready)
        with mock.patch.object(type(world.driver), "stop_container", stop_cleanly):
            for count, memory in enumerate(["128Mi", "64Mi", "128Mi"], start=1):
                resize_memory(world, memory)
                await world.until(lambda count=count: world.only()["restartCount"] == count and world.ready(), 5)
                assert world.only()["resources"] == {"requests": {"memory": memory}}

    scenario(tmp_path, play)


def test_resize_ends_the_backoff_of_only_that_container(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        def restart_counts() -> dict[str, int]:
            return {item["name"]: item["restartCount"] for item in world.status().get("containerStatuses", ())}

        resized = restarted_by_resize()
        world.create(resized, container("other"), rules={"run-seconds": "1", "exit-code": "1"})
        await world.until(lambda: set(restart_counts().values()) == {3})
        await asyncio.sleep(5)  # both now wait for 40 s
        resize_memory(world)
        await world.until(lambda: restart_counts()[resized["name"]] > 3, 5)
        assert restart_counts()["other"] == 3

    scenario(tmp_path, play)


def test_failed_start_after_a_resize_does_not_finish_the_pod(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(restarted_by_resize(), restartPolicy="OnFailure")
        await world.until(world.ready)
        failing = mock.Mock(side_effect=ConfigError("missing value"))
        with mock.patch.multiple(type(world.driver), create_container=failing, stop_container=stop_cleanly):
            resize_memory(world)
            await world.until(lambda: failing.call_count == 2)
        await world.until(lambda: world.only()["restartCount"] == 1 and world.ready())

    scenario(tmp_path, play)
