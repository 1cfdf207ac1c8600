"""The description of an API resource (`Resource`), the hooks of its kind (`Strategy`) and the `Registry`.

Built-in and custom resources use the same types. The request handler looks up a Resource by path, decodes the body,
calls the strategy's hooks and stores the result. Hooks must not do I/O or read the clock.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from kubus.api import names
from kubus.api.errors import Cause

STANDARD_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")
CREATE_ONLY_VERBS = ("create",)
GET_LIST_VERBS = ("get", "list")  # the verbs of resources that are computed on request
READ_WRITE_VERBS = ("get", "patch", "update")  # the verbs of status and scale
# As in Kubernetes, deleting one of these resources returns the object. All others return a Status.
RETURNS_DELETED_OBJECT = frozenset({
    "pods", "services", "serviceaccounts", "podtemplates", "resourcequotas", "persistentvolumes",
    "persistentvolumeclaims", "csidrivers.storage.k8s.io", "csinodes.storage.k8s.io", "storageclasses.storage.k8s.io",
    "volumeattachments.storage.k8s.io", "volumeattributesclasses.storage.k8s.io", "deviceclasses.resource.k8s.io",
    "resourceclaims.resource.k8s.io", "resourceclaimtemplates.resource.k8s.io", "resourceslices.resource.k8s.io",
    "devicetaintrules.resource.k8s.io",
})  # fmt: skip


@dataclass(frozen=True, slots=True)
class Subresource:
    """A subresource such as pods/status. `group_version` and `kind` describe its request and response body."""

    name: str
    kind: str
    group_version: str
    verbs: tuple[str, ...]

    @property
    def group(self) -> str:
        return self.group_version.rpartition("/")[0]

    @property
    def version(self) -> str:
        return self.group_version.rpartition("/")[2]


@dataclass(frozen=True, slots=True)
class Column:
    """A column of `kubectl get`. `value(obj, now)` computes a cell, where `now` is in seconds since the epoch.

    Columns of priority 1 appear only with `-o wide`.
    """

    name: str
    value: Callable[[dict, float], Any]
    type: str = "string"
    format: str = ""
    description: str = ""
    priority: int = 0


@dataclass(frozen=True, slots=True)
class Conversion:
    """The conversion for a resource that is stored in another version, such as events.k8s.io/v1 in core/v1.

    Both functions return a new object, which may share parts with its argument. Responses for such a resource cannot
    reuse the stored bytes.
    """

    stored_group: str
    stored_version: str
    to_stored: Callable[[dict], dict]
    from_stored: Callable[[dict], dict]


class ScaleSubresource(Protocol):
    def to_scale(self, obj: dict[str, Any], default_replicas: int | None = None) -> dict[str, Any]: ...

    def apply_scale(self, obj: dict[str, Any], scale: dict[str, Any]) -> dict[str, Any]: ...


class CustomResourceVersion(Protocol):
    """The interface of one version of a custom resource: its cache, schema and conversion.

    `cache` is a `storage.ResourceCache`. `to_stored` raises ApiError if the conversion fails.
    """

    @property
    def shapes(self) -> Mapping[str, Any]: ...

    @property
    def has_conversion_webhook(self) -> bool: ...

    @property
    def scale(self) -> ScaleSubresource | None: ...

    @property
    def cache(self) -> Any: ...

    @property
    def fields(self) -> Mapping[str, Callable[[dict], str]]: ...

    @property
    def shape(self) -> Any: ...

    @property
    def stored_api_version(self) -> str: ...

    async def wait_for_cache_sync(self) -> None:
        """Wait until `cache` has all changes. Raises ApiError if the conversion fails."""

    async def read(self, key: bytes) -> Any:
        """Return an object's entry or None, even if other objects cannot be converted. Raises ApiError."""

    async def convert_entry(self, entry: Any) -> Any: ...

    async def convert_object(self, obj: dict[str, Any], api_version: str) -> dict[str, Any]: ...

    async def to_storage_version(
        self, obj: dict[str, Any], size_bytes: int, previous: Any = None
    ) -> dict[str, Any]: ...


class Strategy:
    """The defaulting and validation hooks of a kind.

    A hook may modify `obj`, must not modify `old`, and may be called more than once. Metadata is validated before the
    validation hooks run. The order is:

        create          `default`, `prepare_for_create`, `set_derived_fields`, `validate`, `validate_create`
        update          `default`, `prepare_for_update`, `validate`, `validate_update`
        status update   `default`, `prepare_for_status_update`, `validate_status_update`
    """

    allow_create_on_update = False  # a PUT may create the object
    allow_unconditional_update = True  # a PUT may omit metadata.resourceVersion
    requires_qualified_finalizers = True  # finalizer names must be standard or domain-qualified
    has_slow_validation = False  # validation may be slow and must then run outside the event loop
    ratchets = False  # `validate_update` replaces `validate` on updates and checks only what changed
    reports_update_errors_first = False  # the errors of `validate_update` precede those of `validate`
    kind_in_errors: tuple[str, str] | None = None  # (group, kind), if errors do not name the resource's own
    defaults_status_separately = False  # a status patch may leave the stored spec as it is; see `default_status`

    def default(self, obj: dict) -> None:
        """Set the default values that Kubernetes documents."""

    def default_status(self, obj: dict) -> None:
        """Set the default values of the status alone. It replaces `default` for a patch that does not set the spec."""

    def prepare_for_create(self, obj: dict) -> None:
        """Drop the fields that a client may not set on create, such as the status, and set the generation."""

    def set_derived_fields(self, obj: dict) -> None:
        """Set the derived fields of a new object, after mutating admission and before validation."""

    def validate(self, obj: dict) -> list[Cause]:
        """Return the validation errors of an object, excluding its metadata."""
        return []

    def prune_update(self, obj: dict[str, Any], stored: dict[str, Any]) -> list[str]:
        """Drop the unknown fields that decoding kept because the stored object may have them. Return warnings."""
        return []

    def prepare_for_update(self, obj: dict, old: dict) -> None:
        """Restore the fields that an update may not change, and increment the generation if the spec changed."""

    def validate_create(self, obj: dict) -> list[Cause]:
        """Return the validation errors that apply only on create."""
        return []

    def validate_update(self, obj: dict, old: dict) -> list[Cause]:
        """Return an error for each change that is not allowed."""
        return []

    def prepare_for_status_update(self, obj: dict, old: dict) -> None:
        """Prepare a status update by copying every field except the status from the stored object."""

    def validate_status_update(self, obj: dict, old: dict) -> list[Cause]:
        return []

    def prepare_for_subresource_update(self, subresource: str, obj: dict, old: dict) -> None:
        """Restore the fields that an update of a subresource other than status, such as pods/resize, may not change."""

    def validate_subresource_update(self, subresource: str, obj: dict, old: dict) -> list[Cause]:
        return []

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        """Validate a name, or a generateName if `prefix` is set. By default it must be a DNS-1123 subdomain."""
        return names.dns_subdomain(name, prefix)

    def add_deletion_finalizers(self, obj: dict, now: str) -> None:
        """Add finalizers to an object that is being deleted, for cleanup that must finish first."""

    def grace_period_s(self, obj: dict, requested_s: int | None) -> int | None:
        """Return the grace period of a deletion, or None if the kind does not support graceful deletion."""
        return None

    def warnings(self, obj: dict) -> list[str]:
        """Return the `Warning` header messages for a valid new object."""
        return []

    def update_warnings(self, obj: dict, old: dict) -> list[str]:
        """Return the `Warning` header messages for a valid update."""
        return self.warnings(obj)


@dataclass(frozen=True, slots=True, eq=False)
class Resource:
    """An API resource in one group version. `verbs` does not include the verbs of subresources."""

    group: str
    version: str
    kind: str
    plural: str
    singular: str
    namespaced: bool
    list_kind: str = ""
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = STANDARD_VERBS
    subresources: Mapping[str, Subresource] = field(default_factory=dict)
    strategy: Strategy = field(default_factory=Strategy)
    columns: tuple[Column, ...] = ()
    column_fields: type | None = (
        None  # a TypedDict with raw metadata, if the columns need only a small part of an object
    )
    selectable_fields: Mapping[str, Callable[[dict], str]] = field(default_factory=dict)
    conversion: Conversion | None = None  # set if the resource is stored in another version
    custom: CustomResourceVersion | None = None  # set for custom resources
    warning: str = ""  # returned with every request, for example for a deprecated version
    # Derived fields, precomputed because every request reads them.
    api_version: str = field(init=False)
    group_resource: str = field(init=False)  # `pods`, `deployments.apps`
    is_virtual: bool = field(init=False)  # never stored, like SelfSubjectAccessReview
    storage_prefix: bytes = field(init=False)  # key prefix of all objects, such as `b"/registry/apps/deployments/"`

    def __post_init__(self) -> None:
        group, plural = self.group, self.plural
        stored_group = group if self.conversion is None else self.conversion.stored_group
        prefix = f"/registry/{stored_group}/{plural}/" if stored_group else f"/registry/{plural}/"
        for name, value in (
            ("api_version", f"{group}/{self.version}" if group else self.version),
            ("group_resource", f"{plural}.{group}" if group else plural),
            ("is_virtual", self.verbs in (CREATE_ONLY_VERBS, GET_LIST_VERBS)),
            ("storage_prefix", prefix.encode()),
        ):
            object.__setattr__(self, name, value)

    @property
    def returns_deleted_object(self) -> bool:
        return self.group_resource in RETURNS_DELETED_OBJECT

    @property
    def stored_api_version(self) -> str:
        """The API version in which objects are written."""
        if self.custom is not None:
            return self.custom.stored_api_version
        if self.conversion is None:
            return self.api_version
        group, version = self.conversion.stored_group, self.conversion.stored_version
        return f"{group}/{version}" if group else version

    def key(self, namespace: str | None, name: str) -> bytes:
        """Return the storage key of an object; `namespace` is ignored for cluster-scoped resources."""
        tail = f"{namespace}/{name}" if self.namespaced else name
        return self.storage_prefix + tail.encode()


class Registry:
    """Resources indexed by group, version and plural, and by kind. Iteration follows insertion order.

    `internal` has the resources that the cluster's Kubernetes version lacks. Only Kubus' own components can use them,
    so that these components work with the same API versions in every cluster.
    """

    def __init__(self, resources: Iterable[Resource], internal: Iterable[Resource] = ()) -> None:
        self.internal = {(resource.group, resource.version, resource.plural): resource for resource in internal}
        self._by_path: dict[tuple[str, str, str], Resource] = {}
        self._by_kind: dict[tuple[str, str], Resource] = {}
        self.generation = 0  # incremented on every change, to invalidate discovery and OpenAPI documents
        for resource in resources:
            self.add(resource)

    def add(self, resource: Resource) -> None:
        path = (resource.group, resource.version, resource.plural)
        assert path not in self._by_path, f"two resources at {path}"
        self._by_path[path] = resource
        self._by_kind[resource.api_version, resource.kind] = resource
        self.generation += 1

    def remove(self, resource: Resource) -> None:
        del self._by_path[resource.group, resource.version, resource.plural]
        del self._by_kind[resource.api_version, resource.kind]
        self.generation += 1

    def lookup(self, group: str, version: str, plural: str) -> Resource | None:
        return self._by_path.get((group, version, plural))

    def builtin(self, plural: str, group: str = "") -> Resource:
        """Return a built-in resource, such as `pods`, in API version v1."""
        return self._by_path.get((group, "v1", plural)) or self.internal[group, "v1", plural]

    def by_kind(self, api_version: str, kind: str) -> Resource | None:
        return self._by_kind.get((api_version, kind))

    def groups(self) -> dict[str, list[str]]:
        """Return the versions of each group in insertion order, preferred version first. The core group is ""."""
        found: dict[str, list[str]] = {}
        for group, version, _ in self._by_path:
            versions = found.setdefault(group, [])
            if version not in versions:
                versions.append(version)
        return found

    def resources_in_group_version(self, group: str, version: str) -> list[Resource]:
        return [r for r in self._by_path.values() if r.group == group and r.version == version]

    def __iter__(self) -> Iterator[Resource]:
        return iter(list(self._by_path.values()))

    def __len__(self) -> int:
        return len(self._by_path)
