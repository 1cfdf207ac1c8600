from functools import partial

import pytest

from tests.kubus.explore.fake_testbed import explore_script


@pytest.fixture
def explore(monkeypatch):
    return partial(explore_script, monkeypatch)
