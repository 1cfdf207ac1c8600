"""Detection of Pods that exceed their ephemeral storage limits. They are evicted regardless of node pressure."""

from typing import NamedTuple

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.stats.usage import PodUsage
from kubus.api.quantity import bytes_of

EPHEMERAL_STORAGE = "ephemeral-storage"
# The signal names under which these evictions are counted in metrics.
EMPTY_DIR_LIMIT_SIGNAL, POD_LIMIT_SIGNAL, CONTAINER_LIMIT_SIGNAL = (
    "emptydirfs.limit",
    "ephemeralpodfs.limit",
    "ephemeralcontainerfs.limit",
)


class LimitViolation(NamedTuple):
    signal: str
    message: str


def has_ephemeral_storage_limit(pod: pods.Pod) -> bool:
    """Return whether a Pod has any ephemeral storage limit, so that its disk usage must be measured."""
    volumes = pod["spec"].get("volumes") or ()
    if any((volume.get("emptyDir") or {}).get("sizeLimit") for volume in volumes if _is_disk_backed(volume)):
        return True
    return any(_ephemeral_storage_limit(container) for container in pods.containers(pod))


def find_exceeded_storage_limit(pod: pods.Pod, usage: PodUsage) -> LimitViolation | None:
    """Return the first ephemeral storage limit that the Pod exceeds, or None."""
    for volume in pod["spec"].get("volumes") or ():
        limit = (volume.get("emptyDir") or {}).get("sizeLimit")
        if limit and _is_disk_backed(volume) and usage.volumes.get(volume["name"], 0) > bytes_of(limit) > 0:
            text = f'Usage of EmptyDir volume "{volume["name"]}" exceeds the limit "{limit}". '
            return LimitViolation(EMPTY_DIR_LIMIT_SIGNAL, text)
    limits = {container["name"]: _ephemeral_storage_limit(container) for container in pods.containers(pod)}
    if limits and all(limits.values()):
        total = sum(map(bytes_of, limits.values()))
        if usage.disk_bytes > total:
            text = f"Pod ephemeral local storage usage exceeds the total limit of containers {total}. "
            return LimitViolation(POD_LIMIT_SIGNAL, text)
    for item in usage.containers:
        limit = limits.get(item.name)
        if limit and item.rootfs_bytes + item.logs_bytes > bytes_of(limit):
            text = f'Container {item.name} exceeded its local ephemeral storage limit "{limit}". '
            return LimitViolation(CONTAINER_LIMIT_SIGNAL, text)
    return None


def _is_disk_backed(volume: dict) -> bool:
    return (volume.get("emptyDir") or {}).get("medium") != "Memory"


def _ephemeral_storage_limit(container: pods.ContainerDict) -> str:
    return str(((container.get("resources") or {}).get("limits") or {}).get(EPHEMERAL_STORAGE) or "")
