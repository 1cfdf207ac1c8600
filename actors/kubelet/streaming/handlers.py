"""Bus handlers for streaming exec, attach and TCP tunnels to Pods.

Each request is a bidirectional bus stream with credit-based flow control. If the caller cancels or disconnects, the
command is killed, unless the caller sent HangUp first.

A missing or stopped container is reported before Accepted, and a command that fails to start is reported after it, as
FAILED. A closed port is reported as UNREACHABLE.
"""

import asyncio
import socket
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.messages import (
    BAD_REQUEST,
    FAILED,
    NOT_RUNNING,
    UNREACHABLE,
    UNSUPPORTED,
    Accepted,
    AttachRequest,
    CheckStreamRequest,
    ExecStreamRequest,
    Exited,
    HangUp,
    Input,
    InputEnd,
    Output,
    ProcessInput,
    ProcessOutput,
    Resize,
    ScriptRequest,
    TunnelData,
    TunnelRequest,
)
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.observed import is_running
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, ContainerStatus, RuntimeDriver
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedDriver
from kubus.actors.kubelet.runtime.simulated.responses import find_exec_response, respond_in_tunnel, responses_at
from kubus.actors.kubelet.server.bus_requests import PodLookup, find_pod, resolve_container
from kubus.actors.kubelet.streaming.namespace import SocketConnection, connect_socket
from kubus.actors.kubelet.streaming.process import NoStreams, Process, Stdio, StreamsUnsupportedError, UnreachableError
from kubus.api.addresses import Address
from kubus.api.objects.pods import pod_ips
from kubus.bus import BusError, Context, RemoteError, Server
from kubus.bus.record import Empty
from kubus.runtime.socket_passing import inbox_path, pass_socket

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod

LOOPBACK_ADDRESSES = ["127.0.0.1", "::1"]
MAX_PORT = 65_535


class StreamHandlers:
    def __init__(
        self,
        find: PodLookup,
        find_metrics: Callable[[str, int], Address | None] = lambda key, port: None,
        run_dir: Path | None = None,
    ):
        """`find_metrics` returns the address behind a port of an actor's Pod, and None for other Pods and ports.

        `run_dir` has the inboxes of the callers to which sockets can be passed.
        """
        self._find, self._find_metrics, self._run_dir = find, find_metrics, run_dir
        self._script = ScriptRequest()

    def register(self, server: Server) -> None:
        server.register(ExecStreamRequest, self.exec)
        server.register(AttachRequest, self.attach)
        server.register(CheckStreamRequest, self._check)
        server.register(TunnelRequest, self.tunnel)
        server.register(ScriptRequest, self._set_script)

    def _set_script(self, request: ScriptRequest, context: Context) -> Empty:
        self._script = request
        return Empty()

    def _check(self, request: CheckStreamRequest, context: Context) -> Empty:
        response = find_exec_response(self._script.exec, request.pod, request.command) if request.command else None
        self._find_running(request, is_scripted=response is not None)
        return Empty()

    async def exec(
        self, request: ExecStreamRequest, context: Context, inputs: AsyncIterator[ProcessInput]
    ) -> AsyncGenerator[ProcessOutput]:
        if not request.command:
            raise RemoteError("you must specify at least one command for the container", kind=BAD_REQUEST)
        response = find_exec_response(self._script.exec, request.pod, request.command)
        _, status, driver = self._find_running(request, is_scripted=response is not None)
        yield Accepted()
        if response is not None and isinstance(driver.streams, NoStreams):
            if request.stdout and response.stdout:
                yield Output(response.stdout.encode(), False)
            if (request.stderr or request.tty) and response.stderr:
                yield Output(response.stderr.encode(), not request.tty)
            yield Exited(response.exit_code)
            return
        stdio = Stdio(request.stdin, request.stdout, request.stderr and not request.tty, request.tty)
        start = driver.streams.exec(status.container.id, request.command, stdio)
        async with aclosing(_run_process(start, inputs)) as items:
            async for item in items:
                yield item

    async def attach(
        self, request: AttachRequest, context: Context, inputs: AsyncIterator[ProcessInput]
    ) -> AsyncGenerator[ProcessOutput]:
        container, status, driver = self._find_running(request)
        tty = bool(container.get("tty"))
        yield Accepted()
        stdin = request.stdin and bool(container.get("stdin"))  # input is dropped if the container has no stdin
        stdio = Stdio(stdin, request.stdout, request.stderr and not tty, tty)
        if not (stdio.stdin or stdio.stdout or stdio.stderr):  # a runtime would reject this
            yield Exited(0)
            return
        start = driver.streams.attach(status.container.id, stdio)
        async with aclosing(_run_process(start, inputs)) as items:
            async for item in items:
                yield item

    async def tunnel(
        self, request: TunnelRequest, context: Context, inputs: AsyncIterator[TunnelData]
    ) -> AsyncGenerator[TunnelData]:
        if not 0 < request.port <= MAX_PORT:
            raise RemoteError(f"{request.port} is not a valid port number", kind=BAD_REQUEST)
        metrics = self._find_metrics(f"{request.namespace}/{request.pod}", request.port)
        responses = responses_at(self._script.http, request.pod, request.port)
        if responses and not metrics and self._is_running_simulated(request):
            yield TunnelData(b"")
            yield TunnelData(await respond_in_tunnel(responses, inputs))
            yield TunnelData(b"")
            async for _ in inputs:  # the caller may still be sending the request's body
                continue
            return
        try:
            made = await (connect_socket(None, [metrics.host], metrics.port) if metrics else self._connect(request))
            connection = None if self._try_to_pass(made, request, context) else await SocketConnection.open(made)
        except ContainerRuntimeError as error:
            raise _to_remote_error(error) from error
        if connection is None:
            yield TunnelData(b"")
            return
        input_task = asyncio.ensure_future(_forward_input_to_connection(connection, inputs))
        try:
            yield TunnelData(b"")
            while data := await _read_chunk(connection):
                yield TunnelData(data)
            yield TunnelData(b"")  # EOF from the Pod; the caller can still send
            await input_task
        finally:
            connection.close()
            await _cancel_input_task(input_task)

    def _try_to_pass(self, made: socket.socket, request: TunnelRequest, context: Context) -> bool:
        if not request.ticket or self._run_dir is None:
            return False
        try:
            pass_socket(made, inbox_path(self._run_dir, context.sender), request.ticket)
        except OSError:  # the inbox holds only a few sockets at a time
            return False
        made.close()
        return True

    def _is_running_simulated(self, request: TunnelRequest) -> bool:
        _, runtime_state, driver = find_pod(self._find, request.namespace, request.pod, request.uid)
        return isinstance(driver.streams, NoStreams) and runtime_state().ready_sandbox is not None

    async def _connect(self, request: TunnelRequest) -> socket.socket:
        pod, runtime_state, driver = find_pod(self._find, request.namespace, request.pod, request.uid)
        found = runtime_state().ready_sandbox
        if found is None:
            raise RemoteError(f"pod {pods.name(pod)} is not running", kind=NOT_RUNNING)
        namespace = await driver.streams.network_namespace_path(found.sandbox.id)
        if request.inside:
            return await connect_socket(namespace, LOOPBACK_ADDRESSES, request.port)
        addresses = list(found.ips) or pod_ips(pod)
        if not addresses:
            raise RemoteError(f"pod {pods.name(pod)} has no address", kind=NOT_RUNNING)
        return await connect_socket(None, addresses, request.port)

    def _find_running(
        self, request: ExecStreamRequest | AttachRequest | CheckStreamRequest, *, is_scripted: bool = False
    ) -> tuple[Container, ContainerStatus, RuntimeDriver]:
        pod, runtime_state, driver = find_pod(self._find, request.namespace, request.pod, request.uid)
        container = resolve_container(pod, request.container)
        status = runtime_state().newest_instance(container["name"])
        if status is None or not is_running(status):
            # kubectl repeats a refused attach with another protocol, and prints only the second error.
            note = f"; {driver.streams.why}" if isinstance(driver.streams, NoStreams) else ""
            raise RemoteError(f'container not found ("{container["name"]}"): it is not running{note}', kind=NOT_RUNNING)
        if isinstance(driver.streams, NoStreams) and not is_scripted:
            is_attach = isinstance(request, AttachRequest) or not request.command
            if is_attach and isinstance(driver, SimulatedDriver) and _is_awaited_after_attach(pod, container):
                # The command has not run, so it fails. But with OnFailure, kubectl would wait for a success.
                driver.end_session(status.container.id, has_failed=pod["spec"]["restartPolicy"] == "Never")
            raise RemoteError(driver.streams.why, kind=UNSUPPORTED)
        return container, status, driver


def _is_awaited_after_attach(pod: Pod, container: Container) -> bool:
    """Return whether this is a Pod of `kubectl run`, which waits for it to end even if the attach is refused."""
    is_of_run = container.get("stdinOnce") or (pod["metadata"].get("labels") or {}).get("run") == pods.name(pod)
    return bool(is_of_run) and pod["spec"].get("restartPolicy") in ("Never", "OnFailure")


async def _run_process(start: Awaitable[Process], inputs: AsyncIterator[ProcessInput]) -> AsyncGenerator[ProcessOutput]:
    """Start or attach to a process, forward input to it, and yield its output until it exits."""
    try:
        process = await start
    except ContainerRuntimeError as error:
        raise _to_remote_error(error) from error
    client_gone = asyncio.Event()
    input_task = asyncio.ensure_future(_forward_input_to_process(process, inputs, client_gone))
    try:
        while (chunk := await process.read()) is not None:
            yield Output(chunk.data, chunk.is_stderr)
        if not client_gone.is_set():
            yield Exited(await process.wait())
    except ContainerRuntimeError as error:
        raise _to_remote_error(error) from error
    finally:
        try:
            await _cancel_input_task(input_task)
        finally:  # runs even if the caller cancels right after receiving the exit code
            await process.close()


async def _forward_input_to_process(
    process: Process, inputs: AsyncIterator[ProcessInput], client_gone: asyncio.Event
) -> None:
    """Forward the caller's input to the process. Errors from a process that stopped reading are ignored."""
    try:
        async for item in inputs:
            match item:
                case Input(data):
                    await process.write(data)
                case InputEnd():
                    await process.close_stdin()
                case Resize(width, height):
                    await process.resize(width, height)
                case HangUp():
                    client_gone.set()
                    await process.detach()
                    return
        await process.close_stdin()
    except ContainerRuntimeError, BusError:
        return


async def _forward_input_to_connection(connection: SocketConnection, inputs: AsyncIterator[TunnelData]) -> None:
    try:
        async for item in inputs:
            await connection.write(item.data)
        connection.close_write()
    except OSError, BusError:
        return


async def _read_chunk(connection: SocketConnection) -> bytes:
    """Return the next chunk. A broken connection is treated as EOF."""
    try:
        return await connection.read()
    except OSError:
        return b""


async def _cancel_input_task(input_task: asyncio.Future[None]) -> None:
    """Cancel an input-forwarding task, and re-raise any unexpected exception from it."""
    input_task.cancel()
    await asyncio.wait([input_task])
    if not input_task.cancelled():
        input_task.result()


def _to_remote_error(error: ContainerRuntimeError) -> RemoteError:
    kind = FAILED
    if isinstance(error, UnreachableError):
        kind = UNREACHABLE
    elif isinstance(error, StreamsUnsupportedError):
        kind = UNSUPPORTED
    return RemoteError(str(error), kind=kind)
