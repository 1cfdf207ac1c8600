"""Waits for a new node to become Ready."""

import asyncio
import time
from collections.abc import Callable

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import condition_of
from kubus.cluster.up.readiness import NotReadyError

NODE_POLL_INTERVAL_S = 0.05


async def wait_until_node_ready(api: ApiClient, name: str, within_s: float, check_actors: Callable[[], None]) -> None:
    """Wait until a Node is Ready. Raises NotReadyError after `within_s`, and the errors of `check_actors`."""
    deadline, reason = time.monotonic() + within_s, "the Node has not registered"
    while time.monotonic() < deadline:
        check_actors()
        try:
            node = await api.get("nodes", name)
        except ApiError as error:
            if error.reason != "NotFound":
                raise
        else:
            ready = condition_of(node, "Ready") or {}
            if ready.get("status") == "True":
                return
            reason = ready.get("message") or reason
        await asyncio.sleep(NODE_POLL_INTERVAL_S)
    raise NotReadyError(f"{name} is not Ready after {within_s:g} s: {reason}")
