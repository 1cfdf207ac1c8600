"""The supervisor's background work shows its failure, and resumes."""

import asyncio

import pytest

from kubus.runtime import environment
from kubus.runtime.problems import current_problems, set_problem
from kubus.runtime.supervisor.maintenance import RECOVERED_AFTER_S, keep_running
from tests.simulated.faults import virtual_time
from tests.support.polling import until


@pytest.fixture(autouse=True)
def new_process_state(monkeypatch):
    monkeypatch.setattr(environment.current(), "_states", {})


@pytest.mark.parametrize("error", [IsADirectoryError("bad disk"), ExceptionGroup("group", [KeyError("bad disk")])])
def test_a_failure_is_a_problem_until_the_work_runs_again(error):
    errors, rounds, log = [error], [], []

    async def work():
        while True:
            await asyncio.sleep(2)
            if errors:
                set_problem("of this attempt", "ends with it")
                raise errors[0]
            rounds.append(1)

    async def scenario():
        running = asyncio.create_task(keep_running("snapshots", work, lambda *line: log.append(line)))
        (problem,) = await until(current_problems, limit_s=100, interval_s=0.5)
        assert "snapshots" in problem and "bad disk" in problem and "Traceback" in log[0][1]
        for _ in range(int(10 * RECOVERED_AFTER_S)):
            await asyncio.sleep(1)
            assert current_problems() == [problem]
        errors.clear()
        await until(lambda: rounds and not current_problems(), limit_s=100, interval_s=0.5)
        running.cancel()
        await asyncio.wait([running])
        assert asyncio.all_tasks() == {asyncio.current_task()}

    virtual_time.run(scenario())


def test_work_that_has_finished_is_not_repeated():
    calls = []

    async def work():
        calls.append(1)

    virtual_time.run(keep_running("manifests", work, pytest.fail))
    assert calls == [1]
