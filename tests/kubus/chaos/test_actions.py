"""The user's functions and commands as faults."""

import asyncio
import contextlib
import os
import subprocess
import threading
from types import SimpleNamespace

import pytest

from kubus import Action, NoEffectError
from kubus.chaos.faults import CustomFault
from kubus.chaos.planning.plan import FaultTargets, generate_schedule
from kubus.chaos.programs.actions import performing, split_faults
from kubus.chaos.programs.options import ChaosOptions
from kubus.cluster.redirection.redirection import Launch


def perform(action: Action, during=lambda: None) -> bool:
    async def scenario():
        async with performing(action, Launch({"REASON": "no leader"})) as is_lasting:
            during()
            return is_lasting

    return asyncio.run(scenario())


def test_a_lasting_action_is_undone_after_an_error():
    calls, lock = [], threading.RLock()  # only its owner can release it

    @contextlib.contextmanager
    def blocking():
        with lock:
            calls.append("do")
            yield
        calls.append("undo")

    @contextlib.asynccontextmanager
    async def asynchronous():
        with blocking():
            yield

    pair = Action("a", lambda: calls.append("do"), undo=lambda: calls.append("undo"))
    for action in (Action("a", blocking), Action("a", asynchronous), pair):
        calls.clear()
        assert perform(action, lambda: calls.append("hold"))
        with pytest.raises(ZeroDivisionError):
            perform(action, lambda: 1 / 0)
        assert calls == ["do", "hold", "undo", "do", "undo"]
    assert not perform(Action("a", lambda: None))


def test_a_context_is_left_even_if_the_run_is_interrupted_while_it_begins():
    is_entering, may_enter, has_left = threading.Event(), threading.Event(), threading.Event()

    @contextlib.contextmanager
    def slow():
        is_entering.set()
        may_enter.wait()
        yield
        has_left.set()

    async def scenario():
        task = asyncio.create_task(performing(Action("a", slow), Launch({})).__aenter__())
        await asyncio.to_thread(is_entering.wait)
        task.cancel()
        may_enter.set()
        await asyncio.wait([task])

    asyncio.run(scenario())
    assert has_left.is_set()


@pytest.mark.processes
@pytest.mark.parametrize(
    ("action", "reason"),
    [
        (Action("a", "echo $REASON; exit 3"), "exit status 3: no leader"),
        (Action("a", "true", undo="false"), "exit status 1 .in undo"),
        (Action("a", lambda: 1 / 0), "ZeroDivisionError"),
        (Action("a", lambda: asyncio.sleep(0, False)), "it returned False"),
        (Action("a", lambda: subprocess.CompletedProcess([], 2)), "returncode=2"),
        (Action("a", lambda: os.system("false")), "it returned 256"),
        (Action("a", "true", undo=lambda: subprocess.call("false")), "it returned 1;"),
        (Action("a", lambda: OSError("no space")), "no space"),
        (Action("a", lambda: SimpleNamespace(status_code=503)), "503"),
        (Action("a", lambda: asyncio.Event().wait(), timeout_s=0.05), "no result within 0.05 s"),
    ],
)
def test_an_action_that_fails_has_no_effect(action, reason):
    with pytest.raises(NoEffectError, match=reason):
        perform(action)


@pytest.mark.parametrize("result", [0, True, 204, "", subprocess.CompletedProcess([], 0)])
def test_an_action_can_return_its_success(result):
    assert perform(Action("a", lambda: result, undo=lambda: result))


@pytest.mark.parametrize(
    ("faults", "message"),
    [
        ([lambda db: None], r"must be a function of \(\)"),
        ([lambda: (yield)], "is a generator"),
        ([contextlib.nullcontext()], "pass a function that returns"),
        ([lambda: 1, lambda: 2], "two faults are named '<lambda>'"),
        (Action("kill", "true"), "two faults are named 'kill'"),
    ],
)
def test_a_mistake_is_refused_before_the_run(faults, message):
    with pytest.raises((TypeError, ValueError), match=message):
        ChaosOptions(0, 1.0, None, actions=split_faults(faults)[1]).validate()


@pytest.mark.parametrize("name", ["slow-disk", "lose-messages"])
def test_an_action_keeps_a_name_that_a_built_in_fault_got_later(name):
    ChaosOptions(0, 1.0, None, actions=(Action(name, "true"),)).validate()
    (step,) = generate_schedule(0, 0.0, [name], FaultTargets(("state@m1",), actions=(name,)))
    assert isinstance(step.fault, CustomFault) and step.fault.name == name
