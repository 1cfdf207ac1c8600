"""The shared rules about Pods: state, containers, host ports, effective resources, taints and claims."""

import pytest

from kubus.api import features
from kubus.api.meta import condition_of, has_true_condition, is_terminating, parse_time
from kubus.api.objects import effective_resources, pods, resource_claims, services, taints
from kubus.api.objects.effective_resources import effective_limits, effective_requests, integer_amounts
from kubus.api.objects.pods import HostPort

SINCE = "2030-01-01T00:00:00Z"
SIDECAR = {"restartPolicy": "Always"}


def ready_pod(status="True", since=SINCE):
    return {
        "metadata": {},
        "status": {"conditions": [{"type": "Ready", "status": status, "lastTransitionTime": since}]},
    }


def cpu(amount, side="requests"):
    return {"resources": {side: {"cpu": amount}}}


@pytest.mark.parametrize(
    ("status", "phase", "is_terminal"),
    [(None, "Pending", False), ({"phase": "Unknown"}, "Unknown", False), ({"phase": "Failed"}, "Failed", True),
     ({"phase": "Succeeded"}, "Succeeded", True)],
)  # fmt: skip
def test_a_pod_is_active_until_it_finishes_or_is_deleted(status, phase, is_terminal):
    pod = {"metadata": {"deletionTimestamp": None}, "status": status}
    assert (pods.phase(pod), pods.is_terminal(pod), pods.is_active(pod)) == (phase, is_terminal, not is_terminal)
    pod["metadata"]["deletionTimestamp"] = SINCE
    assert is_terminating(pod) and not pods.is_active(pod)


def test_a_pod_is_available_after_it_has_been_ready_for_long_enough():
    since = parse_time(SINCE)
    assert [pods.is_available(ready_pod(), 10, since + waited) for waited in (9, 10)] == [False, True]
    assert not pods.is_available(ready_pod("Unknown"), 0, since) and not pods.is_ready(ready_pod("Unknown"))
    assert pods.is_available(ready_pod(since=None), 0, since)
    assert pods.available_at(ready_pod(since=None), 1) == pods.NEVER


def test_conditions_may_be_null_or_lack_a_type():
    assert condition_of({"status": {"conditions": None}}, "Ready") is None
    assert has_true_condition({"status": {"conditions": [{}, {"type": "Ready", "status": "True"}]}}, "Ready")


def test_the_lists_of_containers():
    spec = {
        "containers": [{"name": "main"} | SIDECAR],
        "initContainers": [{"name": "init"}, {"name": "sidecar"} | SIDECAR],
        "ephemeralContainers": [{"name": "debug"}],
    }
    lists = (pods.sidecars, pods.long_running_containers, pods.init_and_regular_containers, pods.all_containers)
    names = [" ".join(container["name"] for container in select(spec)) for select in lists]
    assert names == ["sidecar", "main sidecar", "init sidecar main", "init sidecar main debug"]


def test_sidecars_hold_host_ports_in_the_versions_that_count_them():
    spec = {
        "containers": [{"ports": [{"containerPort": 1}, {"hostPort": 80}]}],
        "initContainers": [
            {"ports": [{"hostPort": 81}]},
            {"ports": [{"hostPort": 82, "protocol": "UDP", "hostIP": "10.0.0.1"}]} | SIDECAR,
        ],
    }
    assert pods.host_ports(spec) == {("0.0.0.0", "TCP", 80), ("10.0.0.1", "UDP", 82)}
    with features.using(features.FeatureSet("1.33")):
        assert pods.host_ports(spec) == {("0.0.0.0", "TCP", 80)}


@pytest.mark.parametrize(
    ("other", "conflicts"),
    [(("10.0.0.1", "TCP", 80), True), (("0.0.0.0", "TCP", 80), True), (("10.0.0.2", "TCP", 80), False),
     (("0.0.0.0", "UDP", 80), False), (("0.0.0.0", "TCP", 81), False)],
)  # fmt: skip
def test_host_ports_conflict_on_the_same_or_any_address(other, conflicts):
    ports = [HostPort("10.0.0.1", "TCP", 80)], [HostPort(*other)]
    assert pods.host_ports_conflict(*ports) == pods.host_ports_conflict(*reversed(ports)) == conflicts


@pytest.mark.parametrize(
    ("spec", "millis"),
    [
        ({}, 300),
        ({"initContainers": [cpu("250m"), cpu("250m")]}, 300),
        ({"initContainers": [cpu("1")]}, 1000),
        ({"initContainers": [cpu("1"), cpu("50m") | SIDECAR]}, 1000),
        ({"initContainers": [cpu("50m") | SIDECAR, cpu("1")]}, 1050),
        ({"initContainers": [cpu("50m") | SIDECAR, cpu("50m") | SIDECAR]}, 400),
        ({"overhead": {"cpu": "10m"}}, 310),
        ({"overhead": {"cpu": "10m"}} | cpu("2"), 2010),
    ],
)
def test_effective_requests(spec, millis):
    assert effective_requests({"containers": [cpu("100m"), cpu("200m")]} | spec, integer_amounts) == {"cpu": millis}


def test_defaults_replace_only_omitted_requests():
    assert effective_requests({"containers": [{}, cpu("0"), cpu("1")]}, integer_amounts, {"cpu": 100}) == {"cpu": 1100}


def test_overhead_creates_no_limit():
    spec = {"containers": [cpu("1", "limits"), {}], "overhead": {"cpu": "10m", "memory": "1Mi"}}
    assert effective_limits(spec, integer_amounts) == {"cpu": 1010}


def test_extended_resources_have_a_domain_outside_kubernetes_io():
    names = ["cpu", "hugepages-2Mi", "kubernetes.io/a", "x.kubernetes.io/a", "requests.example.com/a", "example.com/a"]
    assert list(filter(effective_resources.is_extended_resource, names)) == ["example.com/a"]


def test_untolerated_taints_are_selected_by_effect():
    prefer, schedule, execute = [{"key": "a", "effect": e} for e in ("PreferNoSchedule", "NoSchedule", "NoExecute")]
    node_taints = [prefer, schedule, execute]
    assert taints.untolerated_taints(node_taints, None, taints.BLOCKING_EFFECTS) == [schedule, execute]
    assert taints.untolerated_taints(node_taints, [schedule], taints.EVICTING_EFFECTS) == [execute]
    assert taints.untolerated_taints(node_taints, [{"operator": "Exists"}], taints.BLOCKING_EFFECTS) == []


def test_the_claim_of_an_ephemeral_volume_is_named_after_the_pod():
    sources = [{"persistentVolumeClaim": {"claimName": "db"}}, {"ephemeral": {}}, {"emptyDir": {}}]
    assert [pods.volume_claim_name("web", {"name": "v"} | source) for source in sources] == ["db", "web-v", None]


def test_a_resource_claim_is_named_generated_pending_or_not_needed():
    templated = [{"name": name, "resourceClaimTemplateName": "t"} for name in ("generated", "pending", "unneeded")]
    pod = {
        "spec": {"resourceClaims": [{"name": "named", "resourceClaimName": "a"}, *templated]},
        "status": {"resourceClaimStatuses": [{"name": "generated", "resourceClaimName": "b"}, {"name": "unneeded"}]},
    }
    assert resource_claims.resource_claim_names(pod) == {
        "named": "a",
        "generated": "b",
        "pending": None,
        "unneeded": "",
    }


def test_an_endpoint_of_unknown_readiness_is_ready():
    endpoints = [{}, {"conditions": {"ready": None}}, {"conditions": {"ready": False}}]
    assert list(map(services.is_endpoint_ready, endpoints)) == [True, True, False]
