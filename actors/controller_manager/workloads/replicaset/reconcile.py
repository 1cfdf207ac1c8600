"""Computes the actions for a ReplicaSet or ReplicationController from its current Pods.

Missing Pods are created in slow-start batches, and surplus Pods are deleted in ranking order. The status reflects the
Pods observed before these writes. The resulting watch events trigger another reconcile with the new count.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from math import floor, log2
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Batch,
    Failure,
    RequeueAfter,
    create_pod,
    delete_pod,
    update_status_if_changed,
)
from kubus.actors.controller_manager.objects.conditions import (
    remove_condition,
    set_condition,
    set_or_remove_fields,
)
from kubus.actors.controller_manager.objects.pods import (
    max_container_restarts,
    ready_since,
    seconds_until_next_available,
)
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api import features
from kubus.api.meta import deep_copy, get_condition, is_terminating, owner_reference
from kubus.api.names import DNS_SUBDOMAIN_MAX
from kubus.api.objects.pods import available_at, is_active, is_ready, is_terminal, phase
from kubus.api.objects.rollout import replicas_of

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import DaemonSet, ReplicaSet, ReplicaSetStatus, StatefulSet
    from kubus.api_types.batch_v1 import Job
    from kubus.api_types.core_v1 import Pod, PodTemplateSpec, ReplicationController
    from kubus.api_types.meta_v1 import ObjectMeta

    ReplicaOwner = ReplicaSet | ReplicationController

FAILURE_REASONS = {"create": "FailedCreate", "delete": "FailedDelete"}


def observed_status(owner: ReplicaOwner, pods: Sequence[Pod], failure: Failure | None, now: float) -> ReplicaSetStatus:
    """Return the status for these Pods. `failure` is the error from the last attempt to create or delete Pods.

    A ReplicationController's status has the same fields as a ReplicaSet's, except for `terminatingReplicas`.
    """
    spec = owner["spec"]
    active = [pod for pod in pods if is_active(pod)]
    wanted_labels = ((spec.get("template") or {}).get("metadata") or {}).get("labels") or {}
    min_ready_s = spec.get("minReadySeconds") or 0
    status: ReplicaSetStatus = deep_copy(owner.get("status") or {})
    status["replicas"] = len(active)
    counters: ReplicaSetStatus = {
        "fullyLabeledReplicas": sum(_has_labels(pod, wanted_labels) for pod in active),
        "readyReplicas": sum(is_ready(pod) for pod in active),
        "availableReplicas": sum(available_at(pod, min_ready_s) <= now for pod in active),
    }
    status.pop("terminatingReplicas", None)
    if owner.get("kind") != "ReplicationController" and features.enabled("DeploymentReplicaSetTerminatingReplicas"):
        status["terminatingReplicas"] = sum(is_terminating(pod) and not is_terminal(pod) for pod in pods)
    set_or_remove_fields(status, counters)
    status["observedGeneration"] = owner["metadata"].get("generation", 0)
    _set_replica_failure_condition(status, spec.get("replicas") or 0, len(active), failure, now)
    return status


def _has_labels(pod: Pod, wanted: dict[str, str]) -> bool:
    return wanted.items() <= (pod["metadata"].get("labels") or {}).items()


def _set_replica_failure_condition(
    status: ReplicaSetStatus, wanted: int, active: int, failure: Failure | None, now: float
) -> None:
    if failure is None or failure.verb not in FAILURE_REASONS or active == wanted:
        remove_condition(status, "ReplicaFailure")
    elif get_condition(status.get("conditions"), "ReplicaFailure") is None:
        # Keep the first error. Each error names a different Pod, so updating it would requeue the key immediately.
        message = f"unable to delete pods: {failure.message}" if failure.verb == "delete" else failure.message
        set_condition(status, "ReplicaFailure", "True", FAILURE_REASONS[failure.verb], message, now)


DELETION_COST_ANNOTATION = "controller.kubernetes.io/pod-deletion-cost"
_PHASE_RANK = {"Pending": 0, "Unknown": 1, "Running": 2}


def rank_for_deletion(pods: Iterable[Pod], related: Iterable[Pod], now: float) -> list[Pod]:
    """Return the Pods in the order in which they should be deleted, which matches Kubernetes.

    `related` has the Pods of all ReplicaSets with the same owner. Nodes that run more of them lose Pods first. Ties are
    broken by UID and name, so the same state always selects the same Pods.
    """
    pods_on_node = Counter(node for pod in related if is_active(pod) and (node := pod["spec"].get("nodeName")))
    return sorted(pods, key=lambda pod: _deletion_sort_key(pod, pods_on_node, now))


def _deletion_sort_key(pod: Pod, pods_on_node: Counter[str], now: float) -> tuple[int | str, ...]:
    node = pod["spec"].get("nodeName") or ""
    since = ready_since(pod)
    created = to_epoch_seconds(pod["metadata"].get("creationTimestamp"))
    return (
        bool(node),  # unassigned before assigned
        _PHASE_RANK.get(phase(pod), 2),  # pending, unknown, running
        is_ready(pod),  # not ready before ready
        deletion_cost(pod),  # lower deletion cost first
        -pods_on_node[node],  # Nodes with more related Pods first
        _age_rank(since, now),  # ready for a shorter time before ready for longer
        -max_container_restarts(pod),  # more restarts before fewer
        _age_rank(created, now),  # newer before older
        pod["metadata"].get("uid", ""),  # deterministic tie-breaker
        pod["metadata"]["name"],
    )


def _age_rank(since: float, now: float) -> int:
    """Return a Pod's age rounded on a logarithmic scale, so that Pods of similar age rank equally for deletion."""
    if since == 0.0:
        return -1
    return floor(log2(max(now - since, 0.0) + 1.0))


def deletion_cost(pod: Pod) -> int:
    """Return the pod-deletion-cost annotation, or 0 if it is missing or not a 32-bit integer."""
    text = (pod["metadata"].get("annotations") or {}).get(DELETION_COST_ANNOTATION, "0")
    try:
        cost = int(text)
    except ValueError:
        return 0
    return cost if -(2**31) <= cost < 2**31 else 0


REPLICA_SETS = "replicasets.apps"
REPLICATION_CONTROLLERS = "replicationcontrollers"

# Maximum Pod creations or deletions per reconcile, as in Kubernetes.
BURST_REPLICAS = 500


def reconcile(
    resource: str, owner: ReplicaOwner, pods: Sequence[Pod], related: Sequence[Pod], failure: Failure | None, now: float
) -> list[Action]:
    """Return the actions that bring `owner` to its desired replica count.

    resource  REPLICA_SETS or REPLICATION_CONTROLLERS
    pods      the owned Pods, including finished and terminating ones
    related   the Pods of all ReplicaSets with the same owner, used to spread deletions
    failure   the error from the previous reconcile, for the ReplicaFailure condition
    """
    actions: list[Action] = []
    active = [pod for pod in pods if is_active(pod)]
    if not is_terminating(owner):
        actions += scale_replicas(owner, active, related, now)
    actions += update_status_if_changed(resource, owner, observed_status(owner, pods, failure, now))
    wait_s = seconds_until_next_available(owner, filter(is_active, pods), now)
    if wait_s is not None:
        actions.append(RequeueAfter(wait_s))
    return actions


def scale_replicas(owner: ReplicaOwner, active: Sequence[Pod], related: Sequence[Pod], now: float) -> list[Action]:
    """Return the batch of creations or deletions that brings the active Pods closer to spec.replicas."""
    missing = replicas_of(owner) - len(active)
    if missing > 0:
        creation = create_pod(owner, pod_from_template(owner, owner["spec"]["template"]))  # the executor names each Pod
        return [Batch((creation,) * min(missing, BURST_REPLICAS), slow_start=True, tolerant=True)]
    if missing < 0:
        surplus = rank_for_deletion(active, related, now)[: min(-missing, BURST_REPLICAS)]
        return [Batch(tuple(delete_pod(owner, pod) for pod in surplus), tolerant=True)]
    return []


def pod_from_template(owner: ReplicaOwner | StatefulSet | DaemonSet | Job, template: PodTemplateSpec) -> Pod:
    """Return a new Pod from a template, owned by `owner` and with `generateName` set.

    The Pod shares nested values with the template to avoid thousands of copies, so callers must not modify them.
    """
    metadata = template.get("metadata") or {}
    pod_metadata: ObjectMeta = {
        "generateName": f"{owner['metadata']['name']}-"[:DNS_SUBDOMAIN_MAX],
        "namespace": owner["metadata"]["namespace"],
        "ownerReferences": [owner_reference(owner)],
    }
    if labels := metadata.get("labels"):
        pod_metadata["labels"] = labels
    if annotations := metadata.get("annotations"):
        pod_metadata["annotations"] = annotations
    if finalizers := metadata.get("finalizers"):
        pod_metadata["finalizers"] = finalizers
    return {"apiVersion": "v1", "kind": "Pod", "metadata": pod_metadata, "spec": {**template["spec"]}}
