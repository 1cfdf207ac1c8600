"""Changes in the timing and ownership of workloads. The tests share one in-process cluster of the newest version."""

import itertools
from collections.abc import Iterator

import pytest

from kubus.api import features
from kubus.api.meta import Object, owner_reference, true_conditions
from kubus.simulation.cluster import InProcessCluster
from tests.judges.conformance.pods import Space, container, pod
from tests.support.in_process import spaces_of

JOBS, SETS = "batch/v1/jobs", "apps/v1/statefulsets"
RULE = "simulated.kubus.dev/"
_numbers = itertools.count()


@pytest.fixture(scope="module")
def cluster() -> Iterator[InProcessCluster]:
    with InProcessCluster(seed=0, nodes=1, kubernetes_version=features.VERSIONS[-1]) as cluster:
        yield cluster


@pytest.fixture
def space(cluster: InProcessCluster) -> Space:
    _, whole = spaces_of(cluster)
    name = whole.create("namespaces", {"metadata": {"name": f"test-{next(_numbers)}"}})["metadata"]["name"]
    whole.settle()
    return Space(whole.api, name)


def named(spec: Object, name: str = "a", **metadata: object) -> Object:
    return {"metadata": {"name": name, **metadata}, "spec": spec}


def template(rules: Object | None = None, **spec: object) -> Object:
    annotations = {RULE + name: value for name, value in (rules or {}).items()}
    return {
        "metadata": {"labels": {"a": "b"}, "annotations": annotations},
        "spec": {"containers": [container(None)], **spec},
    }


def replicated(**spec: object) -> Object:
    return named({"selector": {"matchLabels": {"a": "b"}}, "template": template(), **spec})


def revisions(space: Space) -> list[str]:
    return [obj["metadata"]["labels"].get("revision", "old") for obj in space.list("pods")]


def test_stateful_set_counts_available_pods_on_time_and_updates_at_their_pace(space, cluster):
    space.create(SETS, replicated(replicas=2, minReadySeconds=10, podManagementPolicy="Parallel"))
    cluster.advance(8)
    assert not space.get(SETS, "a")["status"].get("availableReplicas")
    cluster.advance(4)
    assert space.get(SETS, "a")["status"]["availableReplicas"] == 2
    space.patch(SETS, "a", {"spec": {"template": {"metadata": {"labels": {"revision": "new"}}}}})
    cluster.advance(8)
    assert revisions(space) == ["old", "new"]
    cluster.advance(6)
    assert revisions(space) == ["new", "new"]


def test_unavailable_old_pods_do_not_block_a_parallel_update(space, cluster):
    broken = template({"start-error": "broken"})
    space.create(SETS, replicated(replicas=2, podManagementPolicy="Parallel", template=broken))
    space.settle()
    metadata = {"labels": {"revision": "new"}, "annotations": None}
    space.patch(SETS, "a", {"spec": {"template": {"metadata": metadata}}})
    cluster.advance(5)
    assert revisions(space) == ["new", "new"]


def test_job_creates_pods_at_once_and_none_after_it_has_finished(space, cluster):
    space.create(JOBS, named({"template": template(restartPolicy="Never")}))
    space.settle()
    assert len(space.list("pods")) == 1
    cluster.advance(3)
    assert "Complete" in true_conditions(space.get(JOBS, "a"))
    space.delete_all("pods", "a=b")
    cluster.advance(3)
    assert space.list("pods") == []


def test_job_counts_its_active_pods_during_a_backoff(space, cluster):
    running = template({"run-seconds": "1000"}, restartPolicy="Never")
    space.create(JOBS, named({"completions": 2, "parallelism": 2, "template": running}))
    cluster.advance(2)
    space.delete("pods", space.list("pods")[0]["metadata"]["name"])
    cluster.advance(3)
    status = space.get(JOBS, "a")["status"]
    assert (status["failed"], status["active"], len(space.list("pods"))) == (1, 1, 1)


def test_cron_job_reports_only_its_own_unexpected_jobs(space, cluster):
    spec = {"suspend": True, "template": template(restartPolicy="Never")}
    cron_job = space.create("batch/v1/cronjobs", named({"schedule": "@yearly", "jobTemplate": {"spec": spec}}))
    own = owner_reference(cron_job)
    space.create(JOBS, named(spec, "own", ownerReferences=[own]))
    space.create(JOBS, named(spec, "other", ownerReferences=[own | {"kind": "Other", "uid": "other"}]))
    cluster.advance(2)
    unexpected = [event["message"] for event in space.list("events") if event["reason"] == "UnexpectedJob"]
    assert [message.rpartition(": ")[2] for message in unexpected] == ["own"]


def test_replication_controller_replaces_a_terminating_pod(space, cluster):
    space.create("replicationcontrollers", named({"template": template({"stop-seconds": "20"})}))
    cluster.advance(2)
    space.delete("pods", space.list("pods")[0]["metadata"]["name"])
    cluster.advance(2)
    status = space.get("replicationcontrollers", "a")["status"]
    assert (len(space.list("pods")), status["replicas"], status["readyReplicas"]) == (2, 1, 1)


def test_new_or_changed_autoscaler_is_reconciled_at_once(space):
    autoscalers = "autoscaling/v2/horizontalpodautoscalers"
    target = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "a"}
    space.create("apps/v1/replicasets", replicated())
    space.create(autoscalers, named({"scaleTargetRef": target, "minReplicas": 2, "maxReplicas": 3}))
    space.settle()
    assert len(space.list("pods")) == 2
    space.patch(autoscalers, "a", {"spec": {"minReplicas": 3}})
    space.settle()
    assert len(space.list("pods")) == 3


def test_new_static_volume_requeues_a_waiting_pod(space, cluster):
    whole, modes = Space(space.api, ""), {"accessModes": ["ReadWriteOnce"], "storageClassName": "static"}
    static = {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
    whole.create("storage.k8s.io/v1/storageclasses", {"metadata": {"name": "static"}, **static})
    space.create("persistentvolumeclaims", named(modes | {"resources": {"requests": {"storage": "1"}}}))
    space.start(pod(container(None), name="a", volumes=[{"name": "a", "persistentVolumeClaim": {"claimName": "a"}}]))
    cluster.advance(2)
    assert "nodeName" not in space.get("pods", "a")["spec"]
    whole.create("persistentvolumes", named(modes | {"capacity": {"storage": "1"}, "hostPath": {"path": "/a"}}))
    cluster.advance(5)
    assert space.get("pods", "a")["spec"]["nodeName"] == "w1"


def test_failure_names_the_node_affinity_of_a_volume(space):
    modes = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    elsewhere = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "absent", "operator": "Exists"}]}]}}
    volume = modes | {"capacity": {"storage": "1"}, "local": {"path": "/a"}, "nodeAffinity": elsewhere}
    Space(space.api, "").create("persistentvolumes", named(volume, "elsewhere"))
    space.create("persistentvolumeclaims", named(modes | {"resources": {"requests": {"storage": "1"}}}))
    space.settle()
    space.start(pod(container(None), name="a", volumes=[{"name": "a", "persistentVolumeClaim": {"claimName": "a"}}]))
    space.settle()
    (condition,) = space.get("pods", "a")["status"]["conditions"]
    assert "1 node(s) didn't match PersistentVolume's node affinity" in condition["message"]
