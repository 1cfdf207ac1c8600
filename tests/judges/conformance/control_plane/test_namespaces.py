"""sig-api-machinery: the status, finalizers and deletion of namespaces."""

import pytest

from tests.judges.conformance.access import STRATEGIC, Api
from tests.judges.conformance.pods import Space, condition_of, config_map, container, pod, space_of
from tests.judges.conformance.servers import service

pytestmark = pytest.mark.sweep

NAMESPACES = "namespaces"
HOLD = "conformance.example.com/hold"


def namespace(name: str) -> dict:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def test_namespace_apply_finalizer_to_a_namespace(whole: Space):
    """Namespace, apply finalizer to a namespace"""
    name, fake = "finalized", "e2e.example.com/fakeFinalizer"
    assert whole.create(NAMESPACES, namespace(name))["spec"]["finalizers"] == ["kubernetes"]
    found = whole.get(NAMESPACES, name)
    found["spec"]["finalizers"].append(fake)
    assert fake in whole.update(NAMESPACES, found, "finalize")["spec"]["finalizers"]
    assert whole.get(NAMESPACES, name)["spec"]["finalizers"] == ["kubernetes", fake]
    found = whole.get(NAMESPACES, name)
    found["spec"]["finalizers"].remove(fake)
    whole.update(NAMESPACES, found, "finalize")
    assert whole.get(NAMESPACES, name)["spec"]["finalizers"] == ["kubernetes"]


def test_namespace_apply_changes_to_a_namespace_status(whole: Space):
    """Namespace, apply changes to a namespace status"""
    name = "status-of-one"
    whole.create(NAMESPACES, namespace(name))
    assert whole.get(NAMESPACES, name, "status")["status"]["phase"] == "Active"
    condition = {"type": "StatusPatch", "status": "True", "reason": "E2E", "message": "Patched by an e2e test"}
    whole.patch(
        NAMESPACES,
        name,
        {"metadata": {"annotations": {"patched": "yes"}}, "status": {"conditions": [condition]}},
        "status",
    )
    assert condition_of(whole.get(NAMESPACES, name), "StatusPatch") == "True"
    more = {**condition, "type": "StatusUpdate", "message": "Updated by an e2e test"}
    whole.modify(NAMESPACES, name, lambda found: found["status"]["conditions"].append(more), "status")
    found = whole.get(NAMESPACES, name)["status"]
    assert [one["message"] for one in found["conditions"]] == [condition["message"], more["message"]]
    assert found["phase"] == "Active"


def test_namespace_deletion_removes_pods(api: Api):
    """namespace-deletion-removes-pods"""
    with space_of(api, "with-pods") as space:
        name = space.start(pod(container(None), terminationGracePeriodSeconds=0))
        space.ready(name)
    with space_of(api, "with-pods") as space:
        assert space.list("pods") == []


def test_namespace_deletion_removes_services(api: Api):
    """namespace-deletion-removes-services"""
    with space_of(api, "with-services") as space:
        space.create("services", service("web", {"port": 80}, selector={"app": "web"}))
    with space_of(api, "with-services") as space:
        assert space.list("services") == []


def test_namespace_is_updated_and_patched(space: Space, whole: Space):
    """
    Namespace, apply update to a namespace
    Namespace patching
    """
    updated = whole.modify(NAMESPACES, space.name, lambda found: found["metadata"]["labels"].update(updated="yes"))
    assert updated["metadata"]["labels"]["updated"] == "yes"
    whole.patch(NAMESPACES, space.name, {"metadata": {"labels": {"patched": "yes"}}}, kind=STRATEGIC)
    assert whole.get(NAMESPACES, space.name)["metadata"]["labels"] == updated["metadata"]["labels"] | {"patched": "yes"}


def test_ordered_namespace_deletion(api: Api, whole: Space):
    """Ordered Namespace Deletion"""
    with space_of(api, "ordered") as space:
        name = space.start(pod(container(None)))
        space.ready(name)
        space.patch("pods", name, {"metadata": {"finalizers": [HOLD]}})
        space.create("configmaps", config_map("needed"))
        whole.delete(NAMESPACES, "ordered")
        space.settle()
        assert "deletionTimestamp" in space.get("pods", name)["metadata"], "the pod is to go"
        assert condition_of(whole.get(NAMESPACES, "ordered"), "NamespaceContentRemaining") == "True"
        assert "deletionTimestamp" not in space.get("configmaps", "needed")["metadata"]
        space.patch("pods", name, {"metadata": {"finalizers": None}})
        space.settle()
        assert not space.has("configmaps", "needed"), "the ConfigMap goes too"
        assert not whole.has(NAMESPACES, "ordered"), "and the namespace"
        whole.create(NAMESPACES, namespace("ordered"))  # for the end of the fixture
