"""Stopping a container with the signal in `lifecycle.stopSignal` (KEP-4960).

The CRI of containerd 1.x has no field for it, so the signal is sent through containerd's tasks service. The driver then
calls StopContainer in case the container is still running.
"""

import asyncio
import contextlib
import re
import signal
from collections.abc import Awaitable, Callable
from typing import Any

from kubus.actors.kubelet.containerd.proto import tasks_pb2
from kubus.actors.kubelet.runtime.runtime import NotInRuntimeError

SIGNAL_CALL_TIMEOUT_S = 10.0  # the call returns as soon as the signal is sent

Call = Callable[[str, Any, float | None], Awaitable[Any]]


def signal_number(name: str) -> int:
    """Return the number of a Linux signal such as SIGTERM or SIGRTMIN+3. Raises ValueError for an unknown name."""
    found = re.fullmatch(r"(SIG[A-Z0-9]+)([+-]\d+)?", name)
    if found is None or found[1] not in signal.Signals.__members__:
        raise ValueError(f"{name!r} is not a valid signal name")
    return int(signal.Signals[found[1]]) + int(found[2] or 0)


async def stop_with_signal(call: Call, container_id: str, name: str, grace_s: float) -> None:
    """Send the signal and wait up to `grace_s` for the container to exit. Raises NotInRuntimeError if it is gone."""
    await call(
        "Kill", tasks_pb2.KillRequest(container_id=container_id, signal=signal_number(name)), SIGNAL_CALL_TIMEOUT_S
    )
    with contextlib.suppress(TimeoutError, NotInRuntimeError):
        async with asyncio.timeout(grace_s):
            await call("Wait", tasks_pb2.WaitRequest(container_id=container_id), None)
