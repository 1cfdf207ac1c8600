"""An inotify watch that waits for a file to be modified, renamed or removed, without a thread.

It falls back to polling if inotify is unavailable or its limits are reached.
"""

import asyncio
import os
from pathlib import Path

from kubus.runtime.linux import libc

FALLBACK_POLL_INTERVAL_S = 0.2  # the polling interval without inotify
INOTIFY_READ_BYTES = 4096


class FileWatch:
    """An async context manager that watches one file. It also reports changes made before the first wait."""

    def __init__(self, path: Path):
        self._path = path
        self._handle = -1
        self._changed = asyncio.Event()

    async def __aenter__(self) -> FileWatch:
        try:
            self._handle = libc.watch_file(self._path)
        except OSError:
            return self  # `wait_for_change` polls
        asyncio.get_running_loop().add_reader(self._handle, self._on_readable)
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._handle >= 0:
            asyncio.get_running_loop().remove_reader(self._handle)
            os.close(self._handle)
            self._handle = -1

    async def wait_for_change(self) -> None:
        """Wait until the file has changed since the last call."""
        if self._handle < 0:
            await asyncio.sleep(FALLBACK_POLL_INTERVAL_S)
            return
        await self._changed.wait()
        self._changed.clear()

    def wake(self) -> None:
        """Wake a pending `wait_for_change` call, even though the file has not changed."""
        self._changed.set()

    def _on_readable(self) -> None:
        try:
            os.read(self._handle, INOTIFY_READ_BYTES)
        except BlockingIOError:
            return
        self._changed.set()
