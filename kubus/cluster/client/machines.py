"""Finds the machines of a cluster and the actors on them. A client has one connection to each machine's supervisor.

A client on a worker finds only its own machine, because the others would refuse its key. Neither a machine that is down
nor a datastore without quorum keeps a client from the other machines of the config.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from functools import cached_property
from pathlib import Path
from typing import Protocol

from msgspec.structs import replace

from kubus.bus.address import Directory, node_of, role_of
from kubus.bus.client import Client
from kubus.bus.errors import BusError, Unavailable
from kubus.cluster.client.fork_safety import fork_lock
from kubus.cluster.client.machine import QUICK_STATUS, UNREACHABLE, Machine, MachineStatus
from kubus.cluster.client.method_calls import NON_ACTOR_ROLE, NotRunning, UnknownActorError, find_actor
from kubus.runtime.supervisor.datadir import has_provider
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME, ChildStatus, Status, StatusRequest

DISCOVERY_INTERVAL_S = 2.0  # a machine takes about this long to start; a discovery can cost an API or Docker request


class OtherMachines(Protocol):
    """The machines other than the client's own: node containers, or machines in a network."""

    warning: str  # why the last discovery may have missed some
    work_endpoints: dict[str, dict[str, str]]  # of the actors whose work socket is not in the run directory

    def known(self) -> list[Machine]: ...

    def reload(self) -> None:
        """Follow a change of the recorded config."""

    async def discover(self) -> None: ...

    async def connect(self, machine: Machine) -> MachineStatus | None:
        """Connect to a supervisor. Return None on success."""


class Machines:
    """The methods raise BusError. `get_client` returns a client with the keys for other machines."""

    def __init__(self, data_dir: Path, run_dir: Path, local_client: Client, get_client: Callable[[], Client]) -> None:
        self._data_dir, self._run_dir, self._get_client = data_dir, run_dir, get_client
        self._local = None if has_provider(data_dir) else Machine.local(local_client, run_dir)
        self.selected: Machine | None = None  # if set, all others are ignored

    @property
    def home(self) -> Machine:
        """The machine whose supervisor needs no node in its name: the client's own, or the first running container."""
        return self.selected or self._local or min(self.known(), key=lambda machine: bool(machine.obstacle))

    @property
    def warning(self) -> str:
        return self._others.warning if self._others else ""

    def known(self) -> list[Machine]:
        if self.selected:
            return [self.selected]
        return [*filter(None, [self._local]), *(self._others.known() if self._others else ())]

    async def discover(self) -> list[Machine]:
        """Return all machines, including those that have joined the running cluster."""
        if not self.selected and self._others:
            await self._others.discover()
        return self.known()

    async def survey(self, request: StatusRequest = QUICK_STATUS) -> list[MachineStatus]:
        """Return the status of each machine. Only a failure of the client's own machine is an error."""
        found: dict[tuple[str, str], MachineStatus] = {}
        for each in await asyncio.gather(*(self._ask(machine, request) for machine in await self.discover())):
            # Only their replies show whether the nodes at one address share a supervisor.
            address = each.machine.address
            key = address, each.machine.name if each.status or not address else each.health
            first = found.setdefault(key, each)
            nodes = tuple(dict.fromkeys(first.machine.nodes + each.machine.nodes))
            found[key] = replace(first, machine=replace(first.machine, nodes=nodes))
        return list(found.values())

    async def ask_again(self, survey: Sequence[MachineStatus], request: StatusRequest) -> list[MachineStatus]:
        """Repeat a survey with another request, without waiting again for the machines that did not respond."""

        async def ask(found: MachineStatus) -> MachineStatus:
            return await self._ask(found.machine, request) if found.status else found

        return await asyncio.gather(*map(ask, survey))

    async def arrivals(self, present: Sequence[Machine]) -> AsyncIterator[Machine]:
        """Yield each other machine once, when it has joined or started and responds. The iterator never ends."""
        nodes = {node for machine in present for node in machine.nodes}
        while True:
            await asyncio.sleep(DISCOVERY_INTERVAL_S)
            with contextlib.suppress(BusError):  # the cluster or Docker is down, and may be back in the next round
                if any(not each.obstacle and not nodes.issuperset(each.nodes) for each in await self.discover()):
                    for machine in [each.machine for each in await self.survey() if each.status]:
                        if nodes.isdisjoint(machine.nodes):
                            yield machine
                        nodes.update(machine.nodes)

    def unreachable_actors(self, survey: Sequence[MachineStatus]) -> list[ChildStatus]:
        """Return a status for each actor that the config has on a machine that should have responded."""
        reasons = {node: each.reason for each in survey if each.health == UNREACHABLE for node in each.machine.nodes}
        return [
            ChildStatus(actor, role_of(actor), node, 0, UNREACHABLE, None, 0.0, 0, 0.0, reasons[node])
            for machine in self.known()
            for actor in machine.actors
            if (node := node_of(actor)) in reasons
        ]

    async def status_of(self, machine: Machine) -> Status:
        found = await self._ask(machine, QUICK_STATUS)
        if found.status is None:
            raise NotRunning(found.reason) if machine.obstacle else Unavailable(f"{machine.name}: {found.reason}")
        return found.status

    async def of_node(self, node: str) -> Machine | None:
        """Return the machine that has a node, whether or not it responds."""
        if self._local and any(child.node == node for child in (await self._local.processes()).actors):
            return self._local
        found = [machine for machine in self.known() if node in machine.nodes]
        found = found or [machine for machine in await self.discover() if node in machine.nodes]
        found = found or [each.machine for each in await self.survey() if node in each.machine.nodes]
        return found[0] if found else None

    async def of_supervisor(self, name: str) -> Machine:
        """Return the machine of `supervisor`, or of `supervisor@NODE` with any of its nodes."""
        machine = await self.of_node(node_of(name)) if "@" in name else self.home
        if machine is None:
            raise UnknownActorError("; ".join(filter(None, [f"no node {node_of(name)}", self.warning])))
        return machine

    async def locate(self, wanted: str) -> tuple[Machine, str]:
        """Return the machine and the name of a process. For a role, the client's own machine comes first."""
        if not isinstance(wanted, str):
            raise TypeError(f"the name of an actor must be a string, not {wanted!r}")
        if role_of(wanted) == SUPERVISOR_NAME:
            raise UnknownActorError(f"{wanted} is not an actor; only `kubus down` and `kubus up` restart a supervisor")
        if self._local:
            names = [child.name for child in (await self._local.processes()).actors]
            if wanted in (*names, *map(role_of, names)):
                return self._local, find_actor(names, wanted)
        if "@" in wanted and (machine := await self.of_node(node_of(wanted))):
            return machine, find_actor([child.name for child in (await self.status_of(machine)).actors], wanted)
        survey = await self.survey()
        machines = {actor: machine for machine in self.known() for actor in machine.actors}
        machines |= {child.name: each.machine for each in survey if each.status for child in each.status.actors}
        try:
            name = find_actor(list(machines), wanted)
        except UnknownActorError as error:
            raise UnknownActorError("; ".join(filter(None, [error.message, self.warning]))) from None
        await self.status_of(machines[name])
        return machines[name], name

    async def locate_replicas(self, wanted: str) -> list[tuple[Machine, str]]:
        """Like `locate`, but a role may have several actors: those of the client's own machine, or else all."""
        names = [child.name for child in (await self._local.processes()).actors] if self._local else []
        if "@" not in wanted and wanted not in map(role_of, names):
            names = [child.name for each in await self.survey() if each.status for child in each.status.actors]
            names += [actor for machine in self.known() for actor in machine.actors]
        replicas = dict.fromkeys(name for name in names if role_of(name) == wanted)
        return [await self.locate(name) for name in replicas or [wanted]]

    def extend(self, directory: Directory, survey: list[MachineStatus] | None = None) -> Directory:
        """Add the actors that are known or that a survey has found, and the control sockets of other machines."""
        machines = {actor: machine for machine in self.known() for actor in machine.actors}
        for each in survey or ():
            children = each.status.actors if each.status else []
            machines |= {child.name: each.machine for child in children if child.role != NON_ACTOR_ROLE}
        remote = (self._others.work_endpoints if self._others else {}) | directory.remote
        for actor, machine in machines.items():
            if not machine.is_local:
                remote[actor] = remote.get(actor, {}) | {"control": machine.endpoint_of(actor)}
        extended = Directory(directory.run_dir, dict.fromkeys([*directory.names, *machines]), remote)

        def extend_if_changed() -> Directory | None:
            if not directory.refresh():
                return None
            if self._others:
                self._others.reload()
            return self.extend(directory)

        extended.source = directory.source and extend_if_changed
        return extended

    async def _ask(self, machine: Machine, request: StatusRequest) -> MachineStatus:
        if machine.is_local:
            status: Status = await machine.request(request)
        else:
            assert self._others is not None
            if failure := await self._others.connect(machine):
                return failure
            try:
                status = self._without_foreign_actors(machine, await machine.request(request))
            except BusError as error:
                return MachineStatus(machine, None, UNREACHABLE, error.message.replace(machine.endpoint, machine.name))
        nodes = tuple(dict.fromkeys([*machine.nodes, *(child.node for child in status.actors)]))
        is_own_name = status.supervisor.name in (f"{SUPERVISOR_NAME}@{node}" for node in nodes)
        name = status.supervisor.name if is_own_name else machine.name
        return MachineStatus(replace(machine, name=name, nodes=nodes), status)

    def _without_foreign_actors(self, machine: Machine, status: Status) -> Status:
        """A worker must not be able to stand in for the actors of another machine."""
        foreign = {node for other in self.known() if other.address != machine.address for node in other.nodes}
        own = [child for child in status.actors if foreign.isdisjoint([child.node, node_of(child.name)])]
        return Status(status.supervisor, own)

    @cached_property
    def _others(self) -> OtherMachines | None:
        if self._local is None:
            with fork_lock:
                from kubus.cluster.provider.sockets import ContainerMachines

            return ContainerMachines(self._run_dir, self._get_client())
        with fork_lock:
            from kubus.cluster.placement import is_multi_machine, local_nodes
            from kubus.cluster.up.records import recorded_config_if_readable, recorded_local_nodes

        config = recorded_config_if_readable(self._data_dir)
        if config is None or not is_multi_machine(config):
            return None
        with fork_lock:
            from kubus.cluster.client.network_machines import NetworkMachines

        here = tuple(local_nodes(config, recorded_local_nodes(self._data_dir)))
        self._local = replace(self._local, nodes=here)
        return NetworkMachines(self._data_dir, self._run_dir, self._get_client(), config, here)
