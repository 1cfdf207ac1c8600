"""Removes the status fields of a newer Kubernetes version from the stored objects, once after a downgrade.

Responses reuse the stored bytes, so a client would read these fields and then fail strict validation with them.
`kubus up` has already refused the downgrade if other parts of an object have such fields.
"""

from functools import partial
from http import HTTPStatus
from pathlib import Path

from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.shapes import DecodeReport
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.store import Write
from kubus.api import features
from kubus.api.errors import ApiError
from kubus.api.meta import Object, deep_copy
from kubus.path_checks import path_exists
from kubus.runtime.system.files import write_if_changed


async def prune_statuses(server: Server, version_file: Path) -> None:
    """The file has this server's last version, and is written last, so that a restart resumes the work."""
    version = features.current().version
    previous = version_file.read_text(errors="replace") if path_exists(version_file) else features.UNRECORDED_VERSION
    if previous == version:
        return
    if previous not in features.VERSIONS[: features.VERSIONS.index(version)]:
        for resource in server.registry:
            if "status" in resource.subresources and resource.custom is None and resource.conversion is None:
                await _prune_resource(server, resource)
    write_if_changed(version_file, version)


async def _prune_resource(server: Server, resource: Resource) -> None:
    for key in list(server.cache.for_resource(resource).entries):
        namespace, _, name = key.removeprefix(resource.storage_prefix).decode().rpartition("/")
        try:
            await server.store.update(resource, namespace, name, partial(_without_unknown_status, resource))
        except ApiError as error:
            if error.code != HTTPStatus.NOT_FOUND:
                raise


async def _without_unknown_status(resource: Resource, obj: Object, entry: Entry) -> Write:
    shape, report = schema.schema_for_kind(resource.api_version, resource.kind), DecodeReport()
    known = shape.check_and_normalize(deep_copy(obj), "", resource.kind, report) if shape else obj
    if report.unknown and "status" in known:
        obj["status"] = schema.fill_zero_values(known)["status"]
    return Write(obj)
