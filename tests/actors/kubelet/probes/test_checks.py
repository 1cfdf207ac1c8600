"""Tests for probes of an unreachable container."""

import asyncio
import socket
from typing import Any

import pytest

from kubus.actors.kubelet.probes.checks import ProbeResult, ProbeTarget, run_probe_handler
from tests.actors.kubelet.sample_pods import container


@pytest.mark.parametrize(
    ("handler", "timeout_s", "expected"),
    [
        ({"tcpSocket": {}}, 20, "dial tcp 127.0.0.1:{port}: connect: connection refused"),
        (
            {"httpGet": {"path": "/healthz"}},
            20,
            'Get "http://127.0.0.1:{port}/healthz": dial tcp 127.0.0.1:{port}: connect: connection refused',
        ),
        (
            {"grpc": {}},
            0.2,
            'timeout: failed to connect service "127.0.0.1:{port}" within 0.2s: context deadline exceeded',
        ),
    ],
)
def test_probe_of_a_closed_port_fails(handler: dict[str, dict[str, Any]], timeout_s: float, expected: str) -> None:
    with socket.socket() as silent:  # reserves a port without listening on it
        silent.bind(("127.0.0.1", 0))
        port = silent.getsockname()[1]
        probe = {kind: {**action, "port": port} for kind, action in handler.items()}
        target = ProbeTarget("c", container("web"), ["127.0.0.1"])
        outcome = asyncio.run(run_probe_handler(None, target, probe, timeout_s))  # type: ignore[arg-type]
    assert outcome == ProbeResult(False, expected.format(port=port))
