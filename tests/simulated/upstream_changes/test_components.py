"""Changes in the kubelet, the controllers and the audit log."""

import tempfile
from pathlib import Path
from types import SimpleNamespace

from kubus.actors.apiserver.monitoring.audit.policy import compile_policy
from kubus.actors.apiserver.request.request_info import parse_request_info
from kubus.actors.controller_manager.autoscaling.behavior import tolerance_of
from kubus.actors.controller_manager.control_loop.actions import Update
from kubus.actors.controller_manager.resource_claims.claims import reconcile_claim
from kubus.actors.controller_manager.resource_claims.pods import CLAIMS
from kubus.actors.controller_manager.volumes import unused_claims
from kubus.actors.kubelet.eviction.eviction import find_exceeded_storage_limit, has_ephemeral_storage_limit
from kubus.actors.kubelet.node.debug_endpoints import kubelet_configuration
from kubus.actors.kubelet.node.machine import detect_machine
from kubus.actors.kubelet.node.node import allocatable
from kubus.actors.kubelet.pods.admission import check_admission
from kubus.actors.kubelet.status.container_status import StatusInputs
from kubus.actors.kubelet.status.pod_status import generate_pod_status
from kubus.api.config import ClusterConfig, KubeletConfig, NodeConfig
from kubus.api.meta import get_condition
from tests.actors.apiserver.api_harness import ADMIN
from tests.actors.kubelet.node.world import World, scenario
from tests.actors.kubelet.sample_pods import NOW_S, container, pod, runtime, sandbox
from tests.simulated.upstream_changes.probes import changes_in


@changes_in(
    "1.35", before=["Created container: web", "Started container web"], after=["Container created", "Container started"]
)
def test_container_events_omit_the_name():
    messages = {}

    async def play(world: World) -> None:
        world.create(container("web"))
        await world.until(lambda: "Started" in {event["reason"] for event in world.api.events})
        messages.update({event["reason"]: event["message"] for event in world.api.events})

    with tempfile.TemporaryDirectory() as directory:
        scenario(Path(directory), play)
    return [messages["Created"], messages["Started"]]


@changes_in(
    "1.37",
    before=[None] * 4,
    after=["no pod sandbox exists", "pod sandbox is not ready", "pod sandbox has no IP address", None],
)
def test_sandbox_condition_says_why_it_is_false():
    observed = [(), (sandbox(ready=False),), (sandbox(ips=()),), (sandbox(),)]
    inputs = StatusInputs(NOW_S, runtime_name="containerd", host_ips=("192.0.2.1",))
    statuses = [generate_pod_status(pod(), runtime(sandboxes=sandboxes), {}, inputs) for sandboxes in observed]
    return [get_condition(status["conditions"], "PodReadyToStartContainers").get("message") for status in statuses]


@changes_in("1.37", before=True, after=False)
def test_ephemeral_storage_is_a_decimal_quantity():
    machine = detect_machine(Path("/"), KubeletConfig(), {}, "192.0.2.1")
    return any(amounts["ephemeral-storage"].endswith("i") for amounts in (machine.capacity, allocatable(machine)))


@changes_in("1.37", before=False, after=True)
def test_sidecar_is_evicted_above_its_storage_limit():
    sidecar = container("side", restartPolicy="Always", resources={"limits": {"ephemeral-storage": "1Mi"}})
    usage = SimpleNamespace(
        disk_bytes=2 << 20, containers=[SimpleNamespace(name="side", rootfs_bytes=2 << 20, logs_bytes=0)]
    )
    limited = pod(inits=(sidecar,))
    return has_ephemeral_storage_limit(limited) and find_exceeded_storage_limit(limited, usage) is not None


@changes_in("1.36", before=None, after="KubeletConfiguration")
def test_configz_has_a_kind():
    return kubelet_configuration(ClusterConfig(nodes={}), NodeConfig(roles=["kubelet"])).get("kind")


def test_kubelet_admits_more_tcp_sysctls():
    sysctls = [
        {"name": f"net.ipv4.{name}", "value": "0"} for name in ("tcp_slow_start_after_idle", "tcp_notsent_lowat")
    ]
    assert check_admission(pod(securityContext={"sysctls": sysctls})) is None


def test_claim_keeps_consumers_that_are_not_pods():
    other = {"apiGroup": "a.example", "resource": "things", "name": "consumer", "uid": "1"}
    reserved = [other, {"resource": "pods", "name": "deleted", "uid": "2"}]
    claim = {"metadata": {"name": "a", "namespace": "a"}, "status": {"reservedFor": reserved}}
    assert reconcile_claim(claim, lambda name: None)[-1] == Update(
        CLAIMS, claim | {"status": {"reservedFor": [other]}}, "status"
    )


def test_only_a_bound_claim_gets_the_condition_unused():
    metadata = {"name": "a", "namespace": "a", "uid": "1", "resourceVersion": "1"}
    pending, bound = ({"metadata": metadata, "status": {"phase": phase}} for phase in ("Pending", "Bound"))
    assert not unused_claims.reconcile(pending, [], 0) and unused_claims.reconcile(bound, [], 0)


def test_autoscaler_has_a_tolerance_for_each_direction():
    tolerance = tolerance_of(
        {"spec": {"behavior": {"scaleUp": {"tolerance": "0.5"}, "scaleDown": {"tolerance": "10m"}}}}
    )
    assert [tolerance.contains_ratio(ratio) for ratio in (0.98, 0.995, 1.4, 1.6)] == [False, True, True, False]


def test_audit_rule_can_match_all_groups():
    rule = {"level": "Metadata", "resources": [{"group": "*", "resources": ["events"]}]}
    policy = compile_policy({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [rule]}, "test")
    paths = ("/api/v1/events", "/apis/events.k8s.io/v1/events", "/api/v1/pods")
    assert [bool(policy.rule_for(ADMIN, parse_request_info("GET", path, ""))) for path in paths] == [True, True, False]
