"""Changes in the controller manager."""

import asyncio
import signal

import pytest

from kubus.actors.controller_manager.autoscaling.behavior import tolerance_of
from kubus.actors.controller_manager.autoscaling.metrics import MetricsReader, MetricsUnavailableError, PodMetricSample
from kubus.actors.controller_manager.autoscaling.proposals import TargetState, propose_replicas, resource_request_milli
from kubus.actors.controller_manager.endpoints import slices
from kubus.actors.controller_manager.nodes import pod_gc
from kubus.actors.controller_manager.objects.scales import RestMapper
from kubus.actors.controller_manager.resource_claims.pods import reconcile_pod
from kubus.actors.controller_manager.workloads.history import prune_revisions
from kubus.actors.controller_manager.workloads.job.controller import JobController
from kubus.actors.controller_manager.workloads.replicaset.controller import ReplicaSetController
from kubus.api.errors import not_found
from kubus.api.meta import get_condition
from tests.actors.controller_manager.objects import (
    NOW,
    job,
    metadata,
    pod,
    reference,
    replica_set,
    service,
    stateful_set,
)
from tests.actors.controller_manager.simulation import Simulation
from tests.simulated.upstream_changes.probes import changes_in
from tests.support.in_process import StartCluster


class WithoutMetrics:
    async def call(self, verb: str, path: str, query: str = "") -> object:
        raise not_found("paths", path)


@changes_in(
    "1.37", before="unable to get metric m: Namespace on a b/", after="unable to get metric m on Namespace a/b: "
)
def test_error_of_an_object_metric_names_the_object():
    api, source = WithoutMetrics(), {"metric": {"name": "m"}, "describedObject": {"kind": "Namespace", "name": "b"}}
    with pytest.raises(MetricsUnavailableError) as error:
        asyncio.run(MetricsReader(api, RestMapper(api)).read({"type": "Object", "object": source}, "a", ""))
    return str(error.value).partition("unable to fetch metrics")[0]


@changes_in("1.34", before="3072", after="3Ki")
def test_autoscaler_shows_memory_with_a_binary_suffix():
    metric = {"type": "Resource", "resource": {"name": "memory", "target": {"averageValue": "1Mi"}}}
    target = TargetState(pods=[pod("a")], replicas=1, running=1, tolerance=tolerance_of({"spec": {}}), now=NOW)
    proposal = propose_replicas(metric, {"a": PodMetricSample(3072_000)}, target)
    return proposal.status["resource"]["current"]["averageValue"]


def test_autoscaler_uses_pod_level_requests():
    containers = [{"name": "a", "resources": {"requests": {"cpu": "1"}}}, {"name": "b"}]
    obj = pod("a", spec={"containers": containers, "resources": {"requests": {"cpu": "3"}}})
    assert [resource_request_milli(obj, "cpu", container) for container in ("", "a")] == [3000, 1000]


def test_endpoint_has_a_canonical_address():
    selecting = service(spec={"ipFamilies": ["IPv6"]})
    (create,) = slices.reconcile(selecting, [pod("a", ip="2001:DB8:0::1")], [], {}.get, NOW)
    assert create.obj["endpoints"][0]["addresses"] == ["2001:db8::1"]


@pytest.mark.parametrize("stored_ports", [None, []])
def test_slice_of_a_headless_service_without_ports_is_not_rewritten(stored_ports):
    headless, pods = service(ports=[], spec={"clusterIP": "None"}), [pod("a")]
    (create,) = slices.reconcile(headless, pods, [], {}.get, NOW)
    stored = create.obj | {"metadata": create.obj["metadata"] | metadata("web-1") | create.obj["metadata"]}
    assert slices.reconcile(headless, pods, [stored | {"ports": stored_ports}], {}.get, NOW) == []


def test_negative_history_limit_keeps_all_revisions():
    revisions = [{"metadata": metadata(name), "revision": i} for i, name in enumerate("ab")]
    assert prune_revisions(stateful_set(revisionHistoryLimit=0), revisions, ())
    assert not prune_revisions(stateful_set(revisionHistoryLimit=-1), revisions, ())


def test_condition_from_a_controller_has_the_generation_of_its_pod():
    orphan = pod("a")
    orphan["metadata"]["generation"] = 3
    _, fail, _ = pod_gc.reconcile(orphan, None, pod_gc.MISSING_NODE_GRACE_S, NOW)
    assert get_condition(fail.patch["status"]["conditions"], "DisruptionTarget")["observedGeneration"] == 3


def test_new_claim_is_recorded_beside_the_earlier_ones():
    owner = pod("a", spec={"resourceClaims": [{"name": name, "resourceClaimTemplateName": "t"} for name in "xy"]})
    owner["status"]["resourceClaimStatuses"] = [{"name": "x", "resourceClaimName": "a-x"}]
    claims = {
        f"a-{name}": {
            "metadata": metadata(f"a-{name}")
            | {"annotations": {"resource.kubernetes.io/pod-claim-name": name}, "ownerReferences": [reference(owner)]}
        }
        for name in "xy"
    }
    (write,) = reconcile_pod(owner, claims, {})
    assert [entry["resourceClaimName"] for entry in write.patch["status"]["resourceClaimStatuses"]] == ["a-x", "a-y"]


def test_unreachable_node_is_tainted_when_it_is_marked(start_cluster: StartCluster):
    cluster = start_cluster(nodes=2)
    began = len(cluster.feed.changes)
    machine = cluster.machines["w1"]
    for process in (machine.processes["kubelet@w1"], machine.supervisor.process):
        process.send_signal(signal.SIGSTOP)
    cluster.advance(cluster.config.controllers.node_monitor_grace_period_s + 10)
    nodes = [change for change in cluster.feed.changes[began:] if change.key.endswith("/nodes/w1")]
    marked = next(one for one in nodes if get_condition(one.new["status"]["conditions"], "Ready")["status"] != "True")
    tainted = next(one for one in nodes if "NoExecute" in str(one.new["spec"].get("taints")))
    assert tainted.time_s - marked.time_s < 1


@pytest.mark.parametrize(
    ("controller", "resource", "owner"),
    [(ReplicaSetController, "replicasets.apps", replica_set("web", 1)), (JobController, "jobs.batch", job(1, 1))],
)
def test_pod_of_an_owner_with_another_uid_does_not_count(controller, resource, owner):
    simulation = Simulation(0, [controller])
    stored = simulation.world.put(resource, owner)
    stranger = pod("stranger")
    stranger["metadata"]["labels"] = stored["spec"]["template"]["metadata"]["labels"]
    stranger["metadata"]["ownerReferences"] = [reference(stored) | {"uid": "former"}]
    simulation.world.put("pods", stranger)
    simulation.run()
    assert len(simulation.world.all("pods")) == 2
