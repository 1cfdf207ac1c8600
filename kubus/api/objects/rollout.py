"""Check whether a workload, such as a Deployment, StatefulSet or DaemonSet, has finished its rollout.

The rules are those of `kubectl rollout status`, with three additions. Replicas must be available, so `minReadySeconds`
also counts for a StatefulSet. A scale-down must be complete. With the strategy OnDelete, which kubectl rejects, every
Pod must have been replaced.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import Deployment, DeploymentStatus, ReplicaSet, StatefulSet
    from kubus.api_types.core_v1 import ReplicationController
    from kubus.runtime.objects import Object, ReadOnlyObject


def replicas_of(workload: Deployment | ReplicaSet | ReplicationController | StatefulSet | Object) -> int:
    """Return a workload's `spec.replicas`, which defaults to 1."""
    replicas = workload["spec"].get("replicas")
    return 1 if replicas is None else replicas


def is_deployment_complete(deployment: Deployment | Object, status: DeploymentStatus | Object) -> bool:
    """Return whether, by `status`, all replicas are updated and available and no old Pods remain."""
    counts = (status.get("replicas", 0), status.get("updatedReplicas", 0), status.get("availableReplicas", 0))
    return _is_observed(deployment, status) and set(counts) == {replicas_of(deployment)}


def is_rolled_out(found: Object) -> bool:
    """Return whether a workload of any kind runs all the Pods that its spec asks for."""
    status = found.get("status") or {}
    if not _is_observed(found, status):
        return False
    if "desiredNumberScheduled" in status:  # only DaemonSets have this field
        return bool(
            min(status.get("updatedNumberScheduled", 0), status.get("numberAvailable", 0))
            >= status["desiredNumberScheduled"]
        )
    replicas = replicas_of(found)
    if not status.get("replicas", 0) == status.get("availableReplicas", 0) == replicas:
        return False
    if found.get("kind") in ("ReplicaSet", "ReplicationController"):  # they never update their Pods
        return True
    partition = ((found["spec"].get("updateStrategy") or {}).get("rollingUpdate") or {}).get("partition") or 0
    return bool(status.get("updatedReplicas", 0) >= replicas - partition)


def _is_observed(workload: ReadOnlyObject, status: ReadOnlyObject) -> bool:
    return bool(status.get("observedGeneration", 0) >= workload["metadata"].get("generation", 0))
