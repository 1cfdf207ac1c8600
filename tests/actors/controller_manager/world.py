"""An API server in memory: enough of it for controllers to converge against, and every change kept for late watches.

It keeps resourceVersion, uid, generation, status subresources, merge patches, preconditions, graceful deletion of Pods,
finalizers and propagation as Kubernetes defines them. `Faults` decide, from a seed, which requests go wrong and how.
"""

import random
from dataclasses import dataclass, field
from typing import Any

from kubus.actors.apiserver.resources.kinds.workloads.job_status import validate_status
from kubus.api import errors
from kubus.api.meta import deep_copy, key_of, rfc3339
from kubus.bus import DeadlineExceeded, Unavailable
from kubus.runtime.clock import ManualClock

Object = dict[str, Any]
Objects = list[Object]
Log = list[tuple[str, Object | None]]

KINDS = {
    "pods": ("v1", "Pod", True),
    "services": ("v1", "Service", True),
    "endpoints": ("v1", "Endpoints", True),
    "nodes": ("v1", "Node", False),
    "namespaces": ("v1", "Namespace", False),
    "configmaps": ("v1", "ConfigMap", True),
    "persistentvolumeclaims": ("v1", "PersistentVolumeClaim", True),
    "persistentvolumes": ("v1", "PersistentVolume", False),
    "storageclasses.storage.k8s.io": ("storage.k8s.io/v1", "StorageClass", False),
    "serviceaccounts": ("v1", "ServiceAccount", True),
    "replicationcontrollers": ("v1", "ReplicationController", True),
    "deployments.apps": ("apps/v1", "Deployment", True),
    "replicasets.apps": ("apps/v1", "ReplicaSet", True),
    "statefulsets.apps": ("apps/v1", "StatefulSet", True),
    "daemonsets.apps": ("apps/v1", "DaemonSet", True),
    "cronjobs.batch": ("batch/v1", "CronJob", True),
    "jobs.batch": ("batch/v1", "Job", True),
    "poddisruptionbudgets.policy": ("policy/v1", "PodDisruptionBudget", True),
    "horizontalpodautoscalers.autoscaling/v2": ("autoscaling/v2", "HorizontalPodAutoscaler", True),
    "controllerrevisions.apps": ("apps/v1", "ControllerRevision", True),
    "endpointslices.discovery.k8s.io": ("discovery.k8s.io/v1", "EndpointSlice", True),
    "secrets": ("v1", "Secret", True),
    "resourcequotas": ("v1", "ResourceQuota", True),
    "certificatesigningrequests.certificates.k8s.io": ("certificates.k8s.io/v1", "CertificateSigningRequest", False),
    "leases.coordination.k8s.io": ("coordination.k8s.io/v1", "Lease", True),
    "volumeattachments.storage.k8s.io": ("storage.k8s.io/v1", "VolumeAttachment", False),
    "csidrivers.storage.k8s.io": ("storage.k8s.io/v1", "CSIDriver", False),
    "volumeattributesclasses.storage.k8s.io": ("storage.k8s.io/v1", "VolumeAttributesClass", False),
    "resourceclaims.resource.k8s.io": ("resource.k8s.io/v1", "ResourceClaim", True),
    "resourceslices.resource.k8s.io": ("resource.k8s.io/v1", "ResourceSlice", False),
    "resourceclaimtemplates.resource.k8s.io": ("resource.k8s.io/v1", "ResourceClaimTemplate", True),
    "clusterroles.rbac.authorization.k8s.io": ("rbac.authorization.k8s.io/v1", "ClusterRole", False),
    "customresourcedefinitions.apiextensions.k8s.io": ("apiextensions.k8s.io/v1", "CustomResourceDefinition", False),
}
WITH_SCALE = ("deployments.apps", "replicasets.apps", "statefulsets.apps", "replicationcontrollers")
REVIEWS = "subjectaccessreviews.authorization.k8s.io"  # answered, not kept: everybody may do everything
VERBS = ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"]


class Crash(BaseException):
    """The controller manager's process dies here."""


@dataclass
class Faults:
    """The probabilities that a request conflicts, is lost, loses its response, or precedes a crash."""

    rng: random.Random
    conflict: float = 0.0
    lost_request: float = 0.0
    lost_answer: float = 0.0
    crash: float = 0.0

    def before(self) -> None:
        chance = self.rng.random()
        if chance < self.conflict:
            raise errors.conflict("any", "any")
        if chance < self.conflict + self.lost_request:
            raise Unavailable("no API server")
        if chance < self.conflict + self.lost_request + self.crash:
            raise Crash

    def after(self) -> None:
        chance = self.rng.random()
        if chance < self.lost_answer:
            raise DeadlineExceeded("no answer")
        if chance < self.lost_answer + self.crash:
            raise Crash


@dataclass
class World:
    clock: ManualClock
    faults: Faults
    objects: dict[str, dict[str, Object]] = field(default_factory=lambda: {resource: {} for resource in KINDS})
    log: dict[str, Log] = field(default_factory=lambda: {resource: [] for resource in KINDS})
    revision: int = 0
    writes: int = 0

    # What ApiClient offers.

    async def get(
        self, resource: str, name: str, namespace: str | None = None, subresource: str | None = None
    ) -> Object:
        found = deep_copy(self._found(known(resource), namespace, name))
        return scale_of(found) if subresource == "scale" else found

    async def list(self, resource: str, namespace: str | None = None, **selectors: Any) -> Object:
        found = [obj for obj in self.objects[resource].values() if obj["metadata"].get("namespace") == namespace]
        return {"items": deep_copy(found), "metadata": {"resourceVersion": str(self.revision)}}

    async def call(self, verb: str, path: str, query: str = "", *, accept: str = "") -> Any:
        """Discovery."""
        if path in ("/api", "/apis"):
            group_versions = sorted({one for one, _, _ in KINDS.values() if ("/" in one) == (path == "/apis")})
            return {"items": [self._discovered(*one.rpartition("/")[::2]) for one in group_versions]}
        version = path.removeprefix("/apis/").removeprefix("/api/")
        rows = [
            {"name": resource.partition(".")[0], "kind": kind, "namespaced": namespaced, "verbs": VERBS}
            for resource, (api_version, kind, namespaced) in KINDS.items()
            if api_version == version
        ]
        scales = [resource.partition(".")[0] for resource in WITH_SCALE if KINDS[resource][0] == version]
        return {"resources": rows + [{"name": f"{name}/scale", "kind": "Scale"} for name in scales]}

    def _discovered(self, group: str, version: str) -> Object:
        rows = [
            {"resource": resource.partition(".")[0], "responseKind": {"kind": kind}, "verbs": VERBS,
             "scope": "Namespaced" if namespaced else "Cluster"}
            for resource, (api_version, kind, namespaced) in KINDS.items()
            if api_version == f"{group}/{version}".lstrip("/")
        ]  # fmt: skip
        return {"metadata": {"name": group}, "versions": [{"version": version, "resources": rows}]}

    async def create(
        self,
        resource: str,
        obj: Object,
        namespace: str | None = None,
        *,
        subresource: str | None = None,
        name: str | None = None,
    ) -> Object:
        self.faults.before()
        if resource == REVIEWS:
            return {**obj, "status": {"allowed": True}}
        if subresource == "eviction":
            self.remove(resource, self._found(resource, namespace, name or ""))
            return obj
        made = self.put(resource, obj)
        self.faults.after()
        return deep_copy(made)

    async def update(self, resource: str, obj: Object, subresource: str | None = None) -> Object:
        self.faults.before()
        metadata, resource = obj["metadata"], known(resource)
        current = self._found(resource, metadata.get("namespace"), metadata["name"])
        self._check(resource, current, metadata)
        if subresource == "scale":
            obj = merged(current, {"spec": {"replicas": obj["spec"]["replicas"]}})
        made = self._merge(resource, current, deep_copy(obj), subresource)
        self.faults.after()
        return deep_copy(made)

    async def patch(
        self, resource: str, name: str, patch: Any, namespace: str | None = None, *, subresource: str | None = None
    ) -> Object:
        self.faults.before()
        current = self._found(resource, namespace, name)
        self._check(resource, current, patch.get("metadata") or {})
        made = self._merge(resource, current, merged(current, patch), subresource)
        self.faults.after()
        return deep_copy(made)

    async def delete(
        self,
        resource: str,
        name: str,
        namespace: str | None = None,
        *,
        uid: str | None = None,
        resource_version: str | None = None,
        grace_period_s: int | None = None,
        propagation: Any = None,
    ) -> Object:
        self.faults.before()
        current = self._found(resource, namespace, name)
        self._check(resource, current, {"uid": uid, "resourceVersion": resource_version})
        self.remove(resource, current, propagation=propagation, graceful=grace_period_s != 0)
        self.faults.after()
        return {"kind": "Status"}

    async def delete_collection(
        self, resource: str, namespace: str | None, *, label_selector: str = "", field_selector: str = ""
    ) -> Object:
        self.faults.before()
        for obj in (await self.list(resource, namespace))["items"]:
            self.remove(resource, obj)
        self.faults.after()
        return {"kind": "Status"}

    # What users, kubelets and the tests do: never goes wrong.

    def put(self, resource: str, obj: Object) -> Object:
        """Create an object."""
        obj = deep_copy(obj)
        key = key_of(obj)
        if key in self.objects[resource]:
            raise errors.already_exists(resource, obj["metadata"]["name"])
        api_version, kind, _ = KINDS[resource]
        self.revision += 1
        obj |= {"apiVersion": api_version, "kind": kind}
        obj["metadata"] |= {
            "uid": f"{kind}-{self.revision}",
            "generation": 1,
            "creationTimestamp": rfc3339(self.clock.wall()),
        }
        return self._store(resource, obj)

    def edit(self, resource: str, key: str, patch: Object, subresource: str | None = None) -> Object:
        """Merge-patch whatever is there now."""
        current = self.objects[resource][key]
        return self._merge(resource, current, merged(current, patch), subresource)

    def remove(self, resource: str, obj: Object, *, propagation: str | None = None, graceful: bool = True) -> None:
        """Delete an object, or begin to."""
        current = deep_copy(self.objects[resource][key_of(obj)])
        metadata = current["metadata"]
        if resource == "namespaces" and current["spec"]["finalizers"]:
            metadata["deletionTimestamp"] = rfc3339(self.clock.wall())
            self.revision += 1
            self._store(resource, current)
            return
        finalizers = set(metadata.get("finalizers") or ())
        finalizers |= {"foregroundDeletion"} if propagation == "Foreground" else set()
        finalizers |= {"orphan"} if propagation == "Orphan" else set()
        waits = resource == "pods" and graceful and current["spec"].get("nodeName")
        if not finalizers and (not waits or "deletionTimestamp" in metadata and not graceful):
            self._drop(resource, current)
            return
        if metadata.get("deletionTimestamp") and finalizers == set(metadata.get("finalizers") or ()):
            return
        metadata.setdefault("deletionTimestamp", rfc3339(self.clock.wall()))
        if finalizers:
            metadata["finalizers"] = sorted(finalizers)
        self.revision += 1
        self._store(resource, current)

    def all(self, resource: str) -> Objects:
        return [*self.objects[resource].values()]

    def _found(self, resource: str, namespace: str | None, name: str) -> Object:
        found = self.objects[resource].get(f"{namespace}/{name}" if namespace else name)
        if found is None:
            raise errors.not_found(resource, name)
        return found

    def _check(self, resource: str, current: Object, precondition: Object) -> None:
        for name in ("uid", "resourceVersion"):
            if precondition.get(name) and precondition[name] != current["metadata"][name]:
                raise errors.conflict(resource, current["metadata"]["name"])

    def _merge(self, resource: str, current: Object, wanted: Object, subresource: str | None) -> Object:
        """Store what an update may change: the status, or all but the status."""
        new = deep_copy(wanted)
        if subresource in ("status", "approval"):
            metadata = new["metadata"]
            new = deep_copy(current) | {"status": new.get("status") or {}}
            if resource == "services":
                new["metadata"] = metadata
            elif metadata.get("annotations"):
                new["metadata"]["annotations"] = metadata["annotations"]
            if resource == "jobs.batch" and (wrong := validate_status(new, current)):
                raise errors.invalid("Job", new["metadata"]["name"], wrong)
        elif "status" in current:
            new["status"] = deep_copy(current["status"])
        for name in ("uid", "creationTimestamp", "generation", "deletionTimestamp", "resourceVersion"):
            new["metadata"].pop(name, None)
            if name in current["metadata"]:
                new["metadata"][name] = current["metadata"][name]
        if new == current:
            return current
        if subresource == "finalize" and not new["spec"]["finalizers"]:
            self._drop(resource, current)
            return new
        if new.get("spec") != current.get("spec"):
            new["metadata"]["generation"] += 1
        was_held = bool(current["metadata"].get("finalizers"))
        if "deletionTimestamp" in new["metadata"] and was_held and not new["metadata"].get("finalizers"):
            self._drop(resource, current)
            return new
        self.revision += 1
        return self._store(resource, new)

    def _store(self, resource: str, obj: Object) -> Object:
        obj["metadata"]["resourceVersion"] = str(self.revision)
        self.objects[resource][key_of(obj)] = obj
        self.log[resource].append((key_of(obj), obj))
        self.writes += 1
        return obj

    def _drop(self, resource: str, obj: Object) -> None:
        self.revision += 1
        del self.objects[resource][key_of(obj)]
        self.log[resource].append((key_of(obj), None))
        self.writes += 1


def known(resource: str) -> str:
    """Return the key for a resource name, which may include a version."""
    return resource if resource in KINDS else resource.partition("/")[0]


def scale_of(obj: Object) -> Object:
    """The scale subresource."""
    metadata = {name: obj["metadata"][name] for name in ("name", "namespace", "uid", "resourceVersion")}
    spec, labels = obj["spec"], (obj["spec"].get("selector") or {}).get("matchLabels") or {}
    status = {
        "replicas": (obj.get("status") or {}).get("replicas", 0),
        "selector": ",".join(f"{name}={value}" for name, value in labels.items()),
    }
    return {"kind": "Scale", "metadata": metadata, "spec": {"replicas": spec.get("replicas", 0)}, "status": status}


def merged(target: Any, patch: Any) -> Any:
    """RFC 7396."""
    if not isinstance(patch, dict):
        return deep_copy(patch)
    result = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        else:
            result[name] = merged(result.get(name), value)
    return result
