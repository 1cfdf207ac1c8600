"""Tests for Pod network setup, retries and repair."""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

import pytest
import structlog

from kubus.actors.kubelet.node.node_network import WAITING_FOR_POD_CIDR_MESSAGE, NodeNetwork
from kubus.api.objects.nodes import pod_cidrs
from kubus.node.errors import ContainerRuntimeError, RuntimeRejectedError, RuntimeUnreachableError
from tests.simulated.faults.virtual_time import run

NODE = {"spec": {"podCIDR": "10.0.0.0/24"}}


class World:
    def __init__(self) -> None:
        self.node: dict[str, Any] | None = None
        self.is_reachable = True
        self.faults: list[ContainerRuntimeError] = []  # of the next attempts
        self.made: list[Sequence[str]] = []
        self.reported_faults: list[str] = []
        self.network = NodeNetwork(
            "w1", self.make, lambda: self.node, lambda: self.is_reachable, self.changed, structlog.get_logger()
        )

    async def make(self, cidrs: Sequence[str]) -> None:
        if self.faults:
            raise self.faults.pop(0)
        self.made.append(cidrs)

    def changed(self) -> None:
        self.reported_faults.append(self.network.fault)

    async def look(self) -> None:
        self.network.schedule_check()
        await asyncio.sleep(20)


def played(play: Callable[[World], Coroutine[Any, Any, None]]) -> None:
    async def main() -> None:
        world = World()
        keeping = asyncio.ensure_future(world.network.run())
        await play(world)
        keeping.cancel()

    run(main())


def test_network_is_set_up_once_and_again_after_a_runtime_outage() -> None:
    async def play(world: World) -> None:
        await world.look()
        assert (world.made, world.network.fault) == ([], WAITING_FOR_POD_CIDR_MESSAGE)
        world.node = NODE
        await world.look()
        await world.look()
        assert (world.made, world.reported_faults) == ([("10.0.0.0/24",)], [""])
        world.is_reachable = False
        await world.look()
        world.is_reachable = True
        await world.look()
        assert (len(world.made), world.reported_faults) == (2, [""])

    played(play)


@pytest.mark.parametrize(
    ("fault", "expected"),
    [(RuntimeRejectedError("no bridge"), ["no bridge", ""]), (RuntimeUnreachableError("slow"), [""])],
)
def test_failed_network_setup_is_retried(fault: ContainerRuntimeError, expected: list[str]) -> None:
    """A single timeout causes no reconnect notification, so only the retry can recover from it."""

    async def play(world: World) -> None:
        world.node, world.faults = NODE, [fault, fault]
        await world.look()
        assert (len(world.made), world.reported_faults) == (1, expected)

    played(play)


def test_pod_cidrs_are_read_from_the_node() -> None:
    assert pod_cidrs({}) == pod_cidrs({"spec": {}}) == []
    assert pod_cidrs({"spec": {"podCIDR": "a", "podCIDRs": ["a", "b"]}}) == ["a", "b"]


def test_deleted_network_rules_are_restored() -> None:
    calls: list[Sequence[str]] = []

    async def play(world: World) -> None:
        faults = [RuntimeRejectedError("no rules"), None]

        async def mend(cidrs: Sequence[str]) -> bool:
            calls.append(cidrs)
            if fault := faults.pop(0) if faults else None:
                raise fault
            return True

        guarding = asyncio.ensure_future(world.network.run_repair_loop(mend))
        await world.look()
        assert calls == []  # there is no network yet
        world.node = NODE
        await world.look()
        assert (len(world.made), world.reported_faults) == (
            2,
            ["", "no rules", ""],
        )  # a failed repair triggers a full setup
        assert set(calls) == {("10.0.0.0/24",)}
        guarding.cancel()

    played(play)
