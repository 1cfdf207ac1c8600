"""The API resources that the kubelet reads and writes, with the types of their objects."""

from typing import TYPE_CHECKING

from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types import certificates_v1, coordination_v1, core_v1, node_v1, resource_v1, storage_v1

CSI_DRIVERS: ResourceName[storage_v1.CSIDriver] = ResourceName("csidrivers.storage.k8s.io")
CSI_NODES: ResourceName[storage_v1.CSINode] = ResourceName("csinodes.storage.k8s.io")
ENVIRONMENT_SOURCES: dict[str, ResourceName[core_v1.ConfigMap | core_v1.Secret]] = {
    name: ResourceName(name) for name in ("configmaps", "secrets")
}
LEASES: ResourceName[coordination_v1.Lease] = ResourceName("leases.coordination.k8s.io")
NODES: ResourceName[core_v1.Node] = ResourceName("nodes")
PERSISTENT_VOLUME_CLAIMS: ResourceName[core_v1.PersistentVolumeClaim] = ResourceName("persistentvolumeclaims")
PERSISTENT_VOLUMES: ResourceName[core_v1.PersistentVolume] = ResourceName("persistentvolumes")
POD_CERTIFICATE_REQUESTS: ResourceName[certificates_v1.PodCertificateRequest] = ResourceName(
    "podcertificaterequests.certificates.k8s.io"
)
PODS: ResourceName[core_v1.Pod] = ResourceName("pods")
RESOURCE_CLAIMS: ResourceName[resource_v1.ResourceClaim] = ResourceName("resourceclaims.resource.k8s.io")
RUNTIME_CLASSES: ResourceName[node_v1.RuntimeClass] = ResourceName("runtimeclasses.node.k8s.io")
SECRETS: ResourceName[core_v1.Secret] = ResourceName("secrets")
SERVICE_ACCOUNTS: ResourceName[core_v1.ServiceAccount] = ResourceName("serviceaccounts")
SERVICES: ResourceName[core_v1.Service] = ResourceName("services")
VOLUME_ATTACHMENTS: ResourceName[storage_v1.VolumeAttachment] = ResourceName("volumeattachments.storage.k8s.io")
