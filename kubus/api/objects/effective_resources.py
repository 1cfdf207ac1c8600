"""Compute a Pod's effective requests and limits (KEP-753, KEP-2837).

Regular containers are summed. Init containers run one at a time, so the largest counts if it exceeds that sum. A
sidecar is added to everything that starts after it. Pod-level resources replace the total of the containers, and the
Pod overhead is added last. During an in-place resize, pass the spec from `held_resources.held_spec`.

`parse` selects the type of the amounts: quota needs exact quantities with their format, and nodes need integers.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Literal, Protocol, Self

from kubus.api import names
from kubus.api.objects.pods import is_sidecar
from kubus.api.quantity import cpu_millis, to_integer

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, PodSpec
    from kubus.runtime.objects import Object


class _Amount(Protocol):
    def __add__(self, other: Self, /) -> Self: ...

    def __gt__(self, other: Self, /) -> bool: ...


# Returns a new dict for a ResourceList.
type Parser[AmountT: _Amount] = Callable[[Mapping[str, str] | None], dict[str, AmountT]]
Side = Literal["requests", "limits"]


def integer_amount(resource: str, quantity: str | int | float) -> int:
    """Convert a quantity to an integer, rounded up: millicores for CPU, and whole units otherwise."""
    return cpu_millis(quantity) if resource == "cpu" else to_integer(quantity)


def integer_amounts(quantities: Mapping[str, str] | None) -> dict[str, int]:
    return {resource: integer_amount(resource, quantity) for resource, quantity in (quantities or {}).items()}


def effective_requests[AmountT: _Amount](
    spec: PodSpec | Object, parse: Parser[AmountT], defaults: Mapping[str, AmountT] | None = None
) -> dict[str, AmountT]:
    """Return a Pod's requests by resource name. `defaults` stands in for the requests that a container omits."""
    total = container_totals(spec, "requests", parse, defaults) | parse(_resource_list(spec, "requests"))
    return _add(total, parse(spec.get("overhead")))


def effective_limits[AmountT: _Amount](spec: PodSpec | Object, parse: Parser[AmountT]) -> dict[str, AmountT]:
    """Return a Pod's limits by resource name.

    As in Kubernetes, a container without a limit adds nothing, and the overhead is added only to limits above zero.
    """
    total = container_totals(spec, "limits", parse) | parse(_resource_list(spec, "limits"))
    overhead = parse(spec.get("overhead"))
    zero = parse(dict.fromkeys(overhead, "0"))
    return _add(total, {name: overhead[name] for name in overhead if name in total and total[name] > zero[name]})


def container_totals[AmountT: _Amount](
    spec: PodSpec | Object, side: Side, parse: Parser[AmountT], defaults: Mapping[str, AmountT] | None = None
) -> dict[str, AmountT]:
    """Return the most that a Pod's containers need at any one time, without Pod-level resources and overhead."""

    def amounts_of(container: Container) -> dict[str, AmountT]:
        amounts = parse(_resource_list(container, side))
        return {**defaults, **amounts} if defaults else amounts

    total: dict[str, AmountT] = {}
    for container in spec.get("containers") or ():
        _add(total, amounts_of(container))
    started_sidecars: dict[str, AmountT] = {}
    init_peak: dict[str, AmountT] = {}
    for container in spec.get("initContainers") or ():
        amounts = amounts_of(container)
        if is_sidecar(container):
            _add(total, amounts)
            _raise_to(init_peak, _add(started_sidecars, amounts))
        else:
            _raise_to(init_peak, _add(amounts, started_sidecars))
    return _raise_to(total, init_peak)


def is_native_resource(name: str) -> bool:
    """Return whether Kubernetes defines a resource: its name has no domain, or one in kubernetes.io."""
    return "/" not in name or "kubernetes.io/" in name


def is_extended_resource(name: str) -> bool:
    """Return whether a resource is extended: it is not native, and its name is valid in a ResourceQuota."""
    return not (is_native_resource(name) or name.startswith("requests.") or names.qualified_name(f"requests.{name}"))


def _resource_list(owner: PodSpec | Container | Object, side: Side) -> Mapping[str, str] | None:
    resources = owner.get("resources")
    return resources.get(side) if resources else None


def _add[AmountT: _Amount](total: dict[str, AmountT], more: Mapping[str, AmountT]) -> dict[str, AmountT]:
    """Add to `total` in place, and return it."""
    for name, amount in more.items():
        total[name] = total[name] + amount if name in total else amount
    return total


def _raise_to[AmountT: _Amount](total: dict[str, AmountT], other: Mapping[str, AmountT]) -> dict[str, AmountT]:
    """Raise each amount of `total` to that of `other` in place, and return it."""
    for name, amount in other.items():
        if name not in total or amount > total[name]:
            total[name] = amount
    return total
