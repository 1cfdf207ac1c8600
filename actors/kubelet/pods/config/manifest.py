"""Parsing, validation and defaulting of static Pod manifests.

No API server has validated these files, so the structs here declare the Pod fields that the kubelet relies on. An
invalid file is rejected with the location of the error instead of crashing the kubelet. The API server validates the
remaining fields when the mirror Pod is created.
"""

import hashlib
from collections.abc import Iterator
from itertools import chain
from typing import TYPE_CHECKING, Annotated, Any, Literal

import msgspec

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.pod import CONFIG_HASH, CONFIG_SOURCE, FILE_CONFIG_SOURCE
from kubus.api import names
from kubus.api.meta import deep_copy
from kubus.api.objects.container_defaults import default_requests_to_limits
from kubus.api.objects.pods import all_containers, init_and_regular_containers
from kubus.api.quantity import parse_quantity
from kubus.runtime.user_files.documents import SETTINGS, Document, Rules, parse_document, parse_key_path
from kubus.runtime.user_files.files import UserFileError, Warn, log_warning

if TYPE_CHECKING:
    from kubus.api_types import core_v1
    from kubus.api_types.core_v1 import Pod

_RULES = Rules(SETTINGS.limits, SETTINGS.line_depth)  # the lower limits, because the kubelet's event loop parses
MAX_MANIFEST_BYTES = _RULES.limits.max_bytes

NonEmptyString = Annotated[str, msgspec.Meta(min_length=1)]
Port = Annotated[int, msgspec.Meta(ge=1, le=65535)]
NonNegativeInt = Annotated[int, msgspec.Meta(ge=0)]
Quantities = dict[str, str | int | float]

# Sources that need API objects.
API_VOLUME_SOURCES = ("secret", "configMap", "persistentVolumeClaim", "ephemeral")
API_PROJECTED_SOURCES = ("secret", "configMap", "serviceAccountToken", "clusterTrustBundle", "podCertificate")
API_ENV_SOURCES = ("secretKeyRef", "configMapKeyRef")


class InvalidManifestError(Exception):
    """An error for a file that does not contain a valid static Pod."""


class Resources(msgspec.Struct):
    limits: Quantities | None = None
    requests: Quantities | None = None


class ContainerPort(msgspec.Struct, rename="camel"):
    container_port: Port
    host_port: Annotated[int, msgspec.Meta(ge=0, le=65535)] | None = None
    host_ip: str | None = msgspec.field(default=None, name="hostIP")
    name: str | None = None
    protocol: str | None = None


class FieldRef(msgspec.Struct, rename="camel"):
    field_path: NonEmptyString


class ResourceRef(msgspec.Struct, rename="camel"):
    resource: NonEmptyString
    container_name: str | None = None
    divisor: str | int | None = None


class FileKeySelector(msgspec.Struct, rename="camel"):
    volume_name: NonEmptyString
    path: NonEmptyString
    key: NonEmptyString
    optional: bool | None = None


class ValueFrom(msgspec.Struct, rename="camel"):
    field_ref: FieldRef | None = None
    resource_field_ref: ResourceRef | None = None
    file_key_ref: FileKeySelector | None = None


class EnvVar(msgspec.Struct, rename="camel"):
    name: NonEmptyString
    value: str | None = None
    value_from: ValueFrom | None = None


class HttpHeader(msgspec.Struct):
    name: str
    value: str


class Exec(msgspec.Struct):
    command: list[str] | None = None


class HttpGet(msgspec.Struct, rename="camel"):
    port: Port | NonEmptyString
    path: str | None = None
    host: str | None = None
    scheme: str | None = None
    http_headers: list[HttpHeader] | None = None


class TcpSocket(msgspec.Struct):
    port: Port | NonEmptyString
    host: str | None = None


class Grpc(msgspec.Struct):
    port: Port
    service: str | None = None


class Sleep(msgspec.Struct):
    seconds: NonNegativeInt


class Handler(msgspec.Struct, rename="camel"):
    exec: Exec | None = None
    http_get: HttpGet | None = None
    tcp_socket: TcpSocket | None = None
    grpc: Grpc | None = None
    sleep: Sleep | None = None


class Probe(Handler, rename="camel"):
    initial_delay_seconds: NonNegativeInt | None = None
    period_seconds: NonNegativeInt | None = None
    timeout_seconds: NonNegativeInt | None = None
    success_threshold: NonNegativeInt | None = None
    failure_threshold: NonNegativeInt | None = None
    termination_grace_period_seconds: NonNegativeInt | None = None


class Lifecycle(msgspec.Struct, rename="camel"):
    post_start: Handler | None = None
    pre_stop: Handler | None = None
    stop_signal: str | None = None


class VolumeMount(msgspec.Struct, rename="camel"):
    name: NonEmptyString
    mount_path: NonEmptyString
    sub_path: str | None = None
    sub_path_expr: str | None = None
    read_only: bool | None = None
    recursive_read_only: str | None = None
    mount_propagation: Literal["None", "HostToContainer", "Bidirectional"] | None = None


class VolumeDevice(msgspec.Struct, rename="camel"):
    name: NonEmptyString
    device_path: NonEmptyString


class Capabilities(msgspec.Struct):
    add: list[str] | None = None
    drop: list[str] | None = None


class SecurityProfile(msgspec.Struct, rename="camel"):
    type: str
    localhost_profile: str | None = None


class SecurityContext(msgspec.Struct, rename="camel"):
    """The security context of a container or a Pod."""

    run_as_user: NonNegativeInt | None = None
    run_as_group: NonNegativeInt | None = None
    run_as_non_root: bool | None = None
    privileged: bool | None = None
    allow_privilege_escalation: bool | None = None
    read_only_root_filesystem: bool | None = None
    proc_mount: str | None = None
    capabilities: Capabilities | None = None
    seccomp_profile: SecurityProfile | None = None
    app_armor_profile: SecurityProfile | None = None
    fs_group: NonNegativeInt | None = None
    fs_group_change_policy: str | None = None
    supplemental_groups: list[NonNegativeInt] | None = None
    supplemental_groups_policy: str | None = None
    sysctls: list[HttpHeader] | None = None


class Container(msgspec.Struct, rename="camel"):
    name: str
    image: NonEmptyString
    command: list[str] | None = None
    args: list[str] | None = None
    working_dir: str | None = None
    env: list[EnvVar] | None = None
    env_from: list[dict[str, Any]] | None = None
    ports: list[ContainerPort] | None = None
    resources: Resources | None = None
    volume_mounts: list[VolumeMount] | None = None
    volume_devices: list[VolumeDevice] | None = None
    image_pull_policy: Literal["Always", "IfNotPresent", "Never"] | None = None
    restart_policy: Literal["Always", "OnFailure", "Never"] | None = None
    lifecycle: Lifecycle | None = None
    liveness_probe: Probe | None = None
    readiness_probe: Probe | None = None
    startup_probe: Probe | None = None
    security_context: SecurityContext | None = None
    termination_message_path: str | None = None
    termination_message_policy: str | None = None
    stdin: bool | None = None
    stdin_once: bool | None = None
    tty: bool | None = None


class HostPath(msgspec.Struct):
    path: NonEmptyString
    type: str | None = None


class EmptyDir(msgspec.Struct, rename="camel"):
    medium: str | None = None
    size_limit: str | int | None = None


class ProjectedVolumeSource(msgspec.Struct, rename="camel"):
    sources: list[dict[str, dict[str, Any]]] | None = None
    default_mode: NonNegativeInt | None = None


class DownwardApiVolumeFile(msgspec.Struct, rename="camel"):
    path: NonEmptyString
    field_ref: FieldRef | None = None
    resource_field_ref: ResourceRef | None = None
    mode: NonNegativeInt | None = None


class DownwardApiVolumeSource(msgspec.Struct, rename="camel"):
    items: list[DownwardApiVolumeFile] | None = None
    default_mode: NonNegativeInt | None = None


class Volume(msgspec.Struct, rename="camel"):
    name: str
    host_path: HostPath | None = None
    empty_dir: EmptyDir | None = None
    projected: ProjectedVolumeSource | None = None
    downward_api: DownwardApiVolumeSource | None = msgspec.field(default=None, name="downwardAPI")
    image: dict[str, str] | None = None


class HostAlias(msgspec.Struct):
    ip: NonEmptyString
    hostnames: list[str] | None = None


class DnsOption(msgspec.Struct):
    name: str | None = None
    value: str | None = None


class DnsConfig(msgspec.Struct):
    nameservers: list[str] | None = None
    searches: list[str] | None = None
    options: list[DnsOption] | None = None


class ReadinessGate(msgspec.Struct, rename="camel"):
    condition_type: NonEmptyString


class PodSpec(msgspec.Struct, rename="camel"):
    containers: Annotated[list[Container], msgspec.Meta(min_length=1)]
    init_containers: list[Container] | None = None
    volumes: list[Volume] | None = None
    restart_policy: Literal["Always", "OnFailure", "Never"] | None = None
    termination_grace_period_seconds: NonNegativeInt | None = None
    active_deadline_seconds: NonNegativeInt | None = None
    node_selector: dict[str, str] | None = None
    host_network: bool | None = None
    host_pid: bool | None = msgspec.field(default=None, name="hostPID")
    host_ipc: bool | None = msgspec.field(default=None, name="hostIPC")
    host_users: bool | None = None
    share_process_namespace: bool | None = None
    hostname: str | None = None
    hostname_override: str | None = None
    subdomain: str | None = None
    set_hostname_as_fqdn: bool | None = msgspec.field(default=None, name="setHostnameAsFQDN")
    host_aliases: list[HostAlias] | None = None
    dns_policy: str | None = None
    dns_config: DnsConfig | None = None
    enable_service_links: bool | None = None
    priority: int | None = None
    priority_class_name: str | None = None
    runtime_class_name: str | None = None
    security_context: SecurityContext | None = None
    image_pull_secrets: list[dict[str, str]] | None = None
    tolerations: list[dict[str, Any]] | None = None
    readiness_gates: list[ReadinessGate] | None = None
    overhead: Quantities | None = None
    resources: Resources | None = None


class Metadata(msgspec.Struct):
    name: str
    namespace: str | None = None
    labels: dict[str, str] | None = None
    annotations: dict[str, str] | None = None


class Manifest(msgspec.Struct, rename="camel"):
    api_version: str
    kind: str
    metadata: Metadata
    spec: PodSpec


def read_manifest(data: bytes, path: str, node: str, warn: Warn = log_warning) -> Pod:
    """Parse a static Pod manifest. The node name is appended to the Pod name, and the UID is a hash of the file."""
    try:
        document = parse_document(data, path, _RULES)
        _validate_pod(document, node)
    except UserFileError as error:
        raise InvalidManifestError(str(error)) from error
    document.warn_about_duplicates(warn)
    pod: Pod = document.value
    metadata, spec = pod["metadata"].copy(), pod["spec"].copy()
    digest = hashlib.md5(f"{node}\0{path}\0".encode() + data, usedforsecurity=False).hexdigest()
    metadata |= {
        "name": f"{metadata['name']}-{node}",
        "namespace": metadata.get("namespace") or "default",
        "uid": digest,
        "annotations": {**(metadata.get("annotations") or {}), CONFIG_SOURCE: FILE_CONFIG_SOURCE, CONFIG_HASH: digest},
    }
    _apply_defaults(spec, node)
    return {"kind": "Pod", "apiVersion": "v1", "metadata": metadata, "spec": spec, "status": {}}


def _validate_pod(document: Document, node: str) -> None:
    try:
        shape = msgspec.convert(document.value, Manifest)
    except msgspec.ValidationError as error:
        raise document.error(parse_key_path(str(error).partition("`$")[2]), f"not a valid v1 Pod: {error}") from error
    if (shape.api_version, shape.kind) != ("v1", "Pod"):
        raise document.error(("kind",), f"must contain a v1 Pod, not {shape.api_version} {shape.kind}")
    if wrong := next(chain(_validation_errors(shape, node), _reference_errors(document.value)), None):
        raise document.error(parse_key_path(wrong.partition(":")[0]), f"not a valid static Pod: {wrong}")


def _validation_errors(shape: Manifest, node: str) -> Iterator[str]:
    """Yield validation errors for quantities and for names, which are used as directory names."""
    for reason in names.dns_subdomain(f"{shape.metadata.name}-{node}"):
        yield f"metadata.name: {reason}"
    for reason in names.dns_label(shape.metadata.namespace or "default"):
        yield f"metadata.namespace: {reason}"
    spec = shape.spec
    containers = [*spec.containers, *(spec.init_containers or ())]
    for item in (*containers, *(spec.volumes or ())):
        for reason in names.dns_label(item.name):
            yield f"{item.name!r}: {reason}"
    if len({item.name for item in containers}) < len(containers):
        yield "two containers have the same name"
    declared = [part for owner in (*containers, spec) if (part := owner.resources) is not None]
    limits = {volume.name: volume.empty_dir.size_limit or 0 for volume in spec.volumes or () if volume.empty_dir}
    amounts = [limits, spec.overhead, *(listed for part in declared for listed in (part.limits, part.requests))]
    for name, amount in (pair for listed in amounts for pair in (listed or {}).items()):
        try:
            parse_quantity(amount)
        except ValueError as error:
            yield f"{name}: {error}"


def _reference_errors(pod: Pod) -> Iterator[str]:
    """Yield an error for each reference to an API object, because static Pods must run without the API server."""
    for where in _api_references(pod):
        yield f"{where} references an API object, which static Pods cannot do"


def _api_references(pod: Pod) -> Iterator[str]:
    """Yield the paths of the Pod fields that reference API objects."""
    spec = pod["spec"]
    if spec.get("ephemeralContainers"):
        yield "ephemeralContainers"
    if spec.get("resourceClaims"):
        yield "resourceClaims"
    for volume in spec.get("volumes") or ():
        yield from (f"volumes[{volume['name']}].{source}" for source in API_VOLUME_SOURCES if source in volume)
        for part in (volume.get("projected") or {}).get("sources") or ():
            yield from (f"volumes[{volume['name']}].projected.{kind}" for kind in API_PROJECTED_SOURCES if kind in part)
    for container in all_containers(pod["spec"]):
        where = f"containers[{container['name']}]"
        if container.get("envFrom"):
            yield f"{where}.envFrom"
        for variable in container.get("env") or ():
            source = variable.get("valueFrom") or {}
            yield from (f"{where}.env[{variable['name']}].{kind}" for kind in API_ENV_SOURCES if kind in source)


def _apply_defaults(spec: core_v1.PodSpec, node: str) -> None:
    """Apply the API server defaults that the kubelet relies on."""
    spec["nodeName"] = node
    spec.setdefault("restartPolicy", "Always")
    spec.setdefault("terminationGracePeriodSeconds", pods.DEFAULT_GRACE_PERIOD_S)
    tolerations = list(spec.get("tolerations") or ())
    spec["tolerations"] = [*tolerations, {"operator": "Exists", "effect": "NoExecute"}]
    spec["priority"] = spec.get("priority") or 0
    spec.pop("serviceAccountName", None)
    spec.pop("serviceAccount", None)
    spec.pop("affinity", None)
    for container in init_and_regular_containers(spec):
        if container.get("resources"):
            container["resources"] = deep_copy(container["resources"])  # a YAML alias may share the requests
            default_requests_to_limits(container["resources"])
