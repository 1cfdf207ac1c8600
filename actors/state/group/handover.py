"""Transfers the leadership if the leader holds up the writes, and another member would not.

Followers that receive heartbeats vote for nobody else, so the leader has to notice these cases itself:

slow      its syncs keep taking much longer than those of a majority; it answers a write only after its own sync
hung      one sync has already taken that much longer, and more than a second
stalled   its quorum depends on a follower whose disk is full or hangs, because a partition hides the other voters

The leader times all disks alike, by the ticks for which a member has entries to store and stores none. That adds
nothing to the path of a write, and needs nothing from the followers but their acknowledgements.

Before a transfer, the leader checks that the successor reaches a quorum of usable members, because an election that
needs a slow disk may never end.
"""

import asyncio
import enum
from collections import defaultdict
from dataclasses import dataclass
from typing import Any

from kubus.actors.state.group.peers import PeerTransport
from kubus.actors.state.messages import RelayRequest, StatusReply, StatusRequest
from kubus.actors.state.raft.node import Node
from kubus.actors.state.raft.ready import RaftRole
from kubus.actors.state.ticker import TICK_S
from kubus.bus import BusError
from kubus.bus.record import decode, encode
from kubus.runtime.background import spawn

HUNG_WRITE_THRESHOLD_S = 1.0  # a write that takes longer counts as hung; a busy disk was measured at 0.09 s
STALLED_AFTER_S = 1.0  # without a commit; as long as the leader waits for its own disk
RETRY_AFTER_S = 1.0  # between attempts, each of which tries another successor
STATUS_TIMEOUT_S = 0.5  # ends before the next attempt
SLOWER_FACTOR = 3  # a smaller gain is not worth an election, and may be noise
MIN_SLOW_WRITE_TICKS = 3  # whole ticks, so a sync of 80 ms; ticks are too coarse to compare shorter ones
MIN_SLOW_PERIOD_S = 3.0  # outlasts a burst, such as a snapshot on the leader's disk
MIN_SLOW_WRITES = 5  # so that a few outliers in an idle cluster decide nothing
MIN_SLOW_SHARE = 0.7  # of the leader's writes in the period; below it, the period starts anew


class _Cause(enum.Enum):
    SLOW = "the disk is much slower than those of a majority"
    HUNG = "a disk write is hanging"
    STALLED = "cannot commit"


@dataclass(slots=True)
class _Pace:
    """How long one member takes to store entries, in whole ticks. The tick in which a write begins is not counted."""

    stored: int = 0  # the index up to which it had stored the log at the last tick
    waiting: int = 0  # for the write in progress
    took: int = 0  # the last finished write

    def advance(self, ticks: int, stored: int, due: int) -> bool:
        """Account for ticks at whose start the log ended at `due`, and return whether a write has finished."""
        has_finished = stored != self.stored
        if has_finished:
            self.stored, self.took, self.waiting = stored, self.waiting, 0
        elif stored < due:
            self.waiting += ticks
        return has_finished


@dataclass(slots=True)
class _SlowPeriod:
    """The leader's writes since the first that was much slower than those of a majority."""

    ticks: int = 0
    writes: int = 0
    slow_writes: int = 0


class LeaderHandover:
    def __init__(self, node: Node, peers: PeerTransport, log: Any) -> None:
        self._node, self._peers, self._log = node, peers, log
        self._start_term()

    def _start_term(self) -> None:
        self._term = self._node.term
        self._paces: defaultdict[str, _Pace] = defaultdict(_Pace)
        self._commits = _Pace()
        self._period = _SlowPeriod()
        self._last_index = self._attempts = self._pause_ticks = 0

    def advance(self, ticks: int) -> None:
        node = self._node
        if node.role is not RaftRole.LEADER or node.is_single_member:
            return
        if node.term != self._term:
            self._start_term()
        due, self._last_index = self._last_index, node.log.last_index
        for name, progress in node.progress.items():
            if name != node.name:
                self._paces[name].advance(ticks, progress.match, due)
        self._commits.advance(ticks, node.log.commit, due)
        own = self._paces[node.name]
        self._period.ticks += ticks if self._period.writes else 0
        is_slow = own.advance(ticks, node.log.stable, due) and self._is_lastingly_slow(own.took)
        self._pause_ticks = max(0, self._pause_ticks - ticks)
        if self._pause_ticks or node.leading.transferee:
            return
        if (own.waiting + 1) * TICK_S >= HUNG_WRITE_THRESHOLD_S:
            self._attempt(_Cause.HUNG, self._faster_than(own.waiting))
        elif is_slow:
            self._attempt(_Cause.SLOW, self._faster_than(own.took))
        elif self._commits.waiting * TICK_S >= STALLED_AFTER_S and self._silent_voters():
            storing = [name for name in node.leadership_candidates() if node.progress[name].match > node.log.commit]
            if not node.members.is_quorum([node.name, *storing]):  # or else it waits only for its own disk
                self._attempt(_Cause.STALLED, storing)

    def _is_lastingly_slow(self, took_ticks: int) -> bool:
        """Count a finished write of the leader, and return whether it is slow, like most of those before it."""
        period = self._period
        is_slow = took_ticks >= MIN_SLOW_WRITE_TICKS and self._node.members.is_quorum(self._faster_than(took_ticks))
        period.writes += 1
        period.slow_writes += is_slow
        is_lasting = is_slow and period.slow_writes >= MIN_SLOW_WRITES and period.ticks * TICK_S >= MIN_SLOW_PERIOD_S
        if is_lasting or period.slow_writes < MIN_SLOW_SHARE * period.writes:
            self._period = _SlowPeriod()
        return is_lasting

    def _faster_than(self, write_ticks: int) -> list[str]:
        """Return the other voters that keep up with the leader, and whose writes take a fraction of that time."""
        paces = {name: self._paces[name] for name in self._node.leadership_candidates()}
        return [
            name
            for name, pace in paces.items()
            if pace.stored >= self._node.log.stable
            and SLOWER_FACTOR * (max(pace.took, pace.waiting) + 1) <= write_ticks + 1
        ]

    def _silent_voters(self) -> list[str]:
        return sorted(self._node.members.voters - {self._node.name, *self._node.leadership_candidates()})

    def _attempt(self, cause: _Cause, healthy: list[str]) -> None:
        if healthy:
            successor = sorted(healthy)[self._attempts % len(healthy)]
            self._attempts += 1
            self._pause_ticks = round(RETRY_AFTER_S / TICK_S)
            spawn(self._transfer(cause, successor, healthy), "handover of the leadership")

    async def _transfer(self, cause: _Cause, successor: str, healthy: list[str]) -> None:
        node = self._node
        term, stable, commit = node.term, node.log.stable, node.log.commit
        usable = {successor, node.name} if cause is _Cause.STALLED else {successor}
        others = [name for name in (*healthy, *self._silent_voters()) if name != successor]
        checks = {asyncio.create_task(self._is_usable_from(successor, name, name in healthy)): name for name in others}
        try:
            while checks and not node.members.is_quorum(usable):
                done, _ = await asyncio.wait(checks, return_when=asyncio.FIRST_COMPLETED)
                usable |= {checks[check] for check in done if check.result()}
                checks = {check: name for check, name in checks.items() if check not in done}
        finally:
            for check in checks:
                check.cancel()
        has_recovered = {_Cause.HUNG: node.log.stable > stable, _Cause.STALLED: node.log.commit > commit}.get(cause)
        if node.members.is_quorum(usable) and node.term == term and not has_recovered:
            self._log.warning(f"{cause.value}; transferring leadership", to=successor)
            node.transfer_leadership(successor)

    async def _is_usable_from(self, successor: str, voter: str, is_storing: bool) -> bool:
        """Return whether the successor reaches a voter, and that voter can vote and store entries."""
        request, peers = RelayRequest(voter, StatusRequest.method, encode(StatusRequest())), self._peers
        try:
            reply = await peers.client.request(peers.endpoint_of(successor), request, timeout_s=STATUS_TIMEOUT_S)
            status: StatusReply = decode(reply.body, StatusReply)
        except BusError:
            return False
        return status.can_vote and (is_storing or not status.alarms)
