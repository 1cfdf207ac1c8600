"""Assigns the endpoints of a Service to zones if its topology mode is `Auto` (KEP-2433).

A zone is assumed to send traffic in proportion to its allocatable CPU, and gets that share of the ready endpoints.
If some endpoint would be overloaded, no endpoint gets a hint, and traffic goes to all zones.
"""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.endpoints.addresses import ZONE_LABEL
from kubus.api.meta import condition_of
from kubus.api.objects.effective_resources import integer_amount

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node
    from kubus.api_types.discovery_v1 import Endpoint

MAX_OVERLOAD = 0.2  # of an endpoint, relative to an even distribution, as in Kubernetes
CONTROL_PLANE_LABELS = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")


class UnbalancedZonesError(Exception):
    """The endpoints cannot be assigned to zones. The message is that of Kubernetes' Event."""


def zone_and_cpu(node: Node | None) -> tuple[str, int] | None:
    """Return a Node's zone and its allocatable millicores, or None if the Node is not expected to send traffic."""
    if node is None or (condition_of(node, "Ready") or {}).get("status") != "True":
        return None
    labels = node["metadata"].get("labels") or {}
    if any(label in labels for label in CONTROL_PLANE_LABELS):
        return None
    return labels.get(ZONE_LABEL, ""), integer_amount("cpu", (node["status"].get("allocatable") or {}).get("cpu", 0))


def cpu_shares(nodes: Iterable[Node]) -> dict[str, float]:
    """Return each zone's fraction of the allocatable CPU, or nothing if a Node lacks a zone or CPU."""
    cpus: Counter[str] = Counter()
    for zone, cpu in filter(None, map(zone_and_cpu, nodes)):
        if not zone or not cpu:
            return {}
        cpus[zone] += cpu
    return {zone: cpus[zone] / cpus.total() for zone in sorted(cpus)}


def add_hints(endpoints: Sequence[Endpoint], shares: Mapping[str, float]) -> None:
    """Give each of the ready endpoints a zone, preferably its own. Raises UnbalancedZonesError before any change."""
    targets = _targets(len(endpoints), shares)
    if not all(entry.get("zone") for entry in endpoints):
        raise UnbalancedZonesError("One or more endpoints do not have a zone specified")
    by_zone: dict[str, list[Endpoint]] = {zone: [] for zone in targets}
    for entry in endpoints:
        by_zone.setdefault(entry["zone"], []).append(entry)

    def surplus(zone: str) -> float:
        return len(by_zone[zone]) - targets[zone]

    while True:
        giver, receiver = max(targets, key=surplus), min(targets, key=surplus)
        smaller, larger = sorted((surplus(giver), -surplus(receiver)))
        if smaller < 0.5 or larger < 1:  # moving a whole endpoint would not improve the balance
            break
        by_zone[receiver].append(by_zone[giver].pop())
    for zone, entries in by_zone.items():
        for entry in entries:
            entry["hints"] = {"forZones": [{"name": zone}]}


def _targets(count: int, shares: Mapping[str, float]) -> dict[str, float]:
    """Return how many of `count` endpoints each zone should get. Raises UnbalancedZonesError."""
    if len(shares) < 2:
        raise UnbalancedZonesError(
            "Insufficient Node information: allocatable CPU or zone not specified on one or more nodes"
        )
    sizes = f"({count} endpoints, {len(shares)} zones)"
    if count < len(shares):
        raise UnbalancedZonesError(f"Insufficient number of endpoints {sizes}")
    minimums = {zone: math.ceil(share * count / (1 + MAX_OVERLOAD)) for zone, share in shares.items()}
    if sum(minimums.values()) > count:
        raise UnbalancedZonesError(
            f"Unable to allocate minimum required endpoints to each zone without exceeding overload threshold {sizes}"
        )
    return {zone: max(share * count, minimums[zone]) for zone, share in shares.items()}
