"""A pytest plugin that deselects the tests of other units, and lets interrupted workers clean up."""

import signal

import pytest

from tests.tools.gate.unit import matches, owners
from tests.tools.gate.units import all_units


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--unit", help="run only the tests of this unit of the release gate")


def pytest_sessionstart(session: pytest.Session) -> None:
    """The workers also get the interrupt, and end the run. pytest-xdist would kill them within ten seconds."""
    if session.config.pluginmanager.hasplugin("dsession"):
        signal.signal(signal.SIGINT, lambda *_: None)


@pytest.hookimpl(trylast=True)  # after conftest.py has sorted the tests
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    by_name = all_units()
    units = by_name.values()
    deselected = {item for item in items if config.option.unit not in owners(item.nodeid, units)}
    config.hook.pytest_deselected(items=list(deselected))
    items[:] = [item for item in items if item not in deselected]
    if first := by_name[config.option.unit].first:
        items.sort(key=lambda item: not matches(first, item.nodeid))
