"""The recipes of the guide to test tools, with the real tools and containers.

No package index has Skaffold, kuttl or Chainsaw, so their tests run only if these programs are on the PATH.
"""

import shlex
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.harness.network import Namespace
from tests.containers.e2e.logins import login_for
from tests.support import installed
from tests.support.docker_daemon import running_docker
from tests.support.pages import examples
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(900)]

LIMIT_S = 600.0
POD = """
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: web, image: "kubus.local/toolbox:latest", command: [httpd, -f]}]
"""
RUNNING_POD = "{apiVersion: v1, kind: Pod, metadata: {name: web}, status: {phase: Running}}"
FIXTURE_TEST = """
def test_it(kind_cluster):
    assert "+kubus" in kind_cluster.kubectl("get", "nodes")
"""
CONSTRUCTOR_TEST = """
from pytest_kind import KindCluster

def test_it(request):
    cluster = KindCluster("pytest-kind")
    request.addfinalizer(cluster.delete)
    cluster.create()
    assert "+kubus" in cluster.kubectl("get", "nodes")
"""
KUBERNETES_TEST = """
def test_it(k8s):
    k8s.create()
    assert k8s.version() == (1, 37)
"""
SKAFFOLD_CONFIG = """
apiVersion: skaffold/v4beta11
kind: Config
build: {artifacts: [{image: app}], tagPolicy: {sha256: {}}, local: {useBuildkit: false}}
manifests: {rawYaml: [pod.yaml]}
"""
CHAINSAW_TEST = """
apiVersion: chainsaw.kyverno.io/v1alpha1
kind: Test
metadata: {name: web}
spec:
  timeouts: {assert: 120s}
  steps: [{try: [{apply: {file: pod.yaml}}, {assert: {file: running.yaml}}]}]
"""


@pytest.fixture
def terminal() -> Iterator[Terminal]:
    with login_for("native") as terminal:
        terminal.type("mkdir project && cd project")
        yield terminal


@pytest.fixture(scope="module")
def plugins(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A `pytest` that has the two plugins, but not Kubus."""
    directory = tmp_path_factory.mktemp("plugins")
    installed.run(sys.executable, "-m", "venv", directory)
    installed.run(directory / "bin/pip", "install", "--quiet", "pytest-kind==22.11.1", "pytest-kubernetes==0.9.0")
    return directory / "bin/pytest"


def follow(terminal: Terminal, recipe: str, program: str | Path, files: dict[str, str]) -> str:
    if not (path := shutil.which(str(program))):
        pytest.skip(f"{program} is not on the PATH")
    for name, text in files.items():
        (terminal.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (terminal.folder / name).write_text(text)
    terminal.type(f"mkdir ../tool && ln -s {shlex.quote(path)} ../tool && export PATH=$PWD/../tool:$PATH")
    terminal.type("unset ${!PYTEST_@}")
    return terminal.type(f"(set -e\n{recipe}\n) 2>&1", LIMIT_S)


@pytest.mark.parametrize(("number", "test"), [(0, FIXTURE_TEST), (1, CONSTRUCTOR_TEST)], ids=["option", "link"])
def test_pytest_kind(terminal: Terminal, plugins: Path, number: int, test: str):
    recipe = examples("kind.md", "pytest-kind")[number]
    assert "1 passed" in follow(terminal, recipe, plugins, {"test_it.py": test})
    assert terminal.type("kubus kind get clusters") == ""


def test_pytest_kubernetes(terminal: Terminal, plugins: Path):
    (recipe,) = examples("kind.md", "pytest-kubernetes")
    assert "1 passed" in follow(terminal, recipe, plugins, {"test_it.py": KUBERNETES_TEST})
    assert terminal.type("kubus kind get clusters") == ""


def test_chart_testing(terminal: Terminal, prefix: Path):
    shutil.copytree(Path(__file__).with_name("chart"), terminal.folder / "chart")
    terminal.type(f"export PATH=$PATH:{prefix}/bin")
    (recipe,) = examples("kind.md", "chart-testing")
    output = follow(terminal, recipe, prefix / "bin/ct", {})
    assert "All charts installed successfully" in output and "is a Helm test" not in output
    output = terminal.type("! kubus run --simulated-nodes -- ct install --charts chart 2>&1", LIMIT_S)
    assert "All charts installed successfully" not in output and "is a Helm test" in output


def test_skaffold(terminal: Terminal):
    files = {
        "skaffold.yaml": SKAFFOLD_CONFIG,
        "Dockerfile": "FROM kubus.local/base",
        "pod.yaml": POD.replace('"kubus.local/toolbox:latest"', "app"),
    }
    with running_docker(Namespace(terminal.cluster.namespace), has_bridge=False) as docker:
        variables = docker.environment({"PATH": terminal.type('printf %s "$PATH"'), "SKAFFOLD_UPDATE_CHECK": "false"})
        terminal.type(f"export {shlex.join(f'{name}={value}' for name, value in variables.items())}")
        terminal.type("mkdir ../base ~/.skaffold; echo 'global: {collect-metrics: false}' >~/.skaffold/config")
        terminal.type("echo FROM kubus.local/toolbox >../base/Dockerfile")
        build = "kubus image build ../base kubus.local/base:latest --output ../base.tar"
        terminal.type(f"kubus run -- sh -ec 'kubectl get nodes; {build}' && docker load --input ../base.tar", LIMIT_S)
        (recipe,) = examples("kind.md", "Skaffold")
        output = follow(terminal, recipe, "skaffold", files)
    assert "Loading images into kind cluster nodes" in output and "Deployments stabilized" in output


def test_kuttl(terminal: Terminal):
    suite = "{apiVersion: kuttl.dev/v1beta1, kind: TestSuite, testDirs: [tests], startKIND: true, timeout: 120}"
    files = {"kuttl-test.yaml": f"---\n{suite}", "tests/web/00-pod.yaml": POD}
    files["tests/web/00-assert.yaml"] = f"---\n{RUNNING_POD}"
    (recipe,) = examples("kind.md", "kuttl")
    assert "PASS: kuttl/harness/web" in follow(terminal, recipe, "kubectl-kuttl", files)


def test_chainsaw(terminal: Terminal):
    files = {"chainsaw-test.yaml": CHAINSAW_TEST, "pod.yaml": POD, "running.yaml": f"---\n{RUNNING_POD}"}
    (recipe,) = examples("kind.md", "Chainsaw")
    assert "Passed  tests 1" in follow(terminal, recipe, "chainsaw", files)
