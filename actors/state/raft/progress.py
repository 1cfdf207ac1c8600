"""The leader's replication state for one follower, which is in one of three modes.

PROBE      the match index is unknown: send one message, then wait for its response or the next heartbeat
REPLICATE  the match index is known: pipeline entries up to a window
SNAPSHOT   the required entries are compacted: send none until the snapshot is installed or fails

Only `match` matters for safety, because it counts towards a quorum. Nothing but an acknowledgement in the leader's term
raises it. A wrong `next` or mode costs only a rejection or a repeated message.
"""

import enum
from collections import deque

MAX_IN_FLIGHT_MESSAGES = 256  # unacknowledged messages per follower
MAX_IN_FLIGHT_BYTES = 8 << 20  # unacknowledged entry data per follower


class ReplicationMode(enum.Enum):
    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class FollowerProgress:
    def __init__(self, next_index: int):
        self.match = 0  # the highest index known to be on the follower's disk
        self.next = next_index  # the index of the next entry to send
        self.mode = ReplicationMode.PROBE
        self.is_recently_active = False  # responded since the last quorum check
        self.was_previously_active = False  # responded in the previous check interval, or voted for this leader
        self.round = 0  # the latest heartbeat round that the follower acknowledged
        self.snapshot_index = 0
        self._is_probe_sent = False
        self._in_flight: deque[tuple[int, int]] = deque()  # (last index, bytes) of each message
        self._in_flight_bytes = 0

    @property
    def is_active(self) -> bool:
        """Whether the follower responded in the current or the previous quorum check interval."""
        return self.is_recently_active or self.was_previously_active

    def check_and_reset_activity(self) -> bool:
        """Start a new quorum check interval, and return whether the follower responded in the last one."""
        self.was_previously_active, self.is_recently_active = self.is_recently_active, False
        return self.was_previously_active

    @property
    def may_send(self) -> bool:
        """Whether flow control allows the leader to send more log entries to this follower now."""
        if self.mode is ReplicationMode.PROBE:
            return not self._is_probe_sent
        if self.mode is ReplicationMode.SNAPSHOT:
            return False
        return len(self._in_flight) < MAX_IN_FLIGHT_MESSAGES and self._in_flight_bytes < MAX_IN_FLIGHT_BYTES

    def record_sent(self, last_index: int, size_bytes: int) -> None:
        """Record that a message with entries up to `last_index` was sent."""
        if self.mode is ReplicationMode.PROBE:
            self._is_probe_sent = True
            return
        self._in_flight.append((last_index, size_bytes))
        self._in_flight_bytes += size_bytes
        self.next = last_index + 1

    def update_match_index(self, index: int) -> bool:
        """Record that the follower's log matches up to `index`, and return whether the match index advanced."""
        while self._in_flight and self._in_flight[0][0] <= index:
            self._in_flight_bytes -= self._in_flight.popleft()[1]
        self.next = max(self.next, index + 1)
        if self.mode is ReplicationMode.PROBE or (
            self.mode is ReplicationMode.SNAPSHOT and index >= self.snapshot_index
        ):
            self._set_mode(ReplicationMode.REPLICATE)
            self.next = index + 1
        if index <= self.match:
            return False
        self.match = index
        return True

    def record_rejection(self, index: int, try_index: int) -> None:
        """Probe at an earlier index after the follower rejected the entries after `index`, unless that is stale."""
        if 0 < index <= self.match:
            self.match = 0  # it lost acknowledged entries; a stale rejection costs only a probe
        if index <= self.match or (self.mode is ReplicationMode.PROBE and index != self.next - 1):
            return
        if self.mode is not ReplicationMode.SNAPSHOT:
            self._set_mode(ReplicationMode.PROBE)
            self.next = max(self.match + 1, min(index, try_index + 1))

    def become_probe(self) -> None:
        """Switch to PROBE mode to find the match index again."""
        self._set_mode(ReplicationMode.PROBE)
        self.next = self.match + 1

    def on_messages_lost(self) -> None:
        """Switch to probing for the follower's match index, because messages in flight may have been lost."""
        if self.mode is ReplicationMode.REPLICATE:
            self.become_probe()

    def become_snapshot(self, index: int) -> None:
        self._set_mode(ReplicationMode.SNAPSHOT)
        self.snapshot_index = index

    def on_heartbeat_due(self) -> None:
        """Allow the leader to send another probe to this follower when a heartbeat is due."""
        self._is_probe_sent = False

    def _set_mode(self, mode: ReplicationMode) -> None:
        self.mode = mode
        self._is_probe_sent = False
        self._in_flight.clear()
        self._in_flight_bytes = 0
