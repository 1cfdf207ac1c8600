"""Tests the tour's example application with kubectl on the machine's own containerd and HAProxy.

In CI, those are old releases. test_readme.py runs the tour on the current ones.
"""

import json
import re
from collections.abc import Iterator

import pytest

from tests.conftest import brought_up
from tests.support.cluster import RESTARTING_CONFIG, Cluster
from tests.support.pages import ROOT
from tests.support.polling import eventually
from tests.support.processes import kill_container, processes_of
from tests.support.programs import system_programs
from tests.support.real_tier import need_real
from tests.support.terminal import Terminal
from tests.support.tour import DEPLOYMENT, check_ingress

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]

EXAMPLE = ROOT / "examples" / "web.yaml"
WEB = ("-n", "web")


@pytest.fixture(scope="module")
def own_real_cluster() -> Iterator[Cluster]:
    need_real()
    with system_programs():
        yield from brought_up(real=True, config=RESTARTING_CONFIG)


@pytest.fixture(scope="module")
def terminal(own_real_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Terminal:
    """A terminal in which the tour's example application has been deployed and is ready."""
    made = Terminal(own_real_cluster, tmp_path_factory.mktemp("tour"))
    for line in DEPLOYMENT[:4]:
        made.type(line)
    return made


@pytest.fixture(scope="module")
def web(terminal: Terminal) -> Cluster:
    return terminal.cluster


def pods(cluster: Cluster) -> list[dict]:
    """Return the web Pods that are not being deleted."""
    found = cluster.get(*WEB, "pods", "-l", "app=web")["items"]
    return [pod for pod in found if "deletionTimestamp" not in pod["metadata"]]


def ready_pods(cluster: Cluster, count: int) -> list[dict]:
    """Return the web Pods if there are exactly `count` and all are Ready, or else an empty list."""
    found = pods(cluster)
    all_ready = all(
        any(c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", ()))
        for pod in found
    )
    return found if all_ready and len(found) == count else []


def names(found: list[dict]) -> set[str]:
    return {pod["metadata"]["name"] for pod in found}


def pages(cluster: Cluster, address: str, fetch: list[str], tries: int = 30) -> set[str]:
    """Return the names of the Pods that responded."""
    answers = [cluster.run(*fetch, f"http://{address}/index.html").stdout.strip() for _ in range(tries)]
    assert all(answer.startswith("Hello from web-") for answer in answers), answers
    return {answer.removeprefix("Hello from ") for answer in answers}


def test_commands_in_the_example_work(terminal: Terminal):
    apply, look, fetch = re.findall(r"^#   (.+)$", EXAMPLE.read_text(), re.M)
    assert "configured" not in terminal.type(apply)
    assert "service/web" in terminal.type(look)
    assert eventually(lambda: terminal.type(fetch), "a Pod responds").startswith("Hello from web-")


def test_three_pods_of_two_containers_run_and_are_ready(web):
    found = ready_pods(web, 3)
    assert len(found) == 3
    for pod in found:
        states = {status["name"]: status for status in pod["status"]["containerStatuses"]}
        assert set(states) == {"writer", "server"}
        assert all(status["ready"] and "running" in status["state"] for status in states.values())
        assert pod["status"]["phase"] == "Running"
        assert pod["status"]["podIP"]


def test_the_containers_are_really_in_containerd(web):
    tasks = [
        status["containerID"].removeprefix("containerd://")
        for pod in pods(web)
        for status in pod["status"]["containerStatuses"]
    ]
    assert len(tasks) == 6
    assert [task for task in tasks if not processes_of(task)] == []


def test_the_cluster_ip_answers_from_the_host_with_all_three(web):
    address = web.get(*WEB, "service", "web")["spec"]["clusterIP"]
    expected = names(pods(web))
    curl = ["curl", "-s", "--max-time", "3"]
    eventually(lambda: pages(web, address, curl) == expected, "the Service reaches all three pods")


def test_the_cluster_ip_answers_from_another_pod_with_all_three(web):
    address = web.get(*WEB, "service", "web")["spec"]["clusterIP"]
    manifest = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "caller", "namespace": "web"},
        "spec": {
            "restartPolicy": "Never",
            "containers": [
                {
                    "name": "c",
                    "image": "kubus.local/toolbox:latest",
                    "command": ["sh", "-c", f"for i in $(seq 30); do wget -qO- http://{address}/index.html; done"],
                }
            ],
        },
    }
    web.apply(json.dumps(manifest))
    eventually(lambda: web.get(*WEB, "pod", "caller")["status"]["phase"] == "Succeeded", "the caller has ended")
    answers = web.kubectl(*WEB, "logs", "caller").split("\n")
    assert {answer.removeprefix("Hello from ") for answer in answers if answer} == names(pods(web))
    web.kubectl(*WEB, "delete", "pod", "caller")


def test_the_application_responds_through_an_ingress(terminal: Terminal):
    check_ingress(terminal)


def test_the_containers_of_a_pod_share_their_network(web):
    manifest = """
apiVersion: v1
kind: Pod
metadata: {name: pair, namespace: web}
spec:
  restartPolicy: Never
  containers:
  - name: server
    image: kubus.local/toolbox:latest
    command: [sh, -c, "echo local > /tmp/index.html; exec httpd -f -p 9090 -h /tmp"]
  - name: asker
    image: kubus.local/toolbox:latest
    command: [sh, -c, "until wget -qO- http://localhost:9090/index.html; do sleep 0.1; done"]
"""
    web.apply(manifest)
    eventually(
        lambda: "local" in web.kubectl(*WEB, "logs", "pair", "-c", "asker"), "one reached the other on localhost"
    )
    web.kubectl(*WEB, "delete", "pod", "pair", "--grace-period=1")


def test_a_killed_process_is_restarted_in_the_same_pod(web):
    pod = pods(web)[0]
    name = pod["metadata"]["name"]
    status = next(s for s in pod["status"]["containerStatuses"] if s["name"] == "server")
    container = status["containerID"].removeprefix("containerd://")
    kill_container(container)

    def restarted():
        now = web.get(*WEB, "pod", name)
        server = next(s for s in now["status"]["containerStatuses"] if s["name"] == "server")
        return server["restartCount"] == status["restartCount"] + 1 and server["ready"] and server

    server = eventually(restarted, "the container was restarted and is ready again", 40)
    assert server["containerID"] != status["containerID"]
    assert server["lastState"]["terminated"]["exitCode"] == 137


def test_a_deleted_pod_is_replaced(web):
    before = names(eventually(lambda: ready_pods(web, 3), "three pods"))
    gone = sorted(before)[0]
    web.kubectl(*WEB, "delete", "pod", gone)
    after = names(eventually(lambda: ready_pods(web, 3), "three pods again"))
    assert gone not in after
    assert len(after & before) == 2


def test_scaling_up_and_down(web):
    web.kubectl(*WEB, "scale", "deployment", "web", "--replicas=5")
    eventually(lambda: ready_pods(web, 5), "five pods")
    web.kubectl(*WEB, "scale", "deployment", "web", "--replicas=3")
    eventually(lambda: ready_pods(web, 3), "three pods")


def test_a_rolling_restart_replaces_every_pod_and_a_rollback_works(web):
    before = names(eventually(lambda: ready_pods(web, 3), "three pods"))
    web.kubectl(*WEB, "rollout", "restart", "deployment/web")
    web.kubectl(*WEB, "rollout", "status", "deployment/web", "--timeout=60s", limit_s=70)
    after = names(eventually(lambda: ready_pods(web, 3), "three new pods"))
    assert after & before == set()
    history = web.kubectl(*WEB, "rollout", "history", "deployment/web")
    assert len(re.findall(r"^\d+ ", history, re.M)) == 2
    web.kubectl(*WEB, "rollout", "undo", "deployment/web")
    web.kubectl(*WEB, "rollout", "status", "deployment/web", "--timeout=60s", limit_s=70)


def test_kubectl_shows_the_application(web):
    table = web.kubectl(*WEB, "get", "pods", "-o", "wide")
    assert table.split("\n")[0].split() == [
        "NAME", "READY", "STATUS", "RESTARTS", "AGE", "IP", "NODE", "NOMINATED", "NODE", "READINESS", "GATES",
    ]  # fmt: skip
    assert " 2/2 " in table
    describe = (*WEB, "describe", "pod", pods(web)[0]["metadata"]["name"])
    for pattern in (r"Scheduled\s.*Successfully assigned web/", r"Started\s"):  # Events arrive late
        eventually(lambda pattern=pattern: re.search(pattern, web.kubectl(*describe)), "the event is shown")
    assert "ScalingReplicaSet" in web.kubectl(*WEB, "get", "events")
    assert web.kubectl(*WEB, "events", "--types=Normal")
    assert "ContainerPort" in web.kubectl("explain", "pod.spec.containers.ports")
    assert "deployments" in web.kubectl("api-resources")
    assert "apps/v1" in web.kubectl("api-versions")
    assert re.search(r"w1\s+Ready", web.kubectl("get", "nodes"))
    assert "containerd" in web.kubectl("describe", "node", "w1")
    assert "Running" in web.kubectl("get", "deploy,rs,pods,svc,endpointslices", "-A")
    assert web.kubectl("version").count("v1.3") == 2
    assert web.kubectl("auth", "can-i", "create", "pods").strip() == "yes"


def test_a_service_accounts_token_works(web):
    token = web.kubectl(*WEB, "create", "token", "default").strip()
    who = json.loads(web.kubectl("auth", "whoami", "-o", "json", f"--token={token}", "--kubeconfig", _bare(web)))
    assert who["status"]["userInfo"]["username"] == "system:serviceaccount:web:default"


def _bare(cluster: Cluster) -> str:
    """Return a kubeconfig without a client certificate."""
    config = cluster.data_dir / "kubeconfig.bare"
    text = (cluster.data_dir / "kubeconfig").read_text()
    kept = [
        line for line in text.splitlines() if "client-certificate-data" not in line and "client-key-data" not in line
    ]
    config.write_text("\n".join(kept) + "\n")
    return str(config)


def test_logs_follow_tail_and_timestamps(web):
    manifest = """
apiVersion: v1
kind: Pod
metadata: {name: talker, namespace: web}
spec:
  restartPolicy: Never
  containers:
  - name: c
    image: kubus.local/toolbox:latest
    command: [sh, -c, "for i in $(seq 1 200); do echo line $i; done; sleep 1; echo last"]
"""
    web.apply(manifest)
    eventually(lambda: web.get(*WEB, "pod", "talker")["status"]["phase"] != "Pending", "the talker runs")
    followed = web.kubectl(*WEB, "logs", "-f", "talker").splitlines()
    assert followed == [*(f"line {i}" for i in range(1, 201)), "last"]
    assert web.kubectl(*WEB, "logs", "--tail=2", "talker").splitlines() == ["line 200", "last"]
    assert re.match(r"^\d{4}-\d\d-\d\dT\S+Z last$", web.kubectl(*WEB, "logs", "--tail=1", "--timestamps", "talker"))
    web.kubectl(*WEB, "delete", "pod", "talker")


def test_missing_image_causes_a_reported_back_off(web):
    web.kubectl(*WEB, "run", "nobody", "--image=localhost:1/nobody/nothing:1", "--restart=Never")

    def waits_for():
        pod = web.get(*WEB, "pod", "nobody")
        return pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"]

    eventually(lambda: waits_for() == "ImagePullBackOff", "the pull backs off", 60)
    events = (*WEB, "events", "--for", "pod/nobody")
    eventually(lambda: "Failed to pull image" in web.kubectl(*events), "an Event is recorded")
    web.kubectl(*WEB, "delete", "pod", "nobody", "--grace-period=0", "--force")


def test_deleting_the_manifest_leaves_nothing(web):
    web.kubectl("delete", "-f", str(EXAMPLE), "--timeout=90s", limit_s=100)
    assert "NotFound" in web.run("kubectl", "get", "namespace", "web", status=1).stderr
    assert web.get(*WEB, "pods")["items"] == []
