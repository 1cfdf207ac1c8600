"""Compares the datastore with what API servers, kubelets and clients believe. The invariants are:

    revision-is-new    every revision that a client has seen is compacted, except after rollback and new-cluster
    cache-agrees       API servers have the stored objects; informer-agrees and watcher-agrees say so of clients
    status-agrees      a Pod is Running exactly if its container runs
    pod-keeps-running  a restored Pod is not restarted

Each must hold within the time limit after a disaster.
"""

import asyncio
import contextlib
from collections.abc import Collection, Iterator, Mapping
from urllib.parse import urlencode

import orjson

from kubus.actors.apiserver.actor import ApiServerActor
from kubus.actors.kubelet.actor import KubeletActor
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedDriver
from kubus.api.client import ApiClient
from kubus.api.client.api_client import path_of
from kubus.api.errors import ApiError
from kubus.api.meta import Object, key_of
from kubus.bus import BusError
from kubus.runtime.informer import Informer
from kubus.simulation.changes import Change
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.invariants.convergence import list_unconverged
from kubus.simulation.invariants.fields import is_active, node_of, phase_of
from kubus.simulation.invariants.history import History
from kubus.simulation.workload.retries import RETRY_PERIOD_S
from kubus.simulation.world.process import SimulatedProcess

RESOURCES = ("pods", "configmaps")
CLIENTS_HOST = "<watchers>"  # not a valid node name

Problem = tuple[str, str]  # the invariant, and the detail
Placement = tuple[str, str]  # a Pod's UID and a node; a restore can undo a binding, so the UID can be on two nodes


class PlainWatcher:
    """A client that knows nothing of Kubus. It resumes its watch for good, and lists again only after 410 Gone."""

    def __init__(self, api: ApiClient, resource: str) -> None:
        self.objects: dict[str, Object] = {}
        self._api, self._resource = api, resource
        self._version = ""

    async def run(self) -> None:
        while True:
            with contextlib.suppress(ApiError, BusError):  # a failure that lasts shows as a difference
                if not self._version:
                    listed = await self._api.list(self._resource)
                    self.objects = {key_of(each): each for each in listed["items"]}
                    self._version = listed["metadata"]["resourceVersion"]
                await self._watch()
            await asyncio.sleep(RETRY_PERIOD_S)

    async def _watch(self) -> None:
        query = urlencode({"watch": "1", "resourceVersion": self._version})
        async for chunk in self._api.stream(path_of(self._resource, None), query):
            for event in map(orjson.loads, chunk.splitlines()):
                found = event["object"]
                if event["type"] == "ERROR":
                    self._version = "" if found["code"] == 410 else self._version
                    return
                self._version = found["metadata"]["resourceVersion"]
                if event["type"] == "DELETED":
                    self.objects.pop(key_of(found), None)
                else:
                    self.objects[key_of(found)] = found


class Agreement:
    """Runs clients on a host of their own. The change feed's objects are the truth."""

    def __init__(self, cluster: InProcessCluster) -> None:
        self._cluster = cluster
        self._process = SimulatedProcess(cluster.world, "watchers", CLIENTS_HOST)
        api = ApiClient(self._process.create_client("cli"), cluster.directory.work_of_role("apiserver"))
        log = self._process.create_logger("watchers")
        self._informers = {name: Informer(api.source(name), name=name, log=log) for name in RESOURCES}
        for informer in self._informers.values():
            self._process.spawn(informer.run())
        self._api = api
        self._watchers: dict[str, PlainWatcher] = {}
        self._watching: list[asyncio.Task[None]] = []
        self._containers: dict[Placement, str] = {}  # the IDs of those that must keep running
        self._deleted: set[str] = set()  # the UIDs of the Pods whose containers a deletion may have stopped
        cluster.observe(self._on_change)

    def stop_plain_watchers(self) -> None:
        for task in self._watching:
            self._process.call_soon(task.cancel)
        self._watchers, self._watching = {}, []

    def start_plain_watchers(self) -> None:
        if not self._watchers:
            self._watchers = {name: PlainWatcher(self._api, name) for name in RESOURCES}
            self._watching = [self._process.spawn(watcher.run()) for watcher in self._watchers.values()]

    def note_running_containers(self) -> None:
        """A Pod that is active on the same node after the next disaster must keep its container."""
        running = self._running_containers().items()
        self._containers = {(uid, node): found for (uid, node), found in running if uid not in self._deleted}

    def note_restored_pods(self) -> None:
        bound = {_placement_of(pod) for pod in self._stored("pods").values() if is_active(pod)}
        self._containers = {placement: found for placement, found in self._containers.items() if placement in bound}

    def problems(self, healthy_nodes: Collection[str]) -> Iterator[Problem]:
        """Yield the differences, causes before their effects. Only the API servers of `healthy_nodes` count."""
        for resource in RESOURCES:
            stored = _versions_of(self._stored(resource))
            for name, actor in self._cluster.actors.items():
                if isinstance(actor, ApiServerActor) and actor.state == "serving" and actor.setup.node in healthy_nodes:
                    entries = actor.cache.for_prefix(f"/registry/{resource}/".encode()).entries.values()
                    cached = {key_of(content): content for content in (entry.content() for entry in entries)}
                    yield from _compare("cache-agrees", f"{name} has", resource, cached, stored)
            informed = {key_of(each): each for each in self._informers[resource].list()}
            yield from _compare("informer-agrees", "an informer has", resource, informed, stored)
            if watcher := self._watchers.get(resource):
                yield from _compare("watcher-agrees", "a plain watcher has", resource, watcher.objects, stored)
        yield from self._compare_containers()
        history = History()
        for key, found in self._cluster.feed.objects.items():
            history.record(Change(1, 0.0, key, None, found), is_calm=False)
        yield from (("convergence", line) for line in list_unconverged(history))

    def _compare_containers(self) -> Iterator[Problem]:
        running = self._running_containers()
        for key, pod in self._stored("pods").items():
            placement = uid, _ = _placement_of(pod)
            container = running.pop(placement, "")
            if bool(container) != (phase_of(pod) == "Running"):
                state = "runs" if container else "does not run"
                yield "status-agrees", f"Pod {key} is {phase_of(pod)}, but its container {state}"
            elif container and uid not in self._deleted and self._containers.get(placement, container) != container:
                yield "pod-keeps-running", f"Pod {key} was restarted"
        yield from (("status-agrees", f"{node} runs the Pod {uid}, which it does not have") for uid, node in running)

    def _running_containers(self) -> dict[Placement, str]:
        return {
            (container.pod_uid, node): container.id
            for actor in self._cluster.actors.values()
            if isinstance(actor, KubeletActor) and actor.state == "serving"
            for node, driver in actor.runtime_drivers().items()
            if isinstance(driver, SimulatedDriver)
            for container in driver.running_containers()
        }

    def _stored(self, resource: str) -> dict[str, Object]:
        prefix = f"/registry/{resource}/"
        return {key_of(found): found for key, found in self._cluster.feed.objects.items() if key.startswith(prefix)}

    def _on_change(self, change: Change) -> None:
        if change.key.startswith("/registry/pods/") and change.old and not (change.new and is_active(change.new)):
            self._deleted.add(change.old["metadata"]["uid"])


def _placement_of(pod: Object) -> Placement:
    return pod["metadata"]["uid"], node_of(pod)


def _versions_of(objects: Mapping[str, Object]) -> dict[str, str]:
    return {key: "{uid} at {resourceVersion}".format_map(found["metadata"]) for key, found in objects.items()}


def _compare(
    invariant: str, subject: str, resource: str, objects: Mapping[str, Object], stored: Mapping[str, str]
) -> Iterator[Problem]:
    believed = _versions_of(objects)
    for key in sorted(believed.keys() | stored.keys()):
        if believed.get(key) != stored.get(key):
            versions = f"{believed.get(key, 'missing')} instead of {stored.get(key, 'missing')}"
            yield invariant, f"{subject} {resource} {key} as {versions}"
