"""A long comparison of the API server with kube-apiserver, with the seed KUBUS_TEST_SEED."""

import os

import pytest

from tests.judges.differential.api import campaign
from tests.judges.differential.api.comparison import REQUESTS

pytestmark = pytest.mark.long


@pytest.mark.timeout(3600)
def test_verdicts_and_results_agree():
    seed = int(os.environ.get("KUBUS_TEST_SEED", "1000"))
    print(f"\npython -m tests.judges.differential.api.campaign --seed {seed} --count {REQUESTS}")
    with campaign.started() as run:
        run.run(seed, REQUESTS)
    print(campaign.describe(run.records), run.summary(), sep="\n")
    assert run.total() >= REQUESTS
    run.check_agreement()
    run.check_errors()
