"""Adaptive tuning of Python's cyclic garbage collector for actor processes and commands.

Kubernetes objects are many small dicts that are either long-lived or freed immediately. With Python's default threshold
of 700, an actor that caches thousands of objects spends a quarter of its time in the collector. With 10,000, a small
actor would retain 2 MB of garbage. The threshold therefore follows the number of live objects, counted after each full
collection, and the amount of garbage found. A busy API server, for example, finds almost none.

A collection pauses the process for a time that is proportional to the objects that it examines. Full collections are
therefore frequent, and when many objects survive one, they are frozen, so that later collections skip them. From then
on, the survivors of any collection are frozen, because each older generation would examine them once more. Reference
counting still frees frozen objects. Those in reference cycles need a collection of the whole heap, which Python cannot
divide. It runs only if the heap has grown, because otherwise no garbage is accumulating.
"""

import atexit
import gc
import math
import sys
import time

MIN_THRESHOLD, MAX_THRESHOLD = 700, 10_000  # Python's default threshold, and the value above which nothing is gained
MIN_THRESHOLD_DIVISOR = 20  # the threshold is at least the number of live objects divided by this
MAX_THRESHOLD_DIVISOR = 4  # the threshold is at most the number of live objects divided by this
HIGH_GARBAGE_DIVISOR = 10  # garbage above 1/10 of the threshold halves the threshold
LOW_GARBAGE_DIVISOR = 100  # garbage below 1/100 of the threshold doubles the threshold
# Examining an object takes up to 1 us. A small process freezes nothing, so all its garbage is found.
MIN_FROZEN_OBJECTS = 30_000
MIN_FURTHER_FROZEN_OBJECTS = 5_000  # fewer survivors are mostly requests in progress
NEW_OBJECTS_PER_FULL_COLLECTION = 20_000  # more than a million with Python's default thresholds and MAX_THRESHOLD
DEFAULT_OLDER_THRESHOLD = 10
MAX_COLLECTION_INTERVAL_CPU_S = 0.1  # in which an actor replaces about MAX_THRESHOLD cached objects
UNFREEZE_INTERVAL_S = 600.0  # between checks of the heap's growth; the first ends the time in which caches fill
UNFREEZE_GROWTH = 1.25  # of the heap since its smallest check, which bounds the new frozen garbage
COMMAND_FIRST_THRESHOLD = 100_000  # more objects than the imports of most commands create


class _State:
    bounds: tuple[int, int] = (MIN_THRESHOLD, MIN_THRESHOLD)
    threshold = MIN_THRESHOLD
    collected_cpu_s = 0.0
    frozen_objects = 0  # including those that have been freed since
    checked_s = 0.0
    smallest_heap_blocks = math.inf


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


def older_gc_thresholds(young: int) -> tuple[int, int]:
    """Return the thresholds of the two older generations. Python collects one when its count exceeds its threshold."""
    collections = NEW_OBJECTS_PER_FULL_COLLECTION // young
    middle = min(max(0, collections - 3), DEFAULT_OLDER_THRESHOLD)
    return middle, max(0, collections // (middle + 2) - 1)


def enable_adaptive_gc() -> None:
    """Enable garbage collection with an adaptive threshold."""
    _state.bounds, _state.frozen_objects = (MIN_THRESHOLD, MIN_THRESHOLD), 0
    _state.smallest_heap_blocks = math.inf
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


def hasten_overdue_collection() -> None:
    """Make the next allocations start a collection if a large process has worked for long without one.

    Python counts allocations minus deallocations. While cached objects are only replaced, it would start no collection,
    and the next one would examine the whole cache.
    """
    if _state.frozen_objects and time.process_time() - _state.collected_cpu_s >= MAX_COLLECTION_INTERVAL_CPU_S:
        gc.set_threshold(1)


def collect_frozen_garbage() -> None:
    """Free frozen garbage now, with one long pause. Call this after dropping a large structure that has cycles."""
    if _state.frozen_objects:
        _unfreeze()
        gc.collect()


def _on_gc_event(phase: str, info: dict[str, int]) -> None:
    if phase == "start":  # of any generation, because each freeze postpones the next full collection
        if _state.frozen_objects and time.monotonic() - _state.checked_s >= UNFREEZE_INTERVAL_S:
            _unfreeze_if_heap_has_grown()
        return
    if info["generation"] == 2 or _state.frozen_objects:
        _freeze_if_many_survived()
    _state.threshold = next_gc_threshold(_state.threshold, info["collected"], *_state.bounds)
    _state.collected_cpu_s = time.process_time()
    gc.set_threshold(_state.threshold, *older_gc_thresholds(_state.threshold))


def _freeze_if_many_survived() -> None:
    living = len(gc.get_objects())  # excludes frozen objects
    _state.bounds = gc_threshold_bounds(living + _state.frozen_objects)
    if living < (MIN_FURTHER_FROZEN_OBJECTS if _state.frozen_objects else MIN_FROZEN_OBJECTS):
        return
    gc.freeze()
    if not _state.frozen_objects:
        _state.checked_s = time.monotonic()
        if _state.smallest_heap_blocks < math.inf:  # the whole heap was collected, so all of it is in use
            _state.smallest_heap_blocks = sys.getallocatedblocks()
    _state.frozen_objects += living


def _unfreeze_if_heap_has_grown() -> None:
    blocks = sys.getallocatedblocks()
    _state.checked_s, _state.smallest_heap_blocks = time.monotonic(), min(blocks, _state.smallest_heap_blocks)
    if blocks >= UNFREEZE_GROWTH * _state.smallest_heap_blocks:
        _unfreeze()


def _unfreeze() -> None:
    gc.unfreeze()
    _state.frozen_objects = 0
