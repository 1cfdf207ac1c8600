"""Runs the README, three guides and the Python examples unchanged on native, rootless and Docker clusters.

Only the user differs: root, an ordinary user of Linux, or a user of macOS with Docker Desktop. Each gets that kind of
cluster from a plain `kubus up`.
"""

import json
import re
import shlex
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.containers.e2e.cluster_kinds import KINDS, limits_of
from tests.containers.e2e.logins import login_for
from tests.containers.e2e.readme import FILE_NAME, README_BLOCKS, run_blocks, runnable_part
from tests.support import installed
from tests.support.advice import commands_in
from tests.support.pages import ROOT, chapter, chapter_examples, examples, session
from tests.support.polling import eventually
from tests.support.real_tier import installing
from tests.support.terminal import Terminal, output_pattern

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(1800)]

LIMIT_S = 600.0  # for one command, which may build the node image
MARKERS = {"native": [], "rootless": ["rootless"], "docker": ["docker.json"]}  # in the data directory
REDIS_PACKAGES = ("redis-server", "redis-tools", "libjemalloc2", "liblzf1")
WEB_EXAMPLES = examples("chaos.md", "Find dropped requests")
CHAOS_EXAMPLES = [
    *examples("chaos.md", "Find lost writes"),
    *examples("chaos.md", "Replay and fix the failure"),
    *examples("chaos.md", "Use commands instead of Python"),
    *examples("chaos.md", "Check that Pods recover"),
    *examples("chaos.md", "Test the cluster"),
    *examples("chaos.md", "Probes"),
    *examples("chaos.md", "Run chaos tests from Python"),
]
COLLECTOR = """
import http.server

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open("spans", "ab") as spans:
            spans.write(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.end_headers()

server = http.server.HTTPServer(("127.0.0.1", 4318), Handler)
print("listening", flush=True)
server.serve_forever()
"""
SITES_CONFIG = """
python_path: [examples]
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet, proxy], actors: {sites: "sites:Sites"}}
"""
NODE_FAULTS = """
import kubus
from kubus.chaos import faults
from kubus.chaos.faults import ScheduledFault

each = [faults.PartitionFault("w2", way, 1) for way in ("to", "from")] + [faults.ThrottleFault("w2", 1024, 1)]
each += [faults.ContainerdDownFault("w2", 1), faults.NodeDownFault("w2", 2)]
with kubus.connect() as cluster:
    container = {"name": "web", "image": "kubus.local/toolbox", "command": ["httpd", "-f"]}
    pod = {"metadata": {"name": "web"}, "spec": {"nodeName": "w2", "containers": [container]}}
    cluster.wait(cluster.create("pods", pod))
    result = cluster.chaos(steps=[ScheduledFault(0.2, fault) for fault in each], duration_s=1).result
    assert result.passed, result

    def has_logs():
        try:
            return cluster.logs("web", timeout_s=3) is not None
        except (kubus.ApiError, kubus.BusError):
            return False

    cluster.wait("pod/web")
    for block in (cluster.isolate("w2"), cluster.cut_link("w2"), cluster.keep_down("w2"), cluster.pause("kubelet")):
        assert any(has_logs() for _ in range(10))
        with block as proof:
            assert not has_logs(), proof
    with cluster.shift_clock("w2", 60), cluster.disk_full(cluster.leader("state")):
        pass
"""


@pytest.fixture(scope="module", params=KINDS)
def kind(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def login(kind: str) -> Iterator[Terminal]:
    with login_for(kind) as terminal:
        yield terminal


@pytest.fixture
def terminal(login: Terminal) -> Iterator[Terminal]:
    yield login
    login.type("unset KUBECONFIG; rm -f kubeconfig; cd")
    for cluster in json.loads(login.type("kubus list -o json")):
        login.type(f"kubus down --purge --yes --name {cluster['name']}", LIMIT_S)


def check_kind(terminal: Terminal, kind: str) -> None:
    """A fallback to simulated nodes would pass most examples."""
    status = json.loads(terminal.type("kubus status -o json"))
    assert "containerd" in [actor["role"] for actor in status["actors"]]
    files = terminal.type(f"ls {status['supervisor']['data_dir']}").split()
    assert [name for name in files if name in ("rootless", "docker.json")] == MARKERS[kind]


def start(terminal: Terminal, kind: str, options: str = "") -> None:
    terminal.type(f"kubus up --detach {options}", LIMIT_S)
    terminal.type("kubus kubeconfig -o kubeconfig && export KUBECONFIG=$PWD/kubeconfig")
    check_kind(terminal, kind)


def run_example(terminal: Terminal, text: str) -> str:
    """Save a block that begins with a file name, and run any other one."""
    print(text)
    if file_name := FILE_NAME.match(text):
        (terminal.folder / file_name[1]).write_text(f"{text}\n")
        return ""
    is_python = text.lstrip().startswith(("import ", "from "))
    return terminal.type(f"python -c {shlex.quote(text)}" if is_python else f"set -e\n{text}", LIMIT_S)


def test_readme(terminal: Terminal, kind: str):
    first, *rest = README_BLOCKS
    terminal.type(runnable_part(first.splitlines()[-1]), LIMIT_S)
    check_kind(terminal, kind)
    run_blocks(terminal, [*rest, *examples("tour.md", "Tour")])


def test_client_guide(terminal: Terminal, kind: str):
    start(terminal, kind)
    outputs = re.findall(r"\n\n```\n(.*?)```", chapter("python.md", "The bus client"), re.S)
    for example, shown in zip(chapter_examples("python.md", "The bus client"), outputs, strict=True):
        printed = run_example(terminal, example).strip()
        assert re.fullmatch(output_pattern(shown), printed, re.S), printed
        eventually(lambda: terminal.type("kubus status"), "all actors serve")


def test_tracing_guide(terminal: Terminal, kind: str):
    start(terminal, kind)
    first, listing, stop = examples("debugging.md", "Tracing")
    send_one, send_all = examples("debugging.md", "Exporting to OpenTelemetry")
    tree = run_example(terminal, first)
    assert "scheduler@m1" in tree and "StartContainer" in tree and "Incomplete" not in tree
    assert "create deployments.apps/web" in run_example(terminal, listing)
    spans = terminal.folder / "spans"
    with terminal.following(f"python -c {shlex.quote(COLLECTOR)}") as output:
        eventually(lambda: "listening" in output(), "the collector listens")
        run_example(terminal, send_one)
        assert b"StartContainer" in spans.read_bytes()
        with terminal.following(send_all):
            terminal.type("kubectl create configmap later")
            eventually(lambda: b"configmaps/later" in spans.read_bytes(), "a new step is sent")
    assert run_example(terminal, stop) == "Tracing is off.\n"


@pytest.fixture(scope="module")
def redis() -> Iterator[str]:
    """A command that provides Redis and its driver to any user. Installing the packages would start a server."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        root = Path(directory)
        root.chmod(0o755)
        with installing():
            subprocess.run(["apt-get", "-qq", "download", *REDIS_PACKAGES], cwd=root, check=True)
            for package in root.glob("*.deb"):
                installed.run("dpkg", "-x", package, root)
            installed.run(*installed.PIP, "install", "--quiet", "--target", root / "drivers", "redis")
        (libraries,) = root.glob("usr/lib/*-linux-gnu")
        modules = f"{root}/drivers${{PYTHONPATH:+:$PYTHONPATH}}"
        yield f"export PATH=$PATH:{root}/usr/bin LD_LIBRARY_PATH={libraries} PYTHONPATH={modules}"


def test_chaos_guide(terminal: Terminal, kind: str, redis: str):
    start(terminal, kind)
    terminal.type(redis)
    for example in CHAOS_EXAMPLES:
        if example.startswith("def write"):  # the reader edits the workload
            store = terminal.folder / "store.py"
            store.write_text(re.sub(r"def write.*\n.*", example, store.read_text()))
        elif example.startswith("$ "):
            ((command, shown),) = session(example.replace("\\\n", ""))
            if kind == "docker" and "--replay" in command:  # the refused run has recorded nothing
                continue
            printed = run_example(terminal, f"{command} 2>&1 || true")
            verdict = "acknowledged writes were lost" if "\nfailed: " in shown else "\npassed: "
            assert ("use `kubectl exec $MEMBER" if kind == "docker" else verdict) in printed, printed
        else:
            run_example(terminal, example)


def test_dropped_requests(terminal: Terminal, kind: str):
    start(terminal, kind)
    deployment, *runs = WEB_EXAMPLES
    run_example(terminal, deployment)
    for command, shown in session("\n".join(runs)):
        print(printed := run_example(terminal, f"{command} 2>&1 || true"))
        assert re.findall(r"(?m)^(passed|failed): ", printed) == re.findall(r"(?m)^(passed|failed): ", shown)
        assert set(commands_in(shown)) <= {each.partition(" --kubeconfig")[0] for each in commands_in(printed)}
        for advice in commands_in(printed):
            terminal.type(advice)


def test_faults_of_nodes(terminal: Terminal, kind: str):
    start(terminal, kind)
    terminal.type("kubus node add w2", LIMIT_S)
    run_example(terminal, NODE_FAULTS)
    terminal.type("kubectl wait pod/web --for='jsonpath={.status.containerStatuses[0].restartCount}=1'")


def test_example_of_a_failover(terminal: Terminal):
    assert {path.stem for path in (ROOT / "examples").glob("*.py")} == {"compare_policies", "failover", "sites"}
    printed = terminal.type("python examples/failover.py", LIMIT_S)
    assert re.search(r"killed state@m\d.* packets were dropped.*StartContainer", printed, re.S), printed


def test_example_of_two_policies(terminal: Terminal):
    printed = terminal.type("python examples/compare_policies.py --nodes 6 2>&1; ls", LIMIT_S)
    assert "3 of 3 large Pods fit" in printed and ("policies.png" in printed or "pip install matplotlib" in printed)


def test_example_of_an_operator(terminal: Terminal, kind: str):
    (terminal.folder / "sites.yaml").write_text(SITES_CONFIG)
    start(terminal, kind, "--config sites.yaml")
    terminal.type(examples("python.md", "Write an operator")[-1])
    terminal.type("kubectl create configmap home --from-literal=index.html=hello && kubectl label cm home site=1")
    fetch = "kubectl exec deployment/home -- wget -qO- localhost"
    eventually(lambda: terminal.type(fetch) == "hello", "the operator's server responds", 120, interval_s=1)


def test_refusals_name_alternatives_that_work(terminal: Terminal, kind: str):
    def filled(line: str) -> str:
        return line.replace("NAME", "extra").replace("FILE", "extra.snapshot")

    start(terminal, kind)
    terminal.type("touch extra.snapshot")
    limits = limits_of(kind)
    for limit in limits:
        for line in limit.refused:
            message = terminal.type(f"! {filled(line)} 2>&1")
            advised = tuple(filled(each).partition(" --kubeconfig")[0] for each in commands_in(message))
            assert all(filled(each).startswith(advised) for each in limit.alternatives), f"$ {line}\n{message}"
    terminal.type("rm extra.snapshot")

    for line in dict.fromkeys(filled(line) for limit in limits for line in limit.alternatives):
        if line == "kubus up --detach":
            terminal.type(f"kubus down && {line}", LIMIT_S)
        elif line.startswith(("kubus up", "kubus ui")):
            with terminal.following(line) as output:
                eventually(lambda: "://127.0.0.1" in output(), line, 120)
        else:
            terminal.type(line, LIMIT_S)
        if line.startswith("kubus snapshot restore"):
            terminal.type("kubus up --name extra --detach && kubus down --name extra --purge --yes", LIMIT_S)


def test_keys_can_be_changed(terminal: Terminal, kind: str):
    start(terminal, kind)
    terminal.type("kubectl create secret generic key --from-literal=key=value")
    run_example(terminal, "kubus encryption enable; kubus encryption rotate; kubus certs rotate-token-key")
    assert terminal.type("kubectl get secret key -o jsonpath={.data.key} | base64 -d") == "value"
