"""Tests for the kubelet's Pod admission checks."""

import pytest

from kubus.actors.kubelet.pods.admission import NodeInfo, check_admission
from kubus.api import features
from tests.actors.kubelet.sample_pods import container, pod


def with_sysctl(name: str, **spec):
    made = pod(container())
    made["spec"] |= {"securityContext": {"sysctls": [{"name": name, "value": "1"}]}, **spec}
    return made


def test_ordinary_pod_is_admitted():
    assert check_admission(pod(container())) is None


def test_dra_backed_resources_need_no_node_capacity():
    gpu_pod = pod(container(resources={"requests": {"e.com/gpu": "1"}}))
    node_info = NodeInfo(allocatable={"pods": "1"})
    assert check_admission(gpu_pod, node_info).reason == "OutOfe.com/gpu"
    given = {"requestMappings": [{"resourceName": "e.com/gpu"}]}
    assert check_admission({**gpu_pod, "status": {"extendedResourceClaimStatus": given}}, node_info) is None


@pytest.mark.parametrize("name", ["kernel.shm_rmid_forced", "net.ipv4.tcp_syncookies", "net/ipv4/tcp_syncookies"])
def test_safe_sysctls_are_allowed(name):
    assert check_admission(with_sysctl(name)) is None


@pytest.mark.parametrize(
    ("name", "spec", "why"),
    [
        ("kernel.shmmax", {}, "not allowlisted"),
        ("net.ipv4.tcp_syncookies", {"hostNetwork": True}, "host net"),
        ("kernel.shm_rmid_forced", {"hostIPC": True}, "host ipc"),
    ],
)
def test_sysctls_that_affect_the_host_are_rejected(name, spec, why):
    ending = check_admission(with_sysctl(name, **spec))
    assert ending is not None
    assert ending.reason == "SysctlForbidden"
    assert why in ending.message


def test_pod_with_several_problems_gets_the_reason_that_kubernetes_reports():
    node = {"metadata": {"name": "w1", "labels": {}}}
    full, empty = NodeInfo(node, allocatable={"pods": "0"}), NodeInfo(node, allocatable={"pods": "1"})
    unsafe = with_sysctl("net.core.somaxconn", nodeSelector={"absent": "label"})
    safe = with_sysctl("net.ipv4.tcp_syncookies", nodeSelector={"absent": "label"})
    assert check_admission(unsafe, full).reason == "SysctlForbidden"
    assert check_admission(safe, full).reason == "OutOfpods"
    assert check_admission(safe, empty).reason == "NodeAffinity"


def test_pod_for_another_operating_system_is_rejected():
    linux = NodeInfo({"metadata": {"name": "w1", "labels": {"kubernetes.io/os": "linux"}}})
    assert check_admission(pod(os={"name": "linux"}), linux) is None
    assert check_admission(pod(os={"name": "windows"}), linux).reason == "PodOSNotSupported"
    labelled = pod()
    labelled["metadata"]["labels"] = {"kubernetes.io/os": "windows"}
    assert check_admission(labelled, linux).reason == "PodOSSelectorNodeLabelDoesNotMatch"


@pytest.mark.parametrize(
    ("version", "policy", "reason"), [("1.34", "Always", "NodePorts"), ("1.33", "Always", None), ("1.34", None, None)]
)
def test_host_ports_of_sidecars_conflict_from_kubernetes_1_34(version, policy, reason):
    init = container("side", restartPolicy=policy, ports=[{"containerPort": 80, "hostPort": 8080}])
    first, second = pod(inits=(init,)), pod(inits=(init,))
    second["metadata"]["uid"] = "u2"
    with features.using(features.FeatureSet(version)):
        rejection = check_admission(second, NodeInfo(others=[first, second]))
    assert (rejection and rejection.reason) == reason


@pytest.mark.parametrize(
    ("effect", "tolerations", "reason"),
    [
        ("NoExecute", [], "TaintToleration"),
        ("NoExecute", [{"key": "k", "value": "other"}], "TaintToleration"),
        ("NoExecute", [{"key": "k", "value": "v", "effect": "NoSchedule"}], "TaintToleration"),
        ("NoExecute", [{"key": "k", "value": "v", "effect": "NoExecute", "tolerationSeconds": 0}], None),
        ("NoSchedule", [], None),
    ],
)
def test_only_an_untolerated_no_execute_taint_rejects_a_pod(effect, tolerations, reason):
    node = {"metadata": {"name": "w1"}, "spec": {"taints": [{"key": "k", "value": "v", "effect": effect}]}}
    rejection = check_admission(pod(tolerations=tolerations), NodeInfo(node))
    assert (rejection and rejection.reason) == reason


def test_strict_supplemental_groups_require_runtime_support():
    made = pod(container(), securityContext={"supplementalGroupsPolicy": "Strict"})
    assert check_admission(made) is None
    ending = check_admission(made, NodeInfo(has_strict_groups=False))
    assert ending is not None
    assert ending.reason == "SupplementalGroupsPolicyNotSupported"
    merged = pod(container(), securityContext={"supplementalGroupsPolicy": "Merge"})
    assert check_admission(merged, NodeInfo(has_strict_groups=False)) is None
