"""The addresses of starting Pods, which the proxy has from the kubelet until the Pods' status has them.

Those of isolated Pods are saved. A restarted proxy would otherwise delete their rules while their containers start.
"""

from collections.abc import Iterable
from pathlib import Path

import msgspec


class StartingPod(msgspec.Struct, frozen=True):
    uid: str
    ips: list[str]


class StartingPods:
    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            self._saved = msgspec.json.decode(path.read_bytes(), type=dict[str, StartingPod])
        except FileNotFoundError, msgspec.DecodeError:  # the file is not synced, because no Pod survives a power loss
            self._saved = {}
        self.by_key = dict(self._saved)

    def save(self, key: str) -> None:
        """Raises OSError."""
        self._saved[key] = self.by_key[key]
        self._write()

    def forget(self, keys: Iterable[str]) -> None:
        """Raises OSError, after which only the file is out of date."""
        count = len(self._saved)
        for key in list(keys):
            self.by_key.pop(key, None)
            self._saved.pop(key, None)
        if len(self._saved) != count:
            self._write()

    def _write(self) -> None:
        new = self._path.with_suffix(".new")
        new.write_bytes(msgspec.json.encode(self._saved))
        new.replace(self._path)
