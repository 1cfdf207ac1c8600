"""How the API records where the data of a hostPath or local PersistentVolume is, unless Kubus provisioned the volume.

Such a volume only names a path, and a node that lacks the path may create it. The controller manager therefore records
the nodes on which a container could write to the volume. That record outlives the nodes' files, so a kubelet can tell
lost data from a first use.
"""

from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

from kubus.api.meta import Object
from kubus.api.objects import local_volumes
from kubus.api.objects.pods import all_containers, container_statuses, volume_claim_name
from kubus.api.objects.volume_matching import annotations

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import PersistentVolume, Pod

# Annotations on a bound PersistentVolume.
WRITTEN_ON = "volumes.kubus.dev/written-on"  # the names of nodes
PINNED = "volumes.kubus.dev/pinned"  # "true": the volume has one copy, which other nodes cannot reach
LOST_UNTIL = "volumes.kubus.dev/lost-until"  # the start of the last container whose writes the user has given up

UNKNOWN_START = "1970-01-01T00:00:00Z"
_VOLATILE_PATHS = ("/dev", "/proc", "/run", "/sys", "/var/run")  # a reboot empties them
_REAL_CONTAINER_PREFIXES = ("containerd://", "docker://")  # a simulated container writes nothing


def data_path(volume: PersistentVolume | Object) -> str:
    """Return the node's path at which a static volume keeps files, or "" for any other volume."""
    spec = volume["spec"]
    source = spec.get("hostPath") or spec.get("local")
    if not source or spec.get("volumeMode") == "Block" or local_volumes.is_local(volume):
        return ""
    return "" if any(map(PurePosixPath(source["path"]).is_relative_to, _VOLATILE_PATHS)) else source["path"]


def recorded_path(volume: PersistentVolume | Object) -> str:
    """Return the path of a volume whose writers are recorded, or "".

    Unlike `data_path`, this includes every path of a `local` volume, because it can lead to a block device.
    """
    spec = volume["spec"]
    if spec.get("local") and spec.get("volumeMode") != "Block" and not local_volumes.is_local(volume):
        return str(spec["local"]["path"])
    return data_path(volume)


def written_on(volume: PersistentVolume | Object) -> list[str]:
    return [name for name in annotations(volume).get(WRITTEN_ON, "").split(",") if name]


def pinned_nodes(volume: PersistentVolume | Object) -> list[str]:
    """Return the only nodes on which a Pod finds the volume's data, or [] if its Pods can run anywhere."""
    return written_on(volume) if annotations(volume).get(PINNED) == "true" else []


def has_written(pod: Pod, volume: PersistentVolume) -> bool:
    """Return whether a Pod of the volume's claim may have written data that the user has not given up."""
    return any(start > annotations(volume).get(LOST_UNTIL, "") for start in writer_starts(pod, volume))


def writer_starts(pod: Pod, volume: PersistentVolume) -> Iterator[str]:
    """Yield when the containers of a Pod that can write to a bound volume last started."""
    names = {
        source["name"]
        for source in pod["spec"].get("volumes") or ()
        if volume_claim_name(pod["metadata"]["name"], source) == volume["spec"]["claimRef"].get("name")
        and not (source.get("persistentVolumeClaim") or {}).get("readOnly")
    }
    writers = {
        container["name"]
        for container in all_containers(pod["spec"])
        if any(mount["name"] in names and not mount.get("readOnly") for mount in container.get("volumeMounts") or ())
    }
    for status in container_statuses(pod):
        state, previous = status.get("state") or {}, (status.get("lastState") or {}).get("terminated") or {}
        container_id = status.get("containerID") or previous.get("containerID") or ""
        if status["name"] in writers and container_id.startswith(_REAL_CONTAINER_PREFIXES):
            yield (state.get("running") or state.get("terminated") or previous).get("startedAt") or UNKNOWN_START


def missing_data_message(volume: PersistentVolume, reason: str) -> str:
    claim = volume["spec"].get("claimRef") or {}
    remedy = local_volumes.recovery_instructions(claim.get("namespace", ""), claim.get("name", ""), reason)
    return f'The data of persistentvolume "{volume["metadata"]["name"]}" is missing: {remedy}'
