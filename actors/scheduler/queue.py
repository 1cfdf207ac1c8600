"""The scheduling queue, which orders pending Pods and decides when to retry them.

    active          ready to be scheduled, ordered by priority and then by time
    backoff         waiting after a failed attempt, for 1 s doubling up to 10 s
    unschedulable   waiting for a cluster event that affects a filter that rejected it, for at most 5 minutes
    gated           waiting for its scheduling gates to be removed

An event moves a Pod to active, or to backoff if its backoff has not expired. As in kube-scheduler, an idle
scheduler retries such Pods early. A popped Pod is in flight until it is bound, removed or requeued.
"""

import heapq
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from kubus.backoff import backoff_delay_s

INITIAL_BACKOFF_S = 1.0
MAX_BACKOFF_S = 10.0
EARLY_RETRY_INTERVAL_S = 0.1  # between retries that cut a backoff short; bounds their cost under constant change
MAX_UNSCHEDULABLE_WAIT_S = 300.0  # limits how long a missed event can delay a Pod


class QueueState(Enum):
    ACTIVE = "active"
    BACKOFF = "backoff"
    UNSCHEDULABLE = "unschedulable"
    GATED = "gated"
    IN_FLIGHT = "in_flight"

    __hash__ = object.__hash__  # members are singletons, and Enum's own __hash__ is slow Python code


@dataclass(slots=True)
class QueuedPod:
    key: str
    priority: int
    state: QueueState
    attempts: int = 0
    rejections: int = 0  # the attempts that found no node; those that failed with an error do not count
    backoff_until_s: float = 0.0
    plugins: frozenset[str] = field(default_factory=frozenset)  # the plugins that rejected the Pod
    ticket: int = 0  # identifies the Pod's valid heap entry; entries with other tickets are skipped


class SchedulingQueue:
    """The queue of pending Pods. `events_of` maps each plugin to the cluster events that can change its result."""

    def __init__(self, events_of: Mapping[str, frozenset[str]]) -> None:
        self._events_of = events_of
        self._pods: dict[str, QueuedPod] = {}
        self._active: list[tuple[int, float, int, str]] = []
        self._waiting: list[tuple[float, int, str]] = []  # backoff ends and unschedulable flushes
        self._unschedulable: dict[frozenset[str], set[str]] = {}
        self._counts = dict.fromkeys(QueueState, 0)
        self._tickets = 0
        self._early: list[tuple[int, float, int, str]] = []  # Pods in backoff that an event may have helped
        self._next_early_retry_s = 0.0

    def __contains__(self, key: str) -> bool:
        return key in self._pods

    def state(self, key: str) -> QueueState | None:
        pod = self._pods.get(key)
        return pod.state if pod else None

    def counts_by_state(self) -> dict[str, int]:
        return {state.value: count for state, count in self._counts.items()}

    def active_since_s(self) -> list[float]:
        """Return the time at which each active Pod became active."""
        return [entry[1] for entry in self._active if self._is_heap_entry_current(entry)]

    def add(self, key: str, priority: int, now_s: float, gated: bool = False) -> None:
        """Put a new or updated Pod in the active queue, unless it has scheduling gates or is being scheduled."""
        pod = self._pods.get(key)
        if pod is not None:
            if pod.state is QueueState.IN_FLIGHT:
                pod.priority = priority
                return
            self._leave_current_state(pod)
            self._counts[pod.state] -= 1
        attempts, rejections = (pod.attempts, pod.rejections) if pod else (0, 0)
        pod = self._pods[key] = QueuedPod(key, priority, QueueState.GATED, attempts, rejections)
        self._counts[QueueState.GATED] += 1
        if not gated:
            self._move_to_active(pod, now_s)

    def remove(self, key: str) -> None:
        """Remove a Pod that was bound, was deleted or belongs to another scheduler."""
        pod = self._pods.pop(key, None)
        if pod is not None:
            self._leave_current_state(pod)
            self._counts[pod.state] -= 1

    def pop(self, now_s: float) -> str | None:
        """Return the key of the next Pod to schedule and mark it as in flight, or return None if no Pod is active."""
        self.activate_expired(now_s)
        may_retry_early = self._early and now_s >= self._next_early_retry_s
        if may_retry_early and not self._has_current_entry(self._active) and self._has_current_entry(self._early):
            self._move_to_active(self._pods[heapq.heappop(self._early)[3]], now_s)
            self._next_early_retry_s = now_s + EARLY_RETRY_INTERVAL_S
        while self._active:
            _, _, ticket, key = heapq.heappop(self._active)
            pod = self._pods.get(key)
            if pod is not None and pod.ticket == ticket:
                self._set_state(pod, QueueState.IN_FLIGHT)
                pod.ticket = 0
                pod.attempts += 1
                return key
        return None

    def mark_unschedulable(self, key: str, plugins: frozenset[str], now_s: float, backs_off: bool = True) -> None:
        """Move an in-flight Pod that `plugins` rejected to the unschedulable set.

        Pass `backs_off=False` for a Pod that waits for preemption victims, so it is retried as soon as they are gone.
        """
        pod = self._pods.get(key)
        if pod is None:
            return
        self._enter_state(pod, QueueState.UNSCHEDULABLE)
        pod.plugins = plugins
        pod.rejections += 1
        pod.backoff_until_s = now_s + backoff_s(pod.rejections) if backs_off else now_s
        self._unschedulable.setdefault(plugins, set()).add(key)
        heapq.heappush(self._waiting, (now_s + MAX_UNSCHEDULABLE_WAIT_S, pod.ticket, key))

    def retry_with_backoff(self, key: str, now_s: float) -> None:
        pod = self._pods.get(key)
        if pod is not None:
            pod.backoff_until_s = now_s + backoff_s(pod.attempts)
            self._move_to_backoff(pod)

    def move_unschedulable_to_backoff(self, key: str, now_s: float) -> None:
        """Move an unschedulable Pod to the backoff queue, so that it is retried without waiting for a cluster event."""
        pod = self._pods.get(key)
        if pod is not None and pod.state is QueueState.UNSCHEDULABLE:
            self._leave_current_state(pod)
            self.retry_with_backoff(key, now_s)

    def requeue(self, key: str, now_s: float) -> None:
        """Move an unschedulable Pod back to the active or backoff queue, because it may now be schedulable."""
        pod = self._pods.get(key)
        if pod is not None and pod.state is QueueState.UNSCHEDULABLE:
            self._leave_current_state(pod)
            self._requeue(pod, now_s)

    def requeue_for_event(self, event: str, now_s: float) -> int:
        """Requeue the unschedulable Pods that this cluster event may help, and return their number."""
        helped = [plugins for plugins in self._unschedulable if self._event_affects_plugins(event, plugins)]
        moved = 0
        for plugins in helped:
            for key in sorted(self._unschedulable.pop(plugins)):
                self._requeue(self._pods[key], now_s)
                moved += 1
        return moved

    def activate_expired(self, now_s: float) -> None:
        """Move the Pods whose backoff or unschedulable timeout has expired to the active queue."""
        while self._waiting and self._waiting[0][0] <= now_s:
            _, ticket, key = heapq.heappop(self._waiting)
            pod = self._pods.get(key)
            if pod is None or pod.ticket != ticket:
                continue
            self._leave_current_state(pod)
            self._move_to_active(pod, now_s)

    def next_wake_s(self) -> float | None:
        """Return when the next backoff or unschedulable timeout expires, or None if there is none."""
        while self._waiting:
            at_s, ticket, key = self._waiting[0]
            pod = self._pods.get(key)
            if pod is not None and pod.ticket == ticket:
                return min(at_s, self._next_early_retry_s) if self._has_current_entry(self._early) else at_s
            heapq.heappop(self._waiting)
        return None

    def _event_affects_plugins(self, event: str, plugins: frozenset[str]) -> bool:
        return any(event in self._events_of[plugin] for plugin in plugins)

    def _is_heap_entry_current(self, entry: tuple[int, float, int, str]) -> bool:
        pod = self._pods.get(entry[3])
        return pod is not None and pod.ticket == entry[2]

    def _has_current_entry(self, heap: list[tuple[int, float, int, str]]) -> bool:
        """Return whether a heap contains a Pod, after dropping the outdated entries at its top."""
        while heap and not self._is_heap_entry_current(heap[0]):
            heapq.heappop(heap)
        return bool(heap)

    def _requeue(self, pod: QueuedPod, now_s: float) -> None:
        if pod.backoff_until_s > now_s:
            self._move_to_backoff(pod)
            if len(self._early) > 2 * len(self._pods):  # a busy scheduler never pops the outdated entries
                self._early = sorted(entry for entry in self._early if self._is_heap_entry_current(entry))
            heapq.heappush(self._early, (-pod.priority, pod.backoff_until_s, pod.ticket, pod.key))
        else:
            self._move_to_active(pod, now_s)

    def _move_to_backoff(self, pod: QueuedPod) -> None:
        self._enter_state(pod, QueueState.BACKOFF)
        heapq.heappush(self._waiting, (pod.backoff_until_s, pod.ticket, pod.key))

    def _move_to_active(self, pod: QueuedPod, now_s: float) -> None:
        self._enter_state(pod, QueueState.ACTIVE)
        heapq.heappush(self._active, (-pod.priority, now_s, pod.ticket, pod.key))

    def _enter_state(self, pod: QueuedPod, state: QueueState) -> None:
        self._tickets += 1
        pod.ticket = self._tickets
        self._set_state(pod, state)

    def _set_state(self, pod: QueuedPod, state: QueueState) -> None:
        self._counts[pod.state] -= 1
        self._counts[state] += 1
        pod.state = state

    def _leave_current_state(self, pod: QueuedPod) -> None:
        pod.ticket = 0
        waiting = self._unschedulable.get(pod.plugins)
        if waiting is not None:
            waiting.discard(pod.key)
            if not waiting:
                del self._unschedulable[pod.plugins]


def backoff_s(attempts: int) -> float:
    """Return the backoff in seconds for a Pod after the given number of scheduling attempts."""
    return backoff_delay_s(max(attempts, 1), INITIAL_BACKOFF_S, MAX_BACKOFF_S)
