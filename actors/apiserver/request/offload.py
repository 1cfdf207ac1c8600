"""Runs CPU-heavy work in a thread, so that it does not block the event loop.

Every processing stage of a large object runs in a thread, because a megabyte of small fields takes about a second. Work
on a small object starts on the event loop and is restarted in a thread if it turns out to be slow. For example, a CEL
rule usually takes microseconds but may take seconds. Work in a thread is interrupted after MAX_CPU_S of CPU time or
when its request is cancelled or abandoned by its client.
"""

import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import partial
from traceback import clear_frames
from typing import Any

from kubus.actors.apiserver.flowcontrol.disconnects import cancel_if_client_leaves
from kubus.api import errors
from kubus.api.loop_budget import LoopBudgetExceededError, run_with_loop_budget
from kubus.runtime.process.cpu_limit import CpuLimitExceededError, run_in_thread_with_cpu_limit

MAX_CPU_S = 20.0  # CPU time limit; the most expensive CEL rule that Kubernetes allows takes a few seconds
LARGE_OBJECT_BYTES = 16 * 1024  # a stage takes up to about 10 ms for an object or patch of this size
THREAD_POOL_SIZE = 2  # more threads would starve the event loop of the GIL

_thread_pool: ThreadPoolExecutor


async def offload_if_large[T](size_bytes: int, do: Callable[..., T], *args: Any) -> T:
    """Call a function and return its result. Use a thread if `size_bytes` exceeds LARGE_OBJECT_BYTES."""
    return do(*args) if size_bytes <= LARGE_OBJECT_BYTES else await run_in_thread(do, *args)


async def offload_if_large_or_slow[T](size_bytes: int, do: Callable[..., T], *args: Any) -> T:
    """Call a function like `offload_if_large`, but also retry it in a thread if it is slow for a small object."""
    if size_bytes > LARGE_OBJECT_BYTES:
        return await run_in_thread(do, *args)
    try:
        return run_with_loop_budget(do, *args)
    except LoopBudgetExceededError:
        pass
    return await run_in_thread(do, *args)


async def run_in_thread[T](do: Callable[..., T], *args: Any) -> T:
    """Call a function in a thread. Raises ApiError (Timeout) if it uses more than MAX_CPU_S of CPU time."""
    function = partial(copy_context().run, _call_and_clear_frames, do, *args)
    try:
        with cancel_if_client_leaves():
            return await run_in_thread_with_cpu_limit(_thread_pool, MAX_CPU_S, function)
    except CpuLimitExceededError:
        raise errors.timeout("request did not complete within the allotted timeout") from None


def _call_and_clear_frames[T](do: Callable[..., T], *args: Any) -> T:
    """Call a function. If it raises, free the traceback's local variables here instead of on the event loop."""
    try:
        return do(*args)
    except Exception as error:
        clear_frames(error.__traceback__)
        raise


def _create_thread_pool() -> None:
    """Create the thread pool. This also runs after a fork, because a child process inherits no threads."""
    global _thread_pool
    _thread_pool = ThreadPoolExecutor(THREAD_POOL_SIZE, "long work")


_create_thread_pool()
os.register_at_fork(after_in_child=_create_thread_pool)
