"""Extracts the Node fields that affect scheduling and detects changes to them.

Most Node updates are heartbeats that change none of these fields, and the scheduler ignores them.
"""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from kubus.api.objects.effective_resources import integer_amount
from kubus.api.objects.taints import is_tolerated

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Toleration

DEFAULT_IMAGE_TAG = ":latest"
MAX_RESOURCE_AMOUNT = 2**52  # amounts are capped at 4 Pi so that sums and percentages fit in 64 bits


class Taint(NamedTuple):
    key: str
    value: str
    effect: str

    def is_tolerated(self, tolerations: Iterable[Toleration]) -> bool:
        return is_tolerated({"key": self.key, "value": self.value, "effect": self.effect}, tolerations)


class NodeInfo(NamedTuple):
    """The scheduling-related fields of a Node. CPU is in millicores, and other resources are in whole units."""

    name: str
    unschedulable: bool
    allocatable: dict[str, int]
    labels: dict[str, str]
    taints: tuple[Taint, ...]
    images: dict[str, int]  # normalised name -> size in bytes
    declared_features: Sequence[str] = ()


def parse_resource_amount(resource: str, quantity: str | int) -> int:
    """Convert a resource quantity to an integer, rounded up: millicores for CPU, and whole units otherwise."""
    return min(MAX_RESOURCE_AMOUNT, integer_amount(resource, quantity))


def normalized_image_name(name: str) -> str:
    """Return a container image name with the default tag appended if the name has no tag."""
    return name if name.rfind(":") > name.rfind("/") else name + DEFAULT_IMAGE_TAG


def parse_node_info(node: Node) -> NodeInfo:
    """Extract the scheduling-related fields of a Node object."""
    metadata, spec, status = node["metadata"], node.get("spec") or {}, node.get("status") or {}
    images = {
        normalized_image_name(name): image.get("sizeBytes", 0)
        for image in status.get("images") or ()
        for name in image.get("names") or ()
    }
    return NodeInfo(
        name=metadata["name"],
        unschedulable=bool(spec.get("unschedulable")),
        allocatable={r: parse_resource_amount(r, q) for r, q in (status.get("allocatable") or {}).items()},
        labels=metadata.get("labels") or {},
        taints=tuple(Taint(t["key"], t.get("value") or "", t["effect"]) for t in spec.get("taints") or ()),
        images=images,
        declared_features=status.get("declaredFeatures") or (),
    )


def has_same_scheduling_fields(old: Node, new: Node) -> bool:
    """Return whether two versions of a Node have the same scheduling-related fields, without parsing quantities."""
    old_spec, new_spec = old.get("spec") or {}, new.get("spec") or {}
    old_status, new_status = old.get("status") or {}, new.get("status") or {}
    return (
        old["metadata"].get("labels") == new["metadata"].get("labels")
        and old_spec.get("unschedulable") == new_spec.get("unschedulable")
        and old_spec.get("taints") == new_spec.get("taints")
        and old_status.get("allocatable") == new_status.get("allocatable")
        and old_status.get("images") == new_status.get("images")
        and old_status.get("declaredFeatures") == new_status.get("declaredFeatures")
    )
