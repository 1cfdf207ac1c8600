"""Resolves the names of resources as kubectl does."""

from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import NamedTuple

from kubus.api.client import ApiClient
from kubus.api.client.paths import InvalidPathError
from kubus.api.errors import ApiError
from kubus.cluster.client.targets import KEYWORD_ADVICE, USUAL_VERSION

DISCOVERY_MEDIA_TYPE = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"


class ServedResource(NamedTuple):
    name: str  # PLURAL or PLURAL.GROUP
    version: str
    is_namespaced: bool


async def find_resource(api: ApiClient, given: str) -> ServedResource | None:
    """Look up `NAME[.GROUP][/VERSION]`, where NAME is a plural, singular, kind or short name.

    Discovery lists built-in groups and preferred versions first, so those take precedence. A full name takes precedence
    over a short name.
    """
    qualified, _, wanted_version = given.lower().partition("/")
    name, _, wanted_group = qualified.partition(".")
    by_short_name = None
    for path in ("/api", "/apis"):
        for entry in (await api.call("GET", path, accept=DISCOVERY_MEDIA_TYPE))["items"]:
            group = (entry.get("metadata") or {}).get("name", "")
            versions = [each for each in entry["versions"] if wanted_version in ("", each["version"])]
            for version in versions if wanted_group in ("", group) else ():
                for row in version.get("resources") or ():
                    full_name = f"{row['resource']}.{group}".removesuffix(".")
                    served = ServedResource(full_name, version["version"], row["scope"] == "Namespaced")
                    kind = (row.get("responseKind") or {}).get("kind", "").lower()
                    if name in (row["resource"], row.get("singularResource"), kind):
                        return served
                    if by_short_name is None and name in (row.get("shortNames") or ()):
                        by_short_name = served
    return by_short_name


async def names_object(api: ApiClient, given: str) -> bool:
    """Return whether a text is KIND/NAME, and not RESOURCE/VERSION. A custom resource's version can be any word."""
    kind, _, name = given.partition("/")
    if not name or "/" in name or USUAL_VERSION.fullmatch(name):
        return False
    return await find_resource(api, given) is None and await find_resource(api, kind) is not None


async def request_resource[Result](
    api: ApiClient, resource: str, namespace: str | None, send: Callable[[str, str | None], Awaitable[Result]]
) -> Result:
    """Call `send(resource, namespace)`. If that path is not served, repeat the call with the result of discovery.

    Discovery comes second, because `wait` polls and most callers pass the exact name.
    """
    if namespace == "" and (served := await find_resource(api, resource)) and served.is_namespaced:
        raise InvalidPathError("namespace may not be empty")  # to list all namespaces, a caller passes None
    try:
        return await send(resource, namespace)
    except InvalidPathError:
        raise
    except ApiError as error:
        if error.code != HTTPStatus.NOT_FOUND or error.details.get("name"):
            raise
        served = await find_resource(api, resource)
        if served is None:
            message = f'the server doesn\'t have a resource type "{resource}"'
            if await names_object(api, resource):
                message += f"; {KEYWORD_ADVICE}"
            raise ApiError(error.code, error.reason, message) from None
    return await send(f"{served.name}/{served.version}", namespace if served.is_namespaced else None)
