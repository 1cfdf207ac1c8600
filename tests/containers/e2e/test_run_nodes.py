"""`kubus run` and `pytest --kubus` at the same time with real containers: as root, without root, and in Docker."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.harness import network
from tests.containers.e2e.ci_guide import one_step_command
from tests.containers.e2e.logins import login_for
from tests.support import traces
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.real, pytest.mark.timeout(1800)]

LIMIT_S = 900.0  # for one command, which may build the node image
KINDS = ["native", *(pytest.param(kind, marks=pytest.mark.long) for kind in ("rootless", "docker"))]
PYTEST = "python -m pytest -p kubus --kubus --kubus-nodes real test_it.py"
MAKE = """#!/bin/sh -ex
kubectl -n kube-system rollout status deployment/coredns --timeout 120s
kubectl run app --image app:test
kubectl wait pod/app --for condition=Ready --timeout 120s
kubectl expose pod app --port 80
timeout 120 sh -c 'until kubectl exec app -- wget -T2 -qO- http://app/hostname; do sleep 0.2; done'
echo "$KUBUS_DATA_DIR" >>clusters
exec $LAST_COMMAND
"""
FILES = {
    "Dockerfile": 'FROM kubus.local/toolbox\nRUN echo built >/file\nCMD ["sh", "-c", "cat /file; httpd -f -h /etc"]',
    ".dockerignore": "*",
    "make": MAKE,
    "test_it.py": "import os\ndef test_it(kubus_cluster): assert not os.system('kubus image build . app:test; make')",
}
RESOURCES = {
    "native": "ip -br link; ip route; nft list tables",
    "rootless": "ss --listening --tcp",
    "docker": "docker ps --all --quiet; docker volume ls --quiet; docker network ls --quiet",
}


@pytest.fixture(scope="module", params=KINDS)
def kind(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def login(kind: str) -> Iterator[Terminal]:
    with login_for(kind) as terminal:
        terminal.type("export PATH=$PWD:$PATH PYTEST_DISABLE_PLUGIN_AUTOLOAD=1")
        yield terminal


@pytest.fixture
def terminal(login: Terminal, kind: str) -> Iterator[Terminal]:
    """Check afterwards that nothing is left of the clusters that the file `clusters` lists."""
    for name, text in FILES.items():
        (login.folder / name).write_text(text)
        (login.folder / name).chmod(0o755)
    before = login.type(f": >clusters; {RESOURCES[kind]}")
    yield login
    for data_dir in map(Path, login.type("cat clusters").split()):
        eventually(lambda path=data_dir: not any(path.parent.glob(f"{path.name}*")), f"{data_dir} is removed", 180)
        eventually(lambda path=data_dir: traces.of_cluster(path) == [], "its processes have exited")
    assert login.type(RESOURCES[kind]) == before


def test_two_suites_run_at_once_and_a_kill_leaves_nothing(terminal: Terminal):
    (run,) = examples("existing-suites.md", "Images and the network")
    script = f"""
    LAST_COMMAND='sleep 999' setsid {run} >&2 & first=$!
    LAST_COMMAND='sleep 999' setsid {PYTEST} >&2 & second=$!
    while [ $(wc -l <clusters) -lt 2 ] && kill -0 $first && kill -0 $second; do sleep 0.2; done
    kill -9 -- $first -$second
    [ $(sort -u clusters | wc -l) = 2 ]"""
    terminal.type(script, LIMIT_S)


def test_the_cluster_looks_like_a_stock_one(terminal: Terminal):
    (terminal.folder / "test_it.py").write_text(Path(__file__).with_name("suites").joinpath("stock.py.txt").read_text())
    assert "3 passed" in terminal.type(PYTEST, LIMIT_S)


def test_the_ci_job_saves_the_logs_of_a_failure(terminal: Terminal):
    (terminal.folder / "make").write_text(MAKE.replace("\n", "\nkubus image build . app:test\n", 1))
    terminal.type(f"LAST_COMMAND=false {one_step_command()}; [ $? = 1 ] && [ -s clusters ]", LIMIT_S)
    saved = terminal.folder / "kubus-artifacts/cluster"
    assert (saved / "pods/default/app/app.log").read_text() == "built\n"
    assert json.loads((saved / "actors/kubelet@w1.log").read_text().splitlines()[-1])["event"]


def test_a_pod_reaches_another_host(request: pytest.FixtureRequest):
    with login_for("native") as terminal:
        host = network.plain(f"kubus-host-{os.getpid()}")
        request.addfinalizer(host.remove)
        terminal.type(f"""set -e
        ip link add uplink up type veth peer name eth0 netns {host.name}
        ip address add 198.51.100.1/24 dev uplink
        ip -n {host.name} address add 198.51.100.2/24 dev eth0
        ip -n {host.name} link set eth0 up""")
        download = "until wget -T2 -qO- http://198.51.100.2/; do sleep 0.2; done"
        (terminal.folder / "suite").write_text(f"""
        kubectl run client --image kubus.local/toolbox --restart Never -- sh -c '{download}'
        kubectl wait pod/client --for jsonpath=.status.phase=Succeeded --timeout 120s""")
        with terminal.following(f"nsenter --net={host.path} python -m http.server 80") as server_log:
            terminal.type("kubus run --real-nodes -- sh -e suite", LIMIT_S)
            assert "198.51.100.1 " in server_log()
