"""Replays the seeds and the findings of every fuzz target. `campaign` describes targets and runs the fuzzer."""

import pytest

from tests.simulated.fuzz.campaign import FINDINGS, findings_of, load, target_names

pytestmark = pytest.mark.sweep


@pytest.mark.parametrize("name", target_names())
def test_seeds_are_accepted(name):
    """A seed that the parser rejects would keep the fuzzer away from most of the code."""
    target = load(name)
    seeds = target.seeds()
    assert seeds
    assert [seed for seed in seeds if target.run(seed) is False] == []


@pytest.mark.parametrize(
    "finding",
    [finding for name in target_names() for finding in findings_of(name)],
    ids=lambda finding: str(finding.relative_to(FINDINGS)),
)
def test_finding_is_fixed(finding):
    """The target raises an exception if the parser crashes or violates one of the target's assertions."""
    load(finding.parent.name).run(finding.read_bytes())


def test_every_finding_has_a_target():
    assert {finding.parent.name for finding in FINDINGS.glob("*/*")} <= set(target_names())
