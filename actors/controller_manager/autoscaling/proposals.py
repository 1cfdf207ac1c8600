"""Computes the desired replica count and the status entry for one autoscaler metric."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.autoscaling.metrics import MetricsUnavailableError, Samples
from kubus.actors.controller_manager.autoscaling.samples import (
    ScalingTolerance,
    average_usage,
    calculate_replicas,
    group_pods,
)
from kubus.api import features
from kubus.api.integers import saturate_int32
from kubus.api.objects.pods import is_ready, long_running_containers, phase
from kubus.api.quantity import cpu_millis as milli
from kubus.api.quantity import format_quantity

if TYPE_CHECKING:
    from kubus.api_types.autoscaling_v2 import MetricSpec, MetricStatus, MetricTarget, MetricValueStatus
    from kubus.api_types.core_v1 import Pod

NO_PODS_MESSAGE = "no pods returned by selector while calculating replica count"


@dataclass(frozen=True, slots=True)
class TargetState:
    """The state of the workload that an HPA scales. `replicas` is from its spec and `running` from its status."""

    replicas: int
    running: int
    pods: Sequence[Pod]
    tolerance: ScalingTolerance
    now: float


class ReplicaProposal(NamedTuple):
    """The replica count that one HPA metric proposes, with the metric's name and its `status.currentMetrics` entry."""

    replicas: int
    name: str
    status: MetricStatus


def propose_replicas(metric: MetricSpec, found: Samples | int, scaled: TargetState) -> ReplicaProposal:
    """Return the replica count that a metric proposes. Raises MetricsUnavailableError if it cannot be computed."""
    if isinstance(found, int):
        return _propose_from_value(metric, found, scaled)
    if metric["type"] != "Pods":
        return _propose_from_resource_usage(metric, found, scaled)
    identifier, target = metric["pods"]["metric"], metric["pods"]["target"]
    replicas, current = _replicas_for_average(milli(target["averageValue"]), found, scaled, "")
    status: MetricStatus = {"type": "Pods", "pods": {"metric": identifier, "current": current}}
    return ReplicaProposal(replicas, f"pods metric {identifier['name']}", status)


def _propose_from_value(metric: MetricSpec, value: int, scaled: TargetState) -> ReplicaProposal:
    kind = metric["type"]
    source = metric["object"] if kind == "Object" else metric["external"]
    identifier = source["metric"]
    replicas, current = _replicas_for_object_or_external_metric(source["target"], value, scaled)
    status: MetricStatus = {"type": kind}
    if kind == "External":
        status["external"] = {"metric": identifier, "current": current}
        return ReplicaProposal(replicas, f"external metric {identifier['name']}", status)
    described = metric["object"]["describedObject"]
    status["object"] = {"metric": identifier, "describedObject": described, "current": current}
    return ReplicaProposal(replicas, f"{described['kind']} metric {identifier['name']}", status)


def _propose_from_resource_usage(metric: MetricSpec, samples: Samples, scaled: TargetState) -> ReplicaProposal:
    kind = metric["type"]
    source = metric["resource"] if kind == "Resource" else metric["containerResource"]
    container = "" if kind == "Resource" else metric["containerResource"]["container"]
    resource, target = source["name"], source["target"]
    replicas, current = _replicas_for_resource(resource, container, target, samples, scaled)
    percent = " utilization (percentage of request)" if target.get("averageUtilization") is not None else ""
    status: MetricStatus = {"type": kind}
    if kind == "Resource":
        status["resource"] = {"name": resource, "current": current}
        return ReplicaProposal(replicas, f"{resource} resource{percent}", status)
    status["containerResource"] = {"name": resource, "container": container, "current": current}
    return ReplicaProposal(replicas, f"{resource} container resource{percent}", status)


def _replicas_for_resource(
    resource: str, container: str, target: MetricTarget, samples: Samples, scaled: TargetState
) -> tuple[int, MetricValueStatus]:
    if target.get("averageValue") is not None:
        return _replicas_for_average(milli(target["averageValue"]), samples, scaled, resource)
    _raise_if_no_pods(scaled)
    groups = group_pods(scaled.pods, samples, resource, scaled.now)
    average = average_usage(groups.samples)
    requests = {pod["metadata"]["name"]: resource_request_milli(pod, resource, container) for pod in scaled.pods}
    percent = target["averageUtilization"]

    def utilization_ratio(samples: Samples) -> float:
        return _utilization(samples, requests) / percent

    def assumed_usage(name: str) -> int:
        return requests[name] * max(100, percent) // 100

    replicas = calculate_replicas(groups, scaled.replicas, scaled.tolerance, utilization_ratio, assumed_usage)
    return replicas, {
        "averageUtilization": saturate_int32(_utilization(groups.samples, requests)),
        "averageValue": _format_milli_quantity(average, resource),
    }


def _replicas_for_average(
    wanted: int, samples: Samples, scaled: TargetState, resource: str
) -> tuple[int, MetricValueStatus]:
    _raise_if_no_pods(scaled)
    groups = group_pods(scaled.pods, samples, resource, scaled.now)
    average = average_usage(groups.samples)
    replicas = calculate_replicas(
        groups, scaled.replicas, scaled.tolerance, lambda found: average_usage(found) / wanted, lambda name: wanted
    )
    return replicas, {"averageValue": _format_milli_quantity(average, resource)}


def _replicas_for_object_or_external_metric(
    target: MetricTarget, value: int, scaled: TargetState
) -> tuple[int, MetricValueStatus]:
    """Return the desired replica count and the status entry for an Object or External metric."""
    if target.get("averageValue") is not None:
        wanted = milli(target["averageValue"])
        running = max(scaled.running, 1)
        is_within_tolerance = scaled.running > 0 and scaled.tolerance.contains_ratio(value / (wanted * running))
        replicas = scaled.running if is_within_tolerance else math.ceil(value / wanted)
        return replicas, {"averageValue": _format_milli_quantity(math.ceil(value / running))}
    ratio = value / milli(target["value"])
    if not scaled.replicas:
        replicas = math.ceil(ratio)
    elif scaled.tolerance.contains_ratio(ratio):
        replicas = scaled.replicas
    else:
        _raise_if_no_pods(scaled)
        ready = sum(phase(pod) == "Running" and is_ready(pod) for pod in scaled.pods)
        replicas = math.ceil(ratio * ready)
    return replicas, {"value": _format_milli_quantity(value)}


def resource_request_milli(pod: Pod, resource: str, container: str) -> int:
    """Return a Pod's or container's resource request. Raises MetricsUnavailableError if a request is missing."""
    spec = pod["spec"]
    pod_request = ((spec.get("resources") or {}).get("requests") or {}).get(resource)
    if pod_request is not None and not container:
        return milli(pod_request)
    total = 0
    for one in long_running_containers(spec):
        if container in ("", one["name"]):
            amount = ((one.get("resources") or {}).get("requests") or {}).get(resource)
            if amount is None:
                name = pod["metadata"]["name"]
                raise MetricsUnavailableError(
                    f"missing request for {resource} in container {one['name']} of Pod {name}"
                )
            total += milli(amount)
    return total


def _utilization(samples: Samples, requests: dict[str, int]) -> int:
    """Return the Pods' resource usage as a percentage of their requests."""
    known = [name for name in samples if name in requests]
    requested = sum(requests[name] for name in known)
    if not requested:
        raise MetricsUnavailableError("no metrics returned matched known pods")
    return sum(samples[name].value for name in known) * 100 // requested


def _raise_if_no_pods(scaled: TargetState) -> None:
    if not scaled.pods:
        raise MetricsUnavailableError(NO_PODS_MESSAGE)


def _format_milli_quantity(milli_amount: int, resource: str = "") -> str:
    is_binary = resource == "memory" and features.enabled("BinaryMemoryMetrics")
    return format_quantity(Decimal(milli_amount) / 1000, binary=is_binary)
