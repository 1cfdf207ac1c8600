"""An administrator who changes the members of the datastore with the functions behind `kubus member`.

The administrator is careless, because it is the datastore's job to refuse a harmful request. There are two exceptions,
which no datastore could survive: losing the disks of a majority, and making a quorum depend on a machine that has a
permanent fault but still works.
"""

import asyncio
import contextlib
import math
from collections.abc import Callable, Set
from functools import partial
from random import Random

from kubus.actors.state.actor import StateActor
from kubus.actors.state.messages import MemberListRequest, MemberPromoteRequest
from kubus.actors.state.raft.node import Node
from kubus.bus import BusError, Client, RemoteError
from kubus.cluster.control_plane import members
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.invariants import Violation
from kubus.simulation.invariants.members import Command, MemberLedger, Outcome, has_majority, voters_of
from kubus.simulation.world.disk import SimulatedDisk

COMMAND_TIMEOUT_S = 10.0  # that of `kubus member remove`
DISK_LOSS_WAIT_S = 3.0  # for a moment at which the group can spare the disk
POLL_PERIOD_S = 0.1


class Administrator:
    """`is_calm_since` says whether the only faults since a time are stopped members that had stopped before it."""

    def __init__(self, cluster: InProcessCluster, ledger: MemberLedger, is_calm_since: Callable[[float], bool]) -> None:
        self.faulty: Set[str] = set()  # the members with a permanent fault
        self.are_faulty_dead = True  # whether none of them can store an entry
        self.last_disk_loss_s = -math.inf
        self._cluster, self._ledger, self._is_calm_since = cluster, ledger, is_calm_since
        self._endpoints = {name: cluster.directory.work(name) for name in cluster.directory.of_role("state")}
        self._log = cluster.client_process.create_logger("administrator")
        self._lost_at_s: dict[str, float] = {}
        self._old_disks: dict[str, SimulatedDisk] = {}

    @property
    def lost(self) -> set[str]:
        """The members that have lost their disk, and have not been removed since."""
        return {name for name, time_s in self._lost_at_s.items() if not self._ledger.was_removed(name, time_s)}

    def choose(self, part: str, random: Random) -> str:
        """Return a member that has this part, or any state actor if none has."""
        votes, names = self._ledger.committed, list(self._endpoints)
        state = {"leader": True, "follower": True, "learner": False, "outsider": None}[part]
        alike, leaders = [name for name in names if votes.get(name) is state], self._cluster.leaders("state")
        return random.choice([name for name in alike if (name in leaders) == (part == "leader")] or alike or names)

    async def perform(self, action: str, member: str, random: Random) -> None:
        if action == "lose-disk":
            await self._lose_disk(member, random)
        elif action != "replace":
            await self.run_command(action, member)
        else:
            if random.random() < 0.5:  # the loss is the reason for the replacement
                await self._lose_disk(member, random)
            if (await self.run_command("remove", member)) == "done":
                if random.random() < 0.8:
                    await self._lose_disk(member, random)
                await self.run_command("add", member)

    async def run_command(self, action: str, member: str) -> Outcome:
        """Run a command with a connection of its own, as a process of the command line does."""
        if not self._leaves_healthy_majority(action, member):
            return "refused"
        healthy, before = self._healthy_voters(), self._cluster.leaders("state")
        command = self._ledger.begin(action, member)
        self._log.info(f"{action} {member}")
        outcome: Outcome = "unknown"
        answer, kind = "interrupted", ""
        try:
            with contextlib.closing(self._cluster.client_process.create_client("cli")) as client:
                await self._send(client, action, member)
            outcome, answer = "done", "done"
        except members.NoLeaderError as error:
            is_open = action == "add" or isinstance(error, members.OpenOutcomeError)
            outcome, answer = "unknown" if is_open else "refused", str(error)
        except RemoteError as error:
            outcome, answer, kind = "refused", error.message, error.kind
        except BusError as error:
            answer = error.message
        finally:
            self._log.info(f"{action} {member}: {answer}")
            lingers_s = COMMAND_TIMEOUT_S if outcome == "unknown" else 0.0
            self._ledger.end(command, outcome, answer, kind=kind, lingers_s=lingers_s)
        if outcome != "done" and action == "remove":
            self._check_failed_removal(command, healthy, before)
        return outcome

    async def _send(self, client: Client, action: str, member: str) -> None:
        if action == "promote":  # `kubus chaos` and etcd's API send this request once
            reply = await members.call_leader(client, self._endpoints, MemberListRequest(), within_s=COMMAND_TIMEOUT_S)
            leader = self._endpoints[reply.leader]
            await client.request(leader, MemberPromoteRequest(member), timeout_s=COMMAND_TIMEOUT_S)
        else:
            send = {"add": members.add_member, "add-learner": members.add_learner, "remove": members.remove_member}
            await send[action](client, self._endpoints, member, within_s=COMMAND_TIMEOUT_S)

    def _check_failed_removal(self, command: Command, healthy: set[str], leaders_before: list[str]) -> None:
        """A removal that nothing has disturbed fails only for lack of a quorum, and then changes no leader."""
        votes = self._ledger.committed
        is_alone = self._ledger.pending(command.began_s) == [command] and len(self._ledger.possible) == 1
        if not (is_alone and self._is_calm_since(command.began_s) and has_majority(votes, healthy)):
            return
        failure = f"{command} failed with {command.answer!r}"
        if command.member in votes and has_majority({**votes, command.member: False}, healthy):
            raise Violation("safe-removal-succeeds", f"{failure}, although {', '.join(sorted(healthy))} are healthy")
        if (leaders := self._cluster.leaders("state")) != leaders_before:
            raise Violation("refusal-changes-nothing", f"{failure}, but has made {', '.join(leaders)} the leader")

    def _healthy_voters(self) -> set[str]:
        """Return the voters that run and follow the only leader, or none if that leader does not run."""
        leaders, nodes = self._cluster.leaders("state"), self._running_nodes()
        if len(leaders) != 1 or leaders[0] not in nodes:
            return set()
        following = {name for name, node in nodes.items() if node.leader == leaders[0] and node.may_vote}
        return (following & voters_of(self._ledger.committed)) - self.lost

    def _running_nodes(self) -> dict[str, Node]:
        return {
            name: actor.service.committer.core.node
            for machine in self._cluster.machines.values()
            for name, actor in machine.actors.items()
            if isinstance(actor, StateActor) and actor.service and not machine.processes[name].loop.is_paused
        }

    def _leaves_healthy_majority(self, action: str, member: str) -> bool:
        """Assume that all pending commands have the worst outcome."""
        if self.are_faulty_dead:
            return True
        planned = [(action, member), *((each.action, each.member) for each in self._ledger.pending())]
        removed = {name for each, name in planned if each == "remove"} - self.faulty
        promoted = {name for each, name in planned if each in ("add", "promote")} & self.faulty
        return all(
            has_majority(dict.fromkeys((voters_of(votes) - removed) | promoted, True), set(votes) - self.faulty)
            for votes in self._ledger.possible
        )

    async def _lose_disk(self, member: str, random: Random) -> None:
        """Restart a state actor with an empty disk, or with the one that it had before its last loss."""
        deadline_s = self._cluster.now_s + DISK_LOSS_WAIT_S
        while not self._can_spare_disk(member):
            if self._cluster.now_s >= deadline_s:
                return
            await asyncio.sleep(POLL_PERIOD_S)
        self.last_disk_loss_s = self._cluster.now_s
        if self._may_be_member(member):
            self._lost_at_s[member] = self._cluster.now_s
        disk = self._old_disks.get(member) if random.random() < 0.3 else None
        # If all initial members start empty and none is told to join, they are a new cluster.
        joins = random.random() < 0.5 or member == self._cluster.config.state.initial_members[-1]
        self._log.warning(f"{member} gets {'its previous' if disk else 'an empty'} disk", joins=joins)
        self._old_disks[member] = self._cluster.replace_disk(member, disk, joins=joins)

    def _may_be_member(self, member: str) -> bool:
        is_being_added = any(each.member == member and each.action != "remove" for each in self._ledger.pending())
        return is_being_added or any(member in votes for votes in self._ledger.possible)

    def _can_spare_disk(self, member: str) -> bool:
        if member in self.faulty:
            return False  # a restart would end some faults
        if not self._may_be_member(member):
            return True
        intact = set(self._endpoints) - self.lost - self.faulty - {member}
        has_quorum = partial(has_majority, names=intact)
        return not self.faulty and not self._ledger.pending() and all(map(has_quorum, self._ledger.possible))
