"""Tests for the kubelet's Pod admission checks."""

import pytest

from kubus.actors.kubelet.pods.admission import NodeInfo, check_admission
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


def test_strict_supplemental_groups_require_runtime_support():
    made = pod(container(), securityContext={"supplementalGroupsPolicy": "Strict"})
    assert check_admission(made) is None
    ending = check_admission(made, NodeInfo(has_strict_groups=False))
    assert ending is not None
    assert ending.reason == "SupplementalGroupsPolicyNotSupported"
    merged = pod(container(), securityContext={"supplementalGroupsPolicy": "Merge"})
    assert check_admission(merged, NodeInfo(has_strict_groups=False)) is None
