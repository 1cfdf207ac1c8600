"""Deletion of the leases that a crashed containerd left behind.

A lease protects the parts of an unfinished container or pull from garbage collection. After a crash it would keep an
unused snapshot for a day, and nothing resumes that work. Leases that are older than containerd's socket belong to a
previous process and can be deleted.
"""

import contextlib
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from typing import Any

from kubus.actors.kubelet.containerd.proto import leases_pb2 as leases
from kubus.actors.kubelet.runtime.runtime import NotInRuntimeError, RuntimeUnreachableError

LEASE_DELETION_TIMEOUT_S = 60.0  # the last deletion waits for garbage collection

Call = Callable[[str, Any, float | None], Awaitable[Any]]


async def delete_stale_leases(call: Call, socket: Path) -> list[str]:
    """Delete the leases of previous containerd processes and return their IDs. Raises ContainerRuntimeError."""
    try:
        begun_ns = socket.stat().st_mtime_ns
    except FileNotFoundError as error:
        raise RuntimeUnreachableError(f"containerd does not listen at {socket}") from error
    found = await call("List", leases.ListRequest(), LEASE_DELETION_TIMEOUT_S)
    left = stale_lease_ids(found.leases, begun_ns)
    for identity in left:
        with contextlib.suppress(NotInRuntimeError):  # it has expired
            await call("Delete", leases.DeleteRequest(id=identity, sync=identity == left[-1]), LEASE_DELETION_TIMEOUT_S)
    return left


def stale_lease_ids(found: Iterable[Any], begun_ns: int) -> list[str]:
    """Return the IDs of the leases that were created before `begun_ns`."""
    return [item.id for item in found if item.created_at.ToNanoseconds() < begun_ns]
