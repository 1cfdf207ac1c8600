"""A HorizontalPodAutoscaler with the metrics of simulated nodes, where an annotation sets the Pods' CPU usage."""

from kubus.simulation.cluster import InProcessCluster
from tests.judges.conformance.control_plane.workloads import DEPLOYMENTS, deployment
from tests.support.in_process import spaces_of

AUTOSCALERS = "autoscaling/v2/horizontalpodautoscalers"


def test_deployment_under_load_scales_up(in_process_cluster: InProcessCluster):
    space, _ = spaces_of(in_process_cluster)
    busy = deployment("busy", 1)
    busy["spec"]["template"]["metadata"]["annotations"] = {"simulated.kubus.dev/cpu": "150m"}
    busy["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "100m"}}
    space.create(DEPLOYMENTS, busy)
    in_process_cluster.advance(60)  # the autoscaler ignores a sample that began before the Pod was ready
    cpu = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "busy"}
    spec = {"scaleTargetRef": target, "maxReplicas": 4, "metrics": [{"type": "Resource", "resource": cpu}]}
    space.create(AUTOSCALERS, {"kind": "HorizontalPodAutoscaler", "metadata": {"name": "busy"}, "spec": spec})

    def conditions() -> dict[str, tuple[str, str]]:
        listed = space.get(AUTOSCALERS, "busy")["status"]["conditions"]
        return {condition["type"]: (condition["status"], condition["reason"]) for condition in listed}

    space.settle()
    assert space.get(DEPLOYMENTS, "busy")["status"]["readyReplicas"] == 3
    assert conditions()["ScalingActive"] == ("True", "ValidMetricFound")
    (message,) = (event["message"] for event in space.list("events") if event["reason"] == "SuccessfulRescale")
    assert message.startswith("New size: 3; reason: cpu resource utilization")
    in_process_cluster.advance(60)
    assert space.get(DEPLOYMENTS, "busy")["spec"]["replicas"] == 4
    assert conditions()["ScalingLimited"] == ("True", "TooManyReplicas")
