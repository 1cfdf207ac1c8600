"""Prometheus metrics of the controllers, with the same names as in Kubernetes."""

from prometheus_client import CollectorRegistry, Counter, Histogram

# Reconciles take from tens of microseconds (nothing to do) to seconds (500 creations).
_BUCKETS_S = (0.0001, 0.0005, 0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 30.0)


class ControllerMetrics:
    def __init__(self, registry: CollectorRegistry):
        self._duration = Histogram(
            "workqueue_work_duration_seconds",
            "Duration of a reconcile in seconds",
            ["name"],
            buckets=_BUCKETS_S,
            registry=registry,
        )
        self._retries = Counter(
            "workqueue_retries", "Reconciles that failed and were requeued", ["name"], registry=registry
        )

    def record_reconcile(self, controller: str, retry: bool, seconds: float) -> None:
        self._duration.labels(controller).observe(seconds)
        if retry:
            self._retries.labels(controller).inc()
