"""Controllers of one process over late caches, one step at a time, everything from one seed.

A step is: a cache learns of one change (or of all at once, as after a relist), a controller works on one key, a
kubelet moves one Pod on, or, when there is nothing else to do, the clock jumps to the next timer. A crash throws the
controllers and their caches away; new ones list the world afresh. The API server, the controllers, their executor and
their expectations are real; only the queue (whose timers are the simulation's) and the caches' sources are not.
"""

import asyncio
import random
import selectors
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import structlog
from prometheus_client import CollectorRegistry

from kubus.actors.controller_manager.control_loop.caches import SharedInformers
from kubus.actors.controller_manager.control_loop.controller import Controller, ControllerContext
from kubus.actors.controller_manager.control_loop.metrics import ControllerMetrics
from kubus.actors.controller_manager.control_loop.triggers import Triggers
from kubus.api.config import ClusterConfig, PoolConfig
from kubus.api.machine.port_claims import PortClaims
from kubus.api.meta import rfc3339
from kubus.api.objects.node_pools import SUPERVISOR
from kubus.runtime.clock import ManualClock
from kubus.runtime.informer import Informer
from kubus.runtime.workqueue import RetryLimiter
from tests.actors.controller_manager.api_server import Crash, Faults, FaultyApiServer

Object = dict[str, Any]

KUBELET_PACE = 0.1  # chance that a Pod moves while controllers have something to do


class Selector(selectors.DefaultSelector):
    """A selector that polls the kernel only when nothing is runnable, because a simulation has no external input."""

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        return [] if timeout == 0 else super().select(timeout)


def _run_alone(steps: Coroutine[Any, Any, None]) -> None:
    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(Selector())) as runner:
        runner.run(steps)


class SimulatedInformer(Informer):
    """A real informer cache whose events the simulation delivers."""

    def __init__(self, world: FaultyApiServer, resource: str):
        super().__init__(None, name=resource, log=structlog.get_logger())  # type: ignore[arg-type]
        self.world = world
        self.resource = resource.partition("/")[0]
        self.seen = 0

    def relist(self) -> None:
        objects = self.world.objects[self.resource]
        for key in [key for key in self.keys() if key not in objects]:
            self._update_cache(key, None)
        for key, found in objects.items():
            self._update_cache(key, found)
        self.seen = len(self.world.log[self.resource])
        self._synced.set()

    @property
    def behind(self) -> int:
        return len(self.world.log[self.resource]) - self.seen

    def learn(self) -> None:
        key, found = self.world.log[self.resource][self.seen]
        self.seen += 1
        self._update_cache(key, found)


class SimulatedCaches(SharedInformers):
    def __init__(self, world: FaultyApiServer):
        super().__init__(None, None, world.clock)  # type: ignore[arg-type]
        self.world = world
        self.found: dict[str, SimulatedInformer] = {}

    def informer(self, resource, *, field_selector: str = "", metadata_only: bool = False) -> Informer:
        resource = str(resource)
        if resource not in self.found:
            self.found[resource] = SimulatedInformer(self.world, resource)
            if metadata_only:
                self.found[resource].relist()
        return self.found[resource]


class SimulatedQueue:
    """The work queue's promises, on the simulation's clock."""

    def __init__(self, clock: ManualClock):
        self.clock = clock
        self.ready: list[str] = []
        self.timers: dict[str, float] = {}
        self.limiter = RetryLimiter()

    def is_waiting(self, key: str) -> bool:
        return key in self.ready

    def add(self, key: str) -> None:
        if key not in self.ready:
            self.ready.append(key)

    def add_after(self, key: str, delay_s: float, pace: object = None) -> None:
        due = self.clock.monotonic() + delay_s
        self.timers[key] = min(due, self.timers.get(key, due))

    def cancel_delays(self, key: str) -> None:
        self.timers.pop(key, None)

    def add_rate_limited(self, key: str) -> None:
        self.add_after(key, self.limiter.delay_s(key))

    def keep_causes(self, key: str) -> None:
        """Do nothing, because this queue is not traced."""

    def forget(self, key: str) -> None:
        self.limiter.forget(key)

    def fire(self) -> None:
        for key in [key for key, due in self.timers.items() if due <= self.clock.monotonic()]:
            del self.timers[key]
            self.add(key)

    def __len__(self) -> int:
        return len(self.ready)


class Recorded:
    """The recorded Events."""

    def __init__(self) -> None:
        self.events: list[tuple[str, str, str]] = []

    def event(self, obj: Object, kind: str, reason: str, message: str) -> None:
        self.events.append((obj["metadata"]["name"], reason, message))


class SimulatedMachines:
    """A fake machine provisioner with its kubelets. A Node that has a machine is Ready."""

    def __init__(self, world: FaultyApiServer) -> None:
        self._world = world
        self.running: set[str] = set()

    async def create(self, node: str, name: str, pool: PoolConfig) -> str:
        self._world.faults.before()
        is_new = node not in self.running  # a repeated request does not repair a node
        self.running.add(node)
        ready = {"type": "Ready", "status": "True"}
        if is_new and node in self._world.objects["nodes"]:
            self._world.edit("nodes", node, {"status": {"conditions": [ready]}}, "status")
        self._world.faults.after()
        return SUPERVISOR

    async def remove(self, node: str, made_by: str, pool: PoolConfig | None) -> None:
        self._world.faults.before()
        self.running.discard(node)
        self._world.faults.after()


class Simulation:
    config = ClusterConfig(nodes={})

    def __init__(self, seed: int, controllers: list[type[Controller]], **faults: float):
        self.seed = seed
        self.rng = random.Random(seed)
        self.clock = ManualClock()
        self.world = FaultyApiServer(self.clock, Faults(self.rng, **faults), seed)
        self.machines = SimulatedMachines(self.world)
        self.kubelets: Any = None  # for a test whose controllers send requests to kubelets
        self.classes = controllers
        self.data_dir = Path("/nonexistent")
        self.recorder = Recorded()
        self.crashes = 0
        self.check: Callable[[], None] = lambda: None
        self.fates: dict[str, str] = {}  # image -> "never ready"
        self.port_claims: PortClaims | None = None

    def start(self) -> None:
        """Begin a term, as after a crash."""
        self.caches = SimulatedCaches(self.world)
        self.context = ControllerContext(
            api=self.world.client,
            caches=self.caches,
            clock=self.clock,
            log=structlog.get_logger(),
            fence=lambda: None,
            recorder_of=lambda component: self.recorder,
            config=self.config,
            data_dir=self.data_dir,
            kubelets=self.kubelets,
            metrics=ControllerMetrics(CollectorRegistry()),
            rng=self.rng,
            machines=self.machines,  # type: ignore[arg-type]
            port_claims=self.port_claims,
        )
        self.controllers = [controller(self.context) for controller in self.classes]
        for controller in self.controllers:
            controller.queue = SimulatedQueue(self.clock)  # type: ignore[assignment]
            controller.triggers = Triggers(controller.name, controller.queue)
        for informer in list(self.caches.found.values()):
            informer.relist()

    async def begin(self) -> None:
        self.start()
        for controller in self.controllers:
            await controller.on_caches_synced()

    def run(self, limit: int = 20_000) -> None:
        """Step until nothing is left to do. A failure names the seed and the step."""
        _run_alone(self._run(limit))

    def run_some(self, steps: int) -> None:
        """Step that often, and stop in the middle of whatever is going on."""
        _run_alone(self._run(self.rng.randrange(steps), unfinished=True))

    def run_long(self, steps: int) -> None:
        """Step exactly so often, for loops that look again for ever."""
        _run_alone(self._run(steps, unfinished=True))

    async def _run(self, limit: int, unfinished: bool = False) -> None:
        await self.begin()
        for step in range(limit):
            try:
                moved = await self._step()
                self.check()
            except Crash:
                self.crashes += 1
                await self.begin()
                continue
            except AssertionError as error:
                raise AssertionError(f"seed {self.seed}, step {step}: {error}") from error
            if not moved:
                return
        if unfinished:
            return
        raise AssertionError(f"seed {self.seed}: not converged after {limit} steps; queues {self._queues()}")

    def _queues(self) -> dict[str, Any]:
        return {found.name: (found.queue.ready, found.queue.timers) for found in self.controllers}  # type: ignore[attr-defined]

    async def _step(self) -> bool:
        choices: list[Callable[[], Any]] = []
        for informer in self.caches.found.values():
            if informer.behind:
                choices += [informer.learn] * 2
                if self.rng.random() < 0.05:
                    choices.append(informer.relist)
        for controller in self.controllers:
            choices += [lambda c=controller, k=key: self._work(c, k) for key in controller.queue.ready]  # type: ignore
        moves = [lambda p=pod: self.move(p) for pod in self.world.all("pods") if self._may_move(pod)]
        if moves and (not choices or self.rng.random() < KUBELET_PACE):
            choices = moves
        if not choices:
            return self._jump()
        result = self.rng.choice(choices)()
        if result is not None:
            await result
        return True

    async def _work(self, controller: Controller, key: str) -> None:
        controller.queue.ready.remove(key)  # type: ignore[attr-defined]
        await controller._reconcile(key)

    def _jump(self) -> bool:
        """Nothing happens until the next timer."""
        timers = [due for found in self.controllers for due in found.queue.timers.values()]  # type: ignore[attr-defined]
        if not timers:
            return False
        self.clock.advance(max(min(timers) - self.clock.monotonic(), 0.0))
        for controller in self.controllers:
            controller.queue.fire()  # type: ignore[attr-defined]
        return True

    # Scheduler and kubelet.

    def _may_move(self, pod: Object) -> bool:
        if "deletionTimestamp" in pod["metadata"] or not pod["spec"].get("nodeName"):
            return True
        has_started = any(entry["type"] == "Ready" for entry in pod["status"].get("conditions", ()))
        return not has_started and self.fates.get(pod["spec"]["containers"][0]["image"]) != "never ready"

    def move(self, pod: Object) -> None:
        key = f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"
        if "deletionTimestamp" in pod["metadata"]:
            if not pod["metadata"].get("finalizers"):
                self.world.remove("pods", pod, graceful=False)
        elif not pod["spec"].get("nodeName"):
            self.world.bind(key, f"w{self.rng.randrange(3)}")
        else:
            address = f"10.244.0.{self.world.writes % 250}"
            now = rfc3339(self.clock.wall())
            ready = {"type": "Ready", "status": "True", "lastTransitionTime": now}
            status = {"phase": "Running", "podIP": address, "startTime": now, "conditions": [ready]}
            self.world.edit("pods", key, {"status": status}, "status")
