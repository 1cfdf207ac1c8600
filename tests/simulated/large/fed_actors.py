"""Runs actors in the test's process, with informers that the test feeds."""

import asyncio
import functools
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec

from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.runtime.actor import Actor, Setup
from tests.support import polling

LIMIT_S = 60.0

Object = dict[str, Any]


class Collection:
    """The objects that an informer lists and then watches."""

    def __init__(self) -> None:
        self.first: dict[str, Object] = {}
        self.news: asyncio.Queue[tuple[str, Object | None, str]] = asyncio.Queue()

    async def list(self) -> tuple[dict[str, Object], str]:
        return self.first, "0"

    async def watch(self, version: str) -> AsyncIterator[tuple[str, Object | None, str]]:
        while True:
            yield await self.news.get()


Collections = defaultdict[str, Collection]


def key_of(found: Object) -> str:
    metadata = found["metadata"]
    return f"{metadata['namespace']}/{metadata['name']}" if "namespace" in metadata else metadata["name"]


def setup_of(role: str, folder: Path) -> Setup:
    config = ClusterConfig(nodes={"m1": NodeConfig(roles=["apiserver", role], runtime="simulated")})
    plain = msgspec.to_builtins(config)
    settings = {"cluster": plain, "node": plain["nodes"]["m1"]}
    return Setup(f"{role}@m1", role, "m1", settings, folder, folder, ["apiserver@m1", f"{role}@m1"])


@asynccontextmanager
async def living[AnActor: Actor](
    make: Callable[[Setup], AnActor], role: str, folder: Path, monkeypatch: Any
) -> AsyncIterator[tuple[AnActor, Collections]]:
    """Start an actor without its sockets, and yield it with the collections that it watches."""
    collections: Collections = defaultdict(Collection)
    monkeypatch.setattr(ApiClient, "source", lambda api, resource, *_, **__: collections[resource])
    actor = make(setup_of(role, folder))
    await actor.start()
    try:
        yield actor, collections
    finally:
        for task in list(actor._Actor__tasks):
            task.cancel()
        await asyncio.wait(actor._Actor__tasks)
        actor.client.close()


until = functools.partial(polling.until, limit_s=LIMIT_S)
