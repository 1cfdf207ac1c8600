"""The form in which the scheduler caches a Pod: only the fields that it reads, with values shared between replicas.

The decoder skips every field that `CachedPod` does not declare. Code that reads another field of a Pod must add it
here.
"""

import functools
import sys
from typing import Any, TypedDict

import orjson

from kubus.actors.scheduler.binding import POD_SCHEDULED
from kubus.api.meta import Object
from kubus.api.objects.disruption import DISRUPTION_TARGET

# Together, these limit the table of shared values to 4 MiB of JSON. A workload has about five such values.
MAX_SHARED_VALUES = 1024
MAX_SHARED_VALUE_BYTES = 4096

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


class _Spec(TypedDict, total=False):
    nodeName: Any
    schedulerName: Any
    schedulingGates: Any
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


def compact_pod(pod: Object) -> Object:
    """Return a smaller copy of a `CachedPod`, without the volumes and conditions that the scheduler ignores."""
    spec, status = dict(pod["spec"]), dict(pod.get("status") or {})
    volumes = spec.pop("volumes", None) or ()
    if claims := [volume for volume in volumes if volume.get("persistentVolumeClaim") or volume.get("ephemeral")]:
        spec["volumes"] = claims
    used_types = BOUND_POD_CONDITIONS if spec.get("nodeName") else PENDING_POD_CONDITIONS
    if conditions := [each for each in status.pop("conditions", None) or () if each.get("type") in used_types]:
        status["conditions"] = conditions
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": _share_values(dict(pod["metadata"]), ("namespace",)),
        "spec": _share_values(spec, ("nodeName", "schedulerName", "preemptionPolicy")),
        "status": _share_values(status, ("phase",)),
    }


_decode_shared = functools.lru_cache(MAX_SHARED_VALUES)(orjson.loads)


def _share_values(fields: Object, common_strings: tuple[str, ...]) -> Object:
    """Replace the lists, maps and `common_strings` in `fields` with equal values that other Pods use too."""
    for name, value in fields.items():
        if type(value) is dict or type(value) is list:
            encoded = orjson.dumps(value)
            if len(encoded) <= MAX_SHARED_VALUE_BYTES:
                fields[name] = _decode_shared(encoded)
        elif name in common_strings and value:
            fields[name] = sys.intern(value)
    return fields
