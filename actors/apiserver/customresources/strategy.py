"""The strategy for custom resources: schema defaulting and validation, status handling and metadata.generation."""

from typing import Any

from kubus.actors.apiserver.customresources.scale import CustomScale
from kubus.actors.apiserver.customresources.schema.shape import CustomResourceSchema
from kubus.actors.apiserver.customresources.schema.structural_schema import UNSET
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.validation.metadata import finalizer_warnings
from kubus.api.errors import Cause

_NON_SPEC_FIELDS = frozenset({"metadata", "apiVersion", "kind"})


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

    def default(self, obj: dict[str, Any]) -> None:
        if not self._shape.schema.fits(obj):
            self._shape.schema.default(obj)

    def prepare_for_create(self, obj: dict[str, Any]) -> None:
        if self._has_status:
            obj.pop("status", None)
        obj["metadata"]["generation"] = 1

    def prepare_for_update(self, obj: dict[str, Any], old: dict[str, Any]) -> None:
        if self._has_status:
            super().prepare_for_update(obj, old)
        elif self.generation_tracked_fields(obj) != self.generation_tracked_fields(old):
            obj["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1

    def generation_tracked_fields(self, obj: dict[str, Any]) -> Any:
        """Return the fields that affect the generation: all except metadata and a status that is a subresource."""
        left_out = _NON_SPEC_FIELDS | {"status"} if self._has_status else _NON_SPEC_FIELDS
        return {name: part for name, part in obj.items() if name not in left_out}

    def prepare_for_status_update(self, obj: dict[str, Any], old: dict[str, Any]) -> None:
        given = "status" in obj
        super().prepare_for_status_update(obj, old)
        if not given:
            obj.pop("status", None)

    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        return self._validate_schema_and_rules(obj, UNSET)

    def validate_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        return self._validate_schema_and_rules(obj, old)

    def validate_status_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        return self._validate_schema_and_rules(obj, old)

    def warnings(self, obj: dict[str, Any]) -> list[str]:
        return finalizer_warnings(obj["metadata"])

    def update_warnings(self, obj: dict[str, Any], old: dict[str, Any]) -> list[str]:
        detail = "Kubernetes would drop the fields of this object; set x-kubernetes-preserve-unknown-fields in the CRD"
        untyped = [f"{path}: {detail}" for path in self._shape.objects_without_schema(obj)]
        return finalizer_warnings(obj["metadata"], old["metadata"]) + untyped

    def _validate_schema_and_rules(self, obj: dict[str, Any], old: Any) -> list[Cause]:
        """Validate an object against the schema and the scale paths. CEL rules run only if both checks pass."""
        shape = self._shape
        causes: list[Cause] = []
        if not shape.schema.fits(obj):
            shape.schema.validate(obj, "", causes, old)
        if self._scale is not None:
            causes += self._scale.validate(obj, None if old is UNSET else old)
        if not causes and shape.rules is not None:
            causes = shape.rules.validate_object(obj, old)
        return causes
