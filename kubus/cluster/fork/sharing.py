"""Finds the objects through which a copy and its original would affect each other. It performs no I/O."""

import re
from collections.abc import Iterator
from pathlib import PurePosixPath

import msgspec

from kubus.api.config import ClusterConfig
from kubus.api.load_balancer import is_managed_by_kubus
from kubus.api.meta import Object, key_of
from kubus.api.monitoring.targets import is_actor_pod
from kubus.api.objects import local_volumes
from kubus.api.objects.pods import init_and_regular_containers, is_terminal
from kubus.cluster.backup.inventory import PV_PREFIX
from kubus.cluster.fork.addresses import AddressMap
from kubus.cluster.fork.objects import PODS, SERVICE_CIDRS, SERVICES, Values, stored_objects
from kubus.node.standard_paths import KUBELET_ROOT, is_private_path

CRON_JOBS = b"/registry/batch/cronjobs/"
EVENTS = b"/registry/events/"
WEBHOOK_CONFIGURATIONS = tuple(
    b"/registry/admissionregistration.k8s.io/%swebhookconfigurations/" % kind for kind in (b"mutating", b"validating")
)
DEFAULT_SERVICE_CIDR = "kubernetes"
NETWORK_VOLUME_TYPES = ("nfs", "iscsi", "fc")
_IPV4_PATTERN = re.compile(rb"(?<![\d.])\d{1,3}(?:\.\d{1,3}){3}(?![\d/])")


def find_conflicts(values: Values, config: ClusterConfig, *, shares_network: bool) -> list[str]:
    """Return the data and addresses that both clusters would use. Raises EncryptedObjectError.

    `shares_network` means that both clusters run in the machine's network namespace.
    """
    found = [
        f"PersistentVolume {key_of(volume)} has its data outside the data directory"
        for _, volume in stored_objects(values, PV_PREFIX)
        if not local_volumes.is_local(volume) and not _is_private_volume(volume["spec"], config)
    ]
    for name, spec in _pod_specs(values):
        found += [f"{name} {use}" for use in _shared_storage(spec, config)]
        if shares_network and _is_in_machine_network(spec, config):
            found += [f"{name} {use}" for use in _shared_ports(spec)]
    return found + (list(_shared_service_addresses(values)) if shares_network else [])


def find_refused_pods(values: Values, config: ClusterConfig) -> list[str]:
    """Return a warning for each Pod that does not start in a copy that is in the machine's network namespace."""
    return [
        f"{name} cannot start in the copy, because it could reach the original through hostNetwork"
        for name, spec in _pod_specs(values)
        if spec.get("hostNetwork") and _is_in_machine_network(spec, config)
    ]


def _is_in_machine_network(spec: Object, config: ClusterConfig) -> bool:
    node = config.nodes.get(spec.get("nodeName") or "")
    return not (node and node.own_network)


def _pod_specs(values: Values) -> Iterator[tuple[str, Object]]:
    for _, pod in stored_objects(values, PODS):
        if not is_terminal(pod) and not is_actor_pod(pod):
            yield f"Pod {key_of(pod)}", pod["spec"]
    for _, job in stored_objects(values, CRON_JOBS):
        yield f"CronJob {key_of(job)}", job["spec"]["jobTemplate"]["spec"]["template"]["spec"]


def _is_private_volume(spec: Object, config: ClusterConfig) -> bool:
    source = spec.get("hostPath") or spec.get("local")
    return bool(source and is_private_path(source["path"], config))


def _reaches_machine(host_path: str, config: ClusterConfig) -> bool:
    """Return whether a Pod can write to files of the machine through a host path, on any node."""
    if not config.private_host_paths:
        return not PurePosixPath(host_path).is_relative_to(KUBELET_ROOT)
    return not is_private_path(host_path, config)


def _shared_storage(spec: Object, config: ClusterConfig) -> Iterator[str]:
    mounts = [mount for container in init_and_regular_containers(spec) for mount in container.get("volumeMounts") or ()]
    writable = {mount["name"] for mount in mounts if not mount.get("readOnly")}
    for volume in (each for each in spec.get("volumes") or () if each["name"] in writable):
        path = (volume.get("hostPath") or {}).get("path")
        if path and _reaches_machine(path, config):
            yield f"can write to the host path {path}"
        elif any(kind in volume for kind in NETWORK_VOLUME_TYPES):
            yield f"can write to the network volume {volume['name']}"


def _shared_ports(spec: Object) -> Iterator[str]:
    if spec.get("hostNetwork"):  # it does not start in the copy
        return
    ports = (port for container in init_and_regular_containers(spec) for port in container.get("ports") or ())
    yield from (f"uses the host port {port['hostPort']}" for port in ports if port.get("hostPort"))


def _shared_service_addresses(values: Values) -> Iterator[str]:
    for _, service in stored_objects(values, SERVICES):
        ingress = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
        foreign = [] if is_managed_by_kubus(service) else [each["ip"] for each in ingress if each.get("ip")]
        for address in (*(service["spec"].get("externalIPs") or ()), *foreign):
            yield f"Service {key_of(service)} uses the external address {address}"
    for _, cidr in stored_objects(values, SERVICE_CIDRS):
        if key_of(cidr) != DEFAULT_SERVICE_CIDR:
            yield f"ServiceCIDR {key_of(cidr)} has the addresses {', '.join(cidr['spec']['cidrs'])}"


def find_external_webhooks(values: Values) -> list[str]:
    """Return a warning for each admission webhook with a URL, which both clusters call."""
    found = (
        msgspec.json.decode(value)
        for key, value in values.items()
        if key.startswith(WEBHOOK_CONFIGURATIONS) and value.startswith(b"{")
    )
    urls = {hook["clientConfig"].get("url") for each in found for hook in each.get("webhooks") or ()}
    return [f"both clusters call the admission webhook at {url}" for url in sorted(filter(None, urls))]


def find_stale_addresses(original: Values, copy: Values, moved: AddressMap) -> list[str]:
    """Return a warning for each object of the copy that still contains the cluster IP of a Service of the original."""
    addresses = {service["spec"].get("clusterIP") or "" for _, service in stored_objects(original, SERVICES)}
    changed = {address.encode() for address in addresses if moved.translate(address) != address}
    warnings = []
    for key, value in copy.items():
        if changed and value.startswith(b"{") and not key.startswith((EVENTS, SERVICES)):
            for address in sorted(each.decode() for each in changed.intersection(_IPV4_PATTERN.findall(value))):
                obj = msgspec.json.decode(value)
                warnings.append(
                    f"{obj['kind']} {key_of(obj)} contains {address}, an unreachable Service of the original; "
                    f"in the copy, that Service has the address {moved.translate(address)}"
                )
    return warnings
