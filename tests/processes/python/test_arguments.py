"""The effect of the optional arguments of `kubus.Cluster` and of commands, on one cluster with simulated nodes."""

import signal
import socket
import subprocess
import time
from pathlib import Path
from unittest import mock

import pytest
from click.testing import CliRunner

import kubus
from kubus.chaos.observing import probe
from kubus.chaos.programs.replay import read_timeline
from kubus.chaos.workload import runner
from kubus.cli import root
from kubus.cluster import exits
from kubus.cluster.client.method_calls import CALL_TIMEOUT_S
from tests.processes.python.workloads import workload
from tests.support import installed
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]

NODES = {
    "m1": {"roles": ["state", "apiserver", "scheduler", "controller-manager"], "actors": {"idle": "kubus:Actor"}},
    "w1": {"roles": ["kubelet"]},
}


@pytest.fixture(scope="module")
def cluster():
    with kubus.temporary_cluster({"nodes": NODES}, nodes="simulated", kubernetes_version="1.33") as started:
        yield started


@pytest.fixture
def namespace(cluster):
    name = cluster.create("namespaces", {"metadata": {"generateName": "test-"}})["metadata"]["name"]
    cluster.wait("serviceaccounts", "default", namespace=name)
    yield name
    cluster.delete("namespaces", name)
    cluster.settle()


@pytest.fixture
def command(cluster, monkeypatch, tmp_path):
    """Runs a command in this process, and returns its output."""
    monkeypatch.setenv("KUBUS_DATA_DIR", str(cluster.data_dir))
    monkeypatch.setattr(signal, "signal", lambda number, handler: None)
    monkeypatch.chdir(tmp_path)

    def run(*words: str, status: int = exits.OK) -> str:
        result = CliRunner().invoke(root.kubus, words, catch_exceptions=False)
        assert result.exit_code == status, result.output
        return result.output

    return run


def deploy(cluster, namespace: str, name: str = "web", **options) -> dict:
    obj = workload("Deployment", name, **options)
    obj["metadata"]["namespace"] = namespace
    obj["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 0
    (created,) = cluster.apply(obj)
    cluster.settle()
    return created


def names(objects) -> list[str]:
    return [obj["metadata"]["name"] for obj in objects]


# -- the client


def test_a_temporary_cluster_has_its_config_and_version(cluster):
    (node,) = cluster.objects("nodes")
    assert node["status"]["nodeInfo"]["kubeletVersion"].startswith("v1.33.") and "idle@m1" in cluster.status()


def test_a_name_selects_the_cluster(cluster, monkeypatch, tmp_path):
    monkeypatch.setenv("KUBUS_DATA_HOME", str(tmp_path))
    monkeypatch.setenv("KUBUS_DATA_DIR", str(cluster.data_dir))
    for connect in (kubus.connect, kubus.connect_async):
        with pytest.raises(kubus.NotRunning, match=f"{tmp_path}.*other"):
            connect(name="other")


def test_objects_are_selected_by_their_fields_and_a_subresource_is_updated(cluster, namespace):
    for name in ("a", "b"):
        cluster.create("resourcequotas", {"metadata": {"name": name}}, namespace)
    assert names(cluster.objects("resourcequotas", namespace, field_selector="metadata.name!=a")) == ["b"]
    deployment = deploy(cluster, namespace)
    scale = cluster.update(deployment, change=lambda scale: scale["spec"].update(replicas=3), subresource="scale")
    assert (scale["kind"], cluster.get(deployment)["spec"]["replicas"]) == ("Scale", 3)


@pytest.mark.parametrize(("keyword", "field"), [("uid", "uid"), ("resource_version", "resourceVersion")])
def test_a_deletion_needs_its_precondition(cluster, namespace, keyword, field):
    own, other = (cluster.create("secrets", {"metadata": {"name": name}}, namespace) for name in "ab")
    with pytest.raises(kubus.ApiError) as refusal:
        cluster.delete(own, **{keyword: other["metadata"][field]})
    cluster.delete(own, **{keyword: own["metadata"][field]})
    assert (refusal.value.code, names(cluster.objects("secrets", namespace))) == (409, ["b"])


def test_the_history_is_limited_and_shows_secrets_only_on_request(cluster, namespace):
    cluster.create("secrets", {"metadata": {"name": "token"}, "data": {"key": "aHVudGVyMg=="}}, namespace)
    cluster.patch("secrets", "token", {"data": {"key": "c3dvcmRmaXNo"}}, namespace)
    for read in (cluster.recent_history, lambda **options: cluster.history("secrets", "token", namespace, **options)):
        assert ["c3dvcmRmaXNo" in repr(read(show_secrets=shown)) for shown in (False, True)] == [False, True]
        assert len(read(limit=1)) == 1


def test_logs_are_those_of_the_namespace_and_of_the_previous_container(cluster, namespace):
    deploy(cluster, namespace)
    cluster.logs("deployments", name="web", namespace=namespace)
    with pytest.raises(kubus.ApiError, match="previous terminated container"):
        cluster.logs("deployments", name="web", namespace=namespace, previous=True)
    with pytest.raises(kubus.ApiError, match="not found"):
        cluster.logs("deployments", name="web")


def test_the_tail_of_an_actors_log_is_its_last_lines(cluster):
    cluster.restart("idle@m1")
    lines = cluster.actor_log("idle").splitlines()
    assert len(lines) > 1 and cluster.actor_log("idle", tail=1).splitlines() == lines[-1:]


def test_only_the_counted_pods_lose_the_named_container(cluster, namespace):
    obj = workload("Deployment", replicas=3)
    del obj["metadata"]["namespace"]
    obj["spec"]["template"]["spec"]["containers"].append({"name": "side", "image": "side"})
    cluster.apply(obj, namespace)
    cluster.settle()
    proof = cluster.kill_containers("app=web", "side", namespace=namespace, count=2)
    cluster.advance_time(30)
    restarted = [
        (f"{namespace}/{pod['metadata']['name']}", status["name"])
        for pod in cluster.objects("pods", namespace)
        for status in pod["status"]["containerStatuses"]
        if status["restartCount"]
    ]
    assert len(restarted) == 2 and restarted == [(pod, "side") for pod in sorted(proof.pods)]


# -- commands


def test_a_trace_is_that_of_the_namespace_and_shows_events_on_request(cluster, command, namespace):
    command("trace", "--on")
    deploy(cluster, namespace)
    assert cluster.trace("deployment/web", namespace).spans
    plain, with_events = (command("trace", "deployment/web", "-n", namespace, *more) for more in ([], ["--events"]))
    assert "Events not shown" in plain and "Events not shown" not in with_events
    assert len(with_events.splitlines()) > len(plain.splitlines())
    command("trace", "--off")
    with pytest.raises(kubus.NoTraceError):
        cluster.trace("deployment/web", namespace)


def test_a_timeout_ends_the_wait_for_a_paused_actor(cluster, command):
    cluster.kill("idle", "STOP")
    try:
        began_s = time.monotonic()
        command("call", "idle", "work", "--timeout=0.2", status=exits.FAILURE)
        assert time.monotonic() - began_s < CALL_TIMEOUT_S
        assert "idle@m1" in command("time", "advance", "1m", "--timeout=1s", status=exits.FAILURE)
        assert time.monotonic() - began_s < 2 * CALL_TIMEOUT_S
    finally:
        cluster.kill("idle", "CONT")


def test_only_a_forced_drain_evicts_a_pod_without_a_controller(cluster, command, namespace):
    spec = {"containers": [{"name": "c", "image": "app"}], "terminationGracePeriodSeconds": 0}
    cluster.create("pods", {"metadata": {"name": "alone"}, "spec": spec}, namespace)
    cluster.settle()
    try:
        assert "alone" in command("node", "drain", "w1", status=exits.FAILURE)
        assert names(cluster.objects("pods", namespace)) == ["alone"]
        command("node", "drain", "w1", "--force")
        assert cluster.objects("pods", namespace) == []
    finally:
        command("node", "uncordon", "w1")


def test_a_template_for_a_node_of_the_config_causes_a_warning(command):
    words = ("node", "add", "w1", "--address=127.0.0.1")
    assert "--like has no effect" in command(*words, "--like=w1", status=exits.FAILURE)
    assert "--like" not in command(*words, status=exits.FAILURE)


def test_the_dashboard_uses_its_port_and_opens_a_browser(cluster, tmp_path):
    browser, opened = tmp_path / "browser", tmp_path / "opened"
    browser.write_text(f'#!/bin/sh\necho "$1" > {opened}.new && mv {opened}.new {opened}\n')
    browser.chmod(0o755)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    words, environment = installed.command("ui", f"--port={port}", "--open"), cluster.environment()
    with subprocess.Popen(words, env=environment | {"BROWSER": str(browser)}, stdout=subprocess.PIPE, text=True) as ui:
        try:
            address = ui.stdout.readline()
            eventually(opened.exists, "the browser is started")
            assert f"127.0.0.1:{port}/" in address and address.partition("token=")[2] not in opened.read_text()
            page = Path.from_uri(opened.read_text().strip())
            assert f'content="0;url={address.strip()}"' in page.read_text() and page.stat().st_mode & 0o077 == 0
        finally:
            ui.send_signal(signal.SIGINT)
    assert not page.exists()


def test_commands_are_a_workload_whose_members_refuse_writes_with_a_status(cluster, command, namespace, monkeypatch):
    """The members of the database share a file for each key, and only the first one accepts writes."""
    monkeypatch.setattr(runner, "SETTLE_TIME_S", 0)
    monkeypatch.setattr("kubus.chaos.programs.run.check_members", mock.AsyncMock())  # these commands need no containers
    deploy(cluster, namespace, "db", replicas=2)
    deploy(cluster, namespace, "web")
    members = names(cluster.objects("pods", namespace, label_selector="app=db"))
    store = Path.cwd()
    write = f"[ $MEMBER = {members[0]} ] || exit 9; echo $VALUE > {store}/$VALUE; mv {store}/$VALUE {store}/$KEY"
    workload = (f"--write={write}", f"--read=cat {store}/$KEY 2>/dev/null || true", "--model=register")
    workload += ("--failure-status=9", "--members=app=db", "--history=history.edn", "--route=pods")
    workload += (
        "--setup=touch created",
        "--read-check=linearizable",
        "--clients=1",
        "--rate=10",
        "--operation-timeout=30",
    )
    faults = ("--pods=app=web", f"--namespace={namespace}", "--faults=kill", "--duration=1", "--seed=1")
    command("chaos", *workload, *faults, "--timeline=timeline.json")
    timeline = read_timeline(Path("timeline.json"))
    writes = {(each.member, each.status) for each in timeline.history if each.kind == "write"}
    interrupted = {(member, "unknown") for member in members}  # such as the last write of a client
    assert writes - interrupted == {(members[0], "acknowledged"), (members[1], "failed")}
    assert timeline.workload.model == "register" and ":type :fail" in Path("history.edn").read_text()
    assert Path("created").exists() and "passed 1 check (linearizable)" in str(timeline.result)
    assert len({each.client for each in timeline.history}) == 4


@pytest.mark.parametrize("form", ["command", "method"])
def test_an_attempt_of_a_probe_ends_at_its_timeout(cluster, command, monkeypatch, form):
    monkeypatch.setattr(probe, "FIRST_SUCCESS_TIMEOUT_S", 0.5)
    if form == "command":
        output = command("chaos", "--probe=sleep 600", "--gap=1", "--probe-timeout=0.2", status=exits.NOT_READY)
    else:
        with pytest.raises(kubus.NotSteady) as raised:
            cluster.chaos(probe="sleep 600", probe_timeout_s=0.2)
        output = str(raised.value)
    assert "0.2 s" in output
