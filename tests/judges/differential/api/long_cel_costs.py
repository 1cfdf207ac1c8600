"""Checks that the table of CEL cost estimates by version is right for kube-apiserver."""

import pytest

from kubus.api import features
from tests.judges.differential.api.campaign import started
from tests.judges.differential.api.cases import Case
from tests.kubus.cel.versioned_costs import COSTS, DEFINITIONS_PATH, cost_in, definition_with, expected_costs

pytestmark = pytest.mark.long


def test_reference_estimates_the_costs_of_the_table():
    with started() as campaign:
        _, reference = campaign.servers
        costs = {}
        for rule in COSTS:
            reference.send(Case("create", "POST", DEFINITIONS_PATH), definition_with(rule))
            costs[rule] = cost_in(reference.receive().json())
        assert costs == expected_costs(features.current().version)
