"""Build the merge type of each kind on first use, from the upstream schemas or from a CRD's schema.

`merge_type_for_kind(api_version, kind)` is the entry point. For an unknown kind the type is deduced: objects are
granular and lists are atomic. No manager owns apiVersion, kind, or the metadata that identifies the object or that the
server sets.
"""

from collections.abc import Mapping
from functools import cache
from threading import RLock
from typing import Any

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.apply.merge_types import DEDUCED_TYPE, AssociativeList, GranularObject, MergeType

OBJECT_META = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"
_UNTRACKED_FIELDS = frozenset({"apiVersion", "kind"})
_UNTRACKED_METADATA = frozenset(
    {
        "clusterName",
        "creationTimestamp",
        "generation",
        "managedFields",
        "name",
        "namespace",
        "resourceVersion",
        "selfLink",
        "uid",
    }  # fmt: skip
)

# The packaged schemas have no defaults. These are the defaults of list map keys, other than their zero values.
_KEY_DEFAULTS = {"protocol": "TCP"}
_LOCAL_REFERENCE = "io.k8s.api.core.v1.LocalObjectReference"  # its `name` is omitted when empty, and defaults to ""


def custom_merge_type(structural: Mapping[str, Any]) -> GranularObject:
    """Build the merge type of a CRD version from its schema."""
    return _builtin_merge_types(schema.current()).build_object_merge_type(merge_type_from_schema(structural))


def merge_type_for_kind(api_version: str, kind: str) -> GranularObject:
    """Return a kind's merge type, which defines how server-side apply merges its fields and tracks their owners."""
    custom = schema.custom_schemas().get((api_version, kind))
    if custom is None:
        return _builtin_merge_types(schema.current()).for_kind(api_version, kind)
    merge_type: GranularObject = custom.merge_type
    return merge_type


class _BuiltinMergeTypes:
    """A cache of the merge types of one Kubernetes version. It is thread-safe."""

    def __init__(self, schemas: schema.BuiltinSchemas) -> None:
        self._schemas = schemas
        self._lock = RLock()
        self._kinds: dict[tuple[str, str], GranularObject] = {}
        self._structs: dict[str, GranularObject] = {}

    def for_kind(self, api_version: str, kind: str) -> GranularObject:
        return self._kinds.get((api_version, kind)) or self._build_kind_type(api_version, kind)

    def _build_kind_type(self, api_version: str, kind: str) -> GranularObject:
        with self._lock:
            name = self._schemas.definition_name(api_version, kind)
            struct = self._type_for_definition(name) if name else DEDUCED_TYPE
            merge_type = self._kinds[api_version, kind] = self.build_object_merge_type(struct)
            return merge_type

    def object_meta(self) -> GranularObject:
        with self._lock:
            return self._type_for_definition(OBJECT_META)

    def build_object_merge_type(self, struct: GranularObject) -> GranularObject:
        """Return the server-side apply merge rules of a whole object, given those of its fields other than metadata."""
        metadata = GranularObject(self.object_meta().fields, untracked=_UNTRACKED_METADATA)
        fields = {**struct.fields, "metadata": metadata}
        root = GranularObject(fields, other=struct.other, is_open=struct.is_open, untracked=_UNTRACKED_FIELDS)
        root.atomic_items = struct.atomic_items
        root.set_always_serialized_fields({**struct.zeros, "metadata": {}})
        return root

    def _type_for_definition(self, name: str) -> GranularObject:
        struct = self._structs.get(name)
        if struct is None:
            struct = self._structs[name] = GranularObject()  # before its fields, because types can be recursive
            definition = self._schemas.compact_definition(name)
            struct.fields.update({field: self._merge_type_of(kind) for field, kind in definition["fields"].items()})
            for field, kind in definition["fields"].items():
                is_atomic_list = struct.fields[field] is None and isinstance(kind, dict) and "list" in kind
                if is_atomic_list and (item_type := self._merge_type_of(kind["list"])):
                    struct.atomic_items[field] = item_type
            zeros: dict[str, Any] = {}
            self._schemas.schema_for_definition(name).fill_zero_values(zeros, nulls=True)
            struct.set_always_serialized_fields(zeros)
        return struct

    def _merge_type_of(self, compact: Any) -> MergeType:
        if isinstance(compact, str) or compact.get("topology") == "atomic":
            return None
        if "list" in compact:
            return self._list_merge_type(compact)
        if "map" in compact:
            return GranularObject(other=self._merge_type_of(compact["map"]), is_open=True)
        name = compact["ref"]
        atomic = self._schemas.compact_definition(name).get("topology") == "atomic"
        return None if atomic and compact.get("topology") != "granular" else self._type_for_definition(name)

    def _list_merge_type(self, compact: dict[str, Any]) -> AssociativeList | None:
        topology = compact.get("topology")
        if topology == "map":
            name = compact["list"]["ref"]
            zeros = {"name": ""} if name == _LOCAL_REFERENCE else self._schemas.compact_definition(name)["zeros"]
            return AssociativeList(self._merge_type_of(compact["list"]), tuple(compact["keys"]), zeros | _KEY_DEFAULTS)
        return AssociativeList(None) if topology == "set" else None


_builtin_merge_types = cache(_BuiltinMergeTypes)


def merge_type_from_schema(structural: Mapping[str, Any]) -> GranularObject:
    """Return the server-side apply merge rules that the openAPIV3Schema of a custom resource defines."""
    found = _field_type_from_schema(structural)
    return found if isinstance(found, GranularObject) else DEDUCED_TYPE


def _field_type_from_schema(structural: Mapping[str, Any]) -> MergeType:
    if structural.get("x-kubernetes-map-type") == "atomic":
        return None
    if structural.get("type") == "array":
        return list_type_from_schema(structural)
    if structural.get("type") != "object":
        return DEDUCED_TYPE if structural.get("x-kubernetes-preserve-unknown-fields") else None
    fields = {name: _field_type_from_schema(part) for name, part in (structural.get("properties") or {}).items()}
    if structural.get("x-kubernetes-embedded-resource"):
        fields["metadata"] = GranularObject(_builtin_merge_types(schema.current()).object_meta().fields)
    additional = structural.get("additionalProperties")
    if isinstance(additional, Mapping):
        return GranularObject(fields, other=_field_type_from_schema(additional), is_open=True)
    keeps_unknown = bool(additional or structural.get("x-kubernetes-preserve-unknown-fields") or not fields)
    return GranularObject(fields, other=DEDUCED_TYPE if keeps_unknown else None, is_open=keeps_unknown)


def list_type_from_schema(structural: Mapping[str, Any]) -> AssociativeList | None:
    topology, item = structural.get("x-kubernetes-list-type"), structural.get("items") or {}
    if topology == "map":
        keys = tuple(structural.get("x-kubernetes-list-map-keys") or ())
        properties = item.get("properties") or {}
        defaults = {key: properties[key]["default"] for key in keys if "default" in (properties.get(key) or {})}
        return AssociativeList(_field_type_from_schema(item), keys, defaults)
    return AssociativeList(None) if topology == "set" else None
