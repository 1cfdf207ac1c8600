"""Tests for the kubelet's Pod admission checks. The reasons, the messages and their order are those of Kubernetes."""

import pytest
from msgspec.structs import replace

from kubus.actors.kubelet.pods.admission import (
    NodeInfo,
    PodRejectedError,
    attach_limit_reason,
    check_admission,
    resources_to_free,
)
from kubus.api import features
from tests.actors.kubelet.sample_pods import container, pod

OS_LABEL, GPU = "kubernetes.io/os", "example.com/gpu"
ROOM = {"pods": "3", "cpu": "1", "memory": "1000", "ephemeral-storage": "1000", GPU: "1", "a.example/card": "0"}


def requesting(requests: dict[str, str], uid: str = "new", **spec):
    made = pod(container(resources={"requests": requests}), **spec)
    made["metadata"]["uid"] = uid
    return made


def rejection_of(made, **node_info) -> str:
    if (rejection := check_admission(made, NodeInfo(**node_info))) is None:
        return ""
    assert rejection.message.startswith("Pod was rejected: ")
    return f"{rejection.reason}: {rejection.message.removeprefix('Pod was rejected: ')}"


def test_a_pod_with_every_problem_is_rejected_for_the_first_that_remains():
    ports = [{"containerPort": 80, "hostPort": 8080}]
    security = {"sysctls": [{"name": "kernel.msgmax"}], "supplementalGroupsPolicy": "Strict"}
    made = pod(container(ports=ports), securityContext=security | {"appArmorProfile": {"type": "RuntimeDefault"}})
    made["spec"] |= {"os": {"name": "windows"}, "nodeSelector": {"disk": "ssd"}}
    made["metadata"] |= {"uid": "new", "labels": {OS_LABEL: "windows"}}
    node = {
        "metadata": {"name": "w1", "labels": {OS_LABEL: "linux"}},
        "spec": {"taints": [{"key": "k", "effect": "NoExecute"}]},
    }
    info = {"node": node, "allocatable": {"pods": "1"}, "others": [pod(container(ports=ports))]}
    info |= {"conditions": frozenset({"DiskPressure"}), "has_apparmor": False, "has_strict_groups": False}
    rejections = []
    for target, remedy in (
        (info, {"conditions": frozenset()}),
        (info, {"sysctls": ["kernel.msgmax"]}),
        (made["metadata"]["labels"], {OS_LABEL: "linux"}),
        (made["spec"]["os"], {"name": "linux"}),
        (info, {"has_strict_groups": True}),
        (info, {"allocatable": {"pods": "2"}}),
        (node["metadata"]["labels"], {"disk": "ssd"}),
        (info, {"others": [pod(container(ports=[{"containerPort": 80, "hostPort": 8081}]))]}),
        (made["spec"], {"tolerations": [{"operator": "Exists"}]}),
        (info, {"has_apparmor": True}),
    ):
        rejections.append(rejection_of(made, **info))
        target.update(remedy)
    assert rejection_of(made, **info) == ""
    assert rejections == [
        "Evicted: The node had condition: [DiskPressure]. ",
        'SysctlForbidden: forbidden sysctl: "kernel.msgmax" not allowlisted',
        f"PodOSSelectorNodeLabelDoesNotMatch: Failed to admit pod as the `{OS_LABEL}` label doesn't match node label",
        "PodOSNotSupported: Failed to admit pod as the OS field doesn't match node OS",
        "SupplementalGroupsPolicyNotSupported: SupplementalGroupsPolicy=Strict is not supported in this node",
        "OutOfpods: Node didn't have enough resource: pods, requested: 1, used: 1, capacity: 1",
        "NodeAffinity: Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector",
        "NodePorts: Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports",
        "TaintToleration: Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate",
        "AppArmor: Cannot enforce AppArmor: AppArmor is not enabled on the host",
    ]


@pytest.mark.parametrize(
    ("spec", "node_info"),
    [
        ({}, {"node": {"metadata": {"name": "w1", "labels": {OS_LABEL: "linux"}}}}),
        ({}, {"has_apparmor": False, "has_strict_groups": False}),
        ({"os": {"name": "linux"}}, {"node": {"metadata": {"name": "w1"}}}),
        ({"os": {"name": "linux"}, "nodeSelector": {"disk": "ssd"}}, {}),  # a static Pod, before its Node exists
        ({"securityContext": {"supplementalGroupsPolicy": "Merge"}}, {"has_strict_groups": False}),
        ({"securityContext": {"appArmorProfile": {"type": "Unconfined"}}}, {"has_apparmor": False}),
        ({"securityContext": {"supplementalGroupsPolicy": "Strict", "appArmorProfile": {"type": "Localhost"}}}, {}),
    ],
)
def test_a_pod_is_admitted_unless_it_needs_what_the_node_is_known_to_lack(spec, node_info):
    assert rejection_of(pod(**spec), **node_info) == ""


def test_the_apparmor_profile_of_any_container_needs_apparmor():
    confined = container("side", securityContext={"appArmorProfile": {"type": "Localhost"}})
    for made in (pod(container(), confined), pod(inits=(confined,))):
        assert rejection_of(made, has_apparmor=False).startswith("AppArmor: ")


@pytest.mark.parametrize(
    ("made", "conditions", "is_admitted"),
    [
        (pod(), "MemoryPressure", False),
        (requesting({"cpu": "1m"}), "MemoryPressure", True),
        (
            pod(tolerations=[{"key": "node.kubernetes.io/memory-pressure", "effect": "NoSchedule"}]),
            "MemoryPressure",
            True,
        ),
        (pod(tolerations=[{"key": "other", "operator": "Exists"}]), "MemoryPressure", False),
        (pod(tolerations=[{"operator": "Exists"}]), "DiskPressure", False),
        (requesting({"cpu": "1m"}), "DiskPressure MemoryPressure PIDPressure", False),
        (requesting({"cpu": "1m"}), "PIDPressure", False),
        (pod(priority=2_000_000_000), "DiskPressure", True),
    ],
)
def test_pressure_admits_critical_pods_and_memory_pressure_all_but_best_effort_pods(made, conditions, is_admitted):
    expected = "" if is_admitted else f"Evicted: The node had condition: [{conditions}]. "
    assert rejection_of(made, conditions=frozenset(conditions.split())) == expected


@pytest.mark.parametrize(
    ("name", "spec", "why"),
    [
        ("net/ipv4/tcp_syncookies", {"hostIPC": True}, ""),
        ("kernel.shm_rmid_forced", {"hostNetwork": True}, ""),
        ("kernel.sem", {}, ""),
        ("kernel.msgmax", {}, ""),
        ("kernel.sem_next_id", {}, "not allowlisted"),
        ("kernel.msx", {}, "not allowlisted"),
        ("kernel/shmmax", {}, "not allowlisted"),
        ("net.ipv4.tcp_syncookies", {"hostNetwork": True}, "not allowed with host net enabled"),
        *(
            (name, {"hostIPC": True}, "not allowed with host ipc enabled")
            for name in ("kernel.shm_rmid_forced", "kernel.sem", "kernel.msgmax", "fs.mqueue.msg_max")
        ),
    ],
)
def test_a_sysctl_must_be_safe_or_allowed_and_must_not_affect_the_host(name, spec, why):
    safe = "kernel.shm_rmid_forced" if spec.get("hostNetwork") else "net.ipv4.tcp_rmem"
    made = pod(securityContext={"sysctls": [{"name": safe}, {"name": name}]}, **spec)
    expected = why and f'SysctlForbidden: forbidden sysctl: "{name}" {why}'
    assert rejection_of(made, sysctls=["kernel.sem", "kernel.msg*", "fs.mqueue.*"]) == expected


@pytest.mark.parametrize(
    ("requests", "others", "shortage", "to_free"),
    [
        ({"cpu": "1", "memory": "1000", GPU: "1"}, [], None, {}),
        ({"cpu": "100m"}, [{"cpu": "100m"}], None, {}),
        ({"cpu": "400m"}, [{"cpu": "600m"}, {"memory": "1000"}], None, {}),
        ({"cpu": "0"}, [{"cpu": "2"}], None, {}),  # an overcommitted node has room for no request
        ({"cpu": "401m"}, [{"cpu": "500m"}, {"cpu": "100m"}], ("cpu", 401, 600, 1000), {"cpu": 1}),
        ({"cpu": "1"}, [{"cpu": "100m"}], ("cpu", 1000, 100, 1000), {"cpu": 100}),
        ({"cpu": "1001m"}, [], ("cpu", 1001, 0, 1000), {}),
        ({"cpu": "1", "memory": "1001"}, [{"cpu": "1"}], ("cpu", 1000, 1000, 1000), {}),
        ({"cpu": "1"}, [{"cpu": "200m"}] * 4, ("pods", 1, 4, 3), {"pods": 2, "cpu": 800}),
        ({"ephemeral-storage": "1001", "memory": "1001"}, [], ("memory", 1001, 0, 1000), {}),
        ({"a.example/card": "1", "ephemeral-storage": "1001"}, [], ("ephemeral-storage", 1001, 0, 1000), {}),
        ({GPU: "2", "a.example/card": "1"}, [{"a.example/card": "1"}], ("a.example/card", 1, 1, 0), {}),
        ({GPU: "1"}, [{GPU: "1"}], (GPU, 1, 1, 1), {GPU: 1}),
        ({"hugepages-2Mi": "2Mi"}, [], ("hugepages-2Mi", 2 << 20, 0, 0), {}),
    ],
)
def test_requests_must_fit_beside_those_of_the_other_pods(requests, others, shortage, to_free):
    made = requesting(requests)
    info = {"allocatable": ROOM, "others": [made, *map(requesting, others, "azby", strict=False)]}
    text = "OutOf{0}: Node didn't have enough resource: {0}, requested: {1}, used: {2}, capacity: {3}"
    assert rejection_of(made, **info) == (text.format(*shortage) if shortage else "")
    assert resources_to_free(made, NodeInfo(**info)) == to_free


def test_freeing_resources_does_not_help_a_pod_with_another_problem():
    info = NodeInfo({"metadata": {"name": "w1"}}, ROOM, [requesting({"cpu": "1"}, "other")])
    assert resources_to_free(requesting({"cpu": "1"}, nodeSelector={"disk": "ssd"}), info) == {}
    assert resources_to_free(requesting({"cpu": "1"}), replace(info, conditions=frozenset({"DiskPressure"}))) == {}


def test_a_node_without_allocatable_resources_has_room_for_no_pod():
    assert rejection_of(pod(), allocatable={}).startswith("OutOfpods: ")


def test_nothing_is_freed_on_a_node_whose_resources_are_not_checked():
    assert resources_to_free(requesting({"cpu": "1"}), NodeInfo()) == {}


def test_a_pod_does_not_conflict_with_its_own_host_port():
    made = pod(container(ports=[{"containerPort": 80, "hostPort": 8080}]))
    assert rejection_of(made, others=[made]) == ""


def test_other_pods_use_what_is_allocated_to_them_and_not_what_they_ask_for():
    others = [requesting({"cpu": "1"}, "resizing")]
    assert rejection_of(requesting({"cpu": "900m"}), allocatable=ROOM, others=others, request_of=lambda *_: 100) == ""


def test_only_an_extended_resource_may_be_missing_from_the_node():
    assert rejection_of(requesting({"example.com/licence": "1"}), allocatable=ROOM) == ""
    assert rejection_of(requesting({"hugepages-2Mi": "2Mi"}), allocatable=ROOM).startswith("OutOfhugepages-2Mi: ")


def test_dra_backed_resources_need_no_node_capacity():
    made = requesting({"a.example/card": "1"})
    assert rejection_of(made, allocatable=ROOM).startswith("OutOfa.example/card: ")
    made["status"]["extendedResourceClaimStatus"] = {"requestMappings": [{"resourceName": "a.example/card"}]}
    assert rejection_of(made, allocatable=ROOM) == ""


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


def test_a_pod_over_the_attachment_limit_is_rejected_with_its_volumes():
    error = PodRejectedError(attach_limit_reason(["wal", "data"]))
    assert (error.rejection.reason, str(error)) == ("VolumeAttachmentLimitExceeded", error.rejection.message)
    assert "unmounted volumes=[data wal], unattached volumes=[data wal]" in str(error)
