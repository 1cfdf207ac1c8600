"""The garbage collector deletes a dependent that is created while or after its owner is deleted."""

import pytest

from kubus.actors.controller_manager.garbage_collector.controller import OWNER_LOOKUP_DELAY_S
from tests.judges.conformance.control_plane.workloads import CONTROLLERS, controller, delete, reference
from tests.judges.conformance.pods import Space, config_map

MANAGER = "controller-manager@m1"
OFFSETS_S = (0, 0.001, 0.002, 0.004, 0.008, 0.016, 0.05, OWNER_LOOKUP_DELAY_S)

pytestmark = pytest.mark.parametrize("policy", ["Background", "Foreground"])


def create_dependent(space: Space, owner: dict) -> None:
    dependent = config_map("dependent")
    dependent["metadata"]["ownerReferences"] = [reference(owner, blockOwnerDeletion=True)]
    space.create("configmaps", dependent)


def test_no_pod_outlives_an_owner_that_is_deleted_while_it_creates_pods(space: Space, policy):
    for offset_s in OFFSETS_S:
        space.create(CONTROLLERS, controller("brief", 7))
        space.api.cluster.advance(offset_s)
        delete(space, CONTROLLERS, "brief", policy)
        space.settle()
        assert space.list(CONTROLLERS) == space.list("pods") == [], offset_s


def test_a_dependent_of_a_deleted_owner_is_deleted_without_delay(space: Space, policy):
    for offset_s in OFFSETS_S:
        owner = space.create("configmaps", config_map("owner"))
        delete(space, "configmaps", "owner", policy)
        space.api.cluster.advance(offset_s)
        create_dependent(space, owner)
        space.api.cluster.settle(quiet_s=OWNER_LOOKUP_DELAY_S / 10)
        assert not space.has("configmaps", "dependent") and not space.has("configmaps", "owner"), offset_s


@pytest.mark.parametrize(("fault", "cure"), [("pause", "resume"), ("stop_actor", "start_actor")])
def test_a_dependent_is_deleted_if_the_collector_was_away(space: Space, policy, fault, cure):
    cluster = space.api.cluster
    getattr(cluster, fault)(MANAGER)
    owner = space.create("configmaps", config_map("owner"))
    delete(space, "configmaps", "owner", policy)
    create_dependent(space, owner)
    getattr(cluster, cure)(MANAGER)
    space.settle()
    assert not space.has("configmaps", "dependent") and not space.has("configmaps", "owner")
