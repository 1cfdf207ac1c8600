"""Repeatedly runs the user's availability probe, a shell command or a URL, while faults are injected.

The host of a probe URL must be localhost, a loopback address or an address in the cluster, because resolving a host
name would contact other servers. A probe command may contact any host.
"""

import asyncio
import contextlib
import ipaddress
import os
import signal
import tempfile
from collections.abc import Awaitable, Callable, Collection, Mapping
from urllib.parse import urlsplit

from kubus.actors.kubelet.probes.http_get import HttpProbeError, http_get
from kubus.chaos.observations import PROBE_EVENT, Outage
from kubus.chaos.steady_state import NotSteady
from kubus.chaos.timeline import TimelineRecorder
from kubus.chaos.verdict import is_tolerated
from kubus.verdict import last_lines

PROBE_INTERVAL_S = 0.1  # pause between attempts
PROBE_TIMEOUT_S = 30.0  # the default for one attempt; a request may have to wait for several pauses of 5 s
FIRST_SUCCESS_TIMEOUT_S = 30.0  # before any fault, the probe is retried for this long
MAX_OUTPUT_LENGTH = 2000  # of a failed attempt; the end is kept, where the error usually is
MAX_OUTPUT_LINES = 10
SUCCESS_STATUSES = range(200, 400)  # successful HTTP statuses, as for kubelet probes

Probe = Callable[[float], Awaitable[str]]  # takes a timeout, and returns the error or ""


class InvalidProbeError(ValueError):
    """The URL or timeout of a chaos test's availability probe is invalid. The user sees the message."""


def is_url(probe: str) -> bool:
    return probe.startswith(("http://", "https://"))


def create_probe(probe: str, networks: Collection[str], environment: Mapping[str, str]) -> Probe:
    """Return a function that runs the user's availability probe once.

    A probe command runs in this process's environment, extended by `environment`. Raises InvalidProbeError if the
    address in a probe URL is neither local nor in `networks`.
    """
    if not is_url(probe):
        return lambda timeout_s: _probe_command(probe, environment, timeout_s)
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


class ProbeMonitor:
    """Runs the probe, and records its outages in the timeline.

    Only failed attempts count. The time that the probe itself needs is not an outage, or else a slow probe or a busy
    machine would fail the test.
    """

    def __init__(self, probe: Probe, timeout_s: float, recorder: TimelineRecorder) -> None:
        self._probe = probe
        self._timeout_s = timeout_s
        self._recorder = recorder
        self._usual_s = 0.0  # the duration of a successful attempt before any fault
        self._outage: Outage | None = None  # the current one
        self._last_success_began_s = -1.0

    async def wait_for_first_success(self) -> None:
        """Raise NotSteady if the probe does not succeed before any fault."""
        deadline_s = self._recorder.elapsed_s() + FIRST_SUCCESS_TIMEOUT_S
        while True:
            began_s = self._recorder.elapsed_s()
            error = await self._probe(self._timeout_s)
            if not error:
                self._usual_s = self._recorder.elapsed_s() - began_s
                return
            if self._recorder.elapsed_s() >= deadline_s:
                raise NotSteady(f"the probe never succeeded; last attempt: {error}")
            await asyncio.sleep(PROBE_INTERVAL_S)

    async def run(self) -> None:
        """Run the probe repeatedly until canceled."""
        while True:
            began_s = self._recorder.elapsed_s()
            error = await self._probe(self._timeout_s)
            self.record_attempt(began_s, self._recorder.elapsed_s(), error)
            await asyncio.sleep(PROBE_INTERVAL_S)

    async def wait_for_last_result(self) -> None:
        """Wait until an attempt that begins from now on has succeeded, or the current outage is too long."""
        now_s, timeline = self._recorder.elapsed_s(), self._recorder.timeline
        while True:
            if self._last_success_began_s >= now_s or (self._outage and not is_tolerated(timeline, self._outage)):
                return
            await asyncio.sleep(PROBE_INTERVAL_S)

    def record_attempt(self, began_s: float, ended_s: float, error: str) -> None:
        timeline = self._recorder.timeline
        if error and self._outage is None:
            self._outage = Outage(round(min(began_s + self._usual_s, ended_s), 3), ended_s, error)
            timeline.outages.append(self._outage)
            self._recorder.record_event(PROBE_EVENT, f"failed: {error}")
        elif self._outage is not None and error:
            self._outage.end_s, self._outage.error = ended_s, error
        else:
            if self._outage is not None:
                self._outage.end_s = began_s
                self._recorder.record_event(PROBE_EVENT, f"succeeded after an outage of {self._outage.length_s:.2f} s")
            self._outage, self._last_success_began_s = None, began_s
            timeline.answers.append(ended_s)
            timeline.slowest_probe_s = max(timeline.slowest_probe_s, round(ended_s - began_s, 3))


async def _probe_url(scheme: str, host: str, port: int, path: str, timeout_s: float) -> str:
    try:
        async with asyncio.timeout(timeout_s):
            status, body = await http_get(scheme, host, port, path)
    except HttpProbeError as error:
        return _with_output("the request failed", str(error))
    except TimeoutError:
        return _timeout_message(timeout_s)
    return "" if status in SUCCESS_STATUSES else _with_output(f"HTTP status {status}", body.decode(errors="replace"))


async def _probe_command(command: str, environment: Mapping[str, str], timeout_s: float) -> str:
    """Run a shell command. On timeout or cancellation, its process group is killed."""
    with tempfile.TemporaryFile() as output:  # a pipe would stay open as long as a background process of the command
        process = await asyncio.create_subprocess_shell(
            command,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
            env=os.environ | dict(environment),
        )
        try:
            status = await asyncio.wait_for(process.wait(), timeout_s)
            error = f"exit status {status}" if status else ""
        except TimeoutError:
            error = _timeout_message(timeout_s)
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
