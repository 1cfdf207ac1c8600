"""Checks that no address and no volume is given to two objects."""

from collections.abc import Callable
from functools import partial
from ipaddress import ip_network

from kubus.api.meta import Object
from kubus.simulation.invariants.fields import claim_names, must_keep_running, node_of, phase_of, status_of
from kubus.simulation.invariants.history import History, Record
from kubus.simulation.invariants.violation import Violation


def check_pod_ips(history: History, pod: Record) -> None:
    """Running Pods have different IPs.

    After a node has lost its sandboxes, its Pods get new IPs and report them one by one. During faults, only the
    convergence check therefore applies.
    """
    if history.is_calm:
        _check_unique(history, pod, "pod-ip-unique", partial(pod_ips, history))


def pod_ips(history: History, pod: Object) -> list[str]:
    """Return the IPs that no other Pod may have.

    Deleting a Node frees its Pod CIDR. As in Kubernetes, the sandboxes on that machine keep their IPs, even if the
    kubelet registers a new Node with another CIDR.
    """
    if pod["spec"].get("hostNetwork") or not must_keep_running(pod):
        return []
    node = history.latest("nodes", node_of(pod))
    if node and (node.new is None or history.by_uid[pod["metadata"]["uid"]].binding_revision < node.created_revision):
        return []
    return [entry["ip"] for entry in status_of(pod).get("podIPs") or ()]


def check_pod_cidrs(history: History, node: Record) -> None:
    """The Pod CIDRs of Nodes never change and never overlap."""
    before, after = _pod_cidrs(node.old), _pod_cidrs(node.new)
    if node.new is None or before == after:
        return
    if before:
        raise Violation("pod-cidr-unique", f"{node} changed its Pod CIDRs from {before} to {after}")
    networks = [ip_network(cidr, strict=False) for cidr in after]
    for other in history.stored("nodes"):
        for cidr in _pod_cidrs(other.new):
            if other is not node and any(map(ip_network(cidr, strict=False).overlaps, networks)):
                raise Violation("pod-cidr-unique", f"{node} got {', '.join(after)}, but {other} has {cidr}")


def _pod_cidrs(node: Object | None) -> list[str]:
    return (node or {}).get("spec", {}).get("podCIDRs") or []


def check_service_addresses(history: History, service: Record) -> None:
    """Services have different cluster IPs and node ports. One Service may use a node port for several protocols."""
    _check_unique(history, service, "cluster-ip-unique", _cluster_ips)
    _check_unique(history, service, "node-port-unique", _node_ports)


def _cluster_ips(service: Object) -> list[str]:
    return [address for address in service["spec"].get("clusterIPs") or () if address != "None"]


def _node_ports(service: Object) -> list[str]:
    ports = [port.get("nodePort") for port in service["spec"].get("ports") or ()]
    return [f"node port {port}" for port in (*ports, service["spec"].get("healthCheckNodePort")) if port]


def check_claim(history: History, claim: Record) -> None:
    """A PersistentVolume has one bound claim, which keeps its volume and outlives the Pods that run with it.

    A stale scheduler can bind a Pod after the claim's deletion began. Such a Pod does not protect the claim.
    """
    _check_unique(history, claim, "one-claim-per-volume", _bound_volumes)
    before = claim.old["spec"].get("volumeName") if claim.old else None
    if before and before != claim.last["spec"].get("volumeName"):
        raise Violation("one-claim-per-volume", f"{claim} left its volume {before}")
    if claim.new is not None or claim.deletion_revision is None:
        return
    for pod in history.stored("pods", claim.namespace):
        is_earlier = 0 < pod.binding_revision < claim.deletion_revision
        if is_earlier and claim.name in claim_names(pod.last) and must_keep_running(pod.last):
            raise Violation("volume-in-use-kept", f"{claim} was removed while {pod} runs")


def check_volume(history: History, volume: Record) -> None:
    """A PersistentVolume is neither released nor removed while its bound claim exists."""
    if volume.old is None or (volume.new is not None and phase_of(volume.new) != "Released"):
        return
    claim = history.by_uid.get((volume.old["spec"].get("claimRef") or {}).get("uid", ""))
    if claim and claim.new and _bound_volumes(claim.new) == [volume.name]:
        raise Violation("volume-in-use-kept", f"{volume} was released although {claim} is bound to it")


def _bound_volumes(claim: Object) -> list[str]:
    return [claim["spec"].get("volumeName", "")] if phase_of(claim) == "Bound" else []


def _check_unique(history: History, record: Record, invariant: str, values_of: Callable[[Object], list[str]]) -> None:
    values = values_of(record.new) if record.new else []
    if not values or (record.old and values == values_of(record.old)):
        return
    for other in history.stored(record.resource):
        for value in values_of(other.last):
            if value in values and other is not record:
                raise Violation(invariant, f"{record} and {other} both have {value}")
