"""The objects that a Pod names in its spec and status."""

from collections.abc import Iterator
from typing import Any

from kubus.api.objects.pods import all_containers, volume_claim_name
from kubus.runtime.objects import ReadOnlyObject


def referenced_objects(pod: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield (resource, name) for every object that a Pod references in its namespace."""
    spec = pod.get("spec") or {}
    yield "serviceaccounts", spec.get("serviceAccountName") or "default"
    for secret in spec.get("imagePullSecrets") or ():
        yield "secrets", secret.get("name", "")
    for volume in spec.get("volumes") or ():
        yield from _volume_references(volume, pod)
    status = pod.get("status") or {}
    for claim in status.get("resourceClaimStatuses") or ():
        yield "resourceclaims", claim.get("resourceClaimName") or ""
    if extended := status.get("extendedResourceClaimStatus"):
        yield "resourceclaims", extended["resourceClaimName"]
    for claim in spec.get("resourceClaims") or ():
        if claim.get("resourceClaimName"):
            yield "resourceclaims", claim["resourceClaimName"]
    for container in all_containers(spec):
        yield from _env_references(container)


_SECRET_SOURCES = ("cephfs", "cinder", "flexVolume", "iscsi", "rbd", "scaleIO", "storageos")


def _volume_references(volume: dict[str, Any], pod: dict[str, Any]) -> Iterator[tuple[str, str]]:
    if "secret" in volume:
        yield "secrets", volume["secret"].get("secretName", "")
    if "configMap" in volume:
        yield "configmaps", volume["configMap"].get("name", "")
    if "persistentVolumeClaim" in volume or "ephemeral" in volume:
        yield "persistentvolumeclaims", volume_claim_name(pod["metadata"].get("name", ""), volume) or ""
    for source in (volume.get("projected") or {}).get("sources") or ():
        if "secret" in source:
            yield "secrets", source["secret"].get("name", "")
        if "configMap" in source:
            yield "configmaps", source["configMap"].get("name", "")
    if "csi" in volume:
        yield "secrets", (volume["csi"].get("nodePublishSecretRef") or {}).get("name", "")
    if "azureFile" in volume:
        yield "secrets", volume["azureFile"].get("secretName", "")
    for kind in _SECRET_SOURCES:
        if kind in volume:
            yield "secrets", (volume[kind].get("secretRef") or {}).get("name", "")


def _env_references(container: ReadOnlyObject) -> Iterator[tuple[str, str]]:
    for source in container.get("envFrom") or ():
        if "secretRef" in source:
            yield "secrets", source["secretRef"].get("name", "")
        if "configMapRef" in source:
            yield "configmaps", source["configMapRef"].get("name", "")
    for variable in container.get("env") or ():
        source = variable.get("valueFrom") or {}
        if "secretKeyRef" in source:
            yield "secrets", source["secretKeyRef"].get("name", "")
        if "configMapKeyRef" in source:
            yield "configmaps", source["configMapKeyRef"].get("name", "")
