"""A dump of the event loop's tasks and what each is waiting for, to debug a process that responds but is stuck."""

import asyncio
from typing import Any

from kubus.runtime.process.stack_dump import awaiting_coroutines

MAX_TASKS = 500  # listed per dump; the rest are only counted
MAX_DEPTH = 40  # nested awaits shown per task


def format_tasks(loop: asyncio.AbstractEventLoop) -> str:
    """Return a line for each task: its name, and the chain of awaits down to what it waits for."""
    tasks = sorted(asyncio.all_tasks(loop), key=lambda task: task.get_name())
    lines = [f"{task.get_name()}: {' > '.join(_await_chain(task))}" for task in tasks[:MAX_TASKS]]
    if len(tasks) > MAX_TASKS:
        lines.append(f"... and {len(tasks) - MAX_TASKS} more")
    return "\n".join(lines)


def _await_chain(task: asyncio.Task[Any]) -> list[str]:
    # `asyncio.capture_call_graph` would recurse without end through tasks that wait for each other.
    frames = list(awaiting_coroutines(task).values())[:MAX_DEPTH]
    return [f"{frame.f_code.co_qualname}:{frame.f_lineno}" for frame in frames]
