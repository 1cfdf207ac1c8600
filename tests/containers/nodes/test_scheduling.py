"""What scheduling.md describes, with containers on two nodes: autoscaling, preemption, budgets and taints."""

from collections.abc import Iterator

import pytest

from kubus.api.meta import get_condition
from tests.conftest import brought_up
from tests.containers.e2e import node_pools
from tests.containers.e2e.node_pools import WAIT_S, ready_pods, writers_of
from tests.containers.nodes.workloads import (
    IDLE,
    clear,
    create,
    nodes_of,
    pod_spec,
    run_pod,
    run_workload,
    until_failed,
    until_ready,
)
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(400)]

WORKER = "{roles: [kubelet, proxy, dns], own_network: true, capacity: {cpu: '2'}, kubelet: {lease_renew_s: 1}}"
CONFIG = f"""
nodes:
  m1: {{roles: [state, apiserver, scheduler, controller-manager]}}
  w1: {WORKER}
  w2: {WORKER}
controllers:
  node_monitor_period_s: 1
  node_monitor_grace_period_s: 8
  pod_eviction_toleration_s: 1
  horizontal_pod_autoscaler_sync_period_s: 2
"""
MOST_OF_A_NODE = {"resources": {"requests": {"cpu": "1500m"}}}
ON_W1 = {"kubernetes.io/hostname": "w1"}


@pytest.fixture(scope="module")
def workers() -> Iterator[Cluster]:
    need_real()
    yield from brought_up(real=True, config=CONFIG)


@pytest.fixture
def cluster(workers: Cluster) -> Iterator[Cluster]:
    yield workers
    clear(workers)
    workers.kubectl("uncordon", "w1", "w2")


def test_an_autoscaler_follows_the_cpu_that_containers_use(cluster: Cluster):
    script = f"while [ ! -e /tmp/rest ]; do :; done; {IDLE}"
    resources = {"resources": {"requests": {"cpu": "20m"}, "limits": {"cpu": "100m"}}}
    run_workload(cluster, "Deployment", "busy", pod_spec(script, resources))
    target = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "busy"},
        "maxReplicas": 2,
        "metrics": [{"type": "Resource", "resource": target}],
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}},
    }
    create(cluster, "autoscaling/v2", "HorizontalPodAutoscaler", "busy", spec=spec)
    eventually(lambda: len(nodes_of(cluster, "busy")) == 2, "the Deployment has grown", WAIT_S)
    assert {line.split()[0] for line in cluster.kubectl("top", "nodes", "--no-headers").splitlines()} == {"w1", "w2"}
    for pod in cluster.get("pods")["items"]:
        cluster.kubectl("exec", pod["metadata"]["name"], "--", "touch", "/tmp/rest")
    eventually(lambda: cluster.get("deployment", "busy")["spec"]["replicas"] == 1, "it has shrunk", WAIT_S)


def test_the_scheduler_preempts_a_pod_which_terminates_gracefully(cluster: Cluster, tmp_path):
    volumes = [{"name": "out", "hostPath": {"path": str(tmp_path)}}]
    mounts = MOST_OF_A_NODE | {"volumeMounts": [{"name": "out", "mountPath": "/out"}]}
    victim = "trap 'sleep 1; echo low ended >>/out/log; exit' TERM; echo low >>/out/log; sleep 100000 & wait"
    run_pod(cluster, "low", pod_spec(victim, mounts, nodeSelector=ON_W1, volumes=volumes))
    eventually(lambda: (tmp_path / "log").exists(), "low runs", WAIT_S)
    create(cluster, "scheduling.k8s.io/v1", "PriorityClass", "high", value=1000)
    script = f"echo high >>/out/log; {IDLE}"
    run_pod(cluster, "high", pod_spec(script, mounts, nodeSelector=ON_W1, volumes=volumes, priorityClassName="high"))
    eventually(lambda: "high" in (tmp_path / "log").read_text(), "high runs", WAIT_S)
    assert (tmp_path / "log").read_text().splitlines() == ["low", "low ended", "high"]


def test_a_kubelet_preempts_a_pod_for_a_critical_one(cluster: Cluster):
    run_pod(cluster, "ordinary", pod_spec(IDLE, MOST_OF_A_NODE, nodeName="w1"))
    until_ready(cluster, "ordinary")
    run_pod(
        cluster, "critical", pod_spec(IDLE, MOST_OF_A_NODE, nodeName="w1", priorityClassName="system-node-critical")
    )
    until_ready(cluster, "critical")
    status = until_failed(cluster, "ordinary")
    assert get_condition(status["conditions"], "DisruptionTarget")["reason"] == "TerminationByKubelet"


def test_a_drain_keeps_a_disruption_budget_and_leaves_daemon_sets(cluster: Cluster):
    run_workload(cluster, "DaemonSet", "agent", pod_spec())
    cluster.kubectl("cordon", "w2")
    run_workload(cluster, "Deployment", "app", pod_spec(), replicas=2)
    eventually(lambda: nodes_of(cluster, "app") == ["w1", "w1"], "both run on w1", WAIT_S)
    cluster.kubectl("create", "poddisruptionbudget", "app", "--selector=app=app", "--min-available=1")
    eventually(lambda: cluster.get("poddisruptionbudget", "app")["status"]["disruptionsAllowed"] == 1, "one may go")

    refused = cluster.kubus("node", "drain", "w1", "--timeout=3", status=1).stderr
    assert "disruption budget" in refused and nodes_of(cluster, "app") == ["w1"]

    cluster.kubectl("uncordon", "w2")
    cluster.kubectl("drain", "w1", "--ignore-daemonsets", limit_s=WAIT_S)
    eventually(lambda: nodes_of(cluster, "app") == ["w2", "w2"], "both run on w2", WAIT_S)
    assert nodes_of(cluster, "agent") == ["w1", "w2"]


def test_a_no_execute_taint_moves_pods(cluster: Cluster):
    run_workload(cluster, "Deployment", "app", pod_spec())
    (node,) = eventually(lambda: nodes_of(cluster, "app"), "it runs", WAIT_S)
    cluster.kubectl("taint", "node", node, "repair:NoExecute")
    eventually(lambda: nodes_of(cluster, "app") == list({"w1", "w2"} - {node}), "it runs on the other node", WAIT_S)
    cluster.kubectl("taint", "node", node, "repair-")


def test_a_daemon_set_rolls_out_and_a_cron_job_runs(cluster: Cluster):
    job = {"spec": {"template": {"spec": pod_spec("echo on time", restartPolicy="Never")}}}
    create(cluster, "batch/v1", "CronJob", "tick", spec={"schedule": "* * * * *", "jobTemplate": job})
    port = {"ports": [{"containerPort": 80, "hostPort": 8080}]}
    run_workload(cluster, "DaemonSet", "agent", pod_spec(IDLE, port))
    cluster.kubectl("rollout", "status", "daemonset/agent", limit_s=WAIT_S)
    cluster.kubectl("set", "env", "daemonset/agent", "VERSION=2")
    cluster.kubectl("rollout", "status", "daemonset/agent", limit_s=WAIT_S)
    pods = ready_pods(cluster, "agent")
    assert {node: cluster.kubectl("exec", pod, "--", "sh", "-c", "echo $VERSION") for node, pod in pods.items()} == {
        "w1": "2\n",
        "w2": "2\n",
    }
    done = eventually(
        lambda: [job for job in cluster.get("jobs")["items"] if job["status"].get("succeeded")], "a Job", WAIT_S
    )
    assert cluster.kubectl("logs", f"job/{done[0]['metadata']['name']}") == "on time\n"


def test_kubectl_debug_runs_in_the_network_of_a_node(cluster: Cluster):
    output = cluster.kubectl(
        "debug", "node/w2", "--image=kubus.local/toolbox", "--profile=general", "--", "ip", "address"
    )
    pod = output.split("Creating debugging pod ")[1].split()[0]
    address = cluster.get("node", "w2")["status"]["addresses"][0]["address"]
    eventually(lambda: f"inet {address}/" in cluster.kubectl("logs", pod), "it shows the node's address", WAIT_S)


def test_a_volume_of_a_disconnected_node_is_used_again_when_the_node_returns(cluster: Cluster):
    node_pools.start_on(cluster, "w2", node_pools.writer("Deployment", "data"), "data")
    run_workload(cluster, "Deployment", "app", pod_spec(), replicas=2)
    eventually(lambda: nodes_of(cluster, "app") == ["w1", "w2"], "one Pod runs on each node", WAIT_S)
    node_pools.disconnect(cluster, "w2")
    try:
        eventually(lambda: nodes_of(cluster, "app") == ["w1", "w1"], "a Pod without a volume has moved", WAIT_S)
        eventually(lambda: "on the lost node w2" in cluster.kubectl("get", "events"), "the new writer waits", WAIT_S)
        assert len(writers_of(cluster, "data")) == 1
    finally:
        cluster.run("ip", "link", "set", node_pools.link_of(cluster, "w2"), "up")
    eventually(lambda: len(writers_of(cluster, "data")) > 1, "the new Pod writes", WAIT_S)
    eventually(lambda: len(cluster.get("pods")["items"]) == 3, "the old Pods are gone", WAIT_S)
    assert len(writers_of(cluster, "data")) == 2, "the two Pods never ran at the same time"
