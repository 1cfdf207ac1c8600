"""Replaces an object, and repeats a change that has lost against another writer."""

import asyncio
import copy
import inspect
import random
from collections.abc import Callable, Mapping
from typing import cast

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.backoff import ExponentialBackoff
from kubus.cluster.client.time_limits import time_left_s
from kubus.runtime.objects import ReadOnlyObject

RETRY_LIMIT_S = 60.0  # without `timeout_s`; after it, the conflict is raised
BACKOFF_RANGE_S = (0.01, 1.0)  # initial and maximum; a random part of it keeps writers from colliding again


async def replace_object[ObjectT: ReadOnlyObject](
    api: ApiClient, path: str, obj: ObjectT, original: ObjectT | None = None
) -> ObjectT:
    """Write an object, which was read as `original`. Raises ApiError, or ValueError if its new status is ignored."""
    stored = await api.call("PUT", path, body=obj)
    if obj.get("status") and obj["status"] != stored.get("status") and not path.endswith("/status"):
        # The server can change a status too. Without the original, only a write without any effect rules that out.
        has_no_effect = obj["metadata"].get("resourceVersion") == stored["metadata"].get("resourceVersion")
        if has_no_effect or (original is not None and original.get("status") == stored.get("status")):
            name = stored["metadata"]["name"]
            raise ValueError(f'update() has not changed the status of "{name}"; pass subresource="status"')
    return cast(ObjectT, stored)


async def change_object[ObjectT: ReadOnlyObject](
    api: ApiClient, path: str, change: Callable[[ObjectT], object]
) -> ObjectT:
    """Read an object, let `change` modify it or return another one, and write that back. Raises ApiError."""
    now_s = asyncio.get_running_loop().time
    deadline_s, backoff = now_s() + time_left_s(RETRY_LIMIT_S), ExponentialBackoff(*BACKOFF_RANGE_S)
    while True:
        current = await api.call("GET", path)
        precondition = {"resourceVersion": current["metadata"]["resourceVersion"]}
        original = copy.deepcopy(current)
        result = change(current)
        result = await result if inspect.isawaitable(result) else result
        # A lambda can return a part of the object by accident, as `pop` and `setdefault` do.
        changed = result if isinstance(result, Mapping) and "name" in result.get("metadata", ()) else current
        if changed is current and current == original and _is_lost_change(result, current):
            raise ValueError(
                f'update() has not changed "{current["metadata"]["name"]}": `change` returned a partial object; '
                "modify its argument, return the whole object, or use patch()"
            )
        try:
            body = {**changed, "metadata": changed["metadata"] | precondition}
            return await replace_object(api, path, cast(ObjectT, body), original)
        except ApiError as error:
            if error.reason != "Conflict" or now_s() + backoff.delay_s >= deadline_s:
                raise
        await asyncio.sleep(random.uniform(0, backoff.step()))


def _is_lost_change(result: object, obj: object) -> bool:
    return isinstance(result, Mapping) and bool(result) and not _contains(obj, result)


def _contains(value: object, part: object) -> bool:
    children = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return value is part or any(_contains(child, part) for child in children)
