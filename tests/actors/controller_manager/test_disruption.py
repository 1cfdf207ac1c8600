"""Tests for PodDisruptionBudget status and stale DisruptionTarget conditions."""

import asyncio

import pytest

from kubus.actors.apiserver.resources.patch.patch import merge_patch
from kubus.actors.controller_manager.control_loop.actions import EmitEvent, Patch, RequeueAfter, Update
from kubus.actors.controller_manager.disruption.controller import DisruptionController, StaleDisruptionController
from kubus.actors.controller_manager.disruption.reconcile import disallow_disruptions, reconcile, reset_stale_condition
from kubus.actors.controller_manager.disruption.scale import ExpectedScale, sum_owner_replicas
from kubus.actors.controller_manager.objects.scales import ScaleReader, ScaleUnavailableError
from kubus.api.meta import deep_copy, get_condition, rfc3339
from tests.actors.controller_manager.objects import NOW, Object, deployment, metadata, pod, replica_set, template
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

BUDGETS = "poddisruptionbudgets.policy"


def budget(status: Object | None = None, **spec: int | str) -> Object:
    body = {"selector": {"matchLabels": {"app": "web"}}, **spec}
    kind = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget"}
    return {**kind, "metadata": metadata("web"), "spec": body, "status": status or {}}


def pods(ready: int, others: int = 0) -> list[Object]:
    return [pod(f"web-{n}", ready=n < ready) for n in range(ready + others)]


def status_of(actions) -> Object:
    (update,) = (action for action in actions if isinstance(action, Update))
    return update.obj["status"]


@pytest.mark.parametrize(
    ("spec", "ready", "others", "scale", "expected", "desired", "allowed"),
    [
        ({"minAvailable": 2}, 3, 1, 0, 4, 2, 1),
        ({"minAvailable": 2}, 1, 0, 0, 1, 2, 0),
        ({"minAvailable": 0}, 0, 0, 0, 0, 0, 0),
        ({"minAvailable": "50%"}, 5, 0, 5, 5, 3, 2),
        ({"minAvailable": "100%"}, 5, 0, 5, 5, 5, 0),
        ({"maxUnavailable": 1}, 3, 0, 3, 3, 2, 1),
        ({"maxUnavailable": 1}, 2, 0, 3, 3, 2, 0),
        ({"maxUnavailable": "30%"}, 7, 0, 7, 7, 4, 3),
        ({"maxUnavailable": 5}, 2, 0, 2, 2, 0, 2),
        ({}, 2, 0, 2, 0, 0, 0),
    ],
)
def test_status_resolves_counts_and_percentages(spec, ready, others, scale, expected, desired, allowed):
    status = status_of(reconcile(budget(**spec), pods(ready, others), ExpectedScale(scale), NOW))
    assert (status["expectedPods"], status["desiredHealthy"], status["disruptionsAllowed"]) == (
        expected,
        desired,
        allowed,
    )
    assert (status["currentHealthy"], status["observedGeneration"]) == (ready, 1)
    condition = get_condition(status["conditions"], "DisruptionAllowed")
    reason = ("True", "SufficientPods") if allowed else ("False", "InsufficientPods")
    assert (condition["status"], condition["reason"], condition["observedGeneration"]) == (*reason, 1)


def test_unchanged_budget_causes_no_write():
    found = budget(minAvailable=1)
    found["status"] = status_of(reconcile(found, pods(1), ExpectedScale(), NOW))
    assert reconcile(found, pods(1), ExpectedScale(), NOW + 60) == []


def test_unmanaged_pod_is_reported_even_if_the_status_is_unchanged():
    found = budget(maxUnavailable=1)
    found["status"] = status_of(reconcile(found, pods(2), ExpectedScale(2), NOW))
    (event,) = reconcile(found, pods(2, others=1), ExpectedScale(2, unmanaged=("web-2",)), NOW)
    assert event.reason == "UnmanagedPods"


def test_evicted_pod_counts_as_disrupted_for_two_minutes():
    found = budget({"disruptedPods": {"web-0": rfc3339(NOW - 30), "gone": rfc3339(NOW)}}, minAvailable=1)
    actions = reconcile(found, pods(2), ExpectedScale(), NOW)
    status = status_of(actions)
    assert (status["currentHealthy"], status["disruptedPods"]) == (1, {"web-0": rfc3339(NOW - 30)})
    assert actions[-1] == RequeueAfter(90)
    late = reconcile(found, pods(2), ExpectedScale(), NOW + 100)
    assert status_of(late)["currentHealthy"] == 2 and "disruptedPods" not in status_of(late)
    (event,) = (action for action in late if isinstance(action, EmitEvent))
    assert (event.reason, "default/web" in event.message) == ("NotDeleted", True)


def test_recreated_pod_is_not_counted_as_disrupted():
    found = budget({"disruptedPods": {"web-0": rfc3339(NOW - 30)}}, minAvailable=1)
    new = pod("web-0", age_s=10)
    assert status_of(reconcile(found, [new], ExpectedScale(), NOW))["currentHealthy"] == 1
    leaving = pod("web-0", deleting=True)
    status = status_of(reconcile(found, [leaving], ExpectedScale(), NOW))
    assert (status["currentHealthy"], "disruptedPods" in status) == (0, False)


def test_unknown_expected_count_disallows_disruptions():
    found = budget({"disruptionsAllowed": 2, "expectedPods": 3}, maxUnavailable=1)
    status = status_of(disallow_disruptions(found, "jobs.batch does not implement the scale subresource", NOW))
    assert (status["disruptionsAllowed"], status["expectedPods"]) == (0, 3)
    condition = get_condition(status["conditions"], "DisruptionAllowed")
    assert (condition["reason"], "scale subresource" in condition["message"]) == ("SyncFailed", True)
    assert [
        a
        for a in disallow_disruptions(found | {"status": status}, condition["message"], NOW)
        if not isinstance(a, RequeueAfter)
    ] == []


def test_each_owner_counts_once_and_a_replica_set_as_its_deployment():
    async def run() -> None:
        simulation = Simulation(0, [])
        owner = deployment(replicas=5)
        old, new = replica_set("old", 2, owner=owner), replica_set("new", 4, owner=owner)
        other = replica_set("other", 3)
        caches = {"deployments.apps": [owner], "replicasets.apps": [old, new, other]}

        def cached(resource: str, key: str) -> Object | None:
            found = caches.get(resource, [])
            return next((one for one in found if one["metadata"]["name"] == key.partition("/")[2]), None)

        scales = ScaleReader(simulation.world.client)
        covered = [pod("a", owner=old), pod("b", owner=new), pod("c", owner=new), pod("d", owner=other), pod("e")]
        assert await sum_owner_replicas(covered, cached, scales) == ExpectedScale(8, ("e",))
        job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata("j")}
        with pytest.raises(ScaleUnavailableError, match=r"jobs.batch does not implement the scale subresource"):
            await sum_owner_replicas([pod("f", owner=job)], cached, scales)
        with pytest.raises(ScaleUnavailableError, match="found no controllers for pod"):
            await sum_owner_replicas([pod("g", owner=replica_set("unknown", 1))], cached, scales)
        made = simulation.world.put("replicasets.apps", replica_set("late", 6))
        assert await sum_owner_replicas([pod("h", owner=made)], cached, scales) == ExpectedScale(6, (), True)

    asyncio.run(run())


def test_stale_disruption_target_is_reset():
    def disrupted_pod(reason: str, **more) -> Object:
        target = {"type": "DisruptionTarget", "status": "True", "reason": reason, "lastTransitionTime": rfc3339(NOW)}
        found = pod("p", **more)
        found["status"]["conditions"].append(target)
        return found

    found = disrupted_pod("EvictionByEvictionAPI")
    assert reset_stale_condition(found, NOW + 20) == [RequeueAfter(100)]
    (patch,) = reset_stale_condition(found, NOW + 120)
    assert isinstance(patch, Patch) and patch.subresource == "status"
    stays = get_condition(patch.patch["status"]["conditions"], "DisruptionTarget")
    assert (stays["status"], "reason" in stays) == ("False", False)
    assert reset_stale_condition(merge_patch(deep_copy(found), patch.patch), NOW + 500) == []
    for other in (
        disrupted_pod("TerminationByKubelet"),
        disrupted_pod("PreemptionByScheduler", deleting=True),
        disrupted_pod("x", phase="Failed"),
    ):
        assert reset_stale_condition(other, NOW + 500) == []


@pytest.mark.parametrize("seed", tiered(range(12)))
def test_budget_status_converges_despite_crashes(seed):
    faults = {"conflict": 0.1, "lost_request": 0.1, "lost_answer": 0.1, "crash": 0.05}
    simulation = Simulation(seed, [DisruptionController, StaleDisruptionController], **faults)
    world, rng = simulation.world, simulation.rng
    plain = {"name": "web", "namespace": "default"}
    owner = world.put("replicasets.apps", {**replica_set("web", 6), "metadata": dict(plain)})
    world.put(BUDGETS, {**budget(maxUnavailable="50%"), "metadata": dict(plain)})
    for n in range(8):
        found = pod(f"web-{n}", owner=owner, node=None)
        labels = found["metadata"]["labels"]
        made = {"name": f"web-{n}", "namespace": "default", "labels": labels}
        references = found["metadata"]["ownerReferences"]
        world.put("pods", {**template(), "metadata": made | {"ownerReferences": references}, "status": {}})
        simulation.run_some(40)
        if rng.random() < 0.3:
            world.edit(BUDGETS, "default/web", {"status": {"disruptedPods": {f"web-{n}": rfc3339(0)}}}, "status")
        if rng.random() < 0.3:
            world.edit("replicasets.apps", "default/web", {"spec": {"replicas": rng.randrange(9)}})
    simulation.run()
    (found,), (sized,) = world.all(BUDGETS), world.all("replicasets.apps")
    replicas = sized["spec"]["replicas"]
    desired = replicas - -(-replicas // 2)
    assert found["status"]["currentHealthy"] == 8 and found["status"]["desiredHealthy"] == desired
    assert found["status"]["disruptionsAllowed"] == (8 - desired if replicas else 0)
    writes = world.writes
    simulation.run()
    assert world.writes == writes
