"""The type of the function through which the driver's components call containerd, without importing gRPC."""

from collections.abc import Awaitable, Callable
from typing import Any

READ_TIMEOUT_S = 10.0  # for calls served from containerd's memory

Call = Callable[[str, Any, float | None], Awaitable[Any]]  # (method name, request, timeout) -> response
