"""When a process outside the supervisor's state machine counts as hung."""

import pytest

from kubus.runtime.clock import ManualClock
from kubus.runtime.supervisor import process
from kubus.runtime.supervisor.child import is_cpu_starved
from kubus.runtime.supervisor.process import CpuTime
from kubus.runtime.supervisor.silence import Silence
from kubus.runtime.supervisor.spec import RestartPolicy

PID, POLICY = 11, RestartPolicy(health_failures=3, enough_cpu_s=3)


@pytest.mark.parametrize(
    ("checks", "after_s", "waiting_checks", "is_hung"),
    [
        ("---", 2, "", True),
        ("-----", 2, "", True),
        ("--", 0, "", False),
        ("---", 2.1, "", False),  # the time counts from the first miss
        ("---+", 0, "", False),
        ("--+--", 0, "", False),
        ("--+---", 2, "", True),
        ("--+---", 2.1, "", False),
        ("---", 0, "12", False),  # starved
        ("---", 0, "2", True),
        ("--+---", 0, "0123", True),  # starved only before this silence
    ],
)
def test_a_process_is_hung_after_enough_misses_and_time_unless_starved(
    monkeypatch, checks, after_s, waiting_checks, is_hung
):
    """A check is answered (+) or missed (-) each second. The process waits for a CPU before the `waiting_checks`."""
    clock, waited_s = ManualClock(), {PID: 50.0}
    monkeypatch.setattr(process, "cpu_time_of_all_threads", lambda pid: CpuTime(20.0, waited_s[pid]))
    silence = Silence(PID, clock)
    for number, check in enumerate(checks):
        clock.advance(1)
        waited_s[PID] += str(number) in waiting_checks
        silence.record(has_answered=check == "+")
    assert silence.is_hung(after_s, POLICY) is is_hung


def test_a_process_is_not_excused_if_its_cpu_time_at_the_first_miss_is_unknown():
    assert not is_cpu_starved((0.0, None), CpuTime(0.0, 10.0), 10.0, POLICY)
