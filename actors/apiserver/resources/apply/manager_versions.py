"""Convert a custom object to the API versions of its field managers.

A managedFields entry names its fields in the version in which they were written, and a conversion webhook can move a
field. Each entry is therefore compared with the object in the entry's version.

Field management is synchronous, because it also runs in threads. When it needs a conversion that is not cached yet, it
is interrupted, and `run_with_conversions` calls the webhook and starts it again.
"""

from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Any

import orjson

from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.actors.apiserver.resources.apply.merge_types import GranularObject
from kubus.actors.apiserver.resources.resource import CustomResourceVersion
from kubus.actors.apiserver.serializer.decode import MAX_STRICT_ERRORS
from kubus.api.errors import ApiError
from kubus.api.meta import Object, deep_copy


class _ConversionNeededError(Exception):
    def __init__(self, convert: Callable[[], Awaitable[None]]) -> None:
        super().__init__("field management must be called through run_with_conversions")
        self.convert = convert


class ManagerVersions:
    """The versions of a CRD, and the results of the conversions that one request has made."""

    def __init__(self, custom: CustomResourceVersion, log: Any) -> None:
        self.log = log
        self._custom = custom
        self._results: dict[tuple[bytes, str], Object | ApiError] = {}

    def check_convertible(self, obj: Object, entries: Iterable[Object]) -> None:
        """Raise ApiError if the version of a managedFields entry was removed, or lacks a field of the object.

        Without a webhook, conversion only changes the apiVersion. Operators therefore meet this failure when a new
        version of their CRD adds a field with a default.
        """
        for version in sorted({entry["apiVersion"] for entry in entries} - {obj["apiVersion"]}):
            shape = self._custom.shapes.get(version)
            if shape is None:
                raise ApiError(500, "", f"request to convert CR to an invalid group/version: {version}")
            if self.can_move_fields or shape.schema.fits(obj):
                continue
            undeclared: list[str] = []
            shape.schema.prune(deep_copy(obj), "", undeclared)
            if causes := [f".{path}: field not declared in schema" for path in undeclared[:MAX_STRICT_ERRORS]]:
                raise ApiError(500, "", causes[0] if len(causes) == 1 else "\n  ".join(["errors:", *causes]))

    @property
    def can_move_fields(self) -> bool:
        return self._custom.has_conversion_webhook

    def merge_type(self, api_version: str) -> GranularObject:
        merge_type: GranularObject = self._custom.shapes[api_version].merge_type
        return merge_type

    def convert(self, obj: Object, api_version: str) -> Object:
        """Return an object in another version. Raises ApiError if the conversion webhook fails."""
        if obj["apiVersion"] == api_version:
            return obj
        encoded = orjson.dumps(obj, option=orjson.OPT_SORT_KEYS)
        result = self._results.get((encoded, api_version))
        if result is None:
            raise _ConversionNeededError(partial(self._call_webhook, obj, encoded, api_version))
        if isinstance(result, ApiError):
            raise result
        return result

    async def _call_webhook(self, obj: Object, encoded: bytes, api_version: str) -> None:
        try:
            self._results[encoded, api_version] = await self._custom.convert_object(obj, api_version)
        except ApiError as error:
            self._results[encoded, api_version] = error


async def run_with_conversions[T](size_bytes: int, function: Callable[..., T], *args: Any) -> T:
    """Call a function like `offload_if_large`. Up to its last conversion, it must be deterministic and repeatable."""
    while True:
        try:
            return await offload_if_large(size_bytes, function, *args)
        except _ConversionNeededError as needed:
            await needed.convert()
