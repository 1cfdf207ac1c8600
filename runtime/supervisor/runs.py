"""The last two runs of each child: when they started, how they ended, and which part of the log they wrote."""

from collections.abc import Callable
from pathlib import Path

from msgspec.structs import replace

from kubus.runtime.supervisor.messages import Run


class RunHistory:
    def __init__(self, log_path: Callable[[str], Path], wall: Callable[[], float]) -> None:
        self._log_path, self._wall = log_path, wall
        self._runs: dict[str, list[Run]] = {}

    def of(self, name: str) -> list[Run]:
        """Return a child's runs, newest first."""
        return self._runs.get(name, [])

    def record_start(self, name: str) -> None:
        ended = [run for run in self.of(name) if run.exit_code is not None]  # the fork server can die before it forks
        self._runs[name] = [Run(self._wall(), self._log_size(name)), *ended[:1]]

    def record_exit(self, name: str, code: int, signal: int) -> None:
        if runs := self.of(name):
            exit_code = 128 + signal if signal else code
            runs[0] = replace(runs[0], finished_s=self._wall(), exit_code=exit_code, log_end=self._log_size(name))

    def record_log_rotation(self, name: str) -> None:
        runs = self.of(name)
        runs[:] = [replace(run, log_start=0, log_end=0) for run in runs]

    def forget(self, name: str) -> None:
        self._runs.pop(name, None)

    def _log_size(self, name: str) -> int:
        try:
            return self._log_path(name).lstat().st_size
        except FileNotFoundError:
            return 0
