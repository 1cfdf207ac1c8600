"""Tests for the score plugins, compared with the formulas of kube-scheduler."""

from random import Random

import numpy as np
import pytest

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.cache.cache import SchedulerCache, build_placed_pod
from kubus.actors.scheduler.cache.node_info import parse_node_info
from kubus.actors.scheduler.plans import NodeRanking
from kubus.actors.scheduler.pod_info.pod_requests import nonzero_requests, pod_requests
from kubus.actors.scheduler.pod_info.requirements import compile_requirements, requirements_cache_key
from kubus.actors.scheduler.scores import (
    POD_SCORES,
    balanced_allocation,
    image_locality,
    inter_pod_affinity,
    node_affinity,
    pod_topology_spread,
    resource_allocation,
    taint_toleration,
)
from tests.actors.scheduler.objects import ZONES, Object, affinity, node, pod

MI = 1024 * 1024


def arrays_of(*nodes: Object, placed: tuple[Object, ...] = ()) -> NodeArrays:
    arrays = NodeArrays()
    cache = SchedulerCache(arrays)
    for obj in nodes:
        cache.put_node(parse_node_info(obj))
    for obj in placed:
        on = obj["spec"]["nodeName"]
        cache.confirm_bound_pod(obj["metadata"]["name"], build_placed_pod(obj, on, compile_requirements(obj)))
    return arrays


def scores(score, arrays: NodeArrays, obj: Object) -> list[int]:
    requirements = compile_requirements(obj)
    raw = score.score(arrays, requirements, arrays.valid[arrays.all_rows] if score in POD_SCORES else arrays.all_rows)
    if hasattr(score, "normalize"):
        raw = score.normalize(raw, arrays.valid[arrays.all_rows])
    return raw.tolist()


def test_least_allocated_is_the_mean_percentage_left():
    arrays = arrays_of(node("n1", "4", "10000Mi"), placed=(pod("a", "1", "4000Mi", on="n1"),))
    assert scores(resource_allocation, arrays, pod("new", "1", "1000Mi")) == [(50 + 50) // 2]


def test_pod_without_requests_is_scored_with_defaults():
    arrays = arrays_of(node("n1", "1", "1000Mi"))
    assert scores(resource_allocation, arrays, pod("new")) == [(90 + 80) // 2]


def test_balanced_allocation_prefers_the_node_that_the_pod_brings_into_balance():
    lopsided = pod("a", "2", "1Mi", on="uses-cpu"), pod("b", "1m", "4000Mi", on="uses-memory")
    arrays = arrays_of(node("uses-cpu", "4", "8000Mi"), node("uses-memory", "4", "8000Mi"), placed=lopsided)
    better, worse = scores(balanced_allocation, arrays, pod("new", "1m", "4000Mi"))
    assert better == 50 + (50 + 99 - 75) // 2
    assert worse < 75 < better


def test_balance_does_not_matter_to_a_pod_without_requests():
    assert scores(balanced_allocation, arrays_of(node("n1"), node("n2", "1")), pod("new")) == [0, 0]


def test_prefer_no_schedule_taints_are_avoided_unless_tolerated():
    soft = [("a", "", "PreferNoSchedule"), ("b", "", "PreferNoSchedule")]
    arrays = arrays_of(node("none"), node("one", taints=soft[:1]), node("two", taints=soft))
    assert scores(taint_toleration, arrays, pod("new")) == [100, 50, 0]
    tolerant = pod("new", tolerations=[{"operator": "Exists"}])
    assert scores(taint_toleration, arrays, tolerant) == [100, 100, 100]


def test_preferred_node_affinity_adds_weights():
    def prefer(weight: int, key: str) -> Object:
        return {"weight": weight, "preference": {"matchExpressions": [{"key": key, "operator": "Exists"}]}}

    arrays = arrays_of(node("both", labels={"a": "", "b": ""}), node("b-only", labels={"b": ""}), node("none"))
    preferred = {"preferredDuringSchedulingIgnoredDuringExecution": [prefer(30, "a"), prefer(10, "b")]}
    assert scores(node_affinity, arrays, pod("new", affinity={"nodeAffinity": preferred})) == [100, 25, 0]


def test_image_locality_weighs_size_and_spread():
    held = [{"names": ["registry:5000/app"], "sizeBytes": 1000 * MI}]
    arrays = arrays_of(node("has", images=held), node("has-not"))
    # Half of the nodes have it: 500 MiB, less 23, of 977.
    assert scores(image_locality, arrays, pod("new", image="registry:5000/app")) == [48, 0]
    assert scores(image_locality, arrays, pod("new", image="registry:5000/app:v2")) == [0, 0]


def test_preferred_pod_affinity_draws_to_the_domain_and_anti_affinity_away_from_it():
    arrays = arrays_of(*ZONES, placed=(pod("db", labels={"app": "db"}, on="a0"),))
    near = pod("new", affinity=affinity("podAffinity", "db", "zone", 10))
    apart = pod("new", affinity=affinity("podAntiAffinity", "db", "zone", 10))
    assert scores(inter_pod_affinity, arrays, near) == [100, 100, 0, 0]
    assert scores(inter_pod_affinity, arrays, apart) == [0, 0, 100, 100]


def test_placed_pod_affinity_attracts_matching_pods():
    db = pod("db", on="b1", affinity=affinity("podAffinity", "web", "zone"))
    web = pod("new", labels={"app": "web"})
    assert scores(inter_pod_affinity, arrays_of(*ZONES, placed=(db,)), web) == [0, 0, 100, 100]


def test_soft_spread_prefers_the_emptier_domain_and_puts_nodes_without_the_key_last():
    constraint = {
        "maxSkew": 1,
        "topologyKey": "zone",
        "whenUnsatisfiable": "ScheduleAnyway",
        "labelSelector": {"matchLabels": {"app": "web"}},
    }
    placed = tuple(pod(f"w{n}", labels={"app": "web"}, on="a0") for n in range(3))
    arrays = arrays_of(*ZONES, node("nowhere"), placed=placed)
    a0, a1, b0, b1, nowhere = scores(
        pod_topology_spread, arrays, pod("new", labels={"app": "web"}, topologySpreadConstraints=[constraint])
    )
    assert a0 == a1 < b0 == b1 == 100
    assert nowhere == 0
    requirements = compile_requirements(pod("new", topologySpreadConstraints=[constraint]))
    only_zone_a = np.array([True, True, False, False, False])
    assert pod_topology_spread.score(arrays, requirements, only_zone_a)[0] == 3  # 3 Pods * ln(1 domain + 2)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"containers": [("1", ""), ("500m", "")]}, 1500),
        ({"containers": [("1", "")], "init": [("3", ""), ("2", "")]}, 3000),
        ({"containers": [("1", "")], "init": [("500m", "Always"), ("1", "")]}, 1500),
        ({"containers": [("1", "")], "init": [("1", ""), ("500m", "Always"), ("2", "")]}, 2500),
        ({"containers": [("1", "")], "overhead": "250m"}, 1250),
        ({"containers": [("1", "")], "pod": "4"}, 4000),
    ],
    ids=["sum", "largest-init", "sidecar-adds", "init-beside-sidecar", "overhead", "pod-level"],
)
def test_pod_requests_follow_upstream_rules(spec, expected):
    def containers(listed):
        return [{"resources": {"requests": {"cpu": cpu}}, "restartPolicy": policy} for cpu, policy in listed]

    obj: Object = {"containers": containers(spec["containers"]), "initContainers": containers(spec.get("init", ()))}
    if "overhead" in spec:
        obj["overhead"] = {"cpu": spec["overhead"]}
    if "pod" in spec:
        obj["resources"] = {"requests": {"cpu": spec["pod"]}}
    assert pod_requests(obj) == {"cpu": expected}


def test_defaults_apply_per_container_without_request():
    spec = {"containers": [{"resources": {"requests": {"cpu": "1"}}}, {}]}
    assert nonzero_requests(spec) == (1100, 400 * MI)


def test_different_requirements_have_different_signatures():
    base = pod("a", "1")
    same = pod("b", "1", labels={"pod-name": "b"}, meta={"annotations": {"x": "y"}})
    assert requirements_cache_key(base, False) == requirements_cache_key(same, False)
    assert requirements_cache_key(base, True) != requirements_cache_key(same, True)
    others = [
        pod("a", "2"),
        pod("a", "1", nodeSelector={"x": "y"}),
        pod("a", "1", tolerations=[{"operator": "Exists"}]),
        pod("a", "1", image="other"),
        pod("a", "1", ports=[{"hostPort": 80}]),
        pod("a", "1", overhead={"cpu": "1"}),
        pod("a", "1", affinity=affinity("podAffinity", "db", "zone")),
        pod("a", "1", initContainers=[{"name": "i"}]),
        pod("a", "1", resources={"requests": {"cpu": "3"}}),
    ]
    signatures = {requirements_cache_key(other, False) for other in others}
    assert len(signatures) == len(others) and requirements_cache_key(base, False) not in signatures


def test_the_plan_adds_weighted_scores():
    arrays = arrays_of(node("n1", "4", "10000Mi"))
    obj = pod("new", "1", "2500Mi")
    ranks = NodeRanking(arrays, compile_requirements(obj)).node_scores().tolist()
    least, balanced, image, taints, affinities = 75, 75, 0, 3 * 100, 0
    assert ranks == [least + balanced + image + taints + affinities]


@pytest.mark.parametrize("topology", ["hosts", "zones", "a node without labels"])
def test_a_replica_gets_the_node_that_scoring_all_nodes_would_choose(topology):
    arrays, owners = NodeArrays(), {"ownerReferences": [{"kind": "ReplicaSet", "controller": True}]}
    cache = SchedulerCache(arrays)
    for number in range(6):
        zone = {"topology.kubernetes.io/zone": f"z{number % 2}"} if topology == "zones" else {}
        obj = node(f"n{number}", str(4 + number // 3), labels=zone)
        if topology == "a node without labels" and not number:
            obj["metadata"]["labels"] = {}
        cache.put_node(parse_node_info(obj))
    for number in range(24):
        replica = pod(f"p{number}", "20m", labels={"app": f"a{number % 3}"}, meta=owners)
        ranking = NodeRanking(arrays, compile_requirements(replica))
        row, totals = ranking.choose_best_node(Random(number)), ranking.node_scores()
        assert row == Random(number).choice(np.flatnonzero(totals == totals.max()).tolist())
        cache.assume(f"p{number}", build_placed_pod(replica, arrays.names[row], ranking.requirements))
