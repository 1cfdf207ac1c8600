"""Compute the resources that a Pod holds during an in-place resize (KEP-1287), for the scheduler and quota.

A Pod counts with the maximum of its desired, allocated and actual totals. Older versions take that maximum for each
container. The desired resources are ignored if the resize is infeasible.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from kubus.api import features
from kubus.api.objects.effective_resources import Side, container_totals, integer_amounts
from kubus.api.quantity import parse_quantity

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, PodSpec
    from kubus.runtime.objects import Object

Spec = dict[str, Any]
Resources = Mapping[str, Any]

_CONTAINER_STATUS_FIELDS = (("containers", "containerStatuses"), ("initContainers", "initContainerStatuses"))


def held_spec(pod: Pod | Object) -> PodSpec:
    """Return a Pod's spec with the resources that the Pod occupies while an in-place resize is in progress."""
    spec: Any = pod["spec"]  # both lists of containers, and their statuses, are read by name
    status: Mapping[str, Any] = pod.get("status") or {}
    changed: Spec = {}
    infeasible = _is_resize_infeasible(pod)
    for containers, statuses in _CONTAINER_STATUS_FIELDS:
        reported = {item["name"]: item for item in status.get(statuses) or () if _status_has_resources(item)}
        if reported and any(
            _spec_differs_from_status(item, reported.get(item["name"])) for item in spec.get(containers) or ()
        ):
            changed[containers] = [
                _with_max_of_spec_and_status_resources(item, reported.get(item["name"]), infeasible)
                for item in spec[containers]
            ]
    if changed and features.enabled("ResizeCountsPodTotals"):
        changed = _containers_with_largest_totals(spec, status, infeasible)
    if spec.get("resources") and _spec_differs_from_status(spec, status if _status_has_resources(status) else None):
        changed["resources"] = _with_max_of_spec_and_status_resources(spec, status, infeasible)["resources"]
    return spec | changed if changed else spec


def _containers_with_largest_totals(spec: Spec, status: Mapping[str, Any], infeasible: bool) -> Spec:
    """Return the lists of containers, with each resource taken from the stage of the resize that needs most of it."""
    lists = {name: spec[name] for name, _ in _CONTAINER_STATUS_FIELDS if spec.get(name)}
    statuses = (item for _, name in _CONTAINER_STATUS_FIELDS for item in status.get(name) or ())
    reported = {item["name"]: item for item in statuses if _status_has_resources(item)}
    held: dict[str, Spec] = {item["name"]: {"requests": {}, "limits": {}} for items in lists.values() for item in items}

    def with_resources(resources: Mapping[str, Resources]) -> Spec:
        return {
            name: [
                {**item, "resources": {**(item.get("resources") or {}), **resources[item["name"]]}} for item in items
            ]
            for name, items in lists.items()
        }

    for side in ("requests", "limits"):
        amounts = [
            _stages(item, reported.get(item["name"]), side, infeasible) for name in lists for item in lists[name]
        ]
        stages = [
            {name: {side: own} for name, own in zip(held, stage, strict=True)} for stage in zip(*amounts, strict=True)
        ]
        totals = [container_totals(with_resources(stage), side, integer_amounts) for stage in stages]
        for resource in dict.fromkeys(name for total in totals for name in total):
            sizes = [total.get(resource, -1) for total in totals]
            for name, own in stages[sizes.index(max(sizes))].items():
                if resource in own[side]:
                    held[name][side][resource] = own[side][resource]
    return with_resources(held)


def _stages(
    container: Mapping[str, Any], reported: Mapping[str, Any] | None, side: Side, infeasible: bool
) -> tuple[Resources, Resources, Resources]:
    """Return a container's desired, allocated and actual amounts. A missing one equals the one before it."""
    desired = {} if infeasible and reported else (container.get("resources") or {}).get(side) or {}
    reported = reported or {}
    allocated = (reported.get("allocatedResources") if side == "requests" else None) or desired
    return desired, allocated, (reported.get("resources") or {}).get(side) or allocated


def _is_resize_infeasible(pod: Pod | Object) -> bool:
    """Return whether a Pod's in-place resize is marked Infeasible. Conditions of earlier generations are ignored."""
    generation = (pod.get("metadata") or {}).get("generation")
    for item in (pod.get("status") or {}).get("conditions") or ():
        if item.get("type") == "PodResizePending" and item.get("reason") == "Infeasible":
            return bool(item.get("observedGeneration", generation) == generation)
    return False


def _status_has_resources(status: Mapping[str, Any]) -> bool:
    return bool(status.get("resources") or status.get("allocatedResources"))


def _spec_differs_from_status(owner: Mapping[str, Any], reported: Mapping[str, Any] | None) -> bool:
    """Return whether the resources in the spec and the status differ as strings.

    Equal quantities in different notation count as different, which only causes a full comparison.
    """
    if reported is None:
        return False
    wanted, given = owner.get("resources") or {}, reported.get("resources") or {}
    requests = wanted.get("requests") or {}
    return (
        requests != (given.get("requests") or requests)
        or requests != (reported.get("allocatedResources") or requests)
        or (wanted.get("limits") or {}) != (given.get("limits") or {})
    )


def _with_max_of_spec_and_status_resources(
    owner: Mapping[str, Any], reported: Mapping[str, Any] | None, infeasible: bool
) -> dict[str, Any]:
    if reported is None:
        return dict(owner)
    wanted, given = owner.get("resources") or {}, reported.get("resources") or {}
    desired = {} if infeasible else wanted
    requests = _max_resources(desired.get("requests"), reported.get("allocatedResources"), given.get("requests"))
    limits = _max_resources(desired.get("limits"), given.get("limits"))
    return {**owner, "resources": {**wanted, "requests": requests, "limits": limits}}


def _max_resources(*lists: Resources | None) -> dict[str, Any]:
    """Return the largest quantity of each resource."""
    most: dict[str, Any] = {}
    for listed in lists:
        for name, quantity in (listed or {}).items():
            if name not in most or parse_quantity(quantity) > parse_quantity(most[name]):
                most[name] = quantity
    return most
