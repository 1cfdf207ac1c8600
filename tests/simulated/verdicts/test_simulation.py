"""The verdicts of `kubus chaos --simulate`."""

import pytest

from kubus.simulation.campaign.records import RunOptions
from kubus.simulation.campaign.seeded_run import run_seed
from tests.simulated.verdicts.custom_actors import ACTOR, assert_explained, binding_of, config_of
from tests.simulated.verdicts.subjects import assert_verdict, each_subject

pytestmark = pytest.mark.sweep


def simulate(subject, kinds=("kill", "bad-responses"), actors=(ACTOR,), **options):
    manifests = [("rbac.yaml", 1, binding_of(subject))]
    run = RunOptions(config_of(subject), 2.0, [*kinds], manifests, actors=[*actors], check_timeout_s=2.0, **options)
    return run_seed(run, 0).verdict


@each_subject
def test_only_a_working_actor_passes(subject):
    verdict = simulate(subject)
    assert_verdict(subject, verdict)
    assert_explained(subject, verdict)


@pytest.mark.parametrize(("subject", "outcome"), [("finished early", "inconclusive"), ("failing handler", "failed")])
def test_writes_alone_are_not_enough(subject, outcome):
    verdict = simulate(subject)
    assert verdict.outcome == outcome
    assert_explained(subject, verdict)


def test_faults_that_affect_nothing_are_not_evidence():
    verdict = simulate("never quiet", ["conflict"])  # its writes have no precondition
    assert verdict.reasons == ("no fault struck while subject was working",)


@pytest.mark.parametrize("subject", ["idle", "never quiet"])
def test_an_actor_is_judged_even_if_it_is_not_selected(subject):
    assert_verdict(subject, simulate(subject, actors=()))
