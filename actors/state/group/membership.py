"""Handlers that list, add, promote and remove members and transfer leadership. Only the leader serves them.

A new member starts as a learner and is promoted after it has caught up. Changes are made one at a time. A removal or
promotion is rejected unless a quorum of the new voters stores an entry after the request has arrived.
"""

from collections.abc import Callable, Set

from kubus.actors.state import errors
from kubus.actors.state import messages as m
from kubus.actors.state.committer import Committer
from kubus.actors.state.raft.members import Members, MembershipChangeError
from kubus.actors.state.raft.progress import ReplicationMode
from kubus.actors.state.raft.ready import NotLeaderError
from kubus.bus.address import role_of
from kubus.bus.errors import DeadlineExceeded, Unavailable
from kubus.bus.keys import ACTOR_NAME_PATTERN
from kubus.bus.record import Record
from kubus.bus.server import Context, Server

MAX_MEMBER_NAME_LENGTH = 64  # characters; configured names are shorter, so that socket paths fit
CATCH_UP_TIMEOUT_S = 600.0  # timeout for a learner to catch up; the caller's deadline is usually shorter
CHANGE_COMMIT_TIMEOUT_S = 30.0  # timeout for committing a change
MAX_LAG_ENTRIES = 1_000  # a learner that lags by fewer entries can be promoted
TRANSFER_TIMEOUT_S = 2.0  # timeout for a leadership transfer
ACTIVE_QUORUM_TIMEOUT_S = 5.0  # timeout for a quorum to become active, including members that have just started


class MembershipService:
    """The membership request handlers of one member."""

    def __init__(self, committer: Committer):
        self._committer = committer
        self._node = committer.core.node

    def register(self, server: Server) -> None:
        server.register(m.MemberListRequest, self.list)
        server.register(m.MemberAddRequest, self.add)
        server.register(m.MemberPromoteRequest, self.promote)
        server.register(m.MemberRemoveRequest, self.remove)
        server.register(m.MoveLeaderRequest, self.move_leader)

    async def list(self, request: m.MemberListRequest, context: Context) -> Record:
        self._committer.core.require_leader()
        if (current := self._committer.read_barrier()) is not None:
            await current
        self._committer.core.require_leader()
        return self._build_members_reply()

    async def add(self, request: m.MemberAddRequest, context: Context) -> Record:
        if (
            role_of(request.name) != "state"
            or not ACTOR_NAME_PATTERN.fullmatch(request.name)
            or len(request.name) > MAX_MEMBER_NAME_LENGTH
        ):
            raise errors.invalid(f"a member name must have the form state@NODE, not {request.name!r}")
        if request.name not in self._members or request.as_learner:
            await self._commit_membership_change(lambda members: members.with_learner(request.name))
        if not request.as_learner:
            await self._committer.wait_until(lambda: not self._is_learner_catching_up(request.name), CATCH_UP_TIMEOUT_S)
            await self._wait_for_committed_membership()
            if not self._is_caught_up(request.name):
                raise errors.unhealthy_error(f"{request.name} was added as a learner and has not caught up yet")
            if request.name not in self._members.voters:
                await self._wait_for_quorum_with(request.name)
                if request.name not in self._members.voters:  # a simultaneous request may have promoted it
                    await self._commit_membership_change(lambda members: members.with_voter(request.name))
        return self._build_members_reply()

    async def promote(self, request: m.MemberPromoteRequest, context: Context) -> Record:
        await self._wait_for_committed_membership()
        if not self._is_caught_up(request.name):
            raise errors.unhealthy_error("can only promote a learner member which is in sync with leader")
        await self._wait_for_quorum_with(request.name)
        await self._commit_membership_change(lambda members: members.with_voter(request.name))
        return self._build_members_reply()

    async def remove(self, request: m.MemberRemoveRequest, context: Context) -> Record:
        await self._wait_for_committed_membership()
        fastest = self._node.leadership_candidates()  # after the wait, a slow voter is as up to date as they are
        responding = await self._wait_for_quorum(lambda voters: voters - {request.name}, f"without {request.name}")
        if request.name not in self._members:
            raise errors.member_not_found(request.name)
        successors = [name for name in (*fastest, *self._node.leadership_candidates()) if name in responding]
        if request.name == self._node.name and successors:
            await self._transfer_leadership(successors[0])  # the caller retries the removal at the new leader
            self._committer.core.require_leader()
        await self._commit_membership_change(lambda members: members.without_member(request.name))
        return self._build_members_reply()

    async def move_leader(self, request: m.MoveLeaderRequest, context: Context) -> Record:
        if request.to not in self._members:
            raise errors.member_not_found(request.to)
        if request.to not in self._members.voters:
            raise errors.unhealthy_error(f"{request.to} is a learner and cannot lead")
        if request.to != self._node.name:
            await self._transfer_leadership(request.to)
        return self._build_members_reply()

    @property
    def _members(self) -> Members:
        self._committer.core.require_leader()
        return self._node.members

    def _is_learner_catching_up(self, name: str) -> bool:
        """Return whether a learner is still behind the leader. The I/O loop polls this method, so it must not raise."""
        return self._committer.core.is_leader and name in self._node.progress and not self._is_caught_up(name)

    def _is_caught_up(self, name: str) -> bool:
        self._committer.core.require_leader()
        progress = self._node.progress.get(name)
        if progress is None:
            raise errors.member_not_found(name)
        if name == self._node.name:
            return True
        is_close = self._node.log.last_index - progress.match < MAX_LAG_ENTRIES
        # With the record of its disk, a learner has committed the removal of any predecessor (see `admission`).
        is_known = name in self._node.members.voters or self._committer.is_disk_recorded(name)
        return progress.mode is ReplicationMode.REPLICATE and is_close and is_known

    async def _wait_for_quorum(self, new_voters: Callable[[Set[str]], Set[str]], change: str) -> set[str]:
        """Wait until a quorum of the new voters has stored a new entry, and the previous change is committed.

        A change takes effect before it is committed, so one without a quorum stops all writes and cannot be taken back.
        A member that has just failed still appears active, and one with a full or hung disk still answers heartbeats.
        Return the new voters that have stored the entry.
        """
        node, core = self._node, self._committer.core
        try:
            probe = node.propose(b"")
        except NotLeaderError as error:
            raise errors.not_leader(error.leader) from error

        def responding() -> set[str]:
            return {
                name
                for name, progress in node.progress.items()
                if (name == node.name or progress.is_active) and self._stored_index(name) >= probe.index
            }.intersection(new_voters(node.members.voters))

        def has_quorum() -> bool:
            return len(responding()) > len(new_voters(node.members.voters)) // 2

        await self._committer.wait_until(lambda: not core.is_leader or has_quorum(), ACTIVE_QUORUM_TIMEOUT_S)
        await self._wait_for_committed_membership()  # another change may have been proposed meanwhile
        if not has_quorum():
            silent = ", ".join(sorted(new_voters(node.members.voters) - responding()))
            advice = f". No response from {silent}; restore contact, and try again" if silent else ""
            raise errors.unhealthy_error(
                f"re-configuration failed: {change}, the active members would not form a quorum{advice}"
            )
        return responding()

    def _stored_index(self, name: str) -> int:
        node = self._node
        return node.log.stable if name == node.name else node.progress[name].match

    async def _wait_for_quorum_with(self, learner: str) -> None:
        if learner in self._members.voters:
            return
        await self._wait_for_quorum(lambda voters: voters | {learner}, f"with {learner} as a voter")
        if not self._is_caught_up(learner):
            raise errors.unhealthy_error(f"{learner} has fallen behind the leader, and remains a learner")

    async def _wait_for_committed_membership(self) -> None:
        """Wait for the previous membership change to commit.

        Raft uses a change as soon as it is in the log, but another leader can still revert it. Until it is committed,
        a repeated request must not be told that its work is done. Check the conditions of a change after this wait, and
        propose it without a further one, so that no other change comes in between.
        """
        self._committer.core.require_leader()
        while not self._node.may_change_members:
            if not await self._committer.wait_until(self._may_change_members_or_is_deposed, CHANGE_COMMIT_TIMEOUT_S):
                raise errors.unhealthy_error("the previous membership change is not committed yet")
            self._committer.core.require_leader()

    async def _commit_membership_change(self, change: Callable[[Members], Members]) -> None:
        """Wait for the previous membership change to commit, then propose this one and wait for it to commit."""
        await self._wait_for_committed_membership()
        try:
            entry = self._node.propose_members(change(self._node.members))
        except MembershipChangeError as error:
            raise errors.unhealthy_error(str(error)) from error
        except NotLeaderError as error:
            raise errors.not_leader(error.leader) from error
        node, term = self._node, self._node.term
        if not await self._committer.wait_until(
            lambda: node.log.commit >= entry.index or node.term != term, CHANGE_COMMIT_TIMEOUT_S
        ):
            raise DeadlineExceeded("the membership change is not committed yet; it may still take effect")
        if node.log.term(entry.index) not in (term, None) or node.log.commit < entry.index:
            raise Unavailable(
                "leadership was lost before the membership change was committed; it may still take effect"
            )

    def _may_change_members_or_is_deposed(self) -> bool:
        return self._node.may_change_members or not self._committer.core.is_leader

    async def _transfer_leadership(self, to: str) -> None:
        self._node.transfer_leadership(to)
        if not await self._committer.wait_until(lambda: self._committer.core.leader == to, TRANSFER_TIMEOUT_S):
            raise errors.unhealthy_error(f"{to} did not become the leader in time")

    def _build_members_reply(self) -> Record:
        node = self._node
        members = []
        for name, votes in node.members.votes.items():
            progress = node.progress.get(name)
            is_active = name == node.name or (progress is not None and progress.is_active)
            match = node.log.stable if name == node.name or progress is None else progress.match
            disk = node.members.disks.get(name, "")
            members.append(m.Member(name, votes, is_active, node.log.last_index - match, disk))
        return m.MembersReply(node.leader, members)
