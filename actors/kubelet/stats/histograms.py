"""The durations and errors of container runtime calls, with the buckets of the upstream kubelet."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from kubus.node.errors import ContainerRuntimeError
from kubus.runtime.histograms import DurationHistograms

RUNTIME_OPERATION_BUCKETS_S = tuple(0.005 * 2.5**power for power in range(14))


class RuntimeOperationMetrics:
    """The durations and error counts of container runtime calls."""

    __slots__ = ("durations", "errors")

    def __init__(self) -> None:
        self.durations = DurationHistograms(RUNTIME_OPERATION_BUCKETS_S)
        self.errors: Counter[str] = Counter()

    @contextmanager
    def timed(self, name: str) -> Iterator[None]:
        """Record the duration of the runtime call in this context, and whether it fails. An empty `name` is ignored."""
        if not name:
            yield
            return
        try:
            with self.durations.timed(name):
                yield
        except ContainerRuntimeError:
            self.errors[name] += 1
            raise
