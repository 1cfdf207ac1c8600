"""A release of the library that does not do is found when it is first used, and named."""

import pytest
import structlog

from kubus.api.errors import ApiError
from kubus.cel import environment, program, self_check


def test_all_kinds_of_functions_work():
    assert self_check.run_self_check() == ""
    assert self_check.find_first_failure(self_check.evaluate_sample) == ""


def test_a_wrong_value_is_a_fault():
    assert self_check.find_first_failure(lambda expression: 8, {"o.i": 7}) == "'o.i' is 8, and should be 7"


def test_incompatible_library_is_reported_on_first_use(monkeypatch):
    def refuse(*args, **options):
        raise RuntimeError("ALREADY_EXISTS: function already registered")

    monkeypatch.setattr(program.cel, "NewEnv", refuse)
    self_check.run_self_check.cache_clear()
    self_check._sample_evaluator.cache_clear()
    try:
        with structlog.testing.capture_logs() as logs, pytest.raises(ApiError) as raised:
            environment.Environment({"x": environment.DYN})
        assert raised.value.code == 500
        assert "expressions cannot be evaluated: cel-expr-python 0." in str(raised.value)
        assert "function already registered" in str(raised.value)
        assert [log["event"] for log in logs] == ["expressions cannot be evaluated"]
    finally:
        self_check.run_self_check.cache_clear()
        self_check._sample_evaluator.cache_clear()
