"""Carries the records of `kubus.node.verified_runtimes` from one cluster's containers to those of the next.

A new container has an empty cache, so each would otherwise start a test sandbox. The container still decides whether a
record applies, because its name is a hash of the kernel and the programs. The host keeps one file for each daemon.
"""

import hashlib
from collections.abc import Collection
from pathlib import Path

from kubus.node.verified_runtimes import records_directory
from kubus.runtime.system.files import write_if_changed

VARIABLE = "KUBUS_VERIFIED_RUNTIMES"  # gives the names to `kubus-node up`
LINE_PREFIX = "verified runtime "  # of the lines in which that command returns them


def load(daemon_id: str) -> list[str]:
    """Raises OSError."""
    try:
        return [name for name in _path(daemon_id).read_text(errors="replace").split() if name.isalnum()]
    except FileNotFoundError:
        return []


def save(daemon_id: str, names: Collection[str]) -> None:
    """Raises OSError."""
    _path(daemon_id).parent.mkdir(parents=True, exist_ok=True)
    write_if_changed(_path(daemon_id), "\n".join(sorted(names)))


def _path(daemon_id: str) -> Path:
    return records_directory() / f"docker-{hashlib.sha256(daemon_id.encode()).hexdigest()}"
