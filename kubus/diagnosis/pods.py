"""The rules for a Pod, in the order of its life: scheduling, its node, its references and its containers."""

import dataclasses
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from kubus.api.meta import condition_of, controller_of, has_true_condition, is_terminating
from kubus.api.monitoring.targets import is_actor_pod
from kubus.api.objects.nodes import is_registered_by_kubelet
from kubus.api.objects.pods import (
    container_statuses,
    init_and_regular_containers,
    is_ready,
    is_sidecar,
    is_terminal,
    phase,
)
from kubus.api.pod_reports import StepName
from kubus.diagnosis.containers import LOOP_RESTARTS, WARM_UP_S, can_exit, container_checks
from kubus.diagnosis.facts import GRACE_S, RUNNING_PODS, SLOW_START_S, Facts, namespace_of
from kubus.diagnosis.images import describe_similar_images
from kubus.diagnosis.model import (
    Cause,
    Diagnosis,
    Health,
    Run,
    amended,
    because,
    failed,
    joined,
    listed,
    missing,
    progressing,
    subject_of,
    tolerated,
    working,
    worst,
)
from kubus.diagnosis.observations import current_step, describe_step, kubelet_uid, notices_of, report_of
from kubus.diagnosis.ownership import template_key
from kubus.diagnosis.references import claim_problems, config_problems, has_recent_reference
from kubus.diagnosis.resources import NODES, PODS
from kubus.diagnosis.scheduling import explain_unscheduled, node_problem
from kubus.runtime.objects import ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod


MAX_EXPLAINED_PODS = 10  # unready Pods of one object; each costs requests, and replicas mostly fail alike


def diagnose_pod(pod: Pod, facts: Facts) -> Diagnosis:
    if is_terminating(pod):
        return _explain_deletion(pod, facts)
    status = pod.get("status") or {}
    if phase(pod) == "Succeeded":
        return working(pod, "it has succeeded")
    if is_ready(pod):
        return doubt_readiness(pod, facts) or working(pod, "it is ready")
    if not facts.explains:
        return progressing(pod, "it is not ready")
    if status.get("reason") and not (phase(pod) != "Failed" and node_problem(pod, facts)):
        return failed(pod, joined(status["reason"], status.get("message")), when=phase(pod) == "Failed")
    if phase(pod) == "Failed":
        disruption = (condition_of(pod, "DisruptionTarget") or {}).get("message")
        return (not disruption and _container_problem(pod, facts)) or failed(pod, disruption or "its phase is Failed")
    if not pod["spec"].get("nodeName"):
        return _allow_for_late_objects(explain_unscheduled(pod, facts), pod, facts)
    if cause := node_problem(pod, facts):
        return because(progressing(pod, "its node is unavailable"), cause)
    diagnosis = _explain_unready(pod, facts)
    if _is_standby(pod, facts):
        return tolerated(amended(diagnosis, "another replica is ready"))
    return _allow_for_late_objects(diagnosis, pod, facts) if _may_lack_object(pod, facts) else diagnosis


def _allow_for_late_objects(diagnosis: Diagnosis, pod: Pod, facts: Facts) -> Diagnosis:
    """Manifests are applied in any order, so a Pod can precede the objects that it needs."""
    if diagnosis.health is Health.FAILED and (not facts.is_overdue(pod) or has_recent_reference(pod, facts)):
        return dataclasses.replace(diagnosis, health=Health.PROGRESSING)
    return diagnosis


def _waiting_reasons(pod: Pod) -> set[str | None]:
    return {((each.get("state") or {}).get("waiting") or {}).get("reason") for each in container_statuses(pod)}


def _may_lack_object(pod: Pod, facts: Facts) -> bool:
    is_blocked = phase(pod) == "Pending" and _container_problem(pod, facts) is None
    return is_blocked or "CreateContainerConfigError" in _waiting_reasons(pod)


def doubt_readiness(pod: Pod, facts: Facts) -> Diagnosis | None:
    """Return why ready containers may not stay up. An actor's Pod is ready only while it passes health checks."""
    return None if is_actor_pod(pod) else _container_problem(pod, facts) or _confirm_status(pod, facts)


def _container_problem(pod: Pod, facts: Facts) -> Diagnosis | None:
    has_ended = phase(pod) == "Failed"  # then the kubelet has killed the sidecars
    checks = [each for each in container_checks(pod, facts) if not (has_ended and is_sidecar(each.spec))]
    checks.sort(key=lambda each: bool(each.started_at))  # one that is only unready may wait for one that is down
    return worst(each.find_problem() for each in checks)


def _confirm_status(pod: Pod, facts: Facts) -> Diagnosis | None:
    """Ask the kubelet, because a status also stays Ready if the kubelet is too late to report an exit."""
    running = [each["name"] for each in container_statuses(pod) if "running" in (each.get("state") or {})]
    names, node_name = {name for name in running if can_exit(pod, name)}, pod["spec"].get("nodeName", "")
    if not names or not (node := facts.get(NODES, node_name)) or not is_registered_by_kubelet(node):
        return None  # a test can write the status of a Pod that no kubelet runs
    if (report := facts.get(RUNNING_PODS, node_name)) is None:
        return because(progressing(pod, "its status may be stale"), progressing(node, "its kubelet does not respond"))
    if not report:  # the kubelet has responded with a refusal
        return None
    for each in report.get("items") or ():
        if each["metadata"]["uid"] == kubelet_uid(pod):
            names -= {container["name"] for container in each["spec"].get("containers") or ()}
    return progressing(pod, f"container {min(names)} has stopped since the last status") if names else None


def _explain_unready(pod: Pod, facts: Facts) -> Diagnosis:
    problem = _container_problem(pod, facts)
    if _may_lack_object(pod, facts) and (cause := worst([*config_problems(pod, facts), *claim_problems(pod, facts)])):
        return because(progressing(pod, "its containers cannot start"), cause)
    if problem and _waiting_reasons(pod) & {"ErrImagePull", "ImagePullBackOff"}:
        for name in filter(None, (each.get("name") for each in pod["spec"].get("imagePullSecrets") or ())):
            if not facts.get("secrets", name, namespace_of(pod)):
                return because(problem, missing("Secret", name, namespace_of(pod)))
    if blocked := _explain_failed_remount(pod, facts):
        return blocked
    if problem := worst([_explain_step(pod, facts), problem]) or _explain_unfinished(pod, facts):
        return problem
    if phase(pod) == "Pending":
        # The scheduler's Events can arrive after those of the kubelet.
        latest = next(
            (each for each in notices_of(pod, facts) if each.reason not in ("Scheduled", "FailedScheduling")), None
        )
        is_stuck = latest is not None and latest.is_warning and facts.is_overdue(pod)
        text = f"the kubelet of {pod['spec']['nodeName']} has not started its containers"
        return failed(pod, joined(text, latest and latest.message), when=is_stuck)
    for gate in pod["spec"].get("readinessGates") or ():
        if not has_true_condition(pod, gate["conditionType"]):
            return progressing(pod, f"it waits for its readiness gate {gate['conditionType']}")
    return progressing(pod, joined("it is not ready", (condition_of(pod, "Ready") or {}).get("message")))


def _explain_failed_remount(pod: Pod, facts: Facts) -> Diagnosis | None:
    """After a reboot or a restore, the containers' last exit does not say why they stay down."""
    is_running = any("running" in (each.get("state") or {}) for each in container_statuses(pod))
    if phase(pod) != "Running" or is_running or "CrashLoopBackOff" in _waiting_reasons(pod):
        return None
    if (latest := next(notices_of(pod, facts), None)) is None or latest.reason != "FailedMount":
        return None
    down_s = facts.age_s((condition_of(pod, "Ready") or {}).get("lastTransitionTime"))
    return failed(pod, joined("its containers cannot start again", latest.message), when=down_s > GRACE_S)


def _explain_step(pod: Pod, facts: Facts) -> Diagnosis | None:
    """Return the step of a start that has not ended. The kubelet starts no other container of the Pod meanwhile."""
    step = current_step(pod, facts) if _waiting_reasons(pod) & {"ContainerCreating", "PodInitializing"} else None
    if step is None:
        return None
    waited_s, text = facts.now_s - step.began_s, describe_step(step, pod)
    for container in init_and_regular_containers(pod["spec"]) if step.name == StepName.IMAGE else ():
        if container["name"] == step.container and (similar := describe_similar_images(pod, container, facts)):
            text += f"; {similar}"
    if step.name != StepName.POST_START:
        warnings = [each.message for each in report_of(pod, facts).notices[:1] if each.is_warning]
        return failed(pod, joined(text, *warnings[:1]), when=bool(warnings) and facts.is_overdue(pod))
    names = [each["name"] for each in init_and_regular_containers(pod["spec"])]
    if later := names[names.index(step.container) + 1 :]:
        text += f"; container {listed(later)} starts only after it"
    cause = Cause(subject_of(pod), text, Run(pod, step.began_s, is_overdue=waited_s > SLOW_START_S))
    return Diagnosis(Health.FAILED if waited_s > WARM_UP_S else Health.PROGRESSING, (cause,))


def _explain_unfinished(pod: Pod, facts: Facts) -> Diagnosis | None:
    checks = [each for each in container_checks(pod, facts) if each.spec in pod["spec"]["containers"]]
    ended = [each.spec["name"] for each in checks if "terminated" in (each.status.get("state") or {})]
    running = next((each for each in checks if each.started_at), None)
    if not (ended and running):
        return None
    text = f"still runs after container {listed(ended)} has succeeded, so the Pod cannot complete"
    return running.report(
        f"{text}; the kubelet stops only sidecars, which are initContainers with restartPolicy Always"
    )


def _is_standby(pod: Pod, facts: Facts) -> bool:
    """Return whether a Pod runs steadily and a replica passes the same probes, as when only a leader is ready."""
    statuses = (pod.get("status") or {}).get("containerStatuses")
    if not (statuses and controller_of(pod)):
        return False
    if not all(each.get("started") and each.get("restartCount", 0) < LOOP_RESTARTS for each in statuses):
        return False
    key = template_key(pod)
    replicas = facts.owned({"metadata": {"namespace": namespace_of(pod), "uid": key[0]}}, PODS)
    return any(is_ready(each) and template_key(each) == key for each in replicas)


def are_standbys(pods: Iterable[Pod], facts: Facts) -> bool:
    """Return whether some of the Pods are not ready, and each of those may be a standby."""
    unready = [pod for pod in pods if not is_ready(pod)][:MAX_EXPLAINED_PODS]
    return bool(unready) and all(_is_standby(pod, facts) for pod in unready)


def describe_deletion(found: ReadOnlyObject) -> str:
    finalizers = ", ".join(found["metadata"].get("finalizers") or ())
    return "it is being deleted" + (finalizers and f", and waits for the finalizers {finalizers}")


def _explain_deletion(pod: Pod, facts: Facts) -> Diagnosis:
    metadata, text = pod["metadata"], describe_deletion(pod)
    if not facts.explains:
        return progressing(pod, text)
    cause = None
    if not (metadata.get("finalizers") and is_terminal(pod)):
        text += f", with a grace period of {metadata.get('deletionGracePeriodSeconds', 0)} s"
        if not (cause := node_problem(pod, facts)):
            step = current_step(pod, facts)
            errors = (each.message for each in notices_of(pod, facts) if each.reason == "FailedKillPod")
            text = joined(text, describe_step(step, pod) if step else next(errors, ""))
    is_overdue = facts.age_s(metadata["deletionTimestamp"]) > GRACE_S  # the timestamp is the end of the grace period
    disruption = (condition_of(pod, "DisruptionTarget") or {}).get("message", "")
    return because(amended(failed(pod, text, when=is_overdue), disruption), cause)


def restarts_of(pod: Pod) -> int:
    return sum(status.get("restartCount", 0) for status in container_statuses(pod))


def examine_pods(pods: Sequence[Pod], facts: Facts) -> tuple[int, Diagnosis | None]:
    """Return the number of Pods that work, and the worst of the others."""
    up: list[Pod] = []
    down: list[Pod] = []
    for pod in pods:
        (up if (is_ready(pod) or phase(pod) == "Succeeded") and not is_terminating(pod) else down).append(pod)
    down.sort(key=lambda pod: (is_terminating(pod), -restarts_of(pod)))
    is_decided = down and _diagnose_once(down[0], facts).health is Health.FAILED  # `worst` takes the first failure
    diagnoses = facts.map(_diagnose_once, [*down[: 1 if is_decided else MAX_EXPLAINED_PODS], *up])
    return sum(each.is_working for each in diagnoses), worst(diagnoses)


def _diagnose_once(pod: Pod, facts: Facts) -> Diagnosis:
    """A workload, its Services and its budget all ask about the same Pods."""
    if (uid := pod["metadata"]["uid"]) not in facts.pod_diagnoses:
        facts.pod_diagnoses[uid] = diagnose_pod(pod, facts)
    return facts.pod_diagnoses[uid]
