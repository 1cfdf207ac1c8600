"""The `kubus_cluster` fixture: a custom operator, `wait`, access to Pods, and the report of a failed test."""

import base64
import json
import re
import shutil
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import kubus
from kubus.api.client.access import Denial
from kubus.bus import Unavailable
from kubus.client import failure_report
from kubus.client.pod_access import SimulatedNodeError
from kubus.diagnosis.redaction import Redactor
from kubus.testing.cluster import Cluster
from tests.processes.python.widget_operator import ADMIN_BINDING, CRD, widget
from tests.support import installed
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = pytest.mark.timeout(300)
CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet], runtime: simulated, actors: {widgets: "widget_operator:Widgets"}}
"""


@pytest.fixture(scope="module")
def started(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    project = tmp_path_factory.mktemp("project")
    shutil.copy(Path(__file__).with_name("widget_operator.py"), project)
    (project / "cluster.yaml").write_text(CONFIG + f"python_path: [{project}]")
    cluster = Cluster(real=False, config=project / "cluster.yaml", root=project)
    yield cluster
    cluster.end()


@pytest.fixture
def cluster(started: Cluster) -> Cluster:
    started.clean()
    return started


def operator_state(cluster: Cluster) -> dict[str, Any]:
    return cluster.call("widgets", "control.inspect")["state"]


def problem(cluster: Cluster, text: str) -> str:
    def lines() -> list[str]:
        return [line for line in cluster.call("widgets", "control.health")["detail"].splitlines() if text in line]

    return eventually(lines, f"the operator reports: {text}")[0]


def has_config_map(cluster: Cluster, name: str) -> bool:
    return any(found["metadata"]["name"] == name for found in cluster.objects("configmaps", "default"))


@pytest.mark.processes
@pytest.mark.parametrize(
    ("resource", "namespace"), [("namespaces", "new"), ("pods", "new"), ("pods", "kube-node-lease")]
)
def test_a_permission_can_be_granted_whether_or_not_its_namespace_exists(cluster: Cluster, resource, namespace) -> None:
    denial = Denial("kubus:maker", "patch", "", resource, "", namespace)
    cluster.run("sh", "-c", denial.explain(is_apply=True).partition("run: ")[2])
    assert cluster.kubectl("auth", "can-i", "patch", resource, "-n", namespace, "--as", denial.user).strip() == "yes"


@pytest.mark.processes
@pytest.mark.parametrize("namespace", ["", "default"])
def test_a_permission_can_be_granted_before_its_crd(cluster: Cluster, namespace: str) -> None:
    denial = Denial("kubus:maker", "list", "example.com", "widgets", "", namespace)
    cluster.run("sh", "-c", denial.explain(is_served=False).partition("run: ")[2])
    cluster.apply([CRD, widget("a")])
    assert cluster.kubectl("get", "widgets", "-o", "name", "--as", denial.user).strip().endswith("/a")


@pytest.mark.processes
def test_denials_are_reported_with_commands_that_grant_them(cluster: Cluster) -> None:
    cluster.apply([CRD, widget("a")])
    denied = problem(cluster, "widgets.example.com at the cluster scope")
    requests = operator_state(cluster)["requests"]
    # The command omits the problems of an actor that is slow to respond.
    status = eventually(lambda: " degraded " in (text := cluster.run(*installed.command("status"))) and text, "status")
    assert f"widgets@w1: {denied}" in status
    assert denied in (cluster.data_dir / "logs" / "widgets@w1.log").read_text()
    assert operator_state(cluster)["requests"] <= requests + 1, "the informer does not poll"

    cluster.run("sh", "-c", denied.partition("run: ")[2])
    denied = problem(cluster, "cannot patch configmaps in the namespace default")
    cluster.run("sh", "-c", denied.partition("run: ")[2])
    eventually(lambda: has_config_map(cluster, "a"), "the denied key is retried")
    eventually(lambda: not cluster.call("widgets", "control.health")["detail"], "no problem remains")
    rows = json.loads(cluster.run(*installed.command("status", "-o", "json")))["actors"]
    assert [row["problems"] for row in rows] == [[]] * len(rows)


@pytest.mark.processes
def test_informer_backoff_does_not_grow_with_a_crd_for_each_test(cluster: Cluster) -> None:
    for number in range(6):
        if number % 2:
            cluster.apply([CRD, widget(f"w{number}"), ADMIN_BINDING])
        else:
            cluster.apply(ADMIN_BINDING)
            problem(cluster, "does not serve widgets.example.com/v1")
            cluster.apply([CRD, widget(f"w{number}")])
        eventually(lambda name=f"w{number}": has_config_map(cluster, name), "the operator reacts")
        cluster.clean()
        eventually(lambda: operator_state(cluster)["keys"] == [], "the objects of the deleted CRD leave the cache")
    assert max(operator_state(cluster)["pauses"]) < 1


@pytest.mark.processes
def test_informer_keeps_objects_when_only_its_version_is_no_longer_served(cluster: Cluster) -> None:
    (v1,) = CRD["spec"]["versions"]
    versions = [v1 | {"served": False}, v1 | {"name": "v2", "storage": False}]
    cluster.apply([CRD, widget("a"), ADMIN_BINDING])
    eventually(lambda: has_config_map(cluster, "a"), "the operator reacts")
    cluster.apply(CRD | {"spec": CRD["spec"] | {"versions": versions}})
    problem(cluster, "does not serve widgets.example.com/v1")
    assert operator_state(cluster)["keys"] == ["default/a"]
    cluster.delete("widgets.example.com/v2", "a")
    cluster.apply(CRD | {"spec": CRD["spec"] | {"versions": [v1, versions[1]]}})
    eventually(lambda: operator_state(cluster)["keys"] == [], "the informer relists")


@pytest.mark.processes
def test_chaos_affects_only_the_selected_custom_actor(cluster: Cluster) -> None:
    before = {name: actor.pid for name, actor in cluster.status().items()}
    cluster.apply([ADMIN_BINDING, CRD, widget("a")])
    new_widget = json.dumps(widget("") | {"metadata": {"generateName": "probe-"}})  # gives the operator work
    probe = f"echo '{new_widget}' | kubectl create --validate=false -f -"
    run = cluster.chaos(duration_s=0.1, faults=["kill"], actors=["widgets"], probe=probe, gap_s=30, probe_timeout_s=30)
    assert run, run.result
    assert [name for name, actor in cluster.status().items() if actor.pid != before[name]] == ["widgets@w1"]
    eventually(lambda: cluster.status()["widgets@w1"].health == "serving", "the actor has restarted")


PASSWORD = "correct-horse"
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"a": PASSWORD, "pin": "q7z"}}


def pod(name: str, script: str = "sleep 1000", **spec: Any) -> dict[str, Any]:
    container = {"name": "c", "image": "kubus.local/toolbox:latest", "command": ["sh", "-c", script]}
    container["ports"] = [{"name": "http", "containerPort": 80}]
    metadata = {"name": name, "labels": {"app": name}}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container], **spec}}


@pytest.mark.processes
def test_wait_for_conditions_predicates_and_deletion(cluster: Cluster) -> None:
    conditions = [{"type": "Ready", "status": "False"}, {"type": "Old", "status": "True", "observedGeneration": 0}]
    _, made, web = cluster.apply([CRD, widget("a", status={"conditions": conditions}), pod("web")])
    assert cluster.wait("pods", "web", "Ready")["status"]["phase"] == "Running"
    assert cluster.wait(30) is None and cluster.wait(timeout_s=30) is None
    assert "has 1 container that Kubus only simulated" in str(cluster.verdicts[-1])
    assert cluster.wait(web, condition=lambda found: cluster.objects("nodes")), "a predicate can use the cluster"
    assert cluster.wait(made, condition="ready=false") == cluster.wait("widgets.example.com", "a", lambda found: True)
    assert cluster.wait(CRD, condition="Established")["kind"] == "CustomResourceDefinition"
    for condition, seen in (
        ("Ready", r"(?s)condition Ready=True: the condition Ready is False.*kind: Widget"),
        ("Old", "is for generation 0, but the object has generation 1"),
        (lambda found: found["status"]["size"], r"the predicate raised KeyError\('size'\)"),
    ):
        with pytest.raises(AssertionError, match=seen):
            cluster.wait(made, condition=condition, timeout_s=0)
    with pytest.raises(AssertionError, match="the object still exists"):
        cluster.wait(made, deleted=True, timeout_s=0)
    with pytest.raises(AssertionError, match="does not serve this resource"):
        cluster.wait("widgts.example.com", "a", deleted=True, timeout_s=0)
    cluster.delete("widgets.example.com", "a")
    assert cluster.wait("widgets.example.com", "a", deleted=True) is None
    cluster.apply(widget("a"))
    assert cluster.wait(made, deleted=True) is None, "an object with another UID is a different object"

    assert cluster.logs(web) == ""
    with pytest.raises(SimulatedNodeError, match="the node w1 is simulated"):
        cluster.exec("web", "true")
    with pytest.raises(SimulatedNodeError):
        cluster.port_forward("web", "http")


@pytest.mark.processes
def test_resources_are_named_as_in_kubectl(cluster: Cluster) -> None:
    names = {"kind": "Gadget", "plural": "gadgets", "shortNames": ["gd", "node"]}
    versions = [CRD["spec"]["versions"][0] | {"name": "v1alpha1"}]
    spec = CRD["spec"] | {"names": names, "versions": versions}
    gadget = {"apiVersion": "example.com/v1alpha1", "kind": "Gadget", "metadata": {"name": "a"}}
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}
    _, made, *_ = cluster.apply(
        [CRD | {"metadata": {"name": "gadgets.example.com"}, "spec": spec}, gadget, namespace, pod("web")]
    )
    for resource in ("gadgets.example.com", "gadgets", "Gadget", "gd", "gadget.example.com/v1alpha1"):
        assert cluster.wait(resource, "a") == cluster.get(resource, "a") == made
        assert cluster.objects(resource) == [made]
    for resource in ("gadgets.example.com/v1", "gadgets.example.org"):
        with pytest.raises(AssertionError, match="does not serve this resource"):
            cluster.wait(resource, "a", deleted=True, timeout_s=0)
    assert cluster.wait("node", "w1", "Ready")["kind"] == "Node"
    for resource in ("namespaces", "ns"):
        with pytest.raises(AssertionError, match="the object still exists"):
            cluster.wait(resource, "shop", deleted=True, timeout_s=0)
    cluster.delete("gd", "a")
    assert cluster.wait("gd", "a", deleted=True) is None
    assert cluster.wait("po", "web") and cluster.logs("po/web") == ""
    with pytest.raises(ValueError, match="expected a Pod's name"):
        cluster.logs("gd/a")


@pytest.mark.processes
def test_a_timeout_has_the_problem_and_the_output_of_an_operator(cluster: Cluster) -> None:
    cluster.apply([CRD, widget("a")])
    denied = problem(cluster, "widgets.example.com at the cluster scope")
    with (cluster.data_dir / "logs" / "widgets@w1.log").open("a") as log:
        print("its last words", file=log)
    with pytest.raises(kubus.WaitError, match="(?s)nothing to wait for.*its last words") as timeout:
        cluster.wait(0)
    verdict = timeout.value.verdict
    assert verdict.outcome == "inconclusive" and f"widgets@w1: {denied}" in verdict.reasons
    assert "its last words" in verdict.output


@pytest.mark.processes
def test_wait_rejects_invalid_arguments(started: Cluster) -> None:
    for arguments, options in (
        (("pods",), {}),
        ((widget("a"), "Ready"), {}),
        ((), {"condition": "Ready"}),
        (("pods", "a", "Ready=yes"), {}),
        (("pods", "a", "Ready"), {"deleted": True}),
    ):
        with pytest.raises((TypeError, ValueError)):
            started.wait(*arguments, **options)


@pytest.mark.processes
def test_report_describes_this_test_without_secret_values(cluster: Cluster) -> None:
    cluster.apply([CRD, SECRET, widget("a", spec={"password": PASSWORD}), pod("stuck", nodeSelector={"a": "b"})])
    denied = problem(cluster, "widgets.example.com at the cluster scope")
    eventually(
        lambda: any(event["reason"] == "FailedScheduling" for event in cluster.objects("events", "default")),
        "the scheduler reports the Pod",
    )
    with pytest.raises(AssertionError, match="Pod default/stuck .*cannot be scheduled"):
        cluster.wait(0)
    with pytest.raises(AssertionError, match="pin: <redacted>") as timeout:
        cluster.wait("secrets", "s", "Ready", timeout_s=0)
    report = eventually(lambda: denied in (text := cluster.picture()) and text, "the report has the denial")
    for expected in (
        "password: <redacted>",
        "Pod default/stuck: FailedScheduling",
        "created secrets default/s",
    ):
        assert expected in report
    assert not re.search(f"{PASSWORD}|Y29ycmVjdC1ob3JzZQ|q7z|cTd6", report + str(timeout.value))
    assert not re.search(r"(?m)^\S.*:\n(?!  )", report + "\n"), "no heading is empty"
    cluster.clean()
    assert "default/stuck" not in cluster.picture()


@pytest.mark.processes
def test_timeout_omits_an_object_that_cannot_be_redacted(started: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(api: Any) -> None:
        raise Unavailable("it is down")

    monkeypatch.setattr(failure_report, "create_redactor", fail)
    with pytest.raises(AssertionError, match=r"timed out .* the last state is omitted.* it is down$"):
        started.wait("nodes", "w1", "Ready=Unknown", namespace=None, timeout_s=0)


def test_escaped_secret_values_are_redacted() -> None:
    value = "pä\"ss'w\\ord"
    redactor = Redactor([{"data": {"a": base64.b64encode(value.encode()).decode()}}])
    for text in (json.dumps(value), json.dumps(value, ensure_ascii=False), repr(value)):
        assert redactor.redact(text)[1:-1] == "<redacted>"


@pytest.mark.real
def test_logs_exec_and_port_forward_with_containers() -> None:
    need_real()
    cluster = Cluster(real=True)
    try:
        with pytest.raises(ValueError, match=r"cannot tell when this cluster has settled.*use wait\(\)"):
            cluster.settle()
        spec = {"selector": {"app": "web"}, "ports": [{"port": 8080, "targetPort": "http"}]}
        cluster.apply([SECRET, {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}])
        cluster.apply(pod("web", "mkdir /w; seq 100000 > /w/page; httpd -h /w; echo started; sleep 1000"))
        cluster.apply(pod("failed", f"echo wrong password {PASSWORD}; exit 3", restartPolicy="Never"))
        eventually(lambda: cluster.wait("pods", "web") and cluster.logs("web") == "started\n", "the server listens")
        assert cluster.exec("service/web", "cat", stdin="x" * 200_000) == "x" * 200_000
        with pytest.raises(AssertionError, match="exit 4\n\nno") as failed:
            cluster.exec("pods", "sh", "-c", "echo no >&2; exit 4", name="web")
        assert (failed.value.status, failed.value.stdout, failed.value.stderr) == (4, "", "no\n")
        client = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with cluster.port_forward("service/web", 8080) as port, client.open(f"http://127.0.0.1:{port}/page") as page:
            assert page.read().decode() == cluster.exec("web", "cat", "/w/page")
        with pytest.raises(OSError, match="connection refused"), cluster.port_forward("web", 81) as port:
            client.open(f"http://127.0.0.1:{port}/")
        cluster.wait("pods", "failed", lambda found: found["status"]["phase"] == "Failed")
        assert "Log of Pod default/failed, container c:\n  wrong password <redacted>" in cluster.picture()
    finally:
        cluster.end()
