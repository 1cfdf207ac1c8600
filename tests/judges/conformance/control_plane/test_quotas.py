"""sig-api-machinery: the lifecycle, usage and enforcement of ResourceQuotas."""

import pytest

from tests.judges.conformance.access import Object, Refused
from tests.judges.conformance.control_plane.workloads import CONTROLLERS, controller
from tests.judges.conformance.lives import holds
from tests.judges.conformance.pods import Space, config_map, container, pod, secret
from tests.judges.conformance.servers import service

pytestmark = pytest.mark.sweep


QUOTAS, REPLICA_SETS = "resourcequotas", "apps/v1/replicasets"
EXTENDED = "requests.example.com/dongle"


def quota(name: str, hard: Object, label: str = "quota") -> Object:
    metadata = {"name": name, "labels": {"of": label}}
    return {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata, "spec": {"hard": hard}}


def used(space: Space, name: str = "q") -> Object:
    return space.get(QUOTAS, name).get("status", {}).get("used", {})


def counts(space: Space, **wanted: str) -> None:
    space.settle()
    assert holds(used(space), wanted), f"the quota counts {wanted}"


def test_resource_quota_object_count_quota_resourcequotas(space: Space):
    """ResourceQuota, object count quota, resourcequotas"""
    hard = {"pods": "5", "services": "10", "services.nodeports": "1", "resourcequotas": "1", "secrets": "10"}
    space.create(QUOTAS, quota("q", hard))
    counts(space, resourcequotas="1", pods="0", services="0", secrets="0", **{"services.nodeports": "0"})
    assert space.get(QUOTAS, "q")["status"]["hard"] == hard


def test_resource_quota_object_count_quota_secret(space: Space):
    """ResourceQuota, object count quota, secret"""
    before = len(space.list("secrets"))
    space.create(QUOTAS, quota("q", {"secrets": str(before + 1), "resourcequotas": "1"}))
    counts(space, secrets=str(before), resourcequotas="1")
    space.create("secrets", secret("one", {"k": "v"}))
    counts(space, secrets=str(before + 1))
    with pytest.raises(Refused) as refused:
        space.create("secrets", secret("two", {"k": "v"}))
    assert (refused.value.code, "exceeded quota: q" in str(refused.value)) == (403, True)
    space.delete("secrets", "one")
    counts(space, secrets=str(before))


def test_resource_quota_object_count_quota_replica_set(space: Space):
    """ResourceQuota, object count quota, replicaSet"""
    space.create(QUOTAS, quota("q", {"count/replicasets.apps": "1"}))
    counts(space, **{"count/replicasets.apps": "0"})
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec = {"replicas": 0, "selector": {"matchLabels": {"a": "b"}}, "template": template}
    space.create(
        REPLICA_SETS, {"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": "one"}, "spec": spec}
    )
    counts(space, **{"count/replicasets.apps": "1"})
    space.delete(REPLICA_SETS, "one")
    counts(space, **{"count/replicasets.apps": "0"})


def test_resource_quota_object_count_quota_pod(space: Space):
    """ResourceQuota, object count quota, pod"""
    hard = {
        "pods": "2",
        "requests.cpu": "1",
        "requests.memory": "500Mi",
        "requests.ephemeral-storage": "50Gi",
        EXTENDED: "3",
    }
    nothing = dict.fromkeys(hard, "0")
    space.create(QUOTAS, quota("q", hard))
    space.settle()
    assert used(space) == nothing, "the quota is calculated"

    def pod_requesting(name: str, cpu: str, memory: str, dongles: str) -> Object:
        requests = {"cpu": cpu, "memory": memory, "ephemeral-storage": "30Gi", "example.com/dongle": dongles}
        limits = {"example.com/dongle": dongles}
        made = pod(container(None, resources={"requests": requests, "limits": limits}), name=name)
        made["spec"]["nodeSelector"] = {"nowhere": "yes"}  # no node has the requested resources
        return made

    space.start(pod_requesting("fits", "500m", "252Mi", "2"))
    taken = {"pods": "1", "requests.cpu": "500m", "requests.memory": "252Mi", "requests.ephemeral-storage": "30Gi"}
    space.settle()
    assert used(space) == taken | {EXTENDED: "2"}, "the pod is counted"
    for name, cpu, dongles in (("too-much", "600m", "0"), ("too-many", "100m", "2")):
        with pytest.raises(Refused) as refused:
            space.start(pod_requesting(name, cpu, "100Mi", dongles))
        assert (refused.value.code, "exceeded quota: q" in str(refused.value)) == (403, True)
    more = {"spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": "100m"}}}]}}
    with pytest.raises(Refused) as refused:
        space.patch("pods", "fits", more, kind="application/strategic-merge-patch+json")
    assert refused.value.code == 422
    assert used(space) == taken | {EXTENDED: "2"}
    space.delete("pods", "fits", grace_s=0)
    space.settle()
    assert used(space) == nothing, "what the pod had is given back"


def test_resource_quota_manage_lifecycle_of_a_resource_quota(space: Space, whole: Space):
    """ResourceQuota, manage lifecycle of a ResourceQuota"""
    space.create(QUOTAS, quota("life", {"cpu": "1", "memory": "500Mi"}, "life"))
    assert space.get(QUOTAS, "life")["spec"]["hard"] == {"cpu": "1", "memory": "500Mi"}
    assert [item["metadata"]["name"] for item in whole.list(QUOTAS, "of=life")] == ["life"]
    patch = {"metadata": {"labels": {"p": "q"}}, "spec": {"hard": {"memory": "750Mi"}}}
    assert space.patch(QUOTAS, "life", patch)["spec"]["hard"] == {"cpu": "1", "memory": "750Mi"}
    assert [item["metadata"]["name"] for item in whole.list(QUOTAS, "p=q")] == ["life"]
    space.delete_all(QUOTAS, "p=q")
    assert whole.list(QUOTAS, "of=life") == []


def test_resource_quota_apply_changes_to_a_resource_quota_status(space: Space):
    """ResourceQuota, apply changes to a ResourceQuota status"""
    space.create(QUOTAS, quota("q", {"cpu": "500m", "memory": "500Mi"}))

    def assert_hard(part: str, **hard: str) -> None:
        space.settle()
        assert space.get(QUOTAS, "q").get(part, {}).get("hard") == hard, f"{part} has {hard}"

    assert_hard("status", cpu="500m", memory="500Mi")
    more = {"cpu": "1", "memory": "1Gi"}
    patched = space.modify(QUOTAS, "q", lambda found: found["status"].update(hard=more), "status")
    assert patched["status"]["hard"] == more
    assert_hard("status", cpu="500m", memory="500Mi")  # the controller puts it right again
    space.patch(QUOTAS, "q", {"spec": {"hard": more}})
    assert_hard("spec", cpu="1", memory="1Gi")
    assert_hard("status", cpu="1", memory="1Gi")
    assert space.patch(QUOTAS, "q", {"status": {"hard": {"cpu": "2"}}}, "status")["status"]["hard"]["cpu"] == "2"
    assert_hard("spec", cpu="1", memory="1Gi")
    assert_hard("status", cpu="1", memory="1Gi")
    assert space.get(QUOTAS, "q", "status")["status"]["hard"] == more
    space.create("configmaps", config_map("unbothered"))


def test_quota_is_updated_and_deleted(space: Space):
    """ResourceQuota, update and delete"""
    first, second = {"cpu": "1", "memory": "500Mi"}, {"cpu": "2", "memory": "1Gi"}
    assert space.create(QUOTAS, quota("q", first))["spec"]["hard"] == first
    assert space.modify(QUOTAS, "q", lambda found: found["spec"].update(hard=second))["spec"]["hard"] == second
    assert space.get(QUOTAS, "q")["spec"]["hard"] == second
    space.delete(QUOTAS, "q")
    assert not space.has(QUOTAS, "q")


@pytest.mark.parametrize(
    ("behaviour", "resource", "obj"),
    [
        ("ResourceQuota, object count quota, configmap", "configmaps", config_map("counted")),
        ("ResourceQuota, object count quota, replicationController", CONTROLLERS, controller("counted", 0)),
    ],
)
def test_quota_counts_an_object_while_it_exists(behaviour: str, resource: str, obj: Object, space: Space):
    before = len(space.list(resource))
    space.create(QUOTAS, quota("q", {resource: "10", "resourcequotas": "1"}))
    counts(space, resourcequotas="1", **{resource: str(before)})
    space.create(resource, obj)
    counts(space, **{resource: str(before + 1)})
    space.delete(resource, "counted")
    counts(space, **{resource: str(before)})


def test_quota_counts_services_and_node_ports(space: Space):
    """ResourceQuota, object count quota, service"""
    hard = {"services": "10", "services.nodeports": "1", "services.loadbalancers": "1"}
    nothing = dict.fromkeys(hard, "0")
    space.create(QUOTAS, quota("q", hard))
    counts(space, **nothing)
    space.create("services", service("internal", {"port": 80}))
    space.create("services", service("on-nodes", {"port": 80}, type="NodePort"))
    with pytest.raises(Refused, match=r"exceeded quota: q, requested: services\.nodeports=1"):
        space.create("services", service("balanced", {"port": 80}, type="LoadBalancer"))
    counts(space, **nothing | {"services": "2", "services.nodeports": "1"})
    for name in ("internal", "on-nodes"):
        space.delete("services", name)
    counts(space, **nothing)


SIZED = container(
    None, resources={"requests": {"cpu": "500m", "memory": "200Mi"}, "limits": {"cpu": "1", "memory": "400Mi"}}
)


@pytest.mark.parametrize(
    ("behaviour", "pods_by_scope", "usage"),
    [
        (
            "ResourceQuota, quota scope, BestEffort and NotBestEffort scope",
            {"BestEffort": pod(container(None)), "NotBestEffort": pod(SIZED)},
            {"pods": "1"},
        ),
        (
            "ResourceQuota, quota scope, Terminating and NotTerminating scope",
            {"Terminating": pod(SIZED, activeDeadlineSeconds=3600), "NotTerminating": pod(SIZED)},
            {
                "pods": "1",
                "requests.cpu": "500m",
                "requests.memory": "200Mi",
                "limits.cpu": "1",
                "limits.memory": "400Mi",
            },
        ),
    ],
)
def test_quota_counts_only_pods_in_its_scope(behaviour: str, pods_by_scope: Object, usage: Object, space: Space):
    def usage_by_scope() -> Object:
        space.settle()
        return {scope: used(space, scope.lower()) for scope in pods_by_scope}

    for scope in pods_by_scope:
        scoped = quota(scope.lower(), usage)
        scoped["spec"]["scopes"] = [scope]
        space.create(QUOTAS, scoped)
    unused = {scope: dict.fromkeys(usage, "0") for scope in pods_by_scope}
    assert usage_by_scope() == unused
    for scope, manifest in pods_by_scope.items():
        name = space.start(manifest)
        assert usage_by_scope() == unused | {scope: usage}
        space.delete("pods", name, grace_s=0)
        assert usage_by_scope() == unused
