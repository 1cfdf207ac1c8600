"""Computes the new replica count, conditions and Events of a HorizontalPodAutoscaler (HPA).

The metric that proposes the most replicas wins. If any metric is unavailable, the others can scale up but not down. The
scale is written before the status, so a crash in between loses only a status update. Scaling to zero reverses that
order: without the ScaledToZero condition, zero replicas mean that a user has paused the HPA.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.autoscaling.behavior import (
    PendingScaleChange,
    ReplicaBounds,
    ScalingHistory,
    apply_limits,
    stabilize_replicas,
    tolerance_of,
)
from kubus.actors.controller_manager.autoscaling.metrics import MetricsUnavailableError, Samples
from kubus.actors.controller_manager.autoscaling.proposals import ReplicaProposal, TargetState, propose_replicas
from kubus.actors.controller_manager.control_loop.actions import (
    ERROR_PLACEHOLDER,
    Action,
    EmitEvent,
    Failure,
    Update,
    update_status_if_changed,
)
from kubus.actors.controller_manager.objects.conditions import remove_condition, set_condition
from kubus.api import features
from kubus.api.meta import deep_copy, get_condition, rfc3339

if TYPE_CHECKING:
    from kubus.api_types.autoscaling_v1 import Scale
    from kubus.api_types.autoscaling_v2 import (
        HorizontalPodAutoscaler,
        HorizontalPodAutoscalerStatus,
        MetricSpec,
        MetricStatus,
    )
    from kubus.api_types.core_v1 import Pod

AUTOSCALERS = "horizontalpodautoscalers.autoscaling/v2"
ABLE_TO_SCALE, SCALING_ACTIVE, SCALING_LIMITED = "AbleToScale", "ScalingActive", "ScalingLimited"
SCALED_TO_ZERO = "ScaledToZero"
_FAILURE_REASON_BY_METRIC_TYPE = {
    "Resource": "FailedGetResourceMetric",
    "ContainerResource": "FailedGetContainerResourceMetric",
    "Pods": "FailedGetPodsMetric",
    "Object": "FailedGetObjectMetric",
    "External": "FailedGetExternalMetric",
}


class MetricFailure(NamedTuple):
    """The reason why one HPA metric is unavailable. `summary` is the text for the Event about all failed metrics."""

    reason: str
    message: str
    summary: str


class ScaleTarget(NamedTuple):
    """The workload that an HPA scales: its Scale object, its Pods, and the HPAs that compete for them."""

    resource: str
    scale: Scale
    pods: Sequence[Pod]
    conflicting_autoscalers: Sequence[str] = ()


class ReconcileResult(NamedTuple):
    actions: list[Action]
    history: ScalingHistory


class _DesiredReplicas(NamedTuple):
    """A desired replica count and the user-facing reason for the change."""

    replicas: int
    reason: str = ""


MetricResult = Samples | int | MetricsUnavailableError  # a metric's value, or the error from reading it


def reconcile(
    autoscaler: HorizontalPodAutoscaler,
    target: ScaleTarget,
    found: Sequence[MetricResult],
    history: ScalingHistory,
    now: float,
    failure: Failure | None,
) -> ReconcileResult:
    """Decide how an HPA scales, given the value or error of each metric. Return the actions and the new history."""
    status = _copy_status(autoscaler)
    current = (target.scale.get("spec") or {}).get("replicas") or 0
    status |= {"currentReplicas": current, "desiredReplicas": current}
    if failure is not None and failure.verb == "update" and failure.resource == target.resource:
        reason = f"the HPA controller was unable to update the target scale: {failure.message}"
        set_condition(status, ABLE_TO_SCALE, "False", "FailedUpdateScale", reason, now)
        return ReconcileResult(_write_status(autoscaler, status), history._replace(pending_change=None))
    message = "the HPA controller was able to get the target's current scale"
    set_condition(status, ABLE_TO_SCALE, "True", "SucceededGetScale", message, now)
    history = history.with_observed_replicas(current, now)
    events: list[Action] = []
    desired, history = _compute_desired_replicas(autoscaler, target, found, history, status, events, now)
    _update_scaled_to_zero(status, current, desired.replicas, now)
    if desired.replicas == current:
        return ReconcileResult(_write_status(autoscaler, status, events), history)
    reason = f"the HPA controller was able to update the target scale to {desired.replicas}"
    set_condition(status, ABLE_TO_SCALE, "True", "SucceededRescale", reason, now)
    status |= {"desiredReplicas": desired.replicas, "lastScaleTime": rfc3339(now)}
    resized = _build_scale_update(autoscaler, target, desired)
    reported = _write_status(autoscaler, status, events)
    return ReconcileResult(
        [resized, *reported] if desired.replicas else [*reported, resized],
        history._replace(pending_change=PendingScaleChange(now, current, desired.replicas)),
    )


def _write_status(
    autoscaler: HorizontalPodAutoscaler, status: HorizontalPodAutoscalerStatus, events: Sequence[Action] = ()
) -> list[Action]:
    if features.enabled("HPAGeneration") and (generation := autoscaler["metadata"].get("generation")):
        status["observedGeneration"] = generation
        for condition in status["conditions"]:
            condition["observedGeneration"] = generation
    return update_status_if_changed(AUTOSCALERS, autoscaler, status, events)


def _update_scaled_to_zero(status: HorizontalPodAutoscalerStatus, current: int, desired: int, now: float) -> None:
    if not features.enabled("HPAScaleToZero"):
        remove_condition(status, SCALED_TO_ZERO)
    elif current and not desired:
        set_condition(
            status, SCALED_TO_ZERO, "True", "ScaledToZero", "the HPA controller scaled the workload to zero", now
        )
    elif desired and (desired != current or _has_scaled_to_zero(status)):
        message = "the HPA controller did not scale the workload to zero"
        set_condition(status, SCALED_TO_ZERO, "False", "NotScaledToZero", message, now)


def _has_scaled_to_zero(status: HorizontalPodAutoscalerStatus) -> bool:
    condition = get_condition(status.get("conditions"), SCALED_TO_ZERO)
    return condition is not None and condition["status"] == "True"


def report_scale_error(autoscaler: HorizontalPodAutoscaler, error: str, now: float) -> list[Action]:
    """Return the actions that report on an HPA that the scale subresource of its workload could not be read."""
    status = _copy_status(autoscaler)
    message = f"the HPA controller was unable to get the target's current scale: {error}"
    set_condition(status, ABLE_TO_SCALE, "False", "FailedGetScale", message, now)
    event = EmitEvent(autoscaler, "Warning", "FailedGetScale", error)
    return _write_status(autoscaler, status, [event])


def _compute_desired_replicas(
    autoscaler: HorizontalPodAutoscaler,
    target: ScaleTarget,
    found: Sequence[MetricResult],
    history: ScalingHistory,
    status: HorizontalPodAutoscalerStatus,
    events: list[Action],
    now: float,
) -> tuple[_DesiredReplicas, ScalingHistory]:
    """Return an HPA's desired replica count and its new scaling history. Update `status` and `events` in place."""
    spec, current = autoscaler["spec"], status["currentReplicas"]
    min_replicas = spec.get("minReplicas")
    bounds = ReplicaBounds(1 if min_replicas is None else min_replicas, spec["maxReplicas"])
    if status.get("currentMetrics"):  # the API server stores an empty list as null
        status["currentMetrics"] = None
    is_paused = not _has_scaled_to_zero(status) if features.enabled("HPAScaleToZero") else bounds.minimum > 0
    if not current and is_paused:
        explanation = "scaling is disabled since the replica count of the target is zero"
        set_condition(status, SCALING_ACTIVE, "False", "ScalingDisabled", explanation, now)
        return _DesiredReplicas(current), history
    if current > bounds.maximum:
        return _DesiredReplicas(bounds.maximum, "Current number of replicas above Spec.MaxReplicas"), history
    if current < bounds.minimum:
        return _DesiredReplicas(bounds.minimum, "Current number of replicas below Spec.MinReplicas"), history
    best = _highest_replica_proposal(autoscaler, target, found, status, events, now)
    if best is None:
        return _DesiredReplicas(current), history
    stabilized = stabilize_replicas(autoscaler, history, current, best.replicas, now)
    history = history.with_recommendation(best.replicas, now)
    set_condition(status, ABLE_TO_SCALE, "True", stabilized.reason, stabilized.message, now)
    limit = apply_limits(autoscaler, history, bounds, current, stabilized.replicas, now)
    is_limited = "True" if limit.replicas != stabilized.replicas else "False"
    set_condition(status, SCALING_LIMITED, is_limited, limit.reason, limit.message, now)
    reason = f"{best.name} above target" if best.replicas > current else "All metrics below target"
    return _DesiredReplicas(limit.replicas, reason), history


def _highest_replica_proposal(
    autoscaler: HorizontalPodAutoscaler,
    target: ScaleTarget,
    found: Sequence[MetricResult],
    status: HorizontalPodAutoscalerStatus,
    events: list[Action],
    now: float,
) -> ReplicaProposal | None:
    """Return the proposal with the most replicas, or None if the metrics do not allow scaling."""
    if selector_error := _selector_error(target):
        events.append(EmitEvent(autoscaler, "Warning", *selector_error))
        set_condition(status, SCALING_ACTIVE, "False", *selector_error, now)
        return None
    scaled = TargetState(
        status["currentReplicas"],
        (target.scale.get("status") or {}).get("replicas") or 0,
        target.pods,
        tolerance_of(autoscaler),
        now,
    )
    metrics, proposals, failures = autoscaler["spec"].get("metrics") or [], [], []
    statuses: list[MetricStatus] = []  # clients pair the entries with spec.metrics by position
    for metric, value in zip(metrics, found, strict=True):
        try:
            if isinstance(value, MetricsUnavailableError):
                raise value
            proposals.append(propose_replicas(metric, value, scaled))
            statuses.append(proposals[-1].status)
        except MetricsUnavailableError as error:
            failures.append(describe_metric_failure(metric, error))
            statuses.append({"type": ""})
    status["currentMetrics"] = statuses
    events += [EmitEvent(autoscaler, "Warning", one.reason, one.message) for one in failures]
    best = max(proposals, key=lambda one: one.replicas, default=None)
    if best is None or (failures and best.replicas < scaled.replicas):
        _report_missing_metrics(autoscaler, len(metrics), failures, status, events, now)
        return None
    reason = f"the HPA was able to successfully calculate a replica count from {best.name}"
    set_condition(status, SCALING_ACTIVE, "True", "ValidMetricFound", reason, now)
    return best


def _report_missing_metrics(
    autoscaler: HorizontalPodAutoscaler,
    count: int,
    failures: list[MetricFailure],
    status: HorizontalPodAutoscalerStatus,
    events: list[Action],
    now: float,
) -> None:
    first = failures[0]
    message = f"the HPA was unable to compute the replica count: {first.message}"
    set_condition(status, SCALING_ACTIVE, "False", first.reason, message, now)
    reason = f"invalid metrics ({len(failures)} invalid out of {count}), first error is: {first.summary}"
    events.append(EmitEvent(autoscaler, "Warning", "FailedComputeMetricsReplicas", reason))


def _selector_error(target: ScaleTarget) -> tuple[str, str] | None:
    """Return (reason, message) if the scaled workload has no selector, or if several HPAs select its Pods."""
    selector = (target.scale.get("status") or {}).get("selector") or ""
    if not selector:
        return "InvalidSelector", "the HPA target's scale is missing a selector"
    if target.conflicting_autoscalers:
        names = " ".join(target.conflicting_autoscalers)
        return "AmbiguousSelector", f"pods by selector {selector} are controlled by multiple HPAs: [{names}]"
    return None


def _build_scale_update(autoscaler: HorizontalPodAutoscaler, target: ScaleTarget, desired: _DesiredReplicas) -> Update:
    message = f"New size: {desired.replicas}; reason: {desired.reason}"
    return Update(
        target.resource,
        {**target.scale, "spec": {"replicas": desired.replicas}},
        subresource="scale",
        done=EmitEvent(autoscaler, "Normal", "SuccessfulRescale", message),
        failed=EmitEvent(autoscaler, "Warning", "FailedRescale", f"{message}; error: {ERROR_PLACEHOLDER}"),
    )


def _copy_status(autoscaler: HorizontalPodAutoscaler) -> HorizontalPodAutoscalerStatus:
    return deep_copy(autoscaler.get("status") or {})


def describe_metric_failure(metric: MetricSpec, error: MetricsUnavailableError) -> MetricFailure:
    kind, message = metric["type"], str(error)
    if kind in ("Resource", "ContainerResource"):
        source = metric["resource"] if kind == "Resource" else metric["containerResource"]
        which = "usage" if source["target"].get("averageUtilization") is None else "utilization"
        message = f"failed to get {source['name']} {which}: {message}"
    reason = _FAILURE_REASON_BY_METRIC_TYPE.get(kind)
    if reason is None:
        return MetricFailure("InvalidMetricSourceType", message, message)
    return MetricFailure(reason, message, f"failed to get {_metric_name(metric)} metric value: {message}")


def _metric_name(metric: MetricSpec) -> str:
    match metric["type"]:
        case "Resource":
            return f"{metric['resource']['name']} resource"
        case "ContainerResource":
            return f"{metric['containerResource']['container']} container"
        case "External":
            return f"{metric['external']['metric']['name']} external"
    return metric["type"].lower()
