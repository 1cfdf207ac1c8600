"""Prometheus metrics of the scheduler, with the same names as in Kubernetes."""

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric

from kubus.runtime.clock import Clock
from kubus.runtime.histograms import DurationHistograms, Histogram

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

ALGORITHM_BUCKETS_S = (1e-5, 2e-5, 5e-5, 1e-4, 2e-4, 5e-4, 1e-3, 1e-2, 1e-1)
ATTEMPT_BUCKETS_S = tuple(0.001 * 2**power for power in range(15))
POD_BUCKETS_S = tuple(0.01 * 2**power for power in range(20))


class SchedulerMetrics:
    def __init__(self, clock: Clock, pending: Callable[[], Mapping[str, int]]) -> None:
        """Create the metrics. The callback `pending` returns the number of Pods in each scheduling queue."""
        self._clock, self._pending = clock, pending
        self.algorithm_s = Histogram(ALGORITHM_BUCKETS_S)
        self.volumes_s = DurationHistograms(ATTEMPT_BUCKETS_S)
        self.victims = 0
        self._attempts_s = DurationHistograms(ATTEMPT_BUCKETS_S)  # by result and profile
        self._pods_s = Histogram(POD_BUCKETS_S)
        self._first_attempt_s: dict[str, float] = {}  # by key, for Pods that are not bound yet
        self._attempts: dict[str, tuple[float, str]] = {}  # start and profile by key, for Pods that are being bound

    def attempt_started(self, key: str, pod: Pod, at_s: float) -> None:
        if not pod["spec"].get("schedulingGates"):
            self._first_attempt_s.setdefault(key, at_s)
        self._attempts[key] = at_s, pod["spec"]["schedulerName"]

    def attempt_finished(self, key: str, result: str) -> None:
        """Record the duration of a scheduling attempt, whose `result` is "scheduled", "unschedulable" or "error"."""
        now_s = self._clock.monotonic()
        if (attempt := self._attempts.pop(key, None)) is not None:
            started_s, profile = attempt
            self._attempts_s.observe(now_s - started_s, result, profile)

    def pod_changed(self, key: str, pod: Pod | None) -> None:
        """Record the scheduling latency of a Pod that has been bound, or stop tracking a deleted Pod."""
        if pod is None:
            self._first_attempt_s.pop(key, None)
        elif pod["spec"].get("nodeName") and (started_s := self._first_attempt_s.pop(key, None)) is not None:
            self._pods_s.observe(self._clock.monotonic() - started_s)

    def collect(self) -> Iterator[Metric]:
        labels = ["result", "profile"]
        attempts = CounterMetricFamily("scheduler_schedule_attempts", "Attempts by result.", labels=labels)
        for values, durations in self._attempts_s.by_labels.items():
            attempts.add_metric(values, sum(durations.buckets))
        yield attempts
        name, text = "scheduler_scheduling_attempt_duration_seconds", "Time to choose a node and bind the Pod."
        yield self._attempts_s.add_to_metric_family(HistogramMetricFamily(name, text, labels=labels))
        for name, text, histogram in (
            ("scheduling_algorithm", "Time to choose a node for one Pod, averaged over its batch.", self.algorithm_s),
            ("pod_scheduling_sli", "Time from a Pod's first attempt until it is bound.", self._pods_s),
            ("volume_scheduling", "Time to bind a Pod's PersistentVolumeClaims.", self.volumes_s),
        ):
            yield histogram.add_to_metric_family(
                HistogramMetricFamily(f"scheduler_{name}_duration_seconds", text, labels=())
            )
        yield CounterMetricFamily("scheduler_preemption_victims", "Pods selected as preemption victims.", self.victims)
        pending = GaugeMetricFamily("scheduler_pending_pods", "Pods in the queue by state.", labels=["queue"])
        for state, count in self._pending().items():
            pending.add_metric([state], count)
        yield pending
