"""Pure functions that build sandbox and container specs from a Pod. The caller supplies environment and mounts."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.environment.environment import expand_variables_in_list
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods import qos
from kubus.actors.kubelet.pods.kuberuntime.rootless_limits import RootlessLimits
from kubus.actors.kubelet.pods.kuberuntime.security import (
    check_non_root,
    container_security,
    sandbox_security,
    with_image_user,
)
from kubus.actors.kubelet.runtime.runtime import (
    CONTAINER_HASH,
    CONTAINER_NAME_LABEL,
    OWNER_ANNOTATION,
    POD_NAME_LABEL,
    POD_NAMESPACE_LABEL,
    POD_TERMINATION_GRACE_PERIOD,
    POD_UID_LABEL,
    RESTART_COUNT,
    TERMINATION_MESSAGE_PATH,
    TERMINATION_MESSAGE_POLICY,
    ContainerSpec,
    Device,
    Dns,
    Image,
    Mount,
    NamespaceMode,
    PortMapping,
    Resources,
    SandboxSpec,
)
from kubus.actors.kubelet.runtime.simulated.rules import image_user
from kubus.api.objects.pods import all_containers

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod

MAX_HOSTNAME_LENGTH = 63  # Kubernetes truncates Pod hostnames to this length; the kernel allows 64
DEFAULT_TERMINATION_LOG_PATH = "/dev/termination-log"
_NO_RESOURCES = Resources()


@dataclass(frozen=True, slots=True)
class NodeSettings:
    """The node settings that go into container specs."""

    memory_bytes: int
    owner: str
    seccomp_root: Path
    cluster_domain: str = "cluster.local"
    host_ips: Sequence[str] = ()
    seccomp_default: bool = False  # use RuntimeDefault for containers without a seccomp profile
    rootless: RootlessLimits | None = None
    is_simulated: bool = False  # its specs omit the settings that only real processes need
    mapped_ports: frozenset[tuple[int, str]] = frozenset()  # with their protocols; ports of the machine lead to these
    shares_network_with_original: bool = False  # a node of a fork, without its own network namespace


def log_directory(logs_root: Path, pod: Pod) -> Path:
    """Return a Pod's log directory. Log collectors identify the Pod by its name."""
    return logs_root / f"{pods.namespace(pod)}_{pods.name(pod)}_{pods.uid(pod)}"


def log_path(container_name: str, restart_count: int) -> str:
    return f"{container_name}/{restart_count}.log"


def hostname_of(pod: Pod, domain: str) -> str:
    """Return the hostname that the Pod's processes see."""
    if pod["spec"].get("hostnameOverride"):
        return str(pod["spec"]["hostnameOverride"])
    hostname = pod["spec"].get("hostname") or pods.name(pod)
    hostname = hostname[:MAX_HOSTNAME_LENGTH].rstrip("-.")
    if pod["spec"].get("setHostnameAsFQDN"):
        return fqdn_of(pod, domain) or hostname
    return hostname


def fqdn_of(pod: Pod, domain: str) -> str:
    """Return the Pod's FQDN, or an empty string if it has no subdomain or overrides its hostname."""
    subdomain = pod["spec"].get("subdomain")
    if not subdomain or pod["spec"].get("hostnameOverride"):
        return ""
    hostname = (pod["spec"].get("hostname") or pods.name(pod))[:MAX_HOSTNAME_LENGTH].rstrip("-.")
    return f"{hostname}.{subdomain}.{pods.namespace(pod)}.svc.{domain}"


def sandbox_spec(
    pod: Pod,
    attempt: int,
    dns: Dns | None,
    logs: Path,
    node: NodeSettings,
    runtime_handler: str = "",
    needs_mount_flags: bool = False,
    first_host_id: int = 0,
) -> SandboxSpec:
    spec, annotations = pod["spec"], pods.annotations_of(pod) | {OWNER_ANNOTATION: node.owner}
    network = NamespaceMode.NODE if pods.is_host_network(pod) else NamespaceMode.POD
    if node.is_simulated:
        identity = pods.name(pod), pods.namespace(pod), pods.uid(pod), attempt
        return SandboxSpec(*identity, "", "", "", annotations=annotations, network=network)
    pid = NamespaceMode.CONTAINER
    if spec.get("hostPID"):
        pid = NamespaceMode.NODE
    elif spec.get("shareProcessNamespace"):
        pid = NamespaceMode.POD
    security = spec.get("securityContext") or {}
    return SandboxSpec(
        pod_name=pods.name(pod),
        pod_namespace=pods.namespace(pod),
        pod_uid=pods.uid(pod),
        attempt=attempt,
        hostname="" if pods.is_host_network(pod) else hostname_of(pod, node.cluster_domain),
        log_directory=str(log_directory(logs, pod)),
        qos_class=qos.qos_class(pod),
        pod_resources=qos.pod_resources(pod),
        dns=dns,
        port_mappings=() if pods.is_host_network(pod) else host_port_mappings(pod),
        labels=(pod["metadata"].get("labels") or {}) | _pod_labels(pod),
        annotations=annotations,
        network=network,
        pid=pid,
        ipc=NamespaceMode.NODE if spec.get("hostIPC") else NamespaceMode.POD,
        sysctls={item["name"]: item["value"] for item in security.get("sysctls") or ()},
        security=sandbox_security(pod),
        runtime_handler=runtime_handler,
        needs_mount_flags=needs_mount_flags,
        first_host_id=first_host_id,
    )


def container_spec(
    pod: Pod,
    container: Container,
    restart_count: int,
    image: Image,
    env: Sequence[tuple[str, str]],
    mounts: Sequence[Mount],
    node: NodeSettings,
    devices: Sequence[Device] = (),
    target_id: str = "",
) -> ContainerSpec:
    """Build a container's runtime spec. Raises `ConfigError` if its security context cannot be satisfied."""
    if node.is_simulated:
        image = replace(image, user=image_user(pods.annotations_of(pod), container["name"]))
    check_non_root(pod, container, image)
    variables = dict(env)
    return ContainerSpec(
        name=container["name"],
        attempt=restart_count,
        image=container.get("image", ""),
        image_id=image.id,
        command=expand_variables_in_list(container.get("command") or (), variables),
        args=expand_variables_in_list(container.get("args") or (), variables),
        working_dir=container.get("workingDir") or "",
        env=tuple(env),
        mounts=tuple(mounts),
        block_devices=tuple(devices),
        labels=_pod_labels(pod) | {CONTAINER_NAME_LABEL: container["name"]},
        annotations={
            OWNER_ANNOTATION: node.owner,
            CONTAINER_HASH: pods.container_hash(container),
            RESTART_COUNT: str(restart_count),
            TERMINATION_MESSAGE_PATH: container.get("terminationMessagePath") or DEFAULT_TERMINATION_LOG_PATH,
            TERMINATION_MESSAGE_POLICY: container.get("terminationMessagePolicy") or "File",
            POD_TERMINATION_GRACE_PERIOD: str(int(pods.grace_period_s(pod))),
        },
        log_path=log_path(container["name"], restart_count),
        stdin=bool(container.get("stdin")),
        stdin_once=bool(container.get("stdinOnce")),
        tty=bool(container.get("tty")),
        resources=_NO_RESOURCES if node.is_simulated else qos.container_resources(pod, container, node.memory_bytes),
        security=with_image_user(container_security(pod, container, node.seccomp_root, node.seccomp_default), image),
        target_id=target_id,
        is_finite=pods.runs_to_completion(pod, container),
    )


def _pod_labels(pod: Pod) -> dict[str, str]:
    return {POD_NAME_LABEL: pods.name(pod), POD_NAMESPACE_LABEL: pods.namespace(pod), POD_UID_LABEL: pods.uid(pod)}


def host_port_mappings(pod: Pod) -> tuple[PortMapping, ...]:
    ports = [port for item in all_containers(pod["spec"]) for port in item.get("ports") or () if port.get("hostPort")]
    return tuple(
        PortMapping(port.get("protocol") or "TCP", port["containerPort"], port["hostPort"], port.get("hostIP") or "")
        for port in ports
    )
