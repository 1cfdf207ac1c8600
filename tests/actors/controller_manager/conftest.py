"""Fixtures for the controller tests."""

from tests.actors.apiserver.embedded import close_embedded_servers  # noqa: F401 - a fixture
