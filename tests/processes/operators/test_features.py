"""`kubus explore` with leader election, restricted permissions, a lagging API server, and signals."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
import yaml

from kubus.testing.cluster import Cluster
from tests.support import installed
from tests.support.polling import eventually

PLANTED = Path(__file__).with_name("planted")
DATABASE = {"apiVersion": "example.com/v1", "kind": "Database", "metadata": {"name": "db"}, "spec": {"replicas": 1}}
CREATE, CRD = {"apply": DATABASE}, {"apply": str(PLANTED / "crd.yaml")}
OPERATOR = """
import threading, time
from manifests import child
from small_client import *

LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"

def buggy(database):
    if database["spec"]["replicas"]:
        create_if_missing(CONFIG_MAPS, child(database, "ConfigMap", "data"))
    else:
        delete(CONFIG_MAPS, "data")

def fixed(database):
    buggy(request("GET", f"{DATABASES}/db"))

def renew(lease):
    while True:
        lease["spec"]["renewTime"] = time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime())
        lease = request("PUT", f"{LEASES}/leader", lease)
        time.sleep(0.3)

if "--leader-elect" in sys.argv:
    request("GET", DATABASES)  # controller-runtime also fills its caches before the election
    while get(LEASES, "leader"):
        time.sleep(0.1)
    spec = {"holderIdentity": str(os.getpid()), "leaseDurationSeconds": 3600}
    lease = request("POST", LEASES, {"metadata": {"name": "leader"}, "spec": spec})
    threading.Thread(target=renew, args=[lease], daemon=True).start()
run(buggy, fixed)
"""

pytestmark = [pytest.mark.processes, pytest.mark.long, pytest.mark.timeout(900)]


def start(directory: Path, scenario: dict, options: str, arguments: str = "fixed") -> subprocess.Popen[str]:
    (directory / "scenario.yaml").write_text(yaml.safe_dump(scenario))
    (directory / "databases.py").write_text(OPERATOR)
    words = ["explore", "scenario.yaml", "--jobs", "2", "--json", "results.json", *options.split()]
    return subprocess.Popen(
        installed.command(*words, "--", sys.executable, "databases.py", *arguments.split()),
        cwd=directory,
        env=os.environ | {"PATH": installed.search_path(), "PYTHONPATH": str(PLANTED)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # a shell's background job ignores it
    )


def explore(directory: Path, scenario: dict, options: str, arguments: str = "fixed", *, status: int = 0) -> str:
    process = start(directory, scenario, options, arguments)
    output = process.communicate()[0]
    assert process.returncode == status, output
    return output


def verdicts(directory: Path) -> Counter[str]:
    return Counter(each["verdict"] for each in json.loads((directory / "results.json").read_text())["outcomes"])


def scale(replicas: int) -> dict:
    return {"patch": {"resource": "databases.example.com", "name": "db", "merge": {"spec": {"replicas": replicas}}}}


def test_a_restarted_operator_becomes_the_leader_at_once(tmp_path):
    output = explore(
        tmp_path, {"setup": [CRD], "steps": [CREATE, scale(0)]}, "--faults kill,down", "fixed --leader-elect"
    )
    assert verdicts(tmp_path) == {"passed": 5}, output
    assert '"leases"], verbs: ["create", "get", "update"]' in output


@pytest.mark.parametrize("option", ["--own-rbac", "--service-account kube-public/databases"])
def test_an_operator_has_only_the_permissions_of_the_setup(tmp_path, option):
    account = {
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": {"name": "databases", "namespace": "kube-public"},
    }
    scenario = {"setup": [CRD, {"apply": account}], "steps": [CREATE], "checks": [{"run": "kubectl get cm data"}]}
    output = explore(tmp_path, scenario, f"{option} --patience 1", status=1)
    assert "Denied requests:\n  list databases.example.com in default" in output

    explore(tmp_path, scenario, "--faults kill --rbac rbac.yaml")
    rbac = (tmp_path / "rbac.yaml").read_text()
    if option != "--own-rbac":
        rbac = rbac.replace('"default", name: "kubus-explore"}]', '"kube-public", name: "databases"}]')
    scenario["setup"].append({"apply": list(yaml.safe_load_all(rbac))})
    assert "Denied requests: none" in explore(tmp_path, scenario, f"{option} --faults kill")


def test_kopf_is_explored_although_it_may_not_list_crds(tmp_path):
    group, rule = "rbac.authorization.k8s.io", {"apiGroups": ["", "example.com"], "resources": ["*"], "verbs": ["*"]}
    common = {"apiVersion": f"{group}/v1", "metadata": {"name": "databases"}}
    subject = {"kind": "ServiceAccount", "namespace": "default", "name": "kubus-explore"}
    binding = {"roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "databases"}, "subjects": [subject]}
    rbac = [common | {"kind": "ClusterRole", "rules": [rule]}, common | {"kind": "ClusterRoleBinding"} | binding]
    (tmp_path / "scenario.yaml").write_text(yaml.safe_dump({"setup": [CRD, {"apply": rbac}], "steps": [CREATE]}))
    words = ["explore", "scenario.yaml", "--own-rbac", "--faults=kill", "--jobs=2", "--"]
    command = installed.command(*words, sys.executable, str(PLANTED / "generated_secret.py"), "fixed")
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "Warning: customresourcedefinitions.apiextensions.k8s.io: list: is denied" in done.stdout


def test_a_restart_with_an_older_state_is_found_replayed_and_fixed(tmp_path):
    scenario = {"setup": [CRD], "steps": [CREATE, scale(0), scale(1)]}
    output = explore(tmp_path, scenario, "--faults stale-restart --fail-fast --patience 3", "buggy", status=1)
    seen = "(state|databases.example.com)"  # the plan has both faults, and each reveals the bug
    assert re.search(f"FINDING: after step 3, the operator restarts and first sees the {seen} of step", output)
    assert "configmaps default/data: was deleted and created again" in output
    (fault,) = set(re.findall(r"--replay (stale-restart:[12]-3\S*) --", output))  # the conclusion repeats it
    explore(tmp_path, scenario, f"--replay {fault} --patience 3", "buggy", status=1)
    explore(tmp_path, scenario, f"--replay {fault}")


def test_a_step_may_wait_for_the_operator(tmp_path):
    wait = "kubectl apply -f database.json && kubectl wait --for=create configmap/data --timeout=120s"
    (tmp_path / "database.json").write_text(json.dumps(DATABASE))
    output = explore(tmp_path, {"setup": [CRD], "steps": [{"run": wait}]}, "--faults down")
    assert verdicts(tmp_path) == {"passed": 1}, output


def test_a_function_may_wait_for_the_operator(tmp_path, monkeypatch):
    def create_and_wait(cluster):
        cluster.apply(DATABASE)
        cluster.wait("configmaps", "data", timeout_s=120)

    (tmp_path / "databases.py").write_text(OPERATOR)
    monkeypatch.setenv("PYTHONPATH", str(PLANTED))
    cluster = Cluster(real=False)
    try:
        command = [sys.executable, tmp_path / "databases.py", "fixed"]
        report = cluster.explore(command, setup=[CRD], steps=[create_and_wait], faults=["down"])
    finally:
        cluster.end()
    assert [each.verdict for each in report.outcomes] == ["passed"]


def processes_in(directory: Path) -> list[list[str]]:
    """Return the processes that run in a directory, or have opened a file in it."""
    return [
        each.info["cmdline"]
        for each in psutil.process_iter(["cmdline", "cwd", "open_files"])
        if any(
            path.startswith(str(directory))
            for path in (each.info["cwd"] or "", *(file.path for file in each.info["open_files"] or ()))
        )
    ]


@pytest.fixture
def directory(monkeypatch) -> Iterator[Path]:
    """The parent of the temporary clusters. Unlike `tmp_path`, it is accessible to the users that actors run as."""
    with tempfile.TemporaryDirectory() as name:
        os.chmod(name, 0o755)
        monkeypatch.setenv("TMPDIR", name)
        yield Path(name)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize("reached", ["kubus-*/", "kubus-*/logs/apiserver*", "step-began"])
def test_signals_leave_no_process_or_cluster(directory, number, reached):
    process = start(directory, {"setup": [CRD], "steps": [{"run": "touch step-began; sleep 3600"}]}, "")
    eventually(lambda: list(directory.glob(reached)), f"{reached} exists", 300)
    assert processes_in(directory)

    def has_exited() -> bool:
        os.killpg(process.pid, number)  # as a terminal does for each Ctrl-C of an impatient user
        return process.poll() is not None

    eventually(has_exited, "the command has exited", 300)
    messages = process.communicate()[0].strip().splitlines()
    assert (process.returncode, messages) == (130, ["kubus: interrupted"])
    eventually(lambda: not processes_in(directory), "all processes have exited")
    assert list(directory.glob("kubus-*")) == []


def test_sigkill_leaves_no_process_or_cluster(directory):
    process = start(directory, {"setup": [CRD], "steps": [{"run": "touch began-$$; sleep 3600"}]}, "")
    eventually(lambda: len(list(directory.glob("began-*"))) == 2, "both jobs are in the step", 300)
    os.killpg(process.pid, signal.SIGKILL)
    process.communicate()
    eventually(lambda: not processes_in(directory), "all processes have exited", 300)
    assert list(directory.glob("kubus-*")) == []
