"""The health of the API servers behind a balancer, and the choice of a server for each new connection.

    UP         ready
    DRAINING   responding but not ready; keeps its connections and gets new ones only if no server is UP
    LOST       cannot reach the datastore; its connections are aborted if another server stays UP
    SUSPECT    has not responded recently; avoided for new connections
    DOWN       has refused a connection, or has stopped responding

When a server stops responding, its connections are aborted because their clients could otherwise wait forever. A
request is cheap to repeat and an exec is not, so streams get STREAM_GRACE_S more. Callers pass
in the time as monotonic seconds.

On an overloaded machine, healthy servers respond slowly too, and aborting their connections would only add load. A
server's timeouts therefore grow with its recent response times, and are longest while no other server responds.
"""

import enum
import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

# A busy API server responds within tens of milliseconds. DOWN_AFTER_S is longer than a datastore leader election, but
# short enough for clients to fail over within a second.
SUSPECT_AFTER_S = 0.3
DOWN_AFTER_S = 0.55
# How long a server must be LOST while another is UP. After an election, some servers learn of the new leader slightly
# later.
FAILOVER_DELAY_S = 0.2
LATENCY_MARGIN = 4  # a slow server is DOWN after this multiple of its longest recent response time
LATENCY_HALF_LIFE_S = 5.0  # the time in which the effect of a slow response halves
MAX_DOWN_AFTER_S = 5.0
STREAM_GRACE_S = 4.0  # covers a pause of 3 s, and the time in which the server then catches up or finds a new leader
# One silence cannot be told from a hang. A server that returns and falls silent again this soon is short of CPU time.
RELAPSE_WITHIN_S = 1.0


class BackendHealth(enum.IntEnum):
    """The health states of an API server, in order of preference."""

    UP = 0
    DRAINING = 1
    LOST = 2
    SUSPECT = 3
    DOWN = 4


@dataclass(slots=True)
class Backend:
    """The state of one API server.

    `responded_at` is the time of its last response and `since` that of its last health change. `has_failed_over`
    means that its connections were aborted because it is LOST.
    """

    name: str
    responded_at: float
    health: BackendHealth = BackendHealth.DOWN
    connections: int = 0
    since: float = 0.0
    has_failed_over: bool = False
    is_cut_off: bool = False  # otherwise, a server that is LOST still reaches the datastore through a relay
    recovered_at: float = 0.0  # when it last stopped being DOWN
    silences: int = 0  # how often it became DOWN by not responding, each time soon after its last recovery
    peak_latency_s: float = 0.0
    peak_latency_at: float = 0.0
    streams_end_at: float = math.inf  # finite from the abort of its other connections until it works again

    def record_latency(self, sent_at: float, now: float) -> None:
        """Record the response time of a health check, unless an outage and not the load explains it."""
        if self.health is BackendHealth.DOWN or sent_at < self.recovered_at:
            return
        if self._recent_latency_s(now) < now - sent_at < self.down_after_s(now):
            self.peak_latency_s, self.peak_latency_at = now - sent_at, now

    def down_after_s(self, now: float) -> float:
        """Return how long the server may be silent while another server responds."""
        return min(MAX_DOWN_AFTER_S, max(DOWN_AFTER_S, LATENCY_MARGIN * self._recent_latency_s(now)))

    def _recent_latency_s(self, now: float) -> float:
        return self.peak_latency_s * math.pow(0.5, max(0.0, now - self.peak_latency_at) / LATENCY_HALF_LIFE_S)

    def begin_stream_grace(self, now: float) -> None:
        self.streams_end_at = min(self.streams_end_at, now + STREAM_GRACE_S)

    def set_health(self, health: BackendHealth, now: float) -> None:
        if health is not self.health:
            if self.health is BackendHealth.DOWN:
                self.recovered_at = now
            self.health, self.since, self.has_failed_over = health, now, False


class Backends:
    """The health and connection counts of the API servers behind the load balancer, by name."""

    def __init__(self, names: Iterable[str], now: float):
        self._backends = {name: Backend(name, now - DOWN_AFTER_S) for name in names}

    def add(self, name: str, now: float) -> Backend:
        backend = self._backends[name] = Backend(name, now - DOWN_AFTER_S)
        return backend

    def remove(self, name: str) -> None:
        del self._backends[name]

    def __getitem__(self, name: str) -> Backend:
        return self._backends[name]

    def __iter__(self) -> Iterator[Backend]:
        return iter(self._backends.values())

    def record_probe_response(self, name: str, *, is_ready: bool, now: float, is_lost: bool = False) -> None:
        backend = self._backends[name]
        silence_s = now - backend.responded_at
        if backend.health is BackendHealth.DOWN and backend.silences > 1 and silence_s < MAX_DOWN_AFTER_S:
            backend.peak_latency_s, backend.peak_latency_at = silence_s, now
        backend.responded_at = now
        if not is_lost:
            backend.streams_end_at = math.inf
        backend.set_health(
            BackendHealth.UP if is_ready else BackendHealth.LOST if is_lost else BackendHealth.DRAINING, now
        )

    def record_own_stall(self, name: str, stalled_s: float, now: float) -> None:
        """Exclude time in which the balancer did not run, and so sent no health checks, from a server's silence."""
        backend = self._backends[name]
        backend.responded_at = min(now, backend.responded_at + stalled_s)
        backend.streams_end_at += stalled_s

    def have_all_been_ready_since(self, probed_at: float) -> bool:
        return all(each.health is BackendHealth.UP and each.responded_at > probed_at for each in self)

    def suspect_silent_servers(self, probed_at: float, now: float) -> None:
        """Avoid the servers that have not answered the first probe after a rest. They may have failed long ago."""
        for backend in self:
            if backend.responded_at <= probed_at:
                backend.set_health(max(backend.health, BackendHealth.SUSPECT), now)

    def mark_down_if_unresponsive(self, name: str, now: float) -> bool:
        """Downgrade an API server's health if it has not responded recently. Return True if it just became DOWN."""
        backend = self._backends[name]
        silence_s = now - backend.responded_at
        if backend.health is BackendHealth.DOWN:
            return False
        does_other_respond = any(each.health < BackendHealth.SUSPECT for each in self if each is not backend)
        if silence_s >= (backend.down_after_s(now) if does_other_respond else MAX_DOWN_AFTER_S):
            is_relapse = backend.responded_at - backend.recovered_at < RELAPSE_WITHIN_S
            backend.silences = backend.silences + 1 if is_relapse else 1
            backend.set_health(BackendHealth.DOWN, now)
            backend.begin_stream_grace(now)
            return True
        if silence_s >= SUSPECT_AFTER_S:
            backend.set_health(BackendHealth.SUSPECT, now)
        return False

    def should_fail_over(self, name: str, now: float) -> bool:
        """Return whether to abort the connections of an API server that cannot reach the datastore.

        Returns True once, when the server has been LOST and another has been UP for FAILOVER_DELAY_S.
        """
        backend = self._backends[name]
        if backend.health is not BackendHealth.LOST or backend.has_failed_over:
            return False
        steady_since = now - FAILOVER_DELAY_S - (backend.down_after_s(now) - DOWN_AFTER_S)
        is_better = any(each.health is BackendHealth.UP and each.since <= steady_since for each in self)
        backend.has_failed_over = is_better and backend.since <= steady_since
        if backend.has_failed_over:
            backend.begin_stream_grace(now)
        return backend.has_failed_over

    def should_abort_streams(self, name: str, now: float) -> bool:
        """Return True once, when a server has not recovered within STREAM_GRACE_S of losing its other connections."""
        backend = self._backends[name]
        if now < backend.streams_end_at:
            return False
        backend.streams_end_at = math.inf
        return True

    def record_connection_failure(self, name: str, now: float, *, is_refused: bool = True) -> None:
        """Avoid a server after a failed connection attempt.

        Only a refusal shows that its other connections end by themselves. After a timeout, they must still be aborted
        when the server becomes DOWN.
        """
        backend = self._backends[name]
        if is_refused:
            backend.silences = 0
        backend.set_health(BackendHealth.DOWN if is_refused else max(backend.health, BackendHealth.SUSPECT), now)

    def names_by_preference(self) -> list[str]:
        """Return the servers to try for a new connection, ordered by health and then by fewest connections.

        Servers that are DOWN are included last, because their state may be outdated.
        """
        order = sorted(self._backends.values(), key=lambda each: (each.health, each.is_cut_off, each.connections))
        return [backend.name for backend in order]
