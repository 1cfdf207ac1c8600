"""Faults of one of three control-plane machines under load, with bounds in virtual time.

Each client uses one API server. `tests/containers/faults/test_ha.py` adds the balancer, TLS and a real network.
"""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

import pytest

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.bus import BusError
from kubus.bus.address import node_of
from kubus.chaos.history.operations import Kind, Operation, Status
from kubus.runtime.messages import HealthRequest
from kubus.simulation.cluster import InProcessCluster
from tests.containers.faults.api_history import History
from tests.judges.conformance.pods import config_map
from tests.support.in_process import StartCluster

MACHINES = ("m1", "m2", "m3")
UNAVAILABLE_S = 1.0  # the longest time without a successful request
OBSERVATION_S = 2 * UNAVAILABLE_S
REQUEST_INTERVAL_S = 0.05


class Clients:
    """A creator, a writer and a reader for each API server."""

    def __init__(self, cluster: InProcessCluster) -> None:
        self.cluster, self.history, self._numbers = cluster, History(), itertools.count()
        cluster.run(cluster.api.create("configmaps", config_map("register"), "default"))

    def run_for(self, seconds: float, machines: list[str], action: Callable[[], None]) -> float:
        """Perform an action under load, and return the longest time without a response to a type of request.

        Only the clients of `machines` count, and each of them must complete a request that it sent after the action.
        """
        requests = {"create": self._create, "write": self._write, "read": self._read}
        tasks = [
            self.cluster.client_process.spawn(self._repeat(send, f"{verb}@{machine}"))
            for machine in MACHINES
            for verb, send in requests.items()
        ]
        self.cluster.advance(2 * REQUEST_INTERVAL_S)
        began_s = self.cluster.now_s
        action()
        self.cluster.advance(seconds)
        for task in tasks:
            if not task.cancel():
                task.result()
        gaps_s = []
        for verb in requests:
            names = [f"{verb}@{machine}" for machine in machines]
            assert [name for name in names if self.history.served_since[name] <= began_s] == []
            successes = [(time_s, name) for time_s, name in self.history.successes if name in names]
            gaps_s.append(History(successes=successes).gap_s(began_s, self.cluster.now_s))
        return max(gaps_s)

    async def _repeat(self, send: Callable[[ApiClient], Awaitable[None]], name: str) -> None:
        api = ApiClient(self.cluster.bus, [self.cluster.directory.work(f"apiserver@{node_of(name)}")])
        while True:
            began_s = self.cluster.now_s
            try:
                await send(api)
            except (ApiError, BusError) as error:
                assert isinstance(error, BusError) or error.code >= 500, error
                self.history.failures.append((self.cluster.now_s, name, str(error)))
            else:
                self.history.successes.append((self.cluster.now_s, name))
                self.history.served_since[name] = began_s
            await asyncio.sleep(REQUEST_INTERVAL_S)

    async def _create(self, api: ApiClient) -> None:
        name = f"created-{next(self._numbers)}"
        await api.create("configmaps", config_map(name), "default")
        self.history.acknowledged.append(name)

    async def _write(self, api: ApiClient) -> None:
        value, began_s, status = str(next(self._numbers)), self.cluster.now_s, Status.UNKNOWN
        try:
            await api.patch("configmaps", "register", {"data": {"value": value}}, "default")
            status = Status.ACKNOWLEDGED
        finally:
            self.history.operations.append(
                Operation(Kind.WRITE, "register", value, status, began_s, self.cluster.now_s)
            )

    async def _read(self, api: ApiClient) -> None:
        began_s = self.cluster.now_s
        listed = await api.list("configmaps", "default", field_selector="metadata.name=register")
        value = listed["items"][0].get("data", {}).get("value")
        self.history.operations.append(
            Operation(Kind.READ, "register", value, Status.ACKNOWLEDGED, began_s, self.cluster.now_s)
        )
        self.history.answers.append((began_s, self.cluster.now_s, int(listed["metadata"]["resourceVersion"])))


@pytest.fixture
def cluster(start_cluster: StartCluster) -> InProcessCluster:
    return start_cluster(nodes=1, control_plane_nodes=len(MACHINES))


@pytest.fixture
def clients(cluster: InProcessCluster) -> Iterator[Clients]:
    """Clients whose history must be linearizable, and whose acknowledged objects must exist at the end."""
    clients = Clients(cluster)
    yield clients
    stored = cluster.run(cluster.api.list("configmaps", "default"))["items"]
    assert len(clients.history.acknowledged) > 50 and len(clients.history.operations) > 100
    assert clients.history.wrong({item["metadata"]["name"] for item in stored}) == []


def leaders(cluster: InProcessCluster) -> list[str]:
    def is_leader(actor: str) -> bool:
        return cluster.run(cluster.bus.request(cluster.directory.control(actor), HealthRequest(), timeout_s=1)).leader

    return sorted(filter(is_leader, cluster.actors))


def power_off(cluster: InProcessCluster, machine: str) -> None:
    cluster.machines[machine].power_off()


def pause(cluster: InProcessCluster, machine: str) -> None:
    for actor in cluster.machines[machine].actors:
        cluster.pause(actor)


def partition(cluster: InProcessCluster, machine: str) -> None:
    for other in cluster.machines:
        if other != machine:
            cluster.network.partition(machine, other)


def block_incoming(cluster: InProcessCluster, machine: str) -> None:
    """A leader that receives nothing keeps sending heartbeats until it misses the responses of a quorum."""
    cluster.network.stall(machine)


@pytest.mark.parametrize(
    "fault", [power_off, *(pytest.param(each, marks=pytest.mark.sweep) for each in (pause, partition, block_incoming))]
)
def test_the_api_is_unavailable_for_at_most_a_second(cluster: InProcessCluster, clients: Clients, fault):
    for hits_leader in (True, False):
        leading = leaders(cluster)
        machine = next(name for name in MACHINES if (f"state@{name}" in leading) == hits_leader)
        others = [name for name in MACHINES if name != machine]
        assert clients.run_for(OBSERVATION_S, others, partial(fault, cluster, machine)) <= UNAVAILABLE_S
        cluster.network.heal()
        cluster.machines[machine].power_on()
        for actor in cluster.machines[machine].actors:
            cluster.resume(actor)
        cluster.settle()


def test_clock_skew_causes_no_election(cluster: InProcessCluster, clients: Clients):
    """No decision depends on the wall clock."""
    before = leaders(cluster)
    assert len(before) == 3, "the datastore, the scheduler and the controllers each have a leader"
    for machine, skew_s in (("m1", 3600), ("m2", -3600), ("m3", 86400), ("m1", -86400)):
        skew = partial(cluster.skew_clock, machine, skew_s)
        assert clients.run_for(1.1 * UNAVAILABLE_S, list(MACHINES), skew) <= UNAVAILABLE_S
    cluster.advance(2 * cluster.config.controllers.lease_duration_s)
    assert leaders(cluster) == before
