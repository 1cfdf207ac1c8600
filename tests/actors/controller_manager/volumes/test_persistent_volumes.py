"""Tests for binding, provisioning, reclaiming and protecting PersistentVolumes."""

import asyncio
import dataclasses
from pathlib import Path
from typing import Any

import pytest

from kubus.actors.controller_manager.control_loop.actions import ConfirmAbsent, Create, Delete, EmitEvent, Patch
from kubus.actors.controller_manager.volumes.local_volumes.controller import LocalVolumeController
from kubus.actors.controller_manager.volumes.persistent_volume import protection, provisioner
from kubus.actors.controller_manager.volumes.persistent_volume.claims import (
    PROVISIONER_ANNOTATIONS,
    ClaimContext,
    choose_volume,
    reconcile_claim,
)
from kubus.actors.controller_manager.volumes.persistent_volume.controller import (
    EphemeralVolumeController,
    PersistentVolumeBinder,
    PvcProtectionController,
    PvProtectionController,
)
from kubus.actors.controller_manager.volumes.persistent_volume.volumes import reconcile_volume
from kubus.api.addons import LOCAL_PATH
from kubus.api.objects.volume_matching import mismatch_reason
from tests.actors.controller_manager.objects import metadata
from tests.actors.controller_manager.objects import pod as bound_pod
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

Object = dict[str, Any]

DATA_DIR = Path("/data")
ALL = [
    PersistentVolumeBinder,
    PvcProtectionController,
    PvProtectionController,
    EphemeralVolumeController,
    LocalVolumeController,
]
FAULTS = {"conflict": 0.05, "lost_request": 0.05, "lost_answer": 0.05, "crash": 0.01}


def claim(name: str = "data", size: str = "1Gi", storage_class: str | None = "", **more: Any) -> Object:
    spec: Object = {"accessModes": more.pop("modes", ["ReadWriteOnce"]), "resources": {"requests": {"storage": size}}}
    if storage_class is not None:
        spec["storageClassName"] = storage_class
    spec |= more.pop("spec", {})
    status = more.pop("status", {"phase": "Pending"})
    found = metadata(name, **more)
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": found, "spec": spec, "status": status}


def volume(
    name: str = "pv", size: str = "1Gi", storage_class: str = "", phase: str = "Available", **more: Any
) -> Object:
    spec: Object = {
        "accessModes": more.pop("modes", ["ReadWriteOnce"]),
        "capacity": {"storage": size},
        "storageClassName": storage_class,
        "hostPath": {"path": more.pop("path", "/tmp/x")},
        "persistentVolumeReclaimPolicy": more.pop("policy", "Retain"),
    }
    if to := more.pop("to", None):
        meta = to["metadata"]
        spec["claimRef"] = {"name": meta["name"], "namespace": meta["namespace"], "uid": meta["uid"]}
    spec |= more.pop("spec", {})
    found = metadata(name, namespace=None, **more)
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": found, "spec": spec, "status": {"phase": phase}}


def storage_class(name: str = "standard", mode: str = "Immediate", made_by: str = provisioner.PROVISIONER) -> Object:
    made = metadata(name, namespace=None)
    return {"metadata": made, "provisioner": made_by, "reclaimPolicy": "Delete", "volumeBindingMode": mode}


def context(*volumes: Object, of: Object | None = None, node: Object | None = None, default: str = "") -> ClaimContext:
    return ClaimContext(volumes, of, default, node, DATA_DIR)


def events(actions: list[Any]) -> list[str]:
    return [action.reason for action in actions if isinstance(action, EmitEvent)]


def test_smallest_matching_volume_is_chosen():
    volumes = [volume("big", "5Gi"), volume("fits", "2Gi"), volume("small", "1Mi"), volume("taken", phase="Bound")]
    assert choose_volume(claim(size="1Gi"), context(*volumes))["metadata"]["name"] == "fits"


@pytest.mark.parametrize(
    "other",
    [
        volume(storage_class="fast"),
        volume(modes=["ReadOnlyMany"]),
        volume(spec={"volumeMode": "Block"}),
        volume(deletionTimestamp="2024-01-01T00:00:00Z"),
        volume(to=claim("other")),
        volume(phase="Released"),
        volume(spec={"volumeAttributesClassName": "gold"}),
    ],
)
def test_mismatched_volume_is_skipped(other):
    assert choose_volume(claim(), context(other)) is None


def test_terminating_claim_is_bound_to_an_existing_volume_but_not_provisioned():
    marks = dict.fromkeys(PROVISIONER_ANNOTATIONS, provisioner.PROVISIONER)
    terminating = claim(storage_class="standard", annotations=marks, deletionTimestamp="2024-01-01T00:00:00Z")
    assert reconcile_claim(terminating, context(of=storage_class())) == []
    reserved = volume(storage_class="standard", phase="Bound", to=terminating)
    patches = reconcile_claim(terminating, context(reserved, of=storage_class()))
    assert any(patch.patch.get("spec", {}).get("volumeName") == "pv" for patch in patches)


def test_prebound_volume_wins_regardless_of_selector():
    wanted = claim(spec={"selector": {"matchLabels": {"tier": "db"}}})
    free, labelled = volume("free"), volume("labelled", labels={"tier": "db"})
    assert choose_volume(wanted, context(free, labelled)) is labelled
    mine = volume("mine", "9Gi", "another-class", to=wanted)
    assert choose_volume(wanted, context(free, labelled, mine)) is mine


def test_a_volume_with_fewer_access_modes_is_chosen_before_a_smaller_one():
    shared, large = volume("shared", modes=["ReadWriteOnce", "ReadWriteMany"]), volume("large", "9Gi")
    assert choose_volume(claim(), context(shared, large)) is large


def test_mismatch_reason_is_reported():
    assert mismatch_reason(claim(size="2Gi"), volume()) == "requested PV is too small"
    assert mismatch_reason(claim(storage_class="a"), volume()) == "storageClassName does not match"
    assert mismatch_reason(claim(), volume()) == ""


def test_a_binding_takes_four_writes_and_then_nothing():
    wanted, free = claim(), volume()
    (first,) = reconcile_claim(wanted, context(free))
    assert isinstance(first, Patch) and first.patch["spec"]["claimRef"]["uid"] == wanted["metadata"]["uid"]
    held = volume(to=wanted)
    (second,) = reconcile_claim(wanted, context(held))
    assert (second.patch["status"], second.subresource) == ({"phase": "Bound"}, "status")
    held = volume(to=wanted, phase="Bound")
    (third,) = reconcile_claim(wanted, context(held))
    assert third.patch["spec"] == {"volumeName": "pv"}
    named = {**wanted, "spec": wanted["spec"] | {"volumeName": "pv"}}
    named["metadata"] = named["metadata"] | {"annotations": third.patch["metadata"]["annotations"]}
    (fourth,) = reconcile_claim(named, context(held))
    assert fourth.patch["status"]["capacity"] == {"storage": "1Gi"}
    assert reconcile_claim(named | {"status": fourth.patch["status"]}, context(held)) == []


def test_claim_without_class_or_volume_gets_event():
    assert events(reconcile_claim(claim(), context())) == ["FailedBinding"]
    assert events(reconcile_claim(claim(storage_class="none"), context())) == ["ProvisioningFailed"]


def test_classless_claim_gets_default_class_retroactively():
    (write,) = reconcile_claim(claim(storage_class=None), context(default="standard"))
    assert write.patch["spec"] == {"storageClassName": "standard"}
    assert events(reconcile_claim(claim(storage_class=""), context(default="standard"))) == ["FailedBinding"]


def test_a_claim_of_a_class_gets_a_new_volume():
    waiting = claim(storage_class="standard")
    (mark,) = reconcile_claim(waiting, context(of=storage_class()))
    waiting["metadata"]["annotations"] = mark.patch["metadata"]["annotations"]
    create, event = reconcile_claim(waiting, context(of=storage_class()))
    made = create.obj
    assert made["spec"]["local"] == {"path": f"/data/volumes/pvc-{waiting['metadata']['uid']}"}
    assert made["spec"]["claimRef"]["uid"] == waiting["metadata"]["uid"]
    assert event.reason == "ProvisioningSucceeded"
    block = claim(
        storage_class="standard", spec={"volumeMode": "Block"}, annotations=waiting["metadata"]["annotations"]
    )
    assert events(reconcile_claim(block, context(of=storage_class()))) == ["ProvisioningFailed"]
    other = storage_class(made_by="example.com/nfs")
    (mark,) = reconcile_claim(waiting, context(of=other))
    waiting["metadata"]["annotations"] = mark.patch["metadata"]["annotations"]
    assert events(reconcile_claim(waiting, context(of=other))) == ["ExternalProvisioning"]


@pytest.mark.parametrize(
    ("image", "provisioners"), [(LOCAL_PATH.image, ["kubus.dev/hostpath"]), ("rancher/local-path-provisioner:v1", [])]
)
def test_kinds_provisioner_is_served_only_while_its_deployment_is_the_built_in_one(image, provisioners):
    simulation = Simulation(0, ALL)
    world = simulation.world
    own = storage_class(made_by="rancher.io/local-path") | {"metadata": {"name": "own"}, "parameters": {"a": "b"}}
    world.put("storageclasses.storage.k8s.io", own)
    world.put("persistentvolumeclaims", plain(claim(storage_class="own")))
    simulation.run()
    assert world.all("persistentvolumes") == []
    template = {"metadata": {"labels": LOCAL_PATH.labels}, "spec": {"containers": [{"name": "c", "image": image}]}}
    spec = {"selector": {"matchLabels": LOCAL_PATH.labels}, "template": template}
    world.put("namespaces", {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": LOCAL_PATH.namespace}})
    names = {"name": LOCAL_PATH.name, "namespace": LOCAL_PATH.namespace}
    world.put("deployments.apps", {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": names, "spec": spec})
    simulation.run()
    volumes = world.all("persistentvolumes")
    assert [each["metadata"]["annotations"]["pv.kubernetes.io/provisioned-by"] for each in volumes] == provisioners


@pytest.mark.parametrize(
    ("made_by", "settings", "refused"),
    [
        ("kubus.dev/hostpath", {"parameters": {"encrypted": "true"}}, 'the parameter "encrypted"'),
        ("rancher.io/local-path", {"parameters": {"a": "b", "pathPattern": "c"}}, 'the parameter "pathPattern"'),
        ("kubus.dev/disk", {"mountOptions": ["noexec, sync"]}, 'the mount option "sync"'),
    ],
)
def test_setting_of_a_class_that_cannot_be_applied_fails_the_provisioning(made_by, settings, refused):
    waiting = claim(storage_class="standard")
    given = dataclasses.replace(context(of=storage_class(made_by=made_by) | settings), provisioners=(made_by,))
    waiting["metadata"]["annotations"] = reconcile_claim(waiting, given)[0].patch["metadata"]["annotations"]
    (event,) = reconcile_claim(waiting, given)
    assert event.reason == "ProvisioningFailed" and f"{refused} is not supported" in event.message


def test_a_class_can_delay_provisioning_until_the_first_consumer():
    late = storage_class(mode="WaitForFirstConsumer")
    waiting = claim(
        storage_class="standard", annotations={"volume.kubernetes.io/storage-provisioner": provisioner.PROVISIONER}
    )
    assert events(reconcile_claim(waiting, context(of=late))) == ["WaitForFirstConsumer"]
    node = {"metadata": {"name": "w1", "labels": {"kubernetes.io/hostname": "w1"}}}
    waiting["metadata"]["annotations"] |= selected()
    create = reconcile_claim(waiting, context(of=late, node=node))[0]
    assert isinstance(create, Create)
    assert create.obj["metadata"]["annotations"]["volumes.kubus.dev/unused"] == "true"


def test_claim_stays_pending_if_named_volume_is_taken_or_too_small():
    wanted = claim(spec={"volumeName": "pv"})
    assert events(reconcile_claim(wanted, context(volume(to=claim("other"))))) == ["FailedBinding"]
    assert events(reconcile_claim(wanted, context(volume(size="1Mi")))) == ["VolumeMismatch"]
    assert reconcile_claim(wanted, context()) == []


def test_a_bound_claim_whose_volume_is_gone_is_lost():
    bound = claim(spec={"volumeName": "pv"}, annotations={"pv.kubernetes.io/bind-completed": "yes"})
    bound["status"] = {"phase": "Bound"}
    actions = reconcile_claim(bound, context())
    assert actions[0].patch["status"].items() >= {"phase": "Lost", "capacity": None}.items()
    assert events(actions) == ["ClaimLost"]
    assert events(reconcile_claim(bound, context(volume(to=claim("other"))))) == ["ClaimMisbound"]


def test_volume_phase_follows_its_claim():
    assert reconcile_volume(volume(phase="Pending"), None)[1][0].patch["status"]["phase"] == "Available"
    held = claim(spec={"volumeName": "pv"})
    assert reconcile_volume(volume(to=held), held)[1][0].patch["status"]["phase"] == "Bound"
    absent, released = reconcile_volume(volume(to=held, phase="Bound"), None)[1]
    assert absent == ConfirmAbsent("persistentvolumeclaims", "default", "data", held["metadata"]["uid"])
    assert released.patch["status"]["phase"] == "Released"
    again = claim()  # of the same name, and yet another
    assert len(reconcile_volume(volume(to=held, phase="Bound"), again)[1]) == 2


def test_a_released_volume_is_deleted_with_its_directory():
    gone = claim()
    assert reconcile_volume(volume(to=gone, phase="Released"), None) == (None, [])
    path, (delete,) = reconcile_volume(volume(to=gone, phase="Released", policy="Delete"), None)
    assert path == Path("/tmp/x")
    assert isinstance(delete, Delete)
    recycled = reconcile_volume(volume(to=gone, phase="Released", policy="Recycle"), None)
    assert events(recycled[1]) == ["VolumeFailedRecycle"]


@pytest.mark.parametrize("path", ["/etc", "/tmp", "/tmp/../etc", "/data/volumes/pvc-other", "/data/volumes/../x"])
def test_only_supported_volumes_are_deleted(path):
    annotations = {"pv.kubernetes.io/provisioned-by": provisioner.PROVISIONER}
    mine = volume("pvc-1", to=claim(), phase="Released", policy="Delete", path=path, annotations=annotations)
    assert reconcile_volume(mine, None) == (None, [])
    foreign = volume("pvc-1", to=claim(), phase="Released", policy="Delete", path=path)
    directory, actions = reconcile_volume(foreign, None)
    assert directory is None
    assert events(actions) == ["VolumeFailedDelete"]


def test_the_binder_never_removes_a_provisioned_volume_by_its_path():
    """After a restore into a second data directory, that path is the original cluster's volume."""
    annotations = {"pv.kubernetes.io/provisioned-by": provisioner.PROVISIONER}
    path = "/tmp/original/volumes/pvc-1"
    restored = volume("pvc-1", to=claim(), phase="Released", policy="Delete", path=path, annotations=annotations)
    assert reconcile_volume(restored, None) == (None, [])


def test_volumes_and_claims_in_use_keep_their_finalizer():
    held = claim()
    (add,) = protection.reconcile_finalizer("persistentvolumeclaims", held, protection.CLAIM_FINALIZER, False)
    assert add.patch["metadata"]["finalizers"] == ["kubernetes.io/pvc-protection"]
    held["metadata"] |= {"finalizers": ["kubernetes.io/pvc-protection"], "deletionTimestamp": "2024-01-01T00:00:00Z"}
    assert protection.reconcile_finalizer("persistentvolumeclaims", held, protection.CLAIM_FINALIZER, True) == []
    (drop,) = protection.reconcile_finalizer("persistentvolumeclaims", held, protection.CLAIM_FINALIZER, False)
    assert drop.patch["metadata"]["finalizers"] is None


def plain(obj: Object) -> Object:
    kept = {key: value for key, value in obj["metadata"].items() if key in ("name", "namespace", "annotations")}
    return {**obj, "metadata": kept}


@pytest.mark.parametrize("seed", tiered(range(10)))
def test_claims_bind_one_to_one_despite_faults(seed, tmp_path):
    simulation = Simulation(seed, ALL, **FAULTS)
    world = simulation.world
    for number in range(3):
        world.put("persistentvolumes", plain(volume(f"pv-{number}", "1Gi", "manual", phase="Pending")))
        world.put("persistentvolumeclaims", plain(claim(f"c-{number}", "1Gi", "manual")))
    world.put("persistentvolumeclaims", plain(claim("made", storage_class="standard")))
    simulation.run()
    claims = world.objects["persistentvolumeclaims"]
    volumes = world.objects["persistentvolumes"]
    assert {found["status"]["phase"] for found in claims.values()} == {"Bound"}
    named = [found["spec"]["volumeName"] for found in claims.values()]
    assert len(set(named)) == 4
    for found in claims.values():
        reference = volumes[found["spec"]["volumeName"]]["spec"]["claimRef"]
        assert reference["uid"] == found["metadata"]["uid"]
    assert {found["status"]["phase"] for found in volumes.values()} == {"Bound"}
    for key in ("default/c-0", "default/made"):
        world.remove("persistentvolumeclaims", claims[key])
    simulation.run()
    assert sorted(claims) == ["default/c-1", "default/c-2"]
    assert sorted(found["status"]["phase"] for found in volumes.values()) == ["Bound", "Bound", "Released"]


def test_claims_choose_different_volumes_before_the_cache_shows_their_choices():
    simulation = Simulation(0, [PersistentVolumeBinder])
    for number in range(3):
        simulation.world.put("persistentvolumes", plain(volume(f"pv-{number}", f"{number + 1}Gi", "manual")))
    simulation.run()
    for number in range(3):
        simulation.world.put("persistentvolumeclaims", plain(claim(f"c-{number}", "1Gi", "manual")))

    async def reconcile_each_claim_once() -> None:
        await simulation.begin()
        for number in range(3):
            await simulation.controllers[0]._reconcile(f"claim default/c-{number}")

    asyncio.run(reconcile_each_claim_once())
    chosen = [each["spec"].get("claimRef", {}).get("name") for each in simulation.world.all("persistentvolumes")]
    assert chosen == ["c-0", "c-1", "c-2"]


def test_claim_outlives_pod_and_ephemeral_claim_is_created():
    simulation = Simulation(1, ALL)
    world = simulation.world
    template = {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}}
    spec = {
        "containers": [{"name": "c", "image": "c:1"}],
        "volumes": [
            {"name": "kept", "persistentVolumeClaim": {"claimName": "data"}},
            {"name": "own", "ephemeral": {"volumeClaimTemplate": template}},
        ],
    }
    world.put("persistentvolumeclaims", plain(claim("data", storage_class=None)))
    world.put("pods", plain(bound_pod("user", spec=spec)))
    simulation.run()
    claims = world.objects["persistentvolumeclaims"]
    assert claims["default/user-own"]["metadata"]["ownerReferences"][0]["name"] == "user"
    assert {found["status"]["phase"] for found in claims.values()} == {"Bound"}
    world.remove("persistentvolumeclaims", claims["default/data"])
    simulation.run()
    assert "deletionTimestamp" in claims["default/data"]["metadata"]
    world.remove("pods", world.objects["pods"]["default/user"], graceful=False)
    simulation.run()
    assert "default/data" not in claims


def selected(name: str = "w1", **annotations: str) -> dict[str, str]:
    return {"volume.kubernetes.io/selected-node": name} | annotations


@pytest.mark.parametrize("domain", ["storageclass.kubernetes.io", "storageclass.beta.kubernetes.io"])
def test_binder_assigns_the_first_by_name_of_equally_new_default_classes(domain):
    simulation = Simulation(0, [PersistentVolumeBinder])
    world = simulation.world
    world.put("persistentvolumeclaims", plain(claim(storage_class=None)))
    for name in ("a", "b"):
        marked = {"name": name, "annotations": {f"{domain}/is-default-class": "true"}}
        world.put("storageclasses.storage.k8s.io", {"metadata": marked, "provisioner": "example.com/disks"})
    simulation.run()
    assert world.all("persistentvolumeclaims")[0]["spec"].get("storageClassName") == "a"


def test_a_bound_claim_keeps_its_capacity():
    """The resizer updates the claim's capacity, after it has also expanded the file system."""
    bound = claim(spec={"volumeName": "pv"}, annotations={"pv.kubernetes.io/bind-completed": "yes"})
    bound["status"] = {"phase": "Bound", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}}
    grown = volume(size="2Gi", to=bound, phase="Bound")
    assert reconcile_claim(bound, context(grown)) == []
    lost = bound | {"status": bound["status"] | {"phase": "Lost"}}
    (again,) = reconcile_claim(lost, context(grown))
    assert again.patch["status"]["capacity"] == {"storage": "2Gi"}


@pytest.mark.parametrize("seed", tiered(range(5)))
def test_claim_expands_despite_faults(seed):
    simulation = Simulation(seed, ALL, **FAULTS)
    world = simulation.world
    world.put("persistentvolumeclaims", plain(claim(storage_class=None)))
    simulation.run()
    world.edit("persistentvolumeclaims", "default/data", {"spec": {"resources": {"requests": {"storage": "3Gi"}}}})
    simulation.run()
    (found,), (holds,) = world.all("persistentvolumeclaims"), world.all("persistentvolumes")
    assert found["status"]["capacity"] == found["status"]["allocatedResources"] == {"storage": "3Gi"}
    assert holds["spec"]["capacity"] == {"storage": "3Gi"}
    writes = world.writes
    simulation.run()
    assert world.writes == writes


def test_a_volume_of_a_driver_is_left_to_its_resizer():
    bound = claim(size="2Gi", spec={"volumeName": "pv"}, annotations={"pv.kubernetes.io/bind-completed": "yes"})
    bound["status"] = {"phase": "Bound", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}}
    assert events(reconcile_claim(bound, context(volume(to=bound, phase="Bound")))) == ["ExternalExpanding"]


def test_external_provisioner_is_requested_after_node_selection():
    late = storage_class(mode="WaitForFirstConsumer", made_by="csi.example.com")
    assert events(reconcile_claim(claim(storage_class="standard"), context(of=late))) == ["WaitForFirstConsumer"]
    taken_up = claim(storage_class="standard", annotations=selected())
    (mark,) = reconcile_claim(taken_up, context(of=late, node={"metadata": {"name": "w1"}}))
    assert mark.patch["metadata"]["annotations"] == {
        "volume.kubernetes.io/storage-provisioner": "csi.example.com",
        "volume.beta.kubernetes.io/storage-provisioner": "csi.example.com",
    }


def test_unsuitable_selected_node_is_removed_from_claim():
    marked = selected(**{"volume.kubernetes.io/storage-provisioner": "kubernetes.io/no-provisioner"})
    waiting = claim(storage_class="standard", annotations=marked)
    late = storage_class(mode="WaitForFirstConsumer", made_by="kubernetes.io/no-provisioner")
    for node in ({"metadata": {"name": "w1"}}, None):  # without a free volume, and gone
        deselect, event = reconcile_claim(waiting, context(of=late, node=node))
        assert deselect.patch["metadata"]["annotations"] == {"volume.kubernetes.io/selected-node": None}
        assert event.reason == "FailedBinding"


def test_only_the_provisioner_of_a_claim_gives_up_its_deleted_node():
    waiting = claim(storage_class="standard", annotations=selected())
    deselect, _ = reconcile_claim(waiting, context(of=storage_class(mode="WaitForFirstConsumer")))
    assert deselect.patch["metadata"]["annotations"] == {"volume.kubernetes.io/selected-node": None}
    (mark,) = reconcile_claim(
        waiting, context(of=storage_class(mode="WaitForFirstConsumer", made_by="csi.example.com"))
    )
    assert "volume.kubernetes.io/selected-node" not in mark.patch["metadata"]["annotations"]


def test_a_pod_with_a_node_name_does_not_start_a_delayed_binding():
    simulation = Simulation(1, ALL)
    world = simulation.world
    world.put("storageclasses.storage.k8s.io", plain(storage_class("late", "WaitForFirstConsumer")))
    world.put("nodes", {"metadata": {"name": "w1"}})
    world.put("persistentvolumeclaims", plain(claim(storage_class="late")))
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
    world.put(
        "pods",
        plain(
            bound_pod("user", spec={"containers": [{"name": "c", "image": "c"}], "nodeName": "w1", "volumes": volumes})
        ),
    )
    simulation.run()
    assert not world.all("persistentvolumes")


def test_a_reserved_volume_without_a_class_is_bound_instead_of_a_new_one():
    simulation = Simulation(1, ALL)
    world = simulation.world
    world.put("persistentvolumes", plain(volume(spec={"claimRef": {"namespace": "default", "name": "data"}})))
    simulation.run()
    world.put("persistentvolumeclaims", plain(claim(storage_class="standard")))
    simulation.run()
    assert [found["spec"]["volumeName"] for found in world.all("persistentvolumeclaims")] == ["pv"]


@pytest.mark.parametrize(("former", "capacity"), [("1Gi", "1Gi"), ("small", "5Gi"), ("", "5Gi")])
def test_claim_gets_the_size_of_a_file_system_that_is_not_expanded_yet(former, capacity):
    waiting = claim(spec={"volumeName": "pv"}, annotations={"pv.kubernetes.io/bind-completed": "yes"})
    marks = {"volume.alpha.kubernetes.io/pre-resize-capacity": former}
    (patch,) = reconcile_claim(waiting, context(volume(size="5Gi", phase="Bound", to=waiting, annotations=marks)))
    assert patch.patch["status"]["capacity"] == {"storage": capacity}
