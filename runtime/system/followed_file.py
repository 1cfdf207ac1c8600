"""Follows a small file that another process replaces atomically, such as a renewed certificate."""

import asyncio
from collections.abc import Callable
from pathlib import Path

from kubus.runtime.problems import set_problem

POLL_INTERVAL_S = 10.0  # changes are rare, so an idle cluster should rarely wake for them


class FollowedFile:
    def __init__(self, path: Path, read: Callable[[Path], bytes] = Path.read_bytes) -> None:
        """Read the file into `content`. Raises OSError, or ValueError if `read` rejects the file."""
        self._path, self._read, self.content = path, read, read(path)

    async def follow(self, on_change: Callable[[], object]) -> None:
        """Update `content` until cancelled. While the file is missing or empty, the last content stays."""
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            previous = self.content
            try:
                self.content, problem = self._read(self._path) or previous, ""
            except (OSError, ValueError) as error:
                problem = str(error)
            set_problem(f"cannot reload {self._path.name}", problem)
            if self.content != previous:
                on_change()
