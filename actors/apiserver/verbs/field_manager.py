"""Determines the field manager of a write from the `fieldManager` parameter or the start of the user agent."""

import functools

from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply.managers import FieldManager, manager_name, validate_manager
from kubus.actors.apiserver.resources.resource import Resource
from kubus.api import errors
from kubus.api.meta import rfc3339

_META_GROUP = "meta.k8s.io"


def writer_of(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> FieldManager:
    """Return the field manager and timestamp of a write. Raises ApiError (Invalid) for an invalid fieldManager."""
    manager = info.query.get("fieldManager", "")
    if manager and (causes := validate_manager(manager, "fieldManager")):
        raise errors.invalid(f"{info.verb.capitalize()}Options", "", causes, group=_META_GROUP)
    now = _format_time(int(server.clock.wall()))
    return FieldManager(manager_name(manager, call.user_agent), resource.api_version, info.subresource, now)


@functools.lru_cache(maxsize=2)
def _format_time(second: int) -> str:
    """Format a timestamp. The result is cached, because thousands of writes share the same second."""
    return rfc3339(second)


def check_apply_options(info: RequestInfo, is_apply: bool) -> None:
    """Raise ApiError (Invalid) for an apply without a fieldManager, or for `force` on another kind of patch."""
    cause = None
    if is_apply and not info.query.get("fieldManager"):
        cause = errors.Cause("FieldValueRequired", "Required value: is required for apply patch", "fieldManager")
    elif not is_apply and "force" in info.query:
        cause = errors.Cause("FieldValueForbidden", "Forbidden: may not be specified for non-apply patch", "force")
    if cause is not None:
        raise errors.invalid("PatchOptions", "", [cause], group=_META_GROUP)
