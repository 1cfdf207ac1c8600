"""The attributes of a write request, which the verb handlers pass to every admission step."""

from dataclasses import dataclass, field
from typing import Any

from kubus.actors.apiserver.request.call import ApiCall, Decision, Identity
from kubus.actors.apiserver.request.dependencies import Dependencies
from kubus.actors.apiserver.resources.resource import Resource
from kubus.api import errors
from kubus.api.objects.default_classes import default_class_name

CREATE, UPDATE, DELETE, CONNECT = "CREATE", "UPDATE", "DELETE", "CONNECT"


@dataclass(slots=True)
class AdmissionAttributes:
    """The attributes of an API request that admission control is checking. `namespace` and `name` come from the URL
    path.

    Admission steps append to `warnings` and to the audit `annotations`. `size_bytes` is the approximate size of the
    object. Steps that traverse the whole object pass that size to `offload_if_large`.
    """

    deps: Dependencies
    identity: Identity
    resource: Resource
    namespace: str
    name: str
    subresource: str = ""
    operation: str = CREATE
    dry_run: bool = False
    options: dict[str, Any] | None = None
    warnings: list[str] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    size_bytes: int = 0
    verb: str = ""  # the verb that was authorized, which tells a patch from an update
    call: ApiCall | None = None  # its response has the warnings even if the request fails
    decisions: dict[bytes, Decision] | None = None  # on the checks of CEL expressions that needed a webhook

    def __post_init__(self) -> None:
        if self.call is not None:
            self.call.add_error_warnings(self.warnings)

    def forbidden(self, reason: str) -> errors.ApiError:
        """Return a Forbidden error that denies the API request under admission."""
        return errors.forbidden(self.resource.group_resource, self.name, reason)

    def default_class_name(self, prefix: bytes, kind: str) -> str:
        """Return the name of the default StorageClass or IngressClass, or "" if there is none."""
        entries = self.deps.cache.for_prefix(prefix).entries.values()
        marked = (entry.content() for entry in entries if b"is-default-class" in entry.body)
        return default_class_name(kind, marked)

    def namespace_labels(self) -> dict[str, str]:
        """Return the labels of the object's namespace, or {} if the namespace is not in the cache."""
        namespaces = self.deps.cache.for_prefix(NAMESPACES_PREFIX)
        entry = namespaces.entries.get(NAMESPACES_PREFIX + self.namespace.encode())
        return entry.labels_and_fields(namespaces.fields)[0] if entry is not None else {}

    def namespace_annotations(self) -> dict[str, str]:
        """Return the annotations of the object's namespace. Raises ApiError if the namespace is not in the cache."""
        namespace = self.deps.cache.get_content(NAMESPACES_PREFIX, self.namespace)
        if not namespace:
            raise errors.not_found("namespaces", self.namespace)
        return namespace["metadata"].get("annotations") or {}


NAMESPACES_PREFIX = b"/registry/namespaces/"
