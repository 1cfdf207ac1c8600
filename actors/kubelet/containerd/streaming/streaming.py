"""The kubelet's `Streams` implementation for containerd: exec and attach.

Exec uses containerd's tasks service with FIFOs instead of the CRI's Exec, which needs SPDY or WebSocket framing, cannot
kill the command and lets it outlive its caller. Attach uses the CRI, because containerd owns the container's FIFOs and
writes the log from them.

If the kubelet dies, the next one finds its exec processes by their FIFO directories and kills them in
`kill_orphaned_execs`. A cancelled start would leave a process that containerd does not know, so a start always runs to
completion. If containerd dies, waiting raises RuntimeUnreachableError.
"""

import asyncio
import contextlib
import json
import secrets
import signal
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from google.protobuf.any_pb2 import Any as AnyMessage

from kubus.actors.kubelet.containerd.cri import requests
from kubus.actors.kubelet.containerd.streaming.attach import AttachSession
from kubus.actors.kubelet.containerd.streaming.fifo import ExecFifos
from kubus.actors.kubelet.messages import MAX_DISCARDED_OUTPUT_BYTES
from kubus.actors.kubelet.runtime.runtime import (
    ContainerRuntimeError,
    ExecResult,
    ExecTimeoutError,
    RuntimeRejectedError,
)
from kubus.actors.kubelet.streaming.process import OutputChunk, Process, Stdio
from kubus.containerd.call import Call
from kubus.containerd.errors import is_exec_timeout
from kubus.containerd.proto import containers_pb2, tasks_pb2
from kubus.containerd.proto import cri_pb2 as cri
from kubus.runtime.background import spawn

DEFAULT_EXEC_TIMEOUT_S = 4 * 3600.0  # used if there is no timeout; the upstream idle timeout for streams
EXEC_TIMEOUT_MARGIN_S = 10.0  # added to the command's timeout, which containerd enforces


async def exec_sync(call: Call, container_id: str, command: Sequence[str], timeout_s: float) -> ExecResult:
    """Run a command in a container to completion without stdin, for probes and lifecycle hooks."""
    limit = requests.round_up_to_seconds(timeout_s)
    request = cri.ExecSyncRequest(container_id=container_id, cmd=list(command), timeout=limit)
    try:
        reply = await call("ExecSync", request, limit + EXEC_TIMEOUT_MARGIN_S if limit else DEFAULT_EXEC_TIMEOUT_S)
    except ContainerRuntimeError as error:
        if limit and is_exec_timeout(str(error)):
            raise ExecTimeoutError(f"command {list(command)!r} did not finish in {limit} s") from error
        raise
    return ExecResult(exit_code=reply.exit_code, stdout=reply.stdout, stderr=reply.stderr)


PROCESS_SPEC_TYPE_URL = "types.containerd.io/opencontainers/runtime-spec/1/Process"
DEFAULT_TERM_ENV = "TERM=xterm"


def process_spec(container_spec: bytes, command: Sequence[str], tty: bool) -> bytes:
    """Return the OCI process spec of an exec as JSON. Raises ValueError if the container's spec is invalid.

    An exec inherits the container's user, capabilities, environment, limits and working directory. It has its own
    arguments and terminal setting.
    """
    try:
        process: dict[str, Any] = dict(json.loads(container_spec)["process"])
    except (KeyError, TypeError) as error:
        raise ValueError("the container's OCI spec has no valid process section") from error
    process["args"] = list(command)
    process["terminal"] = tty
    process.pop("consoleSize", None)
    if tty:
        process["env"] = [item for item in process.get("env") or () if not item.startswith("TERM=")] + [
            DEFAULT_TERM_ENV
        ]
    return json.dumps(process).encode()


def network_namespace(sandbox_info: str) -> str:
    """Return a sandbox's network namespace path from its verbose CRI status, or an empty string for host networking."""
    info = json.loads(sandbox_info)
    linux = (info.get("runtimeSpec") or {}).get("linux") or {}
    for namespace in linux.get("namespaces") or ():
        if namespace.get("type") == "network":
            return namespace.get("path") or f"/proc/{info['pid']}/ns/net"
    return ""


CALL_TIMEOUT_S = 10.0  # for calls that containerd or a shim answers immediately
EXEC_START_TIMEOUT_S = 60.0  # runc joins the container's namespaces; 0.05 s on a healthy machine
EXEC_KILL_TIMEOUT_S = 15.0  # from SIGKILL until the process exits and the shim releases its stdio
MAX_CACHED_NAMESPACES = 256  # more than the Pods of a node


class ContainerdStreams:
    """The exec and attach sessions of one containerd. `folder` has a FIFO directory for each running exec."""

    def __init__(self, call: Call, call_surviving_crash: Call, folder: Path):
        """Create the session manager. Calls through `call_surviving_crash` complete even if the kubelet crashes."""
        self._call, self._call_surviving_crash = call, call_surviving_crash
        self._folder = folder
        self._namespaces: dict[str, str] = {}  # the paths of network namespaces, by sandbox ID
        self._running: dict[str, ExecProcess] = {}  # by directory name
        self._cleaning: set[asyncio.Task[None]] = set()

    async def exec(self, container_id: str, command: Sequence[str], stdio: Stdio) -> Process:
        exec_id = f"kubus-{secrets.token_hex(8)}"
        spec = await self._build_process_spec(container_id, command, stdio.tty)
        fifos = ExecFifos(self._folder / f"{container_id}.{exec_id}", stdio)
        running = ExecProcess(self._call, self._call_surviving_crash, container_id, exec_id, fifos, self._start_cleanup)
        self._running[running.name] = running
        try:
            fifos.create()
            await running.start(spec, stdio.tty)
        except BaseException:
            self._start_cleanup(running)
            raise
        return running

    async def attach(self, container_id: str, stdio: Stdio) -> Process:
        request = cri.AttachRequest(
            container_id=container_id, stdin=stdio.stdin, tty=stdio.tty, stdout=stdio.stdout, stderr=stdio.stderr
        )
        response = await self._call("Attach", request, CALL_TIMEOUT_S)
        return await AttachSession.open(response.url, stdio)

    async def network_namespace_path(self, sandbox_id: str) -> Path | None:
        if (path := self._namespaces.get(sandbox_id)) is None:
            request = cri.PodSandboxStatusRequest(pod_sandbox_id=sandbox_id, verbose=True)
            response = await self._call("PodSandboxStatus", request, CALL_TIMEOUT_S)
            path = network_namespace(response.info["info"])
            if len(self._namespaces) >= MAX_CACHED_NAMESPACES:
                self._namespaces.clear()
            if not path.startswith("/proc/"):  # a process ID is reused, but the random name of a mount is not
                self._namespaces[sandbox_id] = path
        return Path(path) if path else None

    async def kill_orphaned_execs(self) -> None:
        """Kill the exec processes that a previous kubelet left behind."""
        for directory in list(self._folder.glob("*.kubus-*")):
            if directory.name not in self._running:
                container_id, _, exec_id = directory.name.partition(".")
                fifos = ExecFifos.from_existing_directory(directory)
                orphan = ExecProcess(
                    self._call, self._call_surviving_crash, container_id, exec_id, fifos, self._start_cleanup
                )
                self._running[orphan.name] = orphan
                orphan.start_waiting_for_exit()
                self._start_cleanup(orphan)

    async def close(self) -> None:
        """Kill all running exec processes. Call this before closing the connection to containerd."""
        for command in list(self._running.values()):
            self._start_cleanup(command)
        if self._cleaning:
            await asyncio.wait(self._cleaning)

    def _start_cleanup(self, command: ExecProcess) -> None:
        """Start cleaning up an exec process in the background. Idempotent."""
        if command.is_cleanup_started:
            return
        command.is_cleanup_started = True
        task = spawn(self._remove_exec_process(command), f"cleaning up after {command.name}")
        self._cleaning.add(task)
        task.add_done_callback(self._cleaning.discard)

    async def _remove_exec_process(self, command: ExecProcess) -> None:
        try:
            await command.remove()
        finally:
            self._running.pop(command.name, None)

    async def _build_process_spec(self, container_id: str, command: Sequence[str], tty: bool) -> AnyMessage:
        response = await self._call(
            "Containers.Get", containers_pb2.GetContainerRequest(id=container_id), CALL_TIMEOUT_S
        )
        try:
            document = process_spec(response.container.spec.value, command, tty)
        except ValueError as error:
            raise RuntimeRejectedError(str(error)) from error
        return AnyMessage(type_url=PROCESS_SPEC_TYPE_URL, value=document)


class ExecProcess:
    """An exec process in a container. It implements `Process`."""

    def __init__(
        self,
        call: Call,
        call_surviving_crash: Call,
        container_id: str,
        exec_id: str,
        fifos: ExecFifos,
        on_end: Callable[[ExecProcess], None],
    ) -> None:
        self._call, self._call_surviving_crash = call, call_surviving_crash
        self._container_id = container_id
        self._exec_id = exec_id
        self._fifos = fifos
        self._on_end = on_end
        self._start_task: asyncio.Future[None] | None = None
        self._exit: asyncio.Future[Any] | None = None
        self._tty = False
        self._drain_task: asyncio.Task[None] | None = None  # drains the output after the client has detached
        self._is_detached = False
        self.is_cleanup_started = False  # cleanup has started

    @property
    def name(self) -> str:
        return f"{self._container_id}.{self._exec_id}"

    @property
    def _container_and_exec_ids(self) -> dict[str, str]:
        return {"container_id": self._container_id, "exec_id": self._exec_id}

    async def start(self, spec: AnyMessage, tty: bool) -> None:
        """Start the process. If the caller is cancelled, the start continues and `remove` cleans up."""
        self._start_task = asyncio.ensure_future(self._create_and_start(spec, tty))
        await asyncio.shield(self._start_task)

    async def _create_and_start(self, spec: AnyMessage, tty: bool) -> None:
        self._tty = tty
        fifos = self._fifos
        request = tasks_pb2.ExecProcessRequest(
            **self._container_and_exec_ids,
            stdin=fifos.stdin,
            stdout=fifos.stdout,
            stderr=fifos.stderr,
            terminal=tty,
            spec=spec,
        )
        await self._call("Tasks.Exec", request, CALL_TIMEOUT_S)
        if self.is_cleanup_started:
            return
        self.start_waiting_for_exit()
        fifos.open_input()
        start = tasks_pb2.StartRequest(**self._container_and_exec_ids)
        await self._call_surviving_crash("Tasks.Start", start, EXEC_START_TIMEOUT_S)

    def start_waiting_for_exit(self) -> None:
        """Start waiting for the process to exit."""
        self._exit = asyncio.ensure_future(
            self._call("Tasks.Wait", tasks_pb2.WaitRequest(**self._container_and_exec_ids), None)
        )

    async def read(self) -> OutputChunk | None:
        return await self._fifos.read()

    async def write(self, data: bytes) -> None:
        with contextlib.suppress(BrokenPipeError):
            await self._fifos.write(data)

    async def close_stdin(self) -> None:
        """Close the stdin of the exec process, including the write end that the containerd shim holds."""
        try:
            await self._fifos.close_stdin()
        except BrokenPipeError:
            return
        await self._call(
            "Tasks.CloseIO", tasks_pb2.CloseIORequest(**self._container_and_exec_ids, stdin=True), CALL_TIMEOUT_S
        )

    async def resize(self, width: int, height: int) -> None:
        if self._tty and width and height:
            request = tasks_pb2.ResizePtyRequest(**self._container_and_exec_ids, width=width, height=height)
            await self._call("Tasks.ResizePty", request, CALL_TIMEOUT_S)

    async def wait(self) -> int:
        assert self._exit is not None, "the exec process must be started before it is waited for"
        return int((await asyncio.shield(self._exit)).exit_status)

    async def detach(self) -> None:
        self._is_detached = True
        try:
            await self.close_stdin()
        finally:
            self._fifos.stop_reading()

    async def close(self) -> None:
        if self._is_detached and self._drain_task is None and not self.is_cleanup_started:
            self._drain_task = spawn(self._discard_output(), f"draining {self.name}")
        elif self._drain_task is None:
            self._on_end(self)

    async def _discard_output(self) -> None:
        """Discard output until the process exits. Kill it if it writes more than MAX_DISCARDED_OUTPUT_BYTES."""
        try:
            if await self._fifos.discard_output(MAX_DISCARDED_OUTPUT_BYTES):
                await self.wait()
        except ContainerRuntimeError:
            return  # containerd or the container is gone
        finally:
            self._on_end(self)

    async def remove(self) -> None:
        """Kill the process if it is running, and delete it from containerd. Idempotent."""
        if self._drain_task is not None:
            self._drain_task.cancel()
            await asyncio.wait([self._drain_task])
        if self._start_task is not None:
            await asyncio.wait([self._start_task])
            if not self._start_task.cancelled():
                self._start_task.exception()  # mark it as retrieved; the caller already got it or is gone
        self._fifos.stop_reading()
        # The shim delays the deletion until it has copied all output. Children of the process can outlive it and write.
        draining = spawn(self._fifos.discard_output(MAX_DISCARDED_OUTPUT_BYTES), f"draining {self.name}")
        try:
            await self._kill_and_delete()
        finally:
            draining.cancel()
            await asyncio.wait([draining])
            await self._fifos.close()

    async def _kill_and_delete(self) -> None:
        if self._exit is None or not self._exit.done():
            request = tasks_pb2.KillRequest(
                container_id=self._container_id, exec_id=self._exec_id, signal=signal.SIGKILL
            )
            with contextlib.suppress(ContainerRuntimeError):  # it never started or has already exited
                await self._call("Tasks.Kill", request, CALL_TIMEOUT_S)
            if self._exit is not None:
                await asyncio.wait([self._exit], timeout=EXEC_KILL_TIMEOUT_S)
        if self._exit is not None:
            self._exit.cancel()
            with contextlib.suppress(ContainerRuntimeError, asyncio.CancelledError):
                await self._exit
        with contextlib.suppress(ContainerRuntimeError):
            await self._call(
                "Tasks.DeleteProcess",
                tasks_pb2.DeleteProcessRequest(**self._container_and_exec_ids),
                EXEC_KILL_TIMEOUT_S,
            )
