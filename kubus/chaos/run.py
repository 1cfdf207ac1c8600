"""Coordinates a `kubus chaos` run: start the workload, inject faults, wait for recovery, and record a timeline.

Every fault is reverted and the run's namespace is deleted, even after an error or Ctrl-C. The run contacts only the
local supervisor, actors and API servers. It uses only the event loop's clock, so it can run in a deterministic
simulation.
"""

import asyncio
import fcntl
import os
from collections import defaultdict
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from typing import Any

import msgspec

from kubus.api.client import ApiClient
from kubus.api.meta import rfc3339
from kubus.bus import BusError, Client, Subscriber, ipc_endpoint
from kubus.bus.address import role_of
from kubus.chaos.faults import targets_of
from kubus.chaos.injector import UNDO_S, FaultInjector
from kubus.chaos.observations import ACTOR, LEFT, PROVED, STRUCK, TRYING, UNDONE, UNPROVED, Event, Outcome
from kubus.chaos.plan import FIRST_S, Step, Targets, check, draw
from kubus.chaos.probe import Probe, create_probe, watch
from kubus.chaos.processes import NoEffectError, Processes
from kubus.chaos.shrink import fewest, shifted_earlier
from kubus.chaos.site import Site, site_of
from kubus.chaos.steady_state import NotSteady, SteadyState
from kubus.chaos.timeline import Recorder, Timeline
from kubus.chaos.verdict import judge
from kubus.cluster.client.calling import NON_ACTOR_ROLE, NotRunning
from kubus.runtime.clock import Clock, SystemClock
from kubus.runtime.messages import FailpointsRequest
from kubus.runtime.supervisor import messages
from kubus.runtime.supervisor.datadir import lock_holder_pid
from kubus.runtime.system.command import CommandError

ANSWER_S = 5.0
FIRST_ANSWER_S = 30.0  # time allowed for the probe's first success, before any fault
POLL_S = 0.05
SUPERVISOR_POLL_S = 1.0  # interval for checking that the cluster is still running

Listen = Callable[[Site, Recorder], Coroutine[Any, Any, None]]


class ChaosOptions(msgspec.Struct, frozen=True):
    """The options of a run. `faults` lists fault kinds and failpoint names. `steps`, if set, are replayed instead."""

    seed: int
    duration_s: float
    faults: tuple[str, ...]
    probe: str = ""
    gap_s: float = 0.0
    steps: tuple[Step, ...] = ()
    shrink: bool = False  # reduce a failed run to the fewest faults that reproduce the failure


async def follow_actors(site: Site, recorder: Recorder) -> None:
    """Record the supervisor's lifecycle events until canceled."""
    subscriber = Subscriber(
        [ipc_endpoint(site.run_dir, messages.SUPERVISOR_NAME, "events")], [messages.LIFECYCLE_TOPIC]
    )
    try:
        async for hint in subscriber:
            if hint.body is not None:
                words = hint.body["name"], hint.body["what"], hint.body["detail"]
                recorder.note(ACTOR, " ".join(filter(None, words)))
    finally:
        subscriber.close()


async def run_chaos(
    client: Client, data_dir: Path, run_dir: Path, wanted: ChaosOptions, say: Callable[[Event], None]
) -> Timeline:
    """Run a chaos test against the cluster on `data_dir`, and return its timeline.

    Raises InvalidFaultsError, InvalidProbeError, NotSteady or BusError, and NotRunning if the cluster is stopped.
    """
    chaos = Chaos(client, site_of(data_dir, run_dir), SystemClock(), Processes(client, run_dir), follow_actors)
    work = asyncio.ensure_future(chaos.do(wanted, say))
    end = asyncio.ensure_future(_wait_until_stopped(data_dir))
    try:
        await asyncio.wait((work, end), return_when=asyncio.FIRST_COMPLETED)
        if not work.done():
            raise NotRunning("the cluster was stopped meanwhile")
        return await work
    finally:
        patience_s = UNDO_S if end.done() else None  # do not wait long to revert faults in a stopped cluster
        end.cancel()
        while not work.done():
            work.cancel()
            await asyncio.wait((work,), timeout=patience_s)


async def _wait_until_stopped(data_dir: Path) -> None:
    """Wait until no supervisor holds the data directory."""
    while True:
        if not lock_holder_pid(data_dir):
            return
        await asyncio.sleep(SUPERVISOR_POLL_S)


class Chaos:
    def __init__(self, client: Client, site: Site, clock: Clock, processes: Processes, listen: Listen) -> None:
        self._client = client
        self._site = site
        self._clock = clock
        self._processes = processes
        self._injector = FaultInjector(processes, site.networks, site.outside)
        self._listen = listen

    async def do(self, wanted: ChaosOptions, say: Callable[[Event], None]) -> Timeline:
        """Plan and run the faults, and shrink a failed run if requested."""
        found = await self.run(wanted, await self.plan(wanted), say)
        return await self.shrink(wanted, found, say) if wanted.shrink else found

    async def plan(self, wanted: ChaosOptions) -> list[Step]:
        """Return the steps generated from the seed, or the given steps. Raises InvalidFaultsError or BusError."""
        targets = await self._targets()
        if wanted.steps:
            check(wanted.steps, targets)
            return list(wanted.steps)
        return draw(wanted.seed, wanted.duration_s, wanted.faults, targets)

    async def run(self, wanted: ChaosOptions, steps: Sequence[Step], say: Callable[[Event], None]) -> Timeline:
        """Run the steps and return the timeline with its verdict. Raises InvalidProbeError, NotSteady or BusError."""
        if not self._site.apiservers:
            raise NotSteady("no API server runs on this machine; run the command on a control-plane machine")
        ask = create_probe(wanted.probe, self._site.addresses, self._site.environment) if wanted.probe else None
        began = rfc3339(self._clock.wall())
        timeline = Timeline(wanted.seed, wanted.duration_s, list(steps), wanted.probe, wanted.gap_s, began)
        recorder = Recorder(timeline, self._clock.monotonic, say)
        state = SteadyState(ApiClient(self._client, self._site.apiservers), recorder)
        with _exclusive_run(self._site.run_dir):
            await state.clear()
            try:
                await state.begin()
                await _first_answer(ask)
                recorder.restart()
                await self._disturb(recorder, state, ask)
            finally:
                if left := await state.remove():
                    timeline.left = left
                    recorder.note(LEFT, left)
        timeline.verdict = judge(timeline)
        return timeline

    async def shrink(self, wanted: ChaosOptions, found: Timeline, say: Callable[[Event], None]) -> Timeline:
        """Return a failing run with the fewest faults, or `found` unchanged if it did not fail.

        The search stops early if restarting all actors does not repair the cluster. Raises BusError.
        """
        if not _is_broken(found):
            return found
        search = fewest(found.steps)
        try:
            steps = next(search)
            while True:
                say(Event(0.0, TRYING, ", ".join(str(step.fault) for step in steps) or "no fault at all"))
                tried = await self._try_again(wanted, steps, say)
                found = tried if _is_broken(tried) else found
                steps = search.send(_is_broken(tried))
        except StopIteration:
            return found
        except NotSteady as error:
            say(Event(0.0, TRYING, f"stopped, because the cluster now fails without faults: {error}"))
            return found

    async def _try_again(self, wanted: ChaosOptions, steps: Sequence[Step], say: Callable[[Event], None]) -> Timeline:
        """Restart all actors, so that earlier runs have no effect, and run a subset of the steps."""
        try:
            await self._processes.renew()
        except NoEffectError as error:
            raise NotSteady(str(error)) from error
        early = shifted_earlier(steps, FIRST_S[0])
        duration_s = early[-1].at_s if early else wanted.duration_s
        return await self.run(msgspec.structs.replace(wanted, duration_s=duration_s), early, say)

    async def _targets(self) -> Targets:
        actors = tuple(await self._processes.pids())
        failpoints: dict[str, tuple[str, ...]] = {}
        for actor in actors:
            role = role_of(actor)
            if role != NON_ACTOR_ROLE and role not in failpoints:
                failpoints[role] = tuple((await self._processes.ask(actor, FailpointsRequest(), ANSWER_S)).names)
        networks = self._site.networks
        return Targets(actors, failpoints, tuple(node.node for node in networks.nodes) if networks else ())

    async def _disturb(self, recorder: Recorder, state: SteadyState, ask: Probe | None) -> None:
        """Run the workload, the observers and the faults concurrently."""
        timeline, actors = recorder.timeline, list(await self._processes.pids())
        async with asyncio.TaskGroup() as tasks:
            watching = [tasks.create_task(self._listen(self._site, recorder))]
            if ask is not None:
                watching.append(tasks.create_task(watch(ask, lambda: timeline.answers.append(recorder.at_s()))))
            load = [tasks.create_task(state.write()), tasks.create_task(state.roll_out())]
            await self._inject_all(recorder, actors)
            for task in load:
                task.cancel()
            await state.settle()
            timeline.watched_s = await _last_answer(recorder)
            for task in watching:
                task.cancel()

    async def _inject_all(self, recorder: Recorder, actors: Sequence[str]) -> None:
        turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        async with asyncio.TaskGroup() as tasks:
            for number, step in enumerate(recorder.timeline.steps):
                concerned = [turns[name] for name in sorted(targets_of(step.fault, actors))]
                tasks.create_task(self._inject(number, step, recorder, concerned))
            await asyncio.sleep(recorder.timeline.duration_s)

    async def _inject(self, number: int, step: Step, recorder: Recorder, turns: Sequence[asyncio.Lock]) -> None:
        """Inject a step's fault when it is due and its targets are free, so that each exit has only one cause."""
        await asyncio.sleep(step.at_s - recorder.at_s())
        async with AsyncExitStack() as taken:
            for turn in turns:
                await taken.enter_async_context(turn)
            recorder.note(STRUCK, str(step.fault), number)
            try:
                await self._injector.inject(step.fault, lambda proof: recorder.note(PROVED, proof, number))
            except (NoEffectError, BusError, CommandError) as error:
                recorder.note(UNPROVED, str(error).partition("\n")[0], number)
            finally:
                recorder.note(UNDONE, str(step.fault), number)


def _is_broken(timeline: Timeline) -> bool:
    return timeline.verdict is not None and timeline.verdict.outcome == Outcome.BROKEN


async def _first_answer(ask: Probe | None) -> None:
    if ask is None:
        return
    try:
        async with asyncio.timeout(FIRST_ANSWER_S):
            while True:
                if await ask():
                    return
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        raise NotSteady("the probe has no answer") from None


async def _last_answer(recorder: Recorder) -> float:
    """Wait until the probe succeeds once more or exceeds its allowed gap, and return the time."""
    timeline, rest_s = recorder.timeline, recorder.at_s()
    while True:
        now_s = recorder.at_s()
        last_s = timeline.answers[-1] if timeline.answers else 0.0
        if not timeline.probe or last_s >= rest_s or now_s - last_s > timeline.gap_s:
            return now_s
        await asyncio.sleep(POLL_S)


@contextmanager
def _exclusive_run(run_dir: Path) -> Iterator[None]:
    """Hold a lock that excludes other runs on this cluster. The kernel releases it when this process exits."""
    descriptor = os.open(run_dir, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise NotSteady("another `kubus chaos` is at work on this cluster") from None
        yield
    finally:
        os.close(descriptor)
