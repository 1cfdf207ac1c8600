"""Pure functions that compute the files of configMap, secret, downwardAPI and projected volumes.

A missing object or key raises `ConfigError`, unless it is optional.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, Literal

from kubus.actors.kubelet.environment.downward import ConfigError, field_ref_value, resource_field_value
from kubus.actors.kubelet.environment.environment import PodEnvironment, decoded_data, find_referenced_object
from kubus.actors.kubelet.pods import pod as pods
from kubus.api import selectors
from kubus.api.objects.pods import init_and_regular_containers
from kubus.api.pem import normalized_certificates

if TYPE_CHECKING:
    from kubus.api_types.certificates_v1 import ClusterTrustBundle
    from kubus.api_types.core_v1 import (
        ClusterTrustBundleProjection,
        ConfigMapProjection,
        DownwardAPIProjection,
        DownwardAPIVolumeFile,
        KeyToPath,
        Pod,
        PodCertificateProjection,
        SecretProjection,
        ServiceAccountTokenProjection,
        Volume,
        VolumeProjection,
    )

DEFAULT_MODE = 0o644
RESTRICTED_TOKEN_MODE = 0o600  # the mode of tokens and certificates if the Pod has an fsGroup or a single runAsUser


@dataclass(frozen=True, slots=True)
class VolumeFile:
    data: bytes
    mode: int
    owner: int | None = None  # a UID; None keeps the kubelet's


VolumePayload = Mapping[str, VolumeFile]
Tokens = Callable[["ServiceAccountTokenProjection"], str]  # a serviceAccountToken source -> its current token

CONTENT_SOURCES: Final = ("configMap", "secret", "downwardAPI", "projected")
_RESOURCE_BY_SOURCE_TYPE: dict[Literal["configMap", "secret"], str] = {"configMap": "configmaps", "secret": "secrets"}
_MISSING_KEY_MESSAGES = {  # the upstream error messages
    "configmaps": "configmap references non-existent config key",
    "secrets": "references non-existent secret key",
}


def build_volume_files(pod: Pod, volume: Volume, sources: PodEnvironment, tokens: Tokens) -> dict[str, VolumeFile]:
    """Return the files of a volume whose source is one of CONTENT_SOURCES."""
    source = next((volume[field] for field in CONTENT_SOURCES if volume.get(field) is not None), None)
    if source is None:
        raise ConfigError(f"volume {volume['name']} has no configMap, secret, downwardAPI or projected source")
    files: dict[str, VolumeFile] = {}
    mode, owner = source.get("defaultMode", DEFAULT_MODE), source.get("defaultUser")
    for projection in _projections(volume):
        files |= _projection_files(pod, projection, VolumeFile(b"", mode, owner), sources, tokens)
    return files


def referenced_objects(pod: Pod) -> set[tuple[str, str]]:
    """Return the (kind, name) of every ConfigMap and Secret that the Pod's volumes reference."""
    return {
        (resource, part["name"])
        for projection in _pod_projections(pod)
        for field, resource in _RESOURCE_BY_SOURCE_TYPE.items()
        if (part := projection.get(field))
    }


def token_sources(pod: Pod) -> list[ServiceAccountTokenProjection]:
    return [part for projection in _pod_projections(pod) if (part := projection.get("serviceAccountToken"))]


def certificate_sources(pod: Pod) -> list[PodCertificateProjection]:
    return [part for projection in _pod_projections(pod) if (part := projection.get("podCertificate"))]


def has_trust_bundle_source(pod: Pod) -> bool:
    return any(projection.get("clusterTrustBundle") for projection in _pod_projections(pod))


def _pod_projections(pod: Pod) -> list[VolumeProjection]:
    return [projection for volume in pod["spec"].get("volumes") or () for projection in _projections(volume)]


def _projections(volume: Volume) -> list[VolumeProjection]:
    """Return the sources of a projected volume, or the equivalent of a configMap, secret or downwardAPI volume."""
    if projected := volume.get("projected"):
        return projected.get("sources") or []
    if config_map := volume.get("configMap"):
        return [{"configMap": config_map}]
    if secret := volume.get("secret"):
        name, items, is_optional = secret["secretName"], secret.get("items") or [], bool(secret.get("optional"))
        return [{"secret": {"name": name, "items": items, "optional": is_optional}}]
    if downward_api := volume.get("downwardAPI"):
        return [{"downwardAPI": downward_api}]
    return []


def _projection_files(
    pod: Pod, projection: VolumeProjection, default: VolumeFile, sources: PodEnvironment, tokens: Tokens
) -> dict[str, VolumeFile]:
    """Return the files of a projection, which has at most one source. `default` has the volume's mode and owner."""
    for field, resource in _RESOURCE_BY_SOURCE_TYPE.items():
        if field in projection:
            return _object_files(resource, projection[field], default, sources)
    if "downwardAPI" in projection:
        return _downward_files(pod, projection["downwardAPI"], default, sources)
    user, mode = common_run_as_user(pod), default.mode
    if user is not None or (pod["spec"].get("securityContext") or {}).get("fsGroup") is not None:
        mode = RESTRICTED_TOKEN_MODE
    part = projection.get("serviceAccountToken") or projection.get("clusterTrustBundle")
    owners = ((part or projection.get("podCertificate") or {}).get("user"), default.owner, user)
    owner = next((each for each in owners if each is not None), None)
    return {path: VolumeFile(data, mode, owner) for path, data in _credentials(projection, sources, tokens).items()}


def _credentials(projection: VolumeProjection, sources: PodEnvironment, tokens: Tokens) -> dict[str, bytes]:
    if token := projection.get("serviceAccountToken"):
        return {token["path"]: tokens(token).encode()}
    if (bundle := projection.get("clusterTrustBundle")) and sources.trust_bundles is not None:
        return {bundle["path"]: _trust_anchors(bundle, sources.trust_bundles)}
    if (certificate := projection.get("podCertificate")) and sources.certificate is not None:
        key, chain = sources.certificate(certificate)
        paths = (
            certificate.get("credentialBundlePath"),
            certificate.get("keyPath"),
            certificate.get("certificateChainPath"),
        )
        return {path: data for path, data in zip(paths, (key + chain, key, chain), strict=True) if path}
    if projection:
        raise ConfigError(f"projected volume source {next(iter(projection))} is not supported")
    return {}


def _trust_anchors(part: ClusterTrustBundleProjection, bundles: Sequence[ClusterTrustBundle]) -> bytes:
    """Return the distinct certificates of the selected bundles. A missing label selector selects none."""
    if "name" in part:
        selected = [bundle for bundle in bundles if bundle["metadata"]["name"] == part["name"]]
        missing = f'while getting ClusterTrustBundle: clustertrustbundle.certificates.k8s.io "{part["name"]}" not found'
    else:
        selector = selectors.from_label_selector(part.get("labelSelector"))
        of_signer = (bundle for bundle in bundles if bundle["spec"].get("signerName") == part["signerName"])
        selected = [bundle for bundle in of_signer if selector.matches(bundle["metadata"].get("labels"))]
        missing = "combination of signerName and labelSelector matched zero ClusterTrustBundles"
    if not selected and not part.get("optional"):
        raise ConfigError(missing)
    return b"".join(
        sorted({pem for bundle in selected for pem in normalized_certificates(bundle["spec"]["trustBundle"])})
    )


def common_run_as_user(pod: Pod) -> int | None:
    """Return the runAsUser shared by all containers of a Pod, or None if it is unset or differs."""
    of_pod = (pod["spec"].get("securityContext") or {}).get("runAsUser")
    users = {
        (container.get("securityContext") or {}).get("runAsUser", of_pod)
        for container in init_and_regular_containers(pod["spec"])
    }
    return users.pop() if len(users) == 1 else None


def _object_files(
    kind: str, part: ConfigMapProjection | SecretProjection, default: VolumeFile, sources: PodEnvironment
) -> dict[str, VolumeFile]:
    found = find_referenced_object(kind, part, sources.lookup)
    if found is None:
        return {}
    data = decoded_data(kind, found)
    items = part.get("items")
    if not items:
        return {key: replace(default, data=value) for key, value in data.items()}
    files = {}
    for item in items:
        if item["key"] in data:
            files[item["path"]] = _item_file(item, data[item["key"]], default)
        elif not part.get("optional"):
            raise ConfigError(f"{_MISSING_KEY_MESSAGES[kind]}: {item['key']}")
    return files


def _downward_files(
    pod: Pod, part: DownwardAPIProjection, default: VolumeFile, sources: PodEnvironment
) -> dict[str, VolumeFile]:
    files = {}
    for item in part.get("items") or ():
        if item.get("fieldRef"):
            text = field_ref_value(
                _with_kubelet_annotations(pod), item["fieldRef"]["fieldPath"], sources.pod_ips, sources.host_ips
            )
        else:
            text = resource_field_value(pod, "", item["resourceFieldRef"], sources.allocatable or {})
        files[item["path"]] = _item_file(item, text.encode(), default)
    return files


def _with_kubelet_annotations(pod: Pod) -> Pod:
    """Return the Pod with the annotations that the upstream kubelet adds and exposes through the downward API.

    The creation time is used as the time at which the Pod was first seen, so a restart does not change the file.
    """
    metadata = pod["metadata"]
    own = {"kubernetes.io/config.seen": metadata.get("creationTimestamp") or "", "kubernetes.io/config.source": "api"}
    return {**pod, "metadata": {**metadata, "annotations": own | pods.annotations_of(pod)}}


def _item_file(item: KeyToPath | DownwardAPIVolumeFile, data: bytes, default: VolumeFile) -> VolumeFile:
    """Return an item's file, with the default mode or owner if the item sets none. 0 is valid for both."""
    mode, owner = item.get("mode"), item.get("user")
    return VolumeFile(data, default.mode if mode is None else int(mode), default.owner if owner is None else owner)
