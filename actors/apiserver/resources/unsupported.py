"""The fields and annotations that have an effect in Kubernetes but not in Kubus, and the API warnings about them.

The manual's site shows the same list. For each resource, the table is compiled to a tree of field names, so that
only the few parts of an object that could contain such a field are visited.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from kubus.api.features.fields import POD_SPEC_PATHS
from kubus.api.meta import Object

_FieldTree = dict[str, "_FieldTree | UnsupportedField"]

POD_SPEC = "*"  # stands for the Pod spec in any resource that has one
POD = "**"  # stands for a Pod, and for the Pod template in any resource that has one

_VOLUME_PLUGINS = (
    "awsElasticBlockStore", "azureDisk", "azureFile", "cephfs", "cinder", "fc", "flexVolume", "flocker",
    "gcePersistentDisk", "glusterfs", "iscsi", "photonPersistentDisk", "portworxVolume", "quobyte", "rbd",
    "scaleIO", "storageos", "vsphereVolume",
)  # fmt: skip
_NO_VOLUME_PLUGIN = "Pods with this volume do not start; use a CSI driver"
_NO_SELINUX = "SELinux labels are not applied"
_NO_GANGS = "the default scheduler leaves the Pods of a PodGroup pending"
_AUTOSCALER_ANNOTATIONS = (
    "behavior", "conditions", "current-metrics", "metrics", "scale-down-tolerance", "scale-up-tolerance",
)  # fmt: skip
_NO_BANDWIDTH_LIMIT = "the built-in Pod network does not limit bandwidth"


@dataclass(frozen=True, slots=True)
class UnsupportedField:
    """A field that has no effect in Kubus. Its dotted path may pass through lists.

    With `key`, the field is a map, and only that key has no effect.
    The function `applies` receives the field's value and the whole object, and returns whether to warn.
    """

    resource: str
    path: str
    effect: str
    applies: Callable[[Any, Object], bool] = lambda value, obj: True
    key: str = ""


def _annotation(
    resource: str, key: str, effect: str, applies: Callable[[Any, Object], bool] = lambda value, obj: True
) -> UnsupportedField:
    return UnsupportedField(resource, "metadata.annotations", effect, applies, key)


UNSUPPORTED_FIELDS = (
    *(UnsupportedField(POD_SPEC, f"volumes.{name}", _NO_VOLUME_PLUGIN) for name in _VOLUME_PLUGINS),
    UnsupportedField(POD_SPEC, "volumes.gitRepo", "Pods with this volume do not start; clone in an init container"),
    UnsupportedField(POD_SPEC, "securityContext.seLinuxChangePolicy", _NO_SELINUX),
    *(
        UnsupportedField(POD_SPEC, f"{owner}securityContext.seLinuxOptions", _NO_SELINUX)
        for owner in ("", "containers.", "initContainers.", "ephemeralContainers.")
    ),
    UnsupportedField(POD_SPEC, "schedulingGroup", _NO_GANGS),
    *(UnsupportedField(f"{plural}.scheduling.k8s.io", "spec", _NO_GANGS) for plural in ("podgroups", "workloads")),
    UnsupportedField("nodes", "spec.podPreemptionPolicy", "a deferred resize never preempts Pods"),
    *(UnsupportedField("persistentvolumes", f"spec.{name}", _NO_VOLUME_PLUGIN) for name in _VOLUME_PLUGINS),
    UnsupportedField(
        "persistentvolumes",
        "spec.persistentVolumeReclaimPolicy",
        "a released volume fails instead of being recycled; use Retain or Delete",
        lambda value, volume: value == "Recycle",
    ),
    UnsupportedField("csidrivers.storage.k8s.io", "spec.seLinuxMount", _NO_SELINUX),
    _annotation(POD, "kubernetes.io/ingress-bandwidth", _NO_BANDWIDTH_LIMIT),
    _annotation(POD, "kubernetes.io/egress-bandwidth", _NO_BANDWIDTH_LIMIT),
    # Kubernetes only validates or removes the following annotations.
    _annotation(POD, "scheduler.alpha.kubernetes.io/tolerations", "it is only stored; use tolerations"),
    _annotation("nodes", "scheduler.alpha.kubernetes.io/taints", "it is only stored; use spec.taints"),
    _annotation("nodes", "scheduler.alpha.kubernetes.io/preferAvoidPods", "it is only stored; use spec.taints"),
    *(
        _annotation(POD, f"pod.{stage}.kubernetes.io/{name}", "it is only stored; use initContainers")
        for stage in ("alpha", "beta")
        for name in ("init-containers", "init-container-statuses")
    ),
    *(
        _annotation(
            "horizontalpodautoscalers.autoscaling",
            f"autoscaling.alpha.kubernetes.io/{name}",
            "it is only stored; use the fields of autoscaling/v2",
            lambda value, autoscaler: autoscaler.get("apiVersion") == "autoscaling/v2",
        )
        for name in _AUTOSCALER_ANNOTATIONS
    ),
)


def _index_unsupported_fields(fields: Iterable[UnsupportedField]) -> dict[str, _FieldTree]:
    trees: dict[str, _FieldTree] = {}
    starts = {POD_SPEC: POD_SPEC_PATHS, POD: {resource: path[:-1] for resource, path in POD_SPEC_PATHS.items()}}
    for each in fields:
        for resource, start in starts.get(each.resource, {each.resource: ()}).items():
            *parents, name = (*start, *each.path.split("."), *filter(None, [each.key]))
            tree: Any = trees.setdefault(resource, {})
            for parent in parents:
                tree = tree.setdefault(parent, {})
            tree[name] = each
    return trees


_FIELD_TREES = _index_unsupported_fields(UNSUPPORTED_FIELDS)


def unsupported_field_warnings(group_resource: str, obj: Object, old: Object | None = None) -> list[str]:
    """Return a warning for each unsupported field of a valid object, except those that `old` already has."""
    tree = _FIELD_TREES.get(group_resource)
    found = _find_unsupported_fields(tree, obj, obj) if tree else []
    if tree and found and old is not None:
        known = set(_find_unsupported_fields(tree, old, old))
        return [warning for warning in found if warning not in known]
    return found


def _find_unsupported_fields(tree: _FieldTree, value: Object, obj: Object) -> list[str]:
    """Return a warning for each unsupported field in `value`, which is a part of the object `obj`."""
    found = []
    for name in value if len(value) < len(tree) else tree:
        if name not in tree or not (part := value.get(name)):
            continue
        branch = tree[name]
        if isinstance(branch, UnsupportedField):
            if branch.applies(part, obj):
                place = f"[{name}]" if branch.key else name
                found.append(f"{place}: not supported by Kubus: {branch.effect}")
        elif type(part) is list:
            for i, item in enumerate(part):
                if inner := _find_unsupported_fields(branch, item, obj):
                    found += [f"{name}[{i}].{warning}" for warning in inner]
        elif inner := _find_unsupported_fields(branch, part, obj):
            found += [f"{name}{'' if warning[0] == '[' else '.'}{warning}" for warning in inner]
    return found
