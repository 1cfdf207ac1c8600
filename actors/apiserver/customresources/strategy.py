"""The strategy for custom resources: schema defaulting and validation, status handling and metadata.generation."""

from dataclasses import replace
from typing import Any

import orjson

from kubus.actors.apiserver.customresources.scale import CustomScale
from kubus.actors.apiserver.customresources.schema.checks import shown_value
from kubus.actors.apiserver.customresources.schema.shape import CustomResourceSchema
from kubus.actors.apiserver.customresources.schema.structural_schema import MAX_CAUSES, UNSET
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.resources.validation.metadata import finalizer_warnings
from kubus.api.errors import Cause

_NON_SPEC_FIELDS = frozenset({"metadata", "apiVersion", "kind"})
# CEL rules, and the estimates of their cost, rely on the types, required fields, enums and size limits of the schema.
_REASONS_TO_SKIP_RULES = frozenset(
    {"FieldValueTypeInvalid", "FieldValueRequired", "FieldValueNotSupported", "FieldValueTooLong", "FieldValueTooMany"}
)
_RULES_SKIPPED = (
    "some validation rules were not checked because the object was invalid; "
    "correct the existing errors to complete validation"
)


class CustomResourceStrategy(StatusSubresourceStrategy):
    """The defaulting and validation of the custom objects of one CRD version.

    If the version has no status subresource (`has_status` is false), `status` is treated like any other field.
    """

    ratchets = True
    has_slow_validation = True
    requires_qualified_finalizers = False
    allow_create_on_update = False
    allow_unconditional_update = False

    def __init__(self, shape: CustomResourceSchema, has_status: bool, scale: CustomScale | None = None) -> None:
        self._shape = shape
        self._has_status = has_status
        self._scale = scale
        self._has_ratcheted_rules = False  # until then, the warnings need no second evaluation of the rules

    def default(self, obj: dict[str, Any]) -> None:
        if not self._shape.schema.fits(obj):
            self._shape.schema.default(obj)

    def prepare_for_create(self, obj: dict[str, Any]) -> None:
        if self._has_status:
            obj.pop("status", None)
        obj["metadata"]["generation"] = 1

    def prune_update(self, obj: dict[str, Any], stored: dict[str, Any]) -> list[str]:
        untyped = self._shape.objects_without_schema(obj)
        if not untyped or self._shape.objects_without_schema(stored):  # an earlier release stored them in full
            return []
        paths = [f"{path}.{name}" for path, fields in untyped.items() for name in fields]
        for fields in untyped.values():
            fields.clear()
        return [f"unknown field {field.format_value(path)}" for path in paths[:MAX_CAUSES]]

    def prepare_for_update(self, obj: dict[str, Any], old: dict[str, Any]) -> None:
        if self._has_status:
            super().prepare_for_update(obj, old)
        elif self.generation_tracked_fields(obj) != self.generation_tracked_fields(old):
            obj["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1

    def generation_tracked_fields(self, obj: dict[str, Any]) -> Any:
        """Return the fields that affect the generation: all except metadata and a status that is a subresource."""
        left_out = _NON_SPEC_FIELDS | {"status"} if self._has_status else _NON_SPEC_FIELDS
        fields = {name: part for name, part in obj.items() if name not in left_out}
        # In Python, true equals 1, which the JSON tells apart. But 2.0 stays 2, which is how Go clients send it back.
        return fields, orjson.dumps(fields, option=orjson.OPT_SORT_KEYS).replace(b".0", b"")

    def prepare_for_status_update(self, obj: dict[str, Any], old: dict[str, Any]) -> None:
        status = obj.pop("status", UNSET)  # of any type, because it has not been validated yet
        super().prepare_for_status_update(obj, old)
        if status is UNSET:
            del obj["status"]
        elif status is not None:
            obj["status"] = status

    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        return self._validate_object(obj, UNSET)

    def validate_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        return self._validate_object(obj, old)

    def validate_status_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        """Validate a new status. As in Kubernetes, paths within the messages are relative to the status."""
        causes: list[Cause] = []
        schema = self._shape.schema.properties.get("status")
        if schema is not None and "status" in obj and not schema.fits(obj["status"]):
            schema.validate(obj["status"], "", causes, old.get("status", UNSET))
        return self._with_scale_and_rule_errors([_below_status(cause) for cause in causes], obj, old)

    def warnings(self, obj: dict[str, Any]) -> list[str]:
        return finalizer_warnings(obj["metadata"])

    def update_warnings(self, obj: dict[str, Any], old: dict[str, Any]) -> list[str]:
        detail = "Kubernetes would drop the fields of this object; set x-kubernetes-preserve-unknown-fields in the CRD"
        untyped = [f"{path}: {detail}" for path in self._shape.objects_without_schema(obj)]
        rules = self._shape.rules if self._has_ratcheted_rules else None
        failures = rules.evaluate_object(obj, old).ratcheted[:MAX_CAUSES] if rules else []
        ratcheted = [f"{cause.field}: {cause.message}" for cause in failures]
        return finalizer_warnings(obj["metadata"], old["metadata"]) + untyped + ratcheted

    def _validate_object(self, obj: dict[str, Any], old: Any) -> list[Cause]:
        causes: list[Cause] = []
        if not self._shape.schema.fits(obj):
            self._shape.schema.validate(obj, "", causes, old)
        return self._with_scale_and_rule_errors(causes, obj, old)

    def _with_scale_and_rule_errors(self, causes: list[Cause], obj: dict[str, Any], old: Any) -> list[Cause]:
        """Return the schema errors `causes`, followed by the errors of the scale paths and of the CEL rules."""
        if self._scale is not None:
            causes = causes + self._scale.validate(obj, None if old is UNSET else old)
        if (rules := self._shape.rules) is None:
            return causes
        if len(causes) > MAX_CAUSES or any(cause.reason in _REASONS_TO_SKIP_RULES for cause in causes):
            return [*causes, field.invalid("<nil>", shown_value(None), _RULES_SKIPPED)]
        run = rules.evaluate_object(obj, old)
        if run.ratcheted:
            self._has_ratcheted_rules = True
        return causes + run.causes


def _below_status(cause: Cause) -> Cause:
    return replace(cause, field="status" if cause.field in ("", "<nil>") else f"status.{cause.field.removeprefix('.')}")
