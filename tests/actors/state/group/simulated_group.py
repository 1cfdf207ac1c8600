"""Real state actors on simulated machines, in virtual time. A member is named after its machine, such as "m1"."""

import asyncio
import contextlib
import functools
from collections.abc import Iterator

from msgspec.structs import replace

from kubus.actors.state import messages as m
from kubus.api.config import NodeConfig
from kubus.bus.address import node_of
from kubus.simulation import setup
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.invariants.live_actors import LiveInvariants
from kubus.simulation.world.process import SimulatedProcess, World

REQUEST_TIMEOUT_S = 100.0  # longer than the timeouts of the handlers, so that theirs are the ones seen
ELECTION_S = 2.0  # also enough for two quorum checks


def state(machine: str) -> str:
    return f"state@{machine}"


def in_virtual_time(test):
    """Run an async test in a simulated process, in which calls in threads take virtual time too."""

    @functools.wraps(test)
    def run(*arguments, **keywords):
        with contextlib.closing(World(0)) as world:
            task = SimulatedProcess(world, state("m1"), "m1").spawn(test(*arguments, **keywords))
            world.run_until(task.done, 100)
            task.result()

    return run


class SimulatedGroup:
    """The members m1, m2, ..., of which m1 leads, and after them `spares` that wait to be added."""

    def __init__(self, size: int, spares: int):
        self.machines = [f"m{number + 1}" for number in range(size + spares)]
        config = replace(
            setup.default_config(0, 0),
            nodes=dict.fromkeys(self.machines, NodeConfig(roles=["state"])),
            state=replace(setup.STATE, initial_members=list(map(state, self.machines[:size]))),
        )
        self.cluster = InProcessCluster(config=config)
        self._client = self.cluster.client_process.create_client("apiserver")
        self.cluster.after_step.append(LiveInvariants(self.cluster).check)

    def start(self) -> None:
        self.cluster.power_on()
        self.cluster.world.run_until(lambda: self.cluster.leaders("state"), 10 * ELECTION_S)
        self.cluster.advance(0.2)
        self.request(m.MoveLeaderRequest(state("m1")), self.leader)
        self.put()

    @property
    def leader(self) -> str:
        (name,) = self.cluster.leaders("state")
        return node_of(name)

    def start_request(self, request, machine: str = "m1", timeout_s: float = REQUEST_TIMEOUT_S) -> asyncio.Task:
        return self.cluster.client_process.spawn(self._request(request, machine, timeout_s))

    def send(self, request, machine: str = "m1", timeout_s: float = REQUEST_TIMEOUT_S) -> asyncio.Task:
        """Send a request, and return once the member has begun to handle it."""
        task = self.start_request(request, machine, timeout_s)
        self.cluster.advance(0.01)
        return task

    def call(self, function, name: str) -> asyncio.Task:
        """Begin a function of `control_plane.members` for the member `name`."""
        endpoints = {each: self.cluster.directory.work(each) for each in map(state, self.machines)}
        return self.cluster.client_process.spawn(function(self._client, endpoints, name, within_s=REQUEST_TIMEOUT_S))

    def result(self, task: asyncio.Task, limit_s: float = REQUEST_TIMEOUT_S):
        self.cluster.world.run_until(task.done, limit_s)
        return task.result()

    def request(self, request, machine: str = "m1", limit_s: float = ELECTION_S):
        return self.result(self.send(request, machine), limit_s)

    async def _request(self, request, machine: str, timeout_s: float):
        return await self._client.request(self.cluster.directory.work(state(machine)), request, timeout_s=timeout_s)

    def put(self, machine: str = "m1") -> None:
        self.request(m.TxnRequest(m.Txn([], [m.Put(b"k", b"v")])), machine)

    def status(self, machine: str = "m1") -> m.StatusReply:
        return self.request(m.StatusRequest(), machine)

    def process(self, machine: str) -> SimulatedProcess:
        return self.cluster.machines[machine].processes[state(machine)]

    def isolate(self, *machines: str) -> None:
        for machine in machines:
            for other in self.machines:
                if other != machine:
                    self.cluster.network.partition(machine, other)

    def slow_down_disks(self, *machines: str, write_s: float) -> None:
        for machine in machines:
            self.process(machine).loop.thread_delay_s = (write_s, write_s)


@contextlib.contextmanager
def simulated_group(size: int, spares: int = 0) -> Iterator[SimulatedGroup]:
    group = SimulatedGroup(size, spares)
    with contextlib.closing(group.cluster):
        group.start()
        yield group
