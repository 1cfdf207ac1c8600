"""A shell in which tests run the commands of the documentation."""

import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.cluster import Cluster

LIMIT_S = 60.0
KEEP = "status=$?; env -0 >environment; exit $status"


class Terminal:
    """A shell with the installed `kubus` on its PATH, in a directory with the installed examples.

    Variables that a line exports are kept for the next line.
    """

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster, self.folder = cluster, folder
        self._environment = cluster.environment()
        self.type("kubus examples")

    def type(self, line: str) -> str:
        """Run a command line and return its output. Fail if its exit status is not 0."""
        command, environment = self._shell(f"{line}\n{KEEP}"), self._environment
        done = subprocess.run(
            command, cwd=self.folder, env=environment, capture_output=True, text=True, timeout=LIMIT_S, check=False
        )
        assert done.returncode == 0, f"$ {line}\nexit {done.returncode}\n{done.stdout}{done.stderr}"
        kept = (self.folder / "environment").read_text().split("\0")
        self._environment = dict(each.split("=", 1) for each in kept if each)
        return done.stdout

    @contextmanager
    def following(self, line: str) -> Iterator[Callable[[], str]]:
        """Run a command until the block ends, then send Ctrl-C. Yield a function that returns the output so far."""
        output_path = self.folder / "said"
        with output_path.open("w") as output:
            process = subprocess.Popen(
                self._shell(line),
                cwd=self.folder,
                env=self._environment,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
        try:
            yield output_path.read_text
        finally:
            os.killpg(process.pid, signal.SIGINT)
            process.wait(LIMIT_S)

    def _shell(self, script: str) -> list[str]:
        return self.cluster.inside(["bash", "-c", script])
