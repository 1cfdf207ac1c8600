"""The command of `kubus run` gets the same signals and job control as without Kubus. No cluster is needed for that."""

import contextlib
import fcntl
import os
import signal
import subprocess
import sys
import termios
from collections.abc import Iterator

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
    words = ([sys.executable, "-c", WRAPPER] if is_wrapped else []) + [*command]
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
    for number in PRINTED_SIGNALS[:-1]:
        job.send(number, "process")
        assert job.received() == [number]


def test_a_signal_to_the_group_arrives_at_most_twice(job: Job):
    for number in PRINTED_SIGNALS[:-1]:
        job.send(number, "group")
        assert job.received() in ([number], [number, number])


@pytest.mark.parametrize("send", [os.kill, os.killpg])
def test_the_sigterm_of_a_ci_runner_ends_the_command_and_its_children(send):
    words = sys.executable, "-c", WRAPPER, "sh", "-c", "sleep 999 & echo; wait"
    with subprocess.Popen(words, stdout=subprocess.PIPE, start_new_session=True) as process:
        process.stdout.readline()
        send(process.pid, signal.SIGTERM)
        process.communicate(timeout=60)  # `sleep` has the pipe too
    assert process.returncode == 128 + signal.SIGTERM


def test_the_keys_of_a_terminal_interrupt_and_stop_the_command():
    keyboard, device = os.openpty()
    script = '"$@"; echo "stopped $?"; read -r; fg >/dev/null; echo "ended $?"'
    words = "bash", "-mc", script, "bash", sys.executable, "-c", WRAPPER, sys.executable, "-c", PRINTER

    def take_terminal() -> None:
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)
        _reset_keyboard_signals()

    files = {"stdin": device, "stdout": subprocess.PIPE, "stderr": device}
    with subprocess.Popen(words, **files, text=True, start_new_session=True, preexec_fn=take_terminal) as shell:
        command = psutil.Process(int(shell.stdout.readline()))
        wrapper = command.parent()

        def lines_until(number: int) -> list[str]:
            wrapper.send_signal(number)
            return [line.strip() for line in iter(shell.stdout.readline, f"{number:d}\n")]

        try:
            assert lines_until(LAST_SIGNAL) == []
            os.write(keyboard, b"\x03")
            assert int(shell.stdout.readline()) == signal.SIGINT
            assert lines_until(LAST_SIGNAL) == []
            assert lines_until(signal.SIGINT) == []  # one from a program is forwarded
            os.write(keyboard, b"\x1a")
            assert shell.stdout.readline() == f"stopped {128 + signal.SIGTSTP}\n"
            assert command.status() == wrapper.status() == psutil.STATUS_STOPPED
            os.write(keyboard, b"\n")
            assert int(shell.stdout.readline()) == signal.SIGCONT
            wrapper.terminate()
            assert shell.stdout.read().endswith(f"ended {128 + signal.SIGTERM}\n")
        finally:
            with contextlib.suppress(psutil.NoSuchProcess):
                wrapper.kill()
            os.close(keyboard)
            os.close(device)


@pytest.mark.parametrize("caller", [(), ("sh", "-c", '"$@"; exit $?', "sh")])
def test_a_caller_without_a_terminal_also_signals_the_children_of_the_command(caller):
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
    for number, stopped in ((signal.SIGTSTP, "process"), (signal.SIGTSTP, "command"), (signal.SIGSTOP, "group")):
        for continued in ("process", "group"):
            job.send(number, stopped)
            assert os.WSTOPSIG(os.waitpid(job.process.pid, os.WUNTRACED)[1]) == number
            eventually(lambda: job.command.status() == psutil.STATUS_STOPPED, "the command stops")
            job.send(signal.SIGCONT, continued)
            assert set(job.received()) == {signal.SIGCONT}, (number, stopped, continued)


def test_a_command_that_is_paused_without_a_terminal_does_not_stop_the_run():
    words = sys.executable, "-c", WRAPPER, "sh", "-c", "echo $$; kill -STOP $$; exit 3"
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        try:
            job, wrapper = Job(process), psutil.Process(process.pid)
            eventually(lambda: job.command.status() == psutil.STATUS_STOPPED, "the command stops")
            eventually(lambda: wrapper.status() != psutil.STATUS_RUNNING, "the stop is noticed")
            job.send(signal.SIGCONT, "command")
            assert process.wait(60) == 3
        finally:
            process.kill()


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
