"""The commands of the guides print the output that the pages show."""

from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.terminal import Machine, Terminal
from tests.support.transcripts import follow

pytestmark = [pytest.mark.long, pytest.mark.processes]

# The sections run in this order on one cluster, because some use the objects of earlier ones.
ON_SIMULATED_NODES = [
    ("clusters.md", "The data directory"),
    ("clusters.md", "What a purge deletes"),
    ("debugging.md", "API server metrics"),
    ("debugging.md", "API server health checks"),
    ("access.md", "Add a user"),
    ("access.md", "Check a user's access"),
    ("access.md", "Admission control and Pod Security"),
    ("access.md", "API Priority and Fairness"),
    ("debugging.md", "Secrets"),
    ("security.md", "Encryption at rest"),
    ("security.md", "Rotate encryption keys"),
    ("security.md", "Renew certificates"),
    ("debugging.md", "Find the cause"),
    ("nodes.md", "Simulated nodes"),
    ("scheduling.md", "Place a Pod on a node"),
    ("scheduling.md", "Limit disruptions"),
    ("time.md", "From the command line"),
]
ON_A_REAL_NODE = [
    ("debugging.md", "Kubelet metrics"),
    ("networking.md", "Expose an app"),
    ("networking.md", "Access from localhost"),
    ("networking.md", "DNS"),
    ("ingress.md", "Create an Ingress"),
    ("ingress.md", "Ingresses written for ingress-nginx"),
]


@pytest.mark.timeout(300)
def test_output_on_simulated_nodes(simulated_cluster: Cluster, tmp_path: Path):
    terminal = Terminal(simulated_cluster, tmp_path)
    terminal.type("kubectl create namespace web")
    for section in ON_SIMULATED_NODES:
        follow(terminal, *section)


@pytest.mark.real
def test_output_on_a_real_node(own_real_cluster: Cluster, tmp_path: Path):
    terminal = Terminal(own_real_cluster, tmp_path)
    for section in ON_A_REAL_NODE:
        follow(terminal, *section)
    terminal.type("kubectl delete ingress/hello service/hello service/echo pod/hello pod/echo --now")


@pytest.mark.real
def test_output_of_kind(tmp_path: Path):
    machine = Machine(real=True)
    machine.data_dir.chmod(0o755)  # the control plane runs as another user
    terminal = Terminal(machine, tmp_path)
    try:
        for section in (("kind.md", "Replace kind"), ("kind.md", "Create a cluster")):
            follow(terminal, *section)
    finally:
        terminal.type("kubus kind delete clusters --all")
        machine.forget()
