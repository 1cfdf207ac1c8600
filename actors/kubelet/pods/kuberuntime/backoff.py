"""Exponential backoff for container restarts and image pulls.

As in Kubernetes, the first restart is immediate. The delay then starts at 10 s, doubles up to 5 minutes, and resets
after 10 minutes without a failure. Times are wall-clock seconds, because they are compared with container exit times.
The state is kept in memory, so a kubelet restart resets it.
"""

import math
from dataclasses import dataclass

from kubus.backoff import backoff_delay_s

INITIAL_BACKOFF_S = 10.0  # this value and the next two are documented Kubernetes behaviour
MAX_BACKOFF_S = 300.0
BACKOFF_RESET_AFTER_S = 2 * MAX_BACKOFF_S


def restart_backoff(maximum_s: float) -> Backoff:
    """Return the backoff for container restarts. A maximum below `INITIAL_BACKOFF_S` also lowers the initial delay."""
    return Backoff(min(INITIAL_BACKOFF_S, maximum_s), maximum_s)


@dataclass(slots=True)
class _BackoffEntry:
    retries: int
    updated_s: float
    noticed_s: float = math.inf  # when a failure with a time in the future was first seen


class Backoff:
    """Backoff delays by key. The caller waits until `next_retry_time_s` and calls `record_retry` when it retries."""

    def __init__(self, initial_s: float = INITIAL_BACKOFF_S, maximum_s: float = MAX_BACKOFF_S):
        self._initial_s = initial_s
        self._maximum_s = maximum_s
        self._entries: dict[str, _BackoffEntry] = {}

    def next_retry_time_s(self, key: str, failed_s: float, now_s: float = math.inf) -> float:
        """Return the earliest time for a retry after the failure at `failed_s`. It can be in the past.

        A failure after `now_s` means that the clock was set back. The delay then counts from the first such call.
        """
        if failed_s > now_s and (entry := self._entries.get(key)):
            failed_s = entry.noticed_s = min(entry.noticed_s, now_s)
        failed_s = min(failed_s, now_s)
        entry = self._active_entry(key, failed_s)
        return failed_s + backoff_delay_s(entry.retries if entry else 0, self._initial_s, self._maximum_s)

    def record_retry(self, key: str, failed_s: float, now_s: float) -> None:
        """Record that an operation that failed at `failed_s` is being retried, which doubles its next delay."""
        entry = self._active_entry(key, failed_s)
        self._entries[key] = _BackoffEntry(1 if entry is None else entry.retries + 1, now_s)

    def forget(self, key: str) -> None:
        self._entries.pop(key, None)

    def forget_with_prefix(self, prefix: str) -> None:
        """Remove all entries whose key starts with `prefix`, such as those of a deleted Pod."""
        for key in [key for key in self._entries if key.startswith(prefix)]:
            del self._entries[key]

    def __len__(self) -> int:
        return len(self._entries)

    def _active_entry(self, key: str, failed_s: float) -> _BackoffEntry | None:
        entry = self._entries.get(key)
        if entry is not None and failed_s - entry.updated_s > BACKOFF_RESET_AFTER_S:
            return None
        return entry
