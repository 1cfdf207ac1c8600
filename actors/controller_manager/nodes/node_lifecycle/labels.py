"""The Node labels that the node lifecycle controller reads and maintains."""

from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, conditional_patch
from kubus.actors.controller_manager.nodes.node_lifecycle.health import NODES

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node

EXCLUDE_DISRUPTION_LABEL = "node.kubernetes.io/exclude-disruption"
_PLATFORM_LABELS = ("kubernetes.io/os", "kubernetes.io/arch")


def zone_of(node: Node) -> str:
    """Return a Node's region and zone. As in Kubernetes, the deprecated labels take precedence."""
    labels = _labels(node)
    return ":".join(
        labels.get(f"failure-domain.beta.kubernetes.io/{level}", labels.get(f"topology.kubernetes.io/{level}", ""))
        for level in ("region", "zone")
    )


def counts_for_zone_health(node: Node) -> bool:
    return EXCLUDE_DISRUPTION_LABEL not in _labels(node)


def reconcile(node: Node) -> list[Action]:
    """Return the patch that copies a Node's operating system and architecture to their deprecated labels."""
    labels = _labels(node)
    wanted = {f"beta.{name}": labels[name] for name in _PLATFORM_LABELS if name in labels}
    return (
        [] if wanted.items() <= labels.items() else [conditional_patch(NODES, node, {"metadata": {"labels": wanted}})]
    )


def _labels(node: Node) -> dict[str, str]:
    return node["metadata"].get("labels") or {}
