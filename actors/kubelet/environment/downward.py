"""The downward API, which exposes Pod fields and resources in environment variables and files.

The API server validates field paths, so an unknown path comes from a newer API version and raises `ConfigError`.
"""

import re
from collections.abc import Mapping, Sequence
from decimal import ROUND_CEILING, Decimal
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.api.quantity import parse_quantity

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, ResourceFieldSelector

_LABEL_OR_ANNOTATION_PATH = re.compile(r"^metadata\.(labels|annotations)\['([^']+)'\]$")


class ConfigError(Exception):
    """A missing or invalid input for a container, reported as CreateContainerConfigError."""


def field_ref_value(pod: Pod, path: str, pod_ips: Sequence[str], host_ips: Sequence[str]) -> str:
    """Return the value of a fieldRef. IP addresses are empty until they are known."""
    subscript = _LABEL_OR_ANNOTATION_PATH.match(path)
    if subscript:
        return _labels_or_annotations(pod, subscript[1]).get(subscript[2], "")
    if path in ("metadata.labels", "metadata.annotations"):
        return _format_key_value_lines(_labels_or_annotations(pod, path.removeprefix("metadata.")))
    values = {
        "metadata.name": pods.name(pod),
        "metadata.namespace": pods.namespace(pod),
        "metadata.uid": pods.uid(pod),
        "spec.nodeName": pod["spec"].get("nodeName", ""),
        "spec.host": pod["spec"].get("nodeName", ""),  # the former name, which the API still accepts
        "spec.serviceAccountName": pod["spec"].get("serviceAccountName", ""),
        "status.podIP": pod_ips[0] if pod_ips else "",
        "status.podIPs": ",".join(pod_ips),
        "status.hostIP": host_ips[0] if host_ips else "",
        "status.hostIPs": ",".join(host_ips),
    }
    if path not in values:
        raise ConfigError(f"unsupported fieldPath: {path}")
    return values[path]


def resource_field_value(
    pod: Pod, container_name: str, ref: ResourceFieldSelector, allocatable: Mapping[str, str]
) -> str:
    """Return the value of a resourceFieldRef, in units of its divisor and rounded up.

    An unset limit defaults to the Pod-level limit, and then to the node's allocatable amount. An unset request is 0.
    """
    container = pods.find_container(pod, ref.get("containerName") or container_name)
    if container is None:
        raise ConfigError(f"container {ref.get('containerName')} not found")
    which, _, resource = ref["resource"].partition(".")
    resources = container.get("resources") or {}
    amounts = (resources.get("limits") if which == "limits" else resources.get("requests")) or {}
    of_pod = ((pod["spec"].get("resources") or {}).get("limits") or {}).get(resource)
    fallback = of_pod or allocatable.get(resource, "0") if which == "limits" else "0"
    amount: Decimal = parse_quantity(amounts.get(resource) or fallback)
    divisor = parse_quantity(ref.get("divisor") or "1") or Decimal(1)
    return str(int((amount / divisor).to_integral_value(rounding=ROUND_CEILING)))


def _labels_or_annotations(pod: Pod, field: str) -> dict[str, str]:
    return (pod["metadata"].get("labels") if field == "labels" else pod["metadata"].get("annotations")) or {}


def _format_key_value_lines(pairs: Mapping[str, str]) -> str:
    """Format labels or annotations as sorted key="value" lines, with Go string escaping."""
    return "\n".join(f"{name}={_go_quote(pairs[name])}" for name in sorted(pairs))


_GO_STRING_ESCAPES = {"\\": "\\\\", '"': '\\"', "\n": "\\n", "\t": "\\t", "\r": "\\r"}


def _go_quote(text: str) -> str:
    return (
        '"'
        + "".join(
            _GO_STRING_ESCAPES.get(char) or (char if char.isprintable() else _escape_code_point(char)) for char in text
        )
        + '"'
    )


def _escape_code_point(char: str) -> str:
    point = ord(char)
    return f"\\x{point:02x}" if point < 0x80 else f"\\u{point:04x}" if point < 0x10000 else f"\\U{point:08x}"
