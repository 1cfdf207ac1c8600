"""Fixtures for the tests in this directory."""

from tests.actors.apiserver.embedded import close_embedded_servers  # noqa: F401 - a fixture
