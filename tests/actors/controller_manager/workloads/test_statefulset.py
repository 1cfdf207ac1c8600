"""Tests for StatefulSet ordering, identity, claims, revisions, and convergence despite crashes."""

import pytest

from kubus.actors.controller_manager.garbage_collector.controller import GarbageCollector
from kubus.actors.controller_manager.workloads.history import template_of
from kubus.actors.controller_manager.workloads.statefulset import reconcile as stateful_sets
from kubus.actors.controller_manager.workloads.statefulset.controller import StatefulSetController
from kubus.actors.controller_manager.workloads.statefulset.identity import ordinal_of, revision_of
from kubus.api import errors, features
from kubus.api.meta import deep_copy, is_terminating
from kubus.api.objects.pods import is_ready
from tests.actors.controller_manager.objects import Object, claim_spec, metadata, stateful_set, template
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

SEEDS = range(10)
FAULTS = {"conflict": 0.05, "lost_request": 0.05, "lost_answer": 0.05, "crash": 0.01}
SETS = "statefulsets.apps"


class World(Simulation):
    """A simulation of one StatefulSet, `default/db`."""

    def __init__(self, seed: int, found: Object, faults: dict[str, float] = FAULTS, collects: bool = False):
        super().__init__(seed, [StatefulSetController, *([GarbageCollector] if collects else [])], **faults)
        self.world.put(SETS, found)

    @property
    def pods(self) -> dict[int, Object]:
        found = {ordinal_of(self.set, pod["metadata"]["name"]): pod for pod in self.world.all("pods")}
        return {ordinal: found[ordinal] for ordinal in sorted(found)}

    @property
    def set(self) -> Object:
        return self.world.objects[SETS]["default/db"]

    @property
    def claims(self) -> list[str]:
        return sorted(claim["metadata"]["name"] for claim in self.world.all("persistentvolumeclaims"))

    @property
    def images(self) -> list[str]:
        return [pod["spec"]["containers"][0]["image"] for pod in self.pods.values()]

    def change(self, **spec) -> None:
        self.world.edit(SETS, "default/db", {"spec": spec})
        self.run()


def serving(pods: dict[int, Object]) -> set[int]:
    return {ordinal for ordinal, pod in pods.items() if is_ready(pod) and not is_terminating(pod)}


@pytest.mark.parametrize("seed", tiered(SEEDS))
def test_pods_are_created_in_order_with_names_and_claims(seed):
    world = World(seed, stateful_set(4))

    def in_order():
        pods = world.pods
        assert list(pods) == list(range(len(pods)))
        assert all(is_ready(pods[ordinal]) for ordinal in list(pods)[:-1])

    world.check = in_order
    world.run()
    assert list(world.pods) == [0, 1, 2, 3] == sorted(serving(world.pods))
    assert world.claims == [f"data-db-{ordinal}" for ordinal in range(4)]
    second = world.pods[1]
    assert (second["spec"]["hostname"], second["spec"]["subdomain"]) == ("db-1", "db")
    assert second["spec"]["volumes"] == [{"name": "data", "persistentVolumeClaim": {"claimName": "data-db-1"}}]
    labels = second["metadata"]["labels"]
    assert labels["statefulset.kubernetes.io/pod-name"] == "db-1" and labels["apps.kubernetes.io/pod-index"] == "1"
    status = world.set["status"]
    assert status["currentRevision"] == status["updateRevision"] == labels["controller-revision-hash"]
    counters = ("replicas", "readyReplicas", "availableReplicas", "currentReplicas", "updatedReplicas")
    assert [status[name] for name in counters] == [4] * 5


def test_claim_events_name_their_pod():
    world = World(0, stateful_set(1), faults={})
    world.run()
    assert [message for _, _, message in world.recorder.events] == [
        "create Claim data-db-0 Pod db-0 in StatefulSet db success",
        "create Pod db-0 in StatefulSet db successful",
    ]


def test_a_new_retention_policy_is_reported_as_an_update_of_each_pod():
    world = World(0, stateful_set(2), faults={})
    world.run()
    world.change(persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete", "whenScaled": "Retain"})
    updates = [message for _, reason, message in world.recorder.events if reason == "SuccessfulUpdate"]
    assert sorted(updates) == [f"update Pod db-{ordinal} in StatefulSet db successful" for ordinal in (0, 1)]


@pytest.mark.parametrize("seed", tiered(SEEDS))
def test_scaling_down_takes_the_highest_ordinal_first_and_keeps_the_claims(seed):
    world = World(seed, stateful_set(4))
    world.run()

    def from_above():
        pods = world.pods
        assert list(pods) == list(range(len(pods)))
        assert sum(map(is_terminating, pods.values())) <= 1

    world.check = from_above
    world.change(replicas=1)
    assert list(world.pods) == [0] and len(world.claims) == 4
    world.change(replicas=3)
    assert list(world.pods) == [0, 1, 2] and len(world.claims) == 4


@pytest.mark.parametrize("seed", tiered(SEEDS))
@pytest.mark.parametrize("policy", ["OrderedReady", "Parallel"])
@pytest.mark.parametrize("limit", [1, 2, "50%"])
def test_a_rolling_update_goes_down_from_the_highest_ordinal_within_its_limit(seed, limit, policy):
    rolling = {"type": "RollingUpdate", "rollingUpdate": {"partition": 0, "maxUnavailable": limit}}
    world = World(seed, stateful_set(5, updateStrategy=rolling, podManagementPolicy=policy))
    world.run()
    allowed = {1: 1, 2: 2, "50%": 2}[limit]

    def from_above():
        assert len(serving(world.pods)) >= 5 - allowed
        new = [ordinal for ordinal, pod in world.pods.items() if pod["spec"]["containers"][0]["image"] == "db:2"]
        assert len(new) <= allowed or max(set(range(5)) - set(new), default=-1) < max(new)

    world.check = from_above
    world.change(template=template("db:2"))
    assert world.images == ["db:2"] * 5
    status = world.set["status"]
    assert status["currentRevision"] == status["updateRevision"] == revision_of(world.pods[0])
    assert len(world.world.all("controllerrevisions.apps")) == 2


def test_recreated_pods_below_partition_keep_current_revision():
    rolling = {"type": "RollingUpdate", "rollingUpdate": {"partition": 2}}
    world = World(1, stateful_set(4, updateStrategy=rolling))
    world.run()
    world.change(template=template("db:2"))
    assert world.images == ["db:1", "db:1", "db:2", "db:2"]
    world.world.remove("pods", world.pods[0])
    world.run()
    assert world.images == ["db:1", "db:1", "db:2", "db:2"]
    status = world.set["status"]
    assert (status["currentReplicas"], status["updatedReplicas"]) == (2, 2)
    assert status["currentRevision"] != status["updateRevision"]
    world.change(updateStrategy={"rollingUpdate": {"partition": 0}})
    assert world.images == ["db:2"] * 4


def test_on_delete_updates_only_deleted_pods():
    world = World(2, stateful_set(3, updateStrategy={"type": "OnDelete"}))
    world.run()
    world.change(template=template("db:2"))
    assert world.images == ["db:1"] * 3
    world.world.remove("pods", world.pods[1])
    world.run()
    assert world.images == ["db:1", "db:2", "db:1"]


@pytest.mark.parametrize(("version", "completes"), [("1.36", False), ("1.37", True)])
def test_on_delete_update_completes_when_all_pods_are_replaced(version, completes):
    with features.using(features.FeatureSet(version)):
        world = World(2, stateful_set(1, updateStrategy={"type": "OnDelete"}))
        world.run()
        world.change(template=template("db:2"))
        assert world.set["status"]["currentRevision"] != world.set["status"]["updateRevision"]
        world.world.remove("pods", world.pods[0])
        world.run()
    assert (world.set["status"]["currentRevision"] == world.set["status"]["updateRevision"]) == completes


def test_rollback_reuses_existing_revision():
    world = World(3, stateful_set(2, revisionHistoryLimit=1))
    world.run()
    (first,) = world.world.all("controllerrevisions.apps")
    world.change(template=template("db:2"))
    world.change(template=template_of(first))
    revisions = {found["metadata"]["name"]: found["revision"] for found in world.world.all("controllerrevisions.apps")}
    assert revisions[first["metadata"]["name"]] == 3 and len(revisions) == 2
    for number in range(3, 7):
        world.change(template=template(f"db:{number}"))
    assert len(world.world.all("controllerrevisions.apps")) == 2  # the present one, and one old one


@pytest.mark.parametrize("seed", tiered(SEEDS))
def test_parallel_policy_does_not_wait_for_readiness(seed):
    world = World(seed, stateful_set(6, podManagementPolicy="Parallel"))
    world.fates["db:1"] = "never ready"
    world.run()
    assert list(world.pods) == list(range(6)) and serving(world.pods) == set()
    world.change(template=template("db:2"))  # what serves nobody is replaced without waiting for it
    assert world.images == ["db:2"] * 6 and len(serving(world.pods)) == 6
    world.change(replicas=2)
    assert list(world.pods) == [0, 1]


@pytest.mark.parametrize("seed", tiered(SEEDS))
def test_claims_are_deleted_according_to_retention_policy(seed):
    policy = {"whenDeleted": "Delete", "whenScaled": "Delete"}
    world = World(seed, stateful_set(3, persistentVolumeClaimRetentionPolicy=policy), {}, collects=True)
    world.run()
    world.change(replicas=1)
    assert world.claims == ["data-db-0"]
    world.change(replicas=2)
    assert world.claims == ["data-db-0", "data-db-1"] and list(world.pods) == [0, 1]
    world.world.remove(SETS, world.set)
    world.run()
    assert world.claims == [] and world.world.all("pods") == []


@pytest.mark.parametrize("is_orphaned", [False, True])
def test_no_pod_starts_on_a_claim_that_a_deleted_stateful_set_still_owns(is_orphaned):
    """The garbage collector would delete the claim, and the Pod's data would be lost when the Pod is replaced."""
    world, claims = World(0, stateful_set(1), {}), "persistentvolumeclaims"
    owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "deleted", "controller": True}
    world.world.put(claims, {"metadata": metadata("data-db-0", ownerReferences=[owner]), "spec": claim_spec()})
    world.run()
    assert world.pods == {}
    world.world.edit(claims, "default/data-db-0", {"metadata": {"finalizers": None}})
    if is_orphaned:
        world.world.edit(claims, "default/data-db-0", {"metadata": {"ownerReferences": None}})
    else:
        world.world.remove(claims, world.world.all(claims)[0])
    world.run()
    assert (list(world.pods), world.claims) == ([0], ["data-db-0"])


@pytest.mark.parametrize("seed", tiered(range(30)))
def test_stateful_set_converges_after_crashes_and_stops_writing(seed):
    world = World(seed, stateful_set(3, ordinals={"start": 5}))
    for number in range(4):
        world.run_some(80)
        world.world.edit(SETS, "default/db", {"spec": {"replicas": number + 1, "template": template(f"db:{number}")}})
    for pod in deep_copy(world.world.all("pods"))[:1]:
        world.world.edit("pods", f"default/{pod['metadata']['name']}", {"status": {"phase": "Failed"}}, "status")
    world.run()
    assert list(world.pods) == [5, 6, 7, 8] and world.images == ["db:3"] * 4
    writes = world.world.writes
    world.run()
    assert world.world.writes == writes


def test_revision_name_collision_is_resolved():
    world = World(4, stateful_set(1), {})
    world.run()
    (revision,) = world.world.all("controllerrevisions.apps")
    name = revision["metadata"]["name"]
    other = World(4, stateful_set(1), {})
    other.world.put("controllerrevisions.apps", {"metadata": metadata(name), "data": {"spec": {}}, "revision": 1})
    other.run()
    assert other.set["status"]["collisionCount"] == 1
    assert revision_of(other.pods[0]) == other.set["status"]["updateRevision"] != name


@pytest.mark.parametrize("rolling", [{"partition": 0}, {"partition": 0, "maxUnavailable": 1}])
@features.using(features.FeatureSet("1.36"))  # MaxUnavailableStatefulSet replaces all unavailable Pods at once
def test_parallel_update_stops_at_a_broken_pod_while_old_pods_are_not_available_yet(rolling):
    strategy = {"type": "RollingUpdate", "rollingUpdate": rolling}
    world = World(0, stateful_set(3, podManagementPolicy="Parallel", updateStrategy=strategy), {})
    world.run()
    world.fates["db:bad"] = "never ready"
    world.change(minReadySeconds=300, template=template("db:bad"))
    assert world.images == ["db:1", "db:1", "db:bad"]


@pytest.mark.parametrize("seed", tiered(SEEDS))
def test_update_without_a_partition_recreates_lower_ordinals_at_the_current_revision(seed):
    world = World(seed, stateful_set(3, updateStrategy={"type": "RollingUpdate"}))
    world.run()
    world.fates["db:bad"] = "never ready"
    world.change(template=template("db:bad"))
    world.world.remove("pods", world.pods[0])
    world.run()
    assert world.images == ["db:1", "db:1", "db:bad"]


def test_revision_that_differs_only_in_empty_fields_is_reused():
    world = World(0, stateful_set(1), {})
    world.run()
    (revision,) = world.world.all("controllerrevisions.apps")
    stored = deep_copy(revision["data"]["spec"]["template"])
    stored["metadata"]["creationTimestamp"] = None
    stored["spec"]["containers"][0] |= {"resources": {}, "env": []}
    revision["data"]["spec"]["template"] = stored  # as the informer lists it; a merge patch cannot store a null
    before = world.pods[0]["metadata"]["uid"]
    world.run()
    assert world.pods[0]["metadata"]["uid"] == before and len(world.world.all("controllerrevisions.apps")) == 1


def test_no_revision_is_created_during_foreground_deletion():
    held = template("db:1")
    held["metadata"]["finalizers"] = ["example.com/hold"]
    world = World(0, stateful_set(1, template=held), {}, collects=True)
    world.run()
    world._may_move = lambda pod: False
    world.world.remove(SETS, world.set, propagation="Foreground")
    world.run(limit=500)
    assert list(world.pods) == [0] and world.world.all("controllerrevisions.apps") == []


def test_stateful_set_controls_its_claims_unless_they_have_another_controller():
    world = World(0, stateful_set(2, persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"}), {})
    other = {"apiVersion": "v1", "kind": "Other", "name": "other", "uid": "other", "controller": True}
    world.world.put(
        "persistentvolumeclaims", {"metadata": metadata("data-db-1", ownerReferences=[other]), "spec": claim_spec()}
    )
    world.run()
    claims = world.world.objects["persistentvolumeclaims"]
    owners = [claims[f"default/data-db-{ordinal}"]["metadata"]["ownerReferences"] for ordinal in range(2)]
    assert [[(each["kind"], each["controller"]) for each in one] for one in owners] == [
        [("StatefulSet", True)],
        [("Other", True)],
    ]
    assert world.pods[0]["metadata"]["generateName"] == "db-"


def test_status_is_written_although_pods_are_rejected():
    world = World(0, stateful_set(1), {})
    create = world.world.client.create

    async def reject_pods(resource: str, *arguments) -> Object:
        if resource == "pods":
            raise errors.forbidden("pods", "db-0", "exceeded quota")
        return await create(resource, *arguments)

    world.world.client.create = reject_pods
    world.run_long(50)
    assert world.pods == {} and world.set["status"]["observedGeneration"] == 1


@pytest.mark.parametrize("start", [0, 2**31 - 1])
@pytest.mark.parametrize("policy", ["OrderedReady", "Parallel"])
def test_stateful_set_converges_over_several_bursts(monkeypatch, policy, start):
    monkeypatch.setattr(stateful_sets, "BURST_WRITES", 3)
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"partition": 0, "maxUnavailable": "100%"}}
    world = World(
        0,
        stateful_set(8, podManagementPolicy=policy, ordinals={"start": start}, updateStrategy=strategy),
        {},
        collects=True,
    )
    world.run()
    assert list(world.pods) == list(range(start, start + 8)) and len(world.claims) == 8
    retention = {"whenDeleted": "Delete", "whenScaled": "Delete"}
    world.change(template=template("db:2"), persistentVolumeClaimRetentionPolicy=retention)
    assert world.images == ["db:2"] * 8
    world.change(replicas=1)
    assert (list(world.pods), world.claims) == ([start], [f"data-db-{start}"])
