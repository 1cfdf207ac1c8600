"""How the API describes the volumes of the built-in StorageClasses, each of which is a directory on one machine.

The directory of a *virtual disk* holds the image of a file system. Its hostPath names that file with the type
Directory, so that a kubelet of an earlier release refuses the volume.

A Node has one label for each identity of the volume store in its data directory. A PersistentVolume is in one of three
states:

unused      It has no directory yet. It is placed on the machine of its first Pod.
placed      The STORE annotation and the node affinity name its store. Its directory is never created again.
unmigrated  It has neither annotation: an earlier release created or mounted it, on a machine that is not known yet.
"""

import re
from pathlib import PurePath, PurePosixPath
from typing import TYPE_CHECKING

from kubus.api.machine.volume_store import DISK_IMAGE, VOLUMES
from kubus.api.meta import Object
from kubus.api.quantity import bytes_of

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, PersistentVolume, VolumeNodeAffinity

PROVISIONER = "kubus.dev/hostpath"
DISK_PROVISIONER = "kubus.dev/disk"
BUILTIN_PROVISIONERS = (PROVISIONER, DISK_PROVISIONER)
KIND_PROVISIONER = "rancher.io/local-path"  # an alias of PROVISIONER, while its Deployment is the built-in add-on
DISK_CLASS = "virtual-disk"
# The mount options that can be applied to a bind mount, through which a container gets a directory or a virtual disk.
BIND_OPTIONS = ("ro", "rw", "noexec", "nosuid", "nodev", "nosymfollow", "noatime", "nodiratime", "relatime", "defaults")
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"

STORE_LABEL = "store.volumes.kubus.dev/"  # on a Node, followed by the identity
INSTANCE_LABEL = "volumes.kubus.dev/store-instance"  # on a Node; differs between copies of the same store
SIMULATED_STORE = "simulated"  # the identity on all simulated nodes, which store no files

# Annotations on a PersistentVolume.
PREFIX = "volumes.kubus.dev/"
UNUSED = "volumes.kubus.dev/unused"
STORE = "volumes.kubus.dev/store"
NODES = "volumes.kubus.dev/nodes"  # where the data was last seen; see `is_pinned_to_nodes`
UNCHECKED = "volumes.kubus.dev/unchecked-nodes"  # nodes that have not been searched for an unmigrated volume
MOUNTED = "volumes.kubus.dev/mounted"  # whether a Pod is known to have started on an unmigrated volume
STRANDED = "volumes.kubus.dev/stranded-pods"  # UIDs of Pods that migration found on the wrong machine
CONFLICT = "volumes.kubus.dev/conflict"  # the copies of a volume that has several
DISK_SIZE = "volumes.kubus.dev/disk-size"  # of a virtual disk that does not enforce the volume's capacity

# Annotations that a user sets on a PersistentVolumeClaim.
ACCEPT_DATA_LOSS = "volumes.kubus.dev/accept-data-loss"
USE_COPY = "volumes.kubus.dev/use-copy"

# The API requires a node affinity of a volume of the type `local`. An unused one has this, which every Node matches.
# It is the only node affinity that the API server lets change.
ANY_NODE: VolumeNodeAffinity = {
    "required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": UNUSED, "operator": "DoesNotExist"}]}]}
}


def source_path(volume: PersistentVolume | Object) -> str:
    """Return the path of a PersistentVolume of the type `hostPath` or `local`, or "" for any other."""
    source = volume["spec"].get("hostPath") or volume["spec"].get("local")
    return str(source.get("path") or "") if source else ""


def fixed_affinity(volume: PersistentVolume | Object) -> VolumeNodeAffinity | None:
    """Return the `nodeAffinity` of any PersistentVolume, or None if it can still be set."""
    affinity: VolumeNodeAffinity | None = volume["spec"].get("nodeAffinity")
    return None if affinity == ANY_NODE else affinity


def is_local(volume: PersistentVolume | Object) -> bool:
    """Return whether a built-in provisioner, of this or an earlier release, created a PersistentVolume."""
    path = PurePosixPath(source_path(volume))
    directory = path.parent if is_virtual_disk(volume) else path
    is_in_store = directory.parts[-2:] == (VOLUMES, volume["metadata"]["name"])
    return is_in_store and _get_annotation(volume, PROVISIONED_BY) in BUILTIN_PROVISIONERS


def is_virtual_disk(volume: PersistentVolume | Object) -> bool:
    return _get_annotation(volume, PROVISIONED_BY) == DISK_PROVISIONER


def disk_bytes(volume: PersistentVolume | Object) -> int:
    """Return the size of a virtual disk's file system."""
    size, capacity = _get_annotation(volume, DISK_SIZE), (volume["spec"].get("capacity") or {}).get("storage")
    return int(size) if re.fullmatch("[0-9]{1,18}", size) else bytes_of(capacity or 0)


def host_path_in(data_dir: PurePath, name: str, *, is_disk: bool) -> str:
    """Return the hostPath for the PersistentVolume of a local volume."""
    return str(data_dir / VOLUMES / name / (DISK_IMAGE if is_disk else ""))


def has_disk_image(volume: PersistentVolume | Object) -> bool:
    """Return whether a volume is a virtual disk that a kubelet has created, so that only a kubelet can resize it."""
    return is_virtual_disk(volume) and volume_store_id(volume) not in ("", SIMULATED_STORE)


def volume_store_id(volume: PersistentVolume | Object) -> str:
    """Return the ID of the machine's volumes directory that holds a local PersistentVolume, or "" if unassigned."""
    return _get_annotation(volume, STORE)


def is_unused(volume: PersistentVolume | Object) -> bool:
    return bool(_get_annotation(volume, UNUSED)) and not volume_store_id(volume)


def last_seen_nodes(volume: PersistentVolume | Object) -> list[str]:
    """Return the nodes on which a volume's data was last seen."""
    return [name for name in _get_annotation(volume, NODES).split(",") if name]


def is_pinned_to_nodes(volume: PersistentVolume | Object) -> bool:
    """Return whether a local volume is not yet assigned to a machine, so its Pods must stay where it was last used."""
    return bool(_get_annotation(volume, CONFLICT)) or not (volume_store_id(volume) or is_unused(volume))


def node_store_ids(node: Node | Object) -> list[str]:
    """Return the IDs of the volumes directory that a Node's labels report. Kubelets of older releases set none."""
    labels = node["metadata"].get("labels") or ()
    return sorted(label.removeprefix(STORE_LABEL) for label in labels if label.startswith(STORE_LABEL))


def affinity_to(store: str) -> VolumeNodeAffinity:
    """Return the `nodeAffinity` that restricts a PersistentVolume to nodes with the given volumes directory ID."""
    return {
        "required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": STORE_LABEL + store, "operator": "Exists"}]}]}
    }


def missing_store_message(volume: PersistentVolume | Object) -> str:
    """Return the error message for a local PersistentVolume whose volumes directory is on none of the Nodes."""
    nodes = ", ".join(last_seen_nodes(volume))
    return f"no node has volume store {volume_store_id(volume)}, which was last seen on node {nodes}"


def recovery_instructions(
    namespace: str, claim: str, remedy: str = "Mount the disk, or restore volumes/ in the data directory"
) -> str:
    """Return recovery instructions for a PersistentVolumeClaim whose data is missing."""
    return (
        f"{remedy}. To continue with an empty volume, run: "
        f"`kubectl annotate pvc -n {namespace} {claim} {ACCEPT_DATA_LOSS}=true`"
    )


def _get_annotation(volume: PersistentVolume | Object, key: str) -> str:
    return str((volume["metadata"].get("annotations") or {}).get(key) or "")
