"""Keeps a forked child from inheriting a lock that another thread of the client holds, and would never release."""

# A fork takes locks in the reverse order of their registration. An import can need those of `logging` and
# `thread_safety`, so they must be registered first.
import logging  # noqa: F401
import os
import threading
from collections.abc import Callable
from typing import Any

import kubus.thread_safety  # noqa: F401

# A fork waits for this lock. Hold it around code that takes a process-wide lock, as each first import does.
fork_lock = threading.RLock()
os.register_at_fork(before=fork_lock.acquire, after_in_parent=fork_lock.release, after_in_child=fork_lock.release)


class LazyAttribute[Value]:
    """Like `functools.cached_property`, which in Python 3.11 holds one lock for all instances."""

    def __init__(self, compute: Callable[[Any], Value]) -> None:
        self._compute = compute

    def __get__(self, instance: object, owner: type | None = None) -> Value:
        if instance is None:
            raise AttributeError("only instances have this attribute")
        value: Value = vars(instance).setdefault(self._compute.__name__, self._compute(instance))
        return value
