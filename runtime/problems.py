"""The failures that currently keep a running actor from doing part of its work, which `kubus status` prints.

A failure that concerns an API object belongs in an Event or a condition instead.
"""

import asyncio

from kubus.runtime import environment

# They are part of every health check's reply, and one process can simulate thousands of nodes.
MAX_PROBLEMS = 10
MAX_PROBLEM_CHARS = 500


class _Problems(dict[tuple["asyncio.Task[object] | None", str], list[str]]):
    """The causes of each failure of a process, by the task that reported it and its summary."""


def set_problem(summary: str, *causes: str) -> None:
    """Replace the causes of a failure of the current task. The problem ends with the task, or if all causes are ""."""
    try:
        task = asyncio.current_task()
    except RuntimeError:  # no event loop is running
        task = None
    problems = environment.current().local(_Problems)
    if any(causes):
        problems[task, summary] = [cause for cause in causes if cause]
    else:
        problems.pop((task, summary), None)


def add_permanent_problem(summary: str, cause: str) -> None:
    """Record a failure that outlasts the current task. It ends with `end_problem`, or when the actor restarts."""
    causes = environment.current().local(_Problems).setdefault((None, summary), [])
    if cause not in causes:
        causes.append(cause)


def end_problem(summary: str, task: asyncio.Task[object] | None = None) -> None:
    """End a problem that `task` has reported, or a permanent one."""
    environment.current().local(_Problems).pop((task, summary), None)


def current_problems(*others: str) -> list[str]:
    """Return one line for each problem of this process, followed by `others`."""
    problems = environment.current().local(_Problems)
    for key in [key for key in problems if key[0] is not None and key[0].done()]:
        del problems[key]
    lines = list(dict.fromkeys(f"{summary}: {cause}" for (_, summary), causes in problems.items() for cause in causes))
    lines += others
    if len(lines) > MAX_PROBLEMS:
        lines[MAX_PROBLEMS:] = [f"and {len(lines) - MAX_PROBLEMS} more problems"]
    return [" ".join(line[:MAX_PROBLEM_CHARS].split()) for line in lines]
