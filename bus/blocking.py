"""A synchronous bus client for commands, tests and notebooks. It runs each call on a private event loop.

A thread can run only one event loop. If the caller already has one running, the call runs in a separate thread and
blocks the caller's loop until it returns.
"""

import asyncio
import contextvars
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Self

from kubus.bus.client import Client, Endpoints
from kubus.bus.keys import Keyring
from kubus.bus.pubsub import Hint, Subscriber
from kubus.bus.record import Request
from kubus.bus.transport import ZmqTransport

# The private event loop is idle between calls. It needs one iteration to notice events such as a disconnected peer, and
# another to handle them.
CATCH_UP_LOOP_ITERATIONS = 2
SUBSCRIBE_TIMEOUT_S = 1.0  # wait for publishers to register a subscriber; slower ones are still received later


class BlockingClient:
    """A synchronous bus client. It needs a keyring to reach remote endpoints.

    Example: `with BlockingClient("cli@host") as client: client.request(endpoint, request)`
    """

    def __init__(
        self,
        sender: str,
        *,
        keyring: Keyring | None = None,
        loop_factory: Callable[[], asyncio.AbstractEventLoop] | None = None,
    ):
        self.sender = sender
        self._keyring = keyring
        # Without a factory, the loop would replace the thread's current one, which pytest-asyncio and others close.
        self._runner = asyncio.Runner(loop_factory=loop_factory or asyncio.new_event_loop)
        self._context = contextvars.copy_context()  # shared by all calls, because a generator spans several
        self._client: Client | None = None
        self._subscribers: list[Subscriber] = []
        self._closed = False
        self._thread: ThreadPoolExecutor | None = None

    def run[Result](self, work: Callable[[Client], Coroutine[Any, Any, Result]]) -> Result:
        """Call the coroutine function `work` with the underlying asynchronous client, and block until it returns."""
        return self._run_coroutine(self._call_with_client(work))

    def each[Result](self, work: Callable[[Client], AsyncIterator[Result]]) -> Iterator[Result]:
        """Call the async generator function `work` with the underlying asynchronous client, and yield its items."""

        async def items() -> AsyncIterator[Result]:
            source = work(self._async_client())
            try:
                async for item in source:
                    yield item
            finally:
                if isinstance(source, AsyncGenerator):  # or its cleanup would wait for the next call
                    await source.aclose()

        return self._iterate_blocking(items())

    def request(self, endpoints: Endpoints, request: Request, *, timeout_s: float = 5.0, retry: bool = False) -> Any:
        """Send a request and return the reply record. Raises the same errors as `Client.request`."""
        return self.run(lambda client: client.request(endpoints, request, timeout_s=timeout_s, retry=retry))

    def stream(self, endpoints: Endpoints, request: Request, *, timeout_s: float = 5.0) -> Iterator[Any]:
        """Yield the records of a stream. Stop iterating to close the stream."""

        async def records() -> Any:
            async with self._async_client().stream(endpoints, request, timeout_s=timeout_s) as items:
                async for item in items:
                    yield item

        return self._iterate_blocking(records())

    def hints(self, endpoints: list[str], topic: str) -> Iterator[Hint]:
        """Subscribe to a topic prefix and yield its notifications indefinitely."""
        subscriber = self._run_coroutine(self._subscribe(endpoints, topic))

        async def receive_hints() -> AsyncIterator[Hint]:
            try:
                async for hint in subscriber:
                    yield hint
            finally:
                subscriber.close()

        return self._iterate_blocking(receive_hints())

    def close(self) -> None:
        if self._closed:
            return
        if self._client is not None or self._subscribers:
            self._run_coroutine(self._close())
        self._closed = True
        self._run_outside_loop(self._runner.close)
        if self._thread is not None:
            self._thread.shutdown()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        self.close()

    def _async_client(self) -> Client:
        if self._client is None:
            self._client = Client(self.sender, ZmqTransport(self._keyring))
        return self._client

    async def _call_with_client[Result](self, work: Callable[[Client], Coroutine[Any, Any, Result]]) -> Result:
        client = self._async_client()
        for _ in range(CATCH_UP_LOOP_ITERATIONS):
            await asyncio.sleep(0)
        return await work(client)

    def _run_coroutine[Result](self, work: Coroutine[Any, Any, Result]) -> Result:
        tasks: list[asyncio.Task[Result]] = []

        def run_as_known_task() -> Result:
            tasks.append(self._runner.get_loop().create_task(work, context=self._context))
            return self._runner.run(tasks[0])  # the first Ctrl-C cancels the task, and a second does not wait for it

        try:
            return self._run_outside_loop(run_as_known_task)
        except KeyboardInterrupt:  # as in a notebook; a call that went on in the other thread would block the next one
            for task in tasks:
                task.get_loop().call_soon_threadsafe(task.cancel)
            raise

    def _run_outside_loop[Result](self, step: Callable[[], Result]) -> Result:
        """Run a function that uses the private event loop, in a thread that has no other loop running."""
        if not has_running_loop():
            return step()  # outside any `except` block, so exceptions are not chained
        if self._thread is None:
            self._thread = ThreadPoolExecutor(1, "kubus-bus")
        return self._thread.submit(step).result()

    async def _subscribe(self, endpoints: list[str], topic: str) -> Subscriber:
        subscriber = Subscriber(endpoints, [topic], keyring=self._keyring)
        self._subscribers.append(subscriber)
        await subscriber.joined(SUBSCRIBE_TIMEOUT_S)
        return subscriber

    async def _close(self) -> None:
        for subscriber in self._subscribers:
            subscriber.close()
        self._async_client().close()

    def _iterate_blocking(self, items: Any) -> Iterator[Any]:
        async def next_item() -> tuple[bool, Any]:
            try:
                return True, await items.__anext__()
            except StopAsyncIteration:
                return False, None

        try:
            while True:
                more, item = self._run_coroutine(next_item())
                if not more:
                    return
                yield item
        finally:
            if not self._closed:
                self._run_coroutine(items.aclose())


def has_running_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
