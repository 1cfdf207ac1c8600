"""The faults that unexpected objects have caused, each with the smallest objects that show it."""

import pytest

from kubus.actors.proxy.nftables.family import IPV4, IPV6
from kubus.actors.proxy.node import node_port_networks
from kubus.actors.proxy.pod_routes import remote_subnets
from kubus.api.meta import controller_of, parse_time, rfc3339
from kubus.api.objects import node_volumes
from tests.simulated.fuzz.odd_objects.generator import copy, material
from tests.simulated.fuzz.odd_objects.run import (
    Call,
    Observer,
    cluster_with_network_actors,
    creation,
    deletion,
    path_of,
    update,
)

MAX_INT32, MAX_INT64 = 2**31 - 1, 2**63 - 1


class Scene(Observer):
    """Creates objects of scene.yaml, and changes stored ones."""

    def create(self, kind, name, **spec):
        obj = copy(next(each for each in material().scene if (each["kind"], each["metadata"]["name"]) == (kind, name)))
        return self.must(creation(obj | {"spec": obj["spec"] | spec} if spec else obj))

    def must(self, call: Call):
        (written,) = self.send(call)
        assert written, call
        self.wait(2)
        return written

    def stored(self, kind, prefix=""):
        found = [obj for obj in self.cluster.feed.objects.values() if obj["kind"] == kind]
        return copy([obj for obj in found if obj["metadata"]["name"].startswith(prefix)])

    def change(self, obj, section, **fields):
        obj = obj | {section: obj[section] | fields}
        return self.must(update(obj, "status" if section == "status" else ""))


@pytest.fixture
def scene():
    with cluster_with_network_actors(0) as cluster:
        observer = Scene(cluster)
        for obj in material().fixtures:
            observer.must(creation(obj))
        yield observer


def with_image(workload, image):
    workload["spec"]["template"]["spec"]["containers"][0]["image"] = image
    return update(workload)


def test_leader_is_elected_although_the_count_of_transitions_cannot_grow(scene):
    scene.cluster.stop_actor("scheduler@m1")
    scene.wait(1)
    scene.change(*scene.stored("Lease", "kube-scheduler"), "spec", leaseTransitions=MAX_INT32, holderIdentity="other")
    scene.cluster.start_actor("scheduler@m1")
    scene.wait(25)
    assert scene.cluster.leaders("scheduler") == ["scheduler@m1"]


def test_stateful_set_rolls_out_after_the_highest_revision(scene):
    scene.create("StatefulSet", "db", volumeClaimTemplates=[])
    (revision,) = scene.stored("ControllerRevision", "db")
    scene.must(update(revision | {"revision": MAX_INT64}))
    for image in ("second", "example.com/web:1"):
        scene.must(with_image(*scene.stored("StatefulSet"), image))
        scene.wait(5)
        assert [pod["spec"]["containers"][0]["image"] for pod in scene.stored("Pod", "db")] == [image]
    assert not scene.faults


@pytest.mark.parametrize("data", [{"spec": 1}, {"spec": {"template": {"spec": {"volumes": 1}}}}])
def test_stateful_set_ignores_a_current_revision_without_a_template(scene, data):
    scene.create("StatefulSet", "db", updateStrategy={"rollingUpdate": {"partition": 5}, "type": "RollingUpdate"})
    (revision,) = scene.stored("ControllerRevision", "db")
    metadata = {"name": "odd", "labels": {"app": "web"}, "ownerReferences": [controller_of(revision)]}
    scene.must(creation(revision | {"metadata": metadata, "data": data, "revision": 0}))
    scene.cluster.stop_actor("controller-manager@m1")
    scene.change(*scene.stored("StatefulSet"), "status", currentRevision="odd")
    scene.must(deletion(*scene.stored("Pod", "db"), gracePeriodSeconds=0))
    scene.cluster.start_actor("controller-manager@m1")
    scene.wait(20)
    assert len(scene.stored("Pod", "db")) == 1 and not scene.faults


def test_sums_of_replicas_fit_into_the_status(scene):
    selector = {"matchLabels": {"app": "web"}}
    budget = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "web"}}
    scene.must(creation(budget | {"spec": {"selector": selector, "minAvailable": "100%"}}))
    scene.create("StatefulSet", "db", volumeClaimTemplates=[])
    scene.create("Deployment", "web", strategy={"rollingUpdate": {"maxSurge": "100%", "maxUnavailable": 0}})
    scene.change(*scene.stored("ResourceQuota"), "spec", hard={"count/pods": "3"})
    scene.must(with_image(*scene.stored("Deployment", "web"), "second"))
    scene.change(*scene.stored("Deployment", "web"), "spec", replicas=MAX_INT32)
    assert not scene.faults
    assert scene.stored("Deployment", "web")[0]["status"]["unavailableReplicas"] == MAX_INT32
    assert scene.stored("PodDisruptionBudget")[0]["status"]["expectedPods"] == MAX_INT32


def test_job_counts_a_pod_although_its_count_cannot_grow(scene):
    scene.create("Job", "once", parallelism=0, backoffLimit=MAX_INT32)
    uncounted = {"failed": ["gone"]}
    scene.change(*scene.stored("Job"), "status", failed=MAX_INT32, uncountedTerminatedPods=uncounted)
    assert not scene.faults
    assert scene.stored("Job")[0]["status"]["uncountedTerminatedPods"] == {}


def test_container_restarts_although_its_count_cannot_grow(scene):
    scene.create("Pod", "crashing")
    (pod,) = scene.stored("Pod", "crashing")
    scene.cluster.stop_actor("kubelet@" + pod["spec"]["nodeName"])
    scene.change(pod, "status", containerStatuses=[pod["status"]["containerStatuses"][0] | {"restartCount": MAX_INT32}])
    scene.cluster.start_actor("kubelet@" + pod["spec"]["nodeName"])
    scene.wait(30)
    assert not scene.faults


@pytest.mark.parametrize("time", ["0001-01-01T00:00:01Z", "9999-12-31T23:59:59Z"])
def test_cron_job_may_have_last_run_at_any_time(scene, time):
    scene.create("CronJob", "often", schedule="0 0 * * *", timeZone="America/New_York")
    scene.change(*scene.stored("CronJob"), "status", lastScheduleTime=time)
    assert not scene.faults


def test_time_after_the_year_9999_is_written_as_the_last_one():
    assert rfc3339(parse_time("9999-12-31T23:59:59Z") + 10) == "9999-12-31T23:59:59Z"


@pytest.mark.parametrize("text", ["a.b", "10.1.2.3 }", "10.1.0.0/16", "fe80::1%a", ":"])
def test_proxy_ignores_a_node_address_that_is_no_ip(text):
    addresses = [{"type": "InternalIP", "address": each} for each in (text, "010.0.0.2")]
    node = {"spec": {"podCIDR": "10.244.1.0/24"}, "status": {"addresses": addresses}}
    assert remote_subnets([node], ()) == {"10.244.1.0/24": "10.0.0.2"}
    assert [node_port_networks([], node, True, family) for family in (IPV4, IPV6)] == [("10.0.0.2",), ()]


def restart_api_server(scene):
    scene.cluster.kill("apiserver@m1")
    scene.wait(5)
    assert not scene.faults and scene.send(Call("GET", "/api/v1/namespaces")) != [None]


def test_api_server_starts_while_no_range_has_the_address_of_its_service(scene):
    held = scene.change(*scene.stored("ServiceCIDR"), "metadata", finalizers=["example.com/hold"])
    scene.must(deletion(held))
    scene.must(deletion(*scene.stored("Service", "kubernetes")))
    restart_api_server(scene)
    scene.change(*scene.stored("ServiceCIDR"), "metadata", finalizers=[])
    scene.wait(5)
    assert scene.stored("Service", "kubernetes")


def test_api_server_starts_although_a_policy_denies_its_objects(scene):
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE"], "resources": ["*"]}
    head = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": "deny"}}
    spec = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]}
    scene.must(creation(head | {"kind": "ValidatingAdmissionPolicy", "spec": spec}))
    spec = {"policyName": "deny", "validationActions": ["Deny"]}
    scene.must(creation(head | {"kind": "ValidatingAdmissionPolicyBinding", "spec": spec}))
    for kind, name in (("Service", "kubernetes"), ("ClusterRole", "cluster-admin")):
        scene.must(deletion(*scene.stored(kind, name)))
    restart_api_server(scene)


@pytest.mark.parametrize("reference", [{"uid": "a", "name": "data"}, {"uid": "a", "namespace": "differ"}])
def test_volume_with_an_incomplete_claim_reference_is_kept(scene, reference):
    volume = scene.create("PersistentVolume", "v", claimRef=reference, persistentVolumeReclaimPolicy="Delete")
    assert not scene.faults and scene.stored("PersistentVolume")[0]["status"]["phase"] != "Released"
    assert node_volumes.describe([volume]).startswith("v (")


def test_requested_node_port_is_checked_although_none_is_allocated(scene):
    service = scene.create("Service", "web")
    for port in (service["spec"]["ports"][0]["nodePort"], 22):
        spec = {
            "type": "LoadBalancer",
            "allocateLoadBalancerNodePorts": False,
            "ports": [{"port": 80, "nodePort": port}],
        }
        reply = scene.cluster.request("POST", path_of(service), {"metadata": {"name": "other"}, "spec": spec})
        assert reply.status == 422 and b"spec.ports[0].nodePort" in bytes(reply.body)
