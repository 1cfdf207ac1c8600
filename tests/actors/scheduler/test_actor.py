"""Tests for the scheduler process, with a real API server and state actor."""

import asyncio
from unittest.mock import Mock

import pytest

from kubus.actors.scheduler.actor import SchedulerActor
from kubus.api.errors import ApiError
from kubus.api.meta import get_condition
from kubus.api.objects.attachments import ATTACHMENTS
from kubus.runtime.informer import Informer, ListedPage, VersionExpiredError
from tests.actors.control_plane import ControlPlane, control_plane, until
from tests.actors.scheduler.api_objects import a_pod, bound_to, events
from tests.actors.scheduler.objects import Object, node

CLASSES = "priorityclasses.scheduling.k8s.io"
pytestmark = pytest.mark.timeout(90)


@pytest.mark.processes
def test_pods_are_bound_and_events_are_recorded(tmp_path):
    async def scenario():
        async with control_plane(tmp_path, ["scheduler"]) as plane:
            plane.start("scheduler@m1")
            await plane.add_node(node("small", cpu="1"))
            await plane.api.create("pods", a_pod("fits", "1"))
            assert await until(lambda: bound_to(plane, "fits"), "not bound") == "small"
            await until(lambda: events(plane, "Scheduled"), "no event")
            assert await events(plane, "Scheduled") == ["Successfully assigned default/fits to small"]

            await plane.api.create("pods", a_pod("waits", "1"))
            nobody = "preemption: 0/1 nodes are available: 1 No preemption victims found for incoming pod."
            message = f"0/1 nodes are available: 1 Insufficient cpu. {nobody}"

            async def scheduled_condition() -> Object | None:
                pod = await plane.api.get("pods", "waits", "default")
                return get_condition(pod["status"].get("conditions"), "PodScheduled")

            condition = await until(scheduled_condition, "no condition")
            assert (condition["status"], condition["reason"]) == ("False", "Unschedulable")
            assert condition["message"] == message
            await until(lambda: events(plane, "FailedScheduling"), "no event")
            assert await events(plane, "FailedScheduling") == [message]

            await plane.add_node(node("second", cpu="1"))
            assert await until(lambda: bound_to(plane, "waits"), "not bound") == "second"

            await plane.api.create("pods", a_pod("third", "1"))
            await plane.api.delete("pods", "fits", "default", grace_period_s=0)
            assert await until(lambda: bound_to(plane, "third"), "not bound") == "small"

    asyncio.run(scenario())


@pytest.mark.processes
def test_preemptor_waits_for_victims_on_nominated_node(tmp_path):
    async def scenario():
        async with control_plane(tmp_path, ["scheduler"]) as plane:
            plane.start("scheduler@m1")
            await plane.add_node(node("n1", cpu="1"))
            for name, value in (("high", 10), ("higher", 20)):
                kind = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass"}
                await plane.api.create(CLASSES, {**kind, "metadata": {"name": name}, "value": value})
            await plane.api.create("pods", a_pod("low", "1"))
            await until(lambda: bound_to(plane, "low"), "not bound")
            await plane.api.create("pods", a_pod("high", "1", priorityClassName="high"))

            async def nominated_node(name: str) -> str:
                return (await plane.api.get("pods", name, "default"))["status"].get("nominatedNodeName", "")

            assert await until(lambda: nominated_node("high"), "no promise") == "n1"
            await until(lambda: events(plane, "Preempted"), "no event")
            low = await plane.api.get("pods", "low", "default")
            target = get_condition(low["status"]["conditions"], "DisruptionTarget")
            assert (target["reason"], low["metadata"]["deletionGracePeriodSeconds"]) == ("PreemptionByScheduler", 30)
            assert await events(plane, "Preempted") == [
                f"Preempted by pod {(await plane.api.get('pods', 'high', 'default'))['metadata']['uid']} on node n1"
            ]
            plane.kill("scheduler@m1")
            plane.start("scheduler@m1")
            await plane.api.create("pods", a_pod("other", "1"))
            await until(lambda: events(plane, "FailedScheduling", "other"), "no Event was recorded")
            await plane.api.delete("pods", "low", "default", grace_period_s=0)
            assert await until(lambda: bound_to(plane, "high"), "not bound") == "n1"
            assert not await nominated_node("high") and not await bound_to(plane, "other")

    asyncio.run(scenario())


@pytest.mark.processes
def test_a_pod_waits_until_a_volume_is_detached_from_its_node(tmp_path):
    driver, metadata = "csi.example.com", {"namespace": "default"}

    async def provide(plane: ControlPlane, name: str) -> None:
        amount, modes = {"storage": "1Gi"}, ["ReadWriteOnce"]
        source = {"driver": driver, "volumeHandle": name}
        spec = {"capacity": amount, "accessModes": modes, "csi": source, "claimRef": metadata | {"name": name}}
        kind = {"apiVersion": "v1", "kind": "PersistentVolume"}
        await plane.api.create("persistentvolumes", {**kind, "metadata": {"name": name}, "spec": spec})
        spec = {"volumeName": name, "accessModes": modes, "resources": {"requests": amount}, "storageClassName": ""}
        bound = {"name": name, "annotations": {"pv.kubernetes.io/bind-completed": "yes"}}  # no volume binder runs
        made = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata | bound}
        await plane.api.create("persistentvolumeclaims", {**made, "spec": spec})
        volume = {"name": "v", "persistentVolumeClaim": {"claimName": name}}
        await plane.api.create("pods", a_pod(name, "1", volumes=[volume]))

    async def scenario():
        async with control_plane(tmp_path, ["scheduler"]) as plane:
            plane.start("scheduler@m1")
            await plane.add_node(node("n1"))
            kind = {"apiVersion": "storage.k8s.io/v1", "metadata": {"name": "n1"}}
            drivers = [{"name": driver, "nodeID": "n1", "topologyKeys": None, "allocatable": {"count": 1}}]
            await plane.api.create("csinodes.storage.k8s.io", {**kind, "kind": "CSINode", "spec": {"drivers": drivers}})
            source = {"attacher": driver, "nodeName": "n1", "source": {"persistentVolumeName": "first"}}
            await plane.api.create(ATTACHMENTS, {**kind, "kind": "VolumeAttachment", "spec": source})
            await provide(plane, "first")
            assert await until(lambda: bound_to(plane, "first"), "not bound") == "n1"
            await provide(plane, "second")
            (message,) = await until(lambda: events(plane, "FailedScheduling", "second"), "no Event was recorded")
            assert message.startswith("0/1 nodes are available: 1 node(s) exceed max volume count. preemption: ")
            await plane.api.delete("pods", "first", "default", grace_period_s=0)
            await plane.api.delete(ATTACHMENTS, "n1")
            assert await until(lambda: bound_to(plane, "second"), "not bound") == "n1"

    asyncio.run(scenario())


@pytest.mark.processes
def test_a_gated_pod_waits_for_its_gates(tmp_path):
    async def scenario():
        async with control_plane(tmp_path, ["scheduler"]) as plane:
            plane.start("scheduler@m1")
            await plane.add_node(node("n1"))
            await plane.api.create("pods", a_pod("gated", "1", schedulingGates=[{"name": "example.com/wait"}]))
            await plane.api.create("pods", a_pod("other", "1"))
            await until(lambda: bound_to(plane, "other"), "not bound")
            assert not await bound_to(plane, "gated")
            patch = [{"op": "remove", "path": "/spec/schedulingGates"}]
            await plane.api.patch("pods", "gated", patch, "default", kind="json")
            assert await until(lambda: bound_to(plane, "gated"), "not bound") == "n1"

    asyncio.run(scenario())


@pytest.mark.processes
def test_only_the_leader_binds_and_another_takes_over_when_it_is_killed(tmp_path):
    async def scenario():
        async with control_plane(tmp_path, ["scheduler"]) as plane:
            await plane.add_node(node("n1", cpu="100"))
            for name in ("scheduler@m1", "scheduler@m2"):
                plane.start(name)

            async def leaders() -> list[str]:
                states = {name: await plane.inspect(name) for name in ("scheduler@m1", "scheduler@m2")}
                if not all(state.get("synced") for state in states.values()):
                    return []
                return [name for name, state in states.items() if state["leader"]]

            (leader,) = await until(leaders, "nobody leads")
            await plane.api.create("pods", a_pod("before", "1"))
            await until(lambda: bound_to(plane, "before"), "not bound")
            plane.kill(leader)
            await plane.api.create("pods", a_pod("after", "1"))
            await until(lambda: bound_to(plane, "after"), "not bound by the other")
            other = "scheduler@m2" if leader == "scheduler@m1" else "scheduler@m1"

            async def leads() -> bool:
                return (await plane.inspect(other)).get("leader", False)

            await until(leads, "who binds does not lead")

    asyncio.run(scenario())


@pytest.mark.processes
def test_pods_survive_the_death_of_the_scheduler_and_of_the_api_server(tmp_path):
    """Killed in the middle of a burst, each once: in the end every pod is bound, and no node holds more than it can."""

    async def scenario():
        async with control_plane(tmp_path, ["scheduler"]) as plane:
            for number in range(10):
                await plane.add_node(node(f"n{number}", cpu="10"))
            plane.start("scheduler@m1")
            for number in range(100):
                await plane.api.create("pods", a_pod(f"p{number}", "1"))
                if number == 40:
                    plane.kill("scheduler@m1")
                    plane.start("scheduler@m1")
                if number == 70:
                    plane.kill("apiserver@m1")
                    plane.start("apiserver@m1")
                    await until(lambda: plane.api.get("namespaces", "default"), "the API server did not come back")

            async def all_bound() -> list[str]:
                listed = await plane.api.list("pods", "default")
                on = [pod["spec"].get("nodeName") for pod in listed["items"]]
                return on if len(on) == 100 and all(on) else []

            on = await until(all_bound, "not all bound")
            assert all(on.count(f"n{number}") == 10 for number in range(10))

    asyncio.run(scenario())


@pytest.mark.processes
def test_binding_for_recreated_pod_is_rejected(tmp_path):
    """The API server honours the uid that the scheduler puts into a Binding: an old decision binds no new pod."""
    from kubus.actors.scheduler.binding import build_binding

    async def scenario():
        async with control_plane(tmp_path, []) as plane:
            await plane.add_node(node("n1"))
            old = await plane.api.create("pods", a_pod("a", "1"))
            await plane.api.delete("pods", "a", "default", grace_period_s=0)
            await plane.api.create("pods", a_pod("a", "1"))
            with pytest.raises(ApiError) as refusal:
                await plane.api.create("pods", build_binding(old, "n1"), "default", subresource="binding", name="a")
            assert refusal.value.reason == "Conflict"
            assert not await bound_to(plane, "a")

    asyncio.run(scenario())


class RelistedPods:
    """A source whose watch expires. Its second list has two pages, and lacks the Pod `missed`."""

    def __init__(self) -> None:
        self.lists = [[["kept", "missed"]], [["early"], ["kept"]]]

    async def list_pages(self, cached):
        pages = self.lists.pop(0)
        for names in pages:
            yield ListedPage({name: {} for name in names}, "1", names is pages[-1])
            await asyncio.sleep(0)

    async def watch(self, version):
        if self.lists:
            raise VersionExpiredError
        yield await asyncio.Future()


def test_no_pod_is_scheduled_while_a_relist_is_partly_applied():
    """A Pod that was deleted during the gap in the watch would otherwise cause a needless preemption."""

    async def scenario():
        source, seen = RelistedPods(), []
        pods, scheduler = Informer(source, name="pods"), Mock(_in_flight=0, _informers=[])
        scheduler._pods = pods
        scheduler._wait_for_binding_slot = scheduler._wait_for_work = lambda *arguments: asyncio.sleep(0)
        scheduler.core.expire_assumed_pods.return_value = []
        scheduler._schedule_batch = lambda now_s, limit: seen.append(set(pods.keys()))
        tasks = [asyncio.create_task(pods.run()), asyncio.create_task(SchedulerActor._run_as_leader(scheduler))]
        while True:
            if {"kept", "early"} in seen:
                break
            await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        assert not any({"early", "missed"} <= keys for keys in seen)

    asyncio.run(scenario())
