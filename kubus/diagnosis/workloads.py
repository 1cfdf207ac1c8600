"""The rules for Deployments and the other kinds that keep Pods running, and for their autoscalers and budgets.

The kinds of workloads share most of their fields, so a rule for all of them takes a `ReadOnlyObject`.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, cast

from kubus.api.addons import addon_of
from kubus.api.meta import condition_of, is_terminating
from kubus.api.objects.pods import is_active, phase
from kubus.api.objects.rollout import is_rolled_out, replicas_of
from kubus.api.selectors import format_selector, matches
from kubus.diagnosis.controllers import (
    creation_failure,
    explain_loss,
    lost_pods,
    repeated_loss,
    status_of,
    unobserved_generation,
)
from kubus.diagnosis.facts import GRACE_S, RECENT_S, TIMESTAMP_RESOLUTION_S, Facts, created_s, namespace_of
from kubus.diagnosis.jobs import diagnose_job
from kubus.diagnosis.model import (
    Diagnosis,
    because,
    failed,
    format_labels,
    joined,
    missing,
    progressing,
    working,
    worst,
)
from kubus.diagnosis.ownership import WORKLOAD_RESOURCES, pod_labels, pods_of, type_of
from kubus.diagnosis.pods import are_standbys, diagnose_pod, doubt_readiness, examine_pods
from kubus.diagnosis.resources import AUTOSCALERS, PODS, REPLICA_SETS
from kubus.diagnosis.scheduling import DAEMON_SET_RULES, describe_placement
from kubus.diagnosis.waits import describe_waits, explain_blocker
from kubus.runtime.objects import ReadOnlyObject
from kubus.verdict import counted

if TYPE_CHECKING:
    from kubus.api_types.autoscaling_v2 import HorizontalPodAutoscaler
    from kubus.api_types.batch_v1 import Job
    from kubus.api_types.core_v1 import Pod
    from kubus.api_types.policy_v1 import PodDisruptionBudget


def diagnose_owner(found: ReadOnlyObject, facts: Facts) -> Diagnosis:
    """Diagnose a workload or a Job."""
    if found["kind"] == "Job":
        return diagnose_job(cast("Job", found), facts)
    return unobserved_generation(found, facts) or _diagnose_workload(found, facts)


def diagnose_available_pods(found: ReadOnlyObject, facts: Facts) -> Diagnosis:
    """Confirm each replica that a workload counts as available, because its status lags behind its Pods."""
    if type_of(found) not in WORKLOAD_RESOURCES:
        doubt = type_of(found) == ("v1", "Pod") and doubt_readiness(cast("Pod", found), facts)
        return doubt or working(found, "it stays up")
    available = _available_replicas(found)
    if available and not addon_of(found):  # the actors of an add-on are ready only while they pass health checks
        pods = list(filter(is_active, pods_of(found, facts)))
        if _has_replacement(found, pods, facts) and (losses := _explain_losses(found, facts)):
            return losses
        confirmed, cause = examine_pods(pods, facts)
        if confirmed < available:
            return because(progressing(found, f"{confirmed} of {available} Pods have stayed up"), cause)
    return working(found, f"it has {counted(available, 'available Pod')}")


def _available_replicas(workload: ReadOnlyObject) -> int:
    status = status_of(workload)
    return status.get("availableReplicas") or status.get("numberAvailable") or 0


def _wanted_replicas(workload: ReadOnlyObject) -> int:
    return int(status_of(workload).get("desiredNumberScheduled", replicas_of(dict(workload))))


def current_owner(workload: ReadOnlyObject, facts: Facts) -> ReadOnlyObject:
    """Return the ReplicaSet of a Deployment's latest revision, or else the workload."""

    def revision(found: ReadOnlyObject) -> str | None:
        return (found["metadata"].get("annotations") or {}).get("deployment.kubernetes.io/revision")

    owned = facts.owned(workload, REPLICA_SETS) if workload["kind"] == "Deployment" else []
    return next((each for each in owned if revision(each) == revision(workload)), workload)


def _has_replacement(workload: ReadOnlyObject, pods: Sequence[Pod], facts: Facts) -> bool:
    """Return whether the newest Pod may replace a lost one. Most workloads thus need no Events."""
    is_late = bool(pods) and created_s(pods[0]) > created_s(workload) + TIMESTAMP_RESOLUTION_S
    return is_late and facts.age_s(pods[0]["metadata"]["creationTimestamp"]) < RECENT_S


def _explain_losses(workload: ReadOnlyObject, facts: Facts) -> Diagnosis | None:
    loss = repeated_loss(current_owner(workload, facts), _wanted_replicas(workload), facts)
    return loss and because(failed(workload, "it keeps losing its Pods"), loss)


def _diagnose_workload(found: ReadOnlyObject, facts: Facts) -> Diagnosis:
    status, wanted = status_of(found), _wanted_replicas(found)
    if found["kind"] == "DaemonSet" and not wanted:
        placement = facts.explains and describe_placement(found["spec"]["template"]["spec"], facts, DAEMON_SET_RULES)
        return working(found, joined("no node is eligible for its Pods", placement))
    if is_rolled_out(dict(found)):
        return diagnose_available_pods(found, facts)
    ready = status.get("readyReplicas") or status.get("numberReady") or 0
    text = f"the rollout is not complete, and {ready} of {wanted} Pods are ready"
    if (available := _available_replicas(found)) < ready:
        text += f", of which {available} have passed minReadySeconds"
    if not facts.explains:
        return progressing(found, text)
    if losses := _explain_losses(found, facts):
        return losses
    pods, owner = pods_of(found, facts), current_owner(found, facts)
    current = [pod for pod in pods if phase(pod) != "Failed" or is_terminating(pod)]
    updated = list(filter(is_active, pods_of(owner, facts)))  # the problem of an older Pod may be what a rollout fixes
    text = "; ".join([text, *describe_waits(found, facts)])
    if is_late := (condition_of(found, "Progressing") or {}).get("reason") == "ProgressDeadlineExceeded":
        text += "; progressDeadlineSeconds has passed"
    if len(updated) < wanted or not all(pod["spec"].get("nodeName") for pod in updated):
        text += "".join(
            f"; it lost {explain_loss(each, owner, facts).causes[0]}" for each in lost_pods(owner, facts)[-1:]
        )
    refusal = (condition_of(found, "ReplicaFailure") or {}).get("message")
    causes = [creation_failure(found, facts, refusal) if refusal or len(current) < wanted else None]
    causes.append(examine_pods(updated, facts)[1] or examine_pods(current, facts)[1])
    causes.append(explain_blocker(found, facts))
    rejected = [pod for pod in pods_of(owner, facts) if phase(pod) == "Failed" and not is_terminating(pod)]
    if len(rejected) > wanted and not facts.is_overdue(rejected[0]):  # faster than their Events are written
        causes.append(diagnose_pod(rejected[0], facts))
    is_settled = len(current) == len(updated) == wanted and are_standbys(updated, facts)
    return because(failed(found, text, when=is_late and not is_settled), worst(causes))


def diagnose_autoscaler(found: HorizontalPodAutoscaler, facts: Facts) -> Diagnosis:
    namespace = namespace_of(found)
    found = facts.get(AUTOSCALERS, found["metadata"]["name"], namespace) or found
    reference, cause = found["spec"]["scaleTargetRef"], None
    if target_resource := WORKLOAD_RESOURCES.get(type_of(reference)):
        target = facts.get(target_resource, reference["name"], namespace)
        cause = diagnose_owner(target, facts) if target else missing(reference["kind"], reference["name"], namespace)
    for kind in ("AbleToScale", "ScalingActive"):
        condition = condition_of(found, kind) or {}
        if condition.get("status") != "True" and condition.get("reason") != "ScalingDisabled":
            # The first metrics need two samples, and then another pass of the controller.
            is_stuck = facts.age_s(condition.get("lastTransitionTime")) > 4 * GRACE_S
            return because(failed(found, joined("it cannot scale", condition.get("message")), when=is_stuck), cause)
    limit = condition_of(found, "ScalingLimited") or {}
    is_disabled = condition.get("reason") == "ScalingDisabled"
    remark = condition.get("message") if is_disabled else limit.get("status") == "True" and limit.get("message")
    return working(found, "it can scale its target" + (f", but {remark}" if remark else ""))


def diagnose_budget(budget: PodDisruptionBudget, facts: Facts) -> Diagnosis:
    """A budget that forbids all evictions may be meant to."""
    status, condition = budget.get("status") or {}, condition_of(budget, "DisruptionAllowed") or {}
    if condition.get("reason") == "SyncFailed":
        return failed(budget, joined("it allows no eviction", condition.get("message")), when=facts.is_overdue(budget))
    pods = [pod for pod in facts.beside(budget, PODS) if is_active(pod) and protects(budget, pod)]
    if not pods:
        return working(budget, f"its selector {format_selector(budget['spec'].get('selector'))} matches no Pod")
    limits = format_labels(
        {key: value for key, value in budget["spec"].items() if key in ("minAvailable", "maxUnavailable")}
    )
    healthy, needed = status.get("currentHealthy", 0), status.get("desiredHealthy", 0)
    text = f"it allows {counted(status.get('disruptionsAllowed', 0), 'eviction')}"
    text += f", because {limits} needs {needed} of its {counted(healthy, 'ready Pod')}"
    return because(working(budget, text), None if status.get("disruptionsAllowed") else examine_pods(pods, facts)[1])


def protects(budget: PodDisruptionBudget, pod: Pod) -> bool:
    return namespace_of(budget) == namespace_of(pod) and matches(budget["spec"].get("selector"), pod_labels(pod))
