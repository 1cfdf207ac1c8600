"""Tests for scheduling Pods that use PersistentVolumeClaims."""

from typing import Any

from kubus.actors.scheduler.claims.volumes import StorageCache
from kubus.actors.scheduler.core import BindDecision, NotScheduledDecision
from kubus.api.objects import local_volumes as local
from tests.actors.scheduler.claims.volume_cluster import Cluster, claim, storage_class, unbound
from tests.actors.scheduler.objects import Object, node, pod


def volume(name: str, on: str = "", **spec: Any) -> Object:
    made: Object = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "local"}
    if on:
        match = [{"key": "kubernetes.io/hostname", "operator": "In", "values": [on]}]
        made["nodeAffinity"] = {"required": {"nodeSelectorTerms": [{"matchExpressions": match}]}}
    return {"metadata": {"name": name}, "spec": made | spec, "status": {"phase": "Available"}}


def user(name: str = "p", **more: Any) -> Object:
    return pod(name, volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}], **more)


def test_pod_without_claims_is_unchanged() -> None:
    made = pod("p")
    assert StorageCache().add_volume_constraints(made).pod is made


def test_a_bound_claim_decides_the_node() -> None:
    cluster = Cluster()
    cluster.learn(claims=(claim(volumeName="pv"),), volumes=(volume("pv", on="n2"),))
    cluster.create(user())
    assert cluster.schedule() == "n2"


def test_pod_node_affinity_still_applies() -> None:
    cluster = Cluster()
    cluster.learn(claims=(claim(volumeName="pv"),), volumes=(volume("pv", on="n2"),))
    own = [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n1"]}]}]
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": own}}
    cluster.create(user(affinity={"nodeAffinity": required}))
    assert cluster.schedule().startswith("0/3 nodes are available")


def test_pod_waits_for_unbound_claim() -> None:
    cluster = Cluster()
    cluster.create(user())
    assert cluster.schedule() == '0/3 nodes are available: persistentvolumeclaim "data" not found.'
    cluster.learn(claims=(claim(),))
    assert cluster.schedule(100.0) == "0/3 nodes are available: pod has unbound immediate PersistentVolumeClaims."
    cluster.learn(claims=(claim(volumeName="pv"),), volumes=(volume("pv", on="n3"),))
    assert cluster.schedule(200.0) == "n3"


def test_the_first_consumer_goes_where_a_volume_is() -> None:
    cluster = Cluster()
    taken = volume("taken", on="n1", claimRef={"namespace": "default", "name": "other"})
    cluster.learn(
        claims=(claim(storageClassName="local"),),
        volumes=(taken, volume("free", on="n2"), volume("small", on="n3", capacity={"storage": "1Mi"})),
        of=storage_class("kubernetes.io/no-provisioner"),
    )
    cluster.create(user())
    assert cluster.schedule() == "n2"


def test_pod_without_matching_volume_waits_unless_provisioned() -> None:
    cluster = Cluster()
    cluster.learn(claims=(claim(storageClassName="local"),), of=storage_class("kubernetes.io/no-provisioner"))
    cluster.create(user())
    assert "didn't find available persistent volumes to bind" in cluster.schedule()
    cluster.learn(of=storage_class("kubus.dev/hostpath"))
    assert cluster.schedule(100.0) in ("n1", "n2", "n3")


def test_read_write_once_pod_claim_blocks_others_until_pod_finishes() -> None:
    cluster = Cluster()
    cluster.learn(
        claims=(claim(volumeName="pv", accessModes=["ReadWriteOncePod"]), claim("other", volumeName="pv")),
        volumes=(volume("pv"),),
    )
    first, second = user("first"), user("second")
    cluster.create(first)
    (bound,) = cluster.core.schedule(0.0, 10)
    assert isinstance(bound, BindDecision)
    cluster.create(second)
    conflict = "3 node has pod using PersistentVolumeClaim with the same name and ReadWriteOncePod access mode"
    assert cluster.schedule() == f"0/3 nodes are available: {conflict}."
    placed = {**first, "spec": {**first["spec"], "nodeName": bound.node}}
    cluster.core.pod_changed("default/first", first, placed, 1.0)
    cluster.core.volumes_changed(1.0)
    assert conflict in cluster.schedule(100.0)
    cluster.create(user("higher", priority=5))
    (taken_over,) = cluster.core.schedule(100.0, 10)
    assert isinstance(taken_over, NotScheduledDecision)
    assert (taken_over.nominated, [victim.name for victim in taken_over.victims]) == (bound.node, ["first"])
    cluster.core.pod_changed("default/higher", user("higher", priority=5), None, 150.0)
    ended = {**placed, "status": {"phase": "Succeeded"}}
    cluster.core.pod_changed("default/first", placed, ended, 200.0)
    assert cluster.schedule(300.0) in ("n1", "n2", "n3")


def test_read_write_once_pod_claim_is_freed_by_failed_binding() -> None:
    cluster = Cluster()
    cluster.learn(claims=(claim(volumeName="pv", accessModes=["ReadWriteOncePod"]),), volumes=(volume("pv"),))
    cluster.create(user("first"))
    assert isinstance(cluster.core.schedule(0.0, 10)[0], BindDecision)
    cluster.core.binding_failed("default/first", 1.0)
    cluster.core.pod_changed("default/first", user("first"), None, 1.0)
    cluster.create(user("second"))
    assert cluster.schedule(2.0) in ("n1", "n2", "n3")


def test_shared_claim_blocks_no_pod() -> None:
    cluster = Cluster()
    cluster.learn(claims=(claim(volumeName="pv"),), volumes=(volume("pv", on="n2"),))
    for name in ("first", "second"):
        cluster.create(user(name))
        assert cluster.schedule() == "n2"


def delayed(**more: Any) -> Object:
    return storage_class("csi.example.com") | more


def test_claims_that_wait_for_their_consumer_are_bound_for_its_node_first() -> None:
    cluster = Cluster()
    cluster.learn(claims=(unbound(), claim("bound", volumeName="pv")), volumes=(volume("pv", on="n2"),), of=delayed())
    both = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in ("data", "bound")]
    cluster.create(pod("p", volumes=both))
    (decision,) = cluster.core.schedule(0.0, 1)
    assert isinstance(decision, BindDecision)
    assert (decision.node, decision.claims) == ("n2", ("default/data",))


def test_pods_with_one_claim_go_to_one_node() -> None:
    cluster = Cluster()
    cluster.learn(claims=(unbound(),), of=delayed())
    for number in range(8):
        cluster.create(user(f"p{number}"))
    decisions = cluster.core.schedule(0.0, 8)
    assert len({decision.node for decision in decisions if isinstance(decision, BindDecision)}) == 1
    for decision in decisions:
        cluster.core.binding_failed(decision.key, 0.0)
    cluster.learn(claims=(unbound(**{"volume.kubernetes.io/selected-node": "n3"}),))
    assert {decision.node for decision in cluster.core.schedule(20.0, 8)} == {"n3"}


def test_allowed_topologies_restrict_nodes() -> None:
    cluster = Cluster()
    zones = [{"matchLabelExpressions": [{"key": "kubernetes.io/hostname", "values": ["n3"]}]}]
    cluster.learn(claims=(unbound(),), of=delayed(allowedTopologies=zones))
    cluster.create(user())
    assert cluster.schedule() == "n3"


def local_volume(annotations: dict[str, str], **spec: Any) -> Object:
    made = volume("pv", hostPath={"path": "/data/volumes/pv"}, **spec)
    made["metadata"]["annotations"] = {local.PROVISIONED_BY: local.PROVISIONER, **annotations}
    return made


def with_local_volume(annotations: dict[str, str], **spec: Any) -> Cluster:
    cluster = Cluster()
    cluster.learn(claims=(claim(volumeName="pv"),), volumes=(local_volume(annotations, **spec),))
    cluster.create(user())
    return cluster


def test_pods_that_share_an_unused_local_volume_go_to_one_node_and_wait_for_it() -> None:
    cluster = with_local_volume({local.UNUSED: "true"})
    cluster.create(user("q"))
    first, second = cluster.core.schedule(0.0, 10)
    assert isinstance(first, BindDecision) and isinstance(second, BindDecision)
    assert (first.node, first.claims) == (second.node, ("default/data",))


def test_an_unmigrated_volume_keeps_its_pods_where_it_was_used() -> None:
    assert with_local_volume({local.NODES: "n2"}).schedule() == "n2"
    assert "is not known; see the events of PersistentVolumeClaim default/data" in with_local_volume({}).schedule()


def test_a_pod_whose_volume_store_is_gone_learns_what_to_do_and_runs_when_it_is_back() -> None:
    cluster = with_local_volume({local.STORE: "s1", local.NODES: "n3"}, nodeAffinity=local.affinity_to("s1"))
    message = cluster.schedule()
    assert "last seen on node n3" in message and "annotate pvc -n default data" in message
    back = node("n3")
    back["metadata"]["labels"] |= {local.STORE_LABEL + "s1": "true"}
    cluster.core.node_changed(node("n3"), back, 20.0)
    assert cluster.schedule(20.0) == "n3"


UNREACHABLE = {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}
WAITS = (
    '0/3 nodes are available: persistentvolumeclaim "data" may still be in use by pod default/old on the lost node n1.'
)


def with_a_lost_user(source: Object, **claimed: Any) -> tuple[Cluster, Object]:
    """Return a cluster in which a new Pod needs the claim of a Pod on the unreachable node n1, and that Node."""
    cluster, lost = Cluster(), node("n1")
    lost["spec"]["taints"] = [UNREACHABLE]
    cluster.learn(claims=(claim(volumeName="pv", **claimed),), volumes=(volume("pv", **source),))
    cluster.create(user("old", on="n1"))
    cluster.core.node_changed(node("n1"), lost, 0.0)
    cluster.create(user("new"))
    return cluster, lost


def test_a_pod_waits_until_the_user_of_its_volume_on_a_lost_node_is_gone() -> None:
    cluster, _ = with_a_lost_user({"hostPath": {"path": "/data"}})
    assert cluster.schedule() == WAITS
    cluster.core.pod_changed("default/old", user("old", on="n1"), None, 60.0)
    assert cluster.schedule(60.0) in ("n2", "n3")


def test_an_evicted_pod_holds_its_volume_after_its_node_has_returned() -> None:
    cluster, lost = with_a_lost_user({"hostPath": {"path": "/data"}})
    reason = {"type": "DisruptionTarget", "status": "True", "reason": "DeletionByTaintManager"}
    cluster.core.pod_changed("default/old", None, user("old", on="n1", status={"conditions": [reason]}), 0.0)
    cluster.core.node_changed(lost, node("n1"), 0.0)
    assert cluster.schedule() == WAITS


def test_shared_and_csi_volumes_do_not_wait_for_a_lost_node() -> None:
    shared, _ = with_a_lost_user({"hostPath": {"path": "/data"}}, accessModes=["ReadWriteMany"])
    attached, _ = with_a_lost_user({"csi": {"driver": "disks.example", "volumeHandle": "1"}})
    assert {shared.schedule(), attached.schedule()} <= {"n2", "n3"}
