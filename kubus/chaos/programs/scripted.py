"""A recording whose body is the user's own code. It runs in a block's thread, and other blocks report to it."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from typing import Any

from msgspec.structs import replace

from kubus.actors.kubelet.faults.messages import KillContainers, PowerLoss
from kubus.bus import Client
from kubus.chaos.checks.observations import Event
from kubus.chaos.faults import WRITERS_STOPPED, CustomFault, DeletePods, Fault, PodFault, ScheduledFault
from kubus.chaos.observing.settings import RecordingSettings
from kubus.chaos.programs.run import connect_runner
from kubus.chaos.recording import blocks
from kubus.chaos.recording.session import Recording
from kubus.chaos.recording.timeline import Prove, Timeline, describe_end, facts_of, struck_pods
from kubus.cluster.client.fork_safety import fork_lock


class ScriptedSteps:
    """Adds steps to a timeline as they happen, from any thread."""

    def __init__(self, recording: Recording, namespace: str) -> None:
        self.timeline, self.recording, self._namespace = recording.timeline, recording, namespace
        self.unbegun: list[str] = []
        self._loop = asyncio.get_running_loop()
        self._open_steps: set[int] = set()

    def concerns(self, fault: Fault | None) -> bool:
        return isinstance(fault, PodFault) and self._namespace in fault.pods.namespaces

    @contextmanager
    def named_step(self, name: str) -> Iterator[None]:
        with self._step(CustomFault(name)) as step:
            try:
                yield
            finally:
                step.leave()
            step.record_proof("it has completed")

    @asynccontextmanager
    async def block(self, fault: Fault, description: str) -> AsyncIterator[_OpenStep]:
        """Record a block from its own event loop."""
        with self._step(fault, description) as step:
            try:
                await self.call(self.recording.expect(fault))
                yield step
            finally:
                await step.resume_writers()

    async def call(self, work: Coroutine[Any, Any, object]) -> None:
        """Run a coroutine in the recording's event loop, to which the observers belong."""
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self._loop))

    def conclude(self) -> None:
        """Note what the user's code has left undone."""
        timeline = self.timeline
        timeline.duration_s, timeline.unbegun = self.recording.recorder.elapsed_s(), list(dict.fromkeys(self.unbegun))
        timeline.skipped += [f"the end of {timeline.steps[number]}" for number in sorted(self._open_steps)]
        if timeline.workload and self._count_power_losses() == 1:
            timeline.notes.append("the writers stopped before the power loss; a second one would strike during writes")

    @contextmanager
    def _step(self, fault: Fault, description: str = "") -> Iterator[_OpenStep]:
        recorder, steps = self.recording.recorder, self.timeline.steps
        with fork_lock:
            step = ScheduledFault(recorder.elapsed_s(), fault, overlaps=bool(self._open_steps), block=description)
            # Quiet and busy power losses alternate, as in a seeded run. The quiet one is first, as it may stay alone.
            if self.timeline.workload and isinstance(step.effect, PowerLoss):
                step = replace(step, is_quiet=self._count_power_losses() % 2 == 0)
            self._open_steps.add(number := len(steps))
            steps.append(step)
        try:
            with recorder.step(number) as record_proof:
                yield _OpenStep(self, number, record_proof)
        finally:
            self._open_steps.remove(number)

    def _count_power_losses(self) -> int:
        return sum(isinstance(step.effect, PowerLoss) for step in self.timeline.steps)


class _OpenStep:
    def __init__(self, script: ScriptedSteps, number: int, record_proof: Prove) -> None:
        self._script, self._number, self.record_proof = script, number, record_proof
        self._step = script.timeline.steps[number]
        self._pause: AsyncExitStack | None = None

    async def prepare_strike(self) -> None:
        if self._step.is_quiet:
            self._pause = AsyncExitStack()
            await self._script.call(self._pause.enter_async_context(self._script.recording.quiet()))

    async def resume_writers(self) -> None:
        pause, self._pause = self._pause, None
        if pause is not None:
            await self._script.call(pause.aclose())

    async def prove(self, proof: Any) -> None:
        await self.resume_writers()
        evidence = proof.evidence + (WRITERS_STOPPED if self._step.is_quiet else "")
        self.record_proof(evidence, pods=struck_pods(proof), facts=facts_of(proof))

    def leave(self) -> None:
        """Note for a replay how long the user's code has held the fault."""
        step = self._step
        if "for_s" in step.fault.__struct_fields__ and not isinstance(step.effect, KillContainers | DeletePods):
            for_s = round(self._script.recording.recorder.elapsed_s() - step.at_s, 1)
            self._script.timeline.steps[self._number] = replace(step, fault=replace(step.fault, for_s=for_s))


@contextmanager
def record_script(
    cluster: blocks.AnyConnection,
    options: RecordingSettings,
    on_event: Callable[[Event], None],
    timeout_s: float | None,
) -> Iterator[Timeline]:
    @asynccontextmanager
    async def observe(client: Client, block: blocks.Block) -> AsyncIterator[ScriptedSteps]:
        runner = await connect_runner(client, cluster.data_dir, cluster._run_dir, on_event)
        timeline = Timeline(0, 0.0, [], is_scripted=True)
        async with runner.record(await runner.resolve_subjects(options, ()), timeline, on_event) as recording:
            yield (steps := ScriptedSteps(recording, options.namespace))
            steps.conclude()

    block = blocks.Block(cluster.data_dir, observe)
    steps: ScriptedSteps | None = None
    try:
        if block.wait_until_begun("the recording", timeout_s):
            steps = block.proof.result()
            assert steps is not None
            with blocks.reporting_to(cluster.data_dir, steps):
                yield steps.timeline
        block.end()
    except BaseException as error:
        if steps is not None:
            steps.timeline.interrupted = describe_end(error)
        block.cancel()
        raise
    block.raise_error()
