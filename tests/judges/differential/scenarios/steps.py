"""The steps of a scenario, as JSON data.

Each scenario runs in its own namespace. `$ID` in any string stands for the name of that namespace, and the name of a
cluster-scoped object must begin with `$ID-`. `uid_of` returns a placeholder for the UID of an object. A step whose
target does not exist is skipped, so every subsequence of a scenario is a scenario too.
"""

import copy
from typing import Any, NamedTuple

Object = dict[str, Any]
Step = dict[str, Any]
Target = str | dict[str, Any]  # a name, or the result of `pick`

SCENARIO_LABEL = "scenario"
EXACT_PLACEMENT = {"placement": "exact"}  # Pod labels: the scheduler has no tie to break, so nodeName is compared
INTERCHANGEABLE = "interchangeable"  # Node label: the Node is identified by its content and Pods, not by its name


class Resource(NamedTuple):
    api_version: str
    plural: str
    namespaced: bool = True

    def path(self, namespace: str = "", name: str = "", subresource: str = "") -> str:
        root = "/apis" if "/" in self.api_version else "/api"
        scope = f"namespaces/{namespace}" if self.namespaced and namespace else ""
        return "/".join(filter(None, [root, self.api_version, scope, self.plural, name, subresource]))


# The kinds that are watched and compared. After a scenario, its objects are deleted in this order.
RESOURCES = {
    "HorizontalPodAutoscaler": Resource("autoscaling/v2", "horizontalpodautoscalers"),
    "PodDisruptionBudget": Resource("policy/v1", "poddisruptionbudgets"),
    "ResourceQuota": Resource("v1", "resourcequotas"),
    "LimitRange": Resource("v1", "limitranges"),
    "Service": Resource("v1", "services"),
    "Endpoints": Resource("v1", "endpoints"),
    "EndpointSlice": Resource("discovery.k8s.io/v1", "endpointslices"),
    "CronJob": Resource("batch/v1", "cronjobs"),
    "Job": Resource("batch/v1", "jobs"),
    "Deployment": Resource("apps/v1", "deployments"),
    "ReplicaSet": Resource("apps/v1", "replicasets"),
    "ReplicationController": Resource("v1", "replicationcontrollers"),
    "StatefulSet": Resource("apps/v1", "statefulsets"),
    "DaemonSet": Resource("apps/v1", "daemonsets"),
    "ControllerRevision": Resource("apps/v1", "controllerrevisions"),
    "Pod": Resource("v1", "pods"),
    "ResourceClaim": Resource("resource.k8s.io/v1", "resourceclaims"),
    "Secret": Resource("v1", "secrets"),
    "ConfigMap": Resource("v1", "configmaps"),
    "PersistentVolumeClaim": Resource("v1", "persistentvolumeclaims"),
    "PersistentVolume": Resource("v1", "persistentvolumes", False),
    "StorageClass": Resource("storage.k8s.io/v1", "storageclasses", False),
    "CSIStorageCapacity": Resource("storage.k8s.io/v1", "csistoragecapacities"),
    "CSIDriver": Resource("storage.k8s.io/v1", "csidrivers", False),
    "CSINode": Resource("storage.k8s.io/v1", "csinodes", False),
    "PriorityClass": Resource("scheduling.k8s.io/v1", "priorityclasses", False),
    "ClusterRole": Resource("rbac.authorization.k8s.io/v1", "clusterroles", False),
    "Node": Resource("v1", "nodes", False),
}


def create(obj: Object) -> Step:
    """Create an object. Its Pods are confined to the Nodes of the scenario, and `apiVersion` may be left out."""
    obj = {"apiVersion": RESOURCES[obj["kind"]].api_version, **copy.deepcopy(obj)}
    spec = obj.get("spec") or {}
    for field in ("jobTemplate", "template"):
        if field in spec:
            spec = spec[field]["spec"]
    if "containers" in spec:
        spec["nodeSelector"] = {SCENARIO_LABEL: "$ID", **(spec.get("nodeSelector") or {})}
    return {"do": "create", "kind": obj["kind"], "object": obj}


def patch(kind: str, target: Target, merge_patch: Object, subresource: str = "") -> Step:
    return {"do": "patch", "kind": kind, "target": target, "patch": merge_patch, "subresource": subresource}


def delete(kind: str, target: Target, propagation: str | None = None, grace: int | None = None) -> Step:
    options = {"propagationPolicy": propagation, "gracePeriodSeconds": grace}
    return {"do": "delete", "kind": kind, "target": target, "options": without_none(options)}


def evict(target: Target) -> Step:
    return {"do": "evict", "kind": "Pod", "target": target}


def roll_back(kind: str, target: Target, revision: int = 0) -> Step:
    """Run `kubectl rollout undo`, by default to the previous revision."""
    return {"do": "roll-back", "kind": kind, "target": target, "revision": revision}


def pick(labels: dict[str, str] | None = None, index: int | None = 0, where: Object | None = None) -> Target:
    """Select one of the objects with these labels, or all if `index` is None. The index wraps around.

    Objects are ordered by their content, so that both clusters select corresponding objects despite random names.
    `where` also requires values in the spec or status, as in `{"spec.nodeName": None}`.
    """
    return {"labels": labels or {}, "index": index, "where": where or {}}


def uid_of(kind: str, name: str) -> str:
    """Return a placeholder for the UID that the object has or last had. An unknown object gets an unused UID."""
    return f"$UID({kind}/{name})"


def node(
    name: str,
    labels: dict[str, str] | None = None,
    taints: list[Object] | None = None,
    allocatable: dict[str, str] | None = None,
) -> Step:
    """Create a Ready Node that has no kubelet. `$ID-` is put before a name that lacks it."""
    name = name if name.startswith("$ID") else f"$ID-{name}"
    resources = {"cpu": "4", "memory": "8Gi", "pods": "110", **(allocatable or {})}
    labels = {SCENARIO_LABEL: "$ID", "kubernetes.io/hostname": name, **(labels or {})}
    ready = {"type": "Ready", "status": "True"}
    return create(
        {
            "kind": "Node",
            "metadata": {"name": name, "labels": labels},
            "spec": {"taints": taints} if taints else {},
            "status": {"capacity": resources, "allocatable": resources, "conditions": [ready]},
        }
    )


def kubelet(
    state: str, target: Target | None = None, *, exit_code: int = 1, restarts: int = 0, age_s: int = 7200
) -> Step:
    """Report a state for bound Pods, by default for all, as their kubelet would.

    The states are "ready", "unready", "succeeded", "failed" and "gone", which ends the termination of a Pod. The
    change is dated `age_s` seconds back. By default, minReadySeconds and the backoff of a Job have therefore passed.
    """
    details = {"state": state, "exit_code": exit_code, "restarts": restarts, "age_s": age_s}
    return {"do": "kubelet", "kind": "Pod", "target": target or pick(index=None), **details}


def wait(seconds: float) -> Step:
    """Let a timer of the control plane expire."""
    return {"do": "wait", "seconds": seconds}


def uncompared(step: Step) -> Step:
    """Return the step without the comparison after it, for a state in which Kubernetes is known to be wrong."""
    return step | {"compare": False}


def without_none(fields: Object) -> Object:
    return {name: value for name, value in fields.items() if value is not None}
