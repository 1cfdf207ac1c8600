"""Graceful container termination: preStop hook, stop signal, grace period, then SIGKILL.

All preStop hooks of a Pod run concurrently, including those of sidecars. Sidecars receive their stop signal after the
regular containers have exited, and get at least `MIN_GRACE_S`. A shortened grace period (a second `kubectl delete` with
`--grace-period=1`) takes effect immediately.

Runtime failures raise `ContainerRuntimeError`. All operations are idempotent, so the Pod worker retries.

As in Kubernetes, the grace period is the Pod's, with these exceptions. A failed probe uses its own if it has one,
unless the container will not restart and no other container runs. A deletion uses the request's, but at least 1 s. A
`RestartAllContainers` rule has none.
"""

import asyncio
from collections.abc import Awaitable, Collection, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.events import RecordEvent
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, is_alive, is_running
from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.probes.checks import ProbeTarget
from kubus.actors.kubelet.probes.hooks import HTTP_FALLBACK_EVENT_REASON, HookError, run_hook
from kubus.actors.kubelet.reports.journal import PodJournal
from kubus.actors.kubelet.runtime.runtime import ContainerStatus, RuntimeDriver
from kubus.api.objects.pods import sidecars
from kubus.api.pod_reports import StepName
from kubus.runtime import cluster_time
from kubus.runtime.clock import Clock

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Container, LifecycleHandler, Pod

MIN_GRACE_S = 2.0  # the minimum time to exit, even if a hook or other containers used up the grace period


class GracePeriod:
    """A termination grace period, which can be shortened but not extended."""

    def __init__(self, seconds: float, clock: Clock):
        self._clock = clock
        self._deadline = clock.monotonic() + min(seconds, pods.MAX_GRACE_PERIOD_S)
        self._interruptions: list[asyncio.Timeout] = []

    @property
    def remaining_s(self) -> float:
        return max(0.0, self._deadline - self._clock.monotonic())

    def shorten(self, seconds: float) -> None:
        deadline = self._clock.monotonic() + seconds
        if deadline < self._deadline:
            self._deadline = deadline
            for interruption in self._interruptions:
                if not interruption.expired():
                    interruption.reschedule(0)

    async def run_unless_shortened(self, work: Awaitable[Any]) -> bool:
        """Await `work`. If the period is shortened meanwhile, cancel it and return False."""
        self._interruptions.append(interruption := asyncio.timeout(None))
        try:
            async with interruption:
                await work
        except TimeoutError:
            if not interruption.expired():
                raise
            return False
        finally:
            self._interruptions.remove(interruption)
        return True


class StopListener(Protocol):
    def on_signal(self, pod: Pod, container: str, signal: str, grace_s: float) -> None: ...

    def on_exit(self, pod: Pod, container: str) -> None: ...


class ContainerTerminator:
    def __init__(
        self,
        driver: RuntimeDriver,
        pleg: Pleg,
        record_event: RecordEvent,
        host_ips: Sequence[str],
        log: FilteringBoundLogger,
        journal: PodJournal,
    ):
        """Set up container termination. `host_ips` are the addresses for the preStop hooks of hostNetwork Pods."""
        self._driver, self._pleg, self._record_event = driver, pleg, record_event
        self._host_ips, self._log, self._journal = host_ips, log, journal
        self.listener: StopListener | None = None

    async def stop_pod(self, pod: Pod, runtime: PodRuntime, grace: GracePeriod) -> None:
        """Stop all containers and then all sandboxes of a Pod, without removing them or their files."""
        sidecar_names = dict.fromkeys(item["name"] for item in sidecars(pod["spec"]))
        ordinary = [item for item in runtime.running_containers() if item.container.name not in sidecar_names]
        stops = [asyncio.ensure_future(self.stop_container(pod, item, grace, "")) for item in ordinary]
        regular = {item["name"] for item in pods.containers(pod)}
        preceding = [stop for stop, item in zip(stops, ordinary, strict=True) if item.container.name in regular]
        for name in reversed(sidecar_names):
            alive = [item for item in runtime.instances(name) if is_alive(item)]
            if alive:  # the tasks in `preceding` already wait for all earlier containers
                preceding = [
                    asyncio.ensure_future(self.stop_container(pod, item, grace, "", preceding)) for item in alive
                ]
                stops += preceding
        await _wait_for_all(stops)
        # A sandbox that has died has the same state as a stopped one, but still holds its address, host ports and shim.
        for sandbox in runtime.sandboxes:
            async with self._pleg.stopping(sandbox.sandbox.id):
                await self._driver.stop_sandbox(sandbox.sandbox.id)

    async def stop_container(
        self,
        pod: Pod,
        status: ContainerStatus,
        grace: GracePeriod,
        message: str,
        preceding: Collection[asyncio.Task[None]] = (),
    ) -> None:
        """Stop one container after the tasks in `preceding` finish. `message` overrides the Killing Event's message."""
        name, container_id = status.container.name, status.container.id
        self._record_event(pod, "Normal", "Killing", message or f"Stopping container {name}", name)
        container = pods.find_container(pod, name)
        lifecycle = (container or {}).get("lifecycle") or {}
        hook, signal = lifecycle.get("preStop"), lifecycle.get("stopSignal") or ""
        if container is not None and hook and is_running(status) and grace.remaining_s > 0:
            with self._journal.step(pod, StepName.PRE_STOP, name):
                await self._run_pre_stop_hook(pod, status, container, hook, grace)
        await _wait_within_grace_period(preceding, grace)
        if self.listener is not None:
            self.listener.on_signal(pod, name, signal, max(grace.remaining_s, MIN_GRACE_S))
        async with self._pleg.stopping(container_id):
            with self._journal.step(pod, StepName.STOP, name):
                await self._stop_within_grace_period(container_id, grace, signal)
        if self.listener is not None:
            self.listener.on_exit(pod, name)

    async def _stop_within_grace_period(self, container_id: str, grace: GracePeriod, signal: str) -> None:
        """Stop a container, and repeat the runtime call whenever the grace period is shortened."""
        while True:
            left_s = max(grace.remaining_s, MIN_GRACE_S)
            if await grace.run_unless_shortened(self._driver.stop_container(container_id, left_s, signal)):
                return

    async def _run_pre_stop_hook(
        self,
        pod: Pod,
        status: ContainerStatus,
        container: Container,
        hook: LifecycleHandler,
        grace: GracePeriod,
    ) -> None:
        target = ProbeTarget(status.container.id, container, self._pod_ips(pod))
        running = asyncio.ensure_future(run_hook(self._driver, target, hook, grace.remaining_s))
        try:
            await grace.run_unless_shortened(asyncio.wait((running,)))
            if not running.done():  # the hook's own timeout is now too long
                await _wait_within_grace_period((running,), grace)
            if running.done() and (warning := running.result()):
                self._record_event(pod, "Warning", HTTP_FALLBACK_EVENT_REASON, warning)
        except HookError as error:
            self._record_event(pod, "Warning", "FailedPreStopHook", "PreStopHook failed", container["name"])
            self._log.warning("a preStop hook failed", pod=pods.key(pod), container=container["name"], error=str(error))
        finally:
            running.cancel()

    def _pod_ips(self, pod: Pod) -> Sequence[str]:
        sandbox = self._pleg.pod(pods.uid(pod)).ready_sandbox
        return pods.pod_ips_or_host_ips(pod, sandbox.ips if sandbox is not None else (), self._host_ips)


async def _wait_within_grace_period(tasks: Collection[asyncio.Task[Any]], grace: GracePeriod) -> None:
    """Wait until the tasks have finished, or the grace period ends. Raises their exceptions."""
    left = set(tasks)
    while left and grace.remaining_s > 0:
        try:
            async with cluster_time.timeout(grace.remaining_s):
                await grace.run_unless_shortened(asyncio.wait(left, return_when=asyncio.FIRST_COMPLETED))
        except TimeoutError:
            return  # rounding can leave a remainder that is too small for the clock
        for end in [item for item in left if item.done()]:
            end.result()
            left.discard(end)


async def _wait_for_all(stops: Iterable[Awaitable[None]]) -> None:
    """Wait for all tasks to finish, then raise the first exception, if any."""
    for result in await asyncio.gather(*stops, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
