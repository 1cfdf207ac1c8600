"""Which Pods belong to which workload."""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, cast

from kubus.api.meta import controller_of
from kubus.diagnosis.facts import Facts, created_s, namespace_of, owner_uids
from kubus.diagnosis.resources import PODS, REPLICA_SETS
from kubus.runtime.objects import Object, ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

WORKLOAD_RESOURCES = {
    ("apps/v1", "Deployment"): "deployments.apps",
    ("apps/v1", "StatefulSet"): "statefulsets.apps",
    ("apps/v1", "DaemonSet"): "daemonsets.apps",
    ("apps/v1", "ReplicaSet"): "replicasets.apps",
    ("v1", "ReplicationController"): "replicationcontrollers",
}
POD_OWNERS = WORKLOAD_RESOURCES | {("batch/v1", "Job"): "jobs.batch"}


def type_of(found: ReadOnlyObject) -> tuple[str, str]:
    return found.get("apiVersion", ""), found.get("kind", "")


def pods_of(found: ReadOnlyObject, facts: Facts) -> list[Pod]:
    """Return a Pod itself, or the Pods of a workload or Job. Other kinds have none."""
    if type_of(found) not in POD_OWNERS:
        return [cast("Pod", found)] if type_of(found) == ("v1", "Pod") else []
    owners: Sequence[ReadOnlyObject] = facts.owned(found, REPLICA_SETS) if found["kind"] == "Deployment" else [found]
    return [pod for owner in owners for pod in facts.owned(owner, PODS)]


def top_owner(found: Object, facts: Facts) -> Object:
    """Return the workload or Job that controls a Pod, or else the Pod."""
    for _ in ("ReplicaSet", "Deployment"):
        if (owner := controller_of(found)) and (resource := POD_OWNERS.get((owner["apiVersion"], owner["kind"]))):
            found = facts.get(resource, owner["name"], namespace_of(found)) or found
    return found


def without_dependents(objects: Sequence[Object]) -> list[Object]:
    """Leave out the objects for which an owner speaks, such as the failed first Pod of a Job that has succeeded."""
    uids = {each["metadata"]["uid"] for each in objects if type_of(each) in POD_OWNERS}
    return [each for each in objects if uids.isdisjoint(owner_uids(each))]


def pod_labels(found: ReadOnlyObject) -> dict[str, str]:
    """Return the labels of a Pod, or those that a workload gives its Pods."""
    return (found["spec"].get("template", found).get("metadata") or {}).get("labels") or {}


def template_key(pod: Pod) -> tuple[str, str]:
    """Return a value that is equal for the replicas of one revision of a workload."""
    owner = controller_of(pod) or pod["metadata"]
    return owner["uid"], pod_labels(pod).get("controller-revision-hash", "")


def representatives(pods: Iterable[Pod]) -> list[Pod]:
    """Return the oldest Pod of each template."""
    return list({template_key(pod): pod for pod in sorted(pods, key=created_s, reverse=True)}.values())
