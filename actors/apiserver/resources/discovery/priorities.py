"""Order groups and versions for discovery by the priorities of their APIServices.

The order decides which group an ambiguous name such as `events` resolves to. The first version of a group is its
preferred version. The priorities of built-in groups match Kubernetes.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

GroupVersion = tuple[str, str]

API_REGISTRATION_GROUP = "apiregistration.k8s.io"  # has no APIService and always comes first
METRICS_GROUP = "metrics.k8s.io"
_GROUP_PRIORITIES = {
    API_REGISTRATION_GROUP: 20_000,
    "": 18_000,
    "apps": 17_800,
    "events.k8s.io": 17_750,
    "authentication.k8s.io": 17_700,
    "authorization.k8s.io": 17_600,
    "autoscaling": 17_500,
    "batch": 17_400,
    "certificates.k8s.io": 17_300,
    "networking.k8s.io": 17_200,
    "policy": 17_100,
    "rbac.authorization.k8s.io": 17_000,
    "storage.k8s.io": 16_800,
    "apiextensions.k8s.io": 16_700,
    "admissionregistration.k8s.io": 16_700,
    "scheduling.k8s.io": 16_600,
    "coordination.k8s.io": 16_500,
    "node.k8s.io": 16_300,
    "discovery.k8s.io": 16_200,
    "resource.k8s.io": 16_200,
    "flowcontrol.apiserver.k8s.io": 16_100,
    "storagemigration.k8s.io": 15_800,
    METRICS_GROUP: 100,  # the same as metrics-server
}
_VERSION_PRIORITIES = {
    ("", "v1"): 1,
    ("autoscaling", "v2"): 30,
    ("flowcontrol.apiserver.k8s.io", "v1"): 21,
    ("resource.k8s.io", "v1"): 21,
    (METRICS_GROUP, "v1"): 100,
    (METRICS_GROUP, "v1beta1"): 100,
}
_DEFAULT_VERSION_PRIORITY = 15


class Priority(NamedTuple):
    """groupPriorityMinimum and versionPriority of an APIService."""

    group: int
    version: int


CUSTOM_RESOURCE_PRIORITY = Priority(1_000, 100)  # for all CRD versions


def default_priority(group: str, version: str) -> Priority:
    """Return the priority to use if no APIService specifies one for the group version."""
    if group not in _GROUP_PRIORITIES:
        return CUSTOM_RESOURCE_PRIORITY
    return Priority(_GROUP_PRIORITIES[group], _VERSION_PRIORITIES.get((group, version), _DEFAULT_VERSION_PRIORITY))


def sort_by_priority(found: Mapping[GroupVersion, Priority], by_api_service: bool = False) -> dict[str, list[str]]:
    """Return the versions of each group, with groups and versions in descending priority.

    A group has the highest priority of its versions. Ties are broken by group name or, with `by_api_service`, by
    APIService name (`v1.apps`) as in unaggregated discovery.
    """
    versions: dict[str, list[str]] = {}
    places: dict[str, tuple[int, str]] = {}
    for (group, version), priority in found.items():
        versions.setdefault(group, []).append(version)
        place = (-priority.group, f"{version}.{group}" if by_api_service else group)
        places[group] = min(place, places.get(group, place))
    for group, known in versions.items():
        known.sort(key=lambda version: (-found[group, version].version, version_sort_key(version)))
    return {group: versions[group] for group in sorted(versions, key=places.__getitem__)}


def version_sort_key(version: str) -> tuple[Any, ...]:
    """Return a sort key for Kubernetes version priority: v2, v1, v1beta2, v1beta1, v1alpha1, then all others."""
    stage, numbers = "", []
    if version.startswith("v"):
        for name in ("alpha", "beta"):
            if name in version:
                stage = name
        parts = version[1:].split(stage) if stage else [version[1:]]
        numbers = [int(part) for part in parts if part.isdigit()]
        if len(numbers) != len(parts):
            numbers = []
    if not numbers:
        return (3, version)
    rank = {"": 0, "beta": 1, "alpha": 2}[stage]
    return (0, rank, *(-number for number in numbers)) if not stage else (0, rank, -numbers[0], -numbers[1])
