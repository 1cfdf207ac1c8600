"""What looks wrong about an object that works. It may be intended, as a dropped packet often is, so it is only shown.

Notes cost requests to the components, so only the explanation of a single object has them.
"""

import dataclasses
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, cast

from kubus.api.addons import addon_of
from kubus.api.meta import condition_of, controller_of, has_true_condition, key_of
from kubus.api.monitoring.targets import is_actor_pod
from kubus.api.objects.pods import is_active, is_ready, phase
from kubus.diagnosis.containers import ContainerCheck, container_checks, main_log
from kubus.diagnosis.controllers import creation_failure, explain_loss, lost_pods, status_of
from kubus.diagnosis.facts import (
    RECENT_S,
    TIMESTAMP_RESOLUTION_S,
    Facts,
    changed_s,
    created_s,
    namespace_of,
    seconds_of,
)
from kubus.diagnosis.model import Cause, Diagnosis, Run, joined, listed, progressing, subject_of
from kubus.diagnosis.observations import is_simulated, report_of
from kubus.diagnosis.ownership import WORKLOAD_RESOURCES, pod_labels, pods_of, representatives, top_owner, type_of
from kubus.diagnosis.pods import MAX_EXPLAINED_PODS, examine_pods, restarts_of
from kubus.diagnosis.policies import applied_policies, describe_allowed
from kubus.diagnosis.references import environment_references, name_in
from kubus.diagnosis.resources import AUTOSCALERS, BUDGETS, JOBS, NODES, PODS, SERVICES
from kubus.diagnosis.rules import diagnose
from kubus.diagnosis.scheduling import DAEMON_SET_RULES, describe_placement
from kubus.diagnosis.services import (
    closed_ports,
    diagnose_service,
    ingress_backends,
    is_headless,
    selected_pods,
    undeclared_port_name,
)
from kubus.diagnosis.traffic import TrafficCheck, describe_call
from kubus.diagnosis.workloads import current_owner, protects
from kubus.runtime.objects import ReadOnlyObject
from kubus.verdict import counted

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, Service
    from kubus.api_types.networking_v1 import Ingress

MAX_NOTED_PODS = 3
MAX_NOTES = 4
SIMULATED = "its containers are only simulated, so nothing is known about the application"


def diagnose_with_notes(found: ReadOnlyObject, facts: Facts) -> Diagnosis:
    diagnosis = diagnose(found, facts)
    if not diagnosis.is_working or addon_of(found):
        return diagnosis
    pods = [pod for pod in _pods_behind(found, facts) if not is_actor_pod(pod)]
    ready = sorted(filter(is_ready, filter(is_active, pods)), key=restarts_of, reverse=True)[:MAX_NOTED_PODS]
    symptoms = [each for of_pod in facts.map(_pod_symptoms, ready) for each in of_pod]
    symptoms += [each for each in _object_symptoms(found, pods, facts) if each and not each.is_working]
    if any(map(is_simulated, pods)):
        symptoms.append(progressing(found, SIMULATED))
    notes = {note.text: note for note in map(_as_note, symptoms)}  # replicas have the same symptoms
    log = symptoms[0].log if symptoms else None
    logs = (main_log(pod) for pod in ready or pods if not is_simulated(pod) and phase(pod) in ("Running", "Succeeded"))
    return dataclasses.replace(diagnosis, notes=tuple(notes.values())[:MAX_NOTES], log=log or next(logs, None))


def _as_note(symptom: Diagnosis) -> Cause:
    own, *deeper = symptom.causes
    return Cause(own.subject, joined(own.text, *deeper[-1:]))


def _pods_behind(found: ReadOnlyObject, facts: Facts) -> list[Pod]:
    match type_of(found):
        case ("v1", "Service"):
            return selected_pods(cast("Service", found), facts)
        case ("networking.k8s.io/v1", "Ingress"):
            services = (
                facts.get(SERVICES, each["name"], namespace_of(found))
                for each in ingress_backends(cast("Ingress", found))
            )
            return [pod for service in services if service for pod in selected_pods(service, facts)]
        case ("batch/v1", "CronJob"):
            return [pod for job in facts.owned(found, JOBS)[:1] for pod in pods_of(job, facts)]
    return pods_of(found, facts)


def _pod_symptoms(pod: Pod, facts: Facts) -> list[Diagnosis]:
    checks, traffic = container_checks(pod, facts), TrafficCheck(Run(pod, created_s(pod)), facts)
    symptoms = [each for check in checks for each in check.find_symptoms()]
    texts = [traffic.describe_drops()]
    if not texts[0]:
        if service := traffic.find_broken_service():
            symptoms.append(dataclasses.replace(progressing(pod, describe_call(service)), log=service.log))
        else:
            texts += traffic.describe_unreachable()
    texts.append(traffic.describe_incoming_drops())
    since_s = max(
        seconds_of((condition_of(pod, "Ready") or {}).get("lastTransitionTime")) + TIMESTAMP_RESOLUTION_S,
        facts.now_s - RECENT_S,
    )
    texts += [
        each.message
        for each in report_of(pod, facts).notices
        if each.is_warning and each.at_s > since_s and each.reason != "Unhealthy"
    ]
    if resize := condition_of(pod, "PodResizePending"):
        texts.append(joined("its resize is pending", resize.get("reason"), resize.get("message")))
    symptoms += [progressing(pod, text) for text in texts if text]
    for check in (each for each in checks if each.started_at):
        symptoms += map(check.report, _outdated_copies(check))
        if (controller_of(pod) or {}).get("kind") == "Job" and facts.is_overdue(pod):
            symptoms += filter(None, [check.report_long_run()])
    return symptoms


def _outdated_copies(check: ContainerCheck) -> Iterator[str]:
    """The kubelet updates neither variables nor subPath mounts in a running container."""
    uses = [("variables", *each) for each in environment_references(check.spec)]
    mounted = {mount["name"] for mount in check.spec.get("volumeMounts") or () if mount.get("subPath")}
    for volume in (each for each in check.pod["spec"].get("volumes") or () if each["name"] in mounted):
        uses += [
            ("subPath mount", "ConfigMap", volume.get("configMap")),
            ("subPath mount", "Secret", volume.get("secret")),
        ]
    for use, kind, reference in uses:
        source = check.facts.get(f"{kind.lower()}s", name_in(reference), namespace_of(check.pod))
        if source and changed_s(source) > seconds_of(check.started_at):
            yield f"started before {subject_of(source)} was changed, and only a restart updates its {use}"


def _object_symptoms(found: ReadOnlyObject, pods: Sequence[Pod], facts: Facts) -> Iterator[Diagnosis | None]:
    if type_of(found) == ("v1", "Node"):
        yield from _blocked_drains(facts.select(PODS, fields=f"spec.nodeName={key_of(found)}"), facts)
    elif type_of(found) == ("v1", "Service"):
        yield from _service_symptoms(cast("Service", found), pods, facts)
    elif type_of(found) == ("batch/v1", "Job") and not has_true_condition(found, "Complete"):
        yield examine_pods(pods, facts)[1] or creation_failure(found, facts)
    elif type_of(found) in WORKLOAD_RESOURCES:
        yield from _workload_symptoms(found, facts)
    if pods and type_of(found) in (*WORKLOAD_RESOURCES, ("v1", "Pod")):
        for service in facts.beside(found, SERVICES):
            selector = service["spec"].get("selector")
            if selector and (selector.items() <= pod_labels(found).items() or key_of(service) == key_of(found)):
                yield diagnose_service(service, facts)
        yield from _blocked_drains(pods[:MAX_EXPLAINED_PODS], facts)


def _service_symptoms(service: Service, pods: Sequence[Pod], facts: Facts) -> Iterator[Diagnosis | None]:
    spec = service["spec"]
    if pods and (mismatch := undeclared_port_name(spec.get("ports") or (), pods)):
        yield progressing(service, mismatch)
    for port in spec.get("ports") or ():
        yield closed_ports(service, [port], facts)
        if is_headless(service) and isinstance(target := port.get("targetPort"), int) and target != port["port"]:
            yield progressing(service, f"it is headless, so it does not translate port {port['port']} to {target}")
    yield examine_pods(pods, facts)[1]
    samples = representatives(pods)[:MAX_NOTED_PODS]
    if len(owners := {subject_of(top_owner(dict(pod), facts)) for pod in samples if controller_of(pod)}) > 1:
        yield progressing(service, f"its selector matches the Pods of {listed(sorted(owners))}")
    if samples and (policies := applied_policies(samples[0], "ingress", facts)):
        yield progressing(
            service, f"NetworkPolicy {listed(map(key_of, policies))} {describe_allowed(policies, 'ingress')}"
        )
    for policy in ("internalTrafficPolicy", "externalTrafficPolicy"):
        if spec.get(policy) == "Local" and (others := _nodes_without(pods, facts)):
            yield progressing(service, f"its {policy} Local drops traffic on {others}, where it has no Pod")


def _nodes_without(pods: Sequence[Pod], facts: Facts) -> str:
    used = {pod["spec"].get("nodeName") for pod in pods}
    return listed(name for name in map(key_of, facts.select(NODES)) if name not in used)


def _workload_symptoms(workload: ReadOnlyObject, facts: Facts) -> Iterator[Diagnosis]:
    spec, status, owner = workload["spec"], status_of(workload), current_owner(workload, facts)
    yield from (explain_loss(event, owner, facts) for event in lost_pods(owner, facts)[-1:])
    for autoscaler in facts.beside(workload, AUTOSCALERS):
        target = autoscaler["spec"]["scaleTargetRef"]
        if (target["kind"], target["name"]) == (workload["kind"], workload["metadata"]["name"]):
            yield diagnose(autoscaler, facts)
    if status.get("desiredNumberScheduled") and (others := _nodes_without(pods_of(workload, facts), facts)):
        placement = describe_placement(spec["template"]["spec"], facts, DAEMON_SET_RULES)
        yield progressing(workload, joined(f"it has no Pod on {others}", placement))
    partition = ((spec.get("updateStrategy") or {}).get("rollingUpdate") or {}).get("partition")
    if partition and (old := status.get("replicas", 0) - status.get("updatedReplicas", 0)):
        yield progressing(workload, f"its partition {partition} keeps {counted(old, 'Pod')} at an earlier revision")
    if (name := spec.get("serviceName")) and not facts.get(SERVICES, name, namespace_of(workload)):
        yield progressing(workload, f"its Pods have no DNS names, because its serviceName {name} does not exist")


def _blocked_drains(pods: Sequence[Pod], facts: Facts) -> Iterator[Diagnosis]:
    for pod in filter(is_active, pods):
        if (node := facts.get(NODES, pod["spec"].get("nodeName", ""))) and node["spec"].get("unschedulable"):
            for budget in facts.beside(pod, BUDGETS):
                if protects(budget, pod) and not status_of(budget).get("disruptionsAllowed"):
                    yield progressing(
                        budget, f"it blocks the drain of {key_of(node)}: {diagnose(budget, facts).causes[0].text}"
                    )
