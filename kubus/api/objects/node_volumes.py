"""Find the PersistentVolumes that become unavailable when a Node leaves the cluster.

Used by `kubus node remove` and by the node pool controller.
"""

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from kubus.api.meta import Object
from kubus.api.objects.node_selector import matches_selector, node_name_term
from kubus.api.objects.static_volumes import pinned_nodes
from kubus.api.objects.volume_matching import claim_key, node_affinity_of

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, NodeSelector, PersistentVolume

DISCARD_VOLUMES = "kubus.io/discard-volumes"  # an annotation of a Node: "true" lets a hook destroy its volumes
MAX_NAMED = 5  # volumes in one message; an Event's message is limited to 1 KiB


def node_selector_of(volume: PersistentVolume | Object) -> NodeSelector | None:
    """Return the NodeSelector for the nodes that hold a volume's data, or None for a CSI or node-independent volume."""
    if nodes := pinned_nodes(volume):
        return {"nodeSelectorTerms": [node_name_term([node]) for node in nodes]}
    return None if "csi" in volume["spec"] else node_affinity_of(volume)


def volumes_only_on[VolumeT: PersistentVolume | Object](
    node: Node | Object, nodes: Collection[Node | Object], volumes: Iterable[VolumeT]
) -> list[VolumeT]:
    """Return the PersistentVolumes that are accessible from `node` but from no other node in `nodes`."""
    others = [other for other in nodes if other["metadata"]["name"] != node["metadata"]["name"]]
    found = []
    for volume in volumes:
        required = node_selector_of(volume)
        if required is None or not matches_selector(required, node):
            continue
        if not any(matches_selector(required, other) for other in others):
            found.append(volume)
    return sorted(found, key=lambda volume: str(volume["metadata"]["name"]))


def describe(volumes: Collection[PersistentVolume | Object], limit: int = MAX_NAMED) -> str:
    """Return the names of volumes, each with its claim and its capacity."""
    named = [_describe_volume(volume) for volume in list(volumes)[:limit]]
    return ", ".join(named) + (f" and {len(volumes) - limit} more" if len(volumes) > limit else "")


def _describe_volume(volume: PersistentVolume | Object) -> str:
    claim, capacity = claim_key(volume), (volume["spec"].get("capacity") or {}).get("storage")
    details = [f"claim {claim}" if claim else "no claim", capacity]
    return f"{volume['metadata']['name']} ({', '.join(filter(None, details))})"
