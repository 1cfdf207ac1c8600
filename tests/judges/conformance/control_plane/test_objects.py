"""sig-node and sig-storage: the API lifecycle of objects that need no containers."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.judges.conformance.access import STRATEGIC, Api, Refused
from tests.judges.conformance.pods import Space, config_map, container, pod, secret
from tests.judges.conformance.watching import watching

pytestmark = pytest.mark.sweep

POD = {"spec": pod(container(None))["spec"]}
CLAIM_SPEC = {
    "accessModes": ["ReadWriteOnce"],
    "storageClassName": "conformance",
    "resources": {"requests": {"storage": "1Gi"}},
}
VOLUME_SPEC = {
    "accessModes": ["ReadWriteOnce"],
    "storageClassName": "conformance",
    "capacity": {"storage": "1Gi"},
    "csi": {"driver": "nobody.example", "volumeHandle": "one"},
}
STORAGE, RESOURCE = "storage.k8s.io/v1", "resource.k8s.io/v1"
DEVICES = {"spec": {"devices": {"requests": [{"name": "one", "exactly": {"deviceClassName": "conformance"}}]}}}
SLICE_SPEC = {
    "driver": "nobody.example",
    "nodeName": "nowhere",
    "pool": {"name": "pool", "generation": 1, "resourceSliceCount": 1},
    "devices": [{"name": "one"}],
}

# behaviour -> (resource, kind, whether it is in a namespace, what it has besides metadata)
LIVES: dict[str, tuple[str, str, bool, dict[str, Any]]] = {
    "ConfigMap lifecycle": ("configmaps", "ConfigMap", True, {"data": {"k": "v"}}),
    "ConfigMap Update": ("configmaps", "ConfigMap", True, {"data": {"k": "v"}}),
    "Node, resource lifecycle": ("nodes", "Node", False, {"spec": {"unschedulable": True}}),
    "PodTemplate lifecycle": ("podtemplates", "PodTemplate", True, {"template": POD}),
    "PodTemplate, delete a collection": ("podtemplates", "PodTemplate", True, {"template": POD}),
    "lease API should be available": (
        "coordination.k8s.io/v1/leases",
        "Lease",
        True,
        {"spec": {"holderIdentity": "me", "leaseDurationSeconds": 30, "acquireTime": "2026-01-01T00:00:00.000001Z"}},
    ),
    "CRUD operations for deviceclasses": (f"{RESOURCE}/deviceclasses", "DeviceClass", False, {"spec": {}}),
    "CRUD operations for resourceclaims": (f"{RESOURCE}/resourceclaims", "ResourceClaim", True, DEVICES),
    "CRUD operations for resourceclaimtemplates": (
        f"{RESOURCE}/resourceclaimtemplates",
        "ResourceClaimTemplate",
        True,
        {"spec": DEVICES},
    ),
    "CRUD operations for resoureslices": (f"{RESOURCE}/resourceslices", "ResourceSlice", False, {"spec": SLICE_SPEC}),
    "CSIDriver, lifecycle": (f"{STORAGE}/csidrivers", "CSIDriver", False, {"spec": {"attachRequired": False}}),
    "CSINode, lifecycle": (f"{STORAGE}/csinodes", "CSINode", False, {"spec": {"drivers": []}}),
    "CSIStorageCapacity API": (
        f"{STORAGE}/csistoragecapacities",
        "CSIStorageCapacity",
        True,
        {"storageClassName": "conformance", "capacity": "1Gi"},
    ),
    "StorageClass, lifecycle": (
        f"{STORAGE}/storageclasses",
        "StorageClass",
        False,
        {"provisioner": "nobody.example", "reclaimPolicy": "Delete", "volumeBindingMode": "Immediate"},
    ),
    "VolumeAttributesClass, lifecycle": (
        f"{STORAGE}/volumeattributesclasses",
        "VolumeAttributesClass",
        False,
        {"driverName": "nobody.example", "parameters": {"iops": "100"}},
    ),
}


def api_version(resource: str) -> str:
    return resource.rpartition("/")[0] or "v1"


def made(resource: str, kind: str, name: str, label: str, fields: dict) -> dict:
    metadata = {"name": name, "labels": {"of": label}}
    return {"apiVersion": api_version(resource), "kind": kind, "metadata": metadata, **fields}


def holds(found: Any, wanted: Any) -> bool:
    """Return whether an object contains the expected fields. It may also have defaults."""
    if isinstance(wanted, dict):
        return all(key in found and holds(found[key], value) for key, value in wanted.items())
    if isinstance(wanted, list):
        found = found or []  # as in Kubernetes, an empty required list is returned as null
        return len(found) == len(wanted) and all(map(holds, found, wanted, strict=False))
    return found == wanted


@pytest.fixture
def life(request: pytest.FixtureRequest, api: Api, space: Space) -> Iterator[tuple[Space, str, str, str, dict]]:
    """The scope, resource, kind, label and fields of the objects under test, which are deleted afterwards."""
    resource, kind, is_namespaced, fields = LIVES[request.param]
    place = space if is_namespaced else Space(api, "")
    label = "".join(char for char in request.param.lower() if char.isalnum())
    yield place, resource, kind, label, fields
    place.delete_all(resource, f"of={label}")


@pytest.mark.parametrize("life", LIVES, indirect=True)
def test_resource_supports_all_verbs(life: tuple[Space, str, str, str, dict]):
    place, resource, kind, label, fields = life
    one, selector = f"{label}-1", f"of={label}"
    group, _, plural = resource.rpartition("/")
    served = place.api.json("GET", f"/apis/{group}" if group else "/api/v1")
    assert plural in {item["name"] for item in served["resources"]}
    created = place.create(resource, made(resource, kind, one, label, fields))
    assert holds(created, fields)
    assert holds(place.get(resource, one), fields)
    changed = place.patch(resource, one, {"metadata": {"labels": {"patched": "yes"}}})
    assert changed["metadata"]["labels"] == {"of": label, "patched": "yes"}
    place.modify(resource, one, lambda found: found["metadata"]["labels"].update(updated="yes"))
    labels = place.get(resource, one)["metadata"]["labels"]
    assert labels == {"of": label, "patched": "yes", "updated": "yes"}
    assert [item["metadata"]["name"] for item in place.list(resource, "updated=yes")] == [one]
    place.create(resource, made(resource, kind, f"{label}-2", label, fields))
    assert len(place.list(resource, selector)) == 2
    place.delete(resource, one)
    place.settle()
    assert not place.has(resource, one), f"{one} is gone"
    place.delete_all(resource, selector)
    place.settle()
    assert place.list(resource, selector) == [], "the collection is gone"


@pytest.mark.parametrize("life", ["CSIStorageCapacity API", "lease API should be available"], indirect=True)
def test_watch_reports_changes_of_an_object(life: tuple[Space, str, str, str, dict]):
    place, resource, kind, label, fields = life
    version = place.api.json("GET", place.path(resource))["metadata"]["resourceVersion"]
    place.create(resource, made(resource, kind, f"{label}-w", label, fields))
    place.delete(resource, f"{label}-w")
    with watching(place.api, place.path(resource), resourceVersion=version, labelSelector=f"of={label}") as watch:
        assert watch.next_of(f"{label}-w", 2) == ["ADDED", "DELETED"]


@pytest.mark.parametrize(
    ("behaviour", "resource"),
    [("ConfigMap, with empty-key", "configmaps"), ("Secrets, with empty-key", "secrets")],
)
def test_an_empty_key_is_refused(behaviour: str, resource: str, space: Space):
    of = config_map if resource == "configmaps" else secret
    with pytest.raises(Refused) as refused:
        space.create(resource, of("empty-key", {"": "value"}))
    assert refused.value.code == 422


@pytest.mark.parametrize(
    ("behaviour", "resource"),
    [("ConfigMap Volume, immutability", "configmaps"), ("Secrets Volume, immutability", "secrets")],
)
def test_only_metadata_of_an_immutable_object_changes(behaviour: str, resource: str, space: Space):
    of = config_map if resource == "configmaps" else secret
    first, second = of("immutable", {"k": "v"}), of("immutable", {"k": "w"})
    space.create(resource, first)
    assert space.update(resource, second)["data"] == second["data"]
    assert space.patch(resource, "immutable", {"immutable": True})["immutable"]
    as_text = {"data" if resource == "configmaps" else "stringData": {"k": "x"}}
    for change in (as_text, {"immutable": False}):
        with pytest.raises(Refused, match="422 Invalid"):
            space.patch(resource, "immutable", change)
        with pytest.raises(Refused, match="422 Invalid"):
            space.update(resource, space.get(resource, "immutable") | change)
    assert space.patch(resource, "immutable", {"metadata": {"labels": {"a": "b"}}})["metadata"]["labels"] == {"a": "b"}
    space.delete(resource, "immutable")
    assert not space.has(resource, "immutable")


def test_secret_is_patched_and_deleted_by_label(space: Space, whole: Space):
    """Secret patching"""
    space.create("secrets", made("secrets", "Secret", "one", "patching", {"stringData": {"k": "v"}}))
    assert [item["data"] for item in whole.list("secrets", "of=patching")] == [{"k": "dg=="}]
    patch = {"metadata": {"labels": {"patched": "yes"}}, "data": {"k": "eA=="}}
    space.patch("secrets", "one", patch, kind=STRATEGIC)
    assert holds(space.get("secrets", "one"), patch)
    assert space.patch("secrets", "one", {"stringData": {"k": "w"}})["data"] == {"k": "dw=="}
    space.delete_all("secrets", "patched=yes")
    assert whole.list("secrets", "of=patching") == []


def test_pod_template_is_replaced(space: Space):
    """PodTemplate, replace"""
    created = space.create("podtemplates", made("podtemplates", "PodTemplate", "one", "replaced", {"template": POD}))
    created["template"]["metadata"] = {"annotations": {"replaced": "yes"}}
    replaced = space.update("podtemplates", created)
    assert replaced["template"]["metadata"]["annotations"] == {"replaced": "yes"}
    assert space.get("podtemplates", "one") == replaced


def test_csiinline_volumes_should_support_pods_with_inline_volumes(space: Space):
    """CSIInlineVolumes should support Pods with inline volumes"""
    volume = {"name": "v", "csi": {"driver": "nobody.example", "volumeAttributes": {"a": "b"}}}
    other = pod(container(None), volumes=[volume], nodeSelector={"no": "node"}, labels={"of": "inline"})
    name = space.start(other)
    source = space.get("pods", name)["spec"]["volumes"][0]["csi"]
    assert (source["driver"], source["volumeAttributes"]) == ("nobody.example", {"a": "b"})
    assert [item["metadata"]["name"] for item in space.list("pods", "of=inline")] == [name]
    assert space.patch("pods", name, {"metadata": {"labels": {"x": "y"}}})["metadata"]["labels"]["x"] == "y"
    space.delete("pods", name)
    space.gone(name)


def test_persistent_volumes_claims_lifecycle(space: Space, api: Api):
    """PersistentVolumes(Claims), lifecycle"""
    whole, label = Space(api, ""), {"of": "pv-life"}
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "spec": VOLUME_SPEC}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": CLAIM_SPEC}
    for number in (1, 2):
        whole.create("persistentvolumes", {**volume, "metadata": {"name": f"pv-{number}", "labels": label}})
        space.create("persistentvolumeclaims", {**claim, "metadata": {"name": f"pvc-{number}", "labels": label}})
        for place, resource, name in (
            (whole, "persistentvolumes", f"pv-{number}"),
            (space, "persistentvolumeclaims", f"pvc-{number}"),
        ):
            uid = place.get(resource, name)["metadata"]["uid"]
            assert [item["metadata"]["uid"] for item in place.list(resource, "of=pv-life")] == [uid]
            assert place.patch(resource, name, {"metadata": {"labels": {"p": "q"}}})["metadata"]["labels"]["p"] == "q"
            updated = place.modify(resource, name, lambda found: found["metadata"]["labels"].update(u="v"))
            assert (updated["metadata"]["labels"]["u"], updated["metadata"]["uid"]) == ("v", uid)
        if number == 1:
            space.delete("persistentvolumeclaims", "pvc-1")
            whole.delete("persistentvolumes", "pv-1")
        else:
            space.delete_all("persistentvolumeclaims", "of=pv-life")
            whole.delete_all("persistentvolumes", "of=pv-life")
        space.settle()
        assert space.list("persistentvolumeclaims", "of=pv-life") == [], "the claim is gone"
        assert whole.list("persistentvolumes", "of=pv-life") == [], "the volume is gone"


def test_status_of_volumes_and_claims_is_read_patched_and_updated(space: Space, whole: Space):
    """PersistentVolumes(Claims), apply changes to a pv/pvc status"""

    def of_volume(reason: str) -> dict:
        return {"reason": reason, "message": f"{reason} by a test"}

    def of_claim(reason: str) -> dict:
        return {"conditions": [{"type": reason, "status": "True", **of_volume(reason)}]}

    volumes, claims = "persistentvolumes", "persistentvolumeclaims"
    whole.create(volumes, made(volumes, "PersistentVolume", "one", "status", {"spec": VOLUME_SPEC}))
    space.create(claims, made(claims, "PersistentVolumeClaim", "one", "status", {"spec": CLAIM_SPEC}))
    space.settle()
    for place, resource, status in ((whole, volumes, of_volume), (space, claims, of_claim)):
        assert len(place.list(resource, "of=status")) == 1
        assert place.get(resource, "one", "status")["status"]["phase"] == "Bound"
        patch, update = status("Patched"), status("Updated")
        assert holds(place.patch(resource, "one", {"status": patch}, "status")["status"], patch)
        updated = place.modify(resource, "one", lambda found, update=update: found["status"].update(update), "status")
        assert holds(updated["status"], update)


def test_volume_attachment_apply_changes_to_a_volumeattachment_status(api: Api):
    """VolumeAttachment, apply changes to a volumeattachment status"""
    whole, resource, name = Space(api, ""), f"{STORAGE}/volumeattachments", "attachment"
    spec = {"attacher": "nobody.example", "nodeName": "nowhere", "source": {"persistentVolumeName": "pv"}}
    whole.create(resource, made(resource, "VolumeAttachment", name, "attachment", {"spec": spec}))
    assert whole.patch(resource, name, {"metadata": {"labels": {"p": "q"}}})["metadata"]["labels"]["p"] == "q"
    assert not whole.get(resource, name, "status")["status"]["attached"]
    assert whole.patch(resource, name, {"status": {"attached": True}}, sub="status")["status"]["attached"]
    changed = whole.modify(resource, name, lambda found: found["status"].update(attached=False), "status")
    assert not changed["status"]["attached"]
    whole.delete(resource, name)
    whole.settle()
    assert not whole.has(resource, name), "it is gone"
