"""Decide which Pods a node drain evicts, and which of them would lose data or not be recreated.

DaemonSet Pods are not evicted, because they would be recreated immediately. Mirror Pods are not evicted either.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.api.meta import Object, controller_of, key_of
from kubus.api.objects.pods import is_mirror, is_terminal

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod


def to_evict[PodT: "Pod | Object"](pods: Iterable[PodT]) -> list[PodT]:
    """Return the Pods that a drain must evict."""
    return [pod for pod in pods if not is_skipped_by_drain(pod)]


def is_skipped_by_drain(pod: Pod | Object) -> bool:
    """Return whether a drain skips a Pod, which is true for DaemonSet Pods and mirror Pods."""
    owner = controller_of(pod)
    is_daemon = owner is not None and owner["kind"] == "DaemonSet"
    return is_daemon or is_mirror(pod)


def data_loss_warnings(pods: Iterable[Pod | Object]) -> list[str]:
    """Return a message for each unfinished Pod that has no controller or that uses emptyDir volumes."""
    found = []
    for pod in pods:
        if is_terminal(pod):
            continue
        if controller_of(pod) is None:
            found.append(f"{key_of(pod)} has no controller and would not be recreated")
        elif volumes := local_volumes(pod):
            found.append(f"{key_of(pod)} would lose the data in its emptyDir volumes: {', '.join(volumes)}")
    return found


def local_volumes(pod: Pod | Object) -> list[str]:
    """Return the names of a Pod's emptyDir volumes."""
    return [volume["name"] for volume in pod["spec"].get("volumes") or () if "emptyDir" in volume]


def eviction_of(pod: Pod | Object) -> Object:
    """Return the Eviction object to post to a Pod's `eviction` subresource."""
    metadata = pod["metadata"]
    return {
        "kind": "Eviction",
        "apiVersion": "policy/v1",
        "metadata": {"name": metadata["name"], "namespace": metadata["namespace"]},
        "deleteOptions": {"preconditions": {"uid": metadata["uid"]}},
    }
