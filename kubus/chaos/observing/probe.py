"""Repeatedly runs the user's availability probe, a shell command, a URL or a function, while faults are injected.

The host of a probe URL must be localhost, a loopback address or an address in the cluster, because resolving a host
name would contact other servers. A probe command may contact any host.
"""

import asyncio
import contextlib
import functools
import inspect
import ipaddress
import os
import signal
import tempfile
import threading
from collections.abc import Awaitable, Callable, Collection
from concurrent.futures import Future
from urllib.parse import urlsplit

from kubus.actors.kubelet.probes.http_get import HttpProbeError, http_get
from kubus.chaos.checks.observations import FAULT_INJECTED, PROBE_EVENT
from kubus.chaos.checks.outages import OutageTracker
from kubus.chaos.checks.workload import is_tolerated, longest_outage
from kubus.chaos.history.behavior import PROBE, judge_recovery, measure
from kubus.chaos.history.operations import Kind, Operation, Status
from kubus.chaos.recording.observer import NotSteady, Observer
from kubus.chaos.recording.timeline import TimelineRecorder
from kubus.chaos.workload.replies import ERROR_STATUSES, CallError, raise_returned_error
from kubus.chaos.workload.session import describe_error
from kubus.cluster.redirection.redirection import Launch
from kubus.verdict import last_lines

PROBE_INTERVAL_S = 0.1  # pause between attempts
PROBE_TIMEOUT_S = 30.0  # the default for one attempt; a request may have to wait for several pauses of 5 s
FIRST_SUCCESS_TIMEOUT_S = 30.0  # before any fault, the probe is retried for this long
BASELINE_ATTEMPTS = 3  # their median is the usual duration, so that one cold start cannot hide later outages
MAX_OUTPUT_LENGTH = 2000  # of a failed attempt; the end is kept, where the error usually is
MAX_OUTPUT_LINES = 10
SUCCESS_STATUSES = range(200, 400)  # successful HTTP statuses, as for kubelet probes

Probe = Callable[[float], Awaitable[str]]  # takes a timeout, and returns the error or ""


class InvalidProbeError(ValueError):
    """The URL or timeout of a chaos test's availability probe is invalid. The user sees the message."""


def is_url(probe: str) -> bool:
    return probe.startswith(("http://", "https://"))


def describe_probe(probe: str | Callable[[], object]) -> str:
    return f"{getattr(probe, '__name__', 'function')}()" if callable(probe) else probe


def is_function(description: str) -> bool:
    """Return whether a recorded probe was a function. No valid shell command ends like this."""
    return description.endswith("()") and " " not in description and not is_url(description)


def create_probe(probe: str | Callable[[], object], networks: Collection[str], launch: Callable[[], Launch]) -> Probe:
    """Return a function that runs the user's availability probe once.

    Raises InvalidProbeError if the address in a probe URL is neither local nor in `networks`, and for a command the
    errors of `launch`.
    """
    if callable(probe):
        return functools.partial(_probe_function, probe, [])
    if not is_url(probe):
        prepared = launch()
        return lambda timeout_s: run_command(probe, prepared, timeout_s, _timeout_message(timeout_s))
    parts = urlsplit(probe)
    host = "127.0.0.1" if parts.hostname == "localhost" else parts.hostname or ""
    try:
        address, port = ipaddress.ip_address(host), parts.port or {"http": 80, "https": 443}[parts.scheme]
    except ValueError:
        raise InvalidProbeError(
            f"{probe}: the probe host must be an IP address or localhost; use a command to probe a host name"
        ) from None
    if not (address.is_loopback or any(address in ipaddress.ip_network(network) for network in networks)):
        raise InvalidProbeError(
            f"{probe} is neither on this machine nor in the cluster; use a command to probe other hosts"
            if networks
            else f"this machine has no route to {probe}; probe a published port, or a command with `kubus shell`"
        )
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return lambda timeout_s: _probe_url(parts.scheme, host, port, path, timeout_s)


class ProbeMonitor(Observer):
    """Runs the probe. Its attempts are judged like the writes of a workload that has one client and no read."""

    def __init__(self, probe: Probe, timeout_s: float, recorder: TimelineRecorder) -> None:
        self._probe = probe
        self._timeout_s = timeout_s
        self._recorder = recorder
        self._outages = OutageTracker(recorder.timeline.outages, recorder.timeline.gap_s)
        self._baseline: list[Operation] = []  # the attempts of the preparation, from the first success on
        self._attempts: list[Operation] = []

    async def prepare(self) -> None:
        self._recorder.report_progress("for the first successful probe")
        deadline_s = self._recorder.elapsed_s() + FIRST_SUCCESS_TIMEOUT_S
        while True:
            began_s = self._recorder.elapsed_s()
            error = await self._probe(self._timeout_s)
            if self._baseline or not error:
                self._baseline.append(_as_operation(began_s, self._recorder.elapsed_s(), error))
            is_over = self._recorder.elapsed_s() >= deadline_s
            if sum(not each.error for each in self._baseline) >= (1 if is_over else BASELINE_ATTEMPTS):
                self._outages.usual_s = measure(self._baseline)[0].latency_s
                return
            if is_over:
                raise NotSteady(f"the probe never succeeded; last attempt: {error}")
            await asyncio.sleep(PROBE_INTERVAL_S)

    async def run(self) -> None:
        while True:
            began_s = self._recorder.elapsed_s()
            error = await self._probe(self._timeout_s)
            self.record_attempt(began_s, self._recorder.elapsed_s(), error)
            await asyncio.sleep(PROBE_INTERVAL_S)

    async def settle(self) -> None:
        """Wait until the probe works as well as before the faults, an outage is too long, or the time is over."""
        since_s, first, timeline = self._recorder.elapsed_s(), len(self._attempts), self._recorder.timeline
        struck_s = min((event.at_s for event in timeline.events if event.what == FAULT_INJECTED), default=0.0)
        calm = [] if timeline.is_scripted else [each for each in self._attempts if each.end_s < struck_s]
        baseline = measure(self._baseline + calm)
        while self._outages.current is None or is_tolerated(timeline, self._outages.current):
            recent, now_s = self._attempts[first:], self._recorder.elapsed_s()
            if any(each.start_s >= since_s and not each.error for each in recent):
                if not (timeline.outages and is_tolerated(timeline, longest_outage(timeline))):
                    return  # it has never failed, or the test already has
                if found := judge_recovery(baseline, recent, [PROBE], since_s, now_s, timeline.recovery_timeout_s):
                    timeline.degraded_probe = "; ".join(found.failures)  # the gap limits its latency
                    return
            await asyncio.sleep(PROBE_INTERVAL_S)

    def record_attempt(self, began_s: float, ended_s: float, error: str) -> None:
        timeline = self._recorder.timeline
        self._attempts.append(_as_operation(began_s, ended_s, error))
        if outage := self._outages.add(began_s, ended_s, error):
            text = f"failed: {error}" if error else f"succeeded after an outage of {outage.length_s:.2f} s"
            self._recorder.record_event(PROBE_EVENT, text)
        if not error:
            timeline.answers.append(ended_s)
            timeline.slowest_probe_s = max(timeline.slowest_probe_s, round(ended_s - began_s, 3))


def _as_operation(began_s: float, ended_s: float, error: str) -> Operation:
    status = Status.UNKNOWN if error else Status.ACKNOWLEDGED
    return Operation(Kind.WRITE, None, None, status, began_s, ended_s, member=PROBE, error=error)


async def _probe_function(function: Callable[[], object], numbers: list[int], timeout_s: float) -> str:
    """Call the function in a thread, where it can use the caller's objects, such as a forwarded port.

    `numbers` collects the first integers that it returns.
    """
    called: Future[object] = Future()
    called.set_running_or_notify_cancel()

    def call() -> None:
        try:
            called.set_result(function())
        except BaseException as error:  # noqa: BLE001 - such as that of `pytest.fail`
            called.set_exception(CallError(describe_error(error)))

    threading.Thread(target=call, name="kubus-probe", daemon=True).start()  # one that hangs must not delay the exit
    try:
        async with asyncio.timeout(timeout_s) as limit:
            result = await asyncio.wrap_future(called)
            result = await result if inspect.isawaitable(result) else result
            raise_returned_error(result)
            if isinstance(result, int):  # a number is an HTTP status only if the first results were too
                if len(numbers) < BASELINE_ATTEMPTS:
                    numbers.append(result)
                if result in ERROR_STATUSES and set(numbers) <= {200, 201, 204}:
                    return f"HTTP status {result}"
            return "" if result is None or result else f"returned {result!r:.100}"
    except Exception as error:  # noqa: BLE001 - any error of the user's function is a failed attempt
        return _timeout_message(timeout_s) if limit.expired() else describe_error(error)


async def _probe_url(scheme: str, host: str, port: int, path: str, timeout_s: float) -> str:
    try:
        async with asyncio.timeout(timeout_s):
            status, body = await http_get(scheme, host, port, path)
    except HttpProbeError as error:
        return _with_output("the request failed", str(error))
    except TimeoutError:
        return _timeout_message(timeout_s)
    return "" if status in SUCCESS_STATUSES else _with_output(f"HTTP status {status}", body.decode(errors="replace"))


async def run_command(command: str, launch: Launch, timeout_s: float, timeout_error: str) -> str:
    """Run a shell command, and return its error or "". On timeout or cancellation, its process group is killed."""
    with tempfile.TemporaryFile() as output:  # a pipe would stay open as long as a background process of the command
        process = await asyncio.create_subprocess_shell(
            command,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
            env=launch.environment,
            preexec_fn=launch.enter,
        )
        try:
            async with asyncio.timeout(timeout_s):
                status = await process.wait()
            error = f"exit status {status}" if status else ""
        except TimeoutError:
            error = timeout_error
        finally:
            if process.returncode is None:
                with contextlib.suppress(ProcessLookupError):  # it has just exited
                    os.killpg(process.pid, signal.SIGKILL)
                await process.wait()
        output.seek(max(0, os.fstat(output.fileno()).st_size - MAX_OUTPUT_LENGTH))
        return error and _with_output(error, output.read(MAX_OUTPUT_LENGTH).decode(errors="replace"))


def _timeout_message(timeout_s: float) -> str:
    return f"no result within the probe timeout of {timeout_s:g} s"


def _with_output(error: str, output: str) -> str:
    """Append the end of the output, without the characters that control a terminal."""
    return "\n    ".join([error, *last_lines(output[-MAX_OUTPUT_LENGTH:].strip(), MAX_OUTPUT_LINES).splitlines()])
