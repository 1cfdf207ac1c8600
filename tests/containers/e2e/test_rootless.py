"""An ordinary user runs real containers with the installed wheel. `long_rootless.py` covers further commands."""

import json
import re
import subprocess
import sys

import pytest

from tests.containers.e2e.ci_guide import github_commands
from tests.support import containerd_config
from tests.support.cluster import NODE_ADDRESS, undeclared_paths
from tests.support.ordinary_user import UserSession, user_session
from tests.support.other_host import CONNECT, MACHINE_ADDRESS, WEB, WEB_PORTS, other_host
from tests.support.polling import eventually
from tests.support.tour import check_ingress, run_tour

pytestmark = [pytest.mark.real, pytest.mark.timeout(400)]


def container_ids(session: UserSession) -> list[str]:
    return session.type("kubectl -n web get pods -o jsonpath='{..containerStatuses[*].containerID}'").split()


def check_special_pods(session: UserSession) -> None:
    """Check that runc works too, and that the Pods that cannot run get an Event with the reason."""
    container = {
        "name": "c",
        "image": "kubus.local/toolbox",
        "command": ["id"],
        "resources": {"limits": {"cpu": "10m"}},
    }
    proc_reader = {"command": ["cat", "/host/1/stat"], "volumeMounts": [{"name": "proc", "mountPath": "/host"}]}
    common = {"restartPolicy": "Never", "containers": [container]}
    specs = {
        "runc": {"runtimeClassName": "runc", "securityContext": {"runAsUser": 65536}},
        "proc": {"volumes": [{"name": "proc", "hostPath": {"path": "/proc"}}], "containers": [container | proc_reader]},
        "pid": {"hostPID": True},
        "user": {"securityContext": {"runAsUser": 65537}},
    }
    objects = [
        {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "runc"}, "handler": "runc"}
    ]
    for name, spec in specs.items():
        objects.append({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": common | spec})
    session.type(f"echo '{' '.join(map(json.dumps, objects))}' | kubectl create -f -")
    session.type("kubectl wait --for=jsonpath='{.status.phase}'=Succeeded pod/runc pod/proc --timeout=50s")

    def are_reported() -> bool:
        events = session.type("kubectl get events --field-selector reason=UnsupportedWithoutRoot")
        return "does not support hostPID" in events and "user ID 65537 is above 65536" in events

    eventually(are_reported, "Events name the limits")


def check_other_hosts_reach_no_pod(session: UserSession) -> None:
    def reached(prefix: list[str], addresses: list[str]) -> list[str]:
        return subprocess.check_output([*prefix, sys.executable, "-c", CONNECT, *addresses], text=True).split()

    session.type(f"kubectl create -f - <<END{WEB}END")
    session.type("kubectl wait --for=condition=Ready pod/web --timeout=50s")
    machine, local = session.namespace.inside([]), ["127.0.0.1:7001", "127.0.0.1:30080"]
    eventually(lambda: reached(machine, local) == local, "the user's own machine is served")
    pod, node = session.type("kubectl get pod web -o jsonpath='{.status.podIP} {.status.hostIP}'").split()
    service = session.type("kubectl get service web -o jsonpath='{.spec.clusterIP}'").strip()
    addresses = [f"{host}:{port}" for host in (MACHINE_ADDRESS, node) for port in (*WEB_PORTS, 8080)]
    addresses += [f"{pod}:80", f"{service}:7001", *(f"{NODE_ADDRESS}:{port}" for port in WEB_PORTS)]
    program = f"{MACHINE_ADDRESS}:7002"  # shows that the other host reaches the machine
    with other_host(session.namespace.name) as other, session.terminal.following("python -m http.server 7002"):
        eventually(lambda: reached(other, [program]), "the other host reaches an ordinary program")
        assert reached(other, addresses) == []
    session.type("kubectl delete pod/web service/web")


def test_an_ordinary_user_runs_the_tour_and_the_purge_leaves_nothing():
    up, *checks, purge = github_commands()
    with user_session(wheel=True) as session:
        for start in (up, "kubus run -- true", "python -c 'import kubus; kubus.temporary_cluster().__enter__()'"):
            assert "set KUBUS_ALLOW_NO_CGROUPS=1" in session.type(f"! env -u KUBUS_ALLOW_NO_CGROUPS {start} 2>&1")
        assert session.processes() == []
        assert "Running without root" in session.type(up)
        for line in checks:
            session.type(line)
        run_tour(session)
        check_ingress(session)
        check_other_hosts_reach_no_pod(session)
        containerd_config.check_running_node(session.data_dir)
        check_special_pods(session)
        assert undeclared_paths(session.data_dir) == []
        before = container_ids(session)
        assert all(each.startswith("containerd://") for each in before)

        session.type("kubus down")
        assert session.type("ss --listening --tcp --no-header") == "", "a stopped cluster releases the host's ports"
        assert any("httpd" in each for each in session.processes()), "containers keep running"
        session.type("env -u KUBUS_ALLOW_NO_CGROUPS kubus up --detach")
        eventually(
            lambda: session.type("kubectl -n web exec deploy/web -- wget -qO- http://web.web/"), "a Pod responds"
        )
        assert container_ids(session) == before

        session.type(purge)
        assert session.processes() == []
        assert not session.data_dir.exists()


def test_a_user_without_subordinate_ids_gets_simulated_nodes_only_on_request_and_keeps_them():
    with user_session() as session:
        ranges = session.subordinate_ids_file.read_text()
        session.subordinate_ids_file.write_text("other:100000:65536\n")
        output = session.type("! kubus up --detach 2>&1")
        assert "`usermod --add-subuids 165536-231071 nobody`" in output and "--simulated-nodes" in output
        session.type("kubus up --detach --simulated-nodes")
        checks = json.loads(session.type("kubus doctor -o json || test $? = 1"))
        missing = [check["name"] for check in checks if check["verdict"] == "missing"]
        assert missing == ["subordinate user IDs", "subordinate group IDs"]
        assert [check["verdict"] for check in checks if "nodes are simulated" in check["why"]] == ["ok"]
        session.type("kubus down")

        session.subordinate_ids_file.write_text(ranges)
        session.type("kubus doctor")
        assert "created with simulated nodes and keeps them" in session.type("! kubus up -d --config single 2>&1")


def test_commands_name_a_data_directory_that_the_user_cannot_reach():
    with user_session() as session:
        (session.home / "private").mkdir(mode=0o700)
        others = ("image list", "certs check-expiration", "kubectl")
        for command in ("doctor", "status", "down", "up --detach --config simulated", *others):
            output = session.type(f"kubus {command} --data-dir private/cluster 2>&1; test $? = 1")
            assert re.fullmatch(r"kubus: .*private/cluster.*: Permission denied", output.strip()), command
