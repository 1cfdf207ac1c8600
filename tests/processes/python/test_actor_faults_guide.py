"""Runs the tests of the guide to faults of actors, and advances the time of its cluster during other faults."""

import re
import shutil

import pytest
import yaml

from kubus.api.meta import has_true_condition, parse_time
from kubus.testing.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]

CONFIG, *BLOCKS = examples("chaos.md", "Faults of actors")
SOURCE = "\n".join(BLOCKS)


@pytest.fixture(scope="module")
def started():
    with Cluster(real=False, config=yaml.safe_load(CONFIG)) as cluster:
        yield cluster


@pytest.fixture
def cluster(started):
    started.clean()
    return started


def ready_nodes(cluster) -> list[str]:
    return [node["metadata"]["name"] for node in cluster.objects("nodes") if has_true_condition(node, "Ready")]


@pytest.mark.parametrize("name", re.findall(r"def (test_\w+)", SOURCE))
def test_example(cluster, name):
    exec(SOURCE, scope := {})
    scope[name](cluster)


def test_a_member_can_be_added_after_the_block_that_removed_it(cluster):
    with cluster.keep_down("state@m2"):
        cluster.run("kubus", "member", "remove", "m2")
        shutil.rmtree(cluster.data_dir / "actors" / "state@m2")
    assert cluster.run("kubus", "member", "add", "m2").count("voter") == 2


def test_time_advances_without_the_leading_controller_manager(cluster):
    with cluster.isolate(cluster.leader("controller-manager").node), cluster.keep_down("w2"):
        cluster.advance_time(3600, timeout_s=200)
        assert ready_nodes(cluster) == ["w1"]


def test_skipped_time_does_not_count_against_a_kubelet_that_a_command_has_stopped(cluster):
    cluster.run("kubus", "actor", "stop", "kubelet@w2")
    cluster.advance_time(3600)
    nodes = ready_nodes(cluster)
    cluster.run("kubus", "actor", "start", "kubelet@w2")
    assert nodes == ["w1", "w2"]


def test_a_paused_actor_receives_the_time_when_it_resumes(cluster):
    def renewed_s() -> float:
        return parse_time(cluster.get("leases.coordination.k8s.io", "w2", "kube-node-lease")["spec"]["renewTime"])

    with cluster.pause("w2"):
        end_s = cluster.advance_time(3600).timestamp()
        assert ready_nodes(cluster) == ["w1"]
    eventually(lambda: renewed_s() >= end_s, "the kubelet has the cluster's time")
