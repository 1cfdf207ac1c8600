"""Lightweight duration histograms that are converted to Prometheus metrics only during a scrape.

`prometheus_client` histograms keep a locked object per bucket and label set, and an actor would need hundreds.
"""

import itertools
import time
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # the supervisor imports this module, and needs no metrics library
    from prometheus_client.core import HistogramMetricFamily

# These bucket bounds match Kubernetes, because existing queries refer to them.
DEFAULT_BUCKETS_S = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)


class Histogram:
    __slots__ = ("bounds", "buckets", "total")

    def __init__(self, bounds: Sequence[float] = DEFAULT_BUCKETS_S):
        self.bounds = bounds
        self.buckets = [0] * (len(bounds) + 1)
        self.total = 0.0

    def observe(self, value: float) -> None:
        self.buckets[bisect_left(self.bounds, value)] += 1
        self.total += value

    def add_to_metric_family(self, family: HistogramMetricFamily, labels: Sequence[str] = ()) -> HistogramMetricFamily:
        bounds = (*(str(float(bound)) for bound in self.bounds), "+Inf")
        counts = itertools.accumulate(map(float, self.buckets))
        family.add_metric(list(labels), list(zip(bounds, counts, strict=True)), self.total)
        return family


class DurationHistograms:
    """Histograms of durations in seconds, by label values."""

    __slots__ = ("bounds", "by_labels")

    def __init__(self, bounds: Sequence[float] = DEFAULT_BUCKETS_S):
        self.bounds = bounds
        self.by_labels: dict[tuple[str, ...], Histogram] = {}

    def observe(self, seconds: float, *labels: str) -> None:
        found = self.by_labels.get(labels)
        if found is None:
            found = self.by_labels[labels] = Histogram(self.bounds)
        found.observe(seconds)

    @contextmanager
    def timed(self, *labels: str) -> Iterator[None]:
        """Record the duration of a block, even if it raises."""
        begun_s = time.perf_counter()
        try:
            yield
        finally:
            self.observe(time.perf_counter() - begun_s, *labels)

    def add_to_metric_family(self, family: HistogramMetricFamily) -> HistogramMetricFamily:
        for labels, found in self.by_labels.items():
            found.add_to_metric_family(family, labels)
        return family
