"""Claims of ports for which a temporary file replaces that of the network namespace."""

import sys
from collections.abc import Callable, Iterator

import pytest

from kubus.api.machine import port_claims
from kubus.api.machine.port_claims import PortClaims


@pytest.fixture
def process_of(tmp_path, monkeypatch) -> Iterator[Callable[[str], PortClaims]]:
    if sys.platform != "linux":
        pytest.skip("only Linux has these locks")
    (tmp_path / "net").touch()
    monkeypatch.setattr(port_claims, "NAMESPACE_FILE", str(tmp_path / "net"))
    opened: list[PortClaims] = []

    def start(instance: str) -> PortClaims:
        opened.append(PortClaims(instance))
        return opened[-1]

    yield start
    for claims in opened:
        claims.close()
