"""Tests for the scheduling queue: ordering, backoff and requeueing."""

from kubus.actors.scheduler.cluster_events import NODE_ADDED, POD_DELETED
from kubus.actors.scheduler.queue import (
    INITIAL_BACKOFF_S,
    MAX_BACKOFF_S,
    MAX_UNSCHEDULABLE_WAIT_S,
    QueueState,
    SchedulingQueue,
    backoff_s,
)

EVENTS = {"Fit": frozenset({NODE_ADDED, POD_DELETED}), "Affinity": frozenset({NODE_ADDED})}


def make() -> SchedulingQueue:
    return SchedulingQueue(EVENTS)


def pop_all(queue: SchedulingQueue, now_s: float) -> list[str]:
    popped = []
    while (key := queue.pop(now_s)) is not None:
        popped.append(key)
    return popped


def test_higher_priority_first_then_first_come_first_served():
    queue = make()
    for at_s, (key, priority) in enumerate([("low", 0), ("high", 10), ("also-low", 0), ("also-high", 10)]):
        queue.add(key, priority, float(at_s))
    assert pop_all(queue, 9.0) == ["high", "also-high", "low", "also-low"]


def test_a_removed_pod_is_never_popped():
    queue = make()
    queue.add("a", 0, 0.0)
    queue.add("b", 0, 0.0)
    queue.remove("a")
    assert pop_all(queue, 0.0) == ["b"]
    assert "a" not in queue


def test_backoff_doubles_and_is_capped():
    assert [backoff_s(n) for n in (1, 2, 3, 4)] == [1.0, 2.0, 4.0, 8.0]
    assert backoff_s(5) == MAX_BACKOFF_S == backoff_s(10_000)


def test_a_failed_binding_waits_out_its_backoff():
    queue = make()
    queue.add("a", 0, 0.0)
    assert queue.pop(0.0) == "a"
    queue.retry_with_backoff("a", 0.0)
    assert queue.state("a") is QueueState.BACKOFF
    assert queue.pop(INITIAL_BACKOFF_S - 0.01) is None
    assert queue.next_wake_s() == INITIAL_BACKOFF_S
    assert queue.pop(INITIAL_BACKOFF_S) == "a"


def test_only_relevant_event_requeues_unschedulable_pod():
    queue = make()
    for key, plugin in (("fit", "Fit"), ("affinity", "Affinity")):
        queue.add(key, 0, 0.0)
        assert queue.pop(0.0) == key
        queue.mark_unschedulable(key, frozenset({plugin}), 0.0)
    assert queue.requeue_for_event(POD_DELETED, 60.0) == 1
    assert pop_all(queue, 60.0) == ["fit"]
    assert queue.state("affinity") is QueueState.UNSCHEDULABLE
    assert queue.requeue_for_event(NODE_ADDED, 61.0) == 1
    assert pop_all(queue, 61.0) == ["affinity"]


def test_an_idle_scheduler_retries_pods_in_backoff_early_by_priority_and_at_a_limited_rate():
    queue = make()
    for name, priority in (("low", 0), ("high", 1)):
        queue.add(name, priority, 0.0)
        queue.pop(0.0)
        queue.mark_unschedulable(name, frozenset({"Fit"}), 0.0)
    queue.requeue_for_event(NODE_ADDED, 0.5)
    queue.add("new", 0, 0.5)
    assert pop_all(queue, 0.5) == ["new", "high"]
    assert queue.state("low") is QueueState.BACKOFF
    assert queue.next_wake_s() == 0.6
    assert queue.pop(0.6) == "low"


def test_unschedulable_pod_is_requeued_after_timeout():
    queue = make()
    queue.add("a", 0, 0.0)
    queue.pop(0.0)
    queue.mark_unschedulable("a", frozenset({"Fit"}), 0.0)
    assert queue.pop(MAX_UNSCHEDULABLE_WAIT_S - 1) is None
    assert queue.next_wake_s() == MAX_UNSCHEDULABLE_WAIT_S
    assert queue.pop(MAX_UNSCHEDULABLE_WAIT_S) == "a"


def test_gated_pod_waits_for_spec_change():
    queue = make()
    queue.add("a", 0, 0.0, gated=True)
    assert queue.pop(1e6) is None
    assert queue.next_wake_s() is None
    queue.add("a", 0, 1e6)
    assert queue.pop(1e6) == "a"


def test_spec_change_activates_pod_immediately():
    queue = make()
    queue.add("a", 0, 0.0)
    queue.pop(0.0)
    queue.mark_unschedulable("a", frozenset({"Affinity"}), 0.0)
    queue.add("a", 0, 0.1)
    assert pop_all(queue, 0.1) == ["a"]
    assert queue.requeue_for_event(NODE_ADDED, 5.0) == 0


def test_pod_removed_in_flight_is_not_requeued():
    queue = make()
    queue.add("a", 0, 0.0)
    queue.pop(0.0)
    queue.remove("a")
    queue.retry_with_backoff("a", 0.0)
    queue.mark_unschedulable("a", frozenset({"Fit"}), 0.0)
    assert queue.pop(1e6) is None
    assert sum(queue.counts_by_state().values()) == 0
