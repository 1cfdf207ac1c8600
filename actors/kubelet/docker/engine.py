"""A client for the Docker Engine API on a Unix socket.

Each request uses a new connection, so requests can overlap and a restart of the daemon needs no recovery. The Docker
SDK is not used because it blocks, and would add several megabytes to each kubelet.
"""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Iterator, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import orjson

from kubus.node.errors import NotInRuntimeError, RuntimeRejectedError, RuntimeUnreachableError
from kubus.runtime.http_client import InvalidResponseError, ResponseReader, read_response_head, write_request_head
from kubus.runtime.stream_writes import send

MIN_API_VERSION = (1, 41)  # Docker 20.10
MAX_API_VERSION = (1, 44)  # Docker 25, the oldest version that Docker 29 accepts
READ_TIMEOUT_S = 10.0  # for requests that the daemon serves from memory
LONG_OPERATION_TIMEOUT_S = 120.0  # for requests that start or stop processes; the upstream kubelet's timeout
READ_BYTES = 128 * 1024
MAX_DOCUMENT_BYTES = 64 << 20  # the largest document is the list of containers, with about 2 KB for each


class ConflictError(RuntimeRejectedError):
    """A request conflicts with the state of a container or image, for example because a name is in use."""


class UnusableDaemonError(RuntimeRejectedError):
    """A node cannot use a daemon until the user follows the advice."""

    def __init__(self, problem: str, advice: str):
        super().__init__(f"{problem}; {advice}")
        self.problem, self.advice = problem, advice


class Response:
    """A response whose body has not been read. After a protocol upgrade, `reader` and `writer` carry the stream."""

    def __init__(self, message: ResponseReader, reader: asyncio.StreamReader, writer: asyncio.StreamWriter):
        self._message, self.status, self.reader, self.writer = message, message.status, reader, writer

    async def documents(self) -> AsyncGenerator[Any]:
        """Yield the JSON documents of a body that has one document on each line."""
        rest = b""
        with _translate_connection_errors():
            async with contextlib.aclosing(self._message.body()) as chunks:
                async for chunk in chunks:
                    *lines, rest = (rest + chunk).split(b"\n")
                    for line in filter(bytes.strip, lines):
                        yield _parse_json(line)
                    if len(rest) > MAX_DOCUMENT_BYTES:
                        raise InvalidResponseError(f"a document is larger than {MAX_DOCUMENT_BYTES} bytes")
        if rest.strip():
            yield _parse_json(rest)

    async def body(self) -> bytes:
        with _translate_connection_errors():
            return await self._message.read_body(MAX_DOCUMENT_BYTES)

    def close(self) -> None:
        self.writer.close()


class Engine:
    """A client for one Docker daemon. Every method can raise a `ContainerRuntimeError`."""

    def __init__(self, socket: Path):
        self.socket = socket
        self._version_prefix = ""

    async def request(
        self,
        method: str,
        path: str,
        query: Mapping[str, Any] | None = None,
        body: Any = None,
        *,
        headers: Mapping[str, str] | None = None,
        timeout_s: float | None = READ_TIMEOUT_S,
    ) -> Any:
        """Send a request and return its JSON response, or None if the response is empty."""
        try:
            async with asyncio.timeout(timeout_s):
                with contextlib.closing(await self.open(method, path, query, body, headers=headers)) as response:
                    content = await response.body()
        except TimeoutError as error:
            raise RuntimeUnreachableError(f"Docker did not respond to {method} {path} in time") from error
        return _parse_json(content) if content else None

    async def follow_progress(
        self, path: str, query: Mapping[str, Any], body: Any = None, *, headers: Mapping[str, str] | None = None
    ) -> None:
        """Send a POST request to Docker and read its progress messages to the end. Raise any error they report."""
        with contextlib.closing(await self.open("POST", path, query, body, headers=headers)) as response:
            async with contextlib.aclosing(response.documents()) as messages:
                async for message in messages:
                    if failure := (message.get("errorDetail") or {}).get("message") or message.get("error"):
                        raise RuntimeRejectedError(failure)

    async def open(
        self,
        method: str,
        path: str,
        query: Mapping[str, Any] | None = None,
        body: Any = None,
        *,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        """Send a request and return the successful response, which the caller must close.

        `body` is a JSON document, or the `Path` of a tar archive. Dicts in `query` are encoded as JSON.
        """
        if not self._version_prefix:
            with contextlib.closing(await self._send("GET", "/version", None, {})) as response:
                self._version_prefix = "/v" + negotiate_api_version(_parse_json(await response.body()))
        values = {
            key: orjson.dumps(value) if isinstance(value, dict) else value for key, value in (query or {}).items()
        }
        try:
            return await self._send(method, f"{self._version_prefix}{path}?{urlencode(values)}", body, headers or {})
        except RuntimeUnreachableError:
            self._version_prefix = ""  # the daemon may restart with another version
            raise

    async def _send(self, method: str, target: str, body: Any, headers: Mapping[str, str]) -> Response:
        with _translate_connection_errors(f" at {self.socket}"):
            reader, writer = await asyncio.open_unix_connection(str(self.socket), limit=READ_BYTES)
        try:
            with _translate_connection_errors(f" at {self.socket}"):
                await _write_request(writer, method, target, body, headers)
                response = Response(await read_response_head(reader, method), reader, writer)
            if response.status >= 400:
                raise _error_for_status(response.status, await response.body())
        except BaseException:
            writer.close()
            raise
        return response


async def _write_request(
    writer: asyncio.StreamWriter, method: str, target: str, body: Any, headers: Mapping[str, str]
) -> None:
    def write_head(content_type: str, length: int) -> None:
        fields = {"Content-Type": content_type, "Content-Length": str(length), **headers}
        write_request_head(writer, method, f"http://docker{target}", list(fields.items()))

    if isinstance(body, Path):
        with body.open("rb") as file:
            write_head("application/x-tar", file.seek(0, 2))
            file.seek(0)
            while block := file.read(READ_BYTES):
                await send(writer, block)
        return
    content = b"" if body is None else orjson.dumps(body)
    write_head("application/json", len(content))
    if content:
        await send(writer, content)


def negotiate_api_version(version: Mapping[str, Any]) -> str:
    """Return the API version to use, given the daemon's response to /version. Raises RuntimeRejectedError."""
    newest, oldest = (tuple(map(int, version.get(key, "0.0").split("."))) for key in ("ApiVersion", "MinAPIVersion"))
    if newest < MIN_API_VERSION:
        raise UnusableDaemonError(f"Docker {version.get('Version')} is too old", "install Docker 20.10 or newer")
    return ".".join(map(str, max(oldest, min(newest, MAX_API_VERSION))))


def _error_for_status(status: int, body: bytes) -> Exception:
    try:
        message = str(orjson.loads(body)["message"])
    except ValueError, KeyError, TypeError:
        message = f"Docker responded with status {status}: {body[:200].decode(errors='replace').strip()}"
    return {404: NotInRuntimeError, 409: ConflictError}.get(status, RuntimeRejectedError)(message)


def _parse_json(content: bytes) -> Any:
    try:
        return orjson.loads(content)
    except ValueError as error:
        raise RuntimeUnreachableError("the response from the Docker socket is not valid JSON") from error


@contextlib.contextmanager
def _translate_connection_errors(location: str = "") -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise RuntimeUnreachableError(f"Docker is unreachable{location}: {error.strerror or error}") from error
    except ValueError as error:
        raise RuntimeUnreachableError(f"the response from Docker{location} is invalid: {error}") from error
