"""Computes the message rates between actors from samples of their counters."""

from collections import deque
from collections.abc import Mapping
from typing import Any

from kubus.actors.state.messages import StatusRequest
from kubus.api.messages import HistoryObjectRequest, HistoryRequest
from kubus.runtime.own_methods import ListCustomMethodsRequest

MessageCounts = Mapping[str, Mapping[str, int]]  # message counts by caller and method

RATE_WINDOW_S = 12.0  # longer than the 10 s between a kubelet's Lease renewals, so that its arrow does not flicker
MAX_LISTED_METHODS = 3  # methods listed for each pair of actors
# The dashboard calls these methods on every actor that has them. Their arrows would hide the cluster's own.
OBSERVATION_METHODS = frozenset(
    {HistoryRequest.method, HistoryObjectRequest.method, ListCustomMethodsRequest.method, StatusRequest.method}
)


class TrafficMeter:
    """Measures the messages that one process exchanges with its callers, averaged over a sliding window."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._samples: deque[tuple[float, MessageCounts]] = deque()

    def add_sample(self, now: float, counts: MessageCounts) -> dict[str, dict[str, Any]]:
        """Record the counters, and return each caller's rate and top methods. An idle caller has the rate 0."""
        counts = _without_observation_methods(counts)
        self._samples.append((now, counts))
        while len(self._samples) > 2 and now - self._samples[1][0] >= RATE_WINDOW_S:
            self._samples.popleft()
        then, before = self._samples[0]
        return {peer: _caller_row(before.get(peer, {}), methods, now - then) for peer, methods in counts.items()}


def _without_observation_methods(counts: MessageCounts) -> MessageCounts:
    return {
        peer: kept
        for peer, methods in counts.items()
        if (kept := {method: count for method, count in methods.items() if method not in OBSERVATION_METHODS})
    }


def _caller_row(before: Mapping[str, int], now: Mapping[str, int], seconds: float) -> dict[str, Any]:
    increase = {method: more for method, count in now.items() if (more := count - before.get(method, 0)) > 0}
    counts = increase or now
    methods = sorted(counts, key=lambda method: (-counts[method], method))[:MAX_LISTED_METHODS]
    return {"rate": max(0.1, round(sum(increase.values()) / seconds, 1)) if increase else 0, "methods": methods}
