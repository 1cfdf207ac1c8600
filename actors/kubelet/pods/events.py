"""The interface through which kubelet components record Events about a Pod or its containers."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol

from kubus.actors.kubelet.pods import pod as pods

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod


class RecordEvent(Protocol):
    def __call__(self, pod: Pod, kind: str, reason: str, message: str, container: str = "") -> None:
        """Record a Normal or Warning Event without blocking. `container` optionally names the affected container."""


def field_path(pod: Pod, container: str) -> str:
    """Return the container's `involvedObject.fieldPath`, or an empty string if the Pod has no such container."""
    lists: dict[str, Sequence[Container]] = {
        "containers": pods.containers(pod),
        "initContainers": pods.init_containers(pod),
        "ephemeralContainers": pods.ephemeral_containers(pod),
    }
    for field, items in lists.items():
        if any(item["name"] == container for item in items):
            return f"spec.{field}{{{container}}}"
    return ""
