"""Adaptive tuning of Python's cyclic garbage collector for actor processes and commands.

Kubernetes objects are many small dicts that are either long-lived or freed immediately. With Python's default threshold
of 700, an actor that caches thousands of objects spends a quarter of its time in the collector. With 10,000, a small
actor would retain 2 MB of garbage. The threshold therefore follows the number of live objects, counted after each full
collection, and the amount of garbage found. A busy API server, for example, finds almost none.

A full collection pauses the process for a time that is proportional to the number of live objects. When many objects
survive one, they are therefore frozen, and later collections skip them. Reference counting still frees frozen objects.
Frozen objects in reference cycles are freed by the first full collection after UNFREEZE_INTERVAL_S, which examines all
objects again.
"""

import atexit
import gc
import time

MIN_THRESHOLD, MAX_THRESHOLD = 700, 10_000  # Python's default threshold, and the value above which nothing is gained
MIN_THRESHOLD_DIVISOR = 20  # the threshold is at least the number of live objects divided by this
MAX_THRESHOLD_DIVISOR = 4  # the threshold is at most the number of live objects divided by this
HIGH_GARBAGE_DIVISOR = 10  # garbage above 1/10 of the threshold halves the threshold
LOW_GARBAGE_DIVISOR = 100  # garbage below 1/100 of the threshold doubles the threshold
MIN_FROZEN_OBJECTS = 200_000  # a full collection of fewer objects takes less than 0.1 s
UNFREEZE_INTERVAL_S = 600.0  # limits both the lifetime of frozen garbage and the frequency of long pauses
# Collections of the middle generation between two full ones. With Python's default, a growing process would accumulate
# more than a million objects for each full collection.
DEFAULT_FULL_THRESHOLD, FROZEN_FULL_THRESHOLD = 10, 1
COMMAND_FIRST_THRESHOLD = 100_000  # more objects than the imports of most commands create


class _State:
    bounds: tuple[int, int] = (MIN_THRESHOLD, MIN_THRESHOLD)
    frozen_since_s: float | None = None


_state = _State()


def gc_threshold_bounds(living: int) -> tuple[int, int]:
    """Return the minimum and maximum threshold of Python's garbage collector for a given number of live objects."""
    least = min(max(MIN_THRESHOLD, living // MIN_THRESHOLD_DIVISOR), MAX_THRESHOLD)
    most = min(max(MIN_THRESHOLD, living // MAX_THRESHOLD_DIVISOR), MAX_THRESHOLD)
    return least, most


def next_gc_threshold(threshold: int, found: int, least: int, most: int) -> int:
    """Return the garbage collector's next threshold, given that the last collection freed `found` objects."""
    if found * HIGH_GARBAGE_DIVISOR > threshold:
        threshold //= 2
    elif found * LOW_GARBAGE_DIVISOR < threshold:
        threshold *= 2
    return min(max(least, threshold), most)


def enable_adaptive_gc() -> None:
    """Enable garbage collection with an adaptive threshold."""
    _state.bounds, _state.frozen_since_s = (MIN_THRESHOLD, MIN_THRESHOLD), None
    gc.callbacks.append(_on_gc_event)
    gc.enable()


def tune_for_command() -> None:
    """Skip the collections during a command's imports and at its exit, which find almost no garbage.

    The first collection restores the threshold, so a command that runs for long collects as usual.
    """
    thresholds = gc.get_threshold()

    def restore_threshold(_phase: str, _info: dict[str, int]) -> None:
        gc.set_threshold(*thresholds)
        gc.callbacks.remove(restore_threshold)

    gc.set_threshold(COMMAND_FIRST_THRESHOLD)
    gc.callbacks.append(restore_threshold)
    atexit.register(gc.freeze)


def collect_frozen_garbage() -> None:
    """Free frozen garbage now, with one long pause. Call this after dropping a large structure that has cycles."""
    if _state.frozen_since_s is not None:
        _unfreeze()
        gc.collect()


def _on_gc_event(phase: str, info: dict[str, int]) -> None:
    is_full = info["generation"] == 2
    if phase == "start":
        since_s = _state.frozen_since_s
        if is_full and since_s is not None and time.monotonic() - since_s >= UNFREEZE_INTERVAL_S:
            _unfreeze()
        return
    young, middle, full = gc.get_threshold()
    if is_full:
        _freeze_if_many_survived()
        full = DEFAULT_FULL_THRESHOLD if _state.frozen_since_s is None else FROZEN_FULL_THRESHOLD
    gc.set_threshold(next_gc_threshold(young, info["collected"], *_state.bounds), middle, full)


def _freeze_if_many_survived() -> None:
    living = len(gc.get_objects())  # excludes frozen objects
    if _state.frozen_since_s is None:
        _state.bounds = gc_threshold_bounds(living)
    if living >= MIN_FROZEN_OBJECTS:
        gc.freeze()
        if _state.frozen_since_s is None:
            _state.frozen_since_s = time.monotonic()


def _unfreeze() -> None:
    gc.unfreeze()
    _state.frozen_since_s = None
