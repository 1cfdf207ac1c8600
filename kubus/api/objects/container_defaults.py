"""Defaults of containers that the API server applies to Pods, and the kubelet to static Pods."""

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import ResourceRequirements
    from kubus.runtime.objects import Object

MAX_IMAGE_NAME_CHARS = 255
_DOMAIN_LABEL = "[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?"
_PATH_COMPONENT = "[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*"
_is_valid_image_name = re.compile(
    rf"(?![0-9a-f]{{64}}$)(?:(?:{_DOMAIN_LABEL}(?:\.{_DOMAIN_LABEL})*|\[[0-9a-fA-F:]+])(?::[0-9]+)?/)?"
    rf"{_PATH_COMPONENT}(?:/{_PATH_COMPONENT})*"
).fullmatch


def default_pull_policy(image: str) -> str:
    """Return Always for a valid image with the tag latest or with neither tag nor digest, or else IfNotPresent."""
    tagged, _, digest = image.partition("@")
    name = tagged.removesuffix(":latest")
    path = name if "/" in name else f"library/{name}"
    if (digest and name == tagged) or len(path) > MAX_IMAGE_NAME_CHARS or ":" in name.rpartition("/")[2]:
        return "IfNotPresent"
    return "Always" if _is_valid_image_name(name) else "IfNotPresent"


def default_requests_to_limits(resources: ResourceRequirements | Object | None) -> None:
    limits = (resources or {}).get("limits")
    if resources is not None and limits:
        requests = resources.setdefault("requests", {})
        for name, amount in limits.items():
            requests.setdefault(name, amount)
