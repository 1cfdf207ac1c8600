"""`kubus kind` and the GitHub Action as root. `long_rootless.py` runs the same job as an ordinary user."""

from pathlib import Path

import pytest

from tests.containers.e2e.kind_job import run_job
from tests.support import traces
from tests.support.pages import examples
from tests.support.terminal import Machine, Terminal

pytestmark = pytest.mark.processes


@pytest.mark.real
@pytest.mark.timeout(400)
def test_a_job_for_kind_runs_and_leaves_nothing(tmp_path: Path):
    machine = Machine(real=True)
    machine.data_dir.chmod(0o755)  # the control plane runs as another user
    try:
        terminal = Terminal(machine, tmp_path)
        (installation,) = examples("kind.md", "Replace kind")
        assert terminal.type(installation).endswith(terminal.type("kubus kind version"))
        assert "kind-control-plane:" in terminal.type("kubus kind convert")
        run_job(terminal)
        assert terminal.type("kubus kind delete clusters --all 2>&1") == "Deleted clusters: []\n"
        assert traces.of_cluster(machine.data_dir / "kubus-clusters/kind-dev", machine.namespace) == []
        assert [path.name for path in machine.data_dir.iterdir()] == [".kube"]
    finally:
        machine.forget()
