"""Decides whether a peer is the member whose name it uses, or has lost or changed its disk, or has been removed.

The leader records each member's incarnation ID in the replicated membership. A record ends only with the member's
removal, so a new disk can take over a name only by a removal and an addition. Until a voter's ID is recorded, as at the
bootstrap and with the data of an earlier release, each member relies on the ID that it saw first (`incarnations`).

A member's log may predate a replacement, so it also accepts a peer that has committed more, if that peer leads or its
log records its disk. That lets in no wrong disk:

- An empty disk gets entries only from a leader that has added it. While it catches up, its log shows it as the voter
  that it replaces, but does not record its disk yet.
- A replaced disk got no entries after its removal, which was committed before its successor was added.
"""

import asyncio
from collections.abc import Awaitable, Callable

from kubus.actors.state import errors
from kubus.actors.state.group.incarnations import PeerIncarnationIds
from kubus.actors.state.messages import StatusReply
from kubus.actors.state.raft.node import Node
from kubus.actors.state.raft.ready import RaftRole
from kubus.actors.state.wal.disk_space import DiskSpaceWaiter
from kubus.bus.errors import RemoteError

StatusQuery = Callable[[str], Awaitable[StatusReply | None]]  # None if the peer does not answer


class PeerAdmission:
    """One member's judgement of its peers. `birth` is its own incarnation ID."""

    def __init__(self, node: Node, birth: str, seen: PeerIncarnationIds, space_waiter: DiskSpaceWaiter) -> None:
        self.birth = birth
        self._node, self._seen, self._space_waiter = node, seen, space_waiter
        self._saving = asyncio.Lock()
        self._disputed: set[str] = set()  # refused although they have data, so the ID seen first may be outdated

    @property
    def is_own_disk_recorded(self) -> bool:
        return self._node.members.disks.get(self._node.name) == self.birth

    def is_voter(self, name: str) -> bool:
        return name in self._node.members.voters

    async def admit(self, name: str, birth: str, status_of: StatusQuery) -> None:
        """Return once the peer's ID is stored. Raises LOST_DATA or MEMBER_NOT_FOUND."""
        is_ahead = False
        if self._objection(name, birth) is not None:
            status = await status_of(name)
            if status is not None and status.commit_index > self._node.log.commit:
                is_ahead = status.disk == birth or status.leader == name or not self._is_member(name)
            if not is_ahead and (objection := self._objection(name, birth)) is not None:
                if status is not None and status.commit_index and name in self._node.members:
                    self._disputed.add(name)
                raise objection
        self._disputed.discard(name)
        if is_ahead or self._is_member(name):
            self._seen.note(name, birth)
        if not self._seen.is_saved(name):
            await self.save()

    def _objection(self, name: str, birth: str) -> RemoteError | None:
        """Return the reason to refuse a peer, according to this member's log."""
        node = self._node
        if not self._is_member(name):
            # Without a leader, this member may need a peer that its log does not list yet.
            return errors.member_not_found(name) if node.leader and node.recovery is None else None
        expected = node.members.disks.get(name) or (self._seen.get(name) if name in node.members.voters else "")
        return errors.member_lost_data_error(name) if expected and birth != expected else None

    def _is_member(self, name: str) -> bool:
        """A removal counts once it is committed. A joining member has no list, and takes every peer for a member."""
        node = self._node
        is_listed = name in node.members or name in node.history.members_at(node.log.commit)
        return is_listed or name == node.leader or not node.members.votes

    def follow_membership(self, index: int) -> bool:
        """Adjust the stored IDs to the membership at a committed index, and return whether they need saving.

        An unrecorded learner may have replaced the disk that was seen, so its ID is taken from its next connection.
        """
        members = self._node.history.members_at(index)
        kept = {name: self._seen.get(name) for name in sorted(members.voters & self._seen.names)}
        known = {name: birth for name, birth in (kept | members.disks).items() if name != self._node.name}
        return self._seen.replace(known)

    async def save(self) -> None:
        async with self._saving:
            await self._space_waiter.retry_while_full("record the members' incarnation IDs", self._seen.save)

    def unrecorded_disks(self, connected: dict[str, str]) -> dict[str, str]:
        """Return the IDs that this member knows and the membership lacks. `connected` has those of the open feeds."""
        node, members = self._node, self._node.members
        if members.only or len(members.disks) == len(members.votes):
            return {}
        seen = {name: self._seen.get(name) for name in members.voters - self._disputed}
        known = seen | connected | {node.name: self.birth}
        return {name: known[name] for name in members.votes if known.get(name) and name not in members.disks}

    def record_disks(self, connected: dict[str, str]) -> None:
        """As the leader, add the missing IDs to the membership, once the stored IDs reflect every earlier change."""
        node = self._node
        if node.role is not RaftRole.LEADER or not (missing := self.unrecorded_disks(connected)):
            return
        if node.may_change_members and not node.leading.transferee and node.log.applied >= node.history.newest_index:
            node.propose_members(node.members.with_disks(missing))
