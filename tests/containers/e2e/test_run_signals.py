"""The command of `kubus run` gets the same signals and job control as without Kubus. No cluster is needed for that."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.support.polling import eventually

pytestmark = pytest.mark.processes

WRAPPER = """
import os, sys
from kubus.harness.suite_command import SignalExit, run_command
with SignalExit() as ending:
    status, _, ending.number = run_command(sys.argv[1:], os.environ)
sys.exit(status)
"""
# Prints each signal, and acts on SIGTSTP and SIGTERM as a program without a handler does.
PRINTER = """
import os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, awaited := signal.valid_signals() - {signal.SIGTSTP, signal.SIGTERM})
print(os.getpid(), flush=True)
while True:
    print(int(signal.sigwaitinfo(awaited).si_signo), flush=True)
"""
LAST_SIGNAL = signal.SIGRTMAX  # pending signals are received in the order of their numbers
PRINTED_SIGNALS = sorted(signal.valid_signals() - {signal.SIGKILL, signal.SIGTSTP, signal.SIGSTOP, signal.SIGTERM})


class Job:
    """A process group, as a shell with job control makes one."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process, self.command = process, psutil.Process(int(process.stdout.readline()))

    def send(self, number: int, target: str) -> None:
        os.kill({"process": self.process.pid, "group": -self.process.pid, "command": self.command.pid}[target], number)

    def received(self) -> list[int]:
        """Return the signals since the last call. A further one marks the end of the list."""
        self.send(LAST_SIGNAL, "process")
        return [*map(int, iter(self.process.stdout.readline, f"{LAST_SIGNAL:d}\n"))]


def start(*command: str, is_wrapped: bool = True, **options) -> subprocess.Popen[str]:
    words = [sys.executable, "-c", WRAPPER] * is_wrapped + [*command]
    return subprocess.Popen(words, stdout=subprocess.PIPE, text=True, process_group=0, **options)


@pytest.fixture(params=["wrapped", "bare"])
def job(request: pytest.FixtureRequest) -> Iterator[Job]:
    """The bare command shows that the expectations are the kernel's."""
    with start(sys.executable, "-c", PRINTER, is_wrapped=request.param == "wrapped") as process:
        try:
            yield Job(process)
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def test_every_signal_arrives_once(job: Job):
    for target in ("process", "group"):
        for number in PRINTED_SIGNALS[:-1]:
            job.send(number, target)
            assert job.received() == [number], (target, number)


@pytest.mark.parametrize("caller", [(), ("sh", "-c", '"$@"; exit $?', "sh")])
def test_a_caller_without_a_terminal_also_signals_the_children_of_the_command(caller):
    """Release 1.0.0 did so."""
    script = 'trap "echo trapped >&2" USR1; "$@" & while :; do wait; done'
    words = [*caller, sys.executable, "-c", WRAPPER, "sh", "-c", script, "sh", sys.executable, "-c", PRINTER]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(words, **pipes, text=True, start_new_session=True) as process:
        try:
            child = psutil.Process(int(process.stdout.readline()))
            wrapper = child.parent().parent()
            wrapper.send_signal(signal.SIGUSR1)
            assert process.stderr.readline() == "trapped\n"
            assert int(process.stdout.readline()) == signal.SIGUSR1
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def test_a_stop_and_its_end_reach_both_processes(job: Job):
    for number in (signal.SIGTSTP, signal.SIGSTOP):
        for stopped, continued in (
            *(("group", "group"), ("group", "process"), ("process", "process"), ("process", "group")),
            *(("command", "command"), ("command", "group")),
        ):
            job.send(number, stopped)
            assert os.WSTOPSIG(os.waitpid(job.process.pid, os.WUNTRACED)[1]) == number
            eventually(lambda: job.command.status() == psutil.STATUS_STOPPED, "the command stops")
            job.send(signal.SIGCONT, continued)
            assert job.received() == [signal.SIGCONT], (number, stopped, continued)


@pytest.mark.parametrize("name", ["INT", "QUIT", "KILL", "PIPE", "ALRM"])
def test_a_program_gets_the_status_that_a_shell_would_report(name: str):
    with start("sh", "-c", f"ulimit -c 0; kill -{name} $$", preexec_fn=_reset_keyboard_signals) as process:
        assert process.wait() == 128 + signal.Signals[f"SIG{name}"]


@pytest.mark.parametrize("name", ["KILL", "ALRM", "SEGV"])
def test_a_shell_sees_the_signal_that_ended_the_command(name: str):
    """Only a death by the signal makes the shell print its name."""

    def output(*wrapper: str) -> str:
        shell = ["sh", "-c", 'ulimit -c 0; "$@"; echo $?', "sh", *wrapper, "sh", "-c", f"kill -{name} $$"]
        return subprocess.run(shell, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout

    assert signal.strsignal(signal.Signals[f"SIG{name}"]) in output(sys.executable, "-c", WRAPPER)
    assert output(sys.executable, "-c", WRAPPER).splitlines()[-1] == output().splitlines()[-1]


def _reset_keyboard_signals() -> None:
    """A shell script ignores them in the tests that it runs in the background."""
    for number in (signal.SIGINT, signal.SIGQUIT):
        signal.signal(number, signal.SIG_DFL)


def test_an_exit_status_above_128_stays_a_status():
    with start("sh", "-c", "exit 130") as process:
        assert process.wait() == 130


def test_the_command_inherits_the_ignored_and_blocked_signals():
    def prepare() -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR2})
        for number in (signal.SIGHUP, signal.SIGINT, signal.SIGCHLD):
            signal.signal(number, signal.SIG_IGN)

    command = "grep", "-E", "^Sig(Blk|Ign)", "/proc/self/status"
    with start(*command, preexec_fn=prepare) as wrapped, start(*command, is_wrapped=False, preexec_fn=prepare) as bare:
        assert wrapped.stdout.read() == bare.stdout.read() != ""


def test_a_command_with_its_own_group_gets_the_signals_of_the_job():
    with start(sys.executable, "-c", f"import os; os.setpgid(0, 0){PRINTER}") as process:
        try:
            job = Job(process)
            job.send(signal.SIGINT, "group")
            assert job.received() == [signal.SIGINT]
        finally:
            process.terminate()


def test_a_stop_that_has_ended_before_it_is_noticed_is_not_shared():
    """The group stops just before `kubus run` looks for a stop of its command, and only `kubus run` is continued."""
    race = """
import os, signal, sys
def stop_and_wait(pid, options, waitpid=os.waitpid):
    if options & os.WUNTRACED:
        os.waitpid = waitpid
        sys.stdin.readline()
        os.killpg(0, signal.SIGSTOP)
    return waitpid(pid, options)
os.waitpid = stop_and_wait
"""
    words = sys.executable, "-c", race + WRAPPER, sys.executable, "-c", PRINTER
    with start(*words, is_wrapped=False, stdin=subprocess.PIPE) as process:
        try:
            job = Job(process)
            process.stdin.close()
            os.waitpid(process.pid, os.WUNTRACED)
            eventually(lambda: job.command.status() == psutil.STATUS_STOPPED, "the command stops")
            job.send(signal.SIGCONT, "process")
            assert job.received() == [signal.SIGCONT]
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def test_a_sigcont_between_two_readings_of_the_witness_arrives_once(tmp_path: Path):
    """The witness has seen `kubus run` stopped, and sees the command after the group has been continued."""
    os.mkfifo(barrier := tmp_path / "barrier")
    race = f"""
import os, signal
from kubus.harness import signal_witness
def continue_group_after_reading(process, is_stopped=signal_witness._is_stopped, parent=os.getpid()):
    answer = is_stopped(process)
    if answer and process.pid == parent and any(is_stopped(each) for each in process.children()):
        os.killpg(0, signal.SIGCONT)
        open({str(barrier)!r}).close()
    return answer
signal_witness._is_stopped = continue_group_after_reading
"""
    with start(sys.executable, "-c", race + WRAPPER, sys.executable, "-c", PRINTER, is_wrapped=False) as process:
        try:
            job = Job(process)
            job.send(signal.SIGSTOP, "process")
            assert int(process.stdout.readline()) == signal.SIGCONT
            barrier.write_text("")
            assert job.received() == []
        finally:
            os.killpg(process.pid, signal.SIGKILL)
