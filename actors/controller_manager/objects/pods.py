"""Pod state, such as active, ready, available and terminating, and the replica counts of workloads.

`now` is wall-clock time in seconds, because `minReadySeconds` is compared with timestamps written by the kubelet.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api.meta import get_condition
from kubus.runtime.objects import Object, ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types import core_v1
    from kubus.api_types.apps_v1 import DaemonSet, Deployment, ReplicaSet, StatefulSet
    from kubus.api_types.core_v1 import ContainerStatus, ReplicationController

    Replicated = Deployment | ReplicaSet | ReplicationController | StatefulSet


Pod = dict[str, Any]

TERMINAL_PHASES = frozenset({"Succeeded", "Failed"})
NEVER = float("inf")


def condition(obj: ReadOnlyObject, type_: str) -> Object | None:
    """Return the status condition of a type, or None."""
    return get_condition((obj.get("status") or {}).get("conditions"), type_)


def is_terminating(obj: ReadOnlyObject) -> bool:
    return "deletionTimestamp" in obj["metadata"]


def phase(pod: ReadOnlyObject) -> str:
    return (pod.get("status") or {}).get("phase") or "Pending"


def is_terminal(pod: ReadOnlyObject) -> bool:
    return phase(pod) in TERMINAL_PHASES


def is_active(pod: ReadOnlyObject) -> bool:
    """Return whether the Pod counts as a replica, that is, it has not finished and is not being deleted."""
    return phase(pod) not in TERMINAL_PHASES and not is_terminating(pod)


def is_ready(pod: ReadOnlyObject) -> bool:
    ready = get_condition((pod.get("status") or {}).get("conditions"), "Ready")
    return ready is not None and ready.get("status") == "True"


def available_at(pod: ReadOnlyObject, min_ready_s: int) -> float:
    """Return the time at which the Pod has been ready for `min_ready_s` seconds, or NEVER if it is not ready."""
    ready = get_condition((pod.get("status") or {}).get("conditions"), "Ready")
    if ready is None or ready.get("status") != "True":
        return NEVER
    if min_ready_s == 0:
        return 0.0
    since = to_epoch_seconds(ready.get("lastTransitionTime"), NEVER)
    return since + min_ready_s


def is_available(pod: ReadOnlyObject, min_ready_s: int, now: float) -> bool:
    return available_at(pod, min_ready_s) <= now


def ready_since(pod: ReadOnlyObject) -> float:
    """Return the time at which the Pod became ready, or 0 if it is not ready or has no timestamp."""
    ready = get_condition((pod.get("status") or {}).get("conditions"), "Ready")
    if ready is None or ready.get("status") != "True":
        return 0.0
    return to_epoch_seconds(ready.get("lastTransitionTime"))


def container_statuses(pod: ReadOnlyObject) -> list[ContainerStatus]:
    """Return the statuses of the Pod's init containers, followed by those of its regular containers."""
    status = pod.get("status") or {}
    return [*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())]


def max_container_restarts(pod: ReadOnlyObject) -> int:
    return max((container.get("restartCount", 0) for container in container_statuses(pod)), default=0)


def replicas_of(workload: Replicated) -> int:
    """Return a workload's `spec.replicas`, which defaults to 1."""
    replicas = workload["spec"].get("replicas")
    return 1 if replicas is None else replicas


def fields_affecting_owner(pod: ReadOnlyObject) -> tuple[Any, ...]:
    """Return the Pod fields that affect its ReplicaSet, StatefulSet or DaemonSet. Most Pod updates change none."""
    metadata, ready = pod["metadata"], get_condition((pod.get("status") or {}).get("conditions"), "Ready") or {}
    identity = metadata["uid"], metadata.get("labels"), metadata.get("ownerReferences")
    return identity, is_terminating(pod), phase(pod), ready.get("status"), ready.get("lastTransitionTime")


def seconds_until_next_available(
    owner: ReplicaSet | ReplicationController | StatefulSet | DaemonSet, pods: Iterable[core_v1.Pod], now: float
) -> float | None:
    """Return the seconds until the next ready Pod passes its owner's minReadySeconds, or None if none is waiting."""
    min_ready_s = owner["spec"].get("minReadySeconds") or 0
    if not min_ready_s:
        return None
    return min((time - now for pod in pods if now < (time := available_at(pod, min_ready_s)) < NEVER), default=None)
