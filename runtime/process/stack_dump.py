"""Makes a hung actor print its stacks, and finds the line of a stack that its reader should look at first."""

import asyncio
import faulthandler
import inspect
import os
import re
import signal
from types import CoroutineType, FrameType, GeneratorType
from typing import Any

import kubus

DUMP_SIGNAL = signal.SIGURG  # programs rarely use it, and a process without a handler ignores it
START_TASK_NAME = "actor start"
_STACK_HEADING = "(most recent call first):"  # of faulthandler, which prints the main thread last
_FRAME_PATTERN = re.compile(r'File "([^"<\n][^"\n]*)", line (\d+),? in (\S+)')
_STDERR = 2
# Nearly every task waits inside these modules, so their lines do not show what it is doing.
_INFRASTRUCTURE = ("asyncio.", "contextlib", "kubus.api.client.", "kubus.bus.", "kubus.runtime.", "kubus.own_")


def enable_stack_dumps() -> None:
    """Print the stacks of all threads on DUMP_SIGNAL, even while C code holds the interpreter's lock."""
    signal.signal(DUMP_SIGNAL, _dump_unfinished_start)
    faulthandler.register(DUMP_SIGNAL, _STDERR, chain=True)


def _dump_unfinished_start(number: int, frame: FrameType | None) -> None:
    """A coroutine that waits forever is on no thread's stack."""
    try:
        tasks = () if asyncio.current_task() else asyncio.all_tasks()
    except RuntimeError:  # no event loop is running
        return
    frames = [frame for task in tasks if task.get_name() == START_TASK_NAME for frame in _awaiting_frames(task)]
    lines = [f'  File "{each.f_code.co_filename}", line {each.f_lineno} in {each.f_code.co_name}\n' for each in frames]
    if lines:
        os.write(_STDERR, os.fsencode(f"Task {START_TASK_NAME} {_STACK_HEADING}\n{''.join(lines)}"))


def awaiting_coroutines(task: asyncio.Task[Any]) -> dict[object, FrameType]:
    """Return the coroutines of a suspended task with their frames, the outermost first."""
    awaited: object = task.get_coro()
    frames: dict[object, FrameType] = {}
    while isinstance(awaited, CoroutineType) and (frame := awaited.cr_frame) is not None:
        frames[awaited] = frame
        awaited = awaited.cr_await
        if isinstance(awaited, GeneratorType):  # a wrapper that steps through a coroutine, such as a CPU limit
            awaited = next(filter(inspect.iscoroutine, inspect.getgeneratorlocals(awaited).values()), None)
    return frames


def _awaiting_frames(task: asyncio.Task[Any]) -> list[FrameType]:
    """Return the frames of a suspended task, the innermost first."""
    return list(reversed(awaiting_coroutines(task).values()))


def location_of_task(task: asyncio.Task[Any]) -> str:
    """Return the place at which a task waits, or "" if it has ended."""
    frames = _awaiting_frames(task)
    frames = [each for each in frames if not each.f_globals.get("__name__", "").startswith(_INFRASTRUCTURE)] or frames
    return _location([(each.f_code.co_filename, str(each.f_lineno), each.f_code.co_name) for each in frames])


def location_in_dump(output: str) -> str:
    """Return the place at which the last stack in a process's output is stuck, or "" if there is no stack."""
    _, heading, stack = output.rpartition(_STACK_HEADING)
    return _location(_FRAME_PATTERN.findall(stack)) if heading else ""


def location_in_traceback(text: str) -> str:
    return _location(_FRAME_PATTERN.findall(text)[::-1])


def _location(innermost_first: list[tuple[str, str, str]]) -> str:
    """Return the innermost line of the user's code, or else of an installed package or Kubus, or else of Python."""

    def rank(frame: tuple[str, str, str]) -> int:
        is_compiled = frame[0].endswith((".pyx", ".pxi"))  # as in uvloop and gRPC, whose paths are relative
        if is_compiled or "-packages/" in frame[0] or frame[0].startswith(os.path.dirname(kubus.__file__) + os.sep):
            return 1
        return 2 if frame[0].startswith(os.path.dirname(os.__file__) + os.sep) else 0

    if not innermost_first:
        return ""
    path, line, function = min(innermost_first, key=rank)
    return f"{os.path.basename(path)}:{line} in {function}"


def describe_error(error: BaseException) -> str:
    """Like `repr`, which omits the paths of an OSError, and the notes of any exception."""
    has_path = isinstance(error, OSError) and error.filename is not None
    text = f"{type(error).__name__}({str(error)!r})" if has_path else repr(error)
    return text + "".join(f" ({note})" for note in getattr(error, "__notes__", ()))
