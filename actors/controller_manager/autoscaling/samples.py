"""Selects the Pod samples that the autoscaler uses, following the algorithm in the Kubernetes documentation.

Terminating Pods and the CPU usage of starting Pods are ignored. Missing samples are estimated conservatively, as full
usage when scaling down and zero when scaling up.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.autoscaling.metrics import MetricsUnavailableError, PodMetricSample, Samples
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api.meta import condition_of, is_terminating
from kubus.api.objects.pods import phase

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

# CPU initialization period, in which a Pod's CPU usage counts only while it is ready.
CPU_INITIALIZATION_PERIOD_S = 300.0
INITIAL_READINESS_DELAY_S = 30.0  # a Pod that has been unready since this soon after its start was never ready


@dataclass(frozen=True, slots=True)
class ScalingTolerance:
    """The fraction by which usage may deviate from the target before the replica count changes."""

    up: float = 0.1
    down: float = 0.1

    def contains_ratio(self, ratio: float) -> bool:
        return 1.0 - self.down <= ratio <= 1.0 + self.up


@dataclass(slots=True)
class PodsByMetricState:
    ready: int = 0
    unready: list[str] = field(default_factory=list)
    missing: list[str] = field(default_factory=list)
    samples: Samples = field(default_factory=dict)  # samples of the ready Pods


def group_pods(pods: Sequence[Pod], samples: Samples, resource: str, now: float) -> PodsByMetricState:
    found = PodsByMetricState(samples=dict(samples))
    for pod in pods:
        name = pod["metadata"]["name"]
        if is_terminating(pod) or phase(pod) == "Failed":
            found.samples.pop(name, None)
        elif phase(pod) == "Pending" or (
            resource == "cpu" and name in samples and _is_pod_starting(pod, samples[name], now)
        ):
            found.unready.append(name)
            found.samples.pop(name, None)
        elif name not in samples:
            found.missing.append(name)
        else:
            found.ready += 1
    return found


def calculate_replicas(
    groups: PodsByMetricState,
    current: int,
    tolerance: ScalingTolerance,
    ratio_of: Callable[[Samples], float],
    assumed: Callable[[str], int],
) -> int:
    """Return the replica count at which a per-Pod metric meets its target.

    `assumed(name)` returns the usage to assume, when scaling down, for a Pod that has no sample.
    """
    ratio = ratio_of(groups.samples)
    unready = groups.unready if ratio > 1.0 else []
    if not unready and not groups.missing:
        return current if tolerance.contains_ratio(ratio) else math.ceil(ratio * groups.ready)
    samples = dict(groups.samples)
    for name in groups.missing if ratio != 1.0 else ():
        samples[name] = PodMetricSample(assumed(name) if ratio < 1.0 else 0)
    samples |= {name: PodMetricSample(0) for name in unready}
    new_ratio = ratio_of(samples)
    if tolerance.contains_ratio(new_ratio) or (ratio < 1.0 < new_ratio) or (new_ratio < 1.0 < ratio):
        return current
    wanted = math.ceil(new_ratio * len(samples))
    reverses_direction = (new_ratio < 1.0 and wanted > current) or (new_ratio > 1.0 and wanted < current)
    return current if reverses_direction else wanted


def average_usage(samples: Samples) -> int:
    """Return the average of the samples. Raises MetricsUnavailableError if there are none."""
    if not samples:
        raise MetricsUnavailableError("did not receive metrics for targeted pods (pods might be unready)")
    return sum(sample.value for sample in samples.values()) // len(samples)


def _is_pod_starting(pod: Pod, sample: PodMetricSample, now: float) -> bool:
    """Return whether the Pod's CPU sample may still reflect its startup instead of its normal load."""
    ready, started_at = condition_of(pod, "Ready"), (pod.get("status") or {}).get("startTime")
    if ready is None or not started_at:
        return True
    started, since = to_epoch_seconds(started_at), to_epoch_seconds(ready.get("lastTransitionTime"))
    is_unready = ready.get("status") == "False"
    if started + CPU_INITIALIZATION_PERIOD_S > now:
        return is_unready or sample.at < since + sample.window_s
    return is_unready and started + INITIAL_READINESS_DELAY_S > since
