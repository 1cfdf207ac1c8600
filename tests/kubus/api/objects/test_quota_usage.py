"""The quota usage of objects, and which quotas apply to them."""

import pytest

from kubus.api.objects.quota.amounts import amount, amounts, format_amounts, to_resource_list
from kubus.api.objects.quota.pod_resources import pod_limits, pod_requests
from kubus.api.objects.quota.usage import (
    RESOURCE_CLAIMS,
    DeviceContext,
    describe_missing_resources,
    group_resource_of,
    matching_resource_names,
    quota_applies,
    total,
    usage,
)

NOW = 1_700_000_000.0


def container(name: str = "c", requests: dict | None = None, limits: dict | None = None, **more) -> dict:
    return {"name": name, "resources": {"requests": requests or {}, "limits": limits or {}}, **more}


def pod(*containers: dict, init: tuple[dict, ...] = (), phase: str = "Pending", **spec) -> dict:
    return {
        "metadata": {"name": "p", "namespace": "n"},
        "spec": {"containers": list(containers) or [container()], "initContainers": list(init), **spec},
        "status": {"phase": phase},
    }


@pytest.mark.parametrize(
    ("one", "other", "sum_"),
    [
        ("1Gi", "512Mi", "1536Mi"),
        ("1Gi", "1000", "1073742824"),
        ("500m", "1", "1500m"),
        ("500m", "500m", "1"),
        ("0", "1Gi", "1Gi"),
        ("1", "1Gi", "1073741825"),
        ("1k", "0", "1k"),
        ("1500000Ki", "0", "1500000Ki"),
    ],
)
def test_sums_keep_their_format(one, other, sum_):
    assert str(amount(one) + amount(other)) == sum_


def test_amounts_in_a_message():
    assert format_amounts(amounts({"pods": "1", "cpu": "1500m"})) == "cpu=1500m,pods=1"


@pytest.mark.parametrize(
    ("of", "requests"),
    [
        (pod(container(requests={"cpu": "1"}), container(requests={"cpu": "500m"})), {"cpu": "1500m"}),
        (pod(container(requests={"cpu": "1"}), init=(container(requests={"cpu": "2"}),)), {"cpu": "2"}),
        (pod(container(requests={"cpu": "1"}), init=(container(requests={"cpu": "500m"}),)), {"cpu": "1"}),
        (
            pod(container(requests={"cpu": "1"}), init=(container(requests={"cpu": "1"}, restartPolicy="Always"),)),
            {"cpu": "2"},
        ),
        (
            pod(
                container(requests={"cpu": "1"}),
                init=(
                    container(requests={"cpu": "1"}, restartPolicy="Always"),
                    container(requests={"cpu": "3"}),
                ),
            ),
            {"cpu": "4"},
        ),
        (pod(container(requests={"cpu": "1"}), overhead={"cpu": "250m", "memory": "1Mi"}),
         {"cpu": "1250m", "memory": "1Mi"}),
        (pod(container(requests={"cpu": "1"}), resources={"requests": {"cpu": "3"}}), {"cpu": "3"}),
    ],
)  # fmt: skip
def test_pod_usage_includes_its_requests(of, requests):
    assert to_resource_list(pod_requests(of)) == requests


def test_overhead_is_added_only_to_existing_limits():
    of = pod(container(limits={"cpu": "1"}), overhead={"cpu": "250m", "memory": "1Mi"})
    assert to_resource_list(pod_limits(of)) == {"cpu": "1250m"}


def test_usage_of_a_pod():
    of = pod(container(requests={"cpu": "1", "memory": "1Gi", "example.com/gpu": "2"}, limits={"cpu": "2"}))
    assert to_resource_list(usage("pods", of, NOW)) == {
        "count/pods": "1",
        "pods": "1",
        "cpu": "1",
        "requests.cpu": "1",
        "memory": "1Gi",
        "requests.memory": "1Gi",
        "requests.example.com/gpu": "2",
        "limits.cpu": "2",
    }


@pytest.mark.parametrize(("phase", "uses"), [("Running", True), ("Succeeded", False), ("Failed", False)])
def test_a_pod_that_ended_is_only_counted(phase, uses):
    assert ("pods" in usage("pods", pod(phase=phase), NOW)) is uses


def test_a_pod_whose_time_is_over_is_only_counted():
    of = pod()
    of["metadata"] |= {"deletionTimestamp": "2023-11-14T22:13:00Z", "deletionGracePeriodSeconds": 10}
    assert "pods" not in usage("pods", of, NOW)
    assert "pods" in usage("pods", of, NOW - 15)


def test_usage_of_a_claim_by_its_class():
    claim = {
        "metadata": {"name": "c"},
        "spec": {"storageClassName": "gold", "resources": {"requests": {"storage": "1.5Gi"}}},
        "status": {"allocatedResources": {"storage": "2Gi"}},
    }
    assert to_resource_list(usage("persistentvolumeclaims", claim, NOW)) == {
        "persistentvolumeclaims": "1",
        "count/persistentvolumeclaims": "1",
        "requests.storage": "2Gi",
        "gold.storageclass.storage.k8s.io/persistentvolumeclaims": "1",
        "gold.storageclass.storage.k8s.io/requests.storage": "2Gi",
    }


@pytest.mark.parametrize(
    ("spec", "node_ports", "load_balancers"),
    [
        ({"type": "ClusterIP", "ports": [{}]}, "0", "0"),
        ({"type": "NodePort", "ports": [{}, {}]}, "2", "0"),
        ({"type": "LoadBalancer", "ports": [{}]}, "1", "1"),
        ({"type": "LoadBalancer", "ports": [{}, {"nodePort": 1}], "allocateLoadBalancerNodePorts": False}, "1", "1"),
    ],
)
def test_usage_of_a_service(spec, node_ports, load_balancers):
    used = to_resource_list(usage("services", {"metadata": {}, "spec": spec}, NOW))
    assert (used["services.nodeports"], used["services.loadbalancers"]) == (node_ports, load_balancers)
    assert used["services"] == "1"


@pytest.mark.parametrize(
    ("name", "resource"),
    [
        ("pods", "pods"),
        ("limits.memory", "pods"),
        ("requests.example.com/gpu", "pods"),
        ("hugepages-2Mi", "pods"),
        ("requests.storage", "persistentvolumeclaims"),
        ("gold.storageclass.storage.k8s.io/requests.storage", "persistentvolumeclaims"),
        ("services.loadbalancers", "services"),
        ("configmaps", "configmaps"),
        ("count/deployments.apps", "deployments.apps"),
        ("nonsense", ""),
    ],
)
def test_quota_name_maps_to_its_resource(name, resource):
    assert group_resource_of(name) == resource
    assert matching_resource_names(resource, [name, "other"]) == ([name] if resource else [])


def quota(hard: dict, **spec) -> dict:
    return {"metadata": {"name": "q", "namespace": "n"}, "spec": {"hard": hard, **spec}}


@pytest.mark.parametrize(
    ("spec", "of", "speaks"),
    [
        ({}, pod(), True),
        ({"scopes": ["Terminating"]}, pod(), False),
        ({"scopes": ["Terminating"]}, pod(activeDeadlineSeconds=0), True),
        ({"scopes": ["NotTerminating"]}, pod(), True),
        ({"scopes": ["BestEffort"]}, pod(), True),
        ({"scopes": ["BestEffort"]}, pod(container(requests={"cpu": "1"})), False),
        ({"scopes": ["NotBestEffort"]}, pod(container(limits={"memory": "1"})), True),
        ({"scopes": ["PriorityClass"]}, pod(priorityClassName="high"), True),
        ({"scopes": ["PriorityClass"]}, pod(), False),
        ({"scopes": ["CrossNamespacePodAffinity"]}, pod(), False),
        (
            {"scopes": ["CrossNamespacePodAffinity"]},
            pod(affinity={"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"namespaces": ["x"]}]}}),
            True,
        ),
        (
            {"scopeSelector": {"matchExpressions": [
                {"scopeName": "PriorityClass", "operator": "In", "values": ["high"]}]}},
            pod(priorityClassName="high"),
            True,
        ),
        (
            {"scopeSelector": {"matchExpressions": [
                {"scopeName": "PriorityClass", "operator": "NotIn", "values": ["high"]}]}},
            pod(),
            True,
        ),
        (
            {"scopeSelector": {"matchExpressions": [{"scopeName": "PriorityClass", "operator": "DoesNotExist"}]}},
            pod(priorityClassName="high"),
            False,
        ),
    ],
)  # fmt: skip
def test_a_scoped_quota_counts_only_pods_in_its_scope(spec, of, speaks):
    assert quota_applies(quota({"pods": "1"}, **spec), "pods", of, ["pods"]) is speaks


def test_a_scoped_quota_speaks_of_no_other_kind():
    assert not quota_applies(quota({"services": "1"}, scopes=["Terminating"]), "services", {}, ["services"])


def test_containers_must_declare_the_limited_resources():
    of = pod(container("a", requests={"cpu": "1"}), container("b"))
    assert describe_missing_resources(of, ["cpu", "limits.memory", "pods"]) == "cpu for: b; limits.memory for: a,b"
    assert describe_missing_resources(of, ["pods", "requests.ephemeral-storage"]) == ""


def test_total_has_exactly_the_resources_of_the_quota():
    of = quota({"pods": "5", "requests.cpu": "3", "services": "1"})
    found = [pod(container(requests={"cpu": "1", "memory": "1"})), pod(phase="Failed")]
    assert to_resource_list(total(of, "pods", found, NOW)) == {"pods": "1", "requests.cpu": "1"}
    assert to_resource_list(total(of, "services", [], NOW)) == {"services": "0"}


def test_pod_level_resources_replace_the_values_that_containers_must_specify():
    spec = {"containers": [{"name": "a"}]}
    assert describe_missing_resources({"spec": spec}, ["requests.cpu"]) == "requests.cpu for: a"
    assert (
        describe_missing_resources({"spec": spec | {"resources": {"limits": {"memory": "1Gi"}}}}, ["requests.cpu"])
        == ""
    )


def test_a_resource_claim_is_charged_for_its_worst_case():
    options = [{"deviceClassName": name, "count": count} for name, count in (("a", 1), ("a", 3), ("b", 2))]
    requests = [{"firstAvailable": options}, {"exactly": {"deviceClassName": "b", "allocationMode": "All"}}]
    used = usage(RESOURCE_CLAIMS, {"metadata": {}, "spec": {"devices": {"requests": requests}}}, 0)
    assert [str(used[f"{name}.deviceclass.resource.k8s.io/devices"]) for name in "ab"] == ["3", "34"]


def test_the_claim_for_extended_resources_is_not_charged_again_for_its_pods_requests():
    container = {"resources": {"requests": {"example.com/gpu": "2"}}}
    owner = {"metadata": {"name": "p", "uid": "1"}, "spec": {"containers": [container]}}
    metadata = {
        "annotations": {"resource.kubernetes.io/extended-resource-claim": "true"},
        "ownerReferences": [owner["metadata"] | {"controller": True}],
    }
    claim = {
        "metadata": metadata,
        "spec": {"devices": {"requests": [{"exactly": {"deviceClassName": "gpu", "count": 2}}]}},
    }
    classes = [{"metadata": {"name": "gpu"}, "spec": {"extendedResourceName": "example.com/gpu"}}]
    used = usage(RESOURCE_CLAIMS, claim, 0, DeviceContext(classes, {"p": owner}.get))
    assert "requests.example.com/gpu" not in used
    assert str(used["requests.deviceclass.resource.kubernetes.io/gpu"]) == "2"
    assert str(usage(RESOURCE_CLAIMS, claim, 0, DeviceContext(classes))["requests.example.com/gpu"]) == "2"
