"""Faults of virtual disks for scripts and tests. The arguments and the errors are those of `pod_faults`.

`volumes` has names or mount paths of the Pods' volumes. By default, a fault affects all of their virtual disks.
"""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING

from kubus.chaos.programs.pod_faults import as_list, hold, inject_effect
from kubus.chaos.recording.blocks import AnyConnection
from kubus.cluster.client.fork_safety import fork_lock

if TYPE_CHECKING:
    from kubus.chaos.faults.pods import FaultProof


def power_off(
    cluster: AnyConnection,
    pods: str | None = None,
    *,
    node: str | None = None,
    namespace: str = "default",
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Cut the power of the Pods, or of all Pods on a `node`, and restore it when the block ends.

    Their virtual disks lose the writes that were not synced, and their connections are not closed.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        node: A node whose Pods all lose power, instead of `pods`.
        namespace: The namespace of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    if pods is not None and node is None:
        return inject_effect(cluster, {"type": "power-loss"}, pods, namespace, count, timeout_s)
    if not node or pods is not None or count is not None or namespace != "default":
        raise ValueError("a power loss needs either a label selector of Pods, or only the name of a node")
    with fork_lock:
        from kubus.chaos.faults import NODE_POWER_LOSS, PodFault, pods_on_nodes

    return hold(cluster, PodFault(pods_on_nodes([node]), NODE_POWER_LOSS), timeout_s)


def stall_disk(
    cluster: AnyConnection,
    pods: str,
    volumes: str | Sequence[str] = (),
    *,
    namespace: str = "default",
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Block all writes to the Pods' virtual disks. They complete when the block ends.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        volumes: The names or mount paths of the virtual disks, by default all.
        namespace: The namespace of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    return inject_effect(
        cluster, {"type": "disk-stall", "volumes": as_list(volumes)}, pods, namespace, count, timeout_s
    )


def slow_disk(
    cluster: AnyConnection,
    pods: str,
    volumes: str | Sequence[str] = (),
    *,
    iops: int = 0,
    bytes_s: int = 0,
    namespace: str = "default",
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Limit the operations or the bytes per second that each container reads from and writes to its virtual disks.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        volumes: The names or mount paths of the virtual disks, by default all.
        iops: The limit in operations per second.
        bytes_s: The limit in bytes per second.
        namespace: The namespace of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    effect = {"type": "disk-slow", "volumes": as_list(volumes), "iops": iops, "bytes_s": bytes_s}
    return inject_effect(cluster, effect, pods, namespace, count, timeout_s)


def fill_disk(
    cluster: AnyConnection,
    pods: str,
    volumes: str | Sequence[str] = (),
    *,
    namespace: str = "default",
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Take all free space of the Pods' virtual disks, so that a write that needs a new block fails with ENOSPC.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        volumes: The names or mount paths of the virtual disks, by default all.
        namespace: The namespace of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    return inject_effect(cluster, {"type": "disk-fill", "volumes": as_list(volumes)}, pods, namespace, count, timeout_s)
