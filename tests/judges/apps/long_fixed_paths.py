"""Programs that ignore $KUBECONFIG, or read it early, send nothing to the developer's cluster."""

import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.containers.e2e import mock_cluster
from tests.containers.e2e.logins import login_for
from tests.containers.e2e.user_project import IN_POD
from tests.support import installed
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(1800)]

LIMIT_S = 600.0
PACKAGES = ("ansible-core", "kubetest", "kubernetes<12", "pytest<8", "pykube-ng")  # kubetest needs those releases
COLLECTION = "ansible_collections/example/suite"
TASKS = """
- ansible.builtin.command: python -c 'import kubernetes as k; k.config.load_kube_config(); k.client.CoreV1Api().list_node()'
"""  # noqa: E501
MAIN_TF = """
terraform {
  required_providers { kubernetes = { source = "registry.terraform.io/hashicorp/kubernetes" } }
}
provider "kubernetes" { config_path = "~/.kube/config" }
resource "kubernetes_namespace_v1" "example" {
  metadata { name = "example" }
}
"""
FILES = {
    f"{COLLECTION}/tests/integration/targets/nodes/tasks/main.yml": TASKS,
    f"{COLLECTION}/galaxy.yml": "{namespace: example, name: suite, version: 1.0.0}",
    "tf/main.tf": MAIN_TF,
    "test_it.py": "def test_it(kube): assert kube.get_nodes()",
    "in-pod": IN_POD,
}
KUBETEST = "pytest -p kubetest.plugin -p kubus test_it.py --kube-config=~/.kube/config"
COMMANDS = {
    "ansible-test": f"env -C {COLLECTION} ansible-test integration nodes",
    "kubetest": KUBETEST,
    "opentofu": "sh -ec 'cd tf; rm -f *.tfstate; tofu init -plugin-dir=$TOOLS/plugins; tofu apply -auto-approve'",
}


@pytest.fixture(scope="module")
def tools(prefix: Path) -> Iterator[Path]:
    """A directory that every user can read, with OpenTofu and a Python that also imports this one's packages."""
    directory = Path(tempfile.mkdtemp(prefix="kubus-tools-", dir="/var/tmp"))
    try:
        directory.chmod(0o755)
        installed.run(sys.executable, "-m", "venv", "--without-pip", directory)
        (site,) = directory.glob("lib/*/site-packages")
        install = (*installed.PIP, "--python", directory / "bin/python", "install", "--quiet")
        installed.run("env", "-u", "PIP_CONSTRAINT", *install, *PACKAGES)
        own = Path(pytest.__file__).parents[1]
        (site / "kubus.pth").write_text(f"import site; site.addsitedir({str(own)!r})\n")
        shutil.copy(prefix / "bin/tofu", directory / "bin")
        shutil.copytree(prefix / "plugins", directory / "plugins")
        yield directory
    finally:
        shutil.rmtree(directory)


@pytest.fixture(scope="module", params=["native", "rootless"])
def terminal(request: pytest.FixtureRequest, tools: Path) -> Iterator[Terminal]:
    with login_for(request.param) as terminal:
        for name, text in FILES.items():
            terminal.type(f"mkdir -p $(dirname {name}); touch {name}; chmod +x {name}")
            (terminal.folder / name).write_text(text)
        shutil.copy(mock_cluster.__file__, terminal.folder)
        terminal.type(f"export TOOLS={tools} PATH={tools}/bin:$PATH PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 LANG=C.UTF-8")
        yield terminal


def requests_to_mock(terminal: Terminal, line: str) -> str:
    terminal.type(f"python mock_cluster.py {line}", LIMIT_S)
    return (terminal.folder / "requests").read_text()


@pytest.mark.parametrize("name", COMMANDS)
def test_a_program_reaches_the_developer_s_cluster_only_on_request(terminal: Terminal, name: str):
    assert (
        requests_to_mock(
            terminal, f"kubus run --config simulated --no-hide-kubeconfigs -- {COMMANDS[name]}; [ $? != 0 ]"
        )
        != ""
    )
    assert requests_to_mock(terminal, f"kubus run -- {COMMANDS[name]}") == ""


def test_kubetest_with_the_plugin(terminal: Terminal):
    assert requests_to_mock(terminal, f"{KUBETEST} --kubus") == ""
    with_default = f"env KUBECONFIG=$HOME/.kube/config {KUBETEST.rpartition(' ')[0]}"
    assert requests_to_mock(terminal, f"{with_default} --kubus --kubus-nodes simulated") == ""


@pytest.mark.parametrize("terminal", ["native"], indirect=True)
def test_pykube_in_a_pod(terminal: Terminal):
    program = "import pykube; assert list(pykube.Node.objects(pykube.HTTPClient(pykube.KubeConfig.from_env())))"
    pod = "KUBERNETES_SERVICE_HOST=127.0.0.1 KUBERNETES_SERVICE_PORT=1 unshare --mount ./in-pod"
    terminal.type(f"{pod} kubus run --config simulated -- python -c '{program}'", LIMIT_S)
