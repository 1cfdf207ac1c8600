"""Each invariant fires on the change that breaks it, and accepts the changes before that one."""

import pytest

from kubus.simulation.invariants.jobs import TRACKING_FINALIZER
from tests.kubus.simulation.scripted_changes import READY, TERMINATING, ScriptedChanges, violates

ONE_CPU = {"containers": [{"resources": {"requests": {"cpu": "1"}}}]}
EVICTED = {"conditions": [{"type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI"}]}
ROLLING = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}}
INDEX_0 = {"annotations": {"batch.kubernetes.io/job-completion-index": "0"}}


@pytest.fixture
def store():
    changes = ScriptedChanges()
    changes.create("Node", "w1", spec={"podCIDRs": ["10.0.0.0/24"]}, status={"allocatable": {"cpu": "1500m"}})
    return changes


@pytest.mark.parametrize(
    ("invariant", "kind", "before", "after"),
    [
        ("identity-immutable", "Pod", {}, {"metadata": {"uid": "other"}}),
        ("deletion-final", "Pod", {"metadata": TERMINATING}, {"metadata": {"deletionTimestamp": None}}),
        ("generation-increases", "Deployment", {}, {"metadata": {"generation": 1}, "spec": {"replicas": 2}}),
        ("pod-bound-once", "Pod", {"spec": {"nodeName": "w1"}}, {"spec": {"nodeName": "w2"}}),
        ("pod-bound-once", "Pod", {"metadata": TERMINATING}, {"spec": {"nodeName": "w1"}}),
        ("terminal-phase-final", "Pod", {"status": {"phase": "Failed"}}, {"status": READY}),
        ("pod-cidr-unique", "Node", {}, {"spec": {"podCIDRs": ["10.0.0.128/25"]}}),
        ("pod-cidr-unique", "Node", {"spec": {"podCIDRs": ["10.0.1.0/24"]}}, {"spec": {"podCIDRs": []}}),
        ("one-claim-per-volume", "PersistentVolumeClaim", {"spec": {"volumeName": "a"}}, {"spec": {"volumeName": "b"}}),
        ("job-counts-once", "Job", {}, {"status": {"succeeded": 1}}),
        ("job-counts-once", "Job", {}, {"status": {"failed": 1}}),
        ("job-counts-once", "Job", {"status": {"failed": 1}}, {"status": {"failed": 0}}),
        ("job-outcome", "Job", {}, {"status": {"conditions": [{"type": "Complete", "status": "True"}]}}),
        ("job-outcome", "Job", {"status": {"conditions": [{"type": "Failed", "status": "True"}]}}, {"status": None}),
    ],
)
def test_forbidden_update(store, invariant, kind, before, after):
    store.begin_faults()
    store.create(kind, "a", **before)
    with violates(invariant):
        store.patch("a", **after)


@pytest.mark.parametrize(
    ("invariant", "kind", "fields"),
    [
        ("pod-ip-unique", "Pod", {"status": READY | {"podIPs": [{"ip": "10.0.0.1"}]}}),
        ("cluster-ip-unique", "Service", {"spec": {"clusterIPs": ["10.96.0.7"]}}),
        ("node-port-unique", "Service", {"spec": {"ports": [{"nodePort": 30000}, {"nodePort": 30000}]}}),
        ("one-claim-per-volume", "PersistentVolumeClaim", {"spec": {"volumeName": "v"}, "status": {"phase": "Bound"}}),
    ],
)
def test_an_allocation_can_be_reused_but_not_shared(store, invariant, kind, fields):
    store.create(kind, "a", **fields)
    store.remove("a")
    store.create(kind, "b", **fields)
    with violates(invariant, "default/c and .* default/b"):
        store.create(kind, "c", **fields)


def test_a_pod_that_outlives_its_node_has_no_right_to_its_ip(store):
    address = {"podIPs": [{"ip": "10.0.0.1"}]}
    store.run_pod("a", status=address)
    store.remove("w1")
    store.create("Node", "w1")
    store.run_pod("b", status=address)
    with violates("pod-ip-unique", "default/c and Pod default/b"):
        store.run_pod("c", status=address)


@pytest.mark.parametrize("removed", ["claim", "volume"])
def test_storage_in_use_is_kept(store, removed):
    store.create("PersistentVolumeClaim", "claim", spec={"volumeName": "volume"}, status={"phase": "Bound"})
    store.create("PersistentVolume", "volume", spec={"claimRef": {"uid": store.uid("claim")}})
    store.run_pod("a", spec={"volumes": [{"persistentVolumeClaim": {"claimName": "claim"}}]})
    with violates("volume-in-use-kept"):
        store.remove(removed)


def test_a_dependent_is_collected_only_after_its_owner(store):
    store.create("ConfigMap", "owner")
    for name in ("early", "orphan", "late"):
        store.create("ConfigMap", name, "owner")
    with violates("dependent-kept", "owner exists"):
        store.remove("early")
    store.patch("orphan", metadata={"ownerReferences": []})
    store.remove("owner")
    store.remove("late")
    with violates("dependent-kept", "no owner reference"):
        store.remove("orphan")


@pytest.mark.parametrize(
    ("finalizer", "invariant"), [("orphan", "orphans-released"), ("foregroundDeletion", "foreground-deletion-waits")]
)
def test_an_owner_waits_for_the_dependents_that_the_collector_must_know(store, finalizer, invariant):
    for owner in ("a", "b"):
        store.create("ConfigMap", owner, metadata=TERMINATING | {"finalizers": [finalizer]})
    store.create("ConfigMap", "known", "a")
    store.begin_faults()
    store.create("ConfigMap", "recent", "b")
    store.remove("b")
    with violates(invariant):
        store.remove("a")


def test_a_namespace_outlives_its_objects(store):
    store.create("Namespace", "default")
    store.create("ConfigMap", "a")
    with violates("namespace-emptied"):
        store.remove("default")


def test_the_scheduler_does_not_overcommit_a_node(store):
    store.run_pod("a", spec=ONE_CPU)
    store.create("Pod", "b", spec=ONE_CPU)
    with violates("node-not-overcommitted", "2 cpu"):
        store.patch("b", spec={"nodeName": "w1"})


def test_a_late_binding_may_overcommit_a_node_but_its_pod_may_not_run(store):
    store.begin_faults()
    store.run_pod("a", spec=ONE_CPU)
    store.create("Pod", "b", spec=ONE_CPU)
    store.patch("b", spec={"nodeName": "w1"})
    with violates("node-not-overcommitted"):
        store.patch("b", status=READY)


def test_a_cordoned_node_gets_no_pod(store):
    store.patch("w1", spec={"unschedulable": True})
    store.create("Pod", "a")
    with violates("cordon-respected"):
        store.patch("a", spec={"nodeName": "w1"})


@pytest.mark.parametrize(
    ("kind", "spec"),
    [("ReplicaSet", {}), ("DaemonSet", {}), ("Job", {}), ("Job", {"parallelism": 2, "completionMode": "Indexed"})],
)
def test_only_unknown_outcomes_excuse_a_surplus_pod(store, kind, spec):
    store.create(kind, "owner", spec=spec)
    store.run_pod("a", "owner", metadata=INDEX_0)
    with violates("no-surplus-pod"):
        store.run_pod("b", "owner", metadata=INDEX_0)
    store.begin_faults()
    store.run_pod("c", "owner", metadata=INDEX_0)
    store.invariants.only_watches_lag = True
    with violates("no-surplus-pod"):
        store.run_pod("d", "owner", metadata=INDEX_0)


def test_a_replica_set_deletes_only_surplus_pods(store):
    store.create("ReplicaSet", "web", spec={"replicas": 2})
    store.run_pod("a", "web")
    store.run_pod("b", "web")
    store.patch("web", spec={"replicas": 1})
    store.patch("a", metadata=TERMINATING)
    with violates("dependent-kept"):
        store.patch("b", metadata=TERMINATING)


def start_rollout(store, strategy, new_size):
    store.create("Deployment", "web", spec={"replicas": 3, "strategy": strategy})
    for revision, name, size, available in (("1", "old", 3, 3), ("2", "new", new_size, 0)):
        annotations = {"deployment.kubernetes.io/revision": revision, "deployment.kubernetes.io/desired-replicas": "3"}
        fields = {"spec": {"replicas": size}, "status": {"availableReplicas": available}}
        store.create("ReplicaSet", name, "web", metadata={"annotations": annotations}, **fields)


def test_pods_that_were_scaled_away_do_not_count_as_available(store):
    start_rollout(store, ROLLING, 1)
    store.patch("new", status={"availableReplicas": 1})
    store.patch("old", spec={"replicas": 2})
    with violates("rollout-availability", "from 2 to 1"):
        store.patch("old", spec={"replicas": 1})


def test_a_new_replica_set_respects_max_surge(store):
    store.begin_faults()
    with violates("rollout-surge", "from 0 to 2"):
        start_rollout(store, ROLLING, 2)


@pytest.mark.parametrize(
    ("invariant", "name", "size"), [("rollout-surge", "new", 3), ("rollout-availability", "old", 1)]
)
def test_a_rollout_keeps_its_budgets_during_faults(store, invariant, name, size):
    store.begin_faults()
    start_rollout(store, ROLLING, 1)
    store.patch("new", status={"availableReplicas": 1})
    store.patch("new", status={"availableReplicas": 0})
    store.patch("old", spec={"replicas": 2}, status={"availableReplicas": 2})  # justified by a stale cache
    store.patch("new", spec={"replicas": 2})
    with violates(invariant):
        store.patch(name, spec={"replicas": size})


def test_recreate_waits_for_terminating_pods(store):
    start_rollout(store, {"type": "Recreate"}, 0)
    store.run_pod("a", "old")
    store.patch("old", spec={"replicas": 0})
    store.patch("a", metadata=TERMINATING)
    with violates("recreate-waits"):
        store.patch("new", spec={"replicas": 3})


@pytest.mark.parametrize(
    ("invariant", "name", "claims"),
    [("one-pod-per-ordinal", "db-2", []), ("ordered-creation", "db-1", []), ("stable-storage", "db-0", ["data"])],
)
def test_forbidden_first_pod_of_a_stateful_set(store, invariant, name, claims):
    store.begin_faults()
    templates = [{"metadata": {"name": claim}} for claim in claims]
    store.create("StatefulSet", "db", spec={"replicas": 2, "volumeClaimTemplates": templates})
    with violates(invariant):
        store.run_pod(name, "db")


def test_an_ordinal_is_reused_only_after_its_pod_has_stopped(store):
    store.begin_faults()
    store.create("StatefulSet", "db")
    store.run_pod("db-0", "db")
    store.patch("db-0", status={"phase": "Succeeded"})
    store.remove("db-0")
    store.run_pod("db-0", "db")
    store.remove("db-0")
    with violates("one-pod-per-ordinal", "may still run"):
        store.run_pod("db-0", "db")


@pytest.mark.parametrize("replicas", [0, 2], ids=["scale-down", "update"])
def test_a_stateful_set_deletes_one_pod_at_a_time(store, replicas):
    store.create("StatefulSet", "db", spec={"replicas": 2})
    store.run_pod("db-0", "db")
    store.run_pod("db-1", "db")
    store.patch("db", spec={"replicas": replicas})
    store.patch("db-1", metadata=TERMINATING)
    with violates("ordered-deletion"):
        store.patch("db-0", metadata=TERMINATING)


def test_a_scale_down_does_not_wait_for_a_terminating_orphan(store):
    store.create("StatefulSet", "db", spec={"replicas": 3})
    for name in ("db-0", "db-1", "db-2"):
        store.run_pod(name, "db")
    store.patch("db", spec={"replicas": 0})
    store.patch("db-2", metadata=TERMINATING)
    store.patch("db-2", metadata={"ownerReferences": None})
    store.patch("db-1", metadata=TERMINATING)
    with violates("ordered-deletion", "db-0"):
        store.patch("db-0", metadata=TERMINATING)


def test_a_job_counts_each_pod_exactly_once(store):
    store.create("Job", "job")
    for name in ("a", "b"):
        store.create("Pod", name, "job", metadata={"finalizers": [TRACKING_FINALIZER]}, status={"phase": "Succeeded"})
    listed = {"uncountedTerminatedPods": {"succeeded": [store.uid("a")]}}
    store.patch("job", status=listed)
    store.patch("a", metadata={"finalizers": []})
    store.patch("job", status={"uncountedTerminatedPods": None, "succeeded": 1})
    with violates("job-counts-once", "a second time"):
        store.patch("job", status=listed)
    with violates("job-counts-once", "lost its finalizer"):
        store.patch("b", metadata={"finalizers": []})


@pytest.mark.parametrize(("indexes", "succeeded"), [("0", 2), ("0-1", 2), ("", 0)])
def test_a_job_counts_each_index_exactly_once(store, indexes, succeeded):
    store.create("Job", "job", spec={"completionMode": "Indexed", "completions": 2})
    for name in ("a", "b"):
        store.create("Pod", name, "job", metadata=INDEX_0, status={"phase": "Succeeded"})
    store.patch("job", status={"completedIndexes": "0", "succeeded": 1})
    with violates("job-index-once"):
        store.patch("job", status={"completedIndexes": indexes, "succeeded": succeeded})


@pytest.mark.parametrize(
    ("name", "change", "detail"),
    [
        ("b", {"metadata": TERMINATING, "status": EVICTED}, "without consuming"),
        ("budget", {"status": {"disruptedPods": {"b": "now"}}}, "from 0 to 0"),
        ("budget", {"status": {"disruptedPods": None, "disruptionsAllowed": 1}}, "at most 1 healthy"),
    ],
)
def test_a_disruption_is_consumed_once(store, name, change, detail):
    store.create("PodDisruptionBudget", "budget", spec={"selector": {}, "minAvailable": 1})
    store.run_pod("a")
    store.run_pod("b")
    store.begin_faults()
    store.patch("budget", status={"disruptionsAllowed": 1})
    store.patch("budget", status={"disruptionsAllowed": 0, "disruptedPods": {"a": "now"}})
    store.patch("a", metadata=TERMINATING, status=EVICTED)
    with violates("disruption-budget", detail):
        store.patch(name, **change)
