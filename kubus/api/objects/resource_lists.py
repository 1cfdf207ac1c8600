"""Parse APIResourceList discovery documents. Parsing is strict, because they can come from any aggregated API
server.
"""

from typing import Any

import msgspec


class Row(msgspec.Struct, rename="camel"):
    """One entry of an APIResourceList: a resource, or a subresource named `RESOURCE/SUBRESOURCE`."""

    name: str = ""
    kind: str = ""
    namespaced: bool = False
    verbs: list[str] | None = None
    singular_name: str = ""
    short_names: list[str] | None = None
    categories: list[str] | None = None
    group: str = ""
    version: str = ""


class _ResourceList(msgspec.Struct):
    resources: list[Row] | None = None


def parse_resource_list(document: Any) -> list[Row]:
    """Return the entries of a decoded APIResourceList. Raises msgspec.DecodeError if it is invalid."""
    return msgspec.convert(document, _ResourceList).resources or []


def decode_resource_list(body: bytes) -> list[Row]:
    """Return the entries of a JSON-encoded APIResourceList. Raises msgspec.DecodeError if it is invalid."""
    return msgspec.json.decode(body, type=_ResourceList).resources or []
