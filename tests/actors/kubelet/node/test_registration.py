"""Tests for Node registration with a lagging informer and after deletion."""

import asyncio
import dataclasses
from typing import Any
from unittest import mock

import pytest
import structlog

from kubus.actors.kubelet.node.node import Machine, NodeObservation
from kubus.actors.kubelet.node.registration import NodeRegistration
from kubus.actors.kubelet.resources import LEASES
from kubus.api import features
from kubus.api.config import KubeletConfig
from kubus.runtime import environment
from tests.actors.kubelet.api_server import RecordingApiServer
from tests.simulated.faults.virtual_time import VirtualClock, run
from tests.support.polling import until

MACHINE = Machine({"cpu": "4", "memory": "8Gi", "pods": "110"})


class Seen:
    """A fake Node informer whose cache the test controls."""

    def __init__(self) -> None:
        self.nodes: dict[str, dict[str, Any]] = {}

    def get(self, key: str) -> dict[str, Any] | None:
        return self.nodes.get(key)


class Life:
    """A kubelet's registration, whose status updates the test triggers."""

    def __init__(self) -> None:
        clock = VirtualClock(asyncio.get_running_loop())
        self.api, self.seen, self.faults = RecordingApiServer(clock), Seen(), 0
        self.events: list[tuple[str, str, str]] = []
        self.registration = NodeRegistration(
            "w1", MACHINE, KubeletConfig(), {}, [], self._observe, self.seen, self.api.client,  # type: ignore[arg-type]
            asyncio.Semaphore(8), lambda *event: self.events.append(event), clock, structlog.get_logger(),
        )  # fmt: skip
        self.registration.settled.set()
        self._status = asyncio.ensure_future(self.registration.run_status_updates())
        self._lease = asyncio.ensure_future(self.registration.run_lease_renewal())

    async def _observe(self) -> NodeObservation:
        return NodeObservation(self.registration._clock.wall(), (f"fault {self.faults}",))

    async def sync_status(self) -> None:
        """Trigger a status update and wait until it is written."""
        self.faults += 1
        before = self.writes("patch", "nodes")
        self.registration.schedule_status_update()
        await until(lambda: self.writes("patch", "nodes") > before)

    def writes(self, verb: str, resource: str) -> int:
        return self.api.writes.count((verb, resource))

    async def end(self) -> None:
        for task in (self._status, self._lease):
            task.cancel()
        await asyncio.gather(self._status, self._lease, return_exceptions=True)


def live(test):
    async def main():
        life = Life()
        try:
            await until(lambda: life.writes("patch", "nodes") and life.writes("create", LEASES.name))
            await test(life)
        finally:
            await life.end()

    def wrapper():
        run(main())

    wrapper.__name__ = test.__name__
    return wrapper


@live
async def test_a_node_that_the_informer_has_not_seen_yet_is_not_registered_again(life):
    await life.sync_status()
    await life.sync_status()
    assert (life.writes("create", "nodes"), life.writes("create", LEASES.name)) == (1, 1)
    (made,) = life.api.objects[LEASES.name].values()
    assert made["metadata"]["ownerReferences"][0]["uid"] == life.api.objects["nodes"]["w1"]["metadata"]["uid"]


@live
async def test_a_node_that_was_deleted_is_registered_again(life):
    life.seen.nodes["w1"] = life.api.objects["nodes"]["w1"]
    await life.sync_status()
    life.api.drop("nodes", "w1")
    del life.seen.nodes["w1"]
    await life.sync_status()
    assert life.writes("create", "nodes") == 2


@live
async def test_a_node_that_was_deleted_before_the_informer_saw_it_is_registered_again(life):
    life.api.drop("nodes", "w1")
    await life.sync_status()
    await until(lambda: life.writes("create", "nodes") == 2)


@live
async def test_condition_change_emits_one_event(life):
    await life.sync_status()
    reasons = [reason for _, reason, _ in life.events]
    assert reasons == [
        "Starting", "NodeHasSufficientMemory", "NodeHasNoDiskPressure", "NodeHasSufficientPID", "NodeNotReady",
    ]  # fmt: skip
    assert life.events[-1] == ("Normal", "NodeNotReady", "Node w1 status is now: NodeNotReady")


@live
async def test_lease_is_renewed_immediately_after_a_conflict(life):
    life.api.edit(LEASES.name, "kube-node-lease/w1", {"spec": None})
    await life.registration._renew_lease()
    (renewed,) = life.api.objects[LEASES.name].values()
    assert renewed["spec"]["holderIdentity"] == "w1"


@live
async def test_reboot_emits_one_event_although_status_writes_fail(life):
    life.registration.machine = dataclasses.replace(MACHINE, info={"bootID": "first"})
    await life.sync_status()
    life.api.set_reachable(False)
    life.registration.machine = dataclasses.replace(MACHINE, info={"bootID": "second"})
    life.registration.schedule_status_update()
    await asyncio.sleep(30)
    life.api.set_reachable(True)
    await life.sync_status()
    await life.sync_status()
    assert [reason for _, reason, _ in life.events].count("Rebooted") == 1


@pytest.mark.parametrize(("version", "minutes"), [("1.33", [5, 10]), ("1.34", [2, 7])])
def test_first_periodic_report_has_an_offset(version: str, minutes: list[int]):
    @live
    async def observe(life):
        life.seen.get = lambda name: life.api.objects["nodes"][name]
        loop = asyncio.get_running_loop()
        begun_s, reported = loop.time(), []
        for count in (2, 3):
            await until(lambda count=count: life.writes("patch", "nodes") == count, limit_s=600, interval_s=1)
            reported.append((loop.time() - begun_s) // 60)
        assert reported == minutes

    lowest = mock.patch.object(environment.random(), "uniform", min)
    with features.using(features.FeatureSet(version)), lowest:
        observe()


@live
async def test_node_declares_that_the_controller_attaches_its_volumes(life):
    expected = {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}
    assert life.api.objects["nodes"]["w1"]["metadata"]["annotations"] == expected
    life.api.edit("nodes", "w1", {"metadata": {"annotations": None}})  # as an earlier release has registered it
    assert (await life.registration._register())["metadata"]["annotations"] == expected
