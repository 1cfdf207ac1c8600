"""Pure functions that compute the files of configMap, secret, downwardAPI and projected volumes.

A missing object or key raises `ConfigError`, unless it is optional.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from kubus.actors.kubelet.environment.downward import ConfigError, field_ref_value, resource_field_value
from kubus.actors.kubelet.environment.environment import PodEnvironment, decoded_data, find_referenced_object
from kubus.actors.kubelet.pods import pod as pods
from kubus.api import selectors
from kubus.api.pem import normalized_certificates

DEFAULT_MODE = 0o644
RESTRICTED_TOKEN_MODE = 0o600  # the mode of tokens and certificates if the Pod has an fsGroup or a single runAsUser


@dataclass(frozen=True, slots=True)
class VolumeFile:
    data: bytes
    mode: int
    owner: int | None = None  # a UID; None keeps the kubelet's


VolumePayload = Mapping[str, VolumeFile]
Tokens = Callable[[dict[str, Any]], str]  # a serviceAccountToken source -> its current token

CONTENT_SOURCES = ("configMap", "secret", "downwardAPI", "projected")
_RESOURCE_BY_SOURCE_TYPE = {"configMap": "configmaps", "secret": "secrets"}
_MISSING_KEY_MESSAGES = {  # the upstream error messages
    "configmaps": "configmap references non-existent config key",
    "secrets": "references non-existent secret key",
}


def build_volume_files(
    pod: pods.Pod, volume: dict[str, Any], sources: PodEnvironment, tokens: Tokens
) -> dict[str, VolumeFile]:
    """Return the files of a volume whose source is one of CONTENT_SOURCES."""
    for field in CONTENT_SOURCES:
        source = volume.get(field)
        if source is None:
            continue
        mode = source.get("defaultMode", DEFAULT_MODE)
        if field != "projected":
            return _source_files(pod, field, _with_secret_name_as_name(field, source), mode, sources, tokens)
        files: dict[str, VolumeFile] = {}
        for projection in source.get("sources") or ():
            for kind, part in projection.items():
                files |= _source_files(pod, kind, part, mode, sources, tokens)
        return files
    raise ConfigError(f"volume {volume['name']} has no configMap, secret, downwardAPI or projected source")


def referenced_objects(pod: pods.Pod) -> set[tuple[str, str]]:
    """Return the (kind, name) of every ConfigMap and Secret that the Pod's volumes reference."""
    found: set[tuple[str, str]] = set()
    for volume in pod["spec"].get("volumes") or ():
        parts = [
            (field, _with_secret_name_as_name(field, volume[field]))
            for field in _RESOURCE_BY_SOURCE_TYPE
            if volume.get(field)
        ]
        for projection in (volume.get("projected") or {}).get("sources") or ():
            parts += list(projection.items())
        found |= {
            (_RESOURCE_BY_SOURCE_TYPE[kind], part["name"]) for kind, part in parts if kind in _RESOURCE_BY_SOURCE_TYPE
        }
    return found


def projected_sources(pod: pods.Pod, kind: str) -> list[dict[str, Any]]:
    """Return the sources of one kind, such as serviceAccountToken, from all projected volumes of a Pod."""
    return [
        projection[kind]
        for volume in pod["spec"].get("volumes") or ()
        for projection in (volume.get("projected") or {}).get("sources") or ()
        if projection.get(kind)
    ]


def token_sources(pod: pods.Pod) -> list[dict[str, Any]]:
    return projected_sources(pod, "serviceAccountToken")


def _with_secret_name_as_name(field: str, source: dict[str, Any]) -> dict[str, Any]:
    """Normalize a secret volume's `secretName` to `name`, which all other sources use."""
    return {**source, "name": source["secretName"]} if field == "secret" else source


def _source_files(
    pod: pods.Pod, kind: str, part: dict[str, Any], mode: int, sources: PodEnvironment, tokens: Tokens
) -> dict[str, VolumeFile]:
    if kind in _RESOURCE_BY_SOURCE_TYPE:
        return _object_files(_RESOURCE_BY_SOURCE_TYPE[kind], part, mode, sources)
    if kind == "downwardAPI":
        return _downward_files(pod, part, mode, sources)
    user = common_run_as_user(pod)
    if user is not None or (pod["spec"].get("securityContext") or {}).get("fsGroup") is not None:
        mode = RESTRICTED_TOKEN_MODE
    return {path: VolumeFile(data, mode, user) for path, data in _credentials(kind, part, sources, tokens).items()}


def _credentials(kind: str, part: dict[str, Any], sources: PodEnvironment, tokens: Tokens) -> dict[str, bytes]:
    if kind == "serviceAccountToken":
        return {part["path"]: tokens(part).encode()}
    if kind == "clusterTrustBundle" and sources.trust_bundles is not None:
        return {part["path"]: _trust_anchors(part, sources.trust_bundles)}
    if kind == "podCertificate" and sources.certificate is not None:
        key, chain = sources.certificate(part)
        by_field = {"credentialBundlePath": key + chain, "keyPath": key, "certificateChainPath": chain}
        return {part[field]: data for field, data in by_field.items() if part.get(field)}
    raise ConfigError(f"projected volume source {kind} is not supported")


def _trust_anchors(part: dict[str, Any], bundles: Sequence[dict[str, Any]]) -> bytes:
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


def common_run_as_user(pod: pods.Pod) -> int | None:
    """Return the runAsUser shared by all containers of a Pod, or None if it is unset or differs."""
    of_pod = (pod["spec"].get("securityContext") or {}).get("runAsUser")
    users = {
        (container.get("securityContext") or {}).get("runAsUser", of_pod)
        for container in (*pods.init_containers(pod), *pods.containers(pod))
    }
    return users.pop() if len(users) == 1 else None


def _object_files(kind: str, part: dict[str, Any], mode: int, sources: PodEnvironment) -> dict[str, VolumeFile]:
    found = find_referenced_object(kind, part, sources.lookup)
    if found is None:
        return {}
    data = decoded_data(kind, found)
    items = part.get("items")
    if not items:
        return {key: VolumeFile(value, mode) for key, value in data.items()}
    files = {}
    for item in items:
        if item["key"] in data:
            files[item["path"]] = VolumeFile(data[item["key"]], _file_mode(item, mode))
        elif not part.get("optional"):
            raise ConfigError(f"{_MISSING_KEY_MESSAGES[kind]}: {item['key']}")
    return files


def _downward_files(pod: pods.Pod, part: dict[str, Any], mode: int, sources: PodEnvironment) -> dict[str, VolumeFile]:
    files = {}
    for item in part.get("items") or ():
        if item.get("fieldRef"):
            text = field_ref_value(
                _with_kubelet_annotations(pod), item["fieldRef"]["fieldPath"], sources.pod_ips, sources.host_ips
            )
        else:
            text = resource_field_value(pod, "", item["resourceFieldRef"], sources.allocatable or {})
        files[item["path"]] = VolumeFile(text.encode(), _file_mode(item, mode))
    return files


def _with_kubelet_annotations(pod: pods.Pod) -> pods.Pod:
    """Return the Pod with the annotations that the upstream kubelet adds and exposes through the downward API.

    The creation time is used as the time at which the Pod was first seen, so a restart does not change the file.
    """
    metadata = pod["metadata"]
    own = {"kubernetes.io/config.seen": metadata.get("creationTimestamp") or "", "kubernetes.io/config.source": "api"}
    return {**pod, "metadata": {**metadata, "annotations": own | pods.annotations(pod)}}


def _file_mode(item: Mapping[str, Any], default: int) -> int:
    """Return a file's mode, or the default if it is unset. 0 is a valid mode."""
    return default if item.get("mode") is None else int(item["mode"])
