"""Clusters of different Kubernetes versions, beta APIs, and changes of the version in place."""

import msgspec
import orjson
import pytest
import yaml

from kubus.actors.apiserver.resources.losses import find_losses
from kubus.actors.apiserver.resources.registry import build_registry
from kubus.api import features
from kubus.api.features.tables import optional_apis
from kubus.api.network_config import NetworkConfig
from kubus.simulation.cluster import InProcessCluster
from tests.actors.apiserver.admission.plugins.policy_objects import binding, policy
from tests.judges.conformance.access import Refused
from tests.support import pages
from tests.support.in_process import spaces_of

DEPLOYMENTS = "apps/v1/deployments"
DEPLOYMENT = yaml.safe_load("""
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web}]}
""")
CONTAINERS = [{"name": "web", "image": "web"}]
BETA1, BETA2, STABLE = (f"resource.k8s.io/{version}" for version in ("v1beta1", "v1beta2", "v1"))


def restart_with(cluster: InProcessCluster, **settings: object) -> None:
    for machine in cluster.machines.values():
        machine.power_off()
        for spec in machine.specs:
            spec.launch.settings["cluster"].update(settings)
    cluster.power_on()
    cluster.advance(30)  # the Leases of the former leaders expire
    cluster.settle()


def losses_in(cluster: InProcessCluster, version: str) -> list[str]:
    latest = {change.key.encode(): change.new for change in cluster.feed.changes}
    config = msgspec.structs.replace(cluster.config, kubernetes_version=version, feature_gates={}, runtime_config={})
    return find_losses({key: orjson.dumps(obj) for key, obj in latest.items() if obj}, config)


def test_two_versions_run_side_by_side(start_cluster):
    observed = []
    for cluster in [start_cluster(nodes=1, kubernetes_version=version) for version in ("1.32", "1.35")]:
        default, root = spaces_of(cluster)
        default.create(DEPLOYMENTS, DEPLOYMENT)
        cluster.settle()
        status, (pod,) = default.get(DEPLOYMENTS, "web")["status"], default.list("pods")
        assert status["availableReplicas"] == 1
        has_feature = {
            "terminatingReplicas" in status,
            "generation" in pod["metadata"],
            "observedGeneration" in pod["status"],
            "hostUsers"
            in default.create(
                "pods", {"metadata": {"name": "a"}, "spec": {"containers": CONTAINERS, "hostUsers": True}}
            )["spec"],
            b"pods/resize" in root.api.request("GET", "/api/v1"),
            b"resource.k8s.io" in root.api.request("GET", "/apis"),
            b"resourceclaims" in root.api.request("GET", "/apis/rbac.authorization.k8s.io/v1/clusterroles/edit"),
        }
        kubelet = root.get("nodes", "w1")["status"]["nodeInfo"]["kubeletVersion"]
        observed.append((root.api.json("GET", "/version")["gitVersion"], kubelet, has_feature))
    assert observed == [("v1.32.0", "v1.32.0+kubus", {False}), ("v1.35.0", "v1.35.0+kubus", {True})]


def test_beta_claim_is_allocated_and_survives_an_upgrade(start_cluster):
    (config,) = pages.examples("clusters.md", "Feature gates and beta APIs")
    cluster = start_cluster(config)
    default, root = spaces_of(cluster)
    pool, device = {"name": "w1", "resourceSliceCount": 1}, {"name": "gpu", "basic": {"attributes": {"a": {"int": 1}}}}
    root.create(
        f"{BETA1}/resourceslices",
        {
            "metadata": {"name": "a"},
            "spec": {"driver": "a.example", "nodeName": "w1", "pool": pool, "devices": [device]},
        },
    )
    selector = {"cel": {"expression": "device.attributes['a.example'].a == 1"}}
    root.create(f"{BETA2}/deviceclasses", {"metadata": {"name": "gpu"}, "spec": {"selectors": [selector]}})
    devices = {"requests": [{"name": "gpu", "deviceClassName": "gpu"}]}
    default.create(
        f"{BETA1}/resourceclaimtemplates", {"metadata": {"name": "a"}, "spec": {"spec": {"devices": devices}}}
    )
    claims = [{"name": "gpu", "resourceClaimTemplateName": "a"}]
    default.create("pods", {"metadata": {"name": "a"}, "spec": {"containers": CONTAINERS, "resourceClaims": claims}})
    cluster.settle()
    (claim,) = default.list(f"{BETA2}/resourceclaims")
    assert claim["spec"]["devices"]["requests"][0]["exactly"]["deviceClassName"] == "gpu"
    assert claim["status"]["allocation"]["devices"]["results"][0]["device"] == "gpu"
    assert root.get(f"{BETA1}/resourceslices", "a")["spec"]["devices"] == [device]
    with pytest.raises(Refused, match="404"):
        default.list(f"{STABLE}/resourceclaims")
    assert {"DeviceClass gpu", "Pod default/a: spec.resourceClaims"} < set(losses_in(cluster, "1.32"))

    restart_with(cluster, kubernetes_version="1.35", feature_gates={}, runtime_config={})
    (upgraded,) = spaces_of(cluster)[0].list(f"{STABLE}/resourceclaims")
    assert (upgraded["spec"], upgraded["status"]) == (claim["spec"], claim["status"])


@pytest.mark.parametrize(
    ("version", "group", "kinds"),
    [
        ("1.32", "authentication.k8s.io", {"SelfSubjectReview"}),
        ("1.33", "admissionregistration.k8s.io", {"ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"}),
        ("1.33", "certificates.k8s.io", {"ClusterTrustBundle"}),
        ("1.34", "admissionregistration.k8s.io", {"MutatingAdmissionPolicy", "MutatingAdmissionPolicyBinding"}),
        ("1.35", "certificates.k8s.io", {"ClusterTrustBundle", "PodCertificateRequest"}),
        ("1.35", "storagemigration.k8s.io", {"StorageVersionMigration"}),
    ],
)
def test_beta_apis_of_a_version_are_served(version, group, kinds):
    gates = {api.gate: True for api in optional_apis(version) if api.needs_gate and api.group_version.startswith(group)}
    with features.using(features.FeatureSet.of(version, gates, {f"{group}/v1beta1": True})):
        assert {
            row.kind for row in build_registry(NetworkConfig()).resources_in_group_version(group, "v1beta1")
        } == kinds


def test_beta_policy_is_enforced_and_beta_review_is_answered(start_cluster):
    admission, authentication = "admissionregistration.k8s.io/v1beta1", "authentication.k8s.io/v1beta1"
    cluster = start_cluster(nodes=1, kubernetes_version="1.32", runtime_config={admission: True, authentication: True})
    default, root = spaces_of(cluster)
    beta = {"apiVersion": admission}
    root.create(f"{admission}/validatingadmissionpolicies", policy("p", validations=[{"expression": "false"}]) | beta)
    root.create(f"{admission}/validatingadmissionpolicybindings", binding(to="p") | beta)
    cluster.settle()
    with pytest.raises(Refused, match="ValidatingAdmissionPolicy 'p' with binding 'b' denied"):
        default.create("configmaps", {"metadata": {"name": "a"}})
    assert root.get(f"{admission}/validatingadmissionpolicies", "p")["status"]["observedGeneration"] == 1
    review = root.create(f"{authentication}/selfsubjectreviews", {})
    assert (review["apiVersion"], review["status"]["userInfo"]["username"]) == (authentication, "kubernetes-admin")


def test_beta_apis_store_objects_without_their_gates(start_cluster):
    admission, coordination = "admissionregistration.k8s.io/v1beta1", "coordination.k8s.io/v1beta1"
    cluster = start_cluster(nodes=1, kubernetes_version="1.34", runtime_config={admission: True, coordination: True})
    default, root = spaces_of(cluster)
    failing = [{"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'remove', path: '/absent'}]"}}]
    mutating, beta = (
        policy("p", kind="Mutating", mutations=failing, reinvocationPolicy="Never"),
        {"apiVersion": admission},
    )
    root.create(f"{admission}/mutatingadmissionpolicies", mutating | beta)
    root.create(f"{admission}/mutatingadmissionpolicybindings", binding(kind="Mutating", to="p") | beta)
    cluster.settle()
    default.create("configmaps", {"metadata": {"name": "a"}})

    candidates = f"{coordination}/leasecandidates"
    spec = {"leaseName": "a", "binaryVersion": "1.34.0", "emulationVersion": "1.33.0", "strategy": "a.example/a"}
    default.create(candidates, {"metadata": {"name": "A_b"}, "spec": spec})
    assert [candidate["spec"] for candidate in default.list(candidates)] == [spec]
    for name, value in {"leaseName": "b", "binaryVersion": "1.32.0", "emulationVersion": "1", "strategy": "a"}.items():
        with pytest.raises(Refused, match=f"spec.{name}"):
            default.patch(candidates, "A_b", {"spec": {name: value}})


def test_downgrade_keeps_workloads_and_names_what_it_would_lose(start_cluster):
    cluster = start_cluster(nodes=1, kubernetes_version="1.37")
    default, _ = spaces_of(cluster)
    default.create(DEPLOYMENTS, DEPLOYMENT)
    default.create("apps/v1/statefulsets", DEPLOYMENT)
    default.create("pods", {"metadata": {"name": "new"}, "spec": {"containers": CONTAINERS, "hostnameOverride": "a"}})
    cluster.settle()
    assert losses_in(cluster, "1.35") == []
    assert losses_in(cluster, "1.34") == losses_in(cluster, "1.32") == ["Pod default/new: spec.hostnameOverride"]
    default.delete("pods", "new", grace_s=0)
    uids = [pod["metadata"]["uid"] for pod in default.list("pods")]

    restart_with(cluster, kubernetes_version="1.32")
    default, _ = spaces_of(cluster)
    assert [pod["metadata"]["uid"] for pod in default.list("pods")] == uids
    for resource in (DEPLOYMENTS, "apps/v1/statefulsets", "pods"):
        for obj in default.list(resource):  # stale fields of the newer version would fail strict validation
            default.api.json("PUT", default.path(resource, obj["metadata"]["name"]), obj, fieldValidation="Strict")
    default.patch(DEPLOYMENTS, "web", {"spec": {"replicas": 2}})
    cluster.settle()
    assert default.get(DEPLOYMENTS, "web")["status"]["availableReplicas"] == 2


@pytest.mark.parametrize(("before", "after"), [("1.33", "1.34"), ("1.34", "1.33")])
def test_other_serialization_of_templates_starts_no_rollout(start_cluster, before, after):
    """Up to 1.33, a Pod template has `creationTimestamp: null`."""
    cluster = start_cluster(nodes=1, kubernetes_version=before)
    resources = (DEPLOYMENTS, "apps/v1/statefulsets", "apps/v1/daemonsets")
    for resource in resources:
        spaces_of(cluster)[0].create(resource, DEPLOYMENT)
    cluster.settle()
    restart_with(cluster, kubernetes_version=after)
    default, _ = spaces_of(cluster)
    for resource in resources:
        default.patch(resource, "web", {"spec": {"revisionHistoryLimit": 3}})
    (replica_set,) = default.list("apps/v1/replicasets")
    default.delete("apps/v1/replicasets", replica_set["metadata"]["name"])
    cluster.settle()
    assert [obj["metadata"]["name"] for obj in default.list("apps/v1/replicasets")] == [replica_set["metadata"]["name"]]
    assert len(default.list("apps/v1/controllerrevisions")) == 2
