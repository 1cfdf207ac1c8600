"""Keeps a forked child from inheriting a lock that another thread of the client holds, and would never release."""

# A fork takes locks in the reverse order of their registration. An import can need that of `logging`, so it must
# be registered first.
import logging  # noqa: F401
import os
import threading

# A fork waits for this lock. Hold it around code that takes a process-wide lock, as each first import does.
fork_lock = threading.RLock()
os.register_at_fork(before=fork_lock.acquire, after_in_parent=fork_lock.release, after_in_child=fork_lock.release)
