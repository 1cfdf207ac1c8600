"""`kubus down` counts the containers that keep running, and `--stop-pods` stops them without losing data."""

import json
import os
import re
import shlex
from collections.abc import Callable

import pytest

from kubus.api.meta import has_true_condition
from tests.containers.e2e import provider_fixtures
from tests.support import traces
from tests.support.cluster import RESTARTING_CONFIG, Cluster
from tests.support.docker_daemon import docker_cluster
from tests.support.ordinary_user import user_session
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(900)]

desktop, laptop = provider_fixtures.desktop, provider_fixtures.laptop

Shell = Callable[[str], str]

# It needs a moment to exit, so a SIGKILL right after the SIGTERM would show.
SCRIPT = (
    "trap 'sleep 0.3; echo term >>/data/log; exit' TERM; echo start >>/data/log; echo >>/scratch/runs; httpd -f & wait"
)
CONTAINER = {
    "name": "app",
    "image": "kubus.local/toolbox",
    "command": ["sh", "-c", SCRIPT],
    "ports": [{"containerPort": 80, "hostPort": 8099}],
    "lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", "echo hook >>/data/log"]}}},
    "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ("data", "scratch")],
}
SECOND = {"name": "second", "image": CONTAINER["image"], "command": ["sh", "-c", "trap exit TERM; sleep 1d & wait"]}
VOLUMES = [{"name": "data", "persistentVolumeClaim": {"claimName": "app"}}, {"name": "scratch", "emptyDir": {}}]


def start_pod(run: Shell, storage_class: str | None = None) -> None:
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "64Mi"}}}
    for kind, spec in {
        "PersistentVolumeClaim": claim | {"storageClassName": storage_class},
        "Pod": {"containers": [CONTAINER, SECOND], "volumes": VOLUMES},
    }.items():
        manifest = json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": "app"}, "spec": spec})
        run(f"echo {shlex.quote(manifest)} | kubectl create -f -")
    check_log(run, "start")


def check_log(run: Shell, expected: str) -> None:
    def has_log() -> bool:
        run("kubectl exec app -c second -- true")
        script = "kubectl exec app -c app -- sh -c 'cat /data/log; wc -l </scratch/runs'"
        assert run(script).split() == [*expected.split(), str(expected.count("start"))]
        return True

    eventually(has_log, f"the Pod runs and has logged {expected}", 120)


def check_both_ways_to_stop(run: Shell, find_leftovers: Callable[[], list[str]]) -> None:
    assert "2 containers are still running" in run("kubus down")
    assert find_leftovers()
    assert "Sending SIGTERM to 2 containers" in run("kubus down --stop-pods")
    assert find_leftovers() == []
    run("kubus up --detach")
    check_log(run, "start term start")

    output = run("kubus down --stop-pods")
    assert re.search(r"Stopped 2 containers on w1 in \d+\.\d s", output) and "SIGTERM" not in output
    assert run("kubus down --stop-pods").startswith("No container is running")
    assert find_leftovers() == []
    run("kubus up --detach")
    check_log(run, "start term start hook term start")


def shell_of(cluster: Cluster) -> Shell:
    return lambda line: cluster.run("sh", "-ec", line).stdout


def check_as_root(cluster: Cluster) -> None:
    def find_leftovers() -> list[str]:
        return [each for each in traces.of_cluster(cluster.data_dir, cluster.namespace) if not each.startswith("file ")]

    cluster.up()
    start_pod(shell_of(cluster), "virtual-disk")
    check_both_ways_to_stop(shell_of(cluster), find_leftovers)


def test_with_containerd():
    need_real()
    cluster = Cluster(real=True, config=RESTARTING_CONFIG)
    try:
        check_as_root(cluster)
        cluster.kubus("call", "kubelet", "stop_pods", '{"max_grace_s": 30}')  # as if `down` had been interrupted
        assert " 2/2 " not in cluster.kubectl("get", "pod", "app")
        assert "run `kubus restart kubelet@w1" in cluster.kubus("status").stdout
        cluster.kubus("restart", "kubelet@w1")
        check_log(shell_of(cluster), "start term start hook term start hook term start")

        cluster.kubus("actor", "stop", "containerd")
        cluster.kubus("actor", "start", "containerd")
        cluster.kubus("actor", "stop", "kubelet")
        done = cluster.kubus("down", "--stop-pods", "--timeout", "20")
        assert "kubelet@w1 did not stop its Pods: it is stopped" in done.stderr and "SIGTERM to 2" in done.stdout
    finally:
        cluster.purge()
        cluster.forget()


def job(name: str, restart_policy: str, trap: str) -> dict:
    main = SECOND | {
        "name": "main",
        "command": ["sh", "-c", f"trap '{trap}' TERM; echo started; sleep 1d & wait"],
    }
    spec = {"template": {"spec": {"restartPolicy": restart_policy, "containers": [main]}}}
    if restart_policy == "Never":
        rule = {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}
        spec |= {"backoffLimit": 0, "podFailurePolicy": {"rules": [rule]}}
    spec["template"]["spec"]["terminationGracePeriodSeconds"] = 30 if trap else 1
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": spec}


@pytest.mark.parametrize("has_kubelet", [True, pytest.param(False, marks=pytest.mark.long)])
def test_an_interrupted_job_runs_again(has_kubelet):
    def pods_in(phase: str) -> list[dict]:
        return json.loads(run(f"kubectl get pods -o json --field-selector status.phase={phase}"))["items"]

    def each_has_run_twice() -> bool:
        """A containerd that was stopped does not learn an exit code, so OnFailure then restarts the container."""
        running = pods_in("Running")
        restarted = [pod for pod in running if pod["status"]["containerStatuses"][0]["restartCount"]]
        assert len(running) == len(pods_in("Failed")) + len(restarted) == len(jobs), run("kubectl get pods")
        return True

    need_real()
    jobs = [job("polite", "Never", "exit 0"), job("retried", "OnFailure", "exit 0"), job("deaf", "Never", "")]
    cluster = Cluster(real=True, config=RESTARTING_CONFIG)
    run = shell_of(cluster)
    try:
        cluster.up()
        run(f"echo {shlex.quote(''.join(map(json.dumps, jobs)))} | kubectl create -f -")
        eventually(lambda: run("kubectl logs -l job-name").count("started") == len(jobs), "the Jobs run", 120)
        output = run("kubus down --stop-pods" if has_kubelet else "kubus down; kubus down --stop-pods --timeout 10")
        assert re.search(r"Kill\w+ 1 container that did not exit .*: default/deaf-\w+/main$", output, re.MULTILINE)
        run("kubus up --detach")
        eventually(each_has_run_twice, "they run again", 90)
        assert all(has_true_condition(pod, "DisruptionTarget") for pod in pods_in("Failed"))
        assert all(map(has_cgroup, pods_in("Running")))
        eventually(lambda: not any(map(has_cgroup, pods_in("Failed"))), "finished Pods have no cgroups")
    finally:
        cluster.purge()
        cluster.forget()


def has_cgroup(pod: dict) -> bool:
    return any(pod["metadata"]["uid"] in path.replace("_", "-") for path, _, _ in os.walk("/sys/fs/cgroup"))


@pytest.mark.long
def test_with_the_docker_runtime():
    with docker_cluster() as cluster:
        check_as_root(cluster)


@pytest.mark.long
def test_without_root():
    with user_session() as session:
        session.type(f"export KUBECONFIG={session.data_dir}/kubeconfig")
        session.type("kubus up --detach")
        start_pod(session.type)
        check_both_ways_to_stop(session.type, session.processes)
        session.type("kubus down --purge --yes")


@pytest.mark.long
def test_with_nodes_in_docker(laptop):
    laptop.type("kubus up --provider docker --detach --quiet; kubus kubeconfig -o kubeconfig")
    start_pod(laptop.type)
    assert "containerd@w1 is serving" in laptop.type("kubus actor stop containerd && kubus actor start containerd")
    check_log(laptop.type, "start")
    assert "Stopped 2 containers on w1" in laptop.type("kubus down --stop-pods")
    laptop.type("kubus down --stop-pods && kubus up --detach")
    check_log(laptop.type, "start hook term start")
