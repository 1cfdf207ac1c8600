"""What a PersistentVolume or StorageClass asks of the mount, and of the Pods that use it."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.api.integers import parse_digits

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import PersistentVolume

MOUNT_OPTIONS_ANNOTATION = "volume.beta.kubernetes.io/mount-options"  # replaces `mountOptions`, as in Kubernetes
GROUP_ANNOTATION = "pv.beta.kubernetes.io/gid"


def split_options(entries: Iterable[str]) -> tuple[str, ...]:
    """Return the single options of a `mountOptions` list, whose entries can have several."""
    return tuple(filter(None, map(str.strip, ",".join(entries).split(","))))


def mount_options(volume: PersistentVolume) -> tuple[str, ...]:
    annotated = (volume["metadata"].get("annotations") or {}).get(MOUNT_OPTIONS_ANNOTATION)
    return split_options(volume["spec"].get("mountOptions") or () if annotated is None else [annotated])


def supplemental_group(volume: PersistentVolume) -> int | None:
    """Return the group that the volume's Pods join. As in Kubernetes, a value that is no number is ignored."""
    return parse_digits((volume["metadata"].get("annotations") or {}).get(GROUP_ANNOTATION, ""))
