"""Fails a test that has ignored a verdict, or has never begun a fault that it made. See kubus/unchecked.py.

A test answers for itself and for the setup of its function-scoped fixtures. A wider fixture can hand its fault or
verdict to any of its tests, so what it leaves open is an error only when it is torn down.
"""

import sys
from collections.abc import Generator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from kubus.unchecked import Duty


def _open_duties() -> list[Duty]:
    """A suite that does not use Kubus does not import it."""
    module = sys.modules.get("kubus.unchecked")
    return module.open_duties() if module else []


class IgnoredResults:
    def __init__(self) -> None:
        self._of_fixtures: dict[object, list[Duty]] = {}  # of the wider fixtures that are set up

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: object, request: Any) -> Generator[None, Any]:
        earlier = _open_duties()
        outcome = yield
        if request.scope != "function" and not outcome.excinfo:
            self._of_fixtures[fixturedef] = [duty for duty in _open_duties() if duty not in earlier]

    def pytest_fixture_post_finalizer(self, fixturedef: object) -> None:
        self._of_fixtures.pop(fixturedef, None)

    @pytest.hookimpl(trylast=True)  # after the test's function, and only if that has raised nothing
    def pytest_runtest_call(self) -> None:
        self._fail_if_due()

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_teardown(self) -> None:
        self._fail_if_due()

    def pytest_runtest_makereport(self, call: Any) -> None:
        """A test that has failed or was skipped may not have reached its check."""
        if call.excinfo:
            self._close_due()

    def _fail_if_due(self) -> None:
        if duties := self._close_due():
            pytest.fail("\n\n".join(map(str, duties)), pytrace=False)

    def _close_due(self) -> list[Duty]:
        due = [duty for duty in _open_duties() if not any(duty in held for held in self._of_fixtures.values())]
        for duty in due:
            duty.close()
        return due
