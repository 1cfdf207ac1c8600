"""Limitations of single components. If a test fails because one is gone, update limitations.md and coverage.yaml."""

import re

import dns.message
import msgspec
import pytest

from kubus.actors.apiserver.authentication import jwt_issuers
from kubus.actors.apiserver.storage.encryption import configuration
from kubus.actors.controller_manager.volumes.persistent_volume.provisioner import unsupported_claim_reason
from kubus.actors.dns.wire import parse_query
from kubus.actors.kubelet.plugins.proto import csi_pb2
from kubus.actors.proxy.nftables.model import Chain
from kubus.actors.proxy.nftables.render import ProxyLocality, render_service
from kubus.api.config import ApiServerConfig, ClusterConfig
from kubus.cluster.up.checks import check
from kubus.runtime.config import ConfigError, parse
from tests.actors.dns.objects import some_answers
from tests.actors.proxy.objects import NODE, endpoint, endpoint_slice, service
from tests.support.pages import ROOT

CONTROL_PLANE = "nodes:\n  m1: {roles: [state, apiserver]}\n"


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("  w1: {roles: [kubelet], runtime: cri-o}", "runtime"),
        ("  w1: {roles: [kubelet], kubelet: {cpuManagerPolicy: static}}", "cpuManagerPolicy"),
        ("  w1: {roles: [kubelet], kubelet: {streamingConnectionIdleTimeout: 1m}}", "streamingConnectionIdleTimeout"),
        ("  w1: {roles: [kubelet], kubelet: {staticPodURL: 'http://pods.test/'}}", "staticPodURL"),
        ("  w1: {roles: [kubelet], kubelet: {imageCredentialProviderConfig: a}}", "imageCredentialProviderConfig"),
        ("apiserver: {enable_admission_plugins: [AlwaysDeny]}", "AlwaysDeny"),
        ("apiserver: {enable_admission_plugins: [ImagePolicyWebhook]}", "ImagePolicyWebhook"),
        ("network: {pod_cidr: 'fd00:1::/56', service_cidr: 'fd00:2::/112'}", "IPv4"),
        ("proxy: {mode: ipvs}", "mode"),
    ],
)
def test_setting_is_rejected(setting: str, message: str):
    with pytest.raises(ConfigError, match=message):
        check(parse((CONTROL_PLANE + setting).encode(), "cluster.yaml", ClusterConfig))


def test_kms_v1_is_rejected():
    provider = {"kms": {"apiVersion": "v1", "name": "vault", "endpoint": "unix:///kms.sock"}}
    document = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    with pytest.raises(configuration.InvalidConfigurationError, match="KMSv1"):
        configuration.parse_rules(document | {"resources": [{"resources": ["secrets"], "providers": [provider]}]}, "a")


@pytest.mark.parametrize(
    "spec",
    [
        {"volumeMode": "Block"},
        {"dataSource": {"kind": "PersistentVolumeClaim", "name": "a"}},
        {"selector": {"matchLabels": {"a": "b"}}},
        {"volumeAttributesClassName": "fast"},
    ],
)
def test_default_provisioner_rejects_the_claim(spec: dict):
    assert "not supported" in unsupported_claim_reason({"spec": spec})


def test_kubelet_cannot_request_volume_statistics_from_a_driver():
    assert "NodeGetVolumeStats" not in csi_pb2.DESCRIPTOR.services_by_name["Node"].methods_by_name


@pytest.mark.parametrize(
    ("affinity", "endpoints", "has_chains"), [("None", 8, False), ("None", 9, True), ("ClientIP", 1, True)]
)
def test_service_needs_its_own_chains(affinity: str, endpoints: int, has_chains: bool):
    slices = [endpoint_slice(*(endpoint(f"10.244.0.{number + 2}") for number in range(endpoints)))]
    items = render_service(service(sessionAffinity=affinity), slices, ProxyLocality(NODE, "10.244.0.0/16"))
    assert any(isinstance(item, Chain) for item in items) == has_chains


def test_cluster_records_cannot_be_cached():
    query = dns.message.make_query("web.shop.svc.cluster.local", "A").to_wire()
    cache = some_answers()
    response = cache.answer(parse_query(query), query[2:])
    assert [records.ttl for records in dns.message.from_wire(query[:2] + response).answer] == [0]


def test_egress_selector_is_rejected(tmp_path):
    issuer = {"url": "https://login.example.com", "audiences": ["a"], "egressSelectorType": "cluster"}
    document = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration"}
    config = msgspec.convert({"authentication": {"config": document | {"jwt": [{"issuer": issuer}]}}}, ApiServerConfig)
    with pytest.raises(jwt_issuers.InvalidConfigurationError, match="egress selectors are not supported"):
        jwt_issuers.load_authentication(config, tmp_path)


def test_scheduler_does_not_read_services():
    source = "".join(path.read_text() for path in (ROOT / "actors/scheduler").rglob("*.py"))
    assert re.findall(r'"nodes"|\bNODES\b', source)
    assert re.findall(r'"services"|\bSERVICES\b', source) == []
