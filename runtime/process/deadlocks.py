"""Finds deadlocks on asyncio's locks and semaphores.

These record no owner, so holders are found by the `__aexit__` that `async with` keeps on a coroutine's stack. A lock
without such a holder is part of no deadlock, because any code may still release it.
"""

import asyncio
import gc
import itertools
from types import CodeType
from typing import Any

from kubus.runtime.process.stack_dump import awaiting_coroutines

_ACQUIRE = (asyncio.Lock.acquire.__code__, asyncio.Semaphore.acquire.__code__)
_ENTER, _EXIT = asyncio.Lock.__aenter__.__code__, asyncio.Lock.__aexit__  # a semaphore has the same two


def waits_in_deadlock(task: asyncio.Task[Any]) -> bool:
    """Return whether a task waits for a lock, and so do all its holders, and theirs."""
    seen, pending = {task}, [task]
    while pending:
        if (lock := _lock_in_call(pending.pop(), *_ACQUIRE)) is None:
            return False
        if not (holders := {each for each in asyncio.all_tasks(task.get_loop()) if _holds(each, lock)}):
            return False
        pending += holders - seen
        seen |= holders
    return True


def _lock_in_call(task: asyncio.Task[Any], *methods: CodeType) -> object | None:
    frames = awaiting_coroutines(task).values()
    return next((frame.f_locals["self"] for frame in frames if frame.f_code in methods), None)


def _holds(task: asyncio.Task[Any], lock: object) -> bool:
    values = gc.get_referents(*awaiting_coroutines(task))
    methods = itertools.pairwise(values)  # the stack has the function and its object side by side
    blocks = sum(function is _EXIT and owner is lock for function, owner in methods)
    is_entering = _lock_in_call(task, _ENTER) is lock  # that block is on the stack before it has the lock
    return blocks > is_entering
