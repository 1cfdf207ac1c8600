"""The user's own functions and commands as faults of a seeded run."""

import asyncio
import inspect
import math
import queue
import threading
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Future
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
)
from dataclasses import KW_ONLY, dataclass
from functools import partial
from typing import Any

from msgspec.structs import replace

from kubus.chaos.faults import CustomFault, ScheduledFault
from kubus.chaos.faults.processes import NoEffectError
from kubus.chaos.observing.probe import run_command
from kubus.chaos.workload.definition import check_function
from kubus.chaos.workload.replies import CallError, raise_returned_error
from kubus.chaos.workload.session import describe_error
from kubus.cluster.redirection.redirection import Launch

HTTP_SUCCESSES = (200, 201, 202, 204)  # not all of 2xx: 255 is the exit status of ssh, and 256 a wait status

Code = Callable[[], object] | str


@dataclass(frozen=True)
class Action:
    """Your own fault, for the `faults` of `Cluster.chaos`. A function in that list is an action with its name.

        kubus.Action("read-only", "dbctl freeze", undo="dbctl thaw")

    `do` and `undo` are shell commands, or functions without arguments, which can be asynchronous. An action lasts for
    the fault's duration if it has an `undo`, or if `do` returns a context manager. The test is inconclusive if either
    raises or returns an error, or takes longer than `timeout_s`. `undo` also runs after that. Returned errors are
    False, an exception, a failed process or response, and any integer but 0 and the HTTP statuses of success.

    Raises TypeError or ValueError for an invalid argument.
    """

    name: str
    do: Code
    _: KW_ONLY
    undo: Code | None = None
    timeout_s: float = 300.0

    def __post_init__(self) -> None:
        if not isinstance(self.name, str) or not self.name.strip():
            raise ValueError(f"an action needs a name, not {self.name!r}")
        if not isinstance(self.timeout_s, int | float) or not 0 < self.timeout_s < math.inf:
            raise ValueError(f"timeout_s must be a number greater than 0, not {self.timeout_s!r}")
        for code in (self.do,) if self.undo is None else (self.do, self.undo):
            if isinstance(code, AbstractContextManager | AbstractAsyncContextManager):
                raise TypeError("a fault can strike several times, so pass a function that returns the context manager")
            if inspect.isgeneratorfunction(code) or inspect.isasyncgenfunction(code):
                raise TypeError(f"{self.name} is a generator; make it a context manager with contextlib")
            if not isinstance(code, str):
                check_function(f"the action {self.name}", code, ())
            elif not code.strip():
                raise ValueError(f"a command of the action {self.name} is empty")


FaultChoice = str | Action | Callable[[], object]


def as_action(given: Any) -> Action:
    return given if isinstance(given, Action) else Action(getattr(given, "__name__", type(given).__name__), given)


def split_faults(
    given: FaultChoice | Sequence[FaultChoice] | None,
) -> tuple[tuple[str, ...] | None, tuple[Action, ...]]:
    """Return the built-in kinds, or None if none are named, and the actions. Raises TypeError or ValueError."""
    if given is None:
        return None, ()
    choices = [given] if isinstance(given, str | Action) or callable(given) else list(given)
    kinds = tuple(each for each in choices if isinstance(each, str))
    actions = tuple(as_action(each) for each in choices if not isinstance(each, str))
    return None if actions and not kinds else kinds, actions


def replace_blocks(steps: Sequence[ScheduledFault], actions: Sequence[Action]) -> list[ScheduledFault]:
    """Let each action take the place of the recorded blocks that have its name."""
    names = {action.name for action in actions}
    return [
        replace(step, fault=CustomFault(step.block, step.fault.for_s), block="") if step.block in names else step
        for step in steps
    ]


@asynccontextmanager
async def performing(action: Action, launch: Launch) -> AsyncIterator[bool]:
    """Do an action, provide whether it lasts, and undo it on exit. Raises NoEffectError."""
    async with AsyncExitStack() as cleanup:
        caller = _Caller(launch, action.timeout_s)
        cleanup.callback(caller.close)
        if action.undo is not None:
            cleanup.push_async_callback(caller.undo, action.undo)
        match result := await caller.run(action.do):
            case AbstractAsyncContextManager():
                await caller.call(result.__aenter__)
                cleanup.push_async_callback(caller.call, partial(result.__aexit__, None, None, None))
            case AbstractContextManager():
                entered = ExitStack()  # the thread completes the entry even if this task is canceled
                cleanup.push_async_callback(caller.call, entered.close)
                await caller.call(partial(entered.enter_context, result))
        yield action.undo is not None or isinstance(result, AbstractContextManager | AbstractAsyncContextManager)


class _Caller:
    """Calls the functions of an action in one thread, because a context can hold a lock or a connection.

    Unlike the thread of an executor, it does not delay the program's exit if a function hangs.
    """

    def __init__(self, launch: Launch, timeout_s: float) -> None:
        self._launch, self._timeout_s = launch, timeout_s
        self._calls: queue.SimpleQueue[tuple[Callable[[], object], Future[object]] | None] = queue.SimpleQueue()
        threading.Thread(target=self._serve, name="kubus-action", daemon=True).start()

    def close(self) -> None:
        self._calls.put(None)

    def _serve(self) -> None:
        while call := self._calls.get():
            function, outcome = call
            try:
                outcome.set_result(function())
            except BaseException as error:  # noqa: BLE001 - such as that of `pytest.fail`
                outcome.set_exception(CallError(describe_error(error)))

    async def call(self, function: Callable[[], object]) -> object:
        outcome: Future[object] = Future()
        outcome.set_running_or_notify_cancel()
        self._calls.put((function, outcome))
        try:
            async with asyncio.timeout(self._timeout_s) as limit:
                result = await asyncio.wrap_future(outcome)
                return await result if inspect.isawaitable(result) else result
        except Exception as error:
            late = self._late
            if not outcome.done():
                late += "; a function of the action is still running"
            raise NoEffectError(late if limit.expired() else describe_error(error)) from error

    async def undo(self, code: Code) -> None:
        try:
            await self.run(code)
        except NoEffectError as error:
            raise NoEffectError(f"{error} (in undo)") from error

    async def run(self, code: Code) -> object:
        """Run a command or a function, and raise NoEffectError also for a failure that it returns."""
        if isinstance(code, str):
            if error := await run_command(code, self._launch, self._timeout_s, self._late):
                raise NoEffectError(error.replace("\n    ", ": ", 1).replace("\n    ", " "))
            return None
        result = await self.call(code)
        try:
            raise_returned_error(result)
        except Exception as failure:
            raise NoEffectError(f"it returned {result!r:.200}") from failure
        if result is False:
            raise NoEffectError("it returned False")
        if isinstance(result, int) and result is not True and result != 0 and result not in HTTP_SUCCESSES:
            raise NoEffectError(f"it returned {result}; if that is not the status of a failure, return None")
        return result

    @property
    def _late(self) -> str:
        return f"no result within {self._timeout_s:g} s"
