"""The directory of a user's project, in which tests run `kubus run` and `pytest --kubus`."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import installed, traces

RUN = "kubus run --config simulated"
PYTEST = "python -m pytest -p kubus --kubus-nodes simulated"
IN_POD = """#!/bin/sh -e
mount -t tmpfs none /run
mkdir -p /run/secrets/kubernetes.io/serviceaccount
(cd /run/secrets/*/*; printf mock >token; printf default >namespace; cp "$(python -m certifi)" ca.crt)
exec "$@"
"""


class Project:
    """A user's directory. Its commands append the data directories that they see to the file `clusters`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.environment = {key: value for key, value in os.environ.items() if not key.startswith(("PYTEST_", "KUBE"))}
        self.environment |= {"PATH": f"{directory}:{installed.search_path()}", "HOME": str(directory)}
        self.environment["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
        self.write("clusters", "")
        self.write("record", '#!/bin/sh\n[ -z "$KUBUS_DATA_DIR" ] || echo "$KUBUS_DATA_DIR" >>clusters')
        self.write("conftest.py", "import os; os.system('record')")

    def write(self, name: str, text: str) -> None:
        (self.directory / name).write_text(text)
        (self.directory / name).chmod(0o755)

    def start(self, line: str, **options) -> subprocess.Popen[str]:
        options = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE) | options
        command = ["bash", "-c", f"exec {line}"]
        return subprocess.Popen(
            command, cwd=self.directory, env=self.environment, text=True, start_new_session=True, **options
        )

    def run(self, line: str, status: int = 0, stdin: str = "") -> tuple[str, str]:
        with self.start(line) as process:
            stdout, stderr = process.communicate(stdin)
        assert process.returncode == status, stdout + stderr
        return stdout, stderr

    def clusters(self) -> list[Path]:
        return [*map(Path, dict.fromkeys((self.directory / "clusters").read_text().split()))]

    def leftovers(self) -> list[object]:
        return [
            leftover
            for data_dir in self.clusters()
            for leftover in (*data_dir.parent.glob(f"{data_dir.name}*"), *traces.of_cluster(data_dir))
        ]


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    yield (project := Project(tmp_path))
    leftovers = project.leftovers()
    for data_dir in filter(Path.exists, project.clusters()):
        project.run(f"kubus down --purge --yes --data-dir {data_dir}")
    assert leftovers == []
