"""API discovery for controllers that handle every resource, such as the namespace controller and garbage collector.

Aggregated discovery returns all resources, including custom ones, in two requests (/api and /apis). Only stale group
versions are requested individually. Each resource is returned in a single version, the preferred one if possible, so
that no object is processed twice.
"""

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.api.objects import resource_lists
from kubus.bus import BusError

AGGREGATED_DISCOVERY_ACCEPT = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"


@dataclass(frozen=True, slots=True)
class ResourceType:
    """A resource that the API server serves. `resource` has the `ApiClient` format, plural[.group][/version]."""

    resource: str
    api_version: str
    kind: str
    namespaced: bool
    verbs: frozenset[str]

    @property
    def name(self) -> str:
        """Return `plural.group`, the form used in user-facing messages."""
        return self.resource.partition("/")[0]


@dataclass(frozen=True, slots=True)
class DiscoveryResult:
    """The discovered API resources (`types`), and an error for each group version that could not be read."""

    types: tuple[ResourceType, ...]
    failures: dict[str, str]


async def discover_resources(api: ApiClient) -> DiscoveryResult:
    """Return the resources of all API groups. Raises ApiError or BusError if the group list cannot be read."""
    documents = await asyncio.gather(
        *(api.call("GET", path, accept=AGGREGATED_DISCOVERY_ACCEPT) for path in ("/api", "/apis"))
    )
    groups = [_versions_by_preference(group) for document in documents for group in document["items"]]
    stale = [name for group in groups for name, version in group.items() if version.get("freshness") == "Stale"]
    read = dict(zip(stale, await asyncio.gather(*(_fetch_group_version(api, one) for one in stale)), strict=True))
    types = tuple(type_ for group in groups for type_ in _types_in_preferred_versions(group, read))
    return DiscoveryResult(types, {name: response for name, response in read.items() if isinstance(response, str)})


def _versions_by_preference(group: Object) -> dict[str, Object]:
    """Return the versions in an API group's discovery entry, keyed by GROUP/VERSION, with the preferred one first."""
    name = (group.get("metadata") or {}).get("name", "")
    return {f"{name}/{one['version']}" if name else one["version"]: one for one in group["versions"]}


def _types_in_preferred_versions(
    versions: dict[str, Object], read: Mapping[str, list[ResourceType] | str]
) -> Iterable[ResourceType]:
    """Return each resource of a group in its most preferred version.

    Versions after an unreadable one are skipped, because the unreadable version may serve the same resources.
    """
    found: dict[str, ResourceType] = {}
    for group_version, version in versions.items():
        types = read[group_version] if group_version in read else _parse_aggregated_version(group_version, version)
        if isinstance(types, str):
            break
        for type_ in types:
            found.setdefault(type_.name, type_)
    return found.values()


def _parse_aggregated_version(group_version: str, version: Object) -> list[ResourceType]:
    """Return the resources of one version in an aggregated discovery document."""
    return [
        _build_resource_type(
            group_version, row["resource"], row["responseKind"]["kind"], row["scope"] == "Namespaced", row["verbs"]
        )
        for row in version.get("resources") or ()
        if row.get("responseKind")
    ]


async def _fetch_group_version(api: ApiClient, group_version: str) -> list[ResourceType] | str:
    """Return the resources of an API group version, or an error message if its discovery document is unusable."""
    path = f"/apis/{group_version}" if "/" in group_version else f"/api/{group_version}"
    try:
        return parse_resource_list(group_version, await api.call("GET", path))
    except ApiError as error:
        return error.message
    except (BusError, ValueError) as error:
        return str(error)


def parse_resource_list(group_version: str, resource_list: Any) -> list[ResourceType]:
    """Return the resources, without subresources, of an APIResourceList. Raises msgspec.DecodeError."""
    rows = (row for row in resource_lists.parse_resource_list(resource_list) if "/" not in row.name)
    return [_build_resource_type(group_version, row.name, row.kind, row.namespaced, row.verbs or ()) for row in rows]


def _build_resource_type(
    group_version: str, plural: str, kind: str, namespaced: bool, verbs: Iterable[str]
) -> ResourceType:
    group, _, version = group_version.rpartition("/")
    resource = f"{plural}.{group}" if group else plural
    if version != "v1":
        resource += f"/{version}"
    return ResourceType(resource, group_version, kind, namespaced, frozenset(verbs))
