"""Fixtures for the tests of the bus."""

import pytest
import zmq


@pytest.fixture
def opened_sockets(monkeypatch):
    """The ZeroMQ sockets that the test has opened. The garbage collector cannot close one that is in this list."""
    opened, create = [], zmq.Context.socket

    def record(*arguments, **options):
        opened.append(create(*arguments, **options))
        return opened[-1]

    monkeypatch.setattr(zmq.Context, "socket", record)
    return opened
