"""Makes the first use of a msgspec type safe for threads.

msgspec analyzes a struct type when it first decodes one, and publishes the result before it is complete. A second
thread that decodes the same type during that time crashes the process (msgspec 0.22).
"""

import os
import threading

import msgspec

_lock = threading.RLock()
# A child must inherit neither the held lock nor an incomplete analysis.
os.register_at_fork(before=_lock.acquire, after_in_parent=_lock.release, after_in_child=_lock.release)


def prepared[Kind](kind: Kind) -> Kind:
    """Return a type after msgspec has analyzed it. Wrap each struct type that a function passes to msgspec."""
    with _lock:
        msgspec.msgpack.Decoder(kind)
    return kind
