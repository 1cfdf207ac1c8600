"""Builds the URL paths of API requests, and refuses arguments with which a request would address something else.

Quoting is not enough. The API server decodes a path before it splits it, and ignores a slash at its end. An empty name
would therefore address the collection, and the namespace `shop/secrets` the Secrets of `shop`.
"""

import functools
import re
from typing import Any
from urllib.parse import quote

from kubus.api.errors import ApiError
from kubus.runtime.objects import ResourceName

MAX_CACHED_RESOURCES = 1024  # more than a cluster usually serves; beyond it, a name is parsed again

_RESOURCE = re.compile(r"(?P<plural>[\w-]+)(?:\.(?P<group>[\w-][\w.-]*)?)?(?:/(?P<version>[\w-]*))?", re.ASCII)


class InvalidPathError(ApiError):
    """No object can have this name, so the request was not sent.

    The reason is NotFound, because a controller that follows a reference from an object must treat an impossible name
    like that of a missing object.
    """

    def __init__(self, message: str) -> None:
        super().__init__(404, "NotFound", message)


def path_of(
    resource: ResourceName[Any] | str,
    namespace: str | None = None,
    name: str | None = None,
    subresource: str | None = None,
) -> str:
    """Return the URL path of a resource's collection, of one object, or of its subresource. Raises InvalidPathError."""
    if name is not None or subresource:
        return object_path(resource, namespace, name, subresource)
    prefix, plural = _parse_resource(str(resource))
    if namespace is None or namespace == "":
        return f"{prefix}/{plural}"
    if path_segment("namespace", namespace) != namespace:
        raise InvalidPathError(f'invalid namespace "{namespace}": use lower-case letters, digits and hyphens')
    return f"{prefix}/namespaces/{namespace}/{plural}"


def object_path(
    resource: ResourceName[Any] | str, namespace: str | None, name: str | None, subresource: str | None = None
) -> str:
    """Like `path_of`, but never return the path of a collection. The subresource "" is the object itself."""
    path = f"{path_of(resource, namespace)}/{path_segment('resource name', name)}"
    if not subresource:
        return path
    is_proxied = subresource.startswith("proxy/")  # the rest is a path at the Pod, Service or Node
    return f"{path}/{subresource if is_proxied else path_segment('subresource', subresource)}"


def path_segment(description: str, text: object) -> str:
    """Return a quoted segment of a path. Raises InvalidPathError, with the message of kubectl."""
    if text is None or text == "":
        raise InvalidPathError(f"{description} may not be empty")
    if not isinstance(text, str):
        raise InvalidPathError(f"{description} must be a string, not {type(text).__name__}")
    if text.isascii() and text.replace("-", "").isalnum():
        return text
    problems = [f"may not be '{text}'"] if text in (".", "..") else []
    problems += [f"may not contain '{character}'" for character in "/%" if character in text]
    if problems:
        raise InvalidPathError(f'invalid {description} "{text}": [{" ".join(problems)}]')
    return quote(text, safe="")


@functools.lru_cache(MAX_CACHED_RESOURCES)
def _parse_resource(resource: str) -> tuple[str, str]:
    """Return the path of a resource's API version, and its plural."""
    match = _RESOURCE.fullmatch(resource)
    if match is None:
        raise InvalidPathError(f'invalid resource type "{resource}": expected NAME[.GROUP][/VERSION]')
    prefix = f"/apis/{match['group']}" if match["group"] else "/api"
    return f"{prefix}/{match['version'] or 'v1'}", match["plural"]


def is_blank(selector: object) -> bool:
    """Return whether a label or field selector has no key, as `f"{key}={value}"` with empty variables."""
    return not isinstance(selector, str) or re.fullmatch(r"[\s,=!]*", selector) is not None
