"""Parses manifests and applies their objects without kubectl."""

import asyncio
import json
import os
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.path_checks import is_directory
from kubus.runtime.objects import Object
from kubus.runtime.user_files.documents import MANIFESTS, Document, KeyPath, parse_documents
from kubus.runtime.user_files.files import (
    MANIFEST_SUFFIXES,
    UserFileError,
    Warn,
    find_files,
    log_warning,
    read_bytes,
    shorten,
)

DISCOVERY_TIMEOUT_S = 10.0  # time allowed for a newly defined kind to appear in discovery
POLL_INTERVAL_S = 0.02
FIELD_MANAGER = "kubus-test"

Manifest = str | os.PathLike[str] | Mapping[str, Any] | Iterable[Mapping[str, Any]]


class ManifestObject(NamedTuple):
    """An object, and where a file defines it."""

    file: Path
    content: Object
    line: int | None


class _InvalidObjectError(ValueError):
    """An object lacks a kind, apiVersion or name. Unlike the message, `problem` never quotes the object."""

    def __init__(self, place: KeyPath, problem: str, quotation: str = "") -> None:
        super().__init__(problem + quotation)
        self.place, self.problem = place, problem


def parse_manifest(manifest: Manifest, warn: Warn = log_warning) -> list[Object]:
    """Return the objects in a file, a directory, a multi-line YAML string or mappings. Raises OSError or ValueError."""
    if isinstance(manifest, str) and "\n" in manifest:
        return [obj for document in _parse_stream(manifest, "<string>", warn) for _, obj in _unpack(document.value)]
    if isinstance(manifest, str | os.PathLike):
        if manifest == "":  # Path would select the working directory
            raise ValueError("the path of the manifest is empty")
        objects = read_objects(path := Path(manifest), warn, allow_pipe=True)
        if not objects and is_directory(path):
            raise UserFileError(path, f"no objects in files with the extensions {', '.join(MANIFEST_SUFFIXES)}")
        return [obj.content for obj in objects]
    values = [manifest] if isinstance(manifest, Mapping) else manifest
    return [obj for value in values if value for _, obj in _unpack(value)]


def read_objects(path: Path, warn: Warn, *, allow_pipe: bool = False) -> list[ManifestObject]:
    """Return the objects in a file, or in the files below a directory. Raises OSError or ValueError."""
    if not is_directory(path):
        return _read_file(path, warn, allow_pipe)
    if not (files := find_files(path, warn)):
        warn(f"{path}: contains no manifests")
    return [obj for file in files for obj in _read_file(file, warn, allow_pipe=False)]


def _read_file(file: Path, warn: Warn, allow_pipe: bool) -> list[ManifestObject]:
    objects = []
    for document in _parse_stream(read_bytes(file, allow_pipe=allow_pipe), str(file), warn):
        try:
            objects += [ManifestObject(file, obj, document.line_of(place)) for place, obj in _unpack(document.value)]
        except _InvalidObjectError as error:
            line = document.line_of(error.place)
            raise ValueError(f"{file} is not a valid manifest: {error.problem} (line {line})") from None
    if not objects:
        warn(f"{file}: contains no objects")
    return objects


def _parse_stream(content: bytes | str, source: str, warn: Warn) -> Iterator[Document]:
    skipped_lines = []
    for document in parse_documents(content, source, MANIFESTS):
        document.warn_about_duplicates(warn)
        if isinstance(document.value, dict) and document.value.keys() == {"Pulled", "Digest"}:
            warn(f"{source}: skipped the lines that Helm prints when it pulls a chart")
        elif document.value:
            yield document
        elif document.value is not None:  # such as `{}` or `false`
            skipped_lines.append(str(document.line_of(())))
    if skipped_lines:
        warn(f"{source}: skipped documents without an object (line {shorten(', '.join(skipped_lines))})")


def _unpack(value: Any, place: KeyPath = ()) -> Iterator[tuple[KeyPath, Object]]:
    """Yield an object, or the items of a List, with their key paths."""
    kind = str(value.get("kind")) if isinstance(value, Mapping) else ""
    if not (kind.endswith("List") and "items" in value and isinstance(value["items"], list | None)):
        yield place, _validate_object(value, place)
        return
    item_type = {"apiVersion": value.get("apiVersion"), "kind": kind.removesuffix("List")}
    for index, item in enumerate(value["items"] or ()):
        is_untyped = isinstance(item, Mapping) and not item_type.keys() & item.keys()  # as in the API's own lists
        yield from _unpack({**item_type, **item} if is_untyped else item, (*place, "items", index))


def _validate_object(value: Any, place: KeyPath) -> Object:
    fields = value if isinstance(value, Mapping) else {}
    for field, name in (("kind", "Kind"), ("apiVersion", "apiVersion")):
        if not fields.get(field) or not isinstance(fields[field], str):
            quotation = f" in '{shorten(json.dumps(value, default=str))}'"
            raise _InvalidObjectError(place, f"Object '{name}' is missing", quotation)
    kind, metadata = shorten(fields["kind"]), fields.get("metadata")
    if fields["apiVersion"].startswith("kustomize.config.k8s.io/"):
        raise _InvalidObjectError(place, "Kustomize is not supported; name the rendered manifests instead")
    if not isinstance(metadata, Mapping) or metadata.get("name") in (None, ""):
        raise _InvalidObjectError((*place, "metadata"), f"{kind}: resource name may not be empty")
    for key in ("name", "namespace"):
        if not isinstance(metadata.get(key), str | None):
            raise _InvalidObjectError((*place, "metadata", key), f"{kind}: metadata.{key} must be a string; quote it")
    return dict(fields)


async def apply_object(
    api: ApiClient, obj: Object, field_manager: str = FIELD_MANAGER, discovery_timeout_s: float = DISCOVERY_TIMEOUT_S
) -> Object:
    """Apply an object. A namespaced object without a namespace goes to `default`. Raises ApiError or LookupError.

    An object that was read has managedFields, which the API server refuses here, and which `kubectl get` hides.
    """
    resource, is_namespaced = await discover_resource(api, obj, discovery_timeout_s)
    metadata = {key: value for key, value in obj["metadata"].items() if key not in ("namespace", "managedFields")}
    if is_namespaced:
        metadata["namespace"] = obj["metadata"].get("namespace") or "default"
    return await api.apply(resource, obj | {"metadata": metadata}, field_manager=field_manager)


async def discover_resource(api: ApiClient, obj: Object, timeout_s: float) -> tuple[str, bool]:
    """Return the API resource for an object's kind, and whether it is namespaced. Wait if the kind is new."""
    version, kind = obj["apiVersion"], obj["kind"]
    group, _, number = version.rpartition("/")
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout_s
    while True:
        try:
            resources = (await api.call("GET", f"/apis/{version}" if group else f"/api/{version}"))["resources"]
        except ApiError as error:
            if error.code != 404:
                raise
            resources = []
        for each in resources:
            if each["kind"] == kind and "/" not in each["name"]:
                plural = f"{each['name']}.{group}" if group else each["name"]
                return f"{plural}/{number}", each["namespaced"]
        if loop.time() >= deadline:
            raise LookupError(f'no matches for kind "{kind}" in version "{version}"')
        await asyncio.sleep(POLL_INTERVAL_S)
