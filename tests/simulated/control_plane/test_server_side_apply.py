"""Field ownership. `tests/processes/e2e/test_server_side_apply.py` has the cases that depend on kubectl."""

from tests.judges.conformance.access import JSON_PATCH, Object
from tests.judges.conformance.control_plane.workloads import DEPLOYMENTS, deployment, has_pods
from tests.judges.conformance.pods import Space, config_map


def apply(space: Space, resource: str, obj: Object, manager: str = "first") -> Object:
    path = space.path(resource, obj["metadata"]["name"])
    return space.api.json("PATCH", path, obj, "application/apply-patch+yaml", fieldManager=manager)


def owned_fields(obj: Object) -> dict[tuple[str, str, str], Object]:
    """Return the managed fields by manager, operation and subresource."""
    return {
        (entry["manager"], entry["operation"], entry.get("subresource", "")): entry["fieldsV1"]
        for entry in obj["metadata"].get("managedFields", ())
    }


def test_fields_that_are_no_longer_applied_are_removed(space: Space):
    apply(space, "configmaps", config_map("shrinks", {"a": "1", "b": "2"}))
    apply(space, "configmaps", config_map("shrinks", {"b": "2", "c": "3"}), "other")
    apply(space, "configmaps", config_map("shrinks", {"a": "1"}))
    assert space.get("configmaps", "shrinks")["data"] == {"a": "1", "b": "2", "c": "3"}
    apply(space, "configmaps", config_map("shrinks", {"c": "3"}), "other")
    assert space.get("configmaps", "shrinks")["data"] == {"a": "1", "c": "3"}


def test_components_own_what_they_write(space: Space):
    apply(space, DEPLOYMENTS, deployment("owned", 1))
    (of_pod,) = map(owned_fields, has_pods(space, "owned", 1))
    status = owned_fields(space.get(DEPLOYMENTS, "owned"))["kube-controller-manager", "Update", "status"]
    assert "f:readyReplicas" in status["f:status"] and "f:spec" not in status
    assert "f:containers" in of_pod["kube-controller-manager", "Update", ""]["f:spec"]
    assert "f:nodeName" not in of_pod["kube-controller-manager", "Update", ""]["f:spec"]
    assert "f:phase" in of_pod["kubelet", "Update", "status"]["f:status"]


def test_managed_fields_can_be_dropped(space: Space):
    apply(space, "configmaps", config_map("dropped", {"a": "1"}))
    reset = [{"op": "replace", "path": "/metadata/managedFields", "value": [{}]}]
    assert owned_fields(space.patch("configmaps", "dropped", reset, kind=JSON_PATCH)) == {}
    owned = owned_fields(apply(space, "configmaps", config_map("dropped", {"a": "1", "b": "2"})))
    assert owned["before-first-apply", "Update", ""] == {"f:data": {".": {}, "f:a": {}}}
    assert owned["first", "Apply", ""] == {"f:data": {"f:a": {}, "f:b": {}}}
