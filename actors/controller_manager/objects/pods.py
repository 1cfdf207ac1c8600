"""The properties of Pods that only workload controllers need. The general rules are in `kubus.api.objects.pods`.

`now` is wall-clock time in seconds, because `minReadySeconds` is compared with timestamps written by the kubelet.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api.meta import condition_of, is_terminating
from kubus.api.objects.pods import NEVER, available_at, container_statuses, phase

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import DaemonSet, ReplicaSet, StatefulSet
    from kubus.api_types.core_v1 import Pod, ReplicationController


def ready_since(pod: Pod) -> float:
    """Return the time at which the Pod became ready, or 0 if it is not ready or has no timestamp."""
    ready = condition_of(pod, "Ready")
    if ready is None or ready.get("status") != "True":
        return 0.0
    return to_epoch_seconds(ready.get("lastTransitionTime"))


def max_container_restarts(pod: Pod) -> int:
    return max((container.get("restartCount", 0) for container in container_statuses(pod)), default=0)


def fields_affecting_owner(pod: Pod) -> tuple[Any, ...]:
    """Return the Pod fields that affect its ReplicaSet, StatefulSet or DaemonSet. Most Pod updates change none."""
    metadata, ready = pod["metadata"], condition_of(pod, "Ready") or {}
    identity = metadata["uid"], metadata.get("labels"), metadata.get("ownerReferences")
    return identity, is_terminating(pod), phase(pod), ready.get("status"), ready.get("lastTransitionTime")


def seconds_until_next_available(
    owner: ReplicaSet | ReplicationController | StatefulSet | DaemonSet, pods: Iterable[Pod], now: float
) -> float | None:
    """Return the seconds until the next ready Pod passes its owner's minReadySeconds, or None if none is waiting."""
    min_ready_s = owner["spec"].get("minReadySeconds") or 0
    if not min_ready_s:
        return None
    return min((time - now for pod in pods if now < (time := available_at(pod, min_ready_s)) < NEVER), default=None)
