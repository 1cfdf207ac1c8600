"""The kubelet's `Streams` implementation for Docker: exec and attach.

Docker upgrades the HTTP connection to a byte stream. Without a terminal, the output is a sequence of frames, each with
a header that gives its stream and length. The Engine API cannot kill an exec process, so the kubelet signals its PID.

Unlike with containerd, exec processes survive a crash of the kubelet.
"""

import asyncio
import contextlib
import os
import signal
import struct
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from kubus.actors.kubelet.docker.containers import NodeContainers, SandboxMetadata
from kubus.actors.kubelet.docker.engine import LONG_OPERATION_TIMEOUT_S, READ_BYTES, Engine, Response
from kubus.actors.kubelet.runtime.runtime import (
    ContainerRuntimeError,
    ExecResult,
    ExecTimeoutError,
    NamespaceMode,
    RuntimeRejectedError,
    RuntimeUnreachableError,
)
from kubus.actors.kubelet.streaming.process import OutputChunk, Process, Stdio
from kubus.backoff import ExponentialBackoff
from kubus.runtime.background import spawn
from kubus.runtime.stream_writes import send

UPGRADE_HEADERS = {"Connection": "Upgrade", "Upgrade": "tcp"}
FRAME_HEADER = struct.Struct(">BxxxI")  # the stream and the length of the data
STDERR_STREAM = 2
EXEC_POLL_DELAY_RANGE_S = (0.005, 0.5)  # initial and maximum delay; no request waits for an exec process
MAX_SYNC_OUTPUT_BYTES = 16 * 1024 * 1024  # of each stream, as in containerd


def is_in_container(pid: int, container_id: str) -> bool:
    """Return whether a process is in a container's cgroup. This detects a PID that another process has reused."""
    try:
        return container_id in Path(f"/proc/{pid}/cgroup").read_text()
    except OSError:
        return False


def network_namespace_of(details: dict[str, Any]) -> Path | None:
    """Return the network namespace of an inspected container, or None if it has no process on this machine."""
    pid = details["State"]["Pid"]
    return Path(f"/proc/{pid}/ns/net") if is_in_container(pid, details["Id"]) else None


class DockerStreams:
    def __init__(self, engine: Engine, containers: NodeContainers):
        self._engine, self._containers = engine, containers

    async def exec(self, container_id: str, command: Sequence[str], stdio: Stdio) -> ExecProcess:
        # Docker sends the error of a failed start as output, so stdout is always attached.
        config = {"AttachStdin": stdio.stdin, "AttachStdout": True, "AttachStderr": True, "Tty": stdio.tty}
        created = await self._engine.request(
            "POST", f"/containers/{container_id}/exec", body=config | {"Cmd": list(command)}
        )
        path = f"/exec/{created['Id']}"
        response = await self._upgrade(f"{path}/start", {}, {"Detach": False, "Tty": stdio.tty})
        process = ExecProcess(self._engine, path, response, stdio, container_id)
        try:
            await process.wait_until_started()
        except BaseException:
            await process.close()
            raise
        return process

    async def exec_sync(self, container_id: str, command: Sequence[str], timeout_s: float) -> ExecResult:
        """Run a command to completion. After `timeout_s` (0 for no limit), kill it and raise ExecTimeoutError."""
        process = await self.exec(container_id, command, Stdio(stdin=False, stdout=True, stderr=True, tty=False))
        stdout, stderr = bytearray(), bytearray()
        try:
            async with asyncio.timeout(timeout_s or None):
                while (chunk := await process.read()) is not None:
                    output = stderr if chunk.is_stderr else stdout
                    output.extend(chunk.data[: MAX_SYNC_OUTPUT_BYTES - len(output)])
                return ExecResult(await process.wait(), bytes(stdout), bytes(stderr))
        except TimeoutError as error:
            raise ExecTimeoutError(f"command {list(command)!r} did not finish in {timeout_s:g} s") from error
        finally:
            await process.close()

    async def attach(self, container_id: str, stdio: Stdio) -> Process:
        path = f"/containers/{container_id}"
        query = {"stream": 1, "stdin": int(stdio.stdin), "stdout": 1, "stderr": 1}
        return AttachSession(self._engine, path, await self._upgrade(f"{path}/attach", query, None), stdio)

    async def network_namespace_path(self, sandbox_id: str) -> Path | None:
        details, metadata = await self._containers.inspect(sandbox_id)
        if isinstance(metadata, SandboxMetadata) and metadata.network is NamespaceMode.NODE:
            return None
        namespace = network_namespace_of(details)
        if namespace is None:
            raise RuntimeRejectedError(f"sandbox {sandbox_id} is not running")
        return namespace

    async def _upgrade(self, path: str, query: dict[str, int], body: Any) -> Response:
        try:
            async with asyncio.timeout(LONG_OPERATION_TIMEOUT_S):
                return await self._engine.open("POST", path, query, body, headers=UPGRADE_HEADERS)
        except TimeoutError as error:
            raise RuntimeUnreachableError(f"Docker did not respond to POST {path} in time") from error


class AttachSession:
    """A `Process` that is attached to the standard streams of a container's main process."""

    def __init__(self, engine: Engine, path: str, response: Response, stdio: Stdio):
        """Wrap a stream connection to Docker. `path` is the Engine API path of the container or exec process."""
        self._engine, self._path, self._response, self._stdio = engine, path, response, stdio
        self._is_stdin_open = stdio.stdin
        self._is_detached = False

    async def read(self) -> OutputChunk | None:
        while (chunk := await self._read_chunk()) is not None and not self._is_detached:
            if chunk.data and (self._stdio.stderr if chunk.is_stderr else self._stdio.stdout):
                return chunk
        return None

    async def _read_chunk(self) -> OutputChunk | None:
        reader = self._response.reader
        try:
            if self._stdio.tty:
                data = await reader.read(READ_BYTES)
                return OutputChunk(data) if data else None
            stream, length = FRAME_HEADER.unpack(await reader.readexactly(FRAME_HEADER.size))
            return OutputChunk(await reader.readexactly(length), stream == STDERR_STREAM)
        except OSError, asyncio.IncompleteReadError:
            return None

    async def write(self, data: bytes) -> None:
        if self._is_stdin_open:
            with contextlib.suppress(OSError):  # the process has exited
                await send(self._response.writer, data)

    async def close_stdin(self) -> None:
        was_open, self._is_stdin_open = self._is_stdin_open, False
        if was_open and not self._response.writer.is_closing():
            with contextlib.suppress(OSError):  # the process has exited
                self._response.writer.write_eof()

    async def resize(self, width: int, height: int) -> None:
        if self._stdio.tty and width and height:
            await self._engine.request("POST", f"{self._path}/resize", {"w": width, "h": height})

    async def wait(self) -> int:
        """Return 0, because an attachment has no exit code."""
        return 0

    async def detach(self) -> None:
        self._is_detached = True
        self._response.close()  # buffered input is still sent, and Docker discards further output

    async def close(self) -> None:
        self._response.close()


class ExecProcess(AttachSession):
    """A `Process` for a command that was started in a running container."""

    def __init__(self, engine: Engine, path: str, response: Response, stdio: Stdio, container_id: str):
        super().__init__(engine, path, response, stdio)
        self._container_id = container_id
        self._has_exited = False

    async def wait_until_started(self) -> None:
        """Wait until the process exists. Raises RuntimeRejectedError if the OCI runtime could not start it."""
        if not (await self._poll_until_field_is_set("Pid"))["Pid"]:
            chunk = await self._read_chunk()
            message = chunk.data.decode(errors="replace").strip() if chunk is not None else ""
            raise RuntimeRejectedError(message or "Docker could not start the command")

    async def close_stdin(self) -> None:
        if not self._stdio.tty:  # with a terminal, Docker would close the output instead
            await super().close_stdin()

    async def wait(self) -> int:
        return int((await self._poll_until_field_is_set("ExitCode"))["ExitCode"])

    async def close(self) -> None:
        await super().close()
        if not self._has_exited and not self._is_detached:
            spawn(self._kill(), f"killing {self._path}")

    async def _poll_until_field_is_set(self, field: str) -> dict[str, Any]:
        """Poll Docker until the exec process has exited or its state has a value for `field`. Return that state."""
        backoff = ExponentialBackoff(*EXEC_POLL_DELAY_RANGE_S)
        while True:
            state: dict[str, Any] = await self._engine.request(
                "GET", f"{self._path}/json", timeout_s=LONG_OPERATION_TIMEOUT_S
            )
            self._has_exited = state["ExitCode"] is not None and not state["Running"]
            if self._has_exited or state[field]:
                return state
            await asyncio.sleep(backoff.step())

    async def _kill(self) -> None:
        with contextlib.suppress(ContainerRuntimeError, ProcessLookupError):  # the process or its container is gone
            pid = (await self._poll_until_field_is_set("Pid"))["Pid"]
            if not self._has_exited and is_in_container(pid, self._container_id):
                os.kill(pid, signal.SIGKILL)
