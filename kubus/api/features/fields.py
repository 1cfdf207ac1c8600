"""Drop the fields of feature gates that are off. A gate keeps its fields if the stored object already uses one.

A `drops` line of gates.txt has a target and paths. The target is a resource, `PodSpec` or `ResourceClaimSpec`. The
steps of a path are separated by dots, and pass through lists. A step is a field, alternatives such as `a|b`, `*` for
every value of a map, or a key of `_ALIASES`.
"""

import functools
import itertools
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from kubus.api import features
from kubus.api.features import tables

FieldPath = tuple[str, ...]
PathTree = dict[str, "PathTree"]

_TEMPLATE_SPEC_PATH: FieldPath = ("spec", "template", "spec")
POD_SPEC_PATHS: Mapping[str, FieldPath] = {
    "pods": ("spec",),
    "podtemplates": ("template", "spec"),
    "replicationcontrollers": _TEMPLATE_SPEC_PATH,
    "deployments.apps": _TEMPLATE_SPEC_PATH,
    "replicasets.apps": _TEMPLATE_SPEC_PATH,
    "daemonsets.apps": _TEMPLATE_SPEC_PATH,
    "statefulsets.apps": _TEMPLATE_SPEC_PATH,
    "jobs.batch": _TEMPLATE_SPEC_PATH,
    "cronjobs.batch": ("spec", "jobTemplate", *_TEMPLATE_SPEC_PATH),
}
CLAIM_SPEC_PATHS: Mapping[str, FieldPath] = {
    "resourceclaims.resource.k8s.io": ("spec",),
    "resourceclaimtemplates.resource.k8s.io": ("spec", "spec"),
}
_EMBEDDED_TARGETS = {"PodSpec": POD_SPEC_PATHS, "ResourceClaimSpec": CLAIM_SPEC_PATHS}
_ALIASES = {
    "CONTAINERS": "containers|initContainers|ephemeralContainers",
    "STATUSES": "containerStatuses|initContainerStatuses|ephemeralContainerStatuses",
    "PROBES": "livenessProbe|readinessProbe|startupProbe",
}


class _DisabledFields(NamedTuple):
    by_gate: dict[str, list[FieldPath]]
    tree: PathTree  # all paths, so that one pass shows that an object has none of them


def paths_by_resource(gate: tables.Gate) -> Iterator[tuple[str, FieldPath]]:
    """Yield each field of a gate as a resource and a path from the root of its objects."""
    for target, text in gate.fields:
        for path in itertools.product(*(_ALIASES.get(step, step).split("|") for step in text.split("."))):
            for resource, root in _EMBEDDED_TARGETS.get(target, {target: ()}).items():
                yield resource, (*root, *path)


@functools.cache
def _disabled_fields(feature_set: features.FeatureSet, with_later_gates: bool) -> dict[str, _DisabledFields]:
    by_resource: dict[str, _DisabledFields] = {}
    for gate in tables.read_gates().values():
        if feature_set.enabled(gate.name) or not (with_later_gates or gate.stage(feature_set.version)):
            continue
        for resource, path in paths_by_resource(gate):
            by_gate, tree = by_resource.setdefault(resource, _DisabledFields({}, {}))
            by_gate.setdefault(gate.name, []).append(path)
            for step in path[:-1]:
                tree = tree.setdefault(step, {})
            tree.setdefault(path[-1], {})[""] = {}  # marks the end of a path
    return by_resource


def drop_disabled(
    group_resource: str, obj: Mapping[str, Any], old: Mapping[str, Any] | None = None, *, is_decoded: bool = False
) -> None:
    """Remove gated fields from `obj`. Decoding has already removed those that the version's schema lacks."""
    disabled = _disabled_fields(features.current(), not is_decoded).get(group_resource)
    if disabled is not None and _has_any_path(obj, disabled.tree):
        for paths in disabled.by_gate.values():
            drop_unless_in_use(obj, paths, old)


def drop_unless_in_use(obj: Mapping[str, Any], paths: Sequence[FieldPath], old: Mapping[str, Any] | None) -> None:
    """Drop the fields of one feature. Its use in the old status does not allow new use outside the status."""
    used_parts = {path[0] for path in paths if holders_of(old, path)}
    for path in paths:
        if not (used_parts if path[0] == "status" else used_parts - {"status"}):
            for holder in holders_of(obj, path):
                del holder[path[-1]]


def holders_of(value: Any, path: FieldPath) -> list[dict[str, Any]]:
    """Return the objects within a value that have the last field of a path."""
    if isinstance(value, list):
        return [holder for item in value for holder in holders_of(item, path)]
    if not isinstance(value, dict):
        return []
    if len(path) == 1:
        return [value] if path[0] in value else []
    return holders_of(list(value.values()) if path[0] == "*" else value.get(path[0]), path[1:])


def _has_any_path(value: Any, tree: PathTree) -> bool:
    for item in value if type(value) is list else (value,):
        if type(item) is dict:
            for step, rest in tree.items():
                part = list(item.values()) if step == "*" else item.get(step)
                if part is not None and ("" in rest or _has_any_path(part, rest)):
                    return True
    return False
