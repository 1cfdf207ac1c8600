"""The controllers' ServiceAccounts and the volumes of the config `stock`."""

import pytest

from kubus.actors.apiserver.resources.bootstrap.policy import default_roles_and_bindings
from kubus.actors.controller_manager.control_loop.accounts import ACCOUNT_BY_CONTROLLER, account_of
from kubus.actors.controller_manager.controllers import controller_names
from kubus.api import features
from kubus.api.errors import ApiError
from kubus.api.objects import local_volumes
from kubus.bus import Refused
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.setup import default_config
from tests.support import stock
from tests.support.in_process import StartCluster

CONFIG = stock.for_one_process(default_config(2, 1))
PREFIX = "system:serviceaccount:kube-system:"
POLICIES = "validatingadmissionpolic{}.admissionregistration.k8s.io"
CLAIM = {
    "metadata": {"name": "data"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
}
TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "app"}]}}
WORKLOAD = {"replicas": 2, "selector": {"matchLabels": {"a": "b"}}, "template": TEMPLATE}


@pytest.fixture
def cluster(start_cluster: StartCluster) -> InProcessCluster:
    return start_cluster(nodes=2, controllers=CONFIG.controllers)


def create(cluster: InProcessCluster, resource: str, name: str, spec: dict, namespace: str | None = "default") -> None:
    cluster.run(cluster.api.create(resource, {"metadata": {"name": name}, "spec": spec}, namespace))
    cluster.settle()


def items(cluster: InProcessCluster, resource: str) -> list[dict]:
    cluster.settle()
    return cluster.run(cluster.api.list(resource))["items"]


def test_only_controllers_without_a_role_in_kubernetes_lack_an_account():
    assert set(controller_names()) ^ ACCOUNT_BY_CONTROLLER.keys() == {
        *("addon-status", "cluster-dns", "ingress", "leader-election", "local-volume", "node-pools"),
        *("controller-accounts", "serviceaccount-token"),
    }


@pytest.mark.parametrize("version", features.VERSIONS)
def test_each_account_is_bound_to_a_role(version: str):
    with features.using(features.FeatureSet(version)):
        bound = {subject["name"] for obj in default_roles_and_bindings() for subject in obj.get("subjects", ())}
        assert {account.name for name in ACCOUNT_BY_CONTROLLER if (account := account_of(name, CONFIG))} <= bound


def test_a_policy_can_exempt_controllers(cluster: InProcessCluster):
    uid = cluster.run(cluster.api.get("serviceaccounts", "deployment-controller", "kube-system"))["metadata"]["uid"]
    rule = {"apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["CREATE", "DELETE"]}
    expression = (
        "'system:serviceaccounts:kube-system' in request.userInfo.groups && (request.operation == 'CREATE' ? "
        f"request.userInfo.uid == '{uid}' : request.userInfo.username == '{PREFIX}generic-garbage-collector')"
    )
    constraints = {"resourceRules": [rule | {"resources": ["replicasets"]}]}
    policy = {"matchConstraints": constraints, "validations": [{"expression": expression}]}
    create(cluster, POLICIES.format("ies"), "only", policy, None)
    create(cluster, POLICIES.format("ybindings"), "only", {"policyName": "only", "validationActions": ["Deny"]}, None)
    with pytest.raises(ApiError, match="denied"):
        create(cluster, "replicasets.apps", "own", WORKLOAD)
    create(cluster, "deployments.apps", "web", WORKLOAD)
    assert len(items(cluster, "pods")) == 2
    cluster.run(cluster.api.delete("deployments.apps", "web", "default"))
    assert items(cluster, "replicasets.apps") == []


def test_a_controller_has_only_the_permissions_of_its_role(cluster: InProcessCluster):
    binding = "system:controller:replicaset-controller"
    cluster.run(cluster.api.delete("clusterrolebindings.rbac.authorization.k8s.io", binding))
    create(cluster, "replicasets.apps", "web", WORKLOAD)
    assert items(cluster, "pods") == []
    assert f"{PREFIX}replicaset-controller" in stock.denials_in_process(cluster)[0]


def test_only_the_controller_manager_may_name_an_account(cluster: InProcessCluster):
    with pytest.raises(Refused, match="may not act as a ServiceAccount"):
        cluster.run(cluster.api._as_service_account("job-controller").list("pods"))


def test_a_deleted_account_returns(cluster: InProcessCluster):
    cluster.run(cluster.api.delete("serviceaccounts", "job-controller", "kube-system"))
    assert "job-controller" in [each["metadata"]["name"] for each in items(cluster, "serviceaccounts")]


def test_a_local_volume_binds_at_once_and_gets_its_node_affinity_once(cluster: InProcessCluster):
    create(cluster, "persistentvolumeclaims", "data-db-0", CLAIM["spec"])
    (volume,) = items(cluster, "persistentvolumes")
    assert volume["status"]["phase"] == "Bound" and volume["spec"].keys() & {"hostPath", "local"} == {"local"}
    storage = {"volumeClaimTemplates": [CLAIM], "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}
    create(cluster, "statefulsets.apps", "db", WORKLOAD | storage)
    affinities = [each["spec"]["nodeAffinity"] for each in items(cluster, "persistentvolumes")]
    assert affinities == [local_volumes.affinity_to(local_volumes.SIMULATED_STORE)] * 2
    widened = {"spec": {"nodeAffinity": local_volumes.ANY_NODE}}
    with pytest.raises(ApiError, match="immutable"):
        cluster.run(cluster.api.patch("persistentvolumes", volume["metadata"]["name"], widened))
    cluster.run(cluster.api.delete("statefulsets.apps", "db", "default"))
    assert items(cluster, "persistentvolumes") == []
    assert stock.denials_in_process(cluster) == []
