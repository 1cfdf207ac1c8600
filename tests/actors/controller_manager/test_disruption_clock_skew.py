"""An eviction consumes its disruption even if the API server's clock is behind the one that created the Pod."""

from kubus.actors.controller_manager.disruption.reconcile import BUDGETS, reconcile
from kubus.actors.controller_manager.disruption.scale import ExpectedScale
from kubus.api.meta import parse_time
from kubus.simulation.cluster import InProcessCluster


def test_an_evicted_pod_is_not_mistaken_for_its_successor():
    with InProcessCluster(nodes=1) as cluster:
        api, named = cluster.api, {"metadata": {"name": "web", "namespace": "default"}}
        cluster.run(api.create("pods", named | {"spec": {"containers": [{"name": "web", "image": "web"}]}}))
        cluster.run(api.create(BUDGETS, named | {"spec": {"selector": {}, "minAvailable": 0}}))
        cluster.settle()
        stale_pod = cluster.run(api.get("pods", "web", "default"))
        cluster.stop_actor("controller-manager@m1")
        cluster.skew_clock("m1", -30)
        eviction = named | {"apiVersion": "policy/v1", "kind": "Eviction"}
        cluster.run(api.create("pods", eviction, subresource="eviction", name="web"))
        budget = cluster.run(api.get(BUDGETS, "web", "default"))
    now = parse_time(stale_pod["metadata"]["creationTimestamp"]) + 5
    update, *_ = reconcile(budget, [stale_pod], ExpectedScale(), now)
    assert update.obj["status"]["disruptionsAllowed"] == 0
