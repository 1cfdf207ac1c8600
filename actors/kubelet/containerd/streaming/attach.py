"""Attaching to a container through containerd's streaming server, with SPDY on loopback.

The CRI's Attach returns a single-use URL. The connection is upgraded to SPDY, and the streams are opened in the order
of Kubernetes' remote command protocol v4: error, stdin, stdout, stderr, resize. The attachment ends when the container
exits or containerd dies. containerd accepts input slightly before it connects the outputs, so a container's immediate
response may appear only in its log.
"""

import asyncio
import contextlib
import json
from urllib.parse import urlsplit

from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError, RuntimeUnreachableError
from kubus.actors.kubelet.streaming.process import OutputChunk, Stdio
from kubus.api.spdy.connection import Role, SpdyError
from kubus.api.spdy.session import Session, SessionEnded, SpdyStream
from kubus.runtime.background import spawn
from kubus.runtime.http_client import SWITCHING_PROTOCOLS, send_request
from kubus.runtime.stream_writes import send

REMOTE_COMMAND_PROTOCOL = "v4.channel.k8s.io"
UPGRADE_HEADERS = (
    ("Connection", "Upgrade"),
    ("Upgrade", "SPDY/3.1"),
    ("X-Stream-Protocol-Version", REMOTE_COMMAND_PROTOCOL),
    ("Content-Length", "0"),
)
UPGRADE_TIMEOUT_S = 10.0  # for connecting and upgrading
MAX_ERROR_BYTES = 16 * 1024  # of an error response or of the error stream
MAX_BUFFERED_CHUNKS = 4  # buffered output chunks before backpressure applies
READ_BYTES = 128 * 1024
GRACEFUL_CLOSE_TIMEOUT_S = 30.0  # for containerd to read the remaining input and close


class SpdyTransport:
    """The byte stream under a SPDY session."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter):
        self._reader = reader
        self._writer = writer

    async def read(self) -> bytes:
        try:
            return await self._reader.read(READ_BYTES)
        except OSError:
            return b""

    async def write(self, data: bytes) -> None:
        try:
            await send(self._writer, data)
        except OSError as error:
            raise SessionEnded(str(error)) from error

    async def shutdown_and_wait(self) -> None:
        """Send EOF and wait until the peer has closed the connection."""
        if not self._writer.is_closing():
            with contextlib.suppress(OSError):
                self._writer.write_eof()
        while await self.read():
            continue

    def close(self) -> None:
        self._writer.close()


class AttachSession:
    """A connection to the stdin, stdout and stderr of a container's main process. It implements `Process`."""

    def __init__(self, socket: SpdyTransport, session: Session):
        self._socket = socket
        self._session = session
        self._running = spawn(self._run(), "attach session")
        self._forwarders: list[asyncio.Task[None]] = []
        self._chunks: asyncio.Queue[OutputChunk | None] = asyncio.Queue(MAX_BUFFERED_CHUNKS)
        self._outputs = 0
        self._errors: SpdyStream | None = None
        self._stdin: SpdyStream | None = None
        self._sizes: SpdyStream | None = None
        self._is_detached = False

    @staticmethod
    async def open(url: str, stdio: Stdio) -> AttachSession:
        """Connect to containerd's streaming server and open the container's streams. Raises ContainerRuntimeError."""
        try:
            async with asyncio.timeout(UPGRADE_TIMEOUT_S):
                socket = await _upgrade_to_spdy(url)
                attachment = AttachSession(socket, Session(Role.CLIENT, socket))
                try:
                    await attachment._open_streams(stdio)
                except BaseException:
                    await attachment.close()
                    raise
                return attachment
        except TimeoutError as error:
            raise RuntimeUnreachableError("timed out connecting to containerd's streaming server") from error
        except (OSError, SessionEnded) as error:
            raise RuntimeUnreachableError(f"containerd's streaming server: {error}") from error

    async def _open_streams(self, stdio: Stdio) -> None:
        session = self._session
        self._errors = await session.open({"streamtype": "error"})
        if stdio.stdin:
            self._stdin = await session.open({"streamtype": "stdin"})
        for wanted, kind in ((stdio.stdout, "stdout"), (stdio.stderr, "stderr")):
            if wanted:
                self._start_forwarding_output(await session.open({"streamtype": kind}), kind == "stderr")
        if stdio.tty:
            self._sizes = await session.open({"streamtype": "resize"})

    def _start_forwarding_output(self, stream: SpdyStream, is_stderr: bool) -> None:
        async def forward_chunks() -> None:
            while data := await stream.read():
                await self._chunks.put(OutputChunk(data, is_stderr))
            await self._chunks.put(None)

        self._outputs += 1
        self._forwarders.append(spawn(forward_chunks(), "attach output"))

    async def _run(self) -> None:
        with contextlib.suppress(SpdyError, OSError):
            await self._session.run()

    async def read(self) -> OutputChunk | None:
        while self._outputs and not self._is_detached:
            chunk = await self._chunks.get()
            if chunk is not None:
                return chunk
            self._outputs -= 1
        return None

    async def write(self, data: bytes) -> None:
        if self._stdin is not None:
            with contextlib.suppress(SessionEnded):
                await self._stdin.write(data)

    async def close_stdin(self) -> None:
        if self._stdin is not None:
            await self._stdin.end()

    async def resize(self, width: int, height: int) -> None:
        if self._sizes is not None:
            with contextlib.suppress(SessionEnded):
                await self._sizes.write(json.dumps({"Width": width, "Height": height}).encode())

    async def wait(self) -> int:
        """Wait for the attachment to end and return 0, not the container's exit code. Raises RuntimeRejectedError on
        failure.
        """
        status = b""
        while self._errors is not None and (data := await self._errors.read()) and len(status) < MAX_ERROR_BYTES:
            status += data
        failure = _status_failure_message(status)
        if failure:
            raise RuntimeRejectedError(failure)
        return 0

    async def detach(self) -> None:
        self._is_detached = True
        await self.close_stdin()
        if self._chunks.empty():
            self._chunks.put_nowait(None)  # wake a pending `read`

    async def close(self) -> None:
        tasks = [*self._forwarders, self._running]
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        if self._is_detached:
            spawn(self._close_gracefully(), "close attach connection")
        else:
            self._socket.close()

    async def _close_gracefully(self) -> None:
        """Close the socket after containerd has read the remaining input, or after a timeout."""
        try:
            async with asyncio.timeout(GRACEFUL_CLOSE_TIMEOUT_S):
                await self._socket.shutdown_and_wait()
        except TimeoutError:
            return
        finally:
            self._socket.close()


def _status_failure_message(status: bytes) -> str:
    """Return the failure message of a Status from the error stream, or an empty string on success."""
    if not status:
        return ""
    try:
        document = json.loads(status)
        return "" if document.get("status") == "Success" else str(document.get("message") or "attaching failed")
    except ValueError, AttributeError:
        return status.decode("utf-8", "replace")


async def _upgrade_to_spdy(url: str) -> SpdyTransport:
    """Connect to the URL and upgrade to SPDY. Raises OSError or ContainerRuntimeError."""
    parts = urlsplit(url)
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port, limit=READ_BYTES)
    try:
        response = await send_request(reader, writer, "POST", url, UPGRADE_HEADERS)
        if response.status != SWITCHING_PROTOCOLS:
            body = (await response.read_body_start(MAX_ERROR_BYTES)).decode("utf-8", "replace").strip()
            raise RuntimeRejectedError(
                f"containerd's streaming server rejected the attach request: {response.status} {body}"
            )
    except ValueError as error:
        writer.close()
        raise RuntimeUnreachableError("containerd's streaming server sent an invalid HTTP response") from error
    except BaseException:
        writer.close()
        raise
    return SpdyTransport(reader, writer)
