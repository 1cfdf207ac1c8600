"""Tests that validating a ResourceQuota with tens of thousands of scopes takes linear time."""

from kubus.actors.apiserver.resources.kinds.workloads.policy import validate_quota_scopes
from tests.stalls import measured

SCOPES = [f"s{number}" for number in range(20_000)]
LIMIT_S = 1.0  # of CPU; where each cause quoted all scopes anew, it was ten


def test_many_unknown_scopes_are_refused_quickly():
    terms = [{"scopeName": "BestEffort", "operator": "Exists"} for _ in SCOPES]
    with measured() as work:
        found = validate_quota_scopes(
            {"hard": {"cpu": "1"}, "scopes": SCOPES, "scopeSelector": {"matchExpressions": terms}}
        )
    assert len(found) == 2 * len(SCOPES)
    assert work.cpu_s < LIMIT_S
