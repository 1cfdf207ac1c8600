"""Tests for KubeSchedulerConfiguration. tests/judges/differential/long_profiles.py compares it with kube-scheduler."""

import json
from pathlib import Path
from random import Random

import pytest

from kubus.actors.scheduler.core import BindDecision
from kubus.api.scheduler_profiles import DEFAULT_PROFILE, InvalidProfilesError, parse_profiles
from kubus.cluster.up.plan import load_cluster
from kubus.runtime.config import ConfigError
from tests.actors.scheduler.core_cluster import Cluster
from tests.actors.scheduler.objects import Object, affinity, configuration, disabling, node, pod
from tests.actors.scheduler.random_policies import GPU, random_node, random_pod, random_profile


def arguments(plugin: str, **args: object) -> Object:
    return {"pluginConfig": [{"name": plugin, "args": args}]}


def strategy(kind: str, **weights: int) -> Object:
    resources = [{"name": name.replace("gpu", GPU), "weight": weight} for name, weight in weights.items()]
    args = {"scoringStrategy": {"type": kind, "resources": resources}}
    return {"pluginConfig": [{"name": "NodeResourcesFit", "args": args}]}


def test_an_extension_point_overrides_multi_point_which_overrides_the_defaults():
    plugins = {
        "multiPoint": {
            "disabled": [{"name": "ImageLocality"}],
            "enabled": [{"name": "TaintToleration"}, {"name": "NodeAffinity", "weight": 7}],
        },
        "score": {"disabled": [{"name": "InterPodAffinity"}], "enabled": [{"name": "NodeAffinity", "weight": 9}]},
    }
    (profile,) = parse_profiles(configuration({"plugins": plugins})).values()
    expected = {**DEFAULT_PROFILE.weights, "TaintToleration": 1, "NodeAffinity": 9}
    del expected["ImageLocality"], expected["InterPodAffinity"]
    assert (profile.name, profile.weights, profile.filters) == ("default-scheduler", expected, DEFAULT_PROFILE.filters)


@pytest.mark.parametrize(
    ("profiles", "message"),
    [
        ([{"schedulerName": "a"}, {}], "profiles.1.schedulerName: expected a name"),
        ([{"schedulerName": "a"}] * 2, "profiles.1.schedulerName: expected a name"),
        ([{"percentageOfNodesToScore": 101}], "expected an integer from 0 to 100"),
        ([disabling(score="ImageLocal")], "did you mean ImageLocality?"),
        ([disabling(multiPoint="*")], "cannot disable PrioritySort at queueSort; enable it; "),
        ([disabling(preScore="TaintToleration")], "also disable it at score"),
        ([disabling(filter="NodeAffinity")], "also disable it at preFilter"),
        ([{"plugins": {"score": {"enabled": [{"name": "NodePorts"}]}}}], "NodePorts is not a score plugin"),
        ([{"plugins": {"score": {"enabled": [{"name": "NodeAffinity", "weight": -1}]}}}], "expected an integer"),
        ([arguments("PodTopologySpread", defaultingType="List")], 'a value other than "System"'),
        ([arguments("NodeResourcesFit", ignoredResources=[GPU])], "ignoredResources: Kubus does not support"),
        ([arguments("VolumeBinding", bindTimeoutSeconds="1m")], "expected an integer"),
        ([arguments("VolumeBinding", bindTimeoutSecond=1)], "did you mean bindTimeoutSeconds?"),
        ([strategy("RequestedToCapacityRatio")], "got 'RequestedToCapacityRatio'"),
        ([strategy("MostAllocated", cpus=1)], "got 'cpus'"),
    ],
)
def test_unsupported_setting_is_named(profiles: list[Object], message: str):
    with pytest.raises(InvalidProfilesError) as raised:
        parse_profiles(configuration(*profiles))
    assert message in str(raised.value)


def test_value_of_a_wrong_type_is_reported_anywhere():
    def damaged(value):
        yield from (1.5, [[]], {"x": {}})
        for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
            for item in damaged(value[key]):
                copy = value.copy()
                copy[key] = item
                yield copy

    for document in damaged(configuration(random_profile(Random(1), "a"))):
        with pytest.raises(InvalidProfilesError):
            parse_profiles(document)


def test_loading_a_config_inlines_the_file_or_reports_all_problems_with_their_lines(tmp_path: Path):
    config, file = tmp_path / "cluster.yaml", tmp_path / "scheduler.yaml"
    config.write_text("nodes: {m1: {roles: [state, apiserver]}}\nscheduler: {config_file: scheduler.yaml}")
    with pytest.raises(ConfigError, match=r"cluster\.yaml:2: scheduler\.config_file: .*No such file"):
        load_cluster(config)
    file.write_text(json.dumps(configuration({})))
    section = load_cluster(config).value.scheduler
    assert (section.config, section.config_file) == (configuration({}), "")
    config.write_text(config.read_text().replace("{config_file", "{plugins: {Pack: pack.py}, config_file"))
    file.write_text("kind: KubeSchedulerConfiguration\nextenders: [{}]\nprofiles:\n- plugin: {}\n")
    with pytest.raises(ConfigError) as raised:
        load_cluster(config)
    assert [line.split(": ")[:2] for line in str(raised.value).replace(f"{tmp_path}/", "").splitlines()] == [
        ["cluster.yaml:2", "scheduler.plugins.Pack"],
        ["scheduler.yaml:2", "extenders"],
        ["scheduler.yaml:1", "apiVersion"],
        ["scheduler.yaml:4", "profiles[0].plugin"],
    ]


def test_defaults_are_accepted_and_tuning_is_dropped_with_a_warning(tmp_path: Path, caplog):
    def document(**args: int) -> Object:
        profile = arguments("DefaultPreemption", minCandidateNodesAbsolute=100, **args) | disabling(filter="EBSLimits")
        return configuration(profile | {"percentageOfNodesToScore": 0}) | {"parallelism": 16, "extenders": []}

    tuning = {"leaderElection": {"leaderElect": False}, "podMaxBackoffSeconds": 60, "percentageOfNodesToScore": 5}
    section = {"config": document(minCandidateNodesPercentage=50) | tuning}
    (tmp_path / "c").write_text(json.dumps({"nodes": {"m1": {"roles": ["state", "apiserver"]}}, "scheduler": section}))
    assert load_cluster(tmp_path / "c").value.scheduler.config == document()
    names = [message.partition(": has no effect, because ")[0].rpartition(".")[2] for message in caplog.messages]
    assert names == [*tuning, "minCandidateNodesPercentage"]


def test_pods_that_differ_only_in_their_scheduler_follow_their_own_profiles():
    profiles = [{"schedulerName": "spread"}, {"schedulerName": "pack"} | strategy("MostAllocated")]
    cluster = Cluster(node("busy"), node("idle"), profiles=profiles)
    cluster.pod(pod("old", "2", "4Gi", on="busy"))
    for name in ("spread", "pack", "default-scheduler"):
        cluster.pod(pod(name, "1", "2Gi", schedulerName=name))
    assert cluster.schedule() == {"spread": "idle", "pack": "busy"}


def test_resource_weights_decide_and_an_unrequested_extended_resource_does_not_count():
    nodes = node("cpus", resources={GPU: "4"}), node("gpus", resources={GPU: "4"})
    cluster = Cluster(*nodes, profiles=[strategy("MostAllocated", cpu=1, gpu=5)])
    cluster.pod(pod("a", "3", "6Gi", on="cpus"))
    cluster.pod(pod("b", "100m", "200Mi", on="gpus", requests={GPU: "2"}))
    cluster.pod(pod("plain"))
    cluster.pod(pod("training", requests={GPU: "1"}))
    assert cluster.schedule() == {"plain": "cpus", "training": "gpus"}


def test_preemption_can_be_disabled():
    cluster = Cluster(node("n1"), profiles=[disabling(postFilter="*")])
    cluster.pod(pod("low", "4", on="n1"))
    cluster.pod(pod("high", "4", priority=9))
    (decision,) = cluster.core.schedule(0, 1)
    assert (decision.victims, decision.message) == ((), "0/1 nodes are available: 1 Insufficient cpu.")


def test_disabled_filters_cause_no_victims():
    profile = disabling(filter="NodePorts InterPodAffinity TaintToleration")
    cluster = Cluster(node("n1", taints=[("a", "", "NoSchedule")]), profiles=[profile])
    ports, apart = [{"hostPort": 80}], affinity("podAntiAffinity", "db", "kubernetes.io/hostname")
    cluster.pod(pod("conflicting", on="n1", ports=ports, labels={"app": "db"}))
    cluster.pod(pod("large", "4", on="n1"))
    cluster.pod(pod("high", "1", priority=9, ports=ports, affinity=apart))
    (decision,) = cluster.core.schedule(0, 1)
    assert [victim.name for victim in decision.victims] == ["large"]


def test_explanation_has_the_rejections_and_the_weighted_scores():
    nodes = [node("big", "8", "16Gi"), node("small"), node("tiny", "1"), node("cordoned", unschedulable=True)]
    cluster = Cluster(*nodes, profiles=[disabling(score="NodeResourcesBalancedAllocation")])
    for name in ("traced", "other"):
        cluster.pod(pod(name, "2", "4Gi"))
    (traced,), (other,) = cluster.core.schedule(0, 1, explains=True), cluster.core.schedule(0, 1)
    assert other.explanation == ""
    assert traced.explanation.splitlines() == [
        "big has the highest score; 2/4 nodes fit; rejected by NodeUnschedulable 1, NodeResourcesFit 1",
        "big: 375 = NodeResourcesFit 75 + TaintToleration 300",
        "small: 350 = NodeResourcesFit 50 + TaintToleration 300",
    ]


@pytest.mark.parametrize("seed", range(10))
def test_cached_ranking_chooses_the_best_node_of_the_explanation_which_changes_nothing(seed: int):
    rng = Random(seed)
    profiles, nodes = [random_profile(rng, name) for name in "ab"], [random_node(rng, number) for number in range(8)]
    plain, explained = (Cluster(*nodes, profiles=profiles) for _ in range(2))
    for number in range(30):
        made = random_pod(Random(rng.randrange(6) + 6 * seed), f"p{number}", rng.choice("ab"))
        plain.pod(made)
        explained.pod(made)
    decisions = explained.core.schedule(0, 100, explains=True)
    bound = {each.key: each for each in decisions if isinstance(each, BindDecision)}
    expected = {each.key: each.node for each in plain.core.schedule(0, 100) if isinstance(each, BindDecision)}
    assert bound and {key: each.node for key, each in bound.items()} == expected
    assert all(
        each.explanation.split(" ", 1)[1].startswith(("has the highest", "won a tie")) for each in bound.values()
    )
