"""Programs that succeed, fail, hang, end without reading, and are not there."""

import asyncio
import os
import sys
import time

import pytest

from kubus.runtime.system.command import CommandError, run


@pytest.mark.processes
def test_a_programs_input_and_output_are_passed():
    assert asyncio.run(run("cat", text="x" * 300_000)) == "x" * 300_000


@pytest.mark.processes
@pytest.mark.parametrize("text", ["", "y" * 300_000])
def test_program_may_ignore_its_input(text):
    assert asyncio.run(run("true", text=text)) == ""


@pytest.mark.processes
def test_failure_includes_stderr():
    with pytest.raises(CommandError, match=r"ls /no/such/place: .*No such file"):
        asyncio.run(run("ls", "/no/such/place"))
    with pytest.raises(CommandError, match="exit status 1"):
        asyncio.run(run("false"))


def test_missing_program_is_named_in_the_error():
    with pytest.raises(CommandError, match="kubus-no-such-program is not installed"):
        asyncio.run(run("kubus-no-such-program"))


@pytest.mark.processes
def test_a_program_that_hangs_is_killed_at_the_deadline():
    begin = time.monotonic()
    with pytest.raises(CommandError, match="timed out after"):
        asyncio.run(run("sleep", "60", deadline_s=0.2))
    assert time.monotonic() - begin < 30


@pytest.mark.processes
def test_leftover_subprocess_is_not_awaited():
    assert asyncio.run(run("sh", "-c", "sleep 12 & echo here", deadline_s=10)) == "here\n"


@pytest.mark.processes
def test_command_works_without_pidfd(monkeypatch):
    def forbidden(pid, flags=0):
        raise PermissionError

    monkeypatch.setattr(os, "pidfd_open", forbidden, raising=False)  # some builds of Python have none
    assert asyncio.run(run("cat", text="x")) == "x"


@pytest.mark.processes
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has pidfds")
def test_waiting_needs_no_thread_if_python_lacks_pidfd_open(monkeypatch):
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    monkeypatch.delattr(asyncio, "to_thread")
    assert asyncio.run(run("cat", text="x")) == "x"


def until_a_child_has_ended() -> None:
    os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT)


@pytest.mark.processes
def test_caller_may_be_cancelled_as_the_program_exits():
    async def main() -> None:
        running = asyncio.create_task(run("true"))
        await asyncio.sleep(0)  # it has begun
        until_a_child_has_ended()  # which the loop does not know yet
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running

    asyncio.run(main())
