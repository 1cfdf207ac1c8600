"""Remembers what the user's code still has to do, so that it cannot pass by accident.

A fault has no effect without `with`, a coroutine none without `await`, and a verdict none unless somebody reads it.
Each opens a `Duty`, which the missing action closes. The pytest plugin fails a test that leaves one open. A script
decides its own exit status, so its open duties are only printed when it exits.
"""

import atexit
import functools
import inspect
import os
import sys
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from types import FrameType
from typing import Any, cast

MAX_OPEN_DUTIES = 100  # a verdict keeps its timeline alive, so a long-running script forgets the earlier ones
# Reading one of these attributes of a verdict, timeline or report checks its outcome.
OUTCOME_ATTRIBUTES = frozenset({"passed", "outcome", "reasons", "exit_status", "verdict"})
# These tell the outcome only if they are not empty, because an inconclusive exploration has no findings either.
FINDING_ATTRIBUTES = frozenset({"findings", "bugs", "to_confirm"})


class Duty:
    """An action that the user's code owes. For a verdict, `results` has the objects from which it can be read."""

    def __init__(self, message: str, results: Iterable[object] = ()) -> None:
        self._message = _find_call_site() + message
        self.results = list(results)
        self.is_shown = False  # whether the user's code has taken the verdict's text, probably to print it
        _open.append(self)
        del _open[:-MAX_OPEN_DUTIES]

    def close(self) -> None:
        with suppress(ValueError):  # it is already closed
            _open.remove(self)

    def __str__(self) -> str:
        return self._message


_open: list[Duty] = []
os.register_at_fork(after_in_child=_open.clear)


def open_duties() -> list[Duty]:
    return list(_open)


def expect_entry(description: str) -> Duty:
    """Open the duty to enter a fault or a recording."""
    return Duty(f"{description}: it never began. Put the call into a `with` statement, or `async with` for asyncio.")


def expect_check(method: str, result: object, verdict: object) -> None:
    """Unless a verdict is a pass, open the duty to read it, or the `result` that has it."""
    if not verdict:
        remedy = "Write `assert result`, or `assert not result` if you expect this. Printing it is no check."
        Duty(f"the result of {method}() was ignored, and it is no pass. {remedy}\n{verdict}", [result, verdict])


def must_be_awaited[Method: Callable[..., Coroutine[Any, Any, Any]]](method: Method) -> Method:
    """Make each call of a coroutine function open the duty to await it."""

    @functools.wraps(method)
    def call(*arguments: object, **options: object) -> Coroutine[Any, Any, object]:
        duty = Duty(f"{method.__name__}(): it never began. Put `await` before the call.")

        @functools.wraps(method)
        async def run() -> object:
            __tracebackhide__ = True
            duty.close()
            return await method(*arguments, **options)

        return run()

    inspect.markcoroutinefunction(call)
    return cast(Method, call)


def notices_checks[Class: type](result_class: Class) -> Class:
    """Make the instances of a class close their duty when the user's code reads their outcome.

    Kubus also reads results, as for a report or a replay. Only the caller's frame tells the two apart.
    """
    members: Any = result_class
    is_true, describe = members.__bool__, members.__str__

    def get_attribute(result: object, name: str) -> object:
        value = object.__getattribute__(result, name)
        if _open and (duty := _duty_of_caller(result)):
            if type(value) in _result_classes:  # taking a verdict from its timeline is no check yet
                duty.results.append(value)
            elif name in OUTCOME_ATTRIBUTES or (name in FINDING_ATTRIBUTES and value):
                duty.close()
        return value

    def get_truth(result: object) -> bool:
        if duty := _duty_of_caller(result):
            duty.close()
        return bool(is_true(result))

    def get_text(result: object) -> str:
        if duty := _duty_of_caller(result):
            duty.is_shown = True
            if "pytest" in sys.modules:  # a script needs no more, and some encoders refuse a subclass of str
                text = _VerdictText(describe(result))
                text.check = duty.close
                return text
        return str(describe(result))

    members.__getattribute__, members.__bool__, members.__str__ = get_attribute, get_truth, get_text
    _result_classes.add(result_class)
    return result_class


_result_classes: set[type] = set()


class _VerdictText(str):
    """Searching this text checks the verdict, as in `assert "lost" in str(verdict)`. Printing it does not."""

    check: Callable[[], None]

    def __contains__(self, part: Any) -> bool:
        self.check()
        return super().__contains__(part)

    def startswith(self, *arguments: Any) -> bool:
        self.check()
        return super().startswith(*arguments)

    def __reduce__(self) -> tuple[type[str], tuple[str]]:
        return str, (super().__str__(),)


def _duty_of_caller(result: object) -> Duty | None:
    if _is_kubus(sys._getframe(2)):
        return None
    return next((duty for duty in open_duties() if any(result is each for each in duty.results)), None)


def _find_call_site() -> str:
    """Return "FILE:LINE: " of the user's call, or "" in a thread or task of Kubus."""
    frame: FrameType | None = sys._getframe()
    while frame and (_is_kubus(frame) or _module_of(frame).partition(".")[0] in sys.stdlib_module_names):
        frame = frame.f_back
    return f"{frame.f_code.co_filename}:{frame.f_lineno}: " if frame else ""


def _is_kubus(frame: FrameType) -> bool:
    return _module_of(frame).startswith("kubus.") and not _module_of(frame).startswith("kubus.examples.")


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


@atexit.register
def _print_open_duties() -> None:
    for duty in open_duties():
        if not duty.is_shown:
            print(f"kubus: {duty}", file=sys.stderr)
