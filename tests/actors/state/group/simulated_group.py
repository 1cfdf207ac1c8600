"""Real state actors on simulated machines, in virtual time. A member is named after its machine, such as "m1"."""

import asyncio
import contextlib
import functools
import random
from collections.abc import Iterator

from msgspec.structs import replace

from kubus.actors.state import messages as m
from kubus.actors.state.group.admission import PeerAdmission
from kubus.actors.state.group.incarnations import PeerIncarnationIds
from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.node import Node
from kubus.actors.state.raft.records import HardState
from kubus.api.config import NodeConfig
from kubus.bus.address import node_of
from kubus.runtime.system.disk import replace_file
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


def admission_of_m1(disk, space_waiter) -> PeerAdmission:
    """Return the admission of a member that has the ID "one", and knows two other voters and no leader."""
    votes = dict.fromkeys(map(state, ("m1", "m2", "m3")), True)
    node = Node(state("m1"), votes, RaftLog(), HardState(0, "", 0), randomness=random.Random(0))
    return PeerAdmission(node, "one", PeerIncarnationIds(disk), space_waiter)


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

    def power_off(self, *machines: str) -> None:
        for machine in machines:
            self.cluster.machines[machine].power_off()

    def power_on(self, *machines: str) -> None:
        for machine in machines:
            self.cluster.machines[machine].power_on()
        self.cluster.advance(ELECTION_S)

    def swap_disk(self, machine: str, files: dict[str, bytes] | None = None) -> dict[str, bytes]:
        """Power a machine off, give it a disk with these files or an empty one, and return the files that it had."""
        self.power_off(machine)
        disk = self.cluster.disk(state(machine))
        old = {name: disk.read(name) for name in disk.names()}
        for name in old:
            disk.remove(name)
        for name, content in (files or {}).items():
            replace_file(disk, name, "restored.tmp", content)
        disk.sync_directory()
        return old

    def slow_down_disks(self, *machines: str, write_s: float) -> None:
        for machine in machines:
            self.process(machine).loop.thread_delay_s = (write_s, write_s)


@contextlib.contextmanager
def simulated_group(size: int, spares: int = 0) -> Iterator[SimulatedGroup]:
    group = SimulatedGroup(size, spares)
    with contextlib.closing(group.cluster):
        group.start()
        yield group
