"""Background tasks whose failures are reported immediately.

asyncio reports the exception of an unawaited task only when the task is garbage collected, if at all. `spawn` passes it
to the event loop's exception handler immediately. In an actor, `LoopExceptionHandler` then exits the process so that it
is restarted. A task must therefore handle expected errors, such as BusError and API errors, itself. The supervisor logs
the failure, and shows it in `kubus status`.

`Task.cancel` discards the exception of a task that has already failed. A task whose result nobody reads needs `spawn`.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from kubus.bus import BusError
from kubus.runtime import environment

TASK_FAILED_MESSAGE = "a background task failed"

# Exceptions that almost always indicate a programming error.
PROGRAMMING_ERRORS = (
    AssertionError,
    AttributeError,
    TypeError,
    NameError,
    LookupError,
    ArithmeticError,
    NotImplementedError,
)


class _RunningTasks(set["asyncio.Task[Any]"]):
    """The tasks of a process, to which the event loop holds only weak references."""


def spawn(coroutine: Coroutine[Any, Any, Any], name: str) -> asyncio.Task[Any]:
    """Start a background task whose failure is reported immediately. The caller may still cancel or await it."""
    task = asyncio.get_running_loop().create_task(coroutine, name=name)
    environment.current().local(_RunningTasks).add(task)
    task.add_done_callback(_on_task_done)
    return task


def _on_task_done(task: asyncio.Task[Any]) -> None:
    environment.current().local(_RunningTasks).discard(task)
    if not task.cancelled() and (error := task.exception()) is not None:
        context = {"message": TASK_FAILED_MESSAGE, "exception": error, "task": task}
        task.get_loop().call_exception_handler(context)


class LoopExceptionHandler:
    """The exception handler of an actor's event loop, which stops the actor on a fatal error and logs all others."""

    def __init__(self, fail: Callable[[BaseException], None], log: Any):
        self._fail, self._log = fail, log

    def __call__(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        where = context.get("task") or context.get("future") or context.get("handle") or context.get("protocol")
        if error is not None and is_fatal_loop_error(context, error):
            self._log.error(context["message"], where=repr(where))
            self._fail(error)
        else:
            self._log.warning(context["message"], where=repr(where), error=repr(error), exc_info=error)


def is_fatal_loop_error(context: dict[str, Any], error: BaseException) -> bool:
    """Return whether an error that asyncio reports must terminate the actor process.

    The failure of a `spawn` task or of a callback is fatal, because its work would silently remain undone. For a task
    that is no longer awaited, only programming errors are fatal, because I/O errors are expected there. Transport and
    protocol errors are never fatal, because a peer must not be able to break more than its own connection.
    """
    if context["message"] == TASK_FAILED_MESSAGE:
        return True
    if isinstance(error, OSError | BusError) or "protocol" in context or "transport" in context:
        return False
    return "handle" in context or isinstance(error, PROGRAMMING_ERRORS)
