"""An in-process API server with the real handler and watch cache, but no listeners.

It stores objects in memory. With the fixture `every_state`, `with_api` tests also run on a state actor and a real etcd.
"""

import asyncio
import functools
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import orjson
import pytest
import structlog
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from prometheus_client import CollectorRegistry

from kubus.actors.apiserver.authentication.tokens import ServiceAccountTokens
from kubus.actors.apiserver.authorization.authorizer import Authorizer
from kubus.actors.apiserver.customresources.served import ServedResources
from kubus.actors.apiserver.customresources.setup import ApiExtensions
from kubus.actors.apiserver.customresources.store import VersionedStore
from kubus.actors.apiserver.monitoring.metrics import RequestMetrics
from kubus.actors.apiserver.monitoring.scrape import MetricsScraper
from kubus.actors.apiserver.request.call import (
    AUTHENTICATED,
    SYSTEM_MASTERS_GROUP,
    ApiCall,
    ApiResponse,
    Identity,
    StreamResponse,
)
from kubus.actors.apiserver.request.handler import RequestHandler
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.beta_versions import enabled_beta_versions
from kubus.actors.apiserver.resources.bootstrap.system_objects import ensure_system_objects
from kubus.actors.apiserver.resources.registry import REGISTRY, build_registry
from kubus.actors.apiserver.storage.cache.reflector import Reflector
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.consistent_read import ConsistentReadBarrier
from kubus.actors.apiserver.storage.object_leases import ObjectLeases
from kubus.actors.kubelet.messages import LogsRequest
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.network_config import NetworkConfig
from kubus.runtime.clock import Clock, ManualClock
from tests.actors.apiserver import first_objects, states
from tests.actors.apiserver.states import FaultyState

ADMIN = Identity("admin", (SYSTEM_MASTERS_GROUP, AUTHENTICATED))
LIMIT_S = 20.0  # for anything to happen, on a machine that is busy


class FakeKubelets:
    def __init__(self) -> None:
        self.requests: list[tuple[str, LogsRequest]] = []
        self.chunks: list[bytes] = [b"hello\n"]
        self.error: Exception | None = None

    def uses_message_bus(self, node: str) -> bool:
        return True

    async def logs(self, node: str, request: LogsRequest):
        self.requests.append((node, request))
        if self.error is not None:
            raise self.error
        for chunk in self.chunks:
            yield chunk


class FakeComponents:
    def __init__(self) -> None:
        self.found = [("controller-manager", ""), ("etcd-0", ""), ("scheduler", "")]

    async def checks(self) -> list[tuple[str, str]]:
        return self.found


class Api:
    """Calls by verb; an answer is (status, decoded body)."""

    def __init__(self, state: FaultyState, config: ClusterConfig, clock: Clock | None = None) -> None:
        self.state = state
        self.clock = clock or ManualClock()
        self.cache = WatchCache([*REGISTRY, *enabled_beta_versions(REGISTRY)])
        self.log = structlog.get_logger()
        self.feed = Reflector(state, self.cache, self.log)
        self.kubelets = FakeKubelets()
        self.components = FakeComponents()
        key = ec.generate_private_key(ec.SECP256R1())
        private = key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        public = key.public_key().public_bytes(
            serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        )
        self.metrics = CollectorRegistry()
        self.server = Server(
            config=config,
            registry=ServedResources(build_registry(config.network), self.cache),
            clock=self.clock,
            state=state,
            cache=self.cache,
            barrier=ConsistentReadBarrier(state, self.cache),
            store=VersionedStore(state, self.cache, ObjectLeases(state, self.clock, {b"/registry/events/": 3600})),
            authorizer=Authorizer(self.cache),
            tokens=ServiceAccountTokens(private, public, "cluster.local", self.cache, self.clock),
            kubelets=self.kubelets,
            components=self.components,
            log=self.log,
            scrape_metrics=MetricsScraper("apiserver@m1", self.metrics, None, {}, None).scrape,
        )
        self.handler = RequestHandler(
            self.server, RequestMetrics(self.metrics, self.server.serves), lambda: {"ping": ""}
        )
        self.extensions = ApiExtensions(self.server)
        self.identity = ADMIN

    async def call(self, method: str, path: str, body: Any = None, **options: Any) -> tuple[int, Any]:
        answer = await self.raw(method, path, body, **options)
        assert isinstance(answer, ApiResponse), "a stream; use `watch`"
        return answer.status, orjson.loads(answer.body) if answer.body[:1] in (b"{", b"[") else answer.body

    async def raw(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        content_type: str = "application/json",
        accept: str = "application/json",
        identity: Identity | None = None,
    ) -> ApiResponse | StreamResponse:
        path, _, query = path.partition("?")
        data = body if isinstance(body, bytes) else b"" if body is None else orjson.dumps(body)
        call = ApiCall(
            identity or self.identity, method, path, query, content_type=content_type, accept=accept, body=data
        )
        return await self.handler.handle(call)

    get = functools.partialmethod(call, "GET")
    post = functools.partialmethod(call, "POST")
    put = functools.partialmethod(call, "PUT")
    delete = functools.partialmethod(call, "DELETE")

    async def patch(self, path: str, body: Any, kind: str = "merge", **options: Any) -> tuple[int, Any]:
        media = {"merge": "merge-patch", "json": "json-patch", "strategic": "strategic-merge-patch"}[kind]
        return await self.call("PATCH", path, body, content_type=f"application/{media}+json", **options)

    async def must(self, method: str, path: str, body: Any = None, **options: Any) -> Any:
        status, answer = await self.call(method, path, body, **options)
        assert status < 300, (status, answer)
        return answer

    async def watch(self, path: str, **options: Any) -> Watch:
        answer = await self.raw("GET", path, **options)
        assert isinstance(answer, StreamResponse), answer.body
        return Watch(answer)


class Watch:
    """A watch as its client sees it."""

    def __init__(self, answer: StreamResponse) -> None:
        self.answer = answer
        self._lines: list[bytes] = []

    async def next(self) -> tuple[str, dict]:
        while not self._lines:
            async with asyncio.timeout(LIMIT_S):
                self._lines = (await anext(self.answer.chunks)).splitlines()
        event = orjson.loads(self._lines.pop(0))
        return event["type"], event["object"]

    async def names(self, count: int) -> list[tuple[str, str]]:
        return [(kind, obj["metadata"]["name"]) for kind, obj in [await self.next() for _ in range(count)]]

    async def ended(self) -> bool:
        try:
            async with asyncio.timeout(LIMIT_S):
                await anext(self.answer.chunks)
        except StopAsyncIteration:
            return True
        return False

    async def close(self) -> None:
        await self.answer.close()


@asynccontextmanager
async def serving(state: FaultyState | None = None, *, bootstrap: bool = True, **network: Any) -> AsyncIterator[Api]:
    """An API over a state that may be there already."""
    if state is None:
        async with states.opened() as state:
            if bootstrap:
                await first_objects.copy_into(state, network)
            async with serving(state, bootstrap=bootstrap, **network) as api:
                if bootstrap:
                    await first_objects.remember(state, network)
                yield api
        return
    config = ClusterConfig(
        nodes={"m1": NodeConfig(roles=["apiserver"]), "sim": NodeConfig(roles=["kubelet"], count=3)},
        network=NetworkConfig(**network),
    )
    api = Api(state, config)
    task = asyncio.ensure_future(api.feed.run())
    extensions = asyncio.ensure_future(api.extensions.controller.run())
    try:
        await api.cache.wait_loaded()
        if bootstrap:
            await api.server.barrier.wait_until_fresh()
            await ensure_system_objects(api.server, api.handler, ("127.0.0.1", 6443))
            await api.server.barrier.wait_until_fresh()
        yield api
    finally:
        task.cancel()
        extensions.cancel()
        await asyncio.wait([task, extensions])
        await api.extensions.close()


on_every_state = pytest.mark.usefixtures("every_state")


def with_api(**options: Any):
    """Run an async test with an `Api`, once on each driver of the state."""

    def decorate(test):
        def wrapper():
            async def main():
                async with serving(**options) as api:
                    await test(api)

            asyncio.run(main())

        wrapper.__name__ = test.__name__
        wrapper.__doc__ = test.__doc__
        return on_every_state(wrapper)

    return decorate


def config_map(name: str, *, labels: dict | None = None, data: dict | None = None, **metadata: Any) -> dict:
    made = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": name, **metadata}, "data": data or {"k": "v"}}
    if labels:
        made["metadata"]["labels"] = labels
    return made


def pod(name: str, node: str = "", *, labels: dict | None = None, **spec: Any) -> dict:
    made = {
        "kind": "Pod",
        "apiVersion": "v1",
        "metadata": {"name": name},
        "spec": {"containers": [{"name": "main", "image": "busybox"}], **spec},
    }
    if labels:
        made["metadata"]["labels"] = labels
    if node:
        made["spec"]["nodeName"] = node
    return made


async def with_account(api: Api, namespace: str = "default", name: str = "default") -> None:
    await api.must(
        "POST",
        f"/api/v1/namespaces/{namespace}/serviceaccounts",
        {"kind": "ServiceAccount", "apiVersion": "v1", "metadata": {"name": name}},
    )
