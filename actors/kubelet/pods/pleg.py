"""The Pod lifecycle event generator (PLEG), which caches the container runtime's state.

The cache is updated on runtime events, after each kubelet action, and by a periodic relist. Responses can arrive out of
order, so each query takes a ticket (a sequence number), and a response never overwrites one with a later ticket. An
event can precede the status change that it announces, so the runtime is polled until its status matches.
"""

import asyncio
import itertools
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import aclosing, asynccontextmanager, contextmanager
from functools import partial
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, has_exited, is_running
from kubus.actors.kubelet.runtime.runtime import (
    OOM_KILLED,
    OWNER_ANNOTATION,
    Container,
    ContainerRuntimeError,
    ContainerState,
    ContainerStatus,
    EventKind,
    NotInRuntimeError,
    PodSandbox,
    RuntimeDriver,
    RuntimeEvent,
    RuntimeUnreachableError,
    SandboxStatus,
)
from kubus.backoff import ExponentialBackoff
from kubus.runtime.background import spawn
from kubus.runtime.histograms import Histogram

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

RELIST_PERIOD_S = 20.0  # catches missed events
INITIAL_RELIST_DELAY_S = 1.0  # short, because calls from a previous kubelet process may still be running
RECONNECT_DELAY_RANGE_S = (0.1, 5.0)  # initial and maximum reconnect delay
STATUS_POLL_DELAY_RANGE_S = (0.002, 1.0)  # initial and maximum polling delay while a status lags behind its event
STATUS_POLL_TIMEOUT_S = 60.0  # statuses can lag many seconds under load; after this, a relist catches up
MAX_CONCURRENT_QUERIES = 8  # concurrent status queries during a relist
NOT_IN_RUNTIME = PodRuntime()


class Pleg:
    def __init__(
        self,
        driver: RuntimeDriver,
        on_change: Callable[[str], None],
        complete: Callable[[ContainerStatus], ContainerStatus],
        owner: str,
        log: FilteringBoundLogger,
        *,
        can_miss_events: bool = True,
    ):
        """Create an empty cache. `on_change` is called with the Pod UID after each change.

        `complete` adds kubelet data to a status. Sandboxes and containers without the `owner` annotation are ignored.
        The periodic relist runs only if the runtime `can_miss_events`.
        """
        self._driver = driver
        self._owner = owner
        self._on_change = on_change
        self._complete = complete
        self._log = log
        self._can_miss_events = can_miss_events
        self._ticket = itertools.count(1)
        self._sandboxes: dict[str, SandboxStatus] = {}
        self._containers: dict[str, ContainerStatus] = {}
        self._cached_tickets: dict[str, int] = {}  # ID -> ticket of the cached response
        self._in_flight = 0  # the number of unanswered queries
        self._gone: dict[str, int] = {}  # ID -> ticket of its removal, while an older response can arrive
        self._pods: dict[str, tuple[str, ...]] = {}  # uid -> ids
        self._snapshot: tuple[str, PodRuntime] | None = None  # the last result of `pod`, which a sync reads often
        self._suppressed: Counter[str] = Counter()
        self._expected: set[str] = set()  # IDs that were created but not queried yet
        self._status_polls: dict[tuple[EventKind, str], asyncio.Task[None]] = {}
        self.relist_s, self.relist_interval_s = Histogram(), Histogram()
        self._relisted_s = 0.0  # event loop time of the last relist, or 0
        self.synced = asyncio.Event()  # set after the first relist
        self.reachable = False
        self.fault = "not connected to the container runtime yet"
        self.on_reachable: Callable[[], None] = lambda: None

    # -- reading

    def pod(self, uid: str) -> PodRuntime:
        ids = self._pods.get(uid)
        if ids is None:
            return NOT_IN_RUNTIME
        if self._snapshot is None or self._snapshot[0] != uid:
            sandboxes = [self._sandboxes[item] for item in ids if item in self._sandboxes]
            containers = [self._containers[item] for item in ids if item in self._containers]
            self._snapshot = uid, PodRuntime.from_statuses(sandboxes, containers)
        return self._snapshot[1]

    def uids(self) -> list[str]:
        return list(self._pods)

    def sandboxes(self) -> list[SandboxStatus]:
        return list(self._sandboxes.values())

    def containers(self) -> list[ContainerStatus]:
        return list(self._containers.values())

    # -- querying the runtime

    async def refresh_container(self, container_id: str) -> ContainerStatus | None:
        """Query and cache a container's status. Return None if the container does not exist."""
        with self._track_runtime_query() as ticket:
            try:
                status = await self._driver.container_status(container_id)
            except NotInRuntimeError:
                self._remove_from_cache(container_id, ticket)
                return None
            self._cache_container(self._complete(status), ticket)
        return status

    async def refresh_sandbox(self, sandbox_id: str) -> SandboxStatus | None:
        with self._track_runtime_query() as ticket:
            try:
                status = await self._driver.sandbox_status(sandbox_id)
            except NotInRuntimeError:
                self._remove_from_cache(sandbox_id, ticket)
                return None
            self._cache_sandbox(status, ticket)
        return status

    @contextmanager
    def _track_runtime_query(self) -> Iterator[int]:
        """Track a runtime query while its response is processed. Yields a sequence number that orders responses."""
        self._in_flight += 1
        try:
            yield next(self._ticket)
        finally:
            self._in_flight -= 1
            if not self._in_flight:
                self._gone.clear()

    def start_accepting_events_for(self, runtime_id: str) -> None:
        """Start handling events for a newly created sandbox or container. The caller must refresh it afterwards.

        Otherwise an exit event could be lost while a response with the state "running" is still in flight.
        """
        self._expected.add(runtime_id)

    def forget(self, runtime_id: str) -> None:
        """Drop a removed container, or a removed sandbox and its containers, from the cache."""
        ticket = next(self._ticket)
        inside = [key for key, item in self._containers.items() if item.container.sandbox_id == runtime_id]
        for key in (*inside, runtime_id):
            self._remove_from_cache(key, ticket)

    @asynccontextmanager
    async def stopping(self, runtime_id: str) -> AsyncIterator[None]:
        """Ignore the events of a sandbox or container while the caller stops it, and then refresh its status.

        If the shim has died, the status can lag behind both the stop and the ignored exit event. It is then polled.
        """
        self._suppressed[runtime_id] += 1
        try:
            yield
        finally:
            self._suppressed[runtime_id] -= 1
            if not self._suppressed[runtime_id]:
                del self._suppressed[runtime_id]
        if not await self._status_matches_event(event := RuntimeEvent(EventKind.EXITED, runtime_id)):
            self._start_status_poll(event)

    async def relist(self) -> None:
        """List all sandboxes and containers, and fetch the full status of those that changed."""
        begun_s = asyncio.get_running_loop().time()
        if self._relisted_s:
            self.relist_interval_s.observe(begun_s - self._relisted_s)
        self._relisted_s = begun_s
        ticket = next(self._ticket)
        state = await self._driver.list()
        listed_ids = {item.id for item in state.sandboxes} | {item.id for item in state.containers}
        for runtime_id in [key for key in (*self._sandboxes, *self._containers) if key not in listed_ids]:
            self._remove_from_cache(runtime_id, ticket)
        sandboxes = (item for item in state.sandboxes if item.annotations.get(OWNER_ANNOTATION) == self._owner)
        containers = (item for item in state.containers if item.annotations.get(OWNER_ANNOTATION) == self._owner)
        changed: list[Awaitable[SandboxStatus | ContainerStatus | None]] = [
            self.refresh_sandbox(item.id) for item in sandboxes if self._has_sandbox_changed(item)
        ]
        changed += [self.refresh_container(item.id) for item in containers if self._has_container_changed(item)]
        await _gather_bounded(changed)
        self.relist_s.observe(asyncio.get_running_loop().time() - begun_s)
        self.synced.set()

    # -- watching events

    async def run(self) -> None:
        """Watch the runtime until cancelled. If it is unreachable, report that and reconnect with backoff."""
        backoff = ExponentialBackoff(*RECONNECT_DELAY_RANGE_S)
        while True:
            try:
                async with aclosing(await self._driver.events()) as events:
                    await self.relist()
                    self._set_reachable(True, "")
                    backoff.reset()
                    await (self._watch_and_relist if self._can_miss_events else self._consume_events)(events)
            except ContainerRuntimeError as error:
                self._set_reachable(False, str(error))
            await asyncio.sleep(backoff.step())

    async def _watch_and_relist(self, events: AsyncIterator[RuntimeEvent]) -> None:
        """Process events and relist periodically until either task fails. Both tasks are stopped on exit."""
        both = [asyncio.ensure_future(self._relist_loop()), asyncio.ensure_future(self._consume_events(events))]
        try:
            done, _ = await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in both:
                task.cancel()
            await asyncio.wait(both)
        for task in done:
            task.result()
        raise RuntimeUnreachableError("the container runtime's event stream closed")

    async def _relist_loop(self) -> None:
        backoff = ExponentialBackoff(INITIAL_RELIST_DELAY_S, RELIST_PERIOD_S)
        while True:
            await asyncio.sleep(backoff.step())
            await self.relist()

    async def _consume_events(self, events: AsyncIterator[RuntimeEvent]) -> None:
        async for event in events:
            if event.id not in self._suppressed and not self._is_known(event):
                self._start_status_poll(event)

    def _start_status_poll(self, event: RuntimeEvent) -> None:
        if (event_key := (event.kind, event.id)) not in self._status_polls:
            task = self._status_polls[event_key] = spawn(self._poll_until_status_matches(event), f"event of {event.id}")
            task.add_done_callback(partial(self._on_status_poll_done, event_key))

    def _is_known(self, event: RuntimeEvent) -> bool:
        """Return whether the cache already shows the change, as it does after the kubelet's own actions."""
        container = self._containers.get(event.id)
        if event.kind is EventKind.REMOVED:
            return container is None and event.id not in self._sandboxes and event.id not in self._expected
        if event.kind is EventKind.EXITED:
            return has_exited(container)
        return event.kind is EventKind.STARTED and is_running(container)

    def _on_status_poll_done(self, event_key: tuple[EventKind, str], _: asyncio.Task[None]) -> None:
        del self._status_polls[event_key]

    async def _poll_until_status_matches(self, event: RuntimeEvent) -> None:
        """Poll the runtime until the status of the event's sandbox or container reflects the event."""
        backoff, waited_s = ExponentialBackoff(*STATUS_POLL_DELAY_RANGE_S), 0.0
        while True:
            try:
                matches = await self._status_matches_event(event)
            except ContainerRuntimeError as error:
                self._log.debug("could not process a runtime event", id=event.id, error=str(error))
                return  # the relist after the reconnect finds it
            if matches or waited_s > STATUS_POLL_TIMEOUT_S:
                return
            waited_s += backoff.delay_s
            await asyncio.sleep(backoff.step())

    async def _status_matches_event(self, event: RuntimeEvent) -> bool:
        if event.id in self._sandboxes:
            status = await self.refresh_sandbox(event.id)
            return status is None or not status.sandbox.ready or event.kind is not EventKind.EXITED
        if event.id not in self._containers and event.id not in self._expected:
            return True  # not ours
        if event.kind is EventKind.STARTED and event.id in self._expected:
            return True  # the caller that starts the container refreshes it
        container = await self.refresh_container(event.id)
        if event.kind is EventKind.STARTED:
            return container is None or container.container.state is not ContainerState.CREATED
        if event.kind is EventKind.OOM:  # an OOM event can follow the exit, and the status can lag further
            return container is None or container.reason == OOM_KILLED
        # A container that exits immediately is still reported as "created" and then "running" first.
        return container is None or event.kind is not EventKind.EXITED or has_exited(container)

    # -- updating the cache

    def _has_sandbox_changed(self, item: PodSandbox) -> bool:
        known = self._sandboxes.get(item.id)
        return known is None or known.sandbox.ready != item.ready

    def _has_container_changed(self, item: Container) -> bool:
        known = self._containers.get(item.id)
        return known is None or known.container.state is not item.state

    def _cache_sandbox(self, status: SandboxStatus, ticket: int) -> None:
        runtime_id = status.sandbox.id
        if self._is_outdated(runtime_id, ticket):
            return
        self._cached_tickets[runtime_id] = ticket
        before = self._sandboxes.get(runtime_id)
        self._sandboxes[runtime_id] = status
        if before != status:
            self._notify_pod_changed(status.sandbox.pod_uid, runtime_id)

    def _cache_container(self, status: ContainerStatus, ticket: int) -> None:
        runtime_id = status.container.id
        if self._is_outdated(runtime_id, ticket):
            return
        self._cached_tickets[runtime_id] = ticket
        self._expected.discard(runtime_id)
        before = self._containers.get(runtime_id)
        self._containers[runtime_id] = status
        if before != status:
            self._notify_pod_changed(status.container.pod_uid, runtime_id)

    def _is_outdated(self, runtime_id: str, ticket: int) -> bool:
        """Return whether a query's result (sequence number `ticket`) is older than the cached status of its object."""
        return max(self._cached_tickets.get(runtime_id, 0), self._gone.get(runtime_id, 0)) > ticket

    def _remove_from_cache(self, runtime_id: str, ticket: int) -> None:
        if self._is_outdated(runtime_id, ticket):
            return
        if self._in_flight:
            self._gone[runtime_id] = ticket
        self._expected.discard(runtime_id)
        sandbox, container = self._sandboxes.pop(runtime_id, None), self._containers.pop(runtime_id, None)
        self._cached_tickets.pop(runtime_id, None)
        uid = sandbox.sandbox.pod_uid if sandbox else container.container.pod_uid if container else ""
        if not uid:
            return
        if ids := tuple(item for item in self._pods.get(uid, ()) if item != runtime_id):
            self._pods[uid] = ids
        else:
            self._pods.pop(uid, None)
        self._snapshot = None
        self._on_change(uid)

    def _notify_pod_changed(self, uid: str, runtime_id: str) -> None:
        ids = self._pods.get(uid, ())
        if runtime_id not in ids:
            self._pods[uid] = (*ids, runtime_id)
        self._snapshot = None
        self._on_change(uid)

    def _set_reachable(self, reachable: bool, fault: str) -> None:
        has_changed = reachable != self.reachable
        self.reachable, self.fault = reachable, fault
        if has_changed:
            self._log.info("the container runtime is " + ("reachable" if reachable else "unreachable"), error=fault)
            self.on_reachable()


async def _gather_bounded(coroutines: Iterable[Awaitable[SandboxStatus | ContainerStatus | None]]) -> None:
    slots = asyncio.Semaphore(MAX_CONCURRENT_QUERIES)

    async def run_with_limit(coroutine: Awaitable[SandboxStatus | ContainerStatus | None]) -> None:
        async with slots:
            await coroutine

    for result in await asyncio.gather(*(run_with_limit(item) for item in coroutines), return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
