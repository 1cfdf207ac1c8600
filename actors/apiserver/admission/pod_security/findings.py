"""The result type of Pod Security checks, and helpers for their messages."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from kubus.api.meta import Object
from kubus.api.objects.pods import all_containers


@dataclass(frozen=True, slots=True)
class Finding:
    """A Pod Security violation, with a short reason and details."""

    reason: str
    detail: str

    def __str__(self) -> str:
        return f"{self.reason} ({self.detail})" if self.detail else self.reason


PodSecurityCheck = Callable[[Object, Object, int], Finding | None]  # (metadata, spec, minor version) -> violation


def iter_containers(spec: Object) -> Iterable[Any]:
    """Return all containers, untyped because the checks apply the same functions to them and to the Pod's spec."""
    return all_containers(spec)


def find_forbidden_values(spec: Object, values_of: Callable[[Object], set[str]]) -> tuple[list[str], list[str]]:
    """Run a Pod Security check on each container. Return the failing containers' names and the forbidden values."""
    found = [(one["name"], values) for one in iter_containers(spec) if (values := values_of(one))]
    return [name for name, _ in found], sorted({value for _, values in found for value in values})


def added_capabilities(container: Object) -> set[str]:
    return set((security_context(container).get("capabilities") or {}).get("add") or ())


def security_context(part: Object) -> Object:
    return part.get("securityContext") or {}


def pluralize(one: str, many: str, count: int) -> str:
    return one if count == 1 else many


def quote_names(names: Iterable[str]) -> str:
    return ", ".join(f'"{name}"' for name in names)


def format_containers(names: list[str]) -> str:
    """Format container names for a message, as `container "a"` or `containers "a", "b"`."""
    return f"{pluralize('container', 'containers', len(names))} {quote_names(names)}"


def format_violators(pod_is_bad: bool, bad: list[str]) -> str:
    """Name the parts of a Pod that violate a check, such as `pod and containers "a", "b"`. Return "" if none do."""
    return " and ".join([*(["pod"] if pod_is_bad else []), *([format_containers(bad)] if bad else [])])


def is_windows(spec: Object) -> bool:
    return (spec.get("os") or {}).get("name") == "windows"


def has_user_namespace(spec: Object) -> bool:
    """Return whether the Pod runs in a user namespace, where root has no privileges on the host."""
    return spec.get("hostUsers") is False
