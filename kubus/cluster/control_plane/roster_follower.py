"""Keeps a running machine in step with the roster, and on a control-plane machine, all other machines too.

Every supervisor asks the datastore's members for the roster. It applies a newer one to the trusted keys, the recorded
config and the running actors. That cannot help a machine whose members have all been replaced, and it takes some
seconds. A control-plane machine therefore also *offers* its roster to the other machines, until each has confirmed it.

A control-plane machine enters its own nodes. The roster thus comes into being in a new, upgraded or restored cluster.
"""

import asyncio
import contextlib
import itertools
from collections.abc import Callable, Mapping
from contextlib import closing

import msgspec

from kubus.actors.state.messages import StoredRoster
from kubus.api.addresses import bus_endpoints
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.supervisor_messages import FAILED
from kubus.backoff import ExponentialBackoff
from kubus.bus import BusError, Client, Context, RemoteError, ZmqTransport
from kubus.bus.address import with_server_name
from kubus.cluster.client.identity import create_bus_client
from kubus.cluster.compose import compose
from kubus.cluster.control_plane import founders, roster_store
from kubus.cluster.control_plane import roster as rules
from kubus.cluster.control_plane.members import NoLeaderError
from kubus.cluster.control_plane.roster import Roster, describe_missed
from kubus.cluster.control_plane.roster_messages import (
    AnnounceRosterRequest,
    Missed,
    OfferRosterRequest,
    ReachableServers,
    ReachableServersRequest,
)
from kubus.cluster.nodes.local_nodes import LocalNodeManager
from kubus.cluster.placement import local_nodes
from kubus.runtime.problems import set_problem
from kubus.runtime.supervisor.shell import Supervisor

POLL_INTERVAL_S = 10.0  # offers are the fast way, so this only limits the delay of a machine that accepts no connection
FIRST_RETRY_S = 0.25  # after a round that has failed; doubles up to the interval
OFFER_RETRY_S = 3.0  # for a machine that has not confirmed the roster
OFFER_INTERVAL_S = 60.0  # for all machines, because one can return to an old state, as with an old bundle
CONNECT_TIMEOUT_S = 1.5
OFFER_TIMEOUT_S = 10.0  # for a machine to store the keys and tell its actors
LEADER_TIMEOUT_S = 1.0  # the next round tries again


class RosterFollower:
    """`on_change` gets the config after its nodes have changed, and `on_excluded` why this machine must stop.

    `note` gets messages for a user who waits for the start.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        nodes: LocalNodeManager,
        on_change: Callable[[ClusterConfig], None],
        on_excluded: Callable[[str], None],
        note: Callable[[str], None],
    ) -> None:
        self._supervisor, self._nodes, self._on_change, self._on_excluded = supervisor, nodes, on_change, on_excluded
        self._data_dir, self._note = supervisor.cluster.data_dir, note
        self._stored = roster_store.read_copy(self._data_dir)
        self._roster = rules.decode_roster(self._stored.data)
        self._failure = ""  # of the last round
        self._refused: Roster | None = None  # offered by a restored datastore while no known member responds
        self._adopting = asyncio.Lock()
        self._is_newer = asyncio.Event()  # than the roster that was last offered
        self._confirmed: dict[str, int] = {}  # the revision that each node of another machine has
        supervisor.register(OfferRosterRequest, self._handle_offer)
        supervisor.register(AnnounceRosterRequest, self._handle_announce)
        supervisor.register(ReachableServersRequest, self._handle_reachable_servers)

    async def run(self) -> None:
        """Follow the roster until canceled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._poll())
            if self._own_masters():
                tasks.create_task(self._keep_offering())

    async def refresh(self, *, ask: int | None = None) -> bool:
        """Ask all members, or the one at position `ask`, and enter this machine's nodes. Return whether that worked."""
        try:
            has_worked, self._failure = await self._fetch_and_enter(ask), ""
        except (BusError, OSError, ValueError) as error:
            has_worked, self._failure = False, str(error)
        return has_worked

    async def introduce(self, progress: Callable[[str], None]) -> None:
        """Make the other machines use the nodes of this one, which have just joined."""
        if not await self.refresh():
            self._note(
                "The other machines have not learned of this one yet. They will when the datastore has a quorum."
            )
            return
        progress("Waiting for the other machines to learn of this one.")
        for line in describe_missed(await self.offer()):
            self._note(line)

    async def _fetch_and_enter(self, ask: int | None) -> bool:
        endpoints = roster_store.member_endpoints(self._supervisor.directory)
        asked = list(endpoints.values())
        with closing(self._create_client()) as client:
            stored = await roster_store.fetch_newest(client, asked if ask is None else [asked[ask % len(asked)]])
            await self._adopt(stored or self._stored)
            if stored is None or not self._own_masters():
                return stored is not None
            is_entered = stored.cluster_id == self._stored.cluster_id and stored.revision
            if not is_entered or self._with_own_nodes(self._roster) != self._roster:
                try:
                    await self._adopt(
                        await roster_store.change_roster(
                            client, endpoints, self._with_own_nodes, within_s=LEADER_TIMEOUT_S
                        )
                    )
                except BusError, NoLeaderError:  # there is no quorum yet
                    return False
        return True

    async def offer(self) -> dict[str, str]:
        """Offer the roster to the machines that have not confirmed it, and return why each of the rest has not."""
        from kubus.cluster.client.network_machines import NetworkMachines  # a worker needs no API client here

        if not self._stored.revision or not self._own_masters():
            return {}
        with closing(self._create_client()) as client:
            run_dir = self._supervisor.cluster.run_dir
            machines = NetworkMachines(self._data_dir, run_dir, client, self._nodes.config, self._here)
            await machines.discover()
        revision = self._stored.revision
        due = {
            machine.nodes[0]: machine.endpoint
            for machine in machines.known()
            if not machine.obstacle and self._confirmed.get(machine.nodes[0]) != revision
        }
        keyring = roster_store.SharedKeyring(self._data_dir)
        with closing(Client(keyring.name, ZmqTransport(keyring))) as client:
            errors = await asyncio.gather(*(self._offer_to(client, node, due[node]) for node in due))
        missed = {node: error for node, error in zip(due, errors, strict=True) if error}
        return missed | ({"any worker that joined later": "no API server lists them"} if machines.warning else {})

    @property
    def _here(self) -> tuple[str, ...]:
        return tuple(local_nodes(self._nodes.config, self._nodes.here))

    def _create_client(self) -> Client:
        """Each round has its own, so that no connection stays open to be kept alive."""
        return create_bus_client(self._data_dir, self._nodes.config, self._valid_nodes(self._roster), "cli@supervisor")

    def _valid_nodes(self, roster: Roster) -> list[str]:
        void = roster_store.void_nodes(self._data_dir, roster, self._here)
        return [name for name in self._here if name not in void]

    def _own_masters(self, roster: Roster | None = None) -> dict[str, NodeConfig]:
        nodes = self._nodes.config.nodes
        return {name: nodes[name] for name in self._valid_nodes(roster or self._roster) if rules.is_master(nodes[name])}

    async def _poll(self) -> None:
        backoff = ExponentialBackoff(FIRST_RETRY_S, POLL_INTERVAL_S)
        is_settled, noted = False, ""
        for number in itertools.count():
            is_settled = await self.refresh(ask=number if is_settled else None)
            if is_settled:
                self._refused = None
                backoff.reset()
            set_problem("cannot follow the control-plane nodes", self._failure, *self._describe_conflicts())
            set_problem("no known member of the datastore responds", refusal := self._describe_refusal())
            if refusal not in ("", noted):
                self._note(noted := refusal)
            await asyncio.sleep(POLL_INTERVAL_S if is_settled else backoff.step())

    async def _keep_offering(self) -> None:
        loop = asyncio.get_running_loop()
        all_due_s = loop.time() + OFFER_INTERVAL_S
        while True:
            self._is_newer.clear()
            if loop.time() >= all_due_s:
                self._confirmed, all_due_s = {}, loop.time() + OFFER_INTERVAL_S
            try:
                is_done, failure = not await self.offer(), ""
            except OSError as error:
                is_done, failure = False, str(error)
            set_problem("cannot tell the other machines about the control-plane nodes", failure)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(all_due_s if is_done else loop.time() + OFFER_RETRY_S):
                    await self._is_newer.wait()

    async def _offer_to(self, client: Client, node: str, endpoint: str) -> str:
        offered = self._stored
        if trouble := await client.trouble_with(endpoint, CONNECT_TIMEOUT_S):
            return trouble.removeprefix(f"{endpoint}: ").replace("no server is listening", "it does not respond")
        try:
            theirs: StoredRoster = await client.request(
                endpoint, OfferRosterRequest(offered), timeout_s=OFFER_TIMEOUT_S
            )
            if theirs.cluster_id != offered.cluster_id:
                return "it knows the datastore from before a restore"
            known = self._nodes.config.nodes.get(node)
            if known is not None and rules.is_master(known):  # a worker could otherwise make itself a master
                await self._adopt(theirs)
        except (BusError, ValueError) as error:
            return str(error)
        self._confirmed[node] = offered.revision
        return ""

    async def _handle_offer(self, request: OfferRosterRequest, context: Context) -> StoredRoster:
        """A copy of the cluster that was restored elsewhere has the shared key too, and must not take its workers."""
        try:
            offered = rules.decode_roster(request.roster.data)
        except ValueError as error:
            raise RemoteError(str(error), kind=FAILED) from error
        if self._stored.cluster_id in ("", request.roster.cluster_id, *offered.replaced_ids):
            await self._adopt_for_caller(request.roster)
        elif not self._own_masters() and self._stored.revision < request.roster.revision:
            self._refused = offered
        return self._stored

    async def _handle_announce(self, request: AnnounceRosterRequest, context: Context) -> Missed:
        await self._adopt_for_caller(request.roster)
        try:
            return Missed(await self.offer())
        except OSError as error:
            raise RemoteError(str(error), kind=FAILED) from error

    async def _handle_reachable_servers(self, request: ReachableServersRequest, context: Context) -> ReachableServers:
        directory = self._supervisor.directory
        names = directory.of_role("apiserver")
        with closing(self._create_client()) as client:
            found = await asyncio.gather(*(client.reaches(directory.work(each), CONNECT_TIMEOUT_S) for each in names))
        return ReachableServers([name for name, is_reached in zip(names, found, strict=True) if is_reached])

    async def _adopt_for_caller(self, stored: StoredRoster) -> None:
        try:
            await asyncio.shield(self._adopt(stored))  # a caller that gives up must not leave the actors behind
        except (BusError, OSError, ValueError) as error:
            raise RemoteError(f"cannot apply the roster: {error}", kind=FAILED) from error

    async def _adopt(self, stored: StoredRoster) -> None:
        """Apply a roster, or the known one if that is newer. Raises BadKeys, OSError or ValueError.

        Revisions also rise across a reset or a restore. The copy is written last, so an interrupted change is repeated.
        """
        async with self._adopting:
            is_newer, before = stored.revision > self._stored.revision, self._roster
            roster = rules.decode_roster(stored.data) if is_newer else before
            if is_newer:
                await asyncio.to_thread(roster_store.update_keys, self._data_dir, before, roster, self._here)
            nodes = self._nodes.config.nodes
            for name in roster_store.nodes_to_leave_out(self._data_dir, roster, self._here):
                others = {other: node for other, node in self._nodes.config.nodes.items() if other != name}
                await self._nodes.leave_out(name, rules.with_nodes(self._nodes.config, others))
            disputed = rules.disputed_nodes(self._nodes.config, roster, self._here)
            moved = await asyncio.gather(*(self._has_moved(name, before, roster) for name in disputed))
            config = rules.with_roster(self._nodes.config, roster, self._here, [*itertools.compress(disputed, moved)])
            await self._set_config(config, nodes)
            if is_newer:
                await asyncio.to_thread(roster_store.write_copy, self._data_dir, stored)
                self._stored, self._roster = stored, roster
                self._is_newer.set()
                if message := roster_store.exclusion_message(self._data_dir, self._here, roster):
                    self._on_excluded(message)

    async def _has_moved(self, name: str, before: Roster, roster: Roster) -> bool:
        """The roster's address of a node applies if it is newer than this machine's start, or if the node is there."""
        node = roster.masters[name].node
        if name in before.masters and rules.place_of(before.masters[name].node) != rules.place_of(node):
            return True
        actor, sockets = next(iter(bus_endpoints(ClusterConfig(nodes={name: node})).items()))
        with closing(self._create_client()) as client:
            return await client.reaches(with_server_name(sockets["work"], actor), CONNECT_TIMEOUT_S)

    async def _set_config(self, config: ClusterConfig, before: Mapping[str, NodeConfig]) -> None:
        here, cluster = self._here, self._supervisor.cluster
        changed = {
            name: config.nodes.get(name)
            for name in {**before, **config.nodes}
            if before.get(name) != config.nodes.get(name)
        }
        if not changed:
            return
        self._nodes.store_config(self._nodes.config, here)  # first, because an empty list would mean the new nodes too
        self._nodes.store_config(config, here)
        for name, node in changed.items():
            self._supervisor.log_event("masters", f"{name} is at {node.address}" if node else f"{name} was removed")
        processes = compose(config, cluster.data_dir, cluster.run_dir, here)
        await self._supervisor.set_remote_actors(processes.remote, processes.actors, msgspec.to_builtins(changed))
        self._on_change(config)

    def _with_own_nodes(self, roster: Roster) -> Roster:
        """A machine that was removed or replaced must not enter itself again. Raises OSError."""
        for name, node in self._own_masters(roster).items():
            roster = rules.with_master(roster, name, node, roster_store.public_keys(self._data_dir, name))
        shared_key = roster.shared_key or roster_store.SharedKeyring(self._data_dir).public_key
        groups = (founders.read_raft_group(self._data_dir, f"state@{name}") for name in self._own_masters(roster))
        replaced = [*roster.replaced_ids, *(each for group in groups if group for each in group.replaced_ids)]
        return msgspec.structs.replace(roster, shared_key=shared_key, replaced_ids=list(dict.fromkeys(replaced)))

    def _describe_refusal(self) -> str:
        """Return how this worker can join a restored cluster whose offer it has refused, or ""."""
        if self._refused is None:
            return ""
        name = self._here[0]
        masters = ", ".join(each for each, master in self._refused.masters.items() if not master.is_removed)
        return (
            f"{masters} offered a restored datastore, which may be a copy. To join it, run `kubus node remove {name} "
            f"--force` and `kubus node add {name} --address {self._nodes.config.nodes[name].address} -o {name}.bundle` "
            f"there, then `kubus down` and `kubus up --bundle {name}.bundle` here"
        )

    def _describe_conflicts(self) -> list[str]:
        return [
            f"{name} at {master.node.address} conflicts with the nodes of this machine's config"
            for name, master in self._roster.masters.items()
            if not master.is_removed and name not in self._nodes.config.nodes
        ]
