"""The directories of `kubus envtest` that the tests share."""

from pathlib import Path

import pytest

from tests.processes.envtest.control_plane import create_assets


@pytest.fixture(scope="session")
def assets(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return create_assets(tmp_path_factory.mktemp("cache with spaces"))
