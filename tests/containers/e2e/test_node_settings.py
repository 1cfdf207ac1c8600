"""Port mappings, private host paths, mirror Pods and cluster-info on a real node."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.containers.e2e import node_settings
from tests.support.ordinary_user import user_session
from tests.support.polling import eventually
from tests.support.terminal import Machine, Terminal

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(400)]

PURGE = "kubus down --purge --yes && test -f site/public/index.html"


@pytest.fixture
def terminal(tmp_path: Path) -> Iterator[Terminal]:
    machine = Machine(real=True)
    machine.data_dir.chmod(0o755)  # the control plane runs as another user
    try:
        terminal = Terminal(machine, tmp_path)
        yield terminal
        assert "kubus" not in terminal.type(f"({PURGE}) >&2 && nft list tables")
    finally:
        machine.forget()


def test_the_settings_work_for_root(terminal: Terminal):
    node_settings.check_all(terminal, node_settings.start(terminal))


def test_ports_survive_flushed_rules_and_a_restart(terminal: Terminal):
    node_settings.start(terminal)
    terminal.type("nft flush ruleset")
    eventually(lambda: node_settings.fetch(terminal, "127.0.0.1:8080") == "hello\n", "the rules are restored")
    machine = terminal.type(f"kubectl get {node_settings.SCHEDULER} -o jsonpath={{.status.podIP}}")
    request = f"kubectl exec web -- timeout 2 wget -qO- http://{machine}:8081 || true"
    eventually(lambda: terminal.type(request) == "hello\n", "a Pod reaches the port at the machine's address")
    node_settings.check_restart(terminal)


def test_the_settings_work_without_root():
    with user_session() as session:
        node_settings.check_all(session.terminal, node_settings.start(session.terminal))
        node_settings.check_restart(session.terminal)
        session.terminal.type(PURGE)
