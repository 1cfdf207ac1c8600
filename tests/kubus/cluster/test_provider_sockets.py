"""The forwarding of sockets into containers, with a stand-in for `docker exec`."""

import socket
import subprocess

import pytest

from kubus.cluster.provider import docker, sockets

pytestmark = pytest.mark.processes


@pytest.mark.parametrize(("delay_s", "expected"), [(3600, ["false", "true", "true"]), (0.01, ["false", "false"])])
def test_a_failed_relay_delays_only_the_next_one_of_its_socket(monkeypatch, delay_s, expected):
    started, start_relay = [], sockets._start_relay

    def run_relay(forward: sockets.Forward) -> subprocess.Popen:
        started.append(forward.container)
        with start_relay(forward) as relay:
            return relay

    def use(forward: sockets.Forward) -> None:
        with socket.create_connection(forward.listener.getsockname()) as client:
            assert client.recv(1) == b""

    monkeypatch.setattr(docker, "command", lambda *words: [words[2]])  # the container's name is the program
    monkeypatch.setattr(sockets, "_start_relay", run_relay)
    monkeypatch.setattr(sockets, "RETRY_DELAY_S", delay_s)
    stopped, running = (sockets.Forward(socket.create_server(("127.0.0.1", 0)), name, "") for name in ("false", "true"))
    with sockets.forwarding([stopped, running]):
        use(stopped)
        if "true" in expected:
            with socket.create_connection(stopped.listener.getsockname()):
                use(running)
                use(running)
        else:
            use(stopped)
    assert started == expected
