"""A port that is still free after a moment."""

import socket

from kubus.api.machine import free_port


def test_chosen_network_is_unused(monkeypatch):
    port = free_port.free_port("127.0.0.1")
    assert port in free_port.NON_EPHEMERAL_PORTS
    monkeypatch.setattr(free_port, "NON_EPHEMERAL_PORTS", range(port, port + 1))
    monkeypatch.setattr(free_port, "TRIES", 1)
    with socket.create_server(("127.0.0.1", port)):
        assert free_port.free_port("127.0.0.1") == 0
