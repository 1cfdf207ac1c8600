"""Sends HTTP traffic during a recording, and writes each request and the life of each Pod to the timeline."""

import asyncio
import contextlib
import math
import sys
import time
from collections.abc import Callable, Sequence

import msgspec
from msgspec.structs import replace

from kubus.api import selectors
from kubus.api.meta import Object, key_of
from kubus.api.objects import ingress
from kubus.bus import BusError
from kubus.chaos.faults import Disrupt, InvalidFaultsError, PodSelection
from kubus.chaos.faults.pod_injector import PodInjector
from kubus.chaos.faults.processes import NoEffectError, running
from kubus.chaos.recording.observer import NotSteady, Observer
from kubus.chaos.recording.timeline import TimelineRecorder
from kubus.chaos.web import application, generator, reach
from kubus.chaos.web.account import why_unsteady
from kubus.chaos.web.destination import Destination, resolve_url
from kubus.chaos.web.disruptions import Disruptor
from kubus.chaos.web.pod_lives import PodFollower, RemoteClock
from kubus.chaos.web.records import UNSENT, HttpRequest, TrafficRecord
from kubus.chaos.web.traffic import Traffic, redact
from kubus.chaos.workload.members import check_members
from kubus.diagnosis.model import subject_of
from kubus.verdict import last_lines

POLL_INTERVAL_S = 0.05
WINDOW_S = 1.0  # of the traffic that is checked before the first step, and after the last
STEADY_TIMEOUT_S = 15.0  # for a service that was just deployed, and has no readiness probe
SILENCE_TIMEOUT_S = 60.0  # for a line from the generator, including its start on a busy machine
MAX_BATCH_BYTES = 2**26  # more than the requests that can be open at once


class GeneratorProcess:
    """`command` runs Python where the cluster's Services can be reached."""

    def __init__(self, command: Sequence[str] = (sys.executable,)) -> None:
        self._command, self._clock = command, RemoteClock()
        self._requests: list[HttpRequest] = []
        self.complete_s = -math.inf  # all requests that began before this monotonic time have ended
        self.error = ""

    async def run(self, job: generator.Job) -> None:
        """Collect requests until canceled, or until `error` says why there are no more."""
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            *self._command, "-P", "-m", generator.__name__,
            stdin=pipe, stdout=pipe, stderr=pipe, limit=MAX_BATCH_BYTES, start_new_session=True,
        )  # fmt: skip
        assert process.stdin and process.stdout and process.stderr
        self.pid, errors = process.pid, asyncio.ensure_future(process.stderr.read())
        self._input = process.stdin
        try:
            process.stdin.write(msgspec.json.encode(job) + b"\n")
            while True:
                async with asyncio.timeout(SILENCE_TIMEOUT_S):
                    batch = msgspec.json.decode(await process.stdout.readuntil(), type=generator.Batch)
                self._clock.observe(batch.now_s)
                self._requests += batch.requests
                self.complete_s = self._clock.since(0.0, batch.complete_s)
        except asyncio.IncompleteReadError, msgspec.DecodeError:
            output = last_lines((await errors).decode(errors="replace"), 1)
            ending = f"the traffic generator exited with status {await process.wait()}"
            self.error = f"{ending}: {output}" if output else ending
        except TimeoutError:
            self.error = f"the traffic generator was silent for {SILENCE_TIMEOUT_S:g} s"
        finally:
            process.stdin.close()  # a signal does not reach it through `docker exec`
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await asyncio.gather(process.wait(), errors, return_exceptions=True)

    async def pause(self) -> None:
        """Send no further request, and wait for the open ones. The generator must have reported before."""
        self._input.write(generator.PAUSE)
        await self.sample(generator.TICK_S)

    def resume(self) -> None:
        self._input.write(generator.RESUME)

    def requests_since(self, began_s: float) -> list[HttpRequest]:
        """Return the requests that have ended after a monotonic time, with times from then."""
        since = self._clock.since
        shifted = (
            replace(each, start_s=since(began_s, each.start_s), end_s=since(began_s, each.end_s))
            for each in self._requests
        )
        return sorted((each for each in shifted if each.end_s >= 0), key=lambda each: each.start_s)

    async def sample(self, duration_s: float) -> list[HttpRequest]:
        """Return the requests that begin in the next seconds, when all of them have ended."""
        await _poll(lambda: self.error or self.complete_s > -math.inf)
        began_s = time.monotonic()
        await _poll(lambda: self.error or self.complete_s > began_s + duration_s)
        return [each for each in self.requests_since(began_s) if 0 <= each.start_s <= duration_s]


class TrafficObserver(Observer):
    def __init__(
        self,
        traffic: Traffic,
        pods: PodSelection,
        kubelets: PodInjector,
        python: Sequence[str],
        recorder: TimelineRecorder,
    ) -> None:
        self._traffic, self._selection, self._api, self._recorder = traffic, pods, kubelets.api, recorder
        self._record = recorder.timeline.traffic = TrafficRecord(redact(traffic), pods.namespaces[0], pods.labels)
        self._pods, self._generator = PodFollower(kubelets, pods.namespaces[0], pods.labels), GeneratorProcess(python)
        self._tasks = contextlib.AsyncExitStack()

    async def prepare(self) -> None:
        workload = await application.find_workload(self._api, self._record.namespace, self._record.selector)
        await check_members(self._api, self._selection)
        destination = await self._resolve(workload)
        self._recorder.report_progress(f"for {self._traffic.url} to answer")
        await self._pods.find_nodes()
        await self._tasks.enter_async_context(running(self._pods.run()))
        if not await _poll(lambda: not self._pods.why_unobserved(), STEADY_TIMEOUT_S):
            raise NotSteady(self._pods.why_unobserved())
        job = generator.Job(self._traffic, destination.address, destination.port)
        await self._tasks.enter_async_context(running(self._generator.run(job)))
        deadline_s = time.monotonic() + STEADY_TIMEOUT_S
        while problem := await self._take_baseline(subject_of(workload)):
            if self._generator.error or time.monotonic() > deadline_s:
                raise NotSteady(problem)
        if not await self._reaches_pods():
            self._record.problem = (
                f"nothing shows that the requests to {self._traffic.url} reach {subject_of(workload)}; "
                "check the URL, and stop the other clients of these Pods or raise the rate"
            )
        budget = await application.find_budget(self._api, workload)
        self._record.settings = application.read_settings(workload, destination.target_port, budget)

    async def _resolve(self, workload: Object) -> Destination:
        url, namespace = self._traffic.url, self._record.namespace
        services, ingresses = await self._api.list("services"), await self._api.list(ingress.RESOURCE, namespace)
        host = next((value for name, value in self._traffic.headers.items() if name.lower() == "host"), "")
        destination = resolve_url(url, namespace, services["items"], ingresses["items"], host)
        service = destination.backend
        if application.selects(service, workload):
            self._record.is_direct = destination.address == service["spec"].get("clusterIP")
            return destination
        # The endpoints of a Service without Pods could be outside of the cluster.
        selector = selectors.format_selector(service["spec"].get("selector"))
        pods = await self._api.list("pods", service["metadata"]["namespace"], label_selector=selector)
        if not (selector and pods["items"]):
            raise InvalidFaultsError(
                f"{url} leads to Service {key_of(service)}, "
                f"which does not select the Pods of {subject_of(workload)}, or those of a frontend"
            )
        self._record.is_direct, self._record.frontend = False, key_of(service)
        return destination._replace(target_port=application.find_target_port(services["items"], workload))

    async def _reaches_pods(self) -> bool:
        """Return whether the generator's own requests are seen to reach the Pods."""
        if self._pods.addresses() & {each.peer for each in self._generator.requests_since(0.0) if not each.error}:
            return True
        self._recorder.report_progress("for evidence that the requests reach the Pods")
        await self._generator.pause()
        rounds: list[reach.Round] = []
        is_shown = False
        while not is_shown and len(rounds) < reach.MAX_ROUNDS:
            rounds.append(reach.Round(await self._measure(is_sending=False), await self._measure(is_sending=True)))
            is_shown = reach.shows_reach(rounds)
        self._generator.resume()
        await self._generator.sample(WINDOW_S)  # the first step must meet kept-alive connections and open requests
        return is_shown

    async def _measure(self, *, is_sending: bool) -> reach.Window:
        """Count requests and segments for a while. The generator is paused before and afterwards."""
        await self._pods.refresh()
        began_s, segments = time.monotonic(), self._pods.received_segments()
        if is_sending:
            self._generator.resume()
        await asyncio.sleep(max(WINDOW_S, reach.MIN_REQUESTS / self._traffic.rate, self._record.usual_s))
        await self._generator.pause()
        await self._pods.refresh()
        duration_s = time.monotonic() - began_s
        answered = sum(not each.error for each in self._generator.requests_since(began_s))
        return reach.Window(answered / duration_s, (self._pods.received_segments() - segments) / duration_s)

    async def _take_baseline(self, subject: str) -> str:
        """Return why the service is not fit for a test, or ""."""
        await self._pods.refresh()
        segments = self._pods.received_segments()
        sent = [each for each in await self._generator.sample(WINDOW_S) if each.error != UNSENT]
        await self._pods.refresh()
        if problem := self._generator.error or why_unsteady(self._traffic, sent):
            return problem
        if self._pods.received_segments() - segments < len(sent):  # each request takes several
            return f"{self._traffic.url} is answered without reaching {subject}, for example by a redirect or a cache"
        self._record.usual_s = round(max(each.end_s - each.start_s for each in sent if not each.error), 3)
        return ""

    async def run(self) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            assert self._record.settings is not None
            self._record.requests = self._generator.requests_since(self._recorder.began_s)
            self._record.pods = self._pods.lives(self._record.settings.port, self._recorder.began_s)
            self._record.problem = self._generator.error or self._record.problem

    async def settle(self) -> None:
        """Kept-alive connections lead to an old Pod until it exits."""
        assert self._record.settings is not None
        if self._pods.terminating_pods():
            self._recorder.report_progress("for the old Pods to exit")
        limit_s = self._record.settings.grace_s + self._recorder.timeline.recovery_timeout_s
        if not await _poll(lambda: not self._pods.terminating_pods(), limit_s):
            self._record.problem = f"{', '.join(self._pods.terminating_pods())} did not exit within {limit_s:g} s"
        self._record.settled_s = self._recorder.elapsed_s()
        await self._generator.sample(WINDOW_S)
        await self._pods.refresh()

    async def close(self) -> None:
        await self._tasks.aclose()


class ActionLag(Observer):
    """Holds the endpoint lag of the user's actions for the whole test, because a rollout can outlast its command."""

    def __init__(self, disruptor: Disruptor, pods: PodSelection, recorder: TimelineRecorder) -> None:
        self._disruptor, self._pods, self._timeline = disruptor, pods, recorder.timeline
        self._held = contextlib.AsyncExitStack()

    async def prepare(self) -> None:
        if lag_s := max((step.lag_s for step in self._timeline.steps if not step.disruption), default=0.0):
            try:
                await self._held.enter_async_context(self._disruptor.holding(self._pods, Disrupt("lag", lag_s)))
            except NoEffectError as error:
                raise NotSteady(str(error)) from None

    async def close(self) -> None:
        try:
            await self._held.aclose()
        except (NoEffectError, BusError) as error:
            assert self._timeline.traffic is not None
            self._timeline.traffic.problem = self._timeline.traffic.problem or f"the endpoint lag: {error}"

    async def settle(self) -> None:
        """End the lag before the final checks, which can keep it from being renewed."""
        await self.close()


async def _poll(condition: Callable[[], object], timeout_s: float = math.inf) -> bool:
    deadline_s = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline_s:
            return False
        await asyncio.sleep(POLL_INTERVAL_S)
    return True
