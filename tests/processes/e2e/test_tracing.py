"""`kubus trace` on a simulated cluster, with the examples of its guide."""

import json
import shlex

import pytest

import kubus
from kubus.tracing.reader import follow_spans, is_tracing
from tests.support.cluster import Cluster
from tests.support.pages import examples

pytestmark = pytest.mark.processes


def run_example(cluster: Cluster, text: str) -> list[str]:
    commands = map(shlex.split, text.splitlines())
    return [cluster.kubus(*rest).stdout if name == "kubus" else cluster.kubectl(*rest) for name, *rest in commands]


def test_the_guide(shared_cluster: Cluster):
    cluster = shared_cluster
    first, listing, stop = examples("debugging.md", "Tracing")
    refused = cluster.kubus("trace", "deployment/web", status=1)
    assert "tracing is off" in refused.stderr and "kubus trace --on" in refused.stderr
    assert cluster.kubus("trace", "service/kubernetes").stdout.startswith("Service default/kubernetes is working")
    try:
        tree = run_example(cluster, first)[-1]
        assert "create deployments.apps/web (user: kubernetes-admin, client: kubectl)" in tree
        assert "scheduler@m1" in tree and "Incomplete" not in tree
        assert "create deployments.apps/web" in run_example(cluster, listing)[0]
        document = json.loads(cluster.kubus("trace", tree.partition("Change ")[2].split()[0], "-o", "json").stdout)
        with kubus.connect(cluster.data_dir) as running:
            assert is_tracing(running)
            assert document["spans"][0]["id"] in {span.id for span in next(follow_spans(running)).spans}
        for words in (["web"], ["--on", "deployment/web"], ["-n", "shop"]):
            cluster.kubus("trace", *words, status=2)
    finally:
        assert run_example(cluster, stop) == ["Tracing is off.\n"]
        cluster.kubectl("delete", "deployment/web", "--cascade=foreground", "--ignore-not-found")
