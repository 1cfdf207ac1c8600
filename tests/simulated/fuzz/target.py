"""The fuzz target: an API server's handler on an in-memory store, and the invariants of its responses.

Every response arrives promptly and is never 500. An error is a Status with a reason, or plain text for an unknown path.
No request or task remains afterwards. KUBUS_FUZZ_SCALE multiplies the number of examples.
"""

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import AsyncExitStack
from typing import Any

import orjson
import yaml
from hypothesis import HealthCheck, Phase, settings

from kubus.actors.apiserver.request import resource_version as reads
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse
from kubus.actors.apiserver.serializer.protobuf import wire
from kubus.actors.kubelet.messages import LogsRequest, NodeStat
from kubus.bus import Request, Unavailable
from tests.actors.apiserver.api_harness import ADMIN, Api, serving

SCALE = float(os.environ.get("KUBUS_FUZZ_SCALE", "1"))
ANSWER_S = 20.0  # generous: CI's machine may be busy; a hang is for ever
STREAM_S = 0.02  # how long a stream is listened to
REASONS = {  # of a Status, by its code
    400: {"BadRequest"},
    401: {"Unauthorized"},
    403: {"Forbidden"},
    404: {"NotFound"},
    405: {"MethodNotAllowed"},
    406: {"NotAcceptable"},
    409: {"Conflict", "AlreadyExists"},
    410: {"Expired", "Gone"},
    413: {"RequestEntityTooLarge"},
    415: {"UnsupportedMediaType"},
    422: {"Invalid"},
    429: {"TooManyRequests"},
    503: {"ServiceUnavailable"},
    504: {"Timeout"},
}


NO_REPLICAS = (
    b"the spec replicas field"  # Kubernetes calls it an internal error when a custom resource has none to scale
)


def examples(count: int, *phases: Phase) -> Callable:
    """How often a property is tried; `phases` other than the usual."""
    return settings(
        phases=phases or tuple(Phase),
        max_examples=max(1, int(count * SCALE)),
        deadline=None,
        suppress_health_check=list(HealthCheck),
        derandomize=SCALE == 1,  # CI tries the same each time; a longer run looks further
        database=None,
    )


class DeadKubelets:
    """No node answers."""

    def uses_message_bus(self, node: str) -> bool:
        return True

    async def logs(self, node: str, request: LogsRequest) -> AsyncGenerator[bytes]:
        raise Unavailable("no such kubelet")
        yield b""

    def open_duplex_stream(self, node: str, request: Request) -> Any:
        raise Unavailable("no such kubelet")

    def socket_inbox(self, node: str) -> None:
        return None

    async def request(self, node: str, request: Request) -> Any:
        raise Unavailable("no such kubelet")

    async def stats(self, nodes: Iterable[str]) -> list[NodeStat]:
        return []

    def close(self) -> None:
        return None


class Target:
    def __init__(self) -> None:
        self.api: Api
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="fuzzed", daemon=True)
        self._stack = AsyncExitStack()
        self._tasks_at_start = 0
        self._future_wait_s = reads.REVISION_WAIT_TIMEOUT_S

    def __enter__(self) -> Target:
        self._thread.start()
        self.run(self._open())
        return self

    def __exit__(self, *_: object) -> None:
        self.run(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def run(self, work: Awaitable[Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(_awaited(work), self._loop).result(ANSWER_S)

    def send_request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        content_type: str = "application/json",
        accept: str = "application/json",
        upgrade: str = "",
        others: tuple[tuple[bytes, bytes], ...] = (),
    ) -> tuple[int, Any]:
        """Send a request, check the response's invariants, and return (status, body)."""
        raw = body if isinstance(body, bytes) else b"" if body is None else orjson.dumps(body)
        status, content = self.run(self._send_request(method, path, raw, content_type, accept, upgrade, others))
        check(status, content, f"{method} {path} {content_type} {raw[:2000]!r}")
        return status, content

    def must(self, method: str, path: str, body: Any = None, **options: Any) -> Any:
        status, content = self.send_request(method, path, body, **options)
        assert status < 300, content
        return orjson.loads(content)

    def assert_nothing_is_left(self) -> None:
        """Check that no request is in flight and no new task is running."""
        self.run(self._assert_nothing_is_left())

    async def _open(self) -> None:
        reads.REVISION_WAIT_TIMEOUT_S = 0.02  # fuzzers often request future versions that never arrive
        self.api = await self._stack.enter_async_context(serving())
        self.api.server.kubelets = DeadKubelets()
        self._tasks_at_start = len(asyncio.all_tasks())

    async def _close(self) -> None:
        reads.REVISION_WAIT_TIMEOUT_S = self._future_wait_s
        await self._stack.aclose()
        left = asyncio.all_tasks() - {asyncio.current_task()}
        for task in left:  # of the state in memory: what waited for changes that will not come
            task.cancel()
        await asyncio.gather(*left, return_exceptions=True)

    async def _send_request(
        self, method: str, path: str, body: bytes, content_type: str, accept: str, upgrade: str, others: tuple
    ) -> tuple[int, bytes]:
        path, _, query = path.partition("?")
        call = ApiCall(
            ADMIN, method, path, query, content_type=content_type, accept=accept, body=body, upgrade=upgrade,
            others=others,
        )  # fmt: skip
        answer = await self.api.handler.handle(call)
        if isinstance(answer, ApiResponse):
            return answer.status, answer.body
        return answer.status, await _listen(answer)

    async def _assert_nothing_is_left(self) -> None:
        async with asyncio.timeout(ANSWER_S):
            while len(asyncio.all_tasks()) > self._tasks_at_start + 1:  # this one
                await asyncio.sleep(0.05)
        limits = self.api.handler.in_flight
        assert (limits.reads, limits.writes, limits.streams) == (0, 0, 0)


async def _awaited(work: Awaitable[Any]) -> Any:
    return await work


async def _listen(answer: StreamResponse) -> bytes:
    """Return the first data of a stream."""
    received = []
    try:
        async with asyncio.timeout(STREAM_S):
            async for chunk in answer.chunks:
                received.append(chunk)
    except TimeoutError:
        pass
    finally:
        await answer.close()
    return b"".join(received)


def _decoded(content: bytes) -> Any:
    """Decode a response in any encoding."""
    if content.startswith(wire.MAGIC):
        return wire.decode(content)
    return orjson.loads(content) if content.startswith(b"{") else yaml.safe_load(content)


def check(status: int, content: bytes, request: str) -> None:
    """Check the invariants of a response."""
    if status == 500 and NO_REPLICAS in content:
        return
    assert (status == 101 or 200 <= status < 505) and status not in (500, 501, 502), (
        f"{status} {content[:500]!r} to {request}"
    )
    if status < 400 or (status, content) == (404, b"404 page not found\n"):
        return
    failure = _decoded(content)
    assert failure["kind"] == "Status" and failure["status"] == "Failure", f"{failure} to {request}"
    assert failure["code"] == status and failure["message"], f"{failure} to {request}"
    assert failure["reason"] in REASONS[status], f"{failure} to {request}"
    for cause in (failure.get("details") or {}).get("causes") or ():
        assert cause.get("message"), f"{failure} to {request}"
