"""`kubus explore`, `kubus_cluster.explore`, and the faults as an HTTPS client sees them."""

import contextlib
import http.client
import json
import os
import runpy
import shlex
import ssl
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from pathlib import Path

import pytest
import yaml

from kubus.actors.apiserver.fault_injection.messages import (
    InjectRequest,
    RecordingRequest,
    WatchFault,
    WriteFault,
)
from kubus.explore import testbed
from kubus.explore.operators import OperatorSpec
from kubus.explore.scenario import ExplorationError, Scenario, build_scenario
from kubus.testing.cluster import Cluster
from tests.processes.e2e.password_operator import BUGGY, FIXED
from tests.support import installed
from tests.support.pages import ROOT, examples, words_of
from tests.support.polling import eventually

pytestmark = pytest.mark.processes

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


def kubus(directory: Path, *words: str) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"PATH": installed.search_path()}
    return subprocess.run(installed.command(*words), cwd=directory, env=environment, capture_output=True, text=True)


@pytest.fixture(scope="module")
def cluster():
    started = Cluster(real=False)
    yield started
    started.end()


@pytest.mark.timeout(600)
def test_the_command_finds_a_crash_between_two_writes(tmp_path):
    scenario, command = examples("exploration.md", "Scenarios")
    (tmp_path / "scenario.yaml").write_text(scenario)
    (tmp_path / "my_operator.py").write_text(BUGGY)
    words = words_of(command)
    words[2:2] = ["--jobs", "2", "--patience", "1", "--rbac", "rbac.yaml", "--json", "result.json"]
    words[2:2] = ["--junit", "junit.xml", "--html", "report.html", "--accepted", "accepted.txt"]
    (tmp_path / "accepted.txt").write_bytes(b"\xef\xbb\xbf# known\r\ndown:1  # a comment\r\n")
    done = kubus(tmp_path, *words)
    assert done.returncode == 1, done.stdout + done.stderr
    assert "secrets default/password-*: 2 objects, expected 1" in done.stdout
    guide = (ROOT / "docs/reference/exploration.md").read_text().splitlines()
    headline, acceptance = (line for line in guide if line.startswith(("Bug 1: ", "  To accept it")))
    assert headline in done.stdout and acceptance in done.stdout, done.stdout
    replay = shlex.split(done.stdout.partition("Replay:\n")[2].splitlines()[0])
    assert replay[replay.index("--replay") + 1] == "kill:1:create:secrets:default/password-*:1"
    for name in ("junit.xml", "report.html"):
        assert "2 objects, expected 1" in (tmp_path / name).read_text()
    assert "secrets" in (tmp_path / "rbac.yaml").read_text()
    assert "finding" in [each["verdict"] for each in json.loads((tmp_path / "result.json").read_text())["outcomes"]]


@pytest.mark.parametrize(
    ("scenario", "words", "message"),
    [
        ("steps: []", [], "name exactly one operator"),
        ("step: []", ["--", "true"], "unknown key step"),
        ("steps: [{wait: 1}]", ["--", "true"], "entry 1 of steps"),
        ("steps: []", ["--faults", "404", "--", "true"], "unknown fault type"),
    ],
)
def test_invalid_input_is_refused(tmp_path, scenario, words, message):
    (tmp_path / "scenario.yaml").write_text(scenario)
    done = kubus(tmp_path, "explore", "scenario.yaml", *words)
    assert (done.returncode, message in done.stderr) == (2, True), done.stderr


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_correct_operator_passes_in_pytest(cluster, tmp_path, monkeypatch):
    (example,) = examples("exploration.md", "In pytest")
    (tmp_path / "example.py").write_text(example)
    (tmp_path / "my_operator.py").write_text(FIXED)
    monkeypatch.chdir(tmp_path)
    cluster.clean()
    runpy.run_path("example.py")["test_operator_survives_crashes"](cluster)
    assert cluster.objects("secrets", "default") == []


def test_steps_find_the_version_and_scope_of_a_custom_resource(cluster, tmp_path):
    definition = yaml.safe_load("""
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: queues.example.com}
      spec:
        group: example.com
        scope: Cluster
        names: {kind: Queue, plural: queues}
        versions: [{name: v1beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
    """)
    cluster.apply([definition, {"apiVersion": "example.com/v1beta1", "kind": "Queue", "metadata": {"name": "q"}}])
    target = {"resource": "queues.example.com", "name": "q"}
    steps = [{"patch": target | {"merge": {"metadata": {"labels": {"a": "b"}}}}}, {"delete": target}]
    patch, delete = build_scenario(tmp_path, steps=steps).steps
    patch.perform(cluster, threading.Event())
    assert cluster.get("queues", "q")["metadata"]["labels"] == {"a": "b"}
    delete.perform(cluster, threading.Event())
    assert cluster.objects("queues") == []


def test_an_operator_that_cannot_start_is_reported_with_its_output(cluster):
    with pytest.raises(ExplorationError, match=r"(?s)no such flag.*keeps exiting"):
        cluster.explore(["sh", "-c", "echo no such flag; exit 1"])


def test_an_idle_operator_fails_a_test(cluster):
    idle = [sys.executable, "-c", FIXED]  # no ConfigMap has its label
    with pytest.raises(AssertionError, match="inconclusive: the operator changed nothing"):
        cluster.explore(idle, quiet_s=0.1)


class RecordedClient:
    """An HTTPS client with the identity of the operator under test."""

    def __init__(self, cluster: Cluster) -> None:
        self.bed = testbed.Testbed(cluster, Scenario([], [], []), OperatorSpec([sys.executable]))
        self.bed.begin_run(threading.Event(), 60.0)
        config = yaml.safe_load((cluster.data_dir / "admin" / "operator.kubeconfig").read_text())
        self._server, self._token = config["clusters"][0]["cluster"]["server"], config["users"][0]["user"]["token"]
        tls = ssl.create_default_context(cafile=cluster.data_dir / "pki" / "ca.crt")
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls)
        self._opener = urllib.request.build_opener(*handlers)

    def send(self, method: str, path: str = "", body: dict | None = None):
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        data = json.dumps(body).encode() if body else None
        try:
            return self._opener.open(
                urllib.request.Request(self._server + CONFIG_MAPS + path, data, headers, method=method)
            )
        except urllib.error.HTTPError as error:
            return error

    def recording(self):
        return self.bed.request(RecordingRequest())


@pytest.fixture
def client(cluster):
    cluster.clean()
    recorded = RecordedClient(cluster)
    yield recorded
    recorded.bed.end_run()


def apply_config_map(cluster: Cluster, value: str) -> dict:
    return cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"v": value}})[0]


@pytest.mark.parametrize(
    ("fault", "code", "stored"), [("lost-response", 504, "3"), ("409", 409, "2"), ("429", 429, "2"), ("500", 500, "2")]
)
def test_a_write_fault_counts_only_writes_that_change_something(cluster, client, fault, code, stored):
    found = apply_config_map(cluster, "1")
    client.bed.request(InjectRequest(WriteFault(fault, "update", "configmaps", "", "default", "a", 2)))
    for value in ("1", "2"):
        found = json.load(client.send("PUT", "/a", found | {"data": {"v": value}}))
    assert client.send("PUT", "/a", found | {"data": {"v": "3"}}).status == code
    assert cluster.get("configmaps", "a")["data"] == {"v": stored}
    recorded = [(each.code, each.changed, each.fault) for each in client.recording().requests]
    assert recorded == [(200, False, ""), (200, True, ""), (code, stored == "3", fault)]


@pytest.mark.parametrize(
    ("verb", "name", "codes"), [("get", "a", [200, 500, 200, 200]), ("list", "", [500, 200, 200, 200])]
)
def test_a_read_fails_once(cluster, client, verb, name, codes):
    apply_config_map(cluster, "1")
    client.bed.request(InjectRequest(WriteFault("500", verb, "configmaps", "", "default", name, 1)))
    assert [client.send("GET", path).status for path in ("", "/a", "", "/a")] == codes


def test_simulated_pods_give_the_scripted_responses(cluster, tmp_path):
    (example,) = examples("exploration.md", "Responses")
    scenario = build_scenario(tmp_path, **yaml.safe_load(example))
    cluster.clean()
    bed = testbed.Testbed(cluster, scenario, OperatorSpec([sys.executable]))
    bed.begin_run(threading.Event(), 60.0)
    try:
        spec = {"containers": [{"name": "db", "image": "db"}]}
        pod = cluster.wait(
            cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db-0"}, "spec": spec})[0]
        )
        assert cluster.kubectl("exec", "db-0", "--", "sh", "-c", "dbctl role") == "primary"
        with pytest.raises(AssertionError, match=r"(?s)exit 3.*no space left"):
            cluster.kubectl("exec", "db-0", "--", "dbctl", "backup", "now")
        with pytest.raises(AssertionError, match="this node is simulated"):
            cluster.kubectl("exec", "db-0", "--", "ls")
        path = "/api/v1/namespaces/default/pods/db-0:8080/proxy/status"
        assert json.loads(cluster.kubectl("get", "--raw", path)) == {"healthy": True}
        bed.operator.observe("pods", pod)
        for url, status in {
            f"{pod['status']['podIP']}:8080/status?all": 200,
            "db-0.db:8080/status": 200,
            "web:8080/status": 404,
        }.items():
            with contextlib.closing(http.client.HTTPConnection(*bed.operator.proxy.server_address)) as proxy:
                proxy.request("GET", f"http://{url}")
                with proxy.getresponse() as response:
                    assert response.status == status
    finally:
        bed.end_run()
        bed.restore()
        bed.operator.close()


def test_an_unconditional_write_never_conflicts(cluster, client):
    apply_config_map(cluster, "1")
    client.bed.request(InjectRequest(WriteFault("409", "update", "configmaps", "", "default", "a", 1)))
    assert client.send("PUT", "/a", {"metadata": {"name": "a"}}).status == 200
    assert not client.recording().fired


def test_only_reads_that_accept_any_version_are_stale(cluster, client):
    revision = int(apply_config_map(cluster, "old")["metadata"]["resourceVersion"])
    apply_config_map(cluster, "new")
    only = "?fieldSelector=metadata.name%3Da"
    for resource, value in (("secrets", "new"), ("configmaps", "old")):
        client.bed.request(InjectRequest(watch=WatchFault(resource, stale_revision=revision)))
        assert json.load(client.send("GET", f"{only}&resourceVersion=0"))["items"][0]["data"] == {"v": value}
    client.bed.request(InjectRequest(watch=WatchFault("*", stale_revision=revision)))
    assert json.load(client.send("GET", only))["items"][0]["data"] == {"v": "new"}
    assert json.load(client.send("GET", "/a"))["data"] == {"v": "new"}
    assert json.load(client.send("GET", f"{only}&resourceVersion=0&limit=500"))["items"][0]["data"] == {"v": "old"}
    with client.send("GET", f"{only}&resourceVersion=0&watch=1") as watch:
        assert json.loads(watch.readline())["object"]["data"] == {"v": "old"}
        client.bed.request(InjectRequest())
        assert json.loads(watch.readline())["object"]["data"] == {"v": "new"}


def test_a_streaming_list_is_a_current_read_that_a_lagging_server_refuses(client):
    streaming = "&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
    client.bed.request(InjectRequest())
    for query in ("", streaming):
        client.send("GET", f"?watch=1&resourceVersion=0{query}").close()
    recorded = [(each.code, each.streaming_list, each.allows_stale) for each in client.recording().requests]
    assert recorded == [(200, False, True), (200, True, False)]
    client.bed.request(InjectRequest(watch=WatchFault("*", stale_revision=1)))
    with client.send("GET", f"?watch=1{streaming}") as response:
        assert response.status == 422 and "WatchList" in json.load(response)["message"]


def test_a_watch_that_missed_events_expires_and_cannot_resume(cluster, client):
    query = f"?watch=1&resourceVersion={apply_config_map(cluster, '1')['metadata']['resourceVersion']}"
    client.bed.request(InjectRequest(watch=WatchFault("configmaps", expire=True)))
    with client.send("GET", query) as watch:
        apply_config_map(cluster, "2")
        eventually(lambda: client.recording().fired, "the event is delayed")
        client.bed.request(InjectRequest())
        assert [json.loads(line)["object"]["code"] for line in watch] == [410]
    assert [json.loads(line)["object"]["code"] for line in client.send("GET", query)] == [410]
