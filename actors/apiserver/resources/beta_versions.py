"""The beta versions of built-in resources. Objects are stored in v1 if it exists, so an upgrade needs no migration.

Most beta versions differ from v1 only in `apiVersion`. In resource.k8s.io/v1beta1, a request has the fields of
`exactly` inline, and a device has its fields under `basic`. A PodCertificateRequest has two more fields for its key,
which are stored if they are set.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

from kubus.actors.apiserver.resources.kinds.lease_candidates import LEASE_CANDIDATES
from kubus.actors.apiserver.resources.kinds.pod_groups import POD_GROUPS, WORKLOADS
from kubus.actors.apiserver.resources.resource import Conversion, Registry, Resource, Strategy
from kubus.actors.apiserver.resources.schema.gated_fields import drop_disabled_fields
from kubus.api import features
from kubus.api.errors import Cause
from kubus.api.features import tables
from kubus.api.meta import Object

BETA_ONLY_RESOURCES = {resource.plural: resource for resource in (LEASE_CANDIDATES, POD_GROUPS, WORKLOADS)}
_RESTRUCTURED_VERSION = "resource.k8s.io/v1beta1"
_KINDS_WITH_NAMED_REPLACEMENT = (
    "ClusterTrustBundle",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
    "PodCertificateRequest",
    "StorageVersionMigration",
    "VolumeAttributesClass",
)
_REQUEST_FIELDS = ("name", "firstAvailable")  # those that are not part of `exactly`
_BETA_KEY_FIELDS = ("pkixPublicKey", "proofOfPossession")

Convert = Callable[[Object], Object]


def enabled_beta_versions(registry: Registry) -> Iterator[Resource]:
    """Yield the versions that `runtime_config` enables, and that have no row of their own in the registry."""
    for api in tables.read_apis():
        group, _, version = api.group_version.rpartition("/")
        is_served = features.current().serves(api.group_version, api.resource)
        if not is_served or registry.lookup(group, version, api.resource):
            continue
        if stable := registry.lookup(group, "v1", api.resource):
            yield _beta_version(stable, version, _deprecation_warning(api, stable))
        elif beta := BETA_ONLY_RESOURCES.get(api.resource):
            yield replace(beta, warning=_deprecation_warning(api, beta))


def _deprecation_warning(api: tables.Api, stable: Resource) -> str:
    if tables.state_in(features.current().version, api.history) != "deprecated":
        return ""
    deprecated, removed = (entry.partition(":")[0] for entry in api.history[-2:])
    advice = f"; use {stable.api_version} {stable.kind}" if stable.kind in _KINDS_WITH_NAMED_REPLACEMENT else ""
    return f"{api.group_version} {stable.kind} is deprecated in v{deprecated}+, unavailable in v{removed}+{advice}"


def _beta_version(stable: Resource, version: str, warning: str) -> Resource:
    """Return the resource that serves the objects of a v1 resource in another version."""
    api_version = f"{stable.group}/{version}"
    lists = _RESTRUCTURED_LISTS.get(stable.kind) if api_version == _RESTRUCTURED_VERSION else None
    path, item_to_v1, item_from_v1 = lists or ((), dict, dict)
    to_v1: Convert = partial(_with_converted_items, path=path, convert=item_to_v1)
    from_v1: Convert = partial(_with_converted_items, path=path, convert=item_from_v1)
    if stable.kind == "PodCertificateRequest":
        to_v1, from_v1 = _without_unset_key_fields, _with_key_fields
    conversion = Conversion(
        stable.group,
        stable.version,
        lambda obj: {**to_v1(obj), "apiVersion": stable.api_version},
        lambda obj: {**from_v1(obj), "apiVersion": api_version},
    )
    return replace(
        stable,
        version=version,
        conversion=conversion,
        subresources={name: replace(part, group_version=api_version) for name, part in stable.subresources.items()},
        strategy=_ConvertingStrategy(stable, conversion) if lists else stable.strategy,
        warning=warning,
    )


def _with_converted_items(holder: Object, path: tuple[str, ...], convert: Convert) -> Object:
    if not path or not (part := holder.get(path[0])):
        return holder
    converted = _with_converted_items(part, path[1:], convert) if path[1:] else [convert(item) for item in part]
    return {**holder, path[0]: converted}


def _without_unset_key_fields(request: Object) -> Object:
    spec = request.get("spec") or {}
    return {**request, "spec": {name: value for name, value in spec.items() if value or name not in _BETA_KEY_FIELDS}}


def _with_key_fields(request: Object) -> Object:
    return {**request, "spec": dict.fromkeys(_BETA_KEY_FIELDS) | (request.get("spec") or {})}


def _request_to_v1(request: Object) -> Object:
    exactly = {name: value for name, value in request.items() if name not in _REQUEST_FIELDS and value != ""}
    outer = {name: request[name] for name in _REQUEST_FIELDS if name in request}
    return outer | {"exactly": exactly} if exactly else outer


def _request_from_v1(request: Object) -> Object:
    outer = {name: request[name] for name in _REQUEST_FIELDS if name in request}
    return {**outer, "deviceClassName": "", **request.get("exactly", {})}


def _device_to_v1(device: Object) -> Object:
    return {"name": device.get("name", ""), **device.get("basic", {})}


def _device_from_v1(device: Object) -> Object:
    return {"name": device.get("name", ""), "basic": {name: value for name, value in device.items() if name != "name"}}


_RESTRUCTURED_LISTS: dict[str, tuple[tuple[str, ...], Convert, Convert]] = {
    "ResourceClaim": (("spec", "devices", "requests"), _request_to_v1, _request_from_v1),
    "ResourceClaimTemplate": (("spec", "spec", "devices", "requests"), _request_to_v1, _request_from_v1),
    "ResourceSlice": (("spec", "devices"), _device_to_v1, _device_from_v1),
}


class _ConvertingStrategy(Strategy):
    """Runs the hooks of the v1 strategy on the v1 form of an object, as Kubernetes does with its internal form."""

    def __init__(self, stable: Resource, conversion: Conversion) -> None:
        self._stable, self._group_resource = stable.strategy, stable.group_resource
        self._to_v1, self._from_v1 = conversion.to_stored, conversion.from_stored
        self.ratchets = stable.strategy.ratchets

    def _modify(self, hook: Callable[..., None], obj: Object, *old: Object) -> None:
        converted = self._to_v1(obj)
        hook(converted, *map(self._to_v1, old))
        obj.clear()
        obj.update(self._from_v1(converted))

    def _drop_fields(self, obj: Object, old: Object | None = None) -> None:
        drop_disabled_fields(self._group_resource, obj, old)

    def default(self, obj: Object) -> None:
        self._modify(self._stable.default, obj)

    def prepare_for_create(self, obj: Object) -> None:
        self._modify(self._drop_fields, obj)
        self._modify(self._stable.prepare_for_create, obj)

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        self._modify(self._stable.prepare_for_update, obj, old)
        self._modify(self._drop_fields, obj, old)

    def prepare_for_status_update(self, obj: Object, old: Object) -> None:
        self._modify(self._stable.prepare_for_status_update, obj, old)

    def validate(self, obj: Object) -> list[Cause]:
        return self._stable.validate(self._to_v1(obj))

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return self._stable.validate_update(self._to_v1(obj), self._to_v1(old))

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        return self._stable.validate_status_update(self._to_v1(obj), self._to_v1(old))
