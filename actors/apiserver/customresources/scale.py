"""The scale subresource of custom resources, based on the replica and selector paths in the CRD."""

from typing import Any

from kubus.actors.apiserver.customresources.jsonpath import get_nested_field, parse_simple_path
from kubus.actors.apiserver.resources.kinds.scale import UNSET_REPLICAS
from kubus.actors.apiserver.resources.validation import field
from kubus.api import errors
from kubus.api.errors import Cause

MAX_REPLICAS = 2**31 - 1
_ABSENT = object()
_SCALE_METADATA = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")


class CustomScale:
    def __init__(self, source: dict[str, Any]) -> None:
        self._spec = parse_simple_path(source["specReplicasPath"])
        self._status = parse_simple_path(source["statusReplicasPath"])
        self._selector = parse_simple_path(source["labelSelectorPath"]) if source.get("labelSelectorPath") else []

    def validate(self, obj: dict[str, Any], old: dict[str, Any] | None) -> list[Cause]:
        """Validate the fields that form the Scale. An update may keep an invalid value that is already stored."""
        stored = self._field_errors(old) if old is not None else []
        return [cause for cause in self._field_errors(obj) if cause not in stored]

    def _field_errors(self, obj: dict[str, Any]) -> list[Cause]:
        causes = _check_field(obj, self._spec, int) + _check_field(obj, self._status, int)
        return causes + _check_field(obj, self._selector, str) if self._selector else causes

    def to_scale(self, obj: dict[str, Any], default_replicas: int | None = None) -> dict[str, Any]:
        """Return the autoscaling/v1 Scale of an object.

        Raises ApiError if the spec replicas field is missing, unless there is a default for it.
        """
        replicas = get_nested_field(obj, self._spec)
        if replicas is None and default_replicas is None:
            raise errors.internal(f"{self._describe_spec_field()} does not exist")
        status: dict[str, Any] = {"replicas": _int_or_zero(get_nested_field(obj, self._status))}
        selector = get_nested_field(obj, self._selector) if self._selector else None
        if selector:
            status["selector"] = selector
        return {
            "kind": "Scale",
            "apiVersion": "autoscaling/v1",
            "metadata": {name: obj["metadata"][name] for name in _SCALE_METADATA if name in obj["metadata"]},
            "spec": {"replicas": default_replicas if replicas is None else _int_or_zero(replicas)},
            "status": status,
        }

    def _describe_spec_field(self) -> str:
        return f'the spec replicas field ".{".".join(self._spec)}"'

    def apply_scale(self, obj: dict[str, Any], scale: dict[str, Any]) -> dict[str, Any]:
        """Copy the replica count of a Scale into `obj` in place and return `obj`. Raises ApiError (Invalid)."""
        metadata, replicas = scale.get("metadata") or {}, (scale.get("spec") or {}).get("replicas", 0)
        if replicas == UNSET_REPLICAS:
            raise errors.bad_request(f"{self._describe_spec_field()} cannot be empty")
        causes = field.non_negative("spec.replicas", replicas)
        name = obj["metadata"]["name"]
        if metadata.get("name", name) != name:
            causes.append(field.immutable("metadata.name", metadata["name"]))
        if causes:
            raise errors.invalid("Scale", name, causes, group="autoscaling")
        inner = obj
        for step in self._spec[:-1]:
            inner = inner.setdefault(step, {})
        inner[self._spec[-1]] = replicas
        for given in ("resourceVersion", "uid"):
            if metadata.get(given):
                obj["metadata"][given] = metadata[given]
        return obj


def _check_field(obj: dict[str, Any], steps: list[str], kind: type[int] | type[str]) -> list[Cause]:
    """Check an optional replica count (int) or label selector (str)."""
    path = "." + ".".join(steps)
    value: Any = obj
    for number, step in enumerate(steps, 1):
        if value is None:
            return []
        if type(value) is not dict:
            return [_wrong_type(path, "." + ".".join(steps[:number]), value, "map[string]interface{}", kind())]
        value = value.get(step, _ABSENT)
        if value is _ABSENT:
            return []
    if type(value) is not kind:
        return [_wrong_type(path, path, value, field.GO_TYPES[kind], kind())]
    if type(value) is int and value < 0:
        return [field.invalid(path, value, "should be a non-negative integer")]
    if type(value) is int and value > MAX_REPLICAS:
        return [field.invalid(path, value, f"should be less than or equal to {MAX_REPLICAS}")]
    return []


def _wrong_type(path: str, accessed: str, value: Any, expected: str, zero: int | str) -> Cause:
    text, found = field.format_truncated(field.go_format, value), field.GO_TYPES.get(type(value), "<nil>")
    return field.invalid(path, zero, f"{accessed} accessor error: {text} is of the type {found}, expected {expected}")


def _int_or_zero(value: Any) -> int:
    return value if type(value) is int else 0
