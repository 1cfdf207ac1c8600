"""The timeouts and the type of a call to containerd, and a way to connect that loads gRPC only when it is used."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection

CONNECT_TIMEOUT_S = 10.0  # long enough for containerd to restart
READ_TIMEOUT_S = 10.0  # for calls served from containerd's memory
METADATA_TIMEOUT_S = 60.0  # for calls that wait for a slow disk
LAYER_TIMEOUT_S = 3600.0  # for calls that process a layer of many GiB

Call = Callable[[str, Any, float | None], Awaitable[Any]]  # (method name, request, timeout) -> response


@asynccontextmanager
async def connect(socket: Path, lease: str = "") -> AsyncIterator[Connection]:
    """Yield a connection to containerd, and close it afterwards. Raises RuntimeUnreachableError."""
    from kubus.containerd.rpc import Connection

    connection = Connection(socket, lease)
    try:
        await connection.connect(CONNECT_TIMEOUT_S)
        yield connection
    finally:
        await connection.close()
