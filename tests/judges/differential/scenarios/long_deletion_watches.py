"""Compares the events that open watches receive while a CRD or a Namespace is deleted with its objects."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

import orjson
import pytest

from tests.judges.differential.scenarios import clusters
from tests.judges.differential.scenarios.clusters import RESPONSE_TIMEOUT_S, ControlPlane
from tests.judges.differential.scenarios.steps import Object
from tests.judges.differential.scenarios.workloads import HOLD, template
from tests.processes.envtest.contract import CRDS, named

pytestmark = pytest.mark.long

NAMESPACES = "/api/v1/namespaces"
RELEASE = {"metadata": {"finalizers": None}}
CLOSED = "closed by the server"

Histories = dict[str, list[object]]  # by watch and object, because the order between objects is arbitrary


def state(event: Object) -> object:
    metadata, status = event["object"]["metadata"], event["object"].get("status") or {}
    is_terminating = "deletionTimestamp" in metadata
    return event["type"], is_terminating, metadata.get("finalizers"), status.get("phase")


class Watches:
    """Records the changes of objects. Writes of only their conditions are left out, since controllers batch them."""

    def __init__(self, plane: ControlPlane, stack: contextlib.AsyncExitStack, group: asyncio.TaskGroup) -> None:
        self.histories: Histories = {}
        self._plane, self._stack, self._group = plane, stack, group

    async def open(self, path: str, name: str = "") -> None:
        query = {"watch": "true"} | ({"fieldSelector": f"metadata.name={name}"} if name else {})
        query["resourceVersion"] = (await self._plane.require("GET", path))["metadata"]["resourceVersion"]
        response = await self._stack.enter_async_context(self._plane.session.get(path, params=query))
        assert response.status == 200
        self._stack.callback(self._group.create_task(self._record(path, response.content)).cancel)

    async def until_deleted(self, *keys: str) -> None:
        await self._plane.until(lambda: all("DELETED" in str(self.histories.get(key)) for key in keys))

    async def _record(self, path: str, lines) -> None:
        async for line in lines:
            event = orjson.loads(line)
            name = event["object"]["metadata"].get("name", event["type"])
            history = self.histories.setdefault(f"{path} {name}", [])
            if state(event) not in history[-1:]:
                history.append(state(event))
        self.histories[path] = [CLOSED]


async def install_crd(plane: ControlPlane, group: str) -> None:
    schema = {"openAPIV3Schema": {"type": "object"}}
    versions = [{"name": name, "served": True, "storage": name == "v1", "schema": schema} for name in ("v1", "v2")]
    spec = {"group": group, "scope": "Namespaced", "names": {"plural": "gears", "kind": "Gear"}, "versions": versions}
    await plane.require("POST", CRDS, named(f"gears.{group}") | {"spec": spec})
    async with asyncio.timeout(RESPONSE_TIMEOUT_S):
        while (await plane.request("GET", f"/apis/{group}/v1/gears"))[0] != 200:
            await asyncio.sleep(clusters.PROBE_PERIOD_S)


async def create_pair(plane: ControlPlane, path: str, fields: Object) -> None:
    await plane.require("POST", path, fields | named("free"))
    await plane.require("POST", path, fields | named("held", finalizers=[HOLD]))


async def delete_crd(plane: ControlPlane, watches: Watches) -> None:
    group = "deleted.example.com"
    gears = f"/apis/{group}/v1/namespaces/default/gears"
    paths = [gears, f"/apis/{group}/v1/gears", f"/apis/{group}/v2/gears"]
    await install_crd(plane, group)
    await create_pair(plane, gears, {"apiVersion": f"{group}/v1", "kind": "Gear"})
    await watches.open(CRDS, f"gears.{group}")
    for path in paths:
        await watches.open(path)
    await plane.require("DELETE", f"{CRDS}/gears.{group}")
    await watches.until_deleted(*(f"{path} free" for path in paths))
    await plane.until(lambda: f"{gears} held" in watches.histories)
    await plane.require("PATCH", f"{gears}/held", RELEASE)
    await watches.until_deleted(f"{CRDS} gears.{group}")
    await plane.until(lambda: all(path in watches.histories for path in paths))


async def delete_namespace(plane: ControlPlane, watches: Watches) -> None:
    group, own = "kept.example.com", f"{NAMESPACES}/deleted"
    contents = {
        f"{own}/pods": template(schedulerName="absent"),
        f"{own}/secrets": {},
        f"{own}/services": {"spec": {"ports": [{"port": 80}]}},
        f"/apis/{group}/v1/namespaces/deleted/gears": {"apiVersion": f"{group}/v1", "kind": "Gear"},
    }
    await install_crd(plane, group)
    await plane.require("POST", NAMESPACES, named("deleted"))
    await plane.create_service_account("deleted")
    for path, fields in contents.items():
        await create_pair(plane, path, fields)
        await watches.open(path)
    await watches.open(NAMESPACES, "deleted")
    await plane.require("DELETE", own)
    for path in contents:  # Pods are first, because their deletion can precede that of the other objects
        await watches.until_deleted(f"{path} free")
        await plane.until(lambda path=path: f"{path} held" in watches.histories)
        await plane.require("PATCH", f"{path}/held", RELEASE)
    await watches.until_deleted(f"{NAMESPACES} deleted", *(f"{path} held" for path in contents))


async def record(plane: ControlPlane, deletion: Callable[[ControlPlane, Watches], Awaitable[None]]) -> Histories:
    async with asyncio.TaskGroup() as group, contextlib.AsyncExitStack() as stack:
        watches = Watches(plane, stack, group)
        await deletion(plane, watches)
        return dict(watches.histories)


async def compare(endpoints) -> None:
    async with clusters.connected(endpoints) as planes:
        for deletion in (delete_crd, delete_namespace):
            own, expected = await asyncio.gather(*(record(plane, deletion) for plane in planes))
            keys = [key for key in own | expected if own.get(key) != expected.get(key)]
            assert not keys, "\n".join(f"{key}: {own.get(key)} | {expected.get(key)}" for key in keys)


@pytest.mark.timeout(900)
def test_watches_receive_the_same_events():
    with clusters.started() as endpoints:
        asyncio.run(compare(endpoints))
