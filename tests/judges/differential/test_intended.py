"""Checks the list of intended differences."""

import re

from tests.judges.differential import intended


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
