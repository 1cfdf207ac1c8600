"""The optional plugins that add and restrict a Pod's tolerations, and the merging of tolerations.

PodTolerationRestriction adds the default tolerations of a namespace or of the cluster, and denies those that are not on
a whitelist. ExtendedResourceToleration lets a Pod tolerate the taints that are named after its extended resources.
"""

import math
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

import msgspec
import orjson

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.plugins.settings import TolerationFields
from kubus.api import errors
from kubus.api.meta import Object
from kubus.api.objects.effective_resources import is_extended_resource
from kubus.api.objects.pods import init_and_regular_containers
from kubus.api.objects.qos import BEST_EFFORT, qos_class

DEFAULTS_ANNOTATION = "scheduler.alpha.kubernetes.io/defaultTolerations"
WHITELIST_ANNOTATION = "scheduler.alpha.kubernetes.io/tolerationsWhitelist"
MEMORY_PRESSURE_TAINT = "node.kubernetes.io/memory-pressure"
_FIELD_NAMES = {name.lower(): name for name in TolerationFields.__struct_encode_fields__}


class _Scope(NamedTuple):
    """A toleration without its duration."""

    key: str
    operator: str
    value: str
    effect: str


def _scope(toleration: Object) -> _Scope:
    return _Scope(*(toleration.get(name) or "" for name in _Scope._fields))


def _duration_s(toleration: Object) -> float:
    seconds = toleration.get("tolerationSeconds")
    return math.inf if seconds is None or toleration.get("effect") != "NoExecute" else seconds


def _identity(toleration: Object) -> tuple[_Scope, float]:
    return _scope(toleration), _duration_s(toleration)


class _TolerationSet:
    """Tolerations indexed by their scope, because a request can have too many to compare each with every other."""

    def __init__(self, tolerations: Iterable[Object]) -> None:
        self._members = set(map(_identity, tolerations))
        self._longest_s = dict(sorted(self._members, key=lambda member: member[1]))

    def allows(self, toleration: Object) -> bool:
        return _identity(toleration) in self._members or self.has_wider(toleration)

    def has_wider(self, toleration: Object) -> bool:
        """Return whether another toleration in the set tolerates at least the same taints, for at least as long.

        As in Kubernetes, only Exists is wider than a toleration that omits its operator.
        """
        own = scope, duration_s = _identity(toleration)
        forms = [(scope.key, "Exists", ""), ("", "Exists", "")]
        if scope.operator == "Equal":
            forms += [(scope.key, "Equal", scope.value), (scope.key, "", scope.value)]
        for other in (_Scope(*form, effect) for form in forms for effect in (scope.effect, "")):
            longest_s = self._longest_s.get(other, -math.inf)
            if longest_s >= duration_s and (other, longest_s) != own:
                return True
        return False


def merge_tolerations(first: Sequence[Object], second: Sequence[Object]) -> list[Object]:
    """Concatenate two lists of tolerations, without duplicates and without those that another makes redundant."""
    every, merged = _TolerationSet([*first, *second]), dict[tuple[_Scope, float], Object]()
    for toleration in (*first, *second):
        if not every.has_wider(toleration):
            merged.setdefault(_identity(toleration), dict(toleration))
    return list(merged.values())


def add_namespace_tolerations(attrs: AdmissionAttributes, pod: Object, old: Object | None) -> None:
    spec, added = pod["spec"], list[Object]()
    if old is None:
        defaults = _annotated_tolerations(attrs, DEFAULTS_ANNOTATION)
        added += attrs.deps.admission.tolerations.default if defaults is None else defaults
    if qos_class(spec) != BEST_EFFORT:
        added.append(_no_schedule_toleration(MEMORY_PRESSURE_TAINT))
    if added:
        spec["tolerations"] = merge_tolerations(spec.get("tolerations") or (), added)
    check_whitelist(attrs, pod, old)


def check_whitelist(attrs: AdmissionAttributes, pod: Object, _: Object | None) -> None:
    if not (tolerations := pod["spec"].get("tolerations")):
        return
    owner, whitelist = "namespace", _annotated_tolerations(attrs, WHITELIST_ANNOTATION)
    if whitelist is None:
        owner, whitelist = "cluster", attrs.deps.admission.tolerations.whitelist
    if whitelist and not all(map(_TolerationSet(whitelist).allows, tolerations)):
        subject = "pod tolerations (possibly merged with namespace default tolerations)"
        raise errors.ApiError(500, "", f"{subject} conflict with its {owner} whitelist")  # Kubernetes' status


def _annotated_tolerations(attrs: AdmissionAttributes, annotation: str) -> Sequence[Object] | None:
    """Return the tolerations in an annotation of the namespace, or None if it is not set. Raises ApiError."""
    text = attrs.namespace_annotations().get(annotation)
    if not text:
        return None if text is None else ()
    try:
        items = msgspec.convert(orjson.loads(text), list[dict[str, Any] | None] | None)
        # Go matches the names of JSON fields in any case, and skips unknown fields and nulls.
        known = [
            {
                _FIELD_NAMES[name.lower()]: value
                for name, value in (item or {}).items()
                if name.lower() in _FIELD_NAMES and value is not None
            }
            for item in items or ()
        ]
        return msgspec.to_builtins(msgspec.convert(known, list[TolerationFields]))
    except (orjson.JSONDecodeError, msgspec.ValidationError) as error:
        subject = f'the annotation {annotation} of namespace "{attrs.namespace}"'
        raise errors.ApiError(500, "", f"{subject} is not a JSON list of tolerations: {error}") from error


def tolerate_extended_resources(attrs: AdmissionAttributes, pod: Object, _: Object | None) -> None:
    spec = pod["spec"]
    requested = {
        name
        for container in init_and_regular_containers(spec)
        for name in (container.get("resources") or {}).get("requests") or ()
    }
    if wanted := [_no_schedule_toleration(name) for name in sorted(filter(is_extended_resource, requested))]:
        tolerations = spec.get("tolerations") or []
        present = set(map(_scope, tolerations))
        spec["tolerations"] = tolerations + [toleration for toleration in wanted if _scope(toleration) not in present]


def _no_schedule_toleration(key: str) -> Object:
    return {"key": key, "operator": "Exists", "effect": "NoSchedule"}
