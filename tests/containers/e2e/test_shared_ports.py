"""Clusters on one machine that ask for the same ports."""

import contextlib
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.harness.cluster_usage import list_port_conflicts
from tests.containers.e2e.logins import login_for
from tests.support import installed
from tests.support.ordinary_user import user_session
from tests.support.polling import eventually
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.real, pytest.mark.timeout(900)]

LIMIT_S = 600.0
SUITE = Path(__file__).with_name("suites") / "own_pods.py.txt"
# The suites pass, but only one cluster can have port 80 of localhost. A run that has lost it is inconclusive.
FOUR_RUNS = """
for n in 1 2 3 4; do kubus run -- python -m pytest test_it.py & runs="$runs $!"; done
lost=0; for run in $runs; do wait $run || { [ $? = 7 ] && lost=$((lost + 1)) || lost=-4; }; done; [ $lost -ge 3 ]"""
FOUR_WORKERS = "python -m pytest -p kubus -p xdist -n4 --dist each --kubus test_it.py || [ $? = 7 ]"
APP = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: web
    image: kubus.local/toolbox
    command: [sh, -c, echo NAME >/www/index.html; exec httpd -f -h /www]
    ports: [{containerPort: 80, hostPort: 7000}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 7001, targetPort: 80, nodePort: 30080}]}
"""
FETCH = "import sys, urllib.request as r; print(r.build_opener(r.ProxyHandler({})).open(sys.argv[1], None, 2).read())"
ADDRESS = "get service web -o 'jsonpath={.status.loadBalancer.ingress[0].ip}'"
CONFLICTS = "get events --field-selector reason=PortConflict -o 'jsonpath={.items[*].message}'"


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "line"),
    [("native", FOUR_RUNS), ("rootless", FOUR_RUNS), ("native", FOUR_WORKERS), ("rootless", FOUR_WORKERS)],
    ids=["root", "rootless", "xdist", "rootless-xdist"],
)
def test_four_suites_reach_only_their_own_pods(kind: str, line: str):
    with login_for(kind) as terminal:
        (terminal.folder / "test_it.py").write_text(SUITE.read_text())
        terminal.type(f"export SUITES=4 PYTEST_DISABLE_PLUGIN_AUTOLOAD=1\n{line}", LIMIT_S)
        assert len(set((terminal.folder / "addresses").read_text().splitlines())) == 8


@pytest.mark.long
def test_a_rootless_cluster_leaves_a_port_on_localhost_to_a_cluster_of_root(tmp_path: Path):
    """That cluster binds no socket, so RootlessKit could bind the port."""
    create = "kubectl create service nodeport web --tcp 80 --node-port 30080"
    served = "until kubus status | grep 127.0.0.1:30080; do sleep 0.2; done"
    with user_session() as session:
        as_user = f"{create}; until kubectl {CONFLICTS} | grep 30080; do sleep 0.2; done"
        rootless = session.inside(["env", "-i", *map("=".join, session.environment().items())])
        rootless += ["kubus", "run", "--real-nodes", "--", "timeout", "120", "sh", "-ec", as_user]
        suite = f"{create}; {served}; {shlex.join(rootless)} || [ $? = 7 ]; {served}"
        line = installed.command("run", "--real-nodes", "--", "timeout", "400", "sh", "-ec", suite)
        done = subprocess.run(session.namespace.inside(line), cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert re.search("inconclusive: .*port 30080/TCP of 127.0.0.1 was taken", done.stderr)


@pytest.fixture
def terminal() -> Iterator[Terminal]:
    with login_for("native") as terminal:
        try:
            yield terminal
        finally:
            terminal.type("kubus down --purge --yes --name newer; kubus down --purge --yes --name older", LIMIT_S)


def test_a_port_belongs_to_the_first_cluster_that_asks_until_it_stops(terminal: Terminal):
    """The rules of the newer cluster precede those of the older one, unless that one creates its tables again."""

    def kubectl(name: str, words: str) -> str:
        return terminal.type(f"kubectl --kubeconfig $KUBUS_DATA_HOME/kubus-clusters/{name}/kubeconfig {words}")

    def deploy(name: str) -> str:
        (terminal.folder / "app.yaml").write_text(APP.replace("NAME", name))
        kubectl(name, "apply -f app.yaml")
        address = eventually(lambda: kubectl(name, ADDRESS), "the Service has an address")
        assert eventually(lambda: answer(address, 7001), "the Pod answers", 120) == name
        return address

    def answer(host: str, port: int) -> str:
        return terminal.type(f"python -c '{FETCH}' http://{host}:{port}/").strip()[2:-3]

    for name in ("older", "newer"):
        terminal.type(f"kubus up --name {name} --real-nodes --detach", LIMIT_S)
    node = deploy("older")
    assert deploy("newer") != node
    ports = ("host port 7000/TCP", "port 7001/TCP of 127.0.0.1", "port 30080/TCP")
    eventually(lambda: all(port in kubectl("newer", CONFLICTS) for port in ports), "each conflict has an Event")
    assert kubectl("older", CONFLICTS) == ""
    places = [(host, port) for host in (node, "127.0.0.1") for port in (7000, 7001, 30080)]
    assert {answer(*place) for place in places} == {"older"}

    kubectl("newer", "delete events --all")  # as a suite does with its namespace
    (data_dir,) = terminal.type("echo $KUBUS_DATA_HOME/kubus-clusters/newer").split()
    reported = "\n".join(list_port_conflicts(Path(data_dir)))
    assert "Pod default/web: host port 7000/TCP" in reported and "Service default/web: port 30080/TCP" in reported

    kubectl("older", "delete -f app.yaml")
    eventually(lambda: {answer(*place) for place in places} == {"newer"}, "the other cluster has the ports", 60)
    assert kubectl("newer", ADDRESS) == node

    assert deploy("older") != node
    terminal.type("kubus down --name newer", LIMIT_S)
    eventually(lambda: {answer(*place) for place in places} == {"older"}, "the rules of the stopped one lose", 60)

    terminal.type("kubus down --purge --name newer", LIMIT_S)
    (terminal.folder / "index.html").write_text("program\n")
    with contextlib.ExitStack() as programs:
        for port in (7000, 7001, 30080):
            programs.enter_context(terminal.following(f"python -m http.server {port}"))
        eventually(lambda: {answer(*place) for place in places} == {"program"}, "programs keep their ports", 60)
        kubectl("older", "replace --force -f app.yaml")
        kubectl("older", "wait --for condition=Ready pod/web --timeout 55s")
        assert {answer(*place) for place in places} == {"program"}
        conflict = "host port 7000/TCP belongs to a program"
        eventually(lambda: conflict in kubectl("older", CONFLICTS), "the next network check records an Event", 60)
        kubectl("older", "delete events --all")
        problems = terminal.type("! kubus problems --name older -n default")
        assert "Pod default/web" in problems and conflict in problems
        assert "Service default/web" in problems and "port 30080/TCP belongs to a program" in problems
        terminal.type("kubus problems --name older -n kube-public")
    eventually(lambda: {answer(*place) for place in places} == {"older"}, "the ports are free again", 60)
    assert "belongs to" not in terminal.type("kubus problems --name older || true")
