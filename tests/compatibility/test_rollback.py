"""A StatefulSet's files survive an upgrade and a rollback. test_provider_files.py has the case of Docker."""

from pathlib import Path

import pytest

from tests.compatibility.rollback import WAIT_S, check_files_survive
from tests.support.cluster import Cluster
from tests.support.ordinary_user import user_session
from tests.support.real_tier import need_real
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]


def test_on_one_machine(tmp_path: Path):
    need_real()
    cluster = Cluster(real=True)
    try:
        terminal = Terminal(cluster, tmp_path)
        check_files_survive(
            lambda line: terminal.type(f"(set -e; {line}\n)", 2 * WAIT_S), tmp_path, "--real-nodes", closes=True
        )
    finally:
        cluster.purge()
        cluster.forget()


@pytest.mark.long
def test_without_root():
    need_real()
    with user_session() as session:
        session.type("export KUBECONFIG=$PWD/kubeconfig")
        check_files_survive(
            lambda line: session.terminal.type(f"(set -e; {line}\n)", 2 * WAIT_S), session.home, "--real-nodes"
        )
