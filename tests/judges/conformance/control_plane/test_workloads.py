"""sig-apps: Deployments, ReplicaSets, ReplicationControllers and disruption budgets, with simulated Pods."""

from typing import Any

import pytest

from tests.judges.conformance.access import STRATEGIC, Api, Object, Refused
from tests.judges.conformance.control_plane.workloads import (
    CONTROLLERS,
    DEPLOYMENTS,
    REPLICA_SETS,
    controller,
    deployment,
    has_pods,
    living,
    owners,
    template,
)
from tests.judges.conformance.lives import Life, goes_through, holds, is_discovered, status_of_one
from tests.judges.conformance.pods import Space, condition_of, container, is_ready, pod
from tests.judges.conformance.watching import watching

pytestmark = pytest.mark.sweep

REVISION = "deployment.kubernetes.io/revision"
UPDATED = {"type": "StatusUpdate", "status": "True", "reason": "E2E", "message": "Set from an e2e test"}
PATCHED = {"type": "StatusPatched", "status": "True", "reason": "E2E", "message": "Patched by an e2e test"}


def selected(name: str, **more: Any) -> Object:
    return {"spec": {"selector": {"matchLabels": {"of": name}}, "template": template(name), **more}}


LIVES = {
    "DaemonSet, list and delete a collection of DaemonSets": Life(
        "apps/v1/daemonsets", "DaemonSet", selected("daemon"), namespaced=True, subresources=("status",)
    ),
    "StatefulSet, list, patch and delete a collection of StatefulSets": Life(
        "apps/v1/statefulsets", "StatefulSet", selected("stateful", serviceName="s", replicas=1), namespaced=True
    ),
    "Jobs, manage lifecycle": Life(
        "batch/v1/jobs",
        "Job",
        {"spec": {"suspend": True, "template": {"spec": pod(container(None))["spec"]}}},
        namespaced=True,
    ),
    "PodDisruptionBudget: list and delete collection": Life(
        "policy/v1/poddisruptionbudgets",
        "PodDisruptionBudget",
        {"spec": {"minAvailable": 1, "selector": {"matchLabels": {"of": "nobody"}}}},
        namespaced=True,
    ),
    "PodDisruptionBudget: create, update, patch, and delete object": Life(
        "policy/v1/poddisruptionbudgets",
        "PodDisruptionBudget",
        {"spec": {"maxUnavailable": "10%", "selector": {"matchLabels": {"of": "nobody"}}}},
        namespaced=True,
        subresources=("status",),
    ),
}


@pytest.mark.parametrize("behaviour", LIVES)
def test_workload_supports_all_verbs(behaviour: str, space: Space):
    is_discovered(LIVES[behaviour], space)
    goes_through(LIVES[behaviour], space, "".join(char for char in behaviour.lower() if char.isalnum())[:40])


@pytest.mark.parametrize(
    ("behaviour", "resource", "kind", "more"),
    [
        ("DaemonSet, status sub-resource", "apps/v1/daemonsets", "DaemonSet", {}),
        ("StatefulSet, status sub-resource", "apps/v1/statefulsets", "StatefulSet", {"serviceName": "s"}),
    ],
)
def test_status_subresource_is_read_patched_and_updated(
    behaviour: str, resource: str, kind: str, more: Object, space: Space
):
    life = Life(resource, kind, selected("status", **more), namespaced=True)
    status_of_one(life, space, f"{kind.lower()}-status", {"conditions": [PATCHED]}, {"conditions": [UPDATED]})


def replica_set(name: str, replicas: int) -> Object:
    metadata = {"name": name, "labels": {"of": name}}
    return {"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, **selected(name, replicas=replicas)}


def image(name: str) -> Object:
    return {"spec": {"template": {"spec": {"containers": [{"name": "c", "image": f"example.com/{name}:1"}]}}}}


def is_rolled_out(space: Space, name: str, replicas: int) -> bool:
    found = space.get(DEPLOYMENTS, name)
    status = found.get("status", {})
    counts = [status.get(field, 0) for field in ("replicas", "updatedReplicas", "availableReplicas")]
    return status.get("observedGeneration") == found["metadata"]["generation"] and counts == [replicas] * 3


def rolled_out(space: Space, name: str, replicas: int) -> None:
    space.settle()
    assert is_rolled_out(space, name, replicas), f"{name} is rolled out"


def replicas_by_revision(space: Space) -> dict[str, int]:
    """Return the number of Pods of each ReplicaSet in the settled cluster. One without a revision has the key ""."""
    space.settle()
    sets = space.list(REPLICA_SETS)
    assert all(item["spec"]["replicas"] == item["status"]["replicas"] for item in sets)
    return {item["metadata"].get("annotations", {}).get(REVISION, ""): item["spec"]["replicas"] for item in sets}


def test_recreate_starts_no_pod_while_an_old_one_runs(space: Space):
    """Deployment Recreate"""
    made, stop_s = deployment("recreated"), 20
    made["spec"]["strategy"] = {"type": "Recreate"}
    made["spec"]["template"]["metadata"]["annotations"] = {"simulated.kubus.dev/stop-seconds": str(stop_s)}
    made["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 2 * stop_s
    space.create(DEPLOYMENTS, made)
    rolled_out(space, "recreated", 2)
    space.patch(DEPLOYMENTS, "recreated", image("new"), kind=STRATEGIC)
    space.api.cluster.advance(stop_s - 1)
    assert ["deletionTimestamp" in item["metadata"] for item in space.list("pods")] == [True, True]
    space.api.cluster.advance(stop_s)
    rolled_out(space, "recreated", 2)
    assert replicas_by_revision(space) == {"1": 0, "2": 2}


def test_rolling_update_replaces_an_adopted_replica_set(space: Space):
    """Deployment RollingUpdate"""
    old, revision = replica_set("rolling", 1), 2**61 + 7  # 19 digits, as in upstream's test
    old["metadata"]["annotations"] = {REVISION: str(revision)}
    space.create(REPLICA_SETS, old)
    has_pods(space, "rolling", 1)
    made = deployment("rolling", 1)
    made["spec"]["template"]["spec"]["containers"][0]["image"] = "example.com/new:1"
    space.create(DEPLOYMENTS, made)
    rolled_out(space, "rolling", 1)
    assert owners(space.get(REPLICA_SETS, "rolling")) == ["rolling"]
    assert replicas_by_revision(space) == {str(revision): 0, str(revision + 1): 1}
    assert space.get(DEPLOYMENTS, "rolling")["metadata"]["annotations"][REVISION] == str(revision + 1)


def test_new_template_supersedes_a_stuck_rollout(space: Space):
    """Deployment Rollover"""
    space.create(REPLICA_SETS, replica_set("rollover", 1))
    has_pods(space, "rollover", 1)
    made, min_ready_s = deployment("rollover", 1), 10
    made["spec"] |= {
        "minReadySeconds": min_ready_s,
        "strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}},
    }
    made["spec"]["template"]["spec"]["nodeSelector"] = {"nowhere": "yes"}
    space.create(DEPLOYMENTS, made)
    assert replicas_by_revision(space) == {"": 1, "1": 1}
    repair = image("new")
    repair["spec"]["template"]["spec"]["nodeSelector"] = None
    space.patch(DEPLOYMENTS, "rollover", repair, kind=STRATEGIC)
    space.api.cluster.advance(2 * min_ready_s)
    rolled_out(space, "rollover", 1)
    assert replicas_by_revision(space) == {"": 0, "1": 0, "2": 1}


@pytest.mark.parametrize(
    ("behaviour", "kind"),
    [
        ("Deployment, completes the scaling of a Deployment subresource", "Deployment"),
        ("ReplicaSet, completes the scaling of a ReplicaSet subresource", "ReplicaSet"),
        ("StatefulSet resource Replica scaling", "StatefulSet"),
    ],
)
def test_scale_subresource_is_read_updated_and_patched(behaviour: str, kind: str, space: Space):
    resource = f"apps/v1/{kind.lower()}s"
    space.create(resource, {"kind": kind, "metadata": {"name": "scaled"}, **selected("scaled", replicas=1)})
    assert is_ready(has_pods(space, "scaled", 1)[0])
    scale = space.get(resource, "scaled", "scale")
    assert (scale["spec"]["replicas"], scale["status"]["replicas"]) == (1, 1)
    del scale["metadata"]["resourceVersion"]  # makes the update unconditional
    assert space.update(resource, scale | {"spec": {"replicas": 2}}, "scale")["spec"]["replicas"] == 2
    assert space.get(resource, "scaled")["spec"]["replicas"] == 2
    as_go_encodes = {"metadata": {"creationTimestamp": None}, "spec": {"replicas": 4}, "status": {"replicas": 0}}
    space.patch(resource, "scaled", as_go_encodes, "scale", kind=STRATEGIC)
    assert space.get(resource, "scaled")["spec"]["replicas"] == 4
    has_pods(space, "scaled", 4)


def test_replica_set_is_replaced_and_patched(space: Space):
    """ReplicaSet, is created, Replaced and Patched"""
    space.create(REPLICA_SETS, replica_set("changed", 1))
    assert is_ready(has_pods(space, "changed", 1)[0])
    space.modify(REPLICA_SETS, "changed", lambda found: found["spec"].update(replicas=2))
    has_pods(space, "changed", 2)
    patch = {"metadata": {"labels": {"patched": "yes"}}, "spec": {"replicas": 3} | image("patched")["spec"]}
    space.patch(REPLICA_SETS, "changed", patch, kind=STRATEGIC)
    space.settle()
    assert holds(space.get(REPLICA_SETS, "changed"), patch | {"status": {"readyReplicas": 3, "availableReplicas": 3}})


def test_deployment_revision_history_limit(space: Space):
    """Deployment RevisionHistoryLimit"""
    made = deployment("history", 1)
    made["spec"]["revisionHistoryLimit"] = 1
    space.create(DEPLOYMENTS, made)
    rolled_out(space, "history", 1)
    first = space.list(REPLICA_SETS, "of=history")[0]["metadata"]["name"]
    for number in range(2):
        space.patch(DEPLOYMENTS, "history", image(f"history-{number}"), kind=STRATEGIC)
        rolled_out(space, "history", 1)
    space.settle()
    assert len(space.list(REPLICA_SETS, "of=history")) == 2, "one old ReplicaSet is left"
    assert not space.has(REPLICA_SETS, first)
    space.patch(DEPLOYMENTS, "history", {"spec": {"revisionHistoryLimit": 0}})
    space.settle()
    assert len(space.list(REPLICA_SETS, "of=history")) == 1, "none is left"


def test_deployment_proportional_scaling(space: Space):
    """Deployment Proportional Scaling"""
    made = deployment("scaled", 10)
    made["spec"]["strategy"] = {"rollingUpdate": {"maxSurge": 3, "maxUnavailable": 2}}
    space.create(DEPLOYMENTS, made)
    rolled_out(space, "scaled", 10)
    nowhere = {"spec": {"template": {"spec": {"nodeSelector": {"nowhere": "yes"}}}}}
    space.patch(DEPLOYMENTS, "scaled", nowhere, kind=STRATEGIC)

    def wanted() -> list[int]:
        return sorted(item["spec"]["replicas"] for item in space.list(REPLICA_SETS, "of=scaled"))

    space.settle()
    assert wanted() == [5, 8], "the roll-out has come as far as it can"
    space.patch(DEPLOYMENTS, "scaled", {"spec": {"replicas": 30}})
    space.settle()
    assert wanted() == [13, 20], "both have grown in proportion"


def test_deployment_completes_the_lifecycle_of_a_deployment(space: Space, api: Api):
    """Deployment, completes the lifecycle of a Deployment"""
    with watching(api, space.path(DEPLOYMENTS), labelSelector="of=life") as watch:
        space.create(DEPLOYMENTS, deployment("life", 1))
        watch.until("ADDED", "life")
        rolled_out(space, "life", 1)
        patch = {"metadata": {"labels": {"patched": "yes"}}, "spec": {"replicas": 2} | image("patched")["spec"]}
        space.patch(DEPLOYMENTS, "life", patch, kind=STRATEGIC)
        rolled_out(space, "life", 2)
        everywhere = api.json("GET", f"/apis/{DEPLOYMENTS}", labelSelector="patched=yes")["items"]
        assert [item["metadata"]["name"] for item in everywhere] == ["life"]
        space.modify(DEPLOYMENTS, "life", lambda found: found["spec"].update(replicas=1), "scale")
        rolled_out(space, "life", 1)
        assert space.get(DEPLOYMENTS, "life", "status")["status"]["readyReplicas"] == 1
        status_patch = {"status": {"conditions": [PATCHED]}}
        patched = space.patch(DEPLOYMENTS, "life", status_patch, "status", kind=STRATEGIC)
        assert condition_of(patched, "StatusPatched") == "True"
        space.delete(DEPLOYMENTS, "life")
        watch.until("DELETED", "life")


def conditions_of(place: Space, resource: str, name: str) -> Object:
    return {one["type"]: one for one in place.get(resource, name, "status")["status"].get("conditions", [])}


@pytest.mark.parametrize(
    ("behaviour", "resource"),
    [("Deployment, status sub-resource", DEPLOYMENTS), ("ReplicaSet, status sub-resource", REPLICA_SETS)],
)
def test_status_is_writable_while_a_controller_updates_it(behaviour: str, resource: str, space: Space):
    name = resource.rpartition("/")[2]
    space.create(resource, (deployment if resource == DEPLOYMENTS else replica_set)(name, 1))
    space.settle()
    assert space.get(resource, name, "status")["status"].get("readyReplicas") == 1, "its pod is ready"

    def add_condition(found: Object) -> None:
        found["status"]["conditions"] = [*found["status"].get("conditions", []), UPDATED]

    space.modify(resource, name, add_condition, "status")
    assert conditions_of(space, resource, name)["StatusUpdate"]["message"] == UPDATED["message"]
    space.patch(resource, name, {"status": {"conditions": [PATCHED]}}, "status", kind=STRATEGIC)
    found = conditions_of(space, resource, name)
    assert found["StatusPatched"]["message"] == PATCHED["message"] and "StatusUpdate" in found


@pytest.mark.parametrize(
    ("behaviour", "resource"),
    [
        ("Replica Set, adopt matching pods and release non matching pods", REPLICA_SETS),
        ("Replication Controller, adopt matching pods", CONTROLLERS),
        ("Replication Controller, release pods", CONTROLLERS),
    ],
)
def test_pods_are_adopted_and_released(behaviour: str, resource: str, space: Space):
    name = f"adopts-{resource.rpartition('/')[2]}"
    space.ready(space.start(pod(container(None), name=f"{name}-orphan", labels={"of": name}, restartPolicy="Always")))
    space.create(resource, (replica_set if resource == REPLICA_SETS else controller)(name, 1))
    space.settle()
    assert owners(space.get("pods", f"{name}-orphan")) == [name], "the orphan is adopted"
    assert len(living(space, name)) == 1
    space.patch("pods", f"{name}-orphan", {"metadata": {"labels": {"of": "somebody-else"}}})
    space.settle()
    assert owners(space.get("pods", f"{name}-orphan")) == [], "the pod is released"
    has_pods(space, name, 1)


def test_replica_set_list_and_delete_a_collection_of_replica_sets(space: Space):
    """ReplicaSet, list and delete a collection of ReplicaSets"""
    for number in range(3):
        made = replica_set(f"many-{number}", 1)
        made["metadata"]["labels"] = {"of": "many-sets"}
        space.create(REPLICA_SETS, made)
    assert len(space.list(REPLICA_SETS, "of=many-sets")) == 3
    space.delete_all(REPLICA_SETS, "of=many-sets")
    space.settle()
    assert space.list(REPLICA_SETS, "of=many-sets") == [], "they are gone"


def test_replication_controller_get_and_update_replication_controller_scale(space: Space):
    """Replication Controller, get and update ReplicationController scale"""
    space.create(CONTROLLERS, controller("scale", 1))
    found = space.get(CONTROLLERS, "scale", "scale")
    assert (found["kind"], found["spec"]["replicas"]) == ("Scale", 1)
    space.modify(CONTROLLERS, "scale", lambda one: one["spec"].update(replicas=2), "scale")
    assert space.get(CONTROLLERS, "scale")["spec"]["replicas"] == 2
    has_pods(space, "scale", 2)


def test_replication_controller_check_for_issues_like_exceeding_allocated_quota(space: Space):
    """Replication Controller, check for issues like exceeding allocated quota"""
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "q"}, "spec": {"hard": {"pods": "2"}}}
    space.create("resourcequotas", quota)
    space.settle()
    assert space.get("resourcequotas", "q").get("status", {}).get("used"), "the quota is counted"
    space.create(CONTROLLERS, controller("too-many", 3))

    def fails() -> bool:
        return condition_of(space.get(CONTROLLERS, "too-many"), "ReplicaFailure") == "True"

    space.settle()
    assert fails(), "the controller reports the failure"
    assert len(space.list("pods")) == 2
    space.patch(CONTROLLERS, "too-many", {"spec": {"replicas": 2}})
    space.settle()
    assert not fails(), "it no longer fails"


def test_replication_controller_lifecycle(space: Space, api: Api):
    """Replication Controller, lifecycle"""
    made = controller("rc-life", 1)
    made["metadata"]["labels"] = {"of": "rc-life"}
    with watching(api, space.path(CONTROLLERS), labelSelector="of=rc-life") as watch:
        space.create(CONTROLLERS, made)
        watch.until("ADDED", "rc-life")
        assert is_ready(has_pods(space, "rc-life", 1)[0]), "its pod is ready"
        space.patch(CONTROLLERS, "rc-life", {"metadata": {"labels": {"patched": "yes"}}})
        space.settle()
        assert space.get(CONTROLLERS, "rc-life", "status")["status"]["replicas"] == 1, "1 replica"
        patched = space.patch(CONTROLLERS, "rc-life", {"status": {"conditions": [PATCHED]}}, "status", kind=STRATEGIC)
        assert condition_of(patched, "StatusPatched") == "True"
        assert space.get(CONTROLLERS, "rc-life", "scale")["spec"]["replicas"] == 1
        space.modify(CONTROLLERS, "rc-life", lambda found: found["spec"].update(replicas=2), "scale")
        has_pods(space, "rc-life", 2)
        space.modify(CONTROLLERS, "rc-life", lambda found: found["metadata"]["labels"].update(updated="yes"))
        everywhere = api.json("GET", f"/api/v1/{CONTROLLERS}", labelSelector="patched=yes,updated=yes")["items"]
        assert [item["metadata"]["name"] for item in everywhere] == ["rc-life"]
        space.delete_all(CONTROLLERS, "of=rc-life")
        watch.until("DELETED", "rc-life")


BUDGETS = "policy/v1/poddisruptionbudgets"


def test_a_budget_keeps_pods_until_it_allows_an_eviction(space: Space):
    """PodDisruptionBudget: block an eviction until the PDB is updated to allow it"""
    space.create(
        REPLICA_SETS, {"kind": "ReplicaSet", "metadata": {"name": "guarded"}, **selected("guarded", replicas=3)}
    )
    spec = {"selector": {"matchLabels": {"of": "guarded"}}, "minAvailable": 3}
    space.create(BUDGETS, {"kind": "PodDisruptionBudget", "metadata": {"name": "guard"}, "spec": spec})

    def ready() -> list[Object]:
        return [
            one
            for one in space.list("pods", "of=guarded")
            if is_ready(one) and "deletionTimestamp" not in one["metadata"]
        ]

    def counted(**status: int) -> bool:
        found = space.get(BUDGETS, "guard")
        is_new = found["status"].get("observedGeneration") == found["metadata"]["generation"]
        return is_new and all(found["status"][name] == value for name, value in status.items())

    def evict() -> None:
        name = ready()[0]["metadata"]["name"]
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        space.api.json("POST", space.path("pods", name, "eviction"), body)

    def is_refused() -> None:
        with pytest.raises(Refused) as refused:
            evict()
        assert (refused.value.code, refused.value.reason) == (429, "TooManyRequests")

    space.settle()
    assert counted(currentHealthy=3, expectedPods=3, disruptionsAllowed=0), "all pods are counted"
    is_refused()
    space.patch(BUDGETS, "guard", {"spec": {"minAvailable": 2}})
    space.settle()
    assert counted(disruptionsAllowed=1), "one may go"
    evict()
    space.patch(BUDGETS, "guard", {"spec": {"minAvailable": None, "maxUnavailable": 0}})
    space.settle()
    assert counted(currentHealthy=3, disruptionsAllowed=0), "it was replaced"
    is_refused()
    space.delete(BUDGETS, "guard")
    space.settle()
    assert not space.has(BUDGETS, "guard"), "the budget is gone"
    evict()


def test_budget_status_is_computed_updated_and_patched(space: Space):
    """
    PodDisruptionBudget: Status updates
    PodDisruptionBudget: update and patch status
    """

    def status() -> tuple[int, Object]:
        space.settle()
        found = space.get(BUDGETS, "guard", "status")["status"]
        return found["disruptionsAllowed"], found.get("disruptedPods", {})

    spec = {"selector": {"matchLabels": {"of": "guarded"}}, "minAvailable": 1}
    space.create(BUDGETS, {"kind": "PodDisruptionBudget", "metadata": {"name": "guard"}, "spec": spec})
    assert status() == (0, {})
    first, *_ = [space.create("pods", pod(container(None), labels={"of": "guarded"}))["metadata"] for _ in range(3)]
    assert status() == (2, {})
    disrupted = {first["name"]: first["creationTimestamp"]}
    space.modify(BUDGETS, "guard", lambda found: found["status"].update(disruptedPods=disrupted), "status")
    assert status() == (1, disrupted)
    space.patch(BUDGETS, "guard", {"status": {"disruptedPods": None}}, "status")
    assert status() == (2, {})
