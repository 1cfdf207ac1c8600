"""An ordinary user runs real containers with the installed wheel. `long_rootless.py` covers further commands."""

import json

import pytest

from tests.cluster import undeclared_paths
from tests.e2e.ci_guide import github_commands
from tests.ordinary_user import UserSession, user_session
from tests.polling import eventually
from tests.tour import check_ingress, run_tour

pytestmark = [pytest.mark.real, pytest.mark.timeout(400)]


def container_ids(session: UserSession) -> list[str]:
    return session.type("kubectl -n web get pods -o jsonpath='{..containerStatuses[*].containerID}'").split()


def test_an_ordinary_user_runs_the_tour_and_the_purge_leaves_nothing():
    up, *checks, purge = github_commands()
    with user_session(wheel=True) as session:
        assert "Running without root" in session.type(up)
        for line in checks:
            session.type(line)
        run_tour(session)
        check_ingress(session)
        assert undeclared_paths(session.data_dir) == []
        before = container_ids(session)
        assert all(each.startswith("containerd://") for each in before)

        session.type("kubus down")
        assert session.type("ss --listening --tcp --no-header") == "", "a stopped cluster releases the host's ports"
        assert any("httpd" in each for each in session.processes()), "containers keep running"
        session.type("kubus up --detach")
        eventually(
            lambda: session.type("kubectl -n web exec deploy/web -- wget -qO- http://web.web/"), "a Pod responds"
        )
        assert container_ids(session) == before

        session.type(purge)
        assert session.processes() == []
        assert not session.data_dir.exists()


def test_a_user_without_subordinate_ids_gets_simulated_nodes_and_keeps_them():
    with user_session() as session:
        ranges = session.subordinate_ids_file.read_text()
        session.subordinate_ids_file.write_text("other:100000:65536\n")
        output = session.type("kubus up --detach")
        assert "`usermod --add-subuids 165536-231071 nobody`" in output and "Starting with simulated nodes" in output
        checks = json.loads(session.type("kubus doctor -o json || test $? = 1"))
        missing = [check["name"] for check in checks if check["verdict"] == "missing"]
        assert missing == ["subordinate user IDs", "subordinate group IDs"]
        session.type("kubus down")

        session.subordinate_ids_file.write_text(ranges)
        session.type("kubus doctor")
        assert "created with simulated nodes and keeps them" in session.type("kubus up --detach --config single")
        assert "containerd" not in session.type("kubus status")
