"""Tests for creating, reserving, deallocating and deleting ResourceClaims despite crashes."""

from typing import Any

import pytest

from kubus.actors.controller_manager.resource_claims.claims import FINALIZER
from kubus.actors.controller_manager.resource_claims.controller import ResourceClaimController
from kubus.actors.controller_manager.resource_claims.pods import CLAIMS, POD_CLAIM_ANNOTATION, TEMPLATES
from kubus.api import features
from kubus.api.meta import owner_reference
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

Object = dict[str, Any]

FAULTS = {"conflict": 0.05, "lost_request": 0.05, "lost_answer": 0.05, "crash": 0.03}
DEVICES = {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu", "allocationMode": "All"}}]}}


def pod(name: str = "train", **spec: Any) -> Object:
    claims = [{"name": "gpu", "resourceClaimTemplateName": "one-gpu"}, {"name": "net", "resourceClaimName": "shared"}]
    body = {"containers": [{"name": "c", "image": "c:1"}], "resourceClaims": claims, **spec}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "default"}, "spec": body}


def template() -> Object:
    metadata = {"name": "one-gpu", "namespace": "default"}
    return {"metadata": metadata, "spec": {"metadata": {"labels": {"a": "b"}}, "spec": DEVICES}}


def started(seed: int, **faults: float) -> Simulation:
    simulation = Simulation(seed, [ResourceClaimController], **faults)
    simulation.world.put(TEMPLATES, template())
    simulation.world.put(CLAIMS, {"metadata": {"name": "shared", "namespace": "default"}, "spec": DEVICES})
    simulation.world.put("pods", pod())
    return simulation


def allocate(simulation: Simulation) -> None:
    """As a scheduler does."""
    for key in list(simulation.world.objects[CLAIMS]):
        simulation.world.edit(CLAIMS, key, {"metadata": {"finalizers": [FINALIZER]}})
        simulation.world.edit(CLAIMS, key, {"status": {"allocation": {"devices": {}}}}, "status")


@pytest.mark.parametrize("seed", tiered(range(20)))
def test_template_claim_is_created_and_cleaned_up(seed):
    simulation = started(seed, **FAULTS)
    world = simulation.world
    simulation.run()
    (made,) = (claim for claim in world.all(CLAIMS) if claim["metadata"]["name"] != "shared")
    assert made["metadata"]["annotations"] == {POD_CLAIM_ANNOTATION: "gpu"} and made["metadata"]["labels"] == {"a": "b"}
    assert made["metadata"]["name"].startswith("train-gpu-") and made["spec"] == DEVICES
    (found,) = world.all("pods")
    noted = [{"name": "gpu", "resourceClaimName": made["metadata"]["name"]}]
    assert found["status"]["resourceClaimStatuses"] == noted
    assert made["metadata"]["ownerReferences"][0]["uid"] == found["metadata"]["uid"]

    allocate(simulation)
    simulation.run()
    for claim in world.all(CLAIMS):
        assert [one["uid"] for one in claim["status"]["reservedFor"]] == [found["metadata"]["uid"]]
    writes = world.writes
    simulation.run()
    assert world.writes == writes

    world.edit("pods", "default/train", {"status": {"phase": "Succeeded"}}, "status")
    simulation.run()
    (left,) = world.all(CLAIMS)
    assert left["metadata"]["name"] == "shared" and not left.get("status")


def test_claim_that_the_status_records_as_not_needed_is_not_created():
    simulation = Simulation(1, [ResourceClaimController])
    world, not_needed = simulation.world, [{"name": "gpu"}]
    world.put("pods", pod())
    world.edit("pods", "default/train", {"status": {"resourceClaimStatuses": not_needed}}, "status")
    world.put(TEMPLATES, template())
    simulation.run()
    assert list(world.all(CLAIMS)) == []
    assert world.objects["pods"]["default/train"]["status"]["resourceClaimStatuses"] == not_needed


def test_a_claim_that_is_in_use_stays_until_its_pod_is_gone():
    simulation = started(1)
    world = simulation.world
    simulation.run()
    allocate(simulation)
    simulation.run()
    world.remove(CLAIMS, world.objects[CLAIMS]["default/shared"])
    simulation.run()
    assert world.objects[CLAIMS]["default/shared"]["status"]["reservedFor"]
    world.remove("pods", world.objects["pods"]["default/train"], graceful=False)
    simulation.run()
    assert "default/shared" not in world.objects[CLAIMS]


def test_missing_template_is_reported_and_awaited():
    simulation = Simulation(2, [ResourceClaimController])
    simulation.world.put("pods", pod())
    simulation.run()
    assert simulation.recorder.events[-1][1] == "FailedResourceClaimCreation"
    simulation.world.put(TEMPLATES, template())
    simulation.run()
    assert len(simulation.world.all(CLAIMS)) == 1


def test_extended_resource_claim_is_deleted_with_its_pod():
    simulation = Simulation(3, [ResourceClaimController])
    world = simulation.world
    made = pod(resourceClaims=[])
    mapping = {"containerName": "c", "resourceName": "example.com/gpu", "requestName": "gpu"}
    status = {"resourceClaimName": "gpus", "requestMappings": [mapping]}
    world.put("pods", {**made, "status": {"extendedResourceClaimStatus": status}})
    (owner,) = world.all("pods")
    metadata = {"name": "gpus", "namespace": "default", "ownerReferences": [owner_reference({**made, **owner})]}
    world.put(CLAIMS, {"metadata": metadata, "spec": DEVICES})
    world.bind("default/train", "n1")
    allocate(simulation)
    simulation.run()
    (claim,) = world.all(CLAIMS)
    assert [one["uid"] for one in claim["status"]["reservedFor"]] == [owner["metadata"]["uid"]]
    world.edit("pods", "default/train", {"status": {"phase": "Succeeded"}}, "status")
    simulation.run()
    assert world.all(CLAIMS) == []


@pytest.mark.parametrize(("version", "blocks"), [("1.34", True), ("1.35", False)])
def test_generated_claim_does_not_block_the_deletion_of_its_pod(version, blocks):
    with features.using(features.FeatureSet(version)):
        simulation = started(0)
        simulation.run()
    (owner,) = (
        owner for claim in simulation.world.all(CLAIMS) for owner in claim["metadata"].get("ownerReferences", ())
    )
    assert owner.get("blockOwnerDeletion", False) == blocks
