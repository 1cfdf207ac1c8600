"""The form in which the scheduler caches a Pod: only the fields that it reads, with values shared between replicas.

The decoder skips every field that `CachedPod` does not declare. Code that reads another field of a Pod must add it
here.
"""

import sys
from typing import TYPE_CHECKING, Any, TypedDict

from kubus.actors.scheduler.binding import POD_SCHEDULED
from kubus.api.client.shared_values import share, share_fields
from kubus.api.meta import Object
from kubus.api.objects.disruption import DISRUPTION_TARGET

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

BOUND_POD_CONDITIONS = frozenset({DISRUPTION_TARGET, "PodResizePending"})
PENDING_POD_CONDITIONS = BOUND_POD_CONDITIONS | {POD_SCHEDULED}


class _OwnerReference(TypedDict, total=False):
    kind: Any
    controller: Any


class _Metadata(TypedDict, total=False):
    name: Any
    namespace: Any
    uid: Any
    resourceVersion: Any
    generation: Any
    deletionTimestamp: Any
    labels: Any
    ownerReferences: list[_OwnerReference] | None


class _Container(TypedDict, total=False):
    name: Any
    image: Any
    resources: Any
    ports: Any
    restartPolicy: Any
    restartPolicyRules: Any


class _Volume(TypedDict, total=False):
    name: Any
    persistentVolumeClaim: Any
    ephemeral: Any
    image: Any


class _Spec(TypedDict, total=False):
    nodeName: Any
    schedulerName: Any
    schedulingGates: Any
    schedulingGroup: Any
    priority: Any
    preemptionPolicy: Any
    nodeSelector: Any
    affinity: Any
    tolerations: Any
    topologySpreadConstraints: Any
    overhead: Any
    resources: Any
    resourceClaims: Any
    containers: list[_Container] | None
    initContainers: list[_Container] | None
    volumes: list[_Volume] | None


class _ContainerStatus(TypedDict, total=False):
    name: Any
    resources: Any
    allocatedResources: Any


class _Status(TypedDict, total=False):
    phase: Any
    startTime: Any
    nominatedNodeName: Any
    conditions: Any
    resources: Any
    allocatedResources: Any
    resourceClaimStatuses: Any
    extendedResourceClaimStatus: Any
    containerStatuses: list[_ContainerStatus] | None
    initContainerStatuses: list[_ContainerStatus] | None


class CachedPod(TypedDict, total=False):
    apiVersion: Any
    kind: Any
    metadata: _Metadata
    spec: _Spec
    status: _Status | None


def compact_pod(pod: Object) -> Pod:
    """Return a smaller copy of a `CachedPod`, without the volumes and conditions that the scheduler ignores."""
    spec, status = dict(pod["spec"]), dict(pod.get("status") or {})
    volumes = spec.pop("volumes", None) or ()
    if used := [one for one in volumes if one.get("persistentVolumeClaim") or one.get("ephemeral") or one.get("image")]:
        spec["volumes"] = used
    node = spec.pop("nodeName", None)
    used_types = BOUND_POD_CONDITIONS if node else PENDING_POD_CONDITIONS
    if conditions := [each for each in status.pop("conditions", None) or () if each.get("type") in used_types]:
        status["conditions"] = conditions
    metadata = dict(pod["metadata"])
    for name in ("namespace", "labels", "ownerReferences"):
        if name in metadata:
            metadata[name] = share(metadata[name])
    compact: Any = {  # decoded JSON becomes a typed Pod here
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": share_fields(spec) | {"nodeName": sys.intern(node)} if node else share_fields(spec),
        "status": share_fields(status),
    }
    return compact
