"""Reads the `scale` subresource of any object, including custom resources.

References name a kind, but API paths need the resource's plural name. The mapping comes from discovery and is cached
until a request returns NotFound.
"""

from typing import TYPE_CHECKING, NamedTuple

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.objects.resource_lists import parse_resource_list

if TYPE_CHECKING:
    from kubus.api_types.autoscaling_v1 import Scale

MAX_CACHED_KINDS = 1000  # maximum number of cached kinds; the cache is cleared when it is full


class ScaleUnavailableError(Exception):
    """The kind does not exist or has no scale subresource. The message is shown to users."""


class ResourceMapping(NamedTuple):
    """The resource that serves a kind. `name` is plural[.group], and `resource` has the `ApiClient` format."""

    name: str
    resource: str
    namespaced: bool
    has_scale: bool


class RestMapper:
    """A cached mapping from kinds to API resources."""

    def __init__(self, api: ApiClient):
        self._api = api
        self._known: dict[tuple[str, str], ResourceMapping] = {}

    async def resource_for_kind(self, api_version: str, kind: str) -> ResourceMapping:
        """Return the resource for a kind. Raises ScaleUnavailableError for an unknown kind, ApiError or BusError."""
        known = self._known.get((api_version, kind))
        if known is None:
            known = await self._discover_resource(api_version, kind)
            if len(self._known) >= MAX_CACHED_KINDS:
                self._known.clear()
            self._known[api_version, kind] = known
        return known

    def forget(self, api_version: str, kind: str) -> None:
        self._known.pop((api_version, kind), None)

    async def _discover_resource(self, api_version: str, kind: str) -> ResourceMapping:
        group, _, version = api_version.rpartition("/")
        no_match = ScaleUnavailableError(f'no matches for kind "{kind}" in version "{api_version}"')
        try:
            rows = parse_resource_list(
                await self._api.call("GET", f"/apis/{api_version}" if group else f"/api/{api_version}")
            )
        except ApiError as error:
            if error.code != 404:
                raise
            raise no_match from error
        row = next((row for row in rows if row.kind == kind and "/" not in row.name), None)
        if row is None:
            raise no_match
        name = f"{row.name}.{group}" if group else row.name
        has_scale = any(other.name == f"{row.name}/scale" for other in rows)
        return ResourceMapping(name, f"{name}/{version}" if group else name, row.namespaced, has_scale)


class ScaleReader:
    def __init__(self, api: ApiClient):
        self._api = api
        self.kinds = RestMapper(api)

    async def get(self, api_version: str, kind: str, namespace: str, name: str) -> tuple[str, Scale]:
        """Return (resource, Scale) of an object. Raises ScaleUnavailableError, ApiError (NotFound too), BusError."""
        found = await self.kinds.resource_for_kind(api_version, kind)
        if not found.has_scale:
            raise ScaleUnavailableError(f"{found.name} does not implement the scale subresource")
        try:
            return found.resource, await self._api.get(found.resource, name, namespace, "scale")
        except ApiError as error:
            if error.reason == "NotFound":
                self.kinds.forget(api_version, kind)
            raise
