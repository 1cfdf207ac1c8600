"""Names of attached CSI volumes, as used in VolumeAttachments and in the Node status.

The names match upstream Kubernetes, because kubelets, the controller manager and external attachers all rely on them.
"""

import hashlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import CSIPersistentVolumeSource
    from kubus.runtime.objects import Object

ATTACHMENTS = "volumeattachments.storage.k8s.io"


def attachment_name(source: CSIPersistentVolumeSource | Object, node: str) -> str:
    """Return the VolumeAttachment name for a volume on a node. `source` is the PersistentVolume's `spec.csi`."""
    return "csi-" + hashlib.sha256(f"{source['volumeHandle']}{source['driver']}{node}".encode()).hexdigest()


def unique_name(source: CSIPersistentVolumeSource | Object) -> str:
    """Return a volume's name in a Node's `volumesInUse` and `volumesAttached`."""
    return f"kubernetes.io/csi/{source['driver']}^{source['volumeHandle']}"
