"""Adapt a custom resource's schema to the interface that request decoding uses for built-in kinds.

The schema is compiled on first use. Metadata is decoded as for any kind, and all other fields are only pruned. A value
of the wrong type therefore fails in validation with 422, whereas for a built-in kind it fails in decoding with 400.
"""

import asyncio
import hashlib
import re
from collections.abc import Callable, Iterator, Mapping
from functools import cached_property
from itertools import islice
from typing import TYPE_CHECKING, Any

import orjson

from kubus.actors.apiserver.customresources.schema.embedded import decoding_error, object_meta_schema
from kubus.actors.apiserver.customresources.schema.structural_schema import MAX_CAUSES, StructuralSchema
from kubus.actors.apiserver.resources.apply.kind_types import custom_merge_type
from kubus.actors.apiserver.resources.apply.merge_types import GranularObject
from kubus.actors.apiserver.resources.schema.shapes import DecodeReport, Field, TypeMismatchError
from kubus.api.errors import Cause

if TYPE_CHECKING:
    from kubus.actors.apiserver.customresources.schema.rules import SchemaRules

PRESERVE_ALL = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


class CustomResourceSchema:
    """The lazily compiled schema of one CRD version.

    `source` is the openAPIV3Schema, or a function that reads it so that unused schemas do not stay in memory.
    """

    def __init__(self, source: Mapping[str, Any] | Callable[[], Mapping[str, Any]]) -> None:
        self._source = source

    @property
    def structural(self) -> Mapping[str, Any]:
        return self._source() if callable(self._source) else self._source

    @cached_property
    def digest(self) -> str:
        return hashlib.sha256(orjson.dumps(self.structural)).hexdigest()

    @cached_property
    def schema(self) -> StructuralSchema:
        return StructuralSchema(self.structural, root=True)

    @cached_property
    def merge_type(self) -> GranularObject:
        return custom_merge_type(self.structural)

    @cached_property
    def _has_untyped_properties(self) -> bool:
        return re.search(b'"additionalProperties":(true|false)', orjson.dumps(self.schema.source)) is not None

    @cached_property
    def rules(self) -> SchemaRules | None:
        if not self.schema.has_rules:
            return None
        from kubus.actors.apiserver.customresources.schema.rules import (
            compile_schema_rules,  # imported lazily because it loads CEL
        )

        return compile_schema_rules(self.schema)

    def is_compiled(self, is_write: bool) -> bool:
        """Return whether the schema is compiled. For a write request, CEL must be loaded too if it has rules."""
        return "schema" in self.__dict__ and (not is_write or "rules" in self.__dict__)

    async def compile_in_thread(self, is_write: bool) -> None:
        """Compile the schema in a thread, because a 1 MB schema or the first CEL rule takes half a second."""
        await asyncio.to_thread(lambda: (self.schema, self.rules if is_write else None))

    @cached_property
    def fields(self) -> dict[str, Field]:
        return {"metadata": Field(object_meta_schema(), {})}

    def fits(self, value: Any) -> bool:
        """Return whether a custom object is valid and needs no pruning or defaulting."""
        if type(value) is not dict or not object_meta_schema().fits(value.get("metadata", {})):
            return False
        return self.schema.fits(value) and not self.objects_without_schema(value)

    def objects_without_schema(self, value: Any) -> dict[str, dict[str, Any]]:
        """Return the nested objects, keyed by path, below a boolean `additionalProperties`."""
        return dict(self.schema.objects_without_schema(value)) if self._has_untyped_properties else {}

    def null_errors(self, value: Any) -> list[Cause]:
        """Return an error for each field that is null, although it has a type and neither a default nor `nullable`."""
        return [*islice(self.schema.null_errors(value, ""), MAX_CAUSES)]

    def lists_with_keys(self, value: Any) -> Iterator[tuple[Mapping[str, Any], list[Any], str]]:
        """Yield the schema, the items and the path of each set and each list of type map."""
        parts = self.schema.parts_with_extensions(value, "")
        return ((schema.source, part, path) for schema, part, path in parts if type(part) is list)

    def check_and_normalize(self, value: dict[str, Any], path: str, field: str, report: DecodeReport) -> dict[str, Any]:
        """Prune a custom object in place. Raises TypeMismatchError if a metadata field has the wrong type."""
        metadata = value.get("metadata")
        if metadata is None:
            value.pop("metadata", None)
        else:
            value["metadata"] = object_meta_schema().check_and_normalize(
                metadata, "metadata", "ObjectMeta.metadata", report
            )
        self.schema.prune(value, "", report.unknown)
        for schema, part, at in () if report.keeps_empty else self.schema.parts_with_extensions(value, ""):
            if schema.embedded and type(part) is dict and (cause := decoding_error(part, f"{at}.")):
                raise TypeMismatchError(f"{cause.field}: {cause.message}")
        # Earlier releases stored untyped objects in full, so for an update the strategy decides.
        if not report.keeps_empty and value.get("metadata", {}).keys().isdisjoint(("uid", "resourceVersion")):
            for where, untyped in self.objects_without_schema(value).items():
                report.unknown += [f"{where}.{name}" for name in untyped]
                untyped.clear()
        return value
