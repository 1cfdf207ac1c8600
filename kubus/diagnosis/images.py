"""Compares an image that a Pod cannot get with those that its node has."""

import difflib
from typing import TYPE_CHECKING

from kubus.diagnosis.facts import Facts
from kubus.diagnosis.model import listed
from kubus.diagnosis.resources import NODES
from kubus.node.images.image_names import full_name_of, full_repository_of, split_reference

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod

MIN_SIMILARITY = 0.8  # of two names without registry and tag; one wrong letter in five


def describe_similar_images(pod: Pod, container: Container, facts: Facts) -> str:
    """Return what the node has in place of the container's image, or ""."""
    node = facts.get(NODES, pod["spec"].get("nodeName", "")) if facts.explains else None
    images = (node.get("status") or {}).get("images") or () if node else ()
    names = [name for image in images for name in image.get("names") or () if "@" not in name]
    wanted = container["image"]
    if full_name_of(wanted) in map(full_name_of, names):
        is_ignored = container.get("imagePullPolicy") == "Always"
        return "the node has this image, but the imagePullPolicy Always ignores it" if is_ignored else ""
    if same := [name for name in names if full_repository_of(name) == full_repository_of(wanted)]:
        tagged = (f"{split_reference(wanted)[0]}:{split_reference(name)[1]}" for name in same)
        return f"the node has only {listed(tagged)}"
    close = difflib.get_close_matches(_base_name(wanted), set(map(_base_name, names)), 1, MIN_SIMILARITY)
    return f"the node has {listed(name for name in names if _base_name(name) in close)}" if close else ""


def _base_name(reference: str) -> str:
    return split_reference(reference)[0].rpartition("/")[2]
