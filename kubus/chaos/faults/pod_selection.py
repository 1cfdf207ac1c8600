"""Decides which Pods a fault affects, and which of their packets.

A fault stays with the Pods that it has chosen, even if their labels change: a partition of `role=primary` must not move
to the new primary. A matching Pod that starts during the fault joins it, so that a replacement does not escape.
"""

import math
import random
from collections.abc import Sequence
from typing import Any, NamedTuple

from kubus.actors.kubelet.faults.messages import EVERY_ADDRESS, DropPackets, PacketEffect
from kubus.api.client import ApiClient
from kubus.api.meta import Object, key_of
from kubus.api.objects.pods import is_mirror, is_terminal, is_terminating, phase, pod_ips, volume_claim_name
from kubus.api.selectors import SelectorError, fields_match, from_labels, parse_field_selector, parse_label_selector
from kubus.chaos.faults import PodFault, PodSelection

SELECTABLE_FIELDS = (
    "metadata.name", "metadata.namespace", "spec.nodeName", "spec.restartPolicy", "spec.schedulerName",
    "spec.serviceAccountName", "status.phase", "status.podIP",
)  # fmt: skip


def uid_of(pod: Object) -> str:
    return str(pod["metadata"]["uid"])


async def list_pods(api: ApiClient, selections: Sequence[PodSelection]) -> list[Object]:
    """Return all Pods in the namespaces of the selections. Raises ApiError or BusError."""
    return await list_objects(api, "pods", selections)


async def list_objects(api: ApiClient, resource: str, selections: Sequence[PodSelection]) -> list[Object]:
    if any(selection.all_namespaces for selection in selections):
        return list((await api.list(resource))["items"])
    namespaces = sorted({namespace for selection in selections for namespace in selection.namespaces})
    return [item for namespace in namespaces for item in (await api.list(resource, namespace))["items"]]


async def matching_pods(api: ApiClient, selection: PodSelection, pods: Sequence[Object]) -> list[Object]:
    """Return the running Pods that meet a selection's conditions. Raises SelectorError, ApiError or BusError."""
    labels, fields = parse_label_selector(selection.labels), parse_field_selector(selection.fields)
    if unknown := [each.field for each in fields if each.field not in SELECTABLE_FIELDS]:
        raise SelectorError(f"cannot select by the field {unknown[0]!r}; choose from {', '.join(SELECTABLE_FIELDS)}")
    nodes = set(selection.nodes)
    if selection.node_labels:
        nodes |= set(map(key_of, (await api.list("nodes", label_selector=selection.node_labels))["items"]))

    def matches(pod: Object) -> bool:
        metadata = pod["metadata"]
        return (
            (selection.all_namespaces or metadata["namespace"] in selection.namespaces)
            and not (selection.part == "others" and pod["spec"].get("hostNetwork"))
            and labels.matches(metadata.get("labels"))
            and fields_match(fields, lambda path: _read_field(pod, path))
            and selection.annotations.items() <= (metadata.get("annotations") or {}).items()
            and (not selection.names or key_of(pod) in selection.names)
            and (not (selection.nodes or selection.node_labels) or pod["spec"]["nodeName"] in nodes)
        )

    return sorted((pod for pod in pods if _is_running(pod) and matches(pod)), key=key_of)


def has_claim(pod: Object) -> bool:
    return any(volume_claim_name(pod["metadata"]["name"], volume) for volume in pod["spec"].get("volumes") or ())


def _is_running(pod: Object) -> bool:
    return phase(pod) == "Running" and not is_terminating(pod) and not is_mirror(pod)


def _read_field(pod: Object, path: str) -> Any:
    section, _, name = path.partition(".")
    return pod[section].get(name, "")


def shuffle[T](pods: Sequence[T], seed: int) -> list[T]:
    """Return the order in which a selection with this seed chooses among its Pods."""
    return random.Random(seed).sample(pods, len(pods))


class Members:
    """The Pods of one side of a fault."""

    def __init__(
        self,
        selection: PodSelection,
        matching: Sequence[Object],
        pods: Sequence[Object],
        opposite: Sequence[Object] = (),
    ) -> None:
        """`pods` are all Pods of the namespaces when the fault begins. Those of the `opposite` side are chosen last."""
        self._limit, self._is_rest = _size(selection, len(matching)), selection.part == "others"
        shuffled, taken = shuffle(matching, selection.seed), set(map(uid_of, opposite))
        shuffled = [pod for pod in shuffled if not (self._is_rest and uid_of(pod) in taken)]
        self.pods = sorted(sorted(shuffled, key=lambda pod: uid_of(pod) in taken)[: self._limit], key=key_of)
        self._known = {uid_of(pod) for pod in pods if _is_running(pod)}

    def update(self, matching: Sequence[Object], pods: Sequence[Object], opposite: Sequence[Object] = ()) -> None:
        """Drop the Pods that are gone, and add new ones. A terminating Pod stays, because it can still send packets."""
        members = set(map(uid_of, self.pods))
        self.pods = [pod for pod in pods if uid_of(pod) in members and not is_terminal(pod)]
        for pod in matching:
            has_vacancy = self._limit is None or sum(not is_terminating(each) for each in self.pods) < self._limit
            if has_vacancy and uid_of(pod) not in self._known:
                self._known.add(uid_of(pod))
                self.pods.append(pod)
        if self._is_rest:
            taken = set(map(uid_of, opposite))
            self.pods = [pod for pod in self.pods if uid_of(pod) not in taken]


def _size(selection: PodSelection, matching: int) -> int | None:
    """Return how many of the matching Pods a selection chooses, or None for all of them."""
    if selection.percent is not None:
        return math.ceil(matching * selection.percent / 100)
    return {"minority": max(1, (matching - 1) // 2), "majority": matching // 2 + 1}.get(selection.part, selection.count)


class Assignment(NamedTuple):
    """A Pod in which its kubelet applies an effect, and the other ends of the affected packets."""

    pod: Object
    destinations: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    tcp_destinations: tuple[tuple[str, int], ...] = ()


def assign(
    fault: PodFault,
    pods: Sequence[Object],
    peers: Sequence[Object],
    hosts: Sequence[str] = (),
    tcp_hosts: Sequence[tuple[str, int]] = (),
    services: Sequence[tuple[set[str], list[str]]] = (),
) -> list[Assignment]:
    """Return what to apply in each Pod. The hosts are resolved, and `services` is from `service_backends`.

    A Service's address is translated between two Pods. The receiver still sees the sender's address, and sends its
    responses there, so a partition that drops packets at both ends also covers Services. The other effects apply only
    at the sender, and include a Service's address if the fault covers all Pods behind it.
    """
    if not isinstance(fault.effect, PacketEffect):
        return [Assignment(pod) for pod in pods if not is_terminating(pod)]  # a frozen container could not exit
    is_partition = isinstance(fault.effect, DropPackets)
    outward, inward = fault.direction != "from", fault.direction != "to"
    everything = EVERY_ADDRESS if not (fault.peers or fault.hosts or fault.tcp_hosts) else ()
    assignments = {uid_of(pod): Assignment(pod, tcp_destinations=tuple(tcp_hosts)) for pod in pods}
    for side, others, addresses, sends, receives in (
        (pods, peers, (*hosts, *everything), outward, inward),
        (peers, pods, (), inward, outward),
    ):
        ips = {uid_of(other): pod_ips(other) for other in others}
        cluster_ips = [ip for backends, service_ips in services if backends <= ips.keys() for ip in service_ips]
        for pod in side:
            far = (*(ip for uid, each in ips.items() if uid != uid_of(pod) for ip in each), *addresses)
            _, destinations, sources, ports = assignments.get(uid_of(pod), Assignment(pod))
            destinations += (*far, *cluster_ips) if sends else ()
            sources += far if receives and is_partition else ()
            assignments[uid_of(pod)] = Assignment(pod, destinations, sources, ports)
    return [each for each in assignments.values() if each.destinations or each.sources or each.tcp_destinations]


def service_backends(services: Sequence[Object], pods: Sequence[Object]) -> list[tuple[set[str], list[str]]]:
    """Return the UIDs of the running Pods and the cluster IPs of each Service that has both."""
    found = []
    for service in services:
        selector, namespace = from_labels(service["spec"].get("selector")), service["metadata"]["namespace"]
        neighbors = (pod for pod in pods if pod["metadata"]["namespace"] == namespace and _is_running(pod))
        if backends := {uid_of(pod) for pod in neighbors if selector.matches(pod["metadata"].get("labels"))}:
            found.append((backends, [ip for ip in service["spec"].get("clusterIPs") or () if ip != "None"]))
    return found
