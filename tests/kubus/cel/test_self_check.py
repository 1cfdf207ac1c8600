"""The check of CEL that `kubus doctor` runs."""

import sys

from kubus.cel import self_check


def test_all_kinds_of_functions_work():
    assert self_check.run_self_check() == ""
    assert self_check.find_first_failure(self_check.evaluate_sample) == ""


def test_a_wrong_value_is_a_fault():
    assert self_check.find_first_failure(lambda expression: 8, {"o.i": 7}) == "'o.i' is 8, and should be 7"


def test_a_failed_import_is_reported_with_a_remedy(monkeypatch):
    monkeypatch.setitem(sys.modules, "kubus.cel.environment", None)
    reason, _, remedy = self_check.run_self_check().rpartition(": ")
    assert "import of kubus.cel.environment halted" in reason
    assert remedy == "pip install --force-reinstall protobuf google-re2"
