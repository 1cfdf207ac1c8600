"""The state of a Pod, its containers, its host ports and the PersistentVolumeClaims of its volumes.

Functions that also apply to Pod templates take a PodSpec. None of them modifies its argument.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from kubus.api import features
from kubus.api.meta import condition_of, is_terminating, parse_time

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, ContainerStatus, Pod, PodSpec, Volume
    from kubus.runtime.objects import Object

TERMINAL_PHASES = frozenset({"Succeeded", "Failed"})
MIRROR_ANNOTATION = "kubernetes.io/config.mirror"  # of a mirror Pod, which represents a static Pod in the API
HELM_HOOK = "helm.sh/hook"  # an annotation with the events at which Helm creates an object
ANY_ADDRESS = "0.0.0.0"  # the default hostIP of a host port
NEVER = float("inf")
IPC_SYSCTL_PREFIXES = ("fs.mqueue.", "kernel.msg", "kernel.sem", "kernel.shm")  # with hostIPC, these are the host's


class HostPort(NamedTuple):
    ip: str
    protocol: str
    port: int


def phase(pod: Pod | Object) -> str:
    return (pod.get("status") or {}).get("phase") or "Pending"


def is_terminal(pod: Pod | Object) -> bool:
    """Return whether the Pod's phase is Succeeded or Failed. Such a Pod never starts again."""
    status = pod.get("status")
    return status is not None and "phase" in status and status["phase"] in TERMINAL_PHASES


def is_active(pod: Pod | Object) -> bool:
    """Return whether the Pod counts as a replica, that is, it has not finished and is not being deleted."""
    return not is_terminal(pod) and not is_terminating(pod)


def is_ready(pod: Pod | Object) -> bool:
    ready = condition_of(pod, "Ready")
    return ready is not None and ready.get("status") == "True"


def available_at(pod: Pod | Object, min_ready_s: int) -> float:
    """Return the Unix time at which the Pod has been ready for `min_ready_s` seconds, or NEVER if it is not ready."""
    ready = condition_of(pod, "Ready")
    if ready is None or ready.get("status") != "True":
        return NEVER
    if min_ready_s == 0:
        return 0.0
    try:
        return parse_time(ready.get("lastTransitionTime") or "") + min_ready_s
    except ValueError:
        return NEVER


def is_available(pod: Pod | Object, min_ready_s: int, now: float) -> bool:
    return available_at(pod, min_ready_s) <= now


def is_mirror(pod: Pod | Object) -> bool:
    return MIRROR_ANNOTATION in (pod["metadata"].get("annotations") or ())


def is_helm_hook(obj: Pod | Object) -> bool:
    """Return whether Helm waits for the end of this Pod or Job, for example as a test."""
    return HELM_HOOK in (obj["metadata"].get("annotations") or ())


def marks_helm_test(annotations: Mapping[str, str]) -> bool:
    """Return whether these are the annotations of a Pod or Job that `helm test` runs."""
    events = (event.strip().lower() for event in annotations.get(HELM_HOOK, "").split(","))
    return any(event in ("test", "test-success") for event in events)


def priority(pod: Pod | Object) -> int:
    return pod["spec"].get("priority") or 0


def pod_ips(pod: Pod | Object) -> list[str]:
    """Return the IPs in a Pod's status, with the primary one first."""
    status = pod.get("status") or {}
    return [entry["ip"] for entry in status.get("podIPs") or ()] or ([status["podIP"]] if status.get("podIP") else [])


def container_statuses(pod: Pod | Object) -> list[ContainerStatus]:
    """Return the statuses of the Pod's init containers, followed by those of its regular containers."""
    status = pod.get("status") or {}
    return [*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())]


def is_sidecar(container: Container | Object) -> bool:
    """Return whether an init container is a sidecar (KEP-753). The result has no meaning for a regular container."""
    return container.get("restartPolicy") == "Always"


def sidecars(spec: PodSpec | Object) -> list[Container]:
    return [container for container in spec.get("initContainers") or () if is_sidecar(container)]


def long_running_containers(spec: PodSpec | Object) -> list[Container]:
    """Return the regular containers and then the sidecars, which is the order in which a named port is looked up."""
    return [*(spec.get("containers") or ()), *sidecars(spec)]


def init_and_regular_containers(spec: PodSpec | Object) -> list[Container]:
    """Return the containers that can have resources and ports, in the order in which they start."""
    return [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]


def all_containers(spec: PodSpec | Object) -> list[Container]:
    """Return the init, regular and ephemeral containers, in that order."""
    return [*init_and_regular_containers(spec), *(spec.get("ephemeralContainers") or ())]


def host_ports(spec: PodSpec | Object) -> set[HostPort]:
    """Return the host ports that a Pod holds for as long as it runs."""
    containers = spec.get("containers") or []
    if spec.get("initContainers") and features.enabled("SidecarHostPorts"):
        containers = long_running_containers(spec)
    return {
        HostPort(port.get("hostIP") or ANY_ADDRESS, port.get("protocol") or "TCP", port["hostPort"])
        for container in containers
        for port in container.get("ports") or ()
        if port.get("hostPort")
    }


def is_address_taken(ip: str, taken: Collection[str]) -> bool:
    """Return whether a host port cannot use `ip`, given the addresses on which its protocol and number are in use."""
    return bool(taken) and (ip == ANY_ADDRESS or ip in taken or ANY_ADDRESS in taken)


def host_ports_conflict(wanted: Collection[HostPort], taken: Iterable[HostPort]) -> bool:
    """Return whether any wanted host port conflicts with one that is in use on the same node."""
    if not wanted:
        return False
    addresses: dict[tuple[str, int], set[str]] = {}
    for ip, protocol, port in taken:
        addresses.setdefault((protocol, port), set()).add(ip)
    return any(is_address_taken(ip, addresses.get((protocol, port), ())) for ip, protocol, port in wanted)


def volume_claim_name(pod_name: str, volume: Volume | Object) -> str | None:
    """Return the name of the PVC behind a Pod's volume, which is generated for an ephemeral volume, or None."""
    if source := volume.get("persistentVolumeClaim"):
        return source.get("claimName")
    return None if volume.get("ephemeral") is None else f"{pod_name}-{volume.get('name', '')}"
