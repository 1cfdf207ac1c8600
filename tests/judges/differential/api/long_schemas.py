"""Compares generated CRD schemas, custom objects and CEL expressions with the reference, for KUBUS_TEST_SEED."""

import os

import pytest

from tests.judges.differential.api.campaign import started
from tests.judges.differential.api.comparison import EXPRESSIONS, SCHEMAS
from tests.judges.differential.api.schemas import SchemaCampaign, describe

pytestmark = pytest.mark.long


@pytest.mark.timeout(3600)
def test_schemas_values_and_expressions_agree():
    seed = int(os.environ.get("KUBUS_TEST_SEED", "1000"))
    with started() as general:
        campaign = SchemaCampaign(general.servers)
        campaign.run_schemas(seed, SCHEMAS)
        campaign.run_expressions(seed, EXPRESSIONS)
    print(f"\nseed {seed}", describe(campaign), campaign.table(), campaign.summary(), sep="\n")
    campaign.check_agreement()
    campaign.check_errors("Schema|Value")
