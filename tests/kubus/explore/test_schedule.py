"""The order of the faults, and the work that one job offers to the others."""

import math
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from types import SimpleNamespace

import pytest

from kubus.explore import schedule as schedule_module
from kubus.explore.schedule import Phase, Schedule


def order_of(monkeypatch, durations_s: dict[str, float], budget_s: float = math.inf) -> list[str]:
    """Return the types in the order in which one job tries 40 faults of each."""
    order, clock = [], SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(schedule_module, "time", clock)

    def run(name, worker):
        clock.now += durations_s[name]
        order.append(name)

    schedule = Schedule(Phase("", 0.0, deadline=budget_s), threading.Event(), run_s=5.0)
    for name in durations_s:
        for rank in range(40):
            schedule.add(name, rank, partial(run, name))
    schedule.work(None)
    return order


def test_productive_types_come_first_and_more_often(monkeypatch):
    order = order_of(monkeypatch, dict.fromkeys(["read-error", "500", "kill"], 5.0))
    assert order[0] == "kill" and Counter(order[:26]) == {"kill": 16, "500": 8, "read-error": 2}


def test_slow_retries_do_not_use_up_a_budget_but_each_type_is_tried(monkeypatch):
    durations_s = {"500": 65.0, "lost-response": 65.0, "429": 65.0, "update": 10.0, "kill": 5.0}
    order = order_of(monkeypatch, durations_s, budget_s=600)
    assert set(order) == set(durations_s) and order.count("kill") >= 30 and order.count("500") <= 2


def test_a_small_budget_begins_with_one_fault_of_each_type(monkeypatch):
    order = order_of(monkeypatch, dict.fromkeys(["read-error", "down", "500", "kill"], 5.0), budget_s=20)
    assert order[:4] == ["kill", "500", "read-error", "down"]


def test_a_free_job_takes_an_offer_and_only_one_job_offers():
    schedule, is_taken, results = Schedule(Phase("", 0.0), threading.Event(), jobs=2), threading.Event(), []

    def task(worker):
        with schedule.turn_to_offer() as has_turn, schedule.turn_to_offer() as has_second_turn:
            offer = schedule.offer(lambda helper: is_taken.set() or helper)
            assert is_taken.wait(60)
            results.extend([has_turn, has_second_turn, offer.result(worker) != worker])

    schedule.add("kill", 0, task)
    with ThreadPoolExecutor(2) as jobs:
        list(jobs.map(schedule.work, "ab"))
    assert results == [True, False, True] and schedule.phase.done == 1


def test_an_offer_ends_with_its_turn_and_its_error_reaches_its_owner():
    schedule, calls = Schedule(Phase("", 0.0), threading.Event(), jobs=2), []
    with schedule.turn_to_offer():
        failing = schedule.offer(lambda worker: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            schedule.help("helper")
        untaken = schedule.offer(calls.append)
    schedule.help("helper")
    untaken.result("owner")
    assert calls == ["owner"]
    with pytest.raises(ZeroDivisionError):
        failing.result("owner")
