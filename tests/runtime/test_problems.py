import asyncio
from unittest.mock import Mock

import pytest

from kubus.runtime import environment
from kubus.runtime.clock import ManualClock
from kubus.runtime.problems import MAX_PROBLEMS, add_permanent_problem, current_problems, set_problem
from kubus.runtime.retry_log import WARN_AFTER_S, RetryLog


@pytest.fixture(autouse=True)
def new_process_state(monkeypatch):
    monkeypatch.setattr(environment.current(), "_states", {})


def test_a_problem_ends_with_its_cause_or_its_task():
    async def fail():
        add_permanent_problem("no port", "in use")
        set_problem("no route", "first\nline")
        set_problem("no address", "taken")
        set_problem("no address", "")
        return current_problems()

    assert asyncio.run(fail()) == ["no port: in use", "no route: first line"]
    assert current_problems() == ["no port: in use"]


def test_only_a_lasting_failure_of_a_retried_step_is_a_problem():
    clock = ManualClock()
    retries = RetryLog(Mock(), "sync failed", clock.monotonic)
    retries.record_failure(OSError("denied"), node="w1")
    assert current_problems() == []
    clock.advance(WARN_AFTER_S)
    retries.record_failure(OSError("denied"), node="w1")
    assert current_problems() == ["sync failed: w1: denied"]
    retries.record_success()
    assert current_problems() == []


def test_the_number_of_problems_is_limited():
    set_problem("invalid", *map(str, range(MAX_PROBLEMS + 5)))
    assert current_problems()[MAX_PROBLEMS:] == ["and 5 more problems"]
