"""Tests for the HorizontalPodAutoscaler controller: replica counts, scaling behavior and status."""

import asyncio
from typing import Any

import pytest

from kubus.actors.controller_manager.autoscaling.behavior import (
    ReplicaBounds,
    ScalingHistory,
    TimestampedReplicas,
    apply_limits,
    stabilize_replicas,
)
from kubus.actors.controller_manager.autoscaling.controller import HorizontalPodAutoscalerController
from kubus.actors.controller_manager.autoscaling.metrics import (
    MetricsReader,
    MetricsUnavailableError,
    PodMetricSample,
)
from kubus.actors.controller_manager.autoscaling.reconcile import (
    MetricResult,
    ReconcileResult,
    ScaleTarget,
    reconcile,
    report_scale_error,
)
from kubus.actors.controller_manager.control_loop.actions import Action, EmitEvent, Failure, RequeueAfter, Update
from kubus.actors.controller_manager.objects.scales import RestMapper
from kubus.actors.controller_manager.workloads.replicaset.controller import ReplicaSetController
from kubus.api import features
from kubus.api.config import ClusterConfig, ControllerConfig
from kubus.api.errors import ApiError, not_found
from kubus.api.meta import get_condition, rfc3339
from kubus.api.objects.pods import is_ready
from tests.actors.controller_manager.objects import NOW, Object, metadata, pod, replica_set
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

AUTOSCALERS = "horizontalpodautoscalers.autoscaling/v2"
REPLICA_SETS = "replicasets.apps/v1"
CPU: Object = {
    "type": "Resource",
    "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}},
}
QUEUE: Object = {
    "type": "External",
    "external": {"metric": {"name": "queue"}, "target": {"type": "AverageValue", "averageValue": "10"}},
}


def autoscaler(*metrics: Object, least: int = 1, most: int = 10, behavior: Object | None = None, **status) -> Object:
    reference = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web"}
    spec = {"scaleTargetRef": reference, "minReplicas": least, "maxReplicas": most, "metrics": list(metrics or (CPU,))}
    spec |= {"behavior": behavior} if behavior else {}
    kind = {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler"}
    return {**kind, "metadata": metadata("web"), "spec": spec, "status": status}


def running(name: str, *, cpu: str = "100m", age_s: float = 3600, ready: bool = True, **more) -> Object:
    container = {"name": "main", "image": "web:1", "resources": {"requests": {"cpu": cpu, "memory": "100Mi"}}}
    found = pod(name, ready=ready, ready_for_s=age_s - 10, spec={"containers": [container]}, **more)
    found["status"]["startTime"] = rfc3339(NOW - age_s)
    return found


def decide(
    found: Object, pods: list[Object], *values: MetricResult, replicas: int | None = None, **more: Any
) -> ReconcileResult:
    replicas = len(pods) if replicas is None else replicas
    scale = {"metadata": metadata("web"), "spec": {"replicas": replicas}}
    scale["status"] = {"replicas": replicas, "selector": more.pop("selector", "app=web")}
    target = ScaleTarget(REPLICA_SETS, scale, pods, more.pop("conflicting_autoscalers", ()))
    return reconcile(found, target, values, more.pop("history", ScalingHistory()), NOW, more.pop("failure", None))


def size(decision: ReconcileResult) -> int | None:
    sizes = [
        one.obj["spec"]["replicas"]
        for one in decision.actions
        if isinstance(one, Update) and one.subresource == "scale"
    ]
    return sizes[0] if sizes else None


def status_of(actions: list[Action]) -> Object:
    (update,) = (one for one in actions if isinstance(one, Update) and one.subresource == "status")
    return update.obj["status"]


def condition_of(decision: ReconcileResult, kind: str) -> tuple[str, str]:
    found = get_condition(status_of(decision.actions)["conditions"], kind)
    return found["status"], found["reason"]


def using(**milli: int) -> dict[str, PodMetricSample]:
    return {name: PodMetricSample(value, NOW) for name, value in milli.items()}


@pytest.mark.parametrize(
    ("loads", "wanted"),
    [
        ((50, 50), None),
        ((54, 54), None),
        ((60, 60), 3),
        ((100, 100), 4),
        ((200, 200), 6),
        ((46, 46), None),
        ((0, 10), None),
    ],
)
def test_replicas_follow_load_outside_tolerance(loads, wanted):
    """No smaller at first: a new controller holds the size that it found for five minutes."""
    decision = decide(autoscaler(), [running("a"), running("b")], using(a=loads[0], b=loads[1]))
    assert size(decision) == wanted
    assert condition_of(decision, "ScalingActive") == ("True", "ValidMetricFound")
    (current,) = status_of(decision.actions)["currentMetrics"]
    assert current["resource"]["current"]["averageUtilization"] == sum(loads) // 2


def test_scale_down_waits_for_stabilization_window():
    past = ScalingHistory(
        (TimestampedReplicas(NOW - 400, 8), TimestampedReplicas(NOW - 200, 3), TimestampedReplicas(NOW - 10, 2))
    )
    pods = [running(name) for name in "abcdef"]
    decision = decide(autoscaler(), pods, using(**dict.fromkeys("abcdef", 5)), history=past)
    assert (size(decision), condition_of(decision, "AbleToScale")) == (3, ("True", "SucceededRescale"))
    (event,) = (one.done for one in decision.actions if isinstance(one, Update) and one.subresource == "scale")
    assert (event.reason, event.message) == ("SuccessfulRescale", "New size: 3; reason: All metrics below target")


def test_starting_and_unmeasured_pods_are_estimated_conservatively():
    old, new = [running("a"), running("b")], running("new", age_s=20, ready=False)
    assert size(decide(autoscaler(), [*old, new], using(a=90, b=90, new=900))) == 4  # 180 of 300
    assert size(decide(autoscaler(), [*old, running("silent")], using(a=90, b=90))) == 4
    steady = ScalingHistory((TimestampedReplicas(NOW - 400, 3),))
    assert size(decide(autoscaler(), [*old, running("silent")], using(a=10, b=10), history=steady)) is None
    gone = running("gone", deleting=True)
    assert size(decide(autoscaler(), [*old, gone], using(a=100, b=100, gone=0), replicas=2)) == 4
    starting = running("p", phase="Pending", ready=False)
    decision = decide(autoscaler(), [starting], using())
    assert condition_of(decision, "ScalingActive") == ("False", "FailedGetResourceMetric")


def test_highest_proposal_wins_and_missing_metric_blocks_scale_down():
    external = {
        "type": "External",
        "external": {"metric": {"name": "queue"}, "target": {"type": "AverageValue", "averageValue": "10"}},
    }
    found, pods = autoscaler(CPU, external), [running("a"), running("b")]
    decision = decide(found, pods, using(a=60, b=60), 45_000)
    assert size(decision) == 5
    assert status_of(decision.actions)["currentMetrics"][1]["external"]["current"] == {"averageValue": "22500m"}
    assert size(decide(found, pods, using(a=100, b=100), MetricsUnavailableError("none"))) == 4
    steady = ScalingHistory((TimestampedReplicas(NOW - 400, 2),))
    decision = decide(found, pods, using(a=1, b=1), MetricsUnavailableError("none"), history=steady)
    assert (size(decision), condition_of(decision, "ScalingActive")) == (None, ("False", "FailedGetExternalMetric"))
    events = [one for one in decision.actions if isinstance(one, EmitEvent)]
    first = "failed to get queue external metric value: none"
    assert events[-1].message == f"invalid metrics (1 invalid out of 2), first error is: {first}"


def test_missing_metric_keeps_its_place_in_the_status():
    decision = decide(autoscaler(CPU, QUEUE), [running("a")], MetricsUnavailableError("none"), 10_000)
    assert [metric["type"] for metric in status_of(decision.actions)["currentMetrics"]] == ["", "External"]


@features.using(features.FeatureSet.of("1.37"))
def test_only_a_workload_that_the_autoscaler_scaled_to_zero_is_scaled_up_again():
    steady = ScalingHistory((TimestampedReplicas(NOW - 400, 1),))
    idle = decide(autoscaler(QUEUE, least=0), [running("a")], 0, history=steady)
    assert (size(idle), condition_of(idle, "ScaledToZero")) == (0, ("True", "ScaledToZero"))
    assert [write.subresource for write in idle.actions] == ["status", "scale"], "a crash must not lose the condition"
    at_zero = autoscaler(QUEUE, least=0, **status_of(idle.actions))
    assert condition_of(decide(at_zero, [], 0), "ScaledToZero") == ("True", "ScaledToZero")
    woken = decide(at_zero, [], 25_000)
    assert (size(woken), condition_of(woken, "ScaledToZero")) == (3, ("False", "NotScaledToZero"))
    assert size(decide(autoscaler(QUEUE, least=2, **at_zero["status"]), [], 0)) == 2
    paused = decide(autoscaler(QUEUE, least=0, **status_of(woken.actions)), [], 25_000)
    assert (size(paused), condition_of(paused, "ScalingActive")) == (None, ("False", "ScalingDisabled"))


def test_missing_metric_is_reported_with_upstream_message():
    bare = running("a")
    bare["spec"]["containers"][0]["resources"] = {}
    decision = decide(autoscaler(), [bare], using(a=10))
    why = "failed to get cpu utilization: missing request for cpu in container main of Pod a"
    summary = f"invalid metrics (1 invalid out of 1), first error is: failed to get cpu resource metric value: {why}"
    assert [one.message for one in decision.actions if isinstance(one, EmitEvent)] == [why, summary]
    found = get_condition(status_of(decision.actions)["conditions"], "ScalingActive")
    assert found["message"] == f"the HPA was unable to compute the replica count: {why}"


def metric(kind: str, target: Object, **more: Any) -> Object:
    part = kind[0].lower() + kind[1:]
    return {"type": kind, part: {"metric": {"name": "m"}, "target": target, **more}}


@pytest.mark.parametrize(
    ("wanted", "value", "replicas"),
    [
        (metric("Pods", {"averageValue": "10"}), using(a=20_000, b=10_000), 3),
        (metric("Object", {"value": "10"}, describedObject={"kind": "Service", "name": "s"}), 25_000, 5),
        (metric("Object", {"averageValue": "10"}, describedObject={"kind": "Service", "name": "s"}), 25_000, 3),
        (metric("External", {"value": "10"}), 21_000, 5),
        (metric("External", {"value": "10"}), 10_500, None),
        (metric("External", {"averageValue": "10"}), 21_000, None),
        (metric("External", {"averageValue": "10"}), 23_000, 3),
        (
            {"type": "Resource", "resource": {"name": "memory", "target": {"averageValue": "50Mi"}}},
            using(a=10**11, b=10**11),
            4,
        ),
        (
            {
                "type": "ContainerResource",
                "containerResource": {"name": "cpu", "container": "main", "target": {"averageUtilization": 50}},
            },
            using(a=100, b=50),
            3,
        ),
    ],
)
def test_each_metric_type_proposes_replicas(wanted, value, replicas):
    assert size(decide(autoscaler(wanted), [running("a"), running("b")], value)) == replicas


def test_a_pod_without_a_request_has_no_utilization():
    found = running("b")
    del found["spec"]["containers"][0]["resources"]["requests"]["cpu"]
    decision = decide(autoscaler(), [running("a"), found], using(a=1, b=1))
    condition = get_condition(status_of(decision.actions)["conditions"], "ScalingActive")
    assert condition["message"].endswith("missing request for cpu in container main of Pod b")


def test_replica_bounds_apply_and_zero_replicas_disable_scaling():
    pods = [running("a"), running("b")]
    assert size(decide(autoscaler(most=1), pods, using())) == 1
    assert size(decide(autoscaler(least=3), pods, using())) == 3
    off = decide(autoscaler(), [], using())
    assert (size(off), condition_of(off, "ScalingActive")) == (None, ("False", "ScalingDisabled"))
    high = decide(autoscaler(most=3), pods, using(a=500, b=500))
    assert (size(high), condition_of(high, "ScalingLimited")) == (3, ("True", "TooManyReplicas"))


def test_missing_or_ambiguous_selector_blocks_scaling():
    pods = [running("a")]
    assert condition_of(decide(autoscaler(), pods, using(a=1), selector=""), "ScalingActive") == (
        "False",
        "InvalidSelector",
    )
    conflicting_autoscalers = ["default/other", "default/web"]
    assert condition_of(
        decide(autoscaler(), pods, using(a=1), conflicting_autoscalers=conflicting_autoscalers), "ScalingActive"
    ) == (
        "False",
        "AmbiguousSelector",
    )


def test_missing_or_rejecting_target_is_reported():
    refused = Failure("update", REPLICA_SETS, "Forbidden", "no")
    decision = decide(autoscaler(), [running("a")], using(a=500), failure=refused)
    assert (size(decision), condition_of(decision, "AbleToScale")) == (None, ("False", "FailedUpdateScale"))
    found = autoscaler()
    actions = report_scale_error(found, 'replicasets.apps "web" not found', NOW)
    found["status"] = status_of(actions)
    assert found["status"]["conditions"][0]["reason"] == "FailedGetScale"
    assert report_scale_error(found, 'replicasets.apps "web" not found', NOW + 60) == []


RATE = {"type": "Pods", "value": 2, "periodSeconds": 60}
SHARE = {"type": "Percent", "value": 50, "periodSeconds": 60}


@pytest.mark.parametrize(
    ("select", "current", "wanted", "changes", "allowed"),
    [
        ("Max", 10, 30, (), 15),
        ("Min", 10, 30, (), 12),
        ("Disabled", 10, 30, (), 10),
        ("Min", 12, 30, (TimestampedReplicas(NOW - 30, 2),), 12),
        ("Min", 12, 30, (TimestampedReplicas(NOW - 90, 2),), 14),
        ("Max", 10, 1, (), 5),
        ("Min", 10, 1, (), 8),
        ("Min", 8, 1, (TimestampedReplicas(NOW - 30, -2),), 8),
        ("Disabled", 10, 1, (), 10),
        ("Max", 10, 40, (), 15),
    ],
)
def test_policies_limit_each_step(select, current, wanted, changes, allowed):
    rules = {"policies": [RATE, SHARE], "selectPolicy": select}
    found = autoscaler(behavior={"scaleUp": rules, "scaleDown": rules})
    assert (
        apply_limits(found, ScalingHistory((), changes), ReplicaBounds(1, 35), current, wanted, NOW).replicas == allowed
    )


def test_stabilization_applies_in_both_directions():
    found = autoscaler(
        behavior={"scaleUp": {"stabilizationWindowSeconds": 60}, "scaleDown": {"stabilizationWindowSeconds": 0}}
    )
    past = ScalingHistory((TimestampedReplicas(NOW - 90, 1), TimestampedReplicas(NOW - 30, 4)))
    up = stabilize_replicas(found, past, 3, 9, NOW)
    assert (up.replicas, up.reason) == (4, "ScaleUpStabilized")
    assert stabilize_replicas(found, past, 3, 1, NOW).replicas == 1


class Served:
    """The API with metrics of others behind it."""

    def __init__(self, **answers: Any) -> None:
        self.answers = {name.replace("__", "/"): answer for name, answer in answers.items()}
        self.requests: list[tuple[str, str]] = []

    async def call(self, verb: str, path: str, query: str = "") -> Any:
        self.requests.append((path, query))
        if path == "/api/v1":
            return {"resources": [{"name": "services", "kind": "Service", "namespaced": True}]}
        for end, answer in self.answers.items():
            if path.endswith(end):
                return answer
        raise not_found("paths", path)


def read(api: Served, wanted: Object) -> Any:
    return asyncio.run(MetricsReader(api, RestMapper(api)).read(wanted, "default", "app=web"))


def test_custom_and_external_metrics_are_parsed():
    group = {"preferredVersion": {"groupVersion": "custom.metrics.k8s.io/v1beta2"}}
    value = {"describedObject": {"name": "a"}, "value": "1500m", "timestamp": rfc3339(NOW), "windowSeconds": 30}
    api = Served(**{"custom.metrics.k8s.io": group, "pods/*/m": {"items": [value]}, "services/s/m": {"items": [value]}})
    selector = {
        "matchLabels": {"a": "b"},
        "matchExpressions": [{"key": "c", "operator": "NotIn", "values": ["e", "d"]}],
    }
    wanted = metric("Pods", {})
    wanted["pods"]["metric"]["selector"] = selector
    assert read(api, wanted) == {"a": PodMetricSample(1500, NOW, 30)}
    path = "/apis/custom.metrics.k8s.io/v1beta2/namespaces/default/pods/*/m"
    assert api.requests[-1] == (path, "labelSelector=app%3Dweb&metricLabelSelector=a%3Db%2Cc+notin+%28d%2Ce%29")
    assert read(api, metric("Object", {}, describedObject={"kind": "Service", "name": "s", "apiVersion": "v1"})) == 1500
    values = {"items": [{"metricName": "m", "value": "2"}, {"metricName": "m", "value": "3500m"}]}
    assert (
        read(Served(**{"external.metrics.k8s.io/v1beta1/namespaces/default/m": values}), metric("External", {})) == 5500
    )


@pytest.mark.parametrize(
    "answer", [None, [], {"items": [{"value": {}}]}, {"items": [{"value": "much"}]}, {"items": []}]
)
def test_malformed_response_counts_as_missing_metric(answer):
    with pytest.raises(MetricsUnavailableError):
        read(Served(**{"namespaces/default/m": answer}), metric("External", {}))
    with pytest.raises(
        MetricsUnavailableError,
        match="unable to get metric m: unable to fetch metrics from custom metrics API: no custom",
    ):
        read(Served(**{"custom.metrics.k8s.io": answer}), metric("Pods", {}))


@pytest.mark.parametrize(
    ("controllers", "period_s"),
    [(ControllerConfig(), 15), (ControllerConfig(horizontal_pod_autoscaler_sync_period_s=2), 2)],
)
def test_sync_period_follows_config(controllers, period_s):
    simulation = Simulation(1, [HorizontalPodAutoscalerController])
    simulation.config = ClusterConfig(nodes={}, controllers=controllers)
    simulation.world.put(AUTOSCALERS, {**autoscaler(), "metadata": {"name": "web", "namespace": "default"}})

    async def decided() -> list[Action]:
        await simulation.begin()
        return await simulation.controllers[0].compute_actions("default/web", None)

    assert asyncio.run(decided())[-1] == RequeueAfter(period_s)


@pytest.mark.parametrize("seed", tiered(range(4)))
def test_replica_count_converges_despite_crashes(seed):
    """A load of one core, of which each Pod shall take a twentieth."""
    simulation = Simulation(
        seed, [HorizontalPodAutoscalerController, ReplicaSetController], conflict=0.05, lost_request=0.05, crash=0.01
    )
    world = simulation.world
    plain = {"name": "web", "namespace": "default"}
    call = world.client.call

    async def with_load(verb: str, path: str, query: str = "", **options: Any) -> Any:
        if not path.startswith("/apis/metrics.k8s.io"):
            return await call(verb, path, query, **options)
        if simulation.rng.random() < 0.1:
            raise ApiError(503, "ServiceUnavailable", "not now")
        ready = [one for one in world.all("pods") if is_ready(one)]
        usage = {"cpu": f"{1000 // max(len(ready), 1)}m"}
        now = rfc3339(simulation.clock.wall() + 60)
        return {
            "items": [
                {
                    "metadata": {"name": one["metadata"]["name"]},
                    "timestamp": now,
                    "window": "15s",
                    "containers": [{"name": "main", "usage": usage}],
                }
                for one in ready
            ]
        }

    world.client.call = with_load  # type: ignore[method-assign]
    made = replica_set("web", 1)
    made["spec"]["template"]["spec"] = running("x")["spec"]
    del made["spec"]["template"]["spec"]["nodeName"]
    world.put("replicasets.apps", {**made, "metadata": dict(plain)})
    world.put(AUTOSCALERS, {**autoscaler(most=30), "metadata": dict(plain)})
    for _ in range(6):
        simulation.run_some(400)
    asyncio.run(simulation._run(1000, unfinished=True))
    (found,) = world.all("replicasets.apps")
    assert 18 <= found["spec"]["replicas"] <= 22


def test_a_pod_without_the_container_has_no_sample_and_does_not_stop_the_metric():
    def pod_metrics(name: str, container: str) -> Object:
        return {"metadata": {"name": name}, "containers": [{"name": container, "usage": {"cpu": "1"}}]}

    api = Served(pods={"items": [pod_metrics("a", "sidecar"), pod_metrics("b", "app")]})
    source = {"name": "cpu", "container": "app"}
    assert list(read(api, {"type": "ContainerResource", "containerResource": source})) == ["b"]


def test_a_namespace_metric_is_read_from_the_autoscalers_own_namespace():
    group = {"preferredVersion": {"groupVersion": "custom.metrics.k8s.io/v1beta2"}}
    values = {
        f"namespaces/{name}/metrics/m": {"items": [{"value": value}]} for name, value in (("default", 1), ("other", 2))
    }
    source = {"describedObject": {"apiVersion": "v1", "kind": "Namespace", "name": "other"}, "metric": {"name": "m"}}
    assert read(Served(**{"custom.metrics.k8s.io": group}, **values), {"type": "Object", "object": source}) == 1000
