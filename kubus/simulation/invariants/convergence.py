"""Lists the differences between the stored objects and their specs. After faults end, the list must become empty.

Statuses are compared with the Pods that exist, so a controller cannot pass by merely reporting success. A spec that
cannot be met, such as a Pod that fits no node, stays in the list with its reason.
"""

from collections import Counter
from collections.abc import Callable, Iterator

from kubus.api.meta import Object, get_condition
from kubus.simulation.invariants.allocations import pod_ips
from kubus.simulation.invariants.disruptions import desired_healthy, selected_by
from kubus.simulation.invariants.fields import (
    annotations_of,
    claim_names,
    finalizers_of,
    has_condition,
    is_active,
    is_healthy,
    is_terminal,
    labels_of,
    node_of,
    owner_uids,
    phase_of,
    replicas_of,
    status_count,
    status_of,
)
from kubus.simulation.invariants.history import History, Record
from kubus.simulation.invariants.jobs import TRACKING_FINALIZER, is_managed_externally
from kubus.simulation.invariants.pods import describe_overcommitment
from kubus.simulation.invariants.stateful_sets import ordinals_of, revision_of, updated_ordinals


def list_unconverged(history: History) -> list[str]:
    records = [record for record in history.by_key.values() if record.new is not None]
    lines = [f"{record} {difference}" for record in records for difference in _differences(history, record)]
    addresses = Counter(address for pod in history.stored("pods") for address in pod_ips(history, pod.last))
    return lines + [f"{count} Pods have the IP {address}" for address, count in addresses.items() if count > 1]


def _differences(history: History, record: Record) -> Iterator[str]:
    if history.is_namespace_deleted(record) and history.get("namespaces", record.namespace) is None:
        return  # Kubernetes also leaves an object behind whose creation commits after its Namespace was emptied
    if not record.is_live:
        yield f"is still terminating (finalizers: {', '.join(finalizers_of(record.last)) or 'none'})"
        return
    for uid in owner_uids(record.last):
        if (owner := history.by_uid.get(uid)) and owner.new is None:
            yield f"still refers to its removed owner {owner}"
    if compare := _COMPARISONS.get(record.resource):
        yield from compare(history, record)


def _compare_status(record: Record, **expected: int) -> Iterator[str]:
    for name, count in expected.items():
        if status_count(record.last, name) != count:
            yield f"has status.{name} {status_count(record.last, name)} instead of {count}"


def _compare_observed_status(record: Record, **expected: int) -> Iterator[str]:
    return _compare_status(record, observedGeneration=record.last["metadata"].get("generation", 0), **expected)


def _active_pods(history: History, owner: Record) -> list[Object]:
    return [pod.last for pod in history.owned(owner, "pods") if is_active(pod.last)]


def _has_template(pod: Object, owner: Record) -> bool:
    """Compare the metadata of a Pod or a template with the owner's template. Admission can change a Pod's spec."""
    template = {"metadata": {}} | owner.last["spec"]["template"]
    return all(part(template).items() <= part(pod).items() for part in (labels_of, annotations_of))


def _compare_node(history: History, node: Record) -> Iterator[str]:
    spec = node.last.get("spec") or {}
    if not has_condition(node.last, "Ready"):
        yield "is not Ready"
        return
    outdated = ["not-ready", "unreachable", *([] if spec.get("unschedulable") else ["unschedulable"])]
    for taint in spec.get("taints") or ():
        if taint["key"] in (f"node.kubernetes.io/{name}" for name in outdated):
            yield f"still has the taint {taint['key']}"
    if not spec.get("podCIDRs"):
        yield "has no Pod CIDR"
    if excess := describe_overcommitment(history, node.name, lambda pod: True):
        yield excess


def _compare_pod(history: History, record: Record) -> Iterator[str]:
    pod = record.last
    if is_terminal(pod):
        if TRACKING_FINALIZER in finalizers_of(pod):
            yield "has finished, but still has the Job controller's finalizer"
    elif not node_of(pod):
        if not pod["spec"].get("schedulingGates"):
            scheduled = get_condition(status_of(pod).get("conditions"), "PodScheduled") or {}
            yield f"is not scheduled: {scheduled.get('message', 'no scheduler has reported a reason')}"
    elif history.get("nodes", node_of(pod)) is None:
        yield f"is bound to the missing node {node_of(pod)}"
    elif not is_healthy(pod):
        yield f"is {phase_of(pod)} and not Ready on node {node_of(pod)}"


def _compare_replica_set(history: History, replica_set: Record) -> Iterator[str]:
    count, active = replicas_of(replica_set.last), len(_active_pods(history, replica_set))
    if active != count:
        yield f"has {active} Pods instead of {count}"
    yield from _compare_observed_status(replica_set, replicas=count, readyReplicas=count, availableReplicas=count)


def _compare_deployment(history: History, deployment: Record) -> Iterator[str]:
    count, spec = replicas_of(deployment.last), deployment.last["spec"]
    if spec.get("paused"):
        yield from _compare_observed_status(deployment)
        return
    active = [entry for entry in history.owned(deployment, "apps/replicasets") if replicas_of(entry.last)]
    sizes = [replicas_of(replica_set.last) for replica_set in active]
    if sizes != ([count] if count else []):
        yield f"has ReplicaSets of the sizes {sizes} for {count} replicas"
    for replica_set in active:
        template = replica_set.last["spec"]["template"]
        if template["spec"] != spec["template"]["spec"] or not _has_template(template, deployment):
            yield f"still uses the outdated {replica_set}"
    yield from _compare_observed_status(deployment, replicas=count, updatedReplicas=count, availableReplicas=count)


def _compare_stateful_set(history: History, record: Record) -> Iterator[str]:
    pods = {pod["metadata"]["name"]: pod for pod in _active_pods(history, record)}
    count = replicas_of(record.last)
    if len(pods) != count or any(f"{record.name}-{ordinal}" not in pods for ordinal in ordinals_of(record.last)):
        yield f"has the Pods {sorted(pods)} for {count} replicas"
        return
    for ordinal in updated_ordinals(record.last):
        pod = pods[f"{record.name}-{ordinal}"]
        if revision_of(pod) != status_of(record.last).get("updateRevision") or not _has_template(pod, record):
            yield f"has not updated ordinal {ordinal}"
    yield from _compare_observed_status(record, replicas=count, readyReplicas=count, availableReplicas=count)


def _compare_daemon_set(history: History, record: Record) -> Iterator[str]:
    """Where affinity or taints decide whether a node gets a Pod, only the controller's own count is compared."""
    pods, spec = _active_pods(history, record), record.last["spec"]["template"]["spec"]
    pods_by_node = Counter(map(node_of, pods))
    for node in history.stored("nodes"):
        is_selected = (spec.get("nodeSelector") or {}).items() <= labels_of(node.last).items()
        is_optional = spec.get("affinity") or spec.get("nodeName") or node.last.get("spec", {}).get("taints")
        if pods_by_node[node.name] != is_selected and (pods_by_node[node.name] or not is_optional):
            yield f"has {pods_by_node[node.name]} Pods on node {node.name}"
    count = len(pods) - status_count(record.last, "numberMisscheduled")
    yield from _compare_observed_status(record, desiredNumberScheduled=count, numberAvailable=count)
    if (record.last["spec"].get("updateStrategy") or {}).get("type") != "OnDelete":
        yield from _compare_status(record, updatedNumberScheduled=count)
        yield from (f"has an outdated Pod on node {node_of(pod)}" for pod in pods if not _has_template(pod, record))


def _compare_job(history: History, job: Record) -> Iterator[str]:
    """A simulated container runs forever unless its Pod has a `run-seconds` annotation, and so does its Job.

    The controller ignores a finished Job, so a Pod whose creation commits late is left to run.
    """
    spec, pods = job.last["spec"], _active_pods(history, job)
    if is_managed_externally(job.last) or has_condition(job.last, "Complete") or has_condition(job.last, "Failed"):
        return
    parallelism = 0 if spec.get("suspend") else spec.get("parallelism", 1)
    annotations = annotations_of({"metadata": {}} | spec["template"])
    if parallelism and any(name.endswith("run-seconds") for name in annotations):
        yield "has not finished"
        return
    count = min(parallelism, spec.get("completions", parallelism) - status_count(job.last, "succeeded"))
    if len(pods) != max(count, 0):
        yield f"has {len(pods)} active Pods instead of {max(count, 0)}"
    yield from _compare_status(job, active=len(pods))


def _compare_service(history: History, service: Record) -> Iterator[str]:
    spec = service.last["spec"]
    if not spec.get("selector") or spec.get("type") == "ExternalName":
        return
    expected = {
        entry["ip"]
        for pod in history.stored("pods", service.namespace)
        if spec["selector"].items() <= labels_of(pod.last).items() and not is_terminal(pod.last)
        if is_healthy(pod.last) or spec.get("publishNotReadyAddresses")
        for entry in status_of(pod.last).get("podIPs") or ()
        if ("IPv6" if ":" in entry["ip"] else "IPv4") in spec["ipFamilies"]
    }
    published = {
        address
        for endpoint_slice in history.owned(service, "discovery.k8s.io/endpointslices")
        for endpoint in endpoint_slice.last.get("endpoints") or ()
        if endpoint["conditions"].get("ready")
        for address in endpoint["addresses"]
    }
    if published != expected:
        yield f"has the ready endpoints {sorted(published)} instead of {sorted(expected)}"


def _compare_budget(history: History, budget: Record) -> Iterator[str]:
    """A Pod whose eviction was granted and then failed stays in `disruptedPods` for two minutes."""
    pods = selected_by(budget.last, (pod.last for pod in history.stored("pods", budget.namespace)))
    disrupted = status_of(budget.last).get("disruptedPods") or {}
    healthy = sum(is_healthy(pod) and pod["metadata"]["name"] not in disrupted for pod in pods)
    allowed = max(0, healthy - desired_healthy(budget.last)) if status_count(budget.last, "expectedPods") else 0
    return _compare_observed_status(budget, currentHealthy=healthy, disruptionsAllowed=allowed)


def _compare_claim(history: History, claim: Record) -> Iterator[str]:
    """A claim without a Pod may be waiting for its first consumer."""
    if phase_of(claim.last) == "Bound":
        volume = history.get("persistentvolumes", claim.last["spec"]["volumeName"])
        if volume is None or (volume["spec"].get("claimRef") or {}).get("uid") != claim.uid:
            yield "is bound to a volume that is not bound to it"
    elif any(claim.name in claim_names(pod.last) for pod in history.stored("pods", claim.namespace)):
        yield f"is {phase_of(claim.last)}"


def _compare_volume(history: History, volume: Record) -> Iterator[str]:
    spec = volume.last["spec"]
    claim = history.by_uid.get((spec.get("claimRef") or {}).get("uid", ""))
    final_phase = "Released" if spec.get("persistentVolumeReclaimPolicy") == "Retain" else "Failed"
    if claim and claim.new is None and phase_of(volume.last) != final_phase:
        yield f"has not been reclaimed from the removed {claim}"


_COMPARISONS: dict[str, Callable[[History, Record], Iterator[str]]] = {
    "nodes": _compare_node,
    "pods": _compare_pod,
    "services": _compare_service,
    "persistentvolumeclaims": _compare_claim,
    "persistentvolumes": _compare_volume,
    "replicationcontrollers": _compare_replica_set,
    "apps/replicasets": _compare_replica_set,
    "apps/deployments": _compare_deployment,
    "apps/statefulsets": _compare_stateful_set,
    "apps/daemonsets": _compare_daemon_set,
    "batch/jobs": _compare_job,
    "policy/poddisruptionbudgets": _compare_budget,
}
