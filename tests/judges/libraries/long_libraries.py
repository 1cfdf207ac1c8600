"""Kubus agrees with the Go libraries of each version, for the seed KUBUS_TEST_SEED."""

import functools
import os

import pytest

from tests.judges.differential.api.comparison import MAX_VERDICT_SHARE, MIN_LIBRARY_CASES, RESULT, VERDICT
from tests.judges.differential.api.schemas import describe
from tests.judges.libraries import servers
from tests.judges.libraries.__main__ import compare
from tests.support.report import excuse

MAX_UNDECIDED_SHARE = 0.002  # of all cases; only the iteration of a map with several keys has a random outcome
MIN_OUTCOME_SHARE = 0.05  # of each kind's cases, for both the accepted and the rejected ones

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]


@pytest.fixture(scope="module")
def program_of(tmp_path_factory):
    return functools.cache(functools.partial(servers.build, directory=tmp_path_factory.mktemp("programs")))


@pytest.mark.parametrize("version", servers.VERSIONS)
def test_kubus_agrees_with_the_libraries(version, program_of):
    seed = int(os.environ.get("KUBUS_TEST_SEED", "1000"))
    campaign = compare(version, program_of(version), seed)
    print(f"\n{version}, seed {seed}", describe(campaign), campaign.table(), campaign.summary(), sep="\n")
    report = f"seed {seed}: {campaign.summary()}\n{describe(campaign)}"
    assert campaign.total() >= MIN_LIBRARY_CASES, report
    excuse("undecided cases", campaign.undecided, limit=int(MAX_UNDECIDED_SHARE * campaign.total()))
    for kind, counts in campaign.counts.items():
        assert min(counts["accepted"], counts["rejected"]) >= MIN_OUTCOME_SHARE * counts["cases"], kind
    campaign.check_agreement()


def test_the_libraries_of_another_version_disagree(program_of):
    oldest, *_, newest = servers.VERSIONS
    campaign = compare(oldest, program_of(newest), seed=1, parts=("rules", "managed-fields", "pod-security"), scale=0.5)
    print(f"\n{oldest} beside the libraries of {newest}", campaign.table(), campaign.summary(), sep="\n")
    assert campaign.total(VERDICT) > MAX_VERDICT_SHARE * MIN_LIBRARY_CASES
    assert all(
        sum(campaign.counts[kind][letter] for letter in VERDICT + RESULT)
        for kind in ("Rule", "Evaluation", "ManagedFields", "PodSecurity")
    )
