"""The garbage collection interval adapts to the heap size and the amount of garbage."""

import gc
import weakref
from collections.abc import Iterator

import pytest

from kubus.runtime.process import python_gc


@pytest.fixture
def untouched() -> Iterator[None]:
    before = gc.get_threshold()
    yield
    gc.callbacks.remove(python_gc._on_gc_event)
    gc.set_threshold(*before)
    python_gc._unfreeze()
    gc.freeze()  # as in tests/conftest.py, or all later tests would have slow collections


def test_threshold_is_the_default_for_small_heaps_and_capped_for_large_ones() -> None:
    assert python_gc.gc_threshold_bounds(2_000) == (700, 700)
    assert python_gc.gc_threshold_bounds(20_000) == (1_000, 5_000)
    assert python_gc.gc_threshold_bounds(10_000_000) == (10_000, 10_000)


def test_threshold_rises_with_little_garbage_and_falls_with_much() -> None:
    assert python_gc.next_gc_threshold(1_000, 0, 700, 5_000) == 2_000
    assert python_gc.next_gc_threshold(4_000, 39, 700, 5_000) == 5_000
    assert python_gc.next_gc_threshold(4_000, 300, 700, 5_000) == 4_000
    assert python_gc.next_gc_threshold(4_000, 500, 700, 5_000) == 2_000
    assert python_gc.next_gc_threshold(1_000, 900, 700, 5_000) == 700


def test_full_collection_updates_the_threshold_bounds(untouched: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(python_gc, "MIN_FROZEN_OBJECTS", 10**9)
    python_gc.enable_adaptive_gc()
    living = [{"number": [number]} for number in range(100_000)]
    gc.collect()
    assert gc.get_threshold()[0] >= len(living) // python_gc.MIN_THRESHOLD_DIVISOR


def test_no_collection_examines_a_large_part_of_a_growing_heap(untouched: None) -> None:
    examined = []

    def count_objects(phase: str, info: dict[str, int]) -> None:
        examined.append(len(gc.get_objects()))

    gc.freeze()
    python_gc.enable_adaptive_gc()
    gc.collect()
    gc.callbacks.append(count_objects)
    try:
        living = [[] for _ in range(500_000)]
    finally:
        gc.callbacks.remove(count_objects)
    assert max(examined) < len(living) / 5


def test_replaced_objects_do_not_accumulate_for_one_collection(untouched: None, monkeypatch) -> None:
    monkeypatch.setattr(python_gc, "MAX_COLLECTION_INTERVAL_CPU_S", 0)
    python_gc.enable_adaptive_gc()
    pages = [[set() for _ in range(1000)] for _ in range(200)]
    gc.collect()
    for number in range(len(pages)):
        pages[number] = [set() for _ in range(1000)]
        python_gc.hasten_overdue_collection()
    assert len(gc.get_objects()) < 100_000


class Cycle:
    def __init__(self) -> None:
        self.itself = self


@pytest.mark.parametrize("on_request", [False, True])
def test_survivors_of_a_large_collection_are_skipped_until_they_are_unfrozen(
    untouched: None, monkeypatch: pytest.MonkeyPatch, on_request: bool
) -> None:
    monkeypatch.setattr(python_gc, "MIN_FROZEN_OBJECTS", 1_000)
    python_gc.enable_adaptive_gc()
    survivor = Cycle()
    survivor.children = [[] for _ in range(1_000)]
    gc.collect()
    frozen, young = weakref.ref(survivor), weakref.ref(Cycle())
    del survivor
    gc.collect()
    assert frozen() is not None and young() is None
    if on_request:
        python_gc.collect_frozen_garbage()
    else:
        monkeypatch.setattr(python_gc, "UNFREEZE_INTERVAL_S", 0.0)
        monkeypatch.setattr(python_gc.sys, "getallocatedblocks", lambda: heap_blocks)
        for heap_blocks in (2000, 1000, 1200, 1300):
            assert frozen() is not None, heap_blocks
            gc.collect()
    assert frozen() is None


def test_frozen_garbage_is_freed_in_a_process_whose_heap_keeps_growing(untouched: None, monkeypatch) -> None:
    gc.freeze()
    python_gc.enable_adaptive_gc()
    gc.collect()  # Python delays a full collection in proportion to the survivors of the last, in any earlier test
    survivor, living = Cycle(), [[] for _ in range(100_000)]
    frozen = weakref.ref(survivor)
    del survivor
    living += ([] for _ in range(100_000))
    assert frozen() is not None
    monkeypatch.setattr(python_gc, "UNFREEZE_INTERVAL_S", 0.0)
    monkeypatch.setattr(python_gc.sys, "getallocatedblocks", lambda: len(living))
    while frozen() is not None and len(living) < 500_000:
        living += ([] for _ in range(10_000))
    assert frozen() is None


def test_a_command_delays_only_its_first_collection(monkeypatch):
    at_exit, before = [], (gc.get_threshold(), list(gc.callbacks))
    monkeypatch.setattr(python_gc.atexit, "register", at_exit.append)
    python_gc.tune_for_command()
    assert (gc.get_threshold()[0], at_exit) == (python_gc.COMMAND_FIRST_THRESHOLD, [gc.freeze])
    gc.collect(0)
    assert (gc.get_threshold(), gc.callbacks) == before
