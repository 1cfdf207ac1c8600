"""Runs the commands of the documentation line by line.

`test_readme.py` runs those of the README.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import etcd_programs
from tests.support.cluster import Cluster
from tests.support.pages import PAGES, ROOT, examples
from tests.support.polling import eventually
from tests.support.terminal import Terminal
from tests.support.tour import DEPLOYMENT

pytestmark = [pytest.mark.long, pytest.mark.processes]


@pytest.fixture(scope="module")
def terminal(shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Terminal]:
    """A terminal with the tour's example application, to which other pages refer too."""
    made = Terminal(shared_cluster, tmp_path_factory.mktemp("typed"))
    for line in DEPLOYMENT[:4]:
        made.type(line)
    yield made
    made.type("kubectl delete namespace web")


def test_inline_kubectl_commands_work(terminal: Terminal):
    text = "".join(page.read_text() for page in PAGES)
    with_resource = re.findall(r"`(kubectl (?:describe|get) \w[^`]*)`", text)
    looks = {" ".join(line.split()) for line in with_resource}
    assert "kubectl get nodes" in looks
    for line in sorted(looks):
        terminal.type(line)


def test_access_guide_commands_work(terminal: Terminal):
    (typed,) = examples("access.md", "Add a user")
    kubeconfig, binding = typed.splitlines()
    terminal.type(kubeconfig)
    assert (terminal.folder / "jane.kubeconfig").stat().st_mode & 0o077 == 0
    may_jane = "kubectl --kubeconfig jane.kubeconfig auth can-i delete pods -n web"
    assert terminal.type(f"{may_jane} || true") == "no\n"
    terminal.type(binding)
    assert terminal.type(may_jane) == "yes\n"


def test_documented_role_lets_an_operator_work(terminal: Terminal):
    *_, binding = examples("python.md", "Write an operator")
    terminal.type(binding)
    assert terminal.type("kubectl auth can-i create deployments -n web --as kubus:sites") == "yes\n"
    terminal.type("kubectl delete clusterrolebinding sites")


@pytest.fixture
def not_yet() -> Iterator[Cluster]:
    """A cluster that the test itself starts."""
    cluster = Cluster(real=False)
    try:
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


def test_documented_cluster_lifecycle_works(not_yet: Cluster, tmp_path: Path):
    """The cluster is inspected, queried through the etcd API and upgraded."""
    machine = Terminal(not_yet, tmp_path)
    config = (ROOT / "configs" / "simulated.yaml").read_text().replace("port: 6443", "port: 0")  # which may be taken
    (tmp_path / "simulated.yaml").write_text(f"{config}state: {{etcd: {{port: 0}}}}\n")

    home = str(not_yet.data_dir)
    by_hand, _ = examples("CONTRIBUTING.md", "Debugging an actor")
    up, status, call, logs = by_hand.replace("/tmp/k", home).splitlines()
    assert "Ready in" in machine.type(up)
    assert "kubelet@w1" in machine.type(status)
    assert json.loads(machine.type(call))["state"]
    with machine.following(logs) as output:
        eventually(lambda: '"serving"' in output(), "the log is shown")

    (as_etcd,) = examples("etcd.md", "Use etcdctl with the built-in datastore")
    place = json.loads(machine.type("kubus call state@m1 state.status"))["etcd_url"].removeprefix("https://")
    machine.type(f"export ETCDCTL_ENDPOINTS={place} PATH={Path(etcd_programs.need('etcdctl')).parent}:$PATH")
    keys, get = as_etcd.replace("/var/lib/kubus", home).splitlines()
    machine.type(keys)
    assert "/registry/namespaces/default" in machine.type(get)

    (upgrade,) = examples("upgrades.md", "One machine")
    save, down, install, again = upgrade.splitlines()
    assert install.startswith("pip install ")
    for line in (save, down, again):
        machine.type(line)
    assert "kube-system" in machine.type("kubectl get namespaces")
