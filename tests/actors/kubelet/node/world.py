"""A kubelet with a simulated runtime, the real API server and virtual time."""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Callable, Coroutine
from dataclasses import replace
from pathlib import Path
from typing import Any

import structlog

from kubus.actors.kubelet.node.machine import simulated_machine
from kubus.actors.kubelet.node.node_kubelet import NodeKubelet
from kubus.actors.kubelet.node.shared import BY_NODE_INDEX, SharedDependencies, node_name_index_keys
from kubus.actors.kubelet.pods.pod_workers.sync_queue import SyncQueue
from kubus.actors.kubelet.runtime.runtime import EventKind
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedDriver
from kubus.actors.kubelet.status.write_slots import WriteSlots
from kubus.api.client.events import EventBroadcaster
from kubus.api.config import ClusterConfig, KubeletConfig, NodeConfig
from kubus.runtime.background import LoopExceptionHandler
from kubus.runtime.informer import Informer
from kubus.simulation.changes import Change
from tests.actors.kubelet.api_server import RecordingApiServer
from tests.actors.kubelet.sample_pods import pod
from tests.simulated.faults.virtual_time import VirtualClock, run
from tests.support.polling import until

RULE = "simulated.kubus.dev/"


class PersistentDriver(SimulatedDriver):
    """A simulated runtime that survives kubelet restarts, as containerd does."""

    def restore(self, pod: dict[str, Any], owner: str) -> None:
        return None


class World:
    """One node, with an API server and a runtime that survive kubelet restarts."""

    has_sync_queue = False  # like a real node

    def __init__(self, data_dir: Path, config: KubeletConfig | None = None):
        self.config = config or KubeletConfig()
        self.data_dir = data_dir
        self.clock = VirtualClock(asyncio.get_running_loop())
        self.api = RecordingApiServer(self.clock)
        self.driver = PersistentDriver(0.05, self.clock)
        self.pod_cidr = "10.0.0.0/24"  # for the next Node that registers
        self.failures: list[BaseException] = []
        self.worker_faults = 0  # the number of worker errors that the test expects
        self.node: NodeKubelet | None = None
        self._tasks: set[asyncio.Task[Any]] = set()
        self._life = 0
        self._controller = asyncio.ensure_future(self._give_pod_cidrs())
        asyncio.get_running_loop().set_exception_handler(
            LoopExceptionHandler(self.failures.append, structlog.get_logger())
        )

    async def start(self) -> None:
        """Start a kubelet, as the actor does."""
        shared = self.shared()
        node = self.node = NodeKubelet("w1", self.driver, simulated_machine(110, {}, "192.0.2.1"), shared)
        shared.pods.on_change(lambda key, old, new: node.pod_changed(key, old, new))
        shared.nodes.on_change(lambda key, old, new: node.node_changed())
        shared.spawn(shared.pods.run(), "pods")
        shared.spawn(shared.nodes.run(), "nodes")
        await node.start()
        shared.spawn(self._first_look(node, shared.pods), "first look")

    def shared(self) -> SharedDependencies:
        """Return the shared dependencies for one kubelet process."""
        api = self.api.client
        log, spawn = structlog.get_logger(), functools.partial(self._spawn, self._life)
        pods, nodes = (
            Informer(api.source(name), name=name, log=log, clock=self.clock, in_slices=True)
            for name in ("pods", "nodes")
        )
        pods.add_index(BY_NODE_INDEX, node_name_index_keys)
        slots = WriteSlots(8)
        return SharedDependencies(
            cluster=ClusterConfig(nodes={}),
            config=NodeConfig(roles=["kubelet"], runtime="simulated", kubelet=self.config),
            data_dir=self.data_dir, owner="test", api=api, broadcaster=EventBroadcaster(api, self.clock),
            status_writes=slots, heartbeats=asyncio.Semaphore(8), nodes=nodes, pods=pods, services=None,
            spawn=spawn, clock=self.clock, log=log, sync_queue=SyncQueue(slots, spawn) if self.has_sync_queue else None,
        )  # fmt: skip

    async def kill(self) -> None:
        """Stop the kubelet abruptly, as a crash would."""
        self._collect_faults()
        self.node = None
        self._life += 1
        for task in list(self._tasks):
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    def _collect_faults(self) -> None:
        if self.node is not None and (faults := self.node.inspect()["worker_faults"]) != self.worker_faults:
            self.failures.append(AssertionError(f"a pod could not be dealt with {faults} times"))

    async def stop(self) -> None:
        await self.kill()
        self._controller.cancel()
        await self.driver.close()

    async def settle(self) -> None:
        """Wait until the node is ready for pods."""
        await self.until(self.has_node_status)

    def has_node_status(self) -> bool:
        return "conditions" in self.api.objects["nodes"].get("w1", {}).get("status", {})

    def create(
        self, *containers: dict[str, Any], name: str = "p", rules: dict[str, str] | None = None, **spec: Any
    ) -> None:
        made = pod(*containers, **spec)
        made["metadata"] = {"name": name, "namespace": "default"}
        if rules:
            made["metadata"]["annotations"] = {RULE + key: value for key, value in rules.items()}
        self.api.put("pods", made)

    def add_priority_class(self, name: str, value: int) -> None:
        self.api.put("priorityclasses.scheduling.k8s.io", {"metadata": {"name": name}, "value": value})

    def status(self, name: str = "p") -> dict[str, Any]:
        return (self.api.pod(name) or {}).get("status") or {}

    def ready(self, name: str = "p") -> bool:
        conditions = {item["type"]: item["status"] for item in self.status(name).get("conditions") or ()}
        return conditions.get("Ready") == "True"

    def only(self, name: str = "p") -> dict[str, Any]:
        return self.status(name)["containerStatuses"][0]

    async def until(self, condition: Callable[[], Any], limit_s: float = 60.0) -> float:
        """Wait in virtual time; return how long it took."""
        begin = self.clock.monotonic()
        try:
            await until(condition, limit_s=limit_s, interval_s=0.01)
        except TimeoutError as error:
            error.add_note(f"Pods: {self.api.objects.get('pods')}")
            raise
        return self.clock.monotonic() - begin

    def _spawn(self, life: int, work: Coroutine[Any, Any, Any], name: str) -> asyncio.Task[Any]:
        """Run a task for the current kubelet. Tasks that timers of a killed kubelet request never start."""
        task = asyncio.get_running_loop().create_task(work, name=name)
        if life != self._life:
            task.cancel()
        self._tasks.add(task)
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() is not None:
            self.failures.append(task.exception())

    async def _first_look(self, node: NodeKubelet, pods: Informer) -> None:
        await pods.synced()
        node.pods.sync_all()

    async def _give_pod_cidrs(self) -> None:
        changes: asyncio.Queue[Change] = asyncio.Queue()
        self.api.feed.observe(lambda change: change.key.startswith("/registry/nodes/") and changes.put_nowait(change))
        while True:
            change = await changes.get()
            if change.old is None:
                self.api.edit("nodes", change.new["metadata"]["name"], {"spec": {"podCIDR": self.pod_cidr}})


def kill_sandbox(world: World) -> None:
    ((sandbox_id, status),) = world.driver._sandboxes.items()
    world.driver._sandboxes[sandbox_id] = replace(status, sandbox=replace(status.sandbox, ready=False))
    world.driver._emit_event(EventKind.EXITED, sandbox_id)


def scenario(
    tmp_path: Path,
    play: Callable[[World], Coroutine[Any, Any, None]],
    started: bool = True,
    manifests: bool = False,
    **config: Any,
) -> None:
    if manifests:
        config["pod_manifests"] = str(tmp_path / "manifests")

    @contextlib.asynccontextmanager
    async def world() -> AsyncIterator[World]:
        made = World(tmp_path, KubeletConfig(**config))
        try:
            if started:
                await made.start()
                await made.settle()
            yield made
        finally:
            await made.stop()
        assert made.failures == []

    async def main() -> None:
        async with world() as made:
            await play(made)

    run(main())
