"""The verdicts of `kubus chaos --actor` and of its replay, in an in-process cluster."""

import functools

import msgspec
import pytest

from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.programs.replay import plan_replay
from kubus.chaos.recording.timeline import Timeline
from tests.simulated.faults.chaos_runs import disturb
from tests.simulated.verdicts.custom_actors import ROLE, assert_explained, binding_of, config_of
from tests.simulated.verdicts.subjects import assert_verdict, each_subject

pytestmark = pytest.mark.sweep


@functools.cache
def record(subject):
    options = ChaosOptions(0, 2.0, ("kill",), actors=(ROLE,))
    return disturb(options, config=config_of(subject), objects=[binding_of(subject)])


@each_subject
def test_only_a_working_actor_passes(subject):
    verdict = record(subject).result
    assert_verdict(subject, verdict)
    assert_explained(subject, verdict)


@each_subject
def test_only_a_working_actor_passes_a_replay(subject):
    recorded = msgspec.json.decode(record("never quiet").json(), type=Timeline)
    options = ChaosOptions(faults=None, **plan_replay(recorded).options)
    verdict = disturb(options, config=config_of(subject), objects=[binding_of(subject)]).result
    assert_verdict(subject, verdict)
    assert_explained(subject, verdict)


def test_an_actor_that_writes_but_cannot_reconcile_fails():
    verdict = record("failing handler").result
    assert verdict.outcome == "failed"
    assert_explained("failing handler", verdict)


def test_a_reconcile_that_does_not_end_fails_and_a_slow_one_passes():
    assert [record(subject).result.outcome for subject in ("deadlocked", "slow")] == ["failed", "passed"]
    assert_explained("deadlocked", record("deadlocked").result)


def test_a_write_that_changes_nothing_is_no_evidence():
    verdict = record("finished early").result
    assert (verdict.outcome, *verdict.reasons) == ("inconclusive", "subject changed no object and answered no call")
