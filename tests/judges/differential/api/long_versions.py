"""Compares the gates, discovery and the default RBAC policy with the reference."""

import pytest

from tests.judges.differential.api.campaign import started
from tests.judges.differential.api.versions import differences

pytestmark = pytest.mark.long


@pytest.mark.timeout(600)
@pytest.mark.parametrize("switch", ["", "on", "off"])
def test_gates_discovery_and_default_roles_agree(switch):
    with started(switch) as campaign:
        assert differences(campaign.servers) == []
