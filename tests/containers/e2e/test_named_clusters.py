"""Two named clusters without a config, side by side in one network namespace: docs/guides/clusters.md."""

import json
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.support import traces
from tests.support.ingress import Run, fetch_through_ingress, ingress_port
from tests.support.pages import examples
from tests.support.terminal import Machine, Terminal
from tests.support.tour import DEPLOYMENT, deploy_application

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

NAMES = ("dev", "staging")
REQUEST_FROM_HOST, REQUEST_FROM_POD = DEPLOYMENT[-2:]


@pytest.fixture
def machine() -> Iterator[Machine]:
    made = Machine(real=True, wheel=True)
    made.data_dir.chmod(0o755)  # the control plane runs as another user
    try:
        yield made
    finally:
        for name in NAMES:
            made.kubus("down", "--purge", "--yes", "--name", name)
        made.forget()


def open_terminal(machine: Machine, directory: Path) -> Terminal:
    directory.mkdir()
    return Terminal(machine, directory)


def command_runner(terminal: Terminal) -> Run:
    return lambda *words: terminal.type(shlex.join(words))


def pod_name(page: str) -> str:
    return f"pod/{page.removeprefix('Hello from ').strip()}"


def test_tour_runs_in_two_clusters_and_each_purge_removes_only_its_own(machine: Machine, tmp_path: Path):
    create, delete = (example.splitlines() for example in examples("clusters.md", "Create and delete clusters"))
    terminal = open_terminal(machine, tmp_path / "user")
    *_, listed, nodes = [terminal.type(line) for line in create]
    assert [row.split()[:5] for row in listed.splitlines()[1:]] == [
        ["dev", "Running", "containerd", "https://127.0.0.1:6443", "kubus-dev"],
        ["staging", "Running", "containerd", "https://127.0.0.1:6543", "kubus-staging"],
    ]
    assert " Ready " in nodes

    shells = {name: open_terminal(machine, tmp_path / name) for name in NAMES}
    for name, shell in shells.items():
        shell.type(f"export KUBUS_NAME={name}")
        deploy_application(shell)
    pods = {name: shell.type("kubectl -n web get pods -o name").split() for name, shell in shells.items()}
    runners = {name: command_runner(shell) for name, shell in shells.items()}
    for name, shell in shells.items():
        shell.type("kubectl config set-context --current --namespace web")
        assert pod_name(fetch_through_ingress(runners[name], "web", 80)) in pods[name]
    ports = {name: ingress_port(run) for name, run in runners.items()}
    assert ports == {"dev": 80, "staging": 8080}

    def assert_serves(name: str) -> None:
        ingress = f"curl -fsS --noproxy '*' -H 'Host: web.localhost' http://127.0.0.1:{ports[name]}/"
        for request in (REQUEST_FROM_HOST, REQUEST_FROM_POD, ingress):
            assert pod_name(shells[name].type(request)) in pods[name]

    for name in NAMES:
        assert_serves(name)
    for line in delete:
        terminal.type(line)
        assert_serves("staging")
    directories = [machine.data_dir / "kubus-clusters" / name for name in NAMES]
    assert traces.of_cluster(directories[0]) == []
    assert [each["name"] for each in json.loads(terminal.type("kubus list -o json"))] == ["staging"]
    assert terminal.type("kubectl config get-contexts -o name") == "kubus-staging\n"

    terminal.type("kubus down --purge --yes --name staging")
    assert traces.of_cluster(directories[1], machine.namespace) == []
    assert [path.name for path in machine.data_dir.iterdir()] == [".kube"]
    left = yaml.safe_load((machine.data_dir / ".kube" / "config").read_text())
    assert not any(left[key] for key in ("clusters", "users", "contexts", "current-context"))
