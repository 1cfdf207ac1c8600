"""Tests for the API discovery documents."""

import orjson

from kubus.actors.apiserver.resources.discovery import discovery
from kubus.actors.apiserver.resources.discovery.discovery import Discovery, version_info
from kubus.actors.apiserver.resources.discovery.priorities import Priority, sort_by_priority
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.resources.resource import Registry
from tests.actors.apiserver.generators import run_generator_to_end

DISCOVERY = Discovery(REGISTRY)


def test_every_resource_is_in_aggregated_and_unaggregated_discovery():
    listed = {
        (group, version, item["name"])
        for group, versions in REGISTRY.groups().items()
        for version in versions
        for item in discovery.api_resource_list(group, version, REGISTRY)["resources"]
    }
    aggregated = set()
    for core_only in (True, False):
        for group in orjson.loads(run_generator_to_end(DISCOVERY.aggregated_document(core_only)).body)["items"]:
            for version in group["versions"]:
                for item in version["resources"]:
                    at = (group["metadata"].get("name", ""), version["version"])
                    aggregated.add((*at, item["resource"]))
                    aggregated |= {
                        (*at, f"{item['resource']}/{s['subresource']}") for s in item.get("subresources", ())
                    }
    assert listed == aggregated
    assert {("", "v1", "pods"), ("", "v1", "pods/log"), ("apps", "v1", "deployments/scale")} <= listed


def test_discovery_entry_describes_its_resource():
    rows = discovery.api_resource_list("apps", "v1", REGISTRY)["resources"]
    assert [row["name"] for row in rows] == sorted(row["name"] for row in rows)
    assert next(item for item in rows if item["name"] == "deployments") == {
        "name": "deployments", "singularName": "deployment", "namespaced": True, "kind": "Deployment",
        "verbs": ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"],
        "shortNames": ["deploy"], "categories": ["all"], "storageVersionHash": "8aSe+NMegvE=",
    }  # fmt: skip
    scale = next(item for item in rows if item["name"] == "deployments/scale")
    assert (scale["kind"], scale["group"], scale["version"]) == ("Scale", "autoscaling", "v1")
    assert "storageVersionHash" not in scale


def test_storage_version_hashes_differ_by_version():
    def hash_of(group: str, version: str, name: str) -> str | None:
        rows = discovery.api_resource_list(group, version, REGISTRY)["resources"]
        return next(row for row in rows if row["name"] == name).get("storageVersionHash")

    assert hash_of("", "v1", "pods") == "xPOwRZ+Yhw8="  # as everywhere in Kubernetes
    assert hash_of("autoscaling", "v1", "horizontalpodautoscalers") == "qwQve8ut294="  # stored as v2
    assert hash_of("events.k8s.io", "v1", "events") == hash_of("", "v1", "events") == "r2yiGXH7wu8="
    assert hash_of("authorization.k8s.io", "v1", "subjectaccessreviews") is None


def test_groups():
    names = [group["name"] for group in DISCOVERY.api_group_list()["groups"]]
    assert "apps" in names and "" not in names
    assert DISCOVERY.api_group("apps")["preferredVersion"] == {"groupVersion": "apps/v1", "version": "v1"}
    assert DISCOVERY.api_group("nope") is None
    assert discovery.api_resource_list("nope", "v1", REGISTRY) is None
    assert discovery.api_versions("127.0.0.1:6443")["versions"] == ["v1"]


BUILT_IN_ORDER = [
    "apiregistration.k8s.io", "apps", "events.k8s.io", "authentication.k8s.io", "authorization.k8s.io", "autoscaling",
    "batch", "certificates.k8s.io", "networking.k8s.io", "policy", "rbac.authorization.k8s.io", "storage.k8s.io",
    "admissionregistration.k8s.io", "apiextensions.k8s.io", "scheduling.k8s.io", "coordination.k8s.io", "node.k8s.io",
]  # fmt: skip


def test_groups_are_in_the_order_of_kubernetes():
    """So that `kubectl get events` means those of the core group, and of other groups those that come first."""
    listed = [group["name"] for group in DISCOVERY.api_group_list()["groups"]]
    assert listed[: len(BUILT_IN_ORDER)] == BUILT_IN_ORDER
    assert listed[-1] == "metrics.k8s.io"
    assert [group for group in DISCOVERY.groups() if group] == listed
    assert DISCOVERY.groups()["autoscaling"] == ["v2", "v1"]


def test_the_order_follows_the_priorities():
    found = {
        ("b.io", "v1"): Priority(1000, 100), ("b.io", "v2beta1"): Priority(1000, 100),
        ("a.io", "v1alpha1"): Priority(1000, 100), ("last.io", "v1"): Priority(10, 1),
        ("first.io", "v1"): Priority(2000, 1), ("first.io", "v9"): Priority(1, 20),
    }  # fmt: skip
    assert sort_by_priority(found) == {
        "first.io": ["v9", "v1"], "a.io": ["v1alpha1"], "b.io": ["v1", "v2beta1"], "last.io": ["v1"],
    }  # fmt: skip
    assert list(sort_by_priority(found)) == ["first.io", "a.io", "b.io", "last.io"]
    assert list(sort_by_priority(found, by_api_service=True)) == ["first.io", "b.io", "a.io", "last.io"]


def test_short_names_are_unique_within_a_group_version():
    seen: set[tuple[str, str]] = set()
    for resource in REGISTRY:
        for name in (resource.plural, resource.singular, *resource.short_names):
            if (resource.api_version, name) in seen:
                assert name == resource.plural, f"{name} is taken"
            seen.add((resource.api_version, name))


def test_version():
    info = version_info()
    assert (info["major"], info["minor"], info["gitVersion"]) == ("1", "37", "v1.37.0")
    assert len(info["gitCommit"]) == 40


class TestRegistry:
    def test_look_ups(self):
        assert REGISTRY.lookup("apps", "v1", "deployments").kind == "Deployment"
        assert REGISTRY.by_kind("v1", "Pod").plural == "pods"
        assert REGISTRY.lookup("apps", "v1", "nope") is None

    def test_keys(self):
        assert REGISTRY.by_kind("v1", "Pod").key("default", "web") == b"/registry/pods/default/web"
        assert REGISTRY.by_kind("v1", "Node").key(None, "n") == b"/registry/nodes/n"
        deployment = REGISTRY.by_kind("apps/v1", "Deployment")
        assert deployment.key("default", "web") == b"/registry/apps/deployments/default/web"
        assert deployment.group_resource == "deployments.apps"
        assert REGISTRY.by_kind("events.k8s.io/v1", "Event").storage_prefix == b"/registry/events/"

    def test_adding_and_removing(self):
        registry = Registry([])
        pod = REGISTRY.by_kind("v1", "Pod")
        registry.add(pod)
        assert list(registry) == [pod]
        registry.remove(pod)
        assert len(registry) == 0
