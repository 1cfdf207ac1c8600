"""Tests of which probe targets are allowed and what counts as success."""

import asyncio
import http.server
import subprocess
import threading

import pytest

from kubus.chaos.checks.observations import Outage
from kubus.chaos.checks.outages import JITTER_S
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.observing.probe import (
    BASELINE_ATTEMPTS,
    FIRST_SUCCESS_TIMEOUT_S,
    InvalidProbeError,
    ProbeMonitor,
    create_probe,
)
from kubus.chaos.recording.observer import NotSteady
from kubus.chaos.recording.timeline import Timeline, TimelineRecorder
from kubus.cluster.redirection.redirection import Launch, unchanged_launch
from kubus.runtime.clock import ManualClock
from kubus.runtime.supervisor.process import start_time
from tests.kubus.chaos.timelines import timeline
from tests.simulated.faults import virtual_time
from tests.support.polling import eventually

LIMIT_S = 600
CLUSTER = ["10.96.0.0/16"]


@pytest.mark.parametrize(
    ("probe", "said"),
    [
        ("http://app.example/", "must be an IP address or localhost"),
        ("http://:80/", "must be an IP address or localhost"),
        ("http://127.0.0.1:port/", "must be an IP address or localhost"),
        ("https://192.0.2.7/", "neither on this machine nor in the cluster"),
        ("http://10.97.0.1/", "neither on this machine nor in the cluster"),
    ],
)
def test_external_address_is_rejected_before_any_request(probe, said):
    with pytest.raises(InvalidProbeError, match=said):
        create_probe(probe, CLUSTER, unchanged_launch)


def test_cluster_and_loopback_addresses_are_allowed():
    for probe in ("http://10.96.3.4:8080/healthz?full=1", "https://localhost/", "http://[::1]:1/"):
        assert create_probe(probe, CLUSTER, unchanged_launch)


class Answer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(int(self.path.strip("/")))
        self.end_headers()

    def log_message(self, *_):
        pass


def test_url_probe_succeeds_by_http_status():
    with http.server.HTTPServer(("127.0.0.1", 0), Answer) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        base = f"http://localhost:{server.server_port}"
        answers = {
            status: asyncio.run(create_probe(f"{base}/{status}", [], unchanged_launch)(LIMIT_S))
            for status in (200, 399, 400, 503)
        }
        server.shutdown()
    assert answers == {200: "", 399: "", 400: "HTTP status 400", 503: "HTTP status 503"}
    assert "the request failed" in asyncio.run(
        create_probe(base, [], unchanged_launch)(LIMIT_S)
    )  # the server has stopped


@pytest.mark.processes
def test_command_probe_succeeds_by_exit_status_and_is_killed_on_cancel(tmp_path):
    assert not asyncio.run(create_probe("exit 0", [], unchanged_launch)(LIMIT_S))
    assert asyncio.run(create_probe("exit 3", [], unchanged_launch)(LIMIT_S)) == "exit status 3"
    assert not asyncio.run(
        create_probe('[ "$KUBECONFIG" = ours ] && [ -n "$PATH" ]', [], lambda: Launch({"KUBECONFIG": "ours"}))(LIMIT_S)
    )

    async def give_up() -> None:
        begun = tmp_path / "begun"
        asked = asyncio.create_task(
            create_probe(f"sleep 1000 & echo $! > {begun}; wait", [], unchanged_launch)(LIMIT_S)
        )
        while not (begun.exists() and begun.read_text().endswith("\n")):
            await asyncio.sleep(0.01)
        asked.cancel()
        await asyncio.wait((asked,))

    asyncio.run(give_up())
    pid = int((tmp_path / "begun").read_text())
    eventually(lambda: start_time(pid) == 0, "what the command started has ended")


@pytest.mark.processes
def test_failed_command_reports_the_end_of_its_output():
    error = asyncio.run(
        create_probe("seq 100000; printf 'no \\033[2Jroute' >&2; exit 3", [], unchanged_launch)(LIMIT_S)
    )
    assert error.startswith("exit status 3\n") and error.endswith("100000\n    no [2Jroute") and len(error) < 200
    assert (
        asyncio.run(create_probe("sleep 1000", [], unchanged_launch)(0.01))
        == "no result within the probe timeout of 0.01 s"
    )


def monitored(attempts: list[tuple[float, str]], gap_s: float = 2.0, baseline=None) -> Timeline:
    """Monitor a probe whose attempts have these durations and errors. The first is the baseline, the last repeats."""
    attempts = [*baseline, *attempts] if baseline else attempts[:1] * BASELINE_ATTEMPTS + attempts[1:]

    async def probe(timeout_s: float) -> str:
        assert timeout_s == LIMIT_S
        duration_s, error = attempts.pop(0) if len(attempts) > 1 else attempts[0]
        await asyncio.sleep(duration_s)
        return error

    async def scenario() -> Timeline:
        recorder = TimelineRecorder(
            timeline(answers=[], gap_s=gap_s), asyncio.get_running_loop().time, lambda event: None
        )
        monitor = ProbeMonitor(probe, LIMIT_S, recorder)
        await monitor.prepare()
        recorder.reset_clock()
        recorder.timeline.events = timeline().events
        running = asyncio.create_task(monitor.run())
        await asyncio.sleep(30)
        await monitor.settle()
        running.cancel()
        recorder.timeline.result = evaluate_timeline(recorder.timeline)
        return recorder.timeline

    return virtual_time.run(scenario())


@pytest.mark.parametrize(
    ("attempts", "held"),
    [
        ([(7, "")], True),
        ([(40, "")], True),
        ([(0.1, ""), (9, ""), (0.1, "")], False),
        ([(7, ""), (8.5, ""), (7, "")], True),
        ([(0.1, ""), (0.1, "refused"), (9, ""), (0.1, "")], False),
        ([(7, ""), (7, "refused"), (7, "")], True),
        ([(7, ""), (7, "refused"), (7, "refused"), (7, "")], False),
        ([(0.1, ""), (9, "timed out"), (0.1, "")], False),
        ([(0.1, ""), (29.5, ""), (0.1, "refused")], False),
    ],
)
def test_an_outage_is_the_time_without_an_answer_beyond_the_usual(attempts, held):
    assert bool(monitored(attempts)) == held


@pytest.mark.parametrize(
    ("baseline", "held"),
    [
        ([(9, ""), (0.1, ""), (0.1, "")], False),  # a cold start
        ([(0.1, ""), (9, ""), (9, "")], True),
        ([(9, ""), (FIRST_SUCCESS_TIMEOUT_S, "")], True),
        ([(9, "refused"), (9, "refused"), *[(0.1, "")] * BASELINE_ATTEMPTS], False),
        ([(FIRST_SUCCESS_TIMEOUT_S - 1, "refused"), (9, "")], True),  # one success suffices when the time is over
    ],
)
def test_the_usual_duration_is_that_of_most_successes_before_the_faults(baseline, held):
    assert bool(monitored([(9, ""), (0.1, "")], baseline=baseline)) == held


def recorded(usual_s: float, gap_s: float, *attempts: tuple[float, float, str]) -> Timeline:
    """Record attempts with these starts, ends and errors."""
    clock = ManualClock(0.0)

    async def probe(timeout_s: float) -> str:
        clock.advance(usual_s)
        return ""

    recorder = TimelineRecorder(timeline(answers=[], gap_s=gap_s), clock.monotonic, lambda event: None)
    monitor = ProbeMonitor(probe, LIMIT_S, recorder)
    virtual_time.run(monitor.prepare())
    for attempt in attempts:
        monitor.record_attempt(*attempt)
    return recorder.timeline


@pytest.mark.parametrize(
    ("attempts", "outages"),
    [
        ([(10, 13, "a")], [Outage(12, 13, "a")]),
        ([(10, 11, "a")], [Outage(11, 11, "a")]),
        ([(10, 13, "a"), (14, 15, "b")], [Outage(12, 15, "b")]),
        ([(10, 13, "a"), (14, 15, "")], [Outage(12, 14, "a")]),
        ([(10, 13, "a"), (14, 21, "")], [Outage(12, 19, "a")]),
        ([(10, 13, "a"), (14, 16, ""), (17, 20, "b")], [Outage(12, 14, "a"), Outage(19, 20, "b")]),
        ([(10, 17, ""), (18, 20, "")], [Outage(10, 15, "answered only after 7.00 s")]),
    ],
)
def test_an_outage_excludes_the_usual_duration_of_the_attempts_at_its_ends(attempts, outages):
    assert recorded(2, 5, *attempts).outages == outages


@pytest.mark.parametrize(
    ("usual_s", "gap_s", "allowance_s"),
    [(0, 60, JITTER_S), (0, 0, JITTER_S), (8, 60, 8), (8, 0, 8), (8, 3, 3), (0, JITTER_S / 2, JITTER_S / 2)],
)
def test_a_success_may_be_late_by_jitter_but_not_by_more_than_the_gap(usual_s, gap_s, allowance_s):
    end_s = usual_s + allowance_s
    assert [len(recorded(usual_s, gap_s, (0, end_s + late_s, "")).outages) for late_s in (0, 0.01)] == [0, 1]


def test_only_successes_are_answers():
    run = recorded(2, 5, (1, 4.5, ""), (5, 20, "refused"), (21, 22, ""))
    assert (run.answers, run.slowest_probe_s) == ([4.5, 22], 3.5)


@pytest.mark.parametrize(
    ("attempts", "held"),
    [
        ([(0.1, ""), (29, ""), (0.1, "")], True),
        ([(0.1, ""), (29, ""), (3, ""), (0.1, "refused")], False),  # the success began before the end
        ([(0.1, ""), (29, ""), (3, "refused"), (0.1, "refused")], False),
        ([(0.1, ""), (29, ""), (3, "refused"), (0.1, "")], True),
    ],
)
def test_the_run_ends_only_with_a_new_success_or_an_outage_that_is_too_long(attempts, held):
    assert bool(monitored(attempts, gap_s=40)) == held


def test_errors_are_shown_during_the_run_and_before_it():
    events = monitored([(0.1, ""), (0.1, "refused"), (0.1, "refused"), (0.1, "")]).events
    assert [event.text for event in events if event.what == "probe"] == [
        "failed: refused",
        "succeeded after an outage of 0.30 s",
    ]
    with pytest.raises(NotSteady, match="never succeeded; last attempt: kubectl: not found"):
        monitored([(1, "kubectl: not found")])


def test_a_gap_of_zero_tolerates_jitter_but_no_hang():
    assert monitored([(0.1, ""), (0.5, ""), (0.1, "")], gap_s=0)
    assert "failed for 11.90 s" in str(monitored([(0.1, ""), (12, ""), (0.1, "")], gap_s=0).result)


def test_function_probe_fails_by_an_error_a_false_result_or_a_hang():
    async def refuse():
        raise TimeoutError("of the driver")

    functions = (lambda: None), (lambda: "pong"), (lambda: False), (lambda: pytest.fail("no")), refuse
    errors = [asyncio.run(create_probe(function, [], unchanged_launch)(LIMIT_S)) for function in functions]
    assert errors == ["", "", "returned False", "Failed: no", "TimeoutError: of the driver"]
    released = threading.Event()
    assert "probe timeout" in asyncio.run(create_probe(released.wait, [], unchanged_launch)(0.01))
    released.set()


def test_a_probe_that_keeps_failing_now_and_then_has_not_recovered():
    flaky = [(0.1, ""), (0.1, ""), (0.1, "refused")]
    assert "the probe still fails" in str(monitored([(0.1, "")] * 50 + flaky * 1000).result)
    assert monitored([(0.1, "")] * 50 + flaky * 100 + [(0.1, "")])
    assert monitored(flaky * 1000, baseline=flaky * 2), "it was no better before"


@pytest.mark.parametrize(
    ("results", "error"),
    [
        ([OSError("down")], "OSError: down"),
        ([subprocess.CompletedProcess([], 7)], "exit status 7"),
        ([200, 200, 200, 503], "HTTP status 503"),
        ([200, 201, 202, 503], ""),
    ],
)
def test_a_function_probe_can_return_its_error(results, error):
    probe = create_probe(iter(results).__next__, [], unchanged_launch)
    assert [asyncio.run(probe(LIMIT_S)) for _ in results][-1] == error
