"""Tests the polling helpers."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from tests.simulated.faults import virtual_time
from tests.support.polling import eventually, until


def until_in_virtual_time(*arguments, **options):
    return virtual_time.run(until(*arguments, **options))


FORMS = [(eventually, Mock), (until_in_virtual_time, Mock), (until_in_virtual_time, AsyncMock)]


@pytest.mark.parametrize(("wait", "condition"), FORMS)
def test_only_the_listed_errors_are_retried(wait, condition):
    options = {"interval_s": 0, "retry_on": (KeyError,)}
    assert wait(condition(side_effect=[None, KeyError(), "ready"]), **options) == "ready"
    with pytest.raises(TimeoutError, match="^from the condition$"):
        wait(condition(side_effect=[None, TimeoutError("from the condition"), "ready"]), **options)


@pytest.mark.parametrize(("wait", "condition"), FORMS)
def test_a_timeout_names_the_condition_and_its_last_result(wait, condition):
    with pytest.raises((AssertionError, TimeoutError), match=r"waiting for: a Pod; last result: \[\]"):
        wait(condition(return_value=[]), "a Pod", 0)


def test_the_limit_is_in_virtual_time_and_interrupts_a_condition_that_hangs():
    async def scenario():
        with pytest.raises(TimeoutError):
            await until(asyncio.Event().wait, limit_s=3600)
        return asyncio.get_running_loop().time()

    assert virtual_time.run(scenario()) == 3600
