import pytest

from kubus.actors.apiserver.resources import schema


@pytest.fixture(autouse=True, scope="session")
def schema_cache(tmp_path_factory):
    """Compile the schemas once for all tests."""
    schema.set_cache_dir(tmp_path_factory.mktemp("schemas"))
