"""The convergence check names each kind of difference between the stored objects and their specs."""

import pytest

from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.invariants import Invariants
from tests.kubus.simulation.scripted_changes import READY, TERMINATING, ScriptedChanges

ADDRESS = {"podIPs": [{"ip": "10.0.0.1"}]}
TEMPLATE = {"spec": {"template": {"spec": {}}}}
FINITE = {"spec": {"template": {"metadata": {"annotations": {"simulated.kubus.dev/run-seconds": "1"}}}}}
UNREACHABLE = {"taints": [{"key": "node.kubernetes.io/unreachable"}]}


@pytest.fixture
def store():
    changes = ScriptedChanges()
    changes.create("Node", "w1", spec={"podCIDRs": ["10.0.0.0/24"]}, status=READY | {"allocatable": {"pods": "1"}})
    volumes = [{"persistentVolumeClaim": {"claimName": "a"}}]
    changes.run_pod("web", metadata={"labels": {"app": "web"}}, spec={"volumes": volumes}, status=ADDRESS)
    changes.begin_faults()
    assert changes.invariants.unconverged() == []
    return changes


@pytest.mark.parametrize(
    ("kind", "fields", "difference"),
    [
        ("Namespace", {"metadata": TERMINATING}, "Namespace a is still terminating"),
        ("Node", {}, "is not Ready"),
        ("Node", {"status": READY}, "has no Pod CIDR"),
        ("Node", {"status": READY, "spec": UNREACHABLE}, "still has the taint"),
        ("Pod", {}, "Pod default/a is not scheduled"),
        ("Pod", {"spec": {"nodeName": "w1"}}, "is Pending and not Ready"),
        ("Pod", {"spec": {"nodeName": "w1"}}, "Node w1 has requests for 2 pods"),
        ("Pod", {"spec": {"nodeName": "w2"}}, "missing node w2"),
        ("Pod", {"status": READY | ADDRESS}, "2 Pods have the IP 10.0.0.1"),
        ("ReplicaSet", {"status": {"replicas": 1}}, "has 0 Pods instead of 1"),
        ("ReplicaSet", {"spec": {"replicas": 0}}, "status.observedGeneration 0 instead of 1"),
        ("Deployment", TEMPLATE, "sizes [] for 1 replicas"),
        ("StatefulSet", TEMPLATE, "has the Pods [] for 1 replicas"),
        ("DaemonSet", TEMPLATE, "has 0 Pods on node w1"),
        ("Job", TEMPLATE, "has 0 active Pods instead of 1"),
        ("Job", FINITE, "has not finished"),
        ("Service", {"spec": {"selector": {"app": "web"}, "ipFamilies": ["IPv4"]}}, "[] instead of ['10.0.0.1']"),
        ("PodDisruptionBudget", {"spec": {"selector": {}}}, "status.currentHealthy 0 instead of 1"),
        ("PersistentVolumeClaim", {}, "is Pending"),
        ("PersistentVolumeClaim", {"spec": {"volumeName": "v"}, "status": {"phase": "Bound"}}, "not bound to it"),
    ],
)
def test_a_difference_is_listed(store, kind, fields, difference):
    store.create(kind, "a", **fields)
    assert difference in "\n".join(store.invariants.unconverged())


def test_the_remains_of_a_removed_object_are_listed(store):
    store.create("PersistentVolumeClaim", "claim")
    store.create("PersistentVolume", "volume", spec={"claimRef": {"uid": store.uid("claim")}})
    store.create("ConfigMap", "dependent", "claim")
    assert store.invariants.unconverged() == []
    store.remove("claim")
    assert store.invariants.unconverged() == [
        "PersistentVolume volume has not been reclaimed from the removed PersistentVolumeClaim default/claim",
        "ConfigMap default/dependent still refers to its removed owner PersistentVolumeClaim default/claim",
    ]


def test_ordinary_manifests_converge():
    """Unlike the built-in workload, they omit optional fields and have no rules for the simulated runtime."""

    def workload(app, restart_policy="Always", **spec):
        container = {"name": "main", "image": "app", "readinessProbe": {"tcpSocket": {"port": 80}}}
        pod_spec = {"containers": [container], "restartPolicy": restart_policy}
        template = {"metadata": {"labels": {"app": app}}, "spec": pod_spec}
        return {"selector": {"matchLabels": {"app": app}}, "template": template} | spec

    job = {"template": {"spec": workload("job", "OnFailure")["template"]["spec"]}}
    specs = {
        "deployments.apps": workload("web"),
        "statefulsets.apps": workload("db", replicas=2, ordinals={"start": 3}, updateStrategy={"type": "OnDelete"}),
        "daemonsets.apps": workload("agent"),
        "replicationcontrollers": workload("legacy", selector={"app": "legacy"}),
        "jobs.batch": job,
        "cronjobs.batch": {"schedule": "* * * * *", "jobTemplate": {"spec": job}},
        "services": {"clusterIP": "None", "selector": {"app": "db"}},
        "poddisruptionbudgets.policy": {"selector": {"matchLabels": {"app": "db"}}, "maxUnavailable": "10%"},
        "persistentvolumeclaims": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }
    invariants = Invariants(is_calm=True)
    with InProcessCluster(nodes=2) as cluster:
        cluster.observe(invariants.observe)
        for resource, spec in specs.items():
            cluster.run(cluster.api.create(resource, {"metadata": {"name": "app"}, "spec": spec}, "default"))
        assert invariants.unconverged()
        cluster.advance(60)
        cluster.settle()
        assert invariants.unconverged() == []
