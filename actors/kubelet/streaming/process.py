"""The runtime driver interface for streaming exec, attach and access to Pod network namespaces.

Any call can raise `ContainerRuntimeError`. Pipes provide backpressure: a process blocks if its output is not read, and
`write` returns once the pipe has accepted the data.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from kubus.node.errors import ContainerRuntimeError


class StreamsUnsupportedError(ContainerRuntimeError):
    """An error for a runtime that runs no real processes."""


class UnreachableError(ContainerRuntimeError):
    """An error for a closed port or an unreachable address."""


@dataclass(frozen=True, slots=True)
class Stdio:
    """The standard streams to connect. With `tty`, stderr is merged into stdout."""

    stdin: bool
    stdout: bool
    stderr: bool
    tty: bool


@dataclass(frozen=True, slots=True)
class OutputChunk:
    """A chunk of a process's stdout or stderr."""

    data: bytes
    is_stderr: bool = False


class Process(Protocol):
    """A handle to a process in a container. One task can read while another writes."""

    async def read(self) -> OutputChunk | None:
        """Return the next output chunk, or None once stdout and stderr are closed."""

    async def write(self, data: bytes) -> None:
        """Write to stdin. The data is dropped if the process has stopped reading."""

    async def close_stdin(self) -> None:
        """Close the process's stdin."""

    async def resize(self, width: int, height: int) -> None:
        """Set the terminal size. Does nothing without a terminal."""

    async def wait(self) -> int:
        """Return the exit code. Call this after `read` has returned None."""

    async def detach(self) -> None:
        """Detach after the client disconnects. Stdin and `read` end, and `close` no longer kills the command."""

    async def close(self) -> None:
        """Release the handle. A running exec command is killed, but an attached container keeps running."""


class Streams(Protocol):
    async def exec(self, container_id: str, command: Sequence[str], stdio: Stdio) -> Process:
        """Start a command in a container."""

    async def attach(self, container_id: str, stdio: Stdio) -> Process:
        """Attach to the standard streams of a container's main process."""

    async def network_namespace_path(self, sandbox_id: str) -> Path | None:
        """Return the path of a sandbox's network namespace, or None with hostNetwork."""


class NoStreams:
    """The `Streams` implementation for simulated nodes, which rejects every call."""

    why = "this node is simulated: no process runs in its containers"

    async def exec(self, container_id: str, command: Sequence[str], stdio: Stdio) -> Process:
        raise StreamsUnsupportedError(self.why)

    async def attach(self, container_id: str, stdio: Stdio) -> Process:
        raise StreamsUnsupportedError(self.why)

    async def network_namespace_path(self, sandbox_id: str) -> Path | None:
        raise StreamsUnsupportedError(self.why)
