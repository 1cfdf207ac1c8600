"""The cluster detects an unresponsive kubelet, and recovers when it returns."""

import signal

from tests.judges.conformance.pods import Space, condition_of, container, pod, status_of
from tests.support.in_process import StartCluster, spaces_of


def taints(whole: Space) -> set[tuple[str, str]]:
    listed = whole.get("nodes", "w1")["spec"].get("taints", ())
    return {(taint["key"].removeprefix("node.kubernetes.io/"), taint["effect"]) for taint in listed}


def test_unresponsive_node_is_detected_and_recovers_without_a_restart(start_cluster: StartCluster):
    cluster = start_cluster(nodes=1)
    space, whole = spaces_of(cluster)
    toleration = {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 0}
    tolerations = [toleration | {"key": f"node.kubernetes.io/{key}"} for key in ("unreachable", "not-ready")]
    space.start(pod(container(None), name="calm", restartPolicy="Always", tolerations=tolerations))
    container_id = status_of(space.ready("calm"))["containerID"]
    machine, controllers = cluster.machines["w1"], cluster.config.controllers
    paused = [machine.processes["kubelet@w1"], machine.supervisor.process]  # the supervisor would restart the kubelet

    for process in paused:
        process.send_signal(signal.SIGSTOP)
    cluster.advance(controllers.node_monitor_grace_period_s + 3 * controllers.node_monitor_period_s)
    assert condition_of(whole.get("nodes", "w1"), "Ready") == "Unknown"
    assert ("unreachable", "NoSchedule") in taints(whole)
    assert condition_of(space.get("pods", "calm"), "Ready") == "False"
    # No Pod is evicted while all nodes are unresponsive, because the fault is more likely in the control plane.
    assert "deletionTimestamp" not in space.get("pods", "calm")["metadata"]
    assert "NodeNotReady" in [event["reason"] for event in whole.list("events")]

    for process in paused:
        process.send_signal(signal.SIGCONT)
    cluster.settle()
    assert condition_of(whole.get("nodes", "w1"), "Ready") == "True"
    assert taints(whole) == set()
    assert status_of(space.ready("calm"))["containerID"] == container_id
