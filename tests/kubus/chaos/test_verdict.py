"""Tests of verdicts, and of serializing timelines."""

import msgspec
import pytest

from kubus.chaos.timeline import Timeline
from kubus.chaos.verdict import judge, longest_gap
from tests.kubus.chaos.timelines import timeline


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        (
            {},
            "held: faults that took place: 3; acknowledged objects, all there: 2; rollouts, the last one converged: 3",
        ),
        ({"found": ["a"]}, "broken: 1 of 2 acknowledged objects are gone: b"),
        ({"found": None}, "broken: the objects can't be read"),
        ({"behind": "1 of 2 Pods are ready"}, "broken: the last rollout does not converge: 1 of 2 Pods are ready"),
        ({"behind": None}, "broken: the last rollout does not converge: nothing is known of it"),
        ({"answers": [0.5, 5.5]}, "broken: the probe had no answer for 5.00 s from 0.5 s on; 2 s may be"),
        ({"left": "a namespace is still there"}, "broken: a namespace is still there"),
        ({"answers": [], "probe": ""}, "held: "),
        ({"events": []}, "unproved: kill state@m1 did not take place; stop kubelet@w1 for 1.5 s did not take place; "),
        ({"events": [], "found": []}, "broken: 2 of 2 acknowledged objects are gone: a, b"),
    ],
)
def test_verdict_lists_passed_and_failed_checks(changes, said):
    assert str(judge(timeline(**changes))).startswith(said)


def test_probe_gaps_include_the_start_and_end_of_the_run():
    assert longest_gap(timeline(answers=[3.0, 4.0])) == (0.0, 3.0)
    assert longest_gap(timeline(answers=[1.0, 2.0])) == (2.0, 4.0)
    assert longest_gap(timeline(answers=[])) == (0.0, 6.0)


def test_a_timeline_is_read_as_it_was_written():
    written = timeline()
    written.verdict = judge(written)
    assert written.held
    assert msgspec.json.decode(written.json(), type=Timeline) == written
