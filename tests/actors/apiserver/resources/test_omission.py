"""Tests for dropping empty fields like Go's omitempty on create, patch and apply."""

import orjson
import pytest

from kubus.actors.apiserver.resources.apply.managers import FieldManager
from kubus.actors.apiserver.resources.apply.request import apply_configuration, decode_configuration, empty_object
from kubus.actors.apiserver.resources.patch.patch import apply_patch
from kubus.actors.apiserver.resources.prepare import prepare_for_create
from kubus.actors.apiserver.serializer.decode import decode, decode_as_kind
from tests.actors.apiserver.resources.objects import resource

JSON = "application/json"


def decoded(kind: str, **parts) -> dict:
    obj, warnings = decode(resource(kind), orjson.dumps(parts), JSON, "Strict")
    assert not warnings
    return {name: obj[name] for name in parts if name in obj}


@pytest.mark.parametrize("name", ["labels", "annotations", "finalizers", "ownerReferences", "managedFields"])
@pytest.mark.parametrize("empty", [{}, []])
def test_empty_metadata_fields_are_omitted(name, empty):
    if isinstance(empty, dict) == (name in ("labels", "annotations")):
        assert decoded("ConfigMap", metadata={"name": "a", name: empty}) == {"metadata": {"name": "a"}}


def test_empty_pod_lists_maps_and_scalars_are_omitted():
    container = {
        "name": "a",
        "args": [],
        "tty": False,
        "resources": {"limits": {}},
        "env": [{"name": "A", "value": ""}],
    }
    spec = {"nodeSelector": {}, "hostNetwork": False, "tolerations": [], "containers": [container]}
    assert decoded("Pod", spec=spec)["spec"] == {"containers": [{"name": "a", "resources": {}, "env": [{"name": "A"}]}]}


def test_pointers_structs_and_collection_items_are_kept():
    volume = {"name": "v", "emptyDir": {}}
    secure = {"privileged": False, "runAsUser": 0}
    spec = {"securityContext": {}, "volumes": [volume], "containers": [{"name": "a", "securityContext": secure}]}
    assert decoded("Pod", spec=spec) == {"spec": spec}
    assert decoded("ConfigMap", data={"empty": ""}, immutable=False) == {"data": {"empty": ""}, "immutable": False}
    assert decoded("Deployment", spec={"replicas": 0})["spec"] == {"replicas": 0}
    assert decoded("NetworkPolicy", spec={"podSelector": {}, "egress": [{}], "ingress": []})["spec"] == {
        "podSelector": {},
        "egress": [{}],
    }


def test_fields_without_omitempty_are_kept():
    assert decoded("PriorityClass", value=0) == {"value": 0}


def test_scaling_to_zero_replicas():
    scale, _ = decode_as_kind("autoscaling", "v1", "Scale", b'{"spec":{"replicas":0}}', JSON, "Strict")
    assert scale["spec"] == {}


@pytest.mark.parametrize(
    ("media", "patch"),
    [
        ("application/merge-patch+json", b'{"metadata":{"labels":{"a":null}},"data":{}}'),
        ("application/strategic-merge-patch+json", b'{"metadata":{"labels":{"a":null}}}'),
        ("application/json-patch+json", b'[{"op":"remove","path":"/metadata/labels/a"}]'),
    ],
)
def test_patch_that_removes_the_last_item_omits_the_field(media, patch):
    live = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "a", "labels": {"a": "b"}}}
    assert apply_patch(resource("ConfigMap"), live, patch, media)[0]["metadata"] == {"name": "a"}


def test_applied_empty_map_is_owned_but_omitted():
    body = b'{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"a","labels":{}},"data":{"k":""}}'
    config, _ = decode_configuration("v1", "ConfigMap", body)
    made = apply_configuration(
        empty_object(resource("ConfigMap")), config, FieldManager("me", "v1", "", "2026-01-01T00:00:00Z"), False
    )
    assert "labels" not in made["metadata"]
    assert made["data"] == {"k": ""}
    assert made["metadata"]["managedFields"][0]["fieldsV1"] == {"f:data": {"f:k": {}}, "f:metadata": {"f:labels": {}}}


@pytest.mark.parametrize(
    ("kind", "counts"),
    [
        ("StatefulSet", {"availableReplicas": 0, "replicas": 0}),
        ("ReplicaSet", {"replicas": 0}),
        ("PodDisruptionBudget", {"currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0}),
    ],
)
def test_a_status_begins_with_its_counts(kind, counts):
    obj, _ = decode(resource(kind), b'{"metadata":{"name":"a"},"spec":{}}', JSON)
    prepare_for_create(resource(kind), obj, "uid", "2026-01-01T00:00:00Z")
    assert obj["status"] == counts


def test_a_pod_without_ephemeral_containers_has_no_list_of_them():
    strategy = resource("Pod").strategy
    old = {"metadata": {"name": "a"}, "spec": {"containers": [{"name": "a"}]}}
    obj = {"metadata": {"name": "a"}, "spec": decoded("Pod", spec={"ephemeralContainers": []})["spec"]}
    strategy.prepare_for_subresource_update("ephemeralcontainers", obj, old)
    assert obj["spec"] == old["spec"] and "generation" not in obj["metadata"]
