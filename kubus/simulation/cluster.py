"""A whole cluster in one process. The seed and the calls that are made determine everything that happens in it."""

import asyncio
import functools
import hashlib
import os
import signal
import tempfile
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from typing import Any, Self

import orjson
from msgspec.structs import replace

from kubus.actors.state.actor import StateActor
from kubus.api.client import ApiClient
from kubus.api.client.api_client import LIST_TIMEOUT_S
from kubus.api.client.client_servers import Servers
from kubus.api.config import ClusterConfig
from kubus.api.messages import ApiReply, ApiRequest
from kubus.bus import BusError, Directory
from kubus.bus.address import node_of
from kubus.cluster.compose import compose
from kubus.cluster.placement import actor_names
from kubus.cluster.time_advance import quiet
from kubus.runtime.actor import Actor
from kubus.runtime.messages import Activity, ActivityRequest
from kubus.runtime.supervisor.events import KilledOnRequest
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME
from kubus.runtime.supervisor.spec import PROBE_TIMEOUT_S, ChildSpec
from kubus.simulation import setup
from kubus.simulation.changes import Change, ChangeFeed
from kubus.simulation.machine import Machine
from kubus.simulation.world.disk import SimulatedDisk
from kubus.simulation.world.process import EPOCH_S, SimulatedProcess, World

CLIENT_HOST = "<client>"  # not a valid node name
# The same in every run, because errors name endpoints, and an Event is named after a hash of its message.
RUN_DIR = Path("/simulation")
# PersistentVolumes contain the data directory's path, and their size affects flow control and torn writes. The path is
# padded to this length, so that a seed replays on a machine with another temporary directory.
DATA_DIR_LENGTH = 200
RUN_LIMIT_S = 600.0
SETTLE_LIMIT_S = 120.0
QUIET_S = 1.5  # longer than the delays with which controllers batch changes, and shorter than a Pod's backoff
PERIODIC_PREFIXES = ("/registry/events/", "/registry/coordination.k8s.io/leases/")


class NotSettledError(Exception):
    """The cluster was still busy at the time limit."""


class InProcessCluster:
    """The real actors on simulated machines, one for each node. Entering the context starts and settles them.

    Time passes only in `run`, `request`, `advance` and `settle`, which raise what an observer raises, and
    ActorFailedError. The other methods take effect at once, and a coroutine in `run` may call them. All durations are
    in virtual time.
    """

    def __init__(
        self,
        *,
        nodes: int = 3,
        control_plane_nodes: int = 1,
        seed: int = 0,
        config: ClusterConfig | None = None,
        **settings: Any,
    ) -> None:
        """`settings` replace top-level keys of the config, such as `kubernetes_version` and `feature_gates`."""
        config = replace(config or setup.default_config(nodes, control_plane_nodes), **settings)
        self.config = setup.with_fixed_defaults(config)
        self.world = World(seed)
        self.network = self.world.network
        self.feed = ChangeFeed()
        self.after_step: list[Callable[[Actor], object]] = []  # called whenever an actor has run for a time slice
        self._started_by_role: dict[str, list[tuple[Actor, SimulatedProcess]]] = {}
        self._temporary = tempfile.TemporaryDirectory(prefix="kubus-")
        self.data_dir = Path(os.fsdecode(bytes(Path(self._temporary.name, "data")).ljust(DATA_DIR_LENGTH, b"_")))
        self.data_dir.mkdir(0o700)
        setup.write_keys(self.data_dir)
        self.world.run_dirs[RUN_DIR] = self.data_dir
        self.directory = Directory(RUN_DIR, actor_names(self.config))
        self.machines = {name: self._create_machine(name) for name in self.config.nodes}
        self.client_process = SimulatedProcess(self.world, "cli", CLIENT_HOST)
        self.bus = self.client_process.create_client("cli")
        self.api = ApiClient(self.bus, self.directory.work_of_role("apiserver"))
        self._api_servers = Servers(self.bus, self.directory.work_of_role("apiserver"))
        self._supervisor_bus = self.client_process.create_client(SUPERVISOR_NAME)
        self._last_change: Change | None = None  # of an object other than an Event or a Lease
        self.observe(self._note_change)

    def __enter__(self) -> Self:
        try:
            self.power_on()
            self.settle()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def power_on(self) -> None:
        for machine in self.machines.values():
            machine.power_on()

    def close(self) -> None:
        self.world.close()
        self._temporary.cleanup()

    # -- running

    def run[Result](self, coroutine: Coroutine[Any, Any, Result], limit_s: float = RUN_LIMIT_S) -> Result:
        """Run a coroutine in the client process, where it can use `api` and `bus`. Raises TimeoutError."""
        task = self.client_process.spawn(coroutine)
        try:
            self.world.run_until(task.done, limit_s)
        finally:
            is_unfinished = task.cancel()
        if is_unfinished:
            raise TimeoutError(f"the coroutine did not finish within {limit_s:g} s of virtual time")
        return task.result()

    def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        content_type: str = "application/json",
        accept: str = "application/json",
    ) -> ApiReply:
        """Send a request as an administrator and return the response, whatever its status. `path` may have a query."""
        path, _, query = path.partition("?")
        encoded = b"" if body is None else body if isinstance(body, bytes) else orjson.dumps(body)
        request = ApiRequest(method, path, query, content_type if encoded else "", accept, encoded)
        reply: ApiReply = self.run(self._api_servers.request(request, LIST_TIMEOUT_S, repeat=method == "GET"))
        return reply

    def advance(self, seconds: float) -> None:
        self.world.run_until(lambda: False, seconds)

    def settle(self, quiet_s: float = QUIET_S, limit_s: float = SETTLE_LIMIT_S) -> None:
        """Run until all actors are idle, and only Events and Leases have changed for `quiet_s`.

        Actors that are stopped, or whose machine is off, are left out. Raises NotSettledError.
        """
        deadline_s = self.now_s + limit_s
        while True:
            before = self._last_change
            self.advance(quiet_s)
            reasons = self.busy_reasons() if self._last_change is before else []
            if self._last_change is not None and self._last_change is not before:
                reasons.append(f"{self._last_change.key} is still changing")
            if not reasons:
                return
            if self.now_s >= deadline_s:
                raise NotSettledError(f"the cluster is still busy after {limit_s:g} s: {'; '.join(reasons)}")

    # -- faults

    def kill(self, actor: str, number: int = signal.SIGKILL) -> None:
        """Send a signal to an actor if it has a process. Its supervisor restarts it after an exit."""
        machine = self._machine_of(actor)
        if machine.supervisor is not None and actor in machine.processes:
            if number in (signal.SIGKILL, signal.SIGTERM):
                machine.supervisor.post(KilledOnRequest(actor))
            machine.processes[actor].send_signal(number)

    def pause(self, actor: str) -> None:
        self.kill(actor, signal.SIGSTOP)

    def resume(self, actor: str) -> None:
        self.kill(actor, signal.SIGCONT)

    def stop_actor(self, actor: str) -> None:
        """Kill an actor, and keep it from running until `start_actor`."""
        self._machine_of(actor).held.add(actor)
        self.kill(actor)

    def start_actor(self, actor: str) -> None:
        self._machine_of(actor).held.discard(actor)
        self.resume(actor)

    def skew_clock(self, node: str, seconds: float) -> None:
        self.world.clock_skews_s[self.machines[node].name] = seconds

    def disk(self, actor: str) -> SimulatedDisk:
        """Return an actor's disk. When its `crash_after` expires, the machine loses power."""
        return self.world.disks[actor]

    def replace_disk(self, member: str, disk: SimulatedDisk | None, *, joins: bool) -> SimulatedDisk:
        """Restart a state actor with another disk, by default an empty one, and return the disk that it had.

        With `joins`, it is started as by `kubus up --join`. Otherwise, it has the config of the cluster's first start.
        """
        machine, config, old = self._machine_of(member), self.config, self.disk(member)
        self.kill(member)
        disk = self.world.disks[member] = disk or SimulatedDisk(self.client_process.random.getrandbits(64))
        disk.on_crash = machine.power_off
        disk.restart()
        if joins:
            others = [name for name in self.directory.of_role("state") if name != member]
            config = replace(config, state=replace(config.state, initial_members=others))
        machine.specs = self._specs_of(config, machine.name)
        return old

    # -- observation

    @property
    def now_s(self) -> float:
        """The seconds since the simulation began."""
        return self.world.timeline.now_s

    @property
    def actors(self) -> dict[str, Actor]:
        """The actors that are alive, by name."""
        return {name: actor for machine in self.machines.values() for name, actor in machine.actors.items()}

    @property
    def trace_hash(self) -> str:
        """A digest of the time, destination and header of every message, and of every version of every object."""
        digest, data_dir = hashlib.sha256(self.network.trace.digest()), bytes(self.data_dir)
        for change in self.feed.changes:
            digest.update(
                orjson.dumps((change.revision, change.key, _without_signatures(change))).replace(data_dir, b"")
            )
        return digest.hexdigest()[:16]

    def busy_reasons(self) -> list[str]:
        """Ask the actors for work in progress, lagging caches and missing leaders. This takes virtual time."""
        # A round that meets a Lease renewal ends with it, so a caller with the same period would meet the next one too.
        return self.run(self._busy_reasons()) and self.run(self._busy_reasons())

    def leaders(self, role: str) -> list[str]:
        """Return the state actors, schedulers or controller managers that consider themselves the leader."""
        return [
            actor.name
            for actor, process in self._started_by_role.get(role, ())
            if process.exit_status is None and process.context.run(_is_leader, actor)
        ]

    def observe(self, observer: Callable[[Change], object]) -> None:
        """Call a function for each committed change, from the first revision on."""
        self.feed.observe(observer)

    def _create_machine(self, node: str) -> Machine:
        specs = self._specs_of(self.config, node)
        return Machine(self.world, self.config, specs, self.directory, self.data_dir, self._on_actor_start)

    def _specs_of(self, config: ClusterConfig, node: str) -> Sequence[ChildSpec]:
        return compose(config, self.data_dir, self.data_dir, [node], cores=1).specs

    def _machine_of(self, actor: str) -> Machine:
        if actor not in self.directory.names:
            raise ValueError(f"no actor {actor}; choose from {', '.join(self.directory.names)}")
        return self.machines[node_of(actor)]

    def _on_actor_start(self, actor: Actor, process: SimulatedProcess) -> None:
        self._started_by_role.setdefault(actor.setup.role, []).append((actor, process))
        process.loop.after_slice = functools.partial(self._after_slice, actor)

    def _after_slice(self, actor: Actor) -> None:
        if isinstance(actor, StateActor) and actor.service and actor.service.store.revision > self.feed.revision:
            self.feed.read(actor.service.store, EPOCH_S + self.now_s)
        for check in self.after_step:
            check(actor)

    def _note_change(self, change: Change) -> None:
        if not change.key.startswith(PERIODIC_PREFIXES):
            self._last_change = change

    async def _busy_reasons(self) -> list[str]:
        running = [machine for machine in self.machines.values() if machine.supervisor is not None]
        names = [spec.name for machine in running for spec in machine.specs if spec.name not in machine.held]
        return quiet.busy_reasons(dict(zip(names, await asyncio.gather(*map(self._activity, names)), strict=True)))

    async def _activity(self, actor: str) -> Activity:
        endpoint = self.directory.control(actor)
        try:
            activity: Activity = await self._supervisor_bus.request(
                endpoint, ActivityRequest(), timeout_s=PROBE_TIMEOUT_S
            )
        except BusError as error:
            return Activity([f"does not respond ({error.code})"])
        return activity


def _is_leader(actor: Any) -> bool:
    return bool(actor.inspect().get("leader") if isinstance(actor, StateActor) else actor.elector.is_leader)


def _without_signatures(change: Change) -> Any:
    """Reduce objects that can contain a token or a certificate to their metadata, because signatures are random."""
    is_signed = change.key.startswith(("/registry/secrets/", "/registry/certificates.k8s.io/"))
    return change.new["metadata"] if is_signed and change.new is not None else change.new
