"""Checks the list of intended differences."""

import re

import pytest

from tests.judges.differential import intended
from tests.judges.differential.node.campaign import is_intended


def test_entries_have_unique_ids_evidence_and_valid_patterns():
    entries = intended.load()
    assert len({entry.id for entry in entries}) == len(entries)
    for entry in entries:
        assert entry.summary.endswith(".") and entry.evidence, entry.id
        assert "|" not in entry.summary + entry.evidence, f"{entry.id} would break the table"
        assert not any(re.search(pattern, "") for pattern in entry.patterns), f"{entry.id} matches everything"


def test_an_entry_applies_only_to_its_suite():
    description = "b Service create => provided port is not in the valid range"
    assert intended.match("api", description).id == "node-port-range-in-dry-run"
    assert intended.match("scenarios", description) is None
    assert intended.match("api", 'a Pod create spec.hostname = "a" => Forbidden') is None


@pytest.mark.parametrize(
    ("state", "restarts", "is_lost"),
    [("terminated", 1, True), ("terminated", 0, False), ("running", 1, False), ("waiting", 1, False)],
)
def test_kubernetes_may_lack_a_last_state_only_after_a_further_exit(state, restarts, is_lost):
    containers = [{"state": {"terminated": {}}, "restartCount": 1}, {"state": {state: {}}, "restartCount": restarts}]
    pod = {"status": {"phase": "Running", "containerStatuses": containers}}
    line = "changed: only in kubus: status.containerStatuses[1].lastState.terminated.exitCode = 1"
    assert is_intended(line, pod, had_no_sandbox=False) == is_lost
    assert not is_intended(line.replace("kubus", "reference"), pod, had_no_sandbox=False)


@pytest.mark.parametrize(
    ("phase", "had_no_sandbox", "is_lost"), [("Failed", True, True), ("Failed", False, False), ("Running", True, False)]
)
def test_kubernetes_may_lack_an_address_only_after_a_restart_without_a_sandbox(phase, had_no_sandbox, is_lost):
    line = 'deleted: only in kubus: status.podIP = "<podIP>"'
    assert is_intended(line, {"status": {"phase": phase}}, had_no_sandbox=had_no_sandbox) == is_lost
