"""Transcripts of holds, which keep the supervisor's children down or paused."""

import pytest

from kubus.runtime.supervisor.events import (
    Exited,
    Forked,
    HoldReleased,
    HoldRenewed,
    HoldRequested,
    KilledOnRequest,
    ProbeResult,
    RemoveChildren,
    RestartRequested,
)
from kubus.runtime.supervisor.messages import HoldRequest
from tests.runtime.supervisor.transcript import LOST, READY, SERVER_SERVING, STOP, TIMER, Transcript, spec

KILLED, RELEASE = Exited("a", 11, 0, 9), HoldReleased("h")
RESTARTED = "fork a#2 | a starting"


def hold(mode, hold_id="h", lease_s=None, name="a"):
    return HoldRequested(HoldRequest(hold_id, (name,), mode, lease_s))


def test_a_killed_child_does_not_serve_even_if_a_late_probe_succeeds():
    step = Transcript(spec("a"))
    step.skip(2, TIMER, KilledOnRequest("a"), ProbeResult("a", 1, "serving"))
    assert step.status()[:2] == ("stopping", 11)


def test_a_killed_child_stays_down_until_the_release():
    step = Transcript(spec("a"))
    step(1, hold("kill"), "h placed | SIGKILL a 11", None)
    assert step.status()[0] == "stopping"
    step(1, KILLED, "a exited: signal 9", None)
    step(2, RestartRequested("a"), "", None)
    step.skip(3, LOST)
    step(3, READY, SERVER_SERVING, None)
    assert step.status()[:2] == ("stopped", 0)
    step(100, RELEASE, f"h released | {RESTARTED}", 130)
    step(100, RELEASE, "", 130)
    assert not step.core.children["a"].crashes


def test_a_graceful_stop_has_a_deadline_and_an_early_release_waits_for_the_exit():
    step = Transcript(spec("a"))
    step(1, hold("stop"), "h placed | a stopping | SIGTERM a 11", 11)
    step(11, TIMER, "a killed: still running 10 s after SIGTERM | SIGKILL a 11", 21)
    step(11, RELEASE, "h released", 21)
    step(12, KILLED, f"a stopped | {RESTARTED}", 42)


def test_a_paused_child_has_no_health_checks_and_serves_again_when_it_answers():
    step = Transcript(spec("a"))
    step.skip(2, TIMER, ProbeResult("a", 1, "", "silent"))
    step(3, hold("pause"), "h placed | SIGSTOP a 11 | a paused: held by h", None)
    step(4, ProbeResult("a", 1, "", "silent"), "", None)
    assert step.status()[:2] == ("paused", 11)
    step(100, RELEASE, "h released | SIGCONT a 11", 100)
    step(100, ProbeResult("a", 1, "", "silent"), "", 102)
    assert step.status()[0] == "unhealthy"
    step(102, ProbeResult("a", 1, "serving"), "a serving: again", 104)


def test_a_child_that_is_paused_at_its_fork_gets_its_whole_start_deadline():
    step = Transcript(spec("a"), serving=0)
    step(1, hold("pause"), "h placed", 30)
    step(2, Forked("a", 1, 11), "SIGSTOP a 11 | a paused: held by h", None)
    step.skip(100, RELEASE)
    step(100, TIMER, "probe a#1", 130)


def test_the_strongest_hold_applies_and_the_last_release_starts_the_child():
    step = Transcript(spec("a"))
    step.skip(1, hold("pause"), hold("pause", "inner"))
    step(1, HoldReleased("inner"), "inner released", None)
    step(2, hold("stop", "inner"), "inner placed | a stopping | SIGTERM a 11 | SIGCONT a 11", 12)
    step(3, hold("kill"), "h placed | SIGKILL a 11", None)
    step(3, KILLED, "a stopped", None)
    step(4, RELEASE, "h released", None)
    step(5, HoldReleased("inner"), f"inner released | {RESTARTED}", 35)


def test_a_lease_expires_unless_it_is_renewed():
    step = Transcript(spec("a"))
    step.skip(1, hold("kill", lease_s=5), KILLED)
    step(4, HoldRenewed("h"), "", 9)
    step(6, TIMER, "", 9)
    step(9, TIMER, f"h expired | {RESTARTED}", 39)
    step(10, HoldRenewed("h"), "", 39)


@pytest.mark.parametrize("mode", ["pause", "stop", "kill"])
def test_a_release_ends_the_backoff_of_a_failed_child(mode):
    step = Transcript(spec("a"))
    step.skip(1, Exited("a", 11, 3, 0, "no key"))
    step(2, hold(mode), "h placed", None)
    step(3, RELEASE, f"h released | {RESTARTED}", 33)


def test_shutdown_resumes_paused_children_and_starts_none():
    step = Transcript(spec("a"), spec("b", "a"))
    step.skip(1, hold("pause"), hold("kill", "other", name="b"), Exited("b", 12, 0, 9))
    step(2, STOP, "h released | other released | SIGCONT a 11 | b stopped | a stopping | SIGTERM a 11", 12)
    step(2, hold("kill"), "", 12)
    step(3, Exited("a", 11, 0, 0), "a stopped | AllStopped()", None)


def test_a_paused_child_can_be_removed():
    step = Transcript(spec("a"))
    step.skip(1, hold("pause"))
    step(2, RemoveChildren(frozenset("a")), "a stopping | SIGTERM a 11 | SIGCONT a 11", 12)
    step(3, Exited("a", 11, 0, 0), "a stopped | ChildRemoved(name='a')", None)
