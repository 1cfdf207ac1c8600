"""The kubelet's HTTP handlers for node endpoints, container logs and commands. They wrap the bus handlers."""

import asyncio
import inspect
from collections.abc import AsyncIterator

from kubus.actors.kubelet.messages import (
    BAD_REQUEST,
    NOT_FOUND,
    NOT_RUNNING,
    TIMEOUT,
    UNSUPPORTED,
    AttachRequest,
    ExecRequest,
    ExecStreamRequest,
    LogsRequest,
    NodeReply,
    NodeRequest,
    ProcessInput,
    ProcessOutput,
)
from kubus.actors.kubelet.server.bus_requests import ContainerHandlers
from kubus.actors.kubelet.streaming.handlers import StreamHandlers
from kubus.actors.kubelet.streaming.node_router import TEXT, NodeRouter
from kubus.bus import Context, RemoteError
from kubus.runtime.http_server import Request

RUN_COMMAND_TIMEOUT_S = 600.0  # the time limit for a /run command
HTTP_STATUS_BY_ERROR_KIND = {NOT_FOUND: 404, BAD_REQUEST: 400, NOT_RUNNING: 400, TIMEOUT: 504, UNSUPPORTED: 501}

Response = NodeReply | AsyncIterator[bytes]


class HttpHandlers:
    def __init__(self, node: str, router: NodeRouter, containers: ContainerHandlers, streams: StreamHandlers):
        self._node, self._router, self._containers, self._streams = node, router, containers, streams

    async def handle_request(self, request: Request) -> Response:
        """Handle a request, and return a complete response or a stream of body chunks."""
        try:
            return await self._route(request)
        except RemoteError as error:
            return text_response(HTTP_STATUS_BY_ERROR_KIND.get(error.kind, 500), error.message)
        except ValueError as error:
            return text_response(400, str(error))

    async def _route(self, request: Request) -> Response:
        first, *rest = request.path.strip("/").split("/")
        if first == "run" and len(rest) in (3, 4):
            return await self._handle_run(request, rest)
        if first == "containerLogs" and len(rest) == 3 and request.method == "GET":
            return await self._handle_container_logs(request, rest)
        if request.method not in ("GET", "HEAD") and first != "checkpoint":
            return text_response(405, "405: Method Not Allowed")
        found = self._router.handle_request(
            NodeRequest(self._node, request.path, request.query, request.headers.get("accept", "")),
            self._bus_request_context(),
        )
        return await found if inspect.isawaitable(found) else found

    async def _handle_container_logs(self, request: Request, segments: list[str]) -> Response:
        options = request.options()
        namespace, pod, container = segments
        wanted = LogsRequest(
            namespace=namespace,
            pod=pod,
            container=container,
            follow=_bool_option(options, "follow"),
            previous=_bool_option(options, "previous"),
            tail_lines=_int_option(options, "tailLines"),
            since_seconds=_int_option(options, "sinceSeconds"),
            since_time=options.get("sinceTime", ""),
            timestamps=_bool_option(options, "timestamps"),
            limit_bytes=_int_option(options, "limitBytes"),
            stream_name=options.get("stream", "All"),
        )
        chunks = self._containers.logs(wanted, self._bus_request_context())
        await anext(chunks)  # raises if the log does not exist
        return (chunk.data async for chunk in chunks)

    async def _handle_run(self, request: Request, segments: list[str]) -> NodeReply:
        if request.method != "POST":
            return text_response(405, "405: Method Not Allowed")
        namespace, pod, *uid, container = segments
        command = " ".join(request.query_values("cmd")).split()
        wanted = ExecRequest(namespace=namespace, pod=pod, container=container, uid="".join(uid), command=command)
        done = await self._containers.exec(wanted, self._bus_request_context())
        output = done.stdout + done.stderr
        if done.exit_code:
            output += f"command terminated with exit code {done.exit_code}".encode()
        return NodeReply(500 if done.exit_code else 200, TEXT, output)

    async def start_exec_or_attach(
        self, wanted: ExecStreamRequest | AttachRequest, inputs: AsyncIterator[ProcessInput]
    ) -> NodeReply | AsyncIterator[ProcessOutput]:
        """Start an exec or attach, and return its output stream or an error response."""
        run = self._streams.attach if isinstance(wanted, AttachRequest) else self._streams.exec
        outputs = run(wanted, self._bus_request_context(), inputs)  # type: ignore[arg-type]
        try:
            await anext(outputs)
        except RemoteError as error:
            return text_response(HTTP_STATUS_BY_ERROR_KIND.get(error.kind, 500), error.message)
        return outputs

    def _bus_request_context(self) -> Context:
        loop = asyncio.get_running_loop()
        return Context(f"kubelet@{self._node}", "", "", loop.time() + RUN_COMMAND_TIMEOUT_S, loop.time)


def text_response(status: int, text: str) -> NodeReply:
    return NodeReply(status, TEXT, f"{text}\n".encode())


def _bool_option(options: dict[str, str], name: str) -> bool:
    return options.get(name, "").lower() in ("true", "1", "t")


def _int_option(options: dict[str, str], name: str) -> int | None:
    text = options.get(name)
    if text is None:
        return None
    if not text.isdigit():
        raise ValueError(f'invalid {name}: "{text}"')
    return int(text)
