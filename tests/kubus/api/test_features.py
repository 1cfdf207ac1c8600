"""The tables of versions and gates, the settings that they allow, and rules that follow them."""

import json
import re

import pytest

from kubus.actors.apiserver.resources.schema.gated_fields import drop_disabled_fields
from kubus.actors.proxy.nftables.family import IPV4
from kubus.actors.proxy.service import load_balancer_ips
from kubus.api import features, names
from kubus.api.config import ClusterConfig
from kubus.api.features import FeatureError, FeatureSet, tables
from kubus.api.features.fields import drop_disabled
from kubus.cel import literal_checks
from kubus.cel.environment import dynamic_environment
from kubus.cluster.up.kubernetes_version import resolve_version, version_of
from kubus.cluster.up.plan import load_cluster
from kubus.cluster.up.records import write_config_records
from kubus.envtest.flags import Values
from kubus.envtest.options import find_warnings
from tests.actors.apiserver.resources.objects import created, refused
from tests.support.pages import ROOT


@pytest.mark.parametrize(
    ("version", "gates", "apis", "message"),
    [
        ("1.31", {}, {}, "use one of 1.32, 1.33"),
        ("1.33.x", {}, {}, "is not supported"),
        ("1.33", {"Absent": True}, {}, "does not support the feature gate Absent"),
        ("1.33", {"PodGeneration": False}, {}, "does not support the feature gate PodGeneration"),
        ("1.33", {"EnvFiles": True}, {}, "1.33 does not have the feature gate EnvFiles"),
        ("1.36", {"ImageVolume": False}, {}, "ImageVolume cannot be disabled in Kubernetes 1.36"),
        ("1.33", {"QOSReserved": True}, {}, "QOSReserved cannot be enabled in Kubus"),
        ("1.33", {"PodDeletionCost": False}, {}, "PodDeletionCost cannot be disabled in Kubus"),
        ("1.33", {"DRADeviceTaints": True}, {}, "DRADeviceTaints needs DynamicResourceAllocation"),
        ("1.33", {}, {"certificates.k8s.io/v1beta1": True}, "needs the feature gate ClusterTrustBundle"),
        ("1.37", {}, {"storage.k8s.io/v1beta1": True}, "cannot switch the API storage.k8s.io/v1beta1"),
        ("1.33", {"MutatingAdmissionPolicy": True}, {}, "does not serve the API that it has in Kubernetes 1.33"),
        ("1.33", {}, {"apps/v1": False}, "cannot switch the API apps/v1"),
    ],
)  # fmt: skip
def test_unsupported_setting_is_refused_by_name(version, gates, apis, message):
    with pytest.raises(FeatureError, match=message):
        FeatureSet.of(version, gates, apis)


@pytest.mark.parametrize("is_enabled", [True, False])
def test_a_config_may_state_the_default_of_a_gate_that_kubus_lacks(tmp_path, caplog, is_enabled):
    """Release 0.7.0 accepted only true, and 0.8.0 only false."""
    gates = {"ReloadKubeletClientCAFile": is_enabled}
    path = tmp_path / "cluster.yaml"
    path.write_text(json.dumps({"feature_gates": gates, "nodes": {"m1": {"roles": ["state", "apiserver"]}}}))
    assert dict(load_cluster(path).value.feature_set.gates) == gates
    assert ("ReloadKubeletClientCAFile: has no effect" in caplog.text) == is_enabled
    flags = Values({"feature-gates": [f"ReloadKubeletClientCAFile={str(is_enabled).lower()}"]})
    assert any("has no effect" in warning for warning in find_warnings(flags)) == is_enabled


def test_code_and_tables_name_the_same_gates():
    source = "".join(
        path.read_text() for part in ("actors", "kubus/api", "kubus/cel") for path in (ROOT / part).rglob("*.py")
    )
    gates, changes = tables.read_gates(), tables.read_changes(features.DEFAULT_VERSION)
    assert set(re.findall(r'\.enabled\(\s*"(\w+)"', source)) <= gates.keys() | changes.keys()
    used = {*re.findall(r'"([A-Z]\w+)"', source), *(api.gate for api in tables.read_apis())}
    assert {
        name for name, gate in gates.items() if gate.support == "switch" and not gate.fields
    } | changes.keys() <= used


def test_only_a_new_cluster_gets_the_default_version(tmp_path):
    def start(requested: str | None = None, is_from_bundle: bool = False, **keys: object) -> str:
        config = resolve_version(ClusterConfig({}, **keys), tmp_path, requested, is_from_bundle=is_from_bundle)
        write_config_records(tmp_path, config, ())
        return version_of(config)

    assert [start(), start(kubernetes_version=1.33), start()] == ["1.37", "1.33", "1.33"]
    assert (
        start("v1.34.2", kubernetes_version="1.33") == start(is_from_bundle=True, kubernetes_version="1.33") == "1.34"
    )
    assert start("1.36") == start() == "1.36"
    assert "kubernetes_version" not in (tmp_path / "cluster.json").read_text(), "release 0.5.0 would reject the key"


@pytest.mark.parametrize(
    ("expression", "first_version"),
    [
        ("[1].all(i, v, i < v)", "1.33"),
        ("isSemver('1')", "1.34"),
        ("[1].sort() == []", "1.35"),
        ("[1].includes(1)", "1.38"),
        ("'a.sort(' == ''", "1.32"),
    ],
)
def test_new_expression_uses_only_the_libraries_of_the_version(expression, first_version):
    serialized, accepting = dynamic_environment().compile(expression).serialized(), []
    for version in features.VERSIONS:
        with features.using(FeatureSet(version)):
            accepting += [] if literal_checks.find_error(expression, serialized) else [version]
    assert tuple(accepting) == features.VERSIONS[features.VERSIONS.index(first_version) :]


@pytest.mark.parametrize("address", ["010.1.2.3", "::ffff:10.1.2.3"])
def test_ambiguous_address_is_accepted_without_the_gate_and_read_as_decimal_ipv4(address):
    assert names.legacy_ip_address(address)
    with features.using(FeatureSet("1.35")):
        assert not names.legacy_ip_address(address) and names.legacy_ip_address(f"{address}.4")
    service = {"spec": {"type": "LoadBalancer"}, "status": {"loadBalancer": {"ingress": [{"ip": address}]}}}
    assert load_balancer_ips(service, IPV4) == ("10.1.2.3",)


POD = "{metadata: {name: x}, spec: {containers: [{name: c, image: i, %s}], %s}}"
TEMPLATE = "selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c}]}}"


@pytest.mark.parametrize(
    ("kind", "text", "accepting", "rejecting"),
    [
        ("Pod", POD % ("lifecycle: {preStop: {sleep: {seconds: 0}}}", ""), "1.33", "1.32"),
        ("Pod", POD % ("", "dnsConfig: {searches: [_a.b]}"), "1.33", "1.32"),
        ("Pod", POD % ("restartPolicy: Never", ""), "1.35", "1.33"),
        ("Pod", POD % ("", "initContainers: [{name: i, image: i, restartPolicy: Never}]"), "1.34", "1.33"),
        ("Service", "{metadata: {name: 1a}, spec: {ports: [{port: 1}]}}", "1.36", "1.35"),
        (
            "Service",
            "{metadata: {name: a}, spec: {ports: [{port: 1}], trafficDistribution: PreferSameNode}}",
            "1.34",
            "1.33",
        ),
        ("StatefulSet", f"{{metadata: {{name: a}}, spec: {{{TEMPLATE}}}}}", "1.33", "1.34"),
        (
            "HorizontalPodAutoscaler",
            "{metadata: {name: a}, spec: {maxReplicas: 1, scaleTargetRef: {kind: a, name: b}}}",
            "1.33",
            "1.34",
        ),
        (
            "NetworkPolicy",
            "{metadata: {name: a}, spec: {egress: [{to: [{ipBlock: {cidr: 10.1.2.3/16}}]}]}}",
            "1.35",
            "1.36",
        ),
    ],
)
def test_validation_follows_the_version_and_shares_no_result(kind, text, accepting, rejecting):
    with features.using(FeatureSet(accepting)):
        created(kind, text)
    with features.using(FeatureSet(rejecting)):
        assert refused(kind, text)


def test_gated_field_in_the_old_status_does_not_keep_one_in_the_spec():
    old = {"status": {"resize": "Proposed"}}
    pod = {"spec": {"containers": [{"resizePolicy": [{}]}]}, "status": {"resize": "Deferred"}}
    with features.using(FeatureSet("1.32")):
        drop_disabled("pods", pod, old)
    assert pod == {"spec": {"containers": [{}]}, "status": {"resize": "Deferred"}}


def test_deallocation_drops_the_status_of_the_device():
    device = {"driver": "a", "pool": "b", "device": "c"}
    claim, old = {"status": {"devices": [device]}}, {"status": {"allocation": {"devices": {"results": [device]}}}}
    drop_disabled_fields("resourceclaims.resource.k8s.io", claim, old)
    assert claim == {"status": {}}
