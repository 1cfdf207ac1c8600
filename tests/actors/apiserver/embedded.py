"""The real request handler and watch cache for tests that drive one other component step by step.

The server has its own simulated event loop, which runs only during a request. A test can therefore use it without an
event loop, or from any loop in real or virtual time. The store begins with only the Namespaces that the test names, and
every client is an administrator. Use `InProcessCluster` to test several components together, or their permissions.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, asynccontextmanager
from functools import partial
from typing import Any

import pytest

from kubus.actors.apiserver.admission.plugins.settings import AdmissionSettings
from kubus.actors.apiserver.authentication.bus_identity import BusIdentities
from kubus.actors.apiserver.request.bus_requests import BusRequestHandler
from kubus.actors.apiserver.resources.patch.patch import merge_patch
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.cache.channel import MAX_DELAY_S
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.actors.state.messages import Put, Txn
from kubus.api import features
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig
from kubus.api.messages import ApiChunk, ApiReply, ApiRequest, ApiStreamRequest
from kubus.api.meta import Object, deep_copy, key_of
from kubus.api.network_config import NetworkConfig
from kubus.bus import BusError, Context, StreamLost
from kubus.runtime.clock import Clock
from kubus.simulation.changes import Change, ChangeFeed
from kubus.simulation.world.process import SimulatedProcess, World
from tests.actors.apiserver.api_harness import Api
from tests.actors.apiserver.states import MemoryState

# Receives a request and the function that performs it. It can record or delay the request, or raise an error.
Interceptor = Callable[[ApiRequest, Callable[[], ApiReply]], Awaitable[ApiReply]]

SENDER = "cli"
REQUEST_LIMIT_S = 60.0  # of the server's virtual time
# These plugins rely on controllers, which create the default ServiceAccounts and remove taints and finalizers.
ADMISSION = AdmissionSettings(
    disabled=frozenset({"ServiceAccount", "TaintNodesByCondition", "StorageObjectInUseProtection"})
)
DUAL_STACK = NetworkConfig(pod_cidr="10.244.0.0/16,fd00:10:244::/56", service_cidr="10.96.0.0/16,fd00:10:96::/112")

_open_servers: list[EmbeddedApiServer] = []


@pytest.fixture(autouse=True)
def close_embedded_servers() -> Iterator[None]:
    """End the servers' tasks after each test. A directory that uses a server imports this in its conftest.py."""
    yield
    while _open_servers:
        _open_servers.pop().close()


class EmbeddedApiServer:
    """An API server with blocking methods for the test, and `connect` for the component under test."""

    def __init__(self, clock: Clock, namespaces: Sequence[str] = ("default",), seed: int = 0) -> None:
        self.clock = clock
        self.is_reachable = True
        # The stored objects and their versions (None for a deletion), by resource and key. Do not modify them.
        self.objects: dict[str, dict[str, Object]] = defaultdict(dict)
        self.log: dict[str, list[tuple[str, Object | None]]] = defaultdict(list)
        self.feed = ChangeFeed()
        self.feed.observe(self._index_change)
        self._world, self._state = World(seed), MemoryState()
        self._process = SimulatedProcess(self._world, "apiserver@m1", "m1")
        self._context = Context(SENDER, "", "", math.inf, clock.monotonic)
        self._watches: list[asyncio.Queue[ApiChunk | BusError | None]] = []
        self._thread: ThreadPoolExecutor | None = None
        self._admin = ApiClient(_Connection(self, None), ["embedded"])
        _open_servers.append(self)
        self._run(self._start(features.current()))
        for name in namespaces:
            self.put("namespaces", {"metadata": {"name": name}})

    def close(self) -> None:
        self._world.close()
        if self._thread is not None:
            self._thread.shutdown()

    def connect(self, intercept: Interceptor) -> ApiClient:
        return ApiClient(_Connection(self, intercept), ["embedded"])

    def use_own_thread(self) -> None:
        """Keep the server's work out of measurements of the calling thread, which still blocks during a request."""
        self._thread = ThreadPoolExecutor(1)

    def set_reachable(self, is_reachable: bool) -> None:
        """Begin or end an outage for the connected clients. An outage breaks their watches."""
        self.is_reachable = is_reachable
        if not is_reachable:
            for chunks in self._watches:
                chunks.put_nowait(StreamLost("the API server is unreachable"))

    # -- the test's requests, which raise ApiError

    def put(self, resource: str, obj: Object) -> Object:
        """Create an object, and then write its status if it has one."""
        metadata = {field: value for field, value in obj["metadata"].items() if field != "resourceVersion"}
        created = self._run(self._admin.create(resource, {**obj, "metadata": metadata}))
        if obj.get("status") and not obj["status"].items() <= created.get("status", {}).items():
            return self.edit(resource, key_of(created), {"status": obj["status"]}, "status")
        return created

    def edit(self, resource: str, key: str, patch: Object, subresource: str | None = None, **options: Any) -> Object:
        """Apply a merge patch, or a patch of another `kind`."""
        namespace, _, name = key.rpartition("/")
        return self._run(self._admin.patch(resource, name, patch, namespace, subresource=subresource, **options))

    def delete(self, resource: str, key: str, **options: Any) -> None:
        namespace, _, name = key.rpartition("/")
        self._run(self._admin.delete(resource, name, namespace, **options))

    def bind(self, key: str, node: str) -> None:
        namespace, _, name = key.rpartition("/")
        binding = {"metadata": {"name": name}, "target": {"kind": "Node", "name": node}}
        self._run(self._admin.create("pods", binding, namespace, subresource="binding", name=name))

    def edit_stored(self, resource: str, key: str, patch: Object) -> None:
        """Merge-patch an object in the datastore, for a state that the API would reject or cannot produce."""
        obj = merge_patch(deep_copy(self.objects[resource][key]), patch)
        prefix = REGISTRY.by_kind(obj["apiVersion"], obj["kind"]).storage_prefix
        self._run(self._state.txn(Txn([], [Put(prefix + key.encode(), encode_stored(obj))])))

    def all(self, resource: str) -> list[Object]:
        """Return the stored objects of a resource in the order of their creation."""
        return [*self.objects[resource.partition("/")[0]].values()]

    # -- the server

    async def handle_request(self, request: ApiRequest, intercept: Interceptor | None) -> ApiReply:
        """Serve a request. Those without an interceptor are the test's own, and already run in the server's loop."""
        if intercept is None:
            return await self._handler.handle_request(request, self._context)
        return await intercept(request, lambda: self._run(self._handler.handle_request(request, self._context)))

    @asynccontextmanager
    async def open_stream(self, request: ApiStreamRequest) -> AsyncIterator[AsyncIterator[ApiChunk]]:
        chunks: asyncio.Queue[ApiChunk | BusError | None] = asyncio.Queue()

        async def send() -> None:
            try:
                async with aclosing(self._handler.handle_stream(request, self._context)) as stream:
                    async for chunk in stream:
                        chunks.put_nowait(chunk)
            except BusError as error:
                chunks.put_nowait(error)
            chunks.put_nowait(None)

        async def receive() -> AsyncIterator[ApiChunk]:
            while (chunk := await chunks.get()) is not None:
                if isinstance(chunk, BusError):
                    raise chunk
                yield chunk

        self._watches.append(chunks)
        sender = self._process.spawn(send())
        try:
            self._run(asyncio.sleep(0))
            yield receive()
        finally:
            self._watches.remove(chunks)
            sender.cancel()

    async def _start(self, feature_set: features.FeatureSet) -> None:
        features.activate(feature_set)
        config = ClusterConfig(nodes={}, network=DUAL_STACK)
        api = Api(self._state, config, self.clock)
        api.server.admission = ADMISSION
        self._handler = BusRequestHandler(api.handler, BusIdentities(config))
        self._process.spawn(api.feed.run())
        await api.cache.wait_loaded()

    def _run(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        run = partial(self._run_to_completion, coroutine)
        return run() if self._thread is None else self._thread.submit(run).result()

    def _run_to_completion(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        task = self._process.spawn(coroutine)
        self._world.run_until(task.done, REQUEST_LIMIT_S)
        if self._watches:
            self._world.run_until(lambda: False, MAX_DELAY_S)  # the watch cache delivers events in batches
        self.feed.read(self._state.machine.store, self.clock.wall())
        return task.result()

    def _index_change(self, change: Change) -> None:
        obj = change.new or change.old
        resource, key = REGISTRY.by_kind(obj["apiVersion"], obj["kind"]).group_resource, key_of(obj)
        if change.new is None:
            del self.objects[resource][key]
        else:
            obj["metadata"].pop("managedFields", None)  # as in an informer's cache
            self.objects[resource][key] = obj
        self.log[resource].append((key, change.new))


class _Connection:
    """The part of the bus client that `ApiClient` uses."""

    sender = SENDER

    def __init__(self, server: EmbeddedApiServer, intercept: Interceptor | None) -> None:
        self._server, self._intercept = server, intercept

    async def reaches(self, endpoint: str, timeout_s: float) -> bool:
        return self._intercept is None or self._server.is_reachable

    def request(self, endpoint: str, request: ApiRequest, timeout_s: float) -> Awaitable[ApiReply]:
        return self._server.handle_request(request, self._intercept)

    def stream(self, endpoint: str, request: ApiStreamRequest, timeout_s: float) -> Any:
        return self._server.open_stream(request)
