"""The base class of all controllers, with the work queue, workers and retry logic.

A subclass declares its watches and implements `compute_actions` for one key. Only one worker processes a key at a time.
A key waits until the caches reflect its own writes, and is requeued with backoff after a failure. `compute_actions`
sees consistent caches as long as it does not await between reads.

One malformed object must not stop all controllers. If `compute_actions` raises one of `DATA_ERRORS` or exceeds its CPU
limit, the object gets a Warning Event and the key is retried. Other unexpected exceptions terminate the process.

The work of a reconcile must not grow with a number in a spec, such as `replicas`. Work that grows with the number of
existing objects belongs in a call of `decide`.
"""

import asyncio
import math
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, overload

from kubus.actors.controller_manager.control_loop.accounts import account_of
from kubus.actors.controller_manager.control_loop.actions import Action, Batch, Failure, Wait
from kubus.actors.controller_manager.control_loop.caches import SharedInformers
from kubus.actors.controller_manager.control_loop.execute import ActionExecutor, ExecutionOutcome, Recorder, is_lasting
from kubus.actors.controller_manager.control_loop.expectations import Expectations
from kubus.actors.controller_manager.control_loop.metrics import ControllerMetrics
from kubus.actors.controller_manager.control_loop.slow_keys import SlowKeys
from kubus.actors.controller_manager.control_loop.triggers import Triggers, describe_change
from kubus.actors.controller_manager.control_loop.turns import Turns
from kubus.actors.controller_manager.endpoints.lag import EndpointLag
from kubus.actors.controller_manager.nodes.node_pools.machines import MachineProvisioner
from kubus.actors.controller_manager.volumes.local_volumes.kubelets import KubeletClient
from kubus.api.client import ApiClient
from kubus.api.client.election import NotLeader
from kubus.api.client.trigger import TriggerScope
from kubus.api.config import ClusterConfig
from kubus.api.errors import DATA_ERRORS, ApiError
from kubus.api.machine.port_claims import PortClaims
from kubus.bus import BusError
from kubus.runtime import environment, tracing
from kubus.runtime.clock import Clock
from kubus.runtime.cluster_time import Pace
from kubus.runtime.informer import Handler, Informer
from kubus.runtime.objects import Object, ReadOnlyObject, ResourceName
from kubus.runtime.process.cpu_limit import CpuLimit, CpuLimitExceededError, limit_cpu_per_step
from kubus.runtime.time_slice import SharedTimeSlice
from kubus.runtime.workqueue import MAX_DELAY_S, RetryLimiter, WorkQueue

# Keys that one controller processes concurrently. They overlap only while waiting for the API server.
DEFAULT_WORKER_COUNT = 8

# Maximum share of time that a controller spends on frequently changing keys. It avoids recounting a ReplicaSet for each
# of 1,000 starting Pods. Decisions faster than THROTTLE_THRESHOLD_S are not throttled.
MAX_RECONCILE_TIME_FRACTION = 0.1
THROTTLE_THRESHOLD_S = 0.002
MAX_THROTTLE_DELAY_S = 1.0
# A key that awaits only a few changes, as in a rolling update, has little to coalesce, and each delay holds up the next
# step. It pauses for the length of one decision per this many changes, and for at least one.
CHANGES_PER_PAUSE = 4

# A batch with more writes than this occupies a worker for a long time. At most half of the workers send such batches,
# so that a small workload does not wait until all large ones have scaled.
LARGE_BATCH_WRITES = 100
MAX_LARGE_BATCHES = DEFAULT_WORKER_COUNT // 2

# CPU time limit for a decision between two awaits, so that it does not block other keys or Lease renewal. A decision
# that exceeds it is retried in a thread (see `slow_keys`).
DECISION_CPU_LIMIT_S = 1.0
MAX_OBJECTS_ON_LOOP = 1500  # in a list argument of a decision; a Service takes about 20 us for each Pod

type ChangeToKeysMapper[ObjectT: ReadOnlyObject] = Callable[[str, ObjectT | None, ObjectT | None], Iterable[str]]


def _own_key[ObjectT: ReadOnlyObject](key: str, old: ObjectT | None, new: ObjectT | None) -> Iterable[str]:
    return (key,)


@dataclass(frozen=True, slots=True)
class ControllerContext:
    """The dependencies that every controller receives."""

    api: ApiClient  # acts as the controller manager; a controller uses it only for reads that its own role lacks
    caches: SharedInformers
    clock: Clock
    log: Any
    fence: Callable[[], None]
    recorder_of: Callable[[str], Recorder]  # takes a component name, such as "replicaset-controller"
    config: ClusterConfig
    data_dir: Path
    kubelets: KubeletClient
    metrics: ControllerMetrics
    rng: random.Random
    machines: MachineProvisioner
    endpoint_lag: EndpointLag = field(default_factory=EndpointLag)
    port_claims: PortClaims | None = None  # None if the cluster has no rules in a kernel


class Controller:
    """The base class of all controllers, which reconciles the keys in a work queue."""

    name = ""
    component = ""  # source component of Events; defaults to "<name>-controller"
    workers = DEFAULT_WORKER_COUNT
    max_retry_delay_s = MAX_DELAY_S  # limits the backoff of a key whose reconcile keeps failing
    # Whether to throttle keys that are slow to reconcile, which coalesces bursts of similar changes.
    throttles_slow_keys = False
    throttle_threshold_s = THROTTLE_THRESHOLD_S
    reconcile_time_fraction = MAX_RECONCILE_TIME_FRACTION
    # Whether a large batch may be left to a later reconcile. The other actions must be valid without it.
    defers_large_batches = False

    def __init__(self, context: ControllerContext):
        self.context = context
        account = account_of(self.name, context.config)
        self.api = context.api._as_service_account(account.name) if account else context.api
        self.clock = context.clock
        self.caches = context.caches
        self.recorder = context.recorder_of(self.component or f"{self.name}-controller")
        self.log = context.log.bind(controller=self.name)
        self.queue = WorkQueue(
            context.clock, RetryLimiter(limit_s=self.max_retry_delay_s), name=f"{self.name} controller"
        )
        self.triggers = Triggers(self.name, self.queue)
        self._is_replaying = False
        self.expectations = Expectations()
        self._informers: list[Informer[Any]] = []
        self._watched_informers: dict[str, Informer] = {}
        self._handlers: list[tuple[Informer, Handler]] = []
        self._handlers_after_sync: list[tuple[Informer, Handler]] = []
        self._failures: dict[str, Failure] = {}
        self._deleted: set[str] = set()  # keys whose object was deleted since their last reconcile began
        self.waits: dict[str, list[Wait]] = {}  # by key; the reconcile after a deletion removes the entry
        self._throttled: dict[str, asyncio.TimerHandle] = {}
        self._turns = Turns(MAX_LARGE_BATCHES, self._on_turn_granted)
        self._worker_count = self._waiting_workers = 0
        self._executor = ActionExecutor(
            self.api,
            self.recorder,
            context.fence,
            context.clock,
            self.log,
            self.expectations,
            self._watched_informers.keys(),
            self.get_cached_object,
            context.rng,
            account.unpatchable if account else (),
        )
        self._limit = CpuLimit(DECISION_CPU_LIMIT_S)
        self._time_slice = SharedTimeSlice()
        self.slow_keys = SlowKeys(DECISION_CPU_LIMIT_S)
        self.register_watches()
        self._replay_cached_objects(self._handlers)

    def register_watches(self) -> None:
        """Register the controller's informers by calling `watch` or `cache`."""
        raise NotImplementedError

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        """Return the actions for a key. `failure` is the error from the previous attempt, if any."""
        raise NotImplementedError

    async def decide[**P, T](self, key: str, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Call a pure function, in a thread if it gets a long list or the key has proved too slow for the event loop.

        The caches can change meanwhile. The function may look up single objects in them, but must not iterate.
        """
        if any(isinstance(arg, list) and len(arg) > MAX_OBJECTS_ON_LOOP for arg in args) and key not in self.slow_keys:
            self.slow_keys.add(key)
        if key in self.slow_keys:
            return await self.slow_keys.run_in_thread(key, partial(function, *args, **kwargs))
        return function(*args, **kwargs)

    def awaited_changes(self, key: str) -> float:
        """Return about how many objects must change before this key's next step. A low number shortens its throttle."""
        return math.inf

    def is_addon_work(self, key: str) -> bool:
        """Return whether Kubernetes leaves this key's writes to an add-on, so that the controller's role lacks them."""
        return False

    def object_of_key(self, key: str) -> ReadOnlyObject | None:
        """Return the object that gets the Event for a failed reconcile. By default, search the caches in order."""
        return next(filter(None, (informer.get(key) for informer in self._informers)), None)

    def cache[ObjectT: ReadOnlyObject = Object](
        self, resource: ResourceName[ObjectT] | str, *, field_selector: str = "", metadata_only: bool = False
    ) -> Informer[ObjectT]:
        """Return the shared informer for a resource whose changes do not trigger a reconcile."""
        informer = self.caches.informer(resource, field_selector=field_selector, metadata_only=metadata_only)
        if informer not in self._informers:
            self._informers.append(informer)
        return informer

    @overload
    def watch[ObjectT: ReadOnlyObject](
        self,
        resource: ResourceName[ObjectT],
        keys_of: ChangeToKeysMapper[ObjectT] = _own_key,
        *,
        field_selector: str = "",
        after_sync: bool = False,
    ) -> Informer[ObjectT]: ...
    @overload
    def watch(
        self,
        resource: str,
        keys_of: ChangeToKeysMapper[Object] = _own_key,
        *,
        field_selector: str = "",
        after_sync: bool = False,
    ) -> Informer: ...
    def watch(
        self,
        resource: ResourceName[Any] | str,
        keys_of: ChangeToKeysMapper[Any] = _own_key,
        *,
        field_selector: str = "",
        after_sync: bool = False,
    ) -> Informer[Any]:
        """Watch a resource. A change enqueues the keys from `keys_of(key, old, new)`, by default the object's key.

        With `after_sync`, `keys_of` is not called for the initial list, which shortens the start in a large cluster.
        Set it only if another watch or `on_caches_synced` enqueues those keys at the start.
        """
        resource = str(resource)
        informer = self.cache(resource, field_selector=field_selector)
        self._watched_informers[resource] = informer

        def on_object_changed(name: str, old: ReadOnlyObject | None, new: ReadOnlyObject | None) -> None:
            affected = keys_of(name, old, new)
            if not affected and not self.expectations.awaited_objects:  # true of most controllers for most Pods
                return
            ordered = sorted(affected) if isinstance(affected, set | frozenset) else affected  # for reproducible runs
            if keys := [*ordered, *sorted(self.expectations.observe(resource, name, new))]:
                if new is None:  # a key can also have a prefix, or be a UID
                    self._deleted.update(key for key in keys if key == name or self.object_of_key(key) is None)
                is_change = informer.has_synced and not self._is_replaying
                self.triggers.enqueue(keys, describe_change(resource, name, old, new) if is_change else None)

        informer.on_change(on_object_changed, after_sync=after_sync)
        self._handlers.append((informer, on_object_changed))
        if after_sync:
            self._handlers_after_sync.append((informer, on_object_changed))
        return informer

    def _replay_cached_objects(self, handlers: list[tuple[Informer, Handler]]) -> None:
        """Call the handlers for objects that were cached before this controller started."""
        self._is_replaying = True
        for informer, changed in handlers:
            informer.replay(changed)
        self._is_replaying = False

    def _on_turn_granted(self, key: str) -> None:
        with tracing.of_process().resume(None):  # the key that has released the turn is not a cause
            self.queue.add(key)

    def get_cached_object(self, resource: str, name: str) -> ReadOnlyObject | None:
        """Return the cached object of a watched resource, or None."""
        informer = self._watched_informers.get(resource)
        return informer.get(name) if informer is not None else None

    async def run(self) -> None:
        """Process keys until cancelled, then cancel all timers."""
        try:
            for informer in self._informers:
                await informer.synced()
            if tracing.of_process().is_on:  # after a failover, any listed object can be the cause of a reconcile
                self._replay_cached_objects(self._handlers_after_sync)
            await self.on_caches_synced()
            async with asyncio.TaskGroup() as group:
                self._add_worker(group)
        finally:
            self.queue.shut_down()
            for timer in self._throttled.values():
                timer.cancel()

    async def on_caches_synced(self) -> None:
        """Initialize the controller after the caches have synced and before the first key is processed."""

    def _add_worker(self, group: asyncio.TaskGroup) -> None:
        self._worker_count += 1
        group.create_task(self._run_worker(group), name=f"{self.name} {self._worker_count}")

    async def _run_worker(self, group: asyncio.TaskGroup) -> None:
        """Process keys from the queue. Start another worker, up to `workers`, when no idle worker is left."""
        while True:
            self._waiting_workers += 1
            key = await self.queue.get()
            self._waiting_workers -= 1
            if not self._waiting_workers and self._worker_count < self.workers:
                self._add_worker(group)
            pause_s = 0.0
            try:
                await self._time_slice.acquire()
                pause_s = await self._reconcile(key)
            finally:
                if pause_s:
                    self.queue.end_step(key)
                    loop = asyncio.get_running_loop()
                    self._throttled[key] = loop.call_later(pause_s, self._end_throttle, key)
                else:
                    self.queue.done(key)

    async def _reconcile(self, key: str) -> float:
        """Reconcile one work queue key, and return how many seconds must pass before it is reconciled again."""
        wait_s = self.expectations.remaining_wait_s(key, self.clock.monotonic())
        if wait_s > 0:
            self.queue.keep_causes(key)
            self.queue.add_after(key, wait_s, Pace.CLEANUP)  # almost always, the awaited event comes first
            return 0.0
        if key in self._deleted:  # its deadline could be a year away; this reconcile sets what is still needed
            self._deleted.remove(key)
            self.queue.cancel_delays(key)
        began, cpu_s, decided_s = self.clock.monotonic(), environment.cpu_time(), 0.0
        has_turn, is_deferred, trigger = self._turns.holds(key), False, self.triggers.take(key)
        try:
            actions = await limit_cpu_per_step(self._limit, self.compute_actions(key, self._failures.get(key)))
            decided_s = environment.cpu_time() - cpu_s  # CPU time, because elapsed time varies with machine load
            decided_s = max(decided_s, self.slow_keys.finish_decision(key))
            self._record_waits(key, actions)
            if self.defers_large_batches and any(map(_is_large_batch, actions)):
                has_turn = self._turns.request(key)
                is_deferred = not has_turn
            if is_deferred:
                self.queue.keep_causes(key)
                actions = [action for action in actions if not _is_large_batch(action)]
            with TriggerScope(trigger):
                outcome = await self._executor_for(key).run(key, actions)
        except NotLeader:
            self.queue.add_rate_limited(key)
            return 0.0
        except (ApiError, BusError) as error:  # a read in `compute_actions` failed
            self.log.info("API read failed during reconcile", key=key, error=str(error))
            if isinstance(error, ApiError) and is_lasting(error):
                self._emit_warning(key, "ReconcileFailed", error.message)
            outcome = ExecutionOutcome(retry=True)
        except CpuLimitExceededError as error:
            self.log.warning("reconcile interrupted", key=key, error=str(error), exc_info=error)
            self._emit_warning(key, "ReconcileTooSlow", str(error))
            self.slow_keys.add(key)
            outcome = ExecutionOutcome(retry=True)
        except DATA_ERRORS as error:
            self.log.error("reconcile failed", key=key, error=repr(error), exc_info=error)
            self._emit_warning(key, "ReconcileFailed", repr(error))
            outcome = ExecutionOutcome(retry=True)
        finally:
            if has_turn:
                self._turns.release(key)
        self._handle_reconcile_outcome(key, outcome, is_deferred)
        elapsed_s = self.clock.monotonic() - began
        self.context.metrics.record_reconcile(self.name, outcome.retry, elapsed_s)
        if not self.throttles_slow_keys:
            return 0.0
        fraction = max(self.reconcile_time_fraction, 1 / max(1, self.awaited_changes(key) / CHANGES_PER_PAUSE))
        delay_s = throttle_delay_s(decided_s, len(self._throttled), self.throttle_threshold_s, fraction)
        return max(delay_s - (elapsed_s - decided_s), 0.0)  # the time spent on writes counts as part of the delay

    def _executor_for(self, key: str) -> ActionExecutor:
        return replace(self._executor, api=self.context.api) if self.is_addon_work(key) else self._executor

    def _record_waits(self, key: str, actions: list[Action]) -> None:
        if waits := [action for action in actions if isinstance(action, Wait)]:
            self.waits[key] = waits
        else:
            self.waits.pop(key, None)

    def _emit_warning(self, key: str, reason: str, cause: str) -> None:
        if (obj := self.object_of_key(key)) is not None:
            message = f"The {self.name} controller could not reconcile this object and will retry: {cause}"
            self.recorder.event(obj, "Warning", reason, message)

    def _end_throttle(self, key: str) -> None:
        del self._throttled[key]
        self.queue.done(key)

    def _handle_reconcile_outcome(self, key: str, outcome: ExecutionOutcome, is_deferred: bool) -> None:
        """Record the outcome. A key whose batch was deferred keeps its last failure and its backoff."""
        if outcome.failure is not None:
            if outcome.unreported_error and key in self._failures:  # a single rejection can come from a stale cache
                self._emit_warning(key, "ReconcileFailed", outcome.unreported_error)
            self._failures[key] = outcome.failure
        elif not outcome.retry and not is_deferred:
            self._failures.pop(key, None)
        if outcome.retry:
            self.queue.add_rate_limited(key)
        elif not is_deferred:
            self.queue.forget(key)
        # A deadline can precede the retry. One that has passed must not defeat the backoff.
        if outcome.requeue_after_s is not None and (outcome.requeue_after_s > 0 or not outcome.retry):
            self.queue.add_after(key, outcome.requeue_after_s, outcome.requeue_pace)

    def inspect(self) -> dict[str, Any]:
        return {
            "waiting": len(self.queue),
            "working": self.queue.working,
            **({"paused": True} if self.queue.is_paused else {}),
            "awaited": len(self.expectations),
            "refused": len(self._failures),
        }


def _is_large_batch(action: Action) -> bool:
    return isinstance(action, Batch) and len(action.writes) > LARGE_BATCH_WRITES


def throttle_delay_s(
    took_s: float, others: int, threshold_s: float = THROTTLE_THRESHOLD_S, fraction: float = MAX_RECONCILE_TIME_FRACTION
) -> float:
    """Return how long to delay the next reconcile of a key, so that slow keys cannot monopolize the CPU.

    `took_s` is the duration of the key's last decision, and `others` is the number of other delayed keys.
    """
    if took_s <= threshold_s:
        return 0.0
    return min(took_s / fraction * (1 + others), MAX_THROTTLE_DELAY_S)
