"""containerd leases, which protect blobs and snapshots from garbage collection until an image refers to them.

A connection has at most one lease, and containerd adds everything that the connection creates to it.
"""

import contextlib
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from kubus.containerd.call import LAYER_TIMEOUT_S, METADATA_TIMEOUT_S
from kubus.containerd.proto import leases_pb2
from kubus.node.errors import ContainerRuntimeError, NotInRuntimeError

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection

LIFETIME = timedelta(days=1)  # after which containerd frees what a killed client has left
EXPIRY_LABEL = "containerd.io/gc.expire"
ABANDON_TIMEOUT_S = 5.0  # a hung containerd must not delay an error or a cancellation for long


async def create_lease(connection: Connection) -> None:
    labels = {EXPIRY_LABEL: (datetime.now(UTC) + LIFETIME).strftime("%Y-%m-%dT%H:%M:%SZ")}
    request = leases_pb2.CreateRequest(id=connection.lease, labels=labels)
    await connection.call("Leases.Create", request, METADATA_TIMEOUT_S)


async def list_leases(connection: Connection) -> list[str]:
    response = await connection.call("Leases.List", leases_pb2.ListRequest(), METADATA_TIMEOUT_S)
    return [lease.id for lease in response.leases]


async def delete_lease(
    connection: Connection, lease: str, *, collect_garbage: bool = False, timeout_s: float = LAYER_TIMEOUT_S
) -> None:
    with contextlib.suppress(NotInRuntimeError):  # it expired, or another client deleted it
        await connection.call("Leases.Delete", leases_pb2.DeleteRequest(id=lease, sync=collect_garbage), timeout_s)


async def add_to_lease(connection: Connection, resource_type: str, name: str) -> None:
    """Protect a resource that another client may have created. It need not exist."""
    resource = leases_pb2.Resource(id=name, type=resource_type)
    request = leases_pb2.AddResourceRequest(id=connection.lease, resource=resource)
    await connection.call("Leases.AddResource", request, METADATA_TIMEOUT_S)


@contextlib.asynccontextmanager
async def hold_lease(connection: Connection) -> AsyncIterator[None]:
    """Hold the connection's lease during a block. If the block fails, free the disk space that it has used."""
    try:
        await create_lease(connection)
        yield
    except BaseException:
        with contextlib.suppress(ContainerRuntimeError):  # the first error is the cause, and the lease expires
            await delete_lease(connection, connection.lease, collect_garbage=True, timeout_s=ABANDON_TIMEOUT_S)
        raise
    await delete_lease(connection, connection.lease)
