"""Tests for creating, updating and deleting the kube-system/kube-dns Service."""

import msgspec

from kubus.actors.apiserver.resources.bootstrap.system_objects import ensure_system_objects
from kubus.api.cluster_dns import is_builtin_dns
from kubus.api.config import ClusterConfig, DnsConfig, NodeConfig
from kubus.api.network_config import NetworkConfig
from tests.actors.apiserver.api_harness import Api, with_api

SERVED = ClusterConfig({"m1": NodeConfig(["state", "apiserver"]), "w1": NodeConfig(["kubelet", "proxy", "dns"])})
NOT_SERVED = ClusterConfig({"m1": NodeConfig(["state", "apiserver"]), "w1": NodeConfig(["kubelet", "proxy"])})
MASTERS = ClusterConfig({"m1": NodeConfig(["state", "apiserver"], address="10.0.0.1")})  # whose workers join them
DUAL_STACK = NetworkConfig("10.244.0.0/16,fd00:10:244::/56", "10.96.0.0/16,fd00:10:96::/112")
SERVICES = "/api/v1/namespaces/kube-system/services"


async def started(api: Api, config: ClusterConfig) -> None:
    """Run the startup steps of an API server."""
    api.server.config = config
    await ensure_system_objects(api.server, api.handler, ("127.0.0.1", 6443))
    await api.server.barrier.wait_until_fresh()


@with_api()
async def test_kube_dns_service_exists_only_with_cluster_dns(api):
    await started(api, SERVED)
    service = await api.must("GET", f"{SERVICES}/kube-dns")
    assert service["spec"]["clusterIP"] == "10.96.0.10" and is_builtin_dns(service)
    await started(api, NOT_SERVED)
    assert (await api.get(f"{SERVICES}/kube-dns"))[0] == 404


@with_api()
async def test_kube_dns_service_exists_before_workers_join(api):
    await started(api, MASTERS)
    assert (await api.must("GET", f"{SERVICES}/kube-dns"))["spec"]["clusterIP"] == "10.96.0.10"
    await started(api, msgspec.structs.replace(MASTERS, dns=DnsConfig(enabled=False)))
    assert (await api.get(f"{SERVICES}/kube-dns"))[0] == 404


@with_api(service_cidr=DUAL_STACK.service_cidr, pod_cidr=DUAL_STACK.pod_cidr)
async def test_kube_dns_service_gains_ipv6_when_cluster_becomes_dual_stack(api):
    for network, addresses in ((NetworkConfig(), ["10.96.0.10"]), (DUAL_STACK, ["10.96.0.10", "fd00:10:96::a"])):
        for _ in range(2):
            await started(api, msgspec.structs.replace(SERVED, network=network))
            spec = (await api.must("GET", f"{SERVICES}/kube-dns"))["spec"]
            assert spec["clusterIPs"] == addresses
    assert (spec["ipFamilyPolicy"], spec["ipFamilies"]) == ("PreferDualStack", ["IPv4", "IPv6"])


@with_api()
async def test_a_users_own_kube_dns_service_is_left_alone(api):
    ports = [{"port": 53, "protocol": "UDP"}]
    body = {"metadata": {"name": "kube-dns"}, "spec": {"selector": {"k8s-app": "kube-dns"}, "ports": ports}}
    mine = await api.must("POST", SERVICES, body)
    for config in (SERVED, NOT_SERVED):
        await started(api, config)
        assert (await api.must("GET", f"{SERVICES}/kube-dns"))["spec"] == mine["spec"]


@with_api()
async def test_kube_dns_does_not_take_the_ip_of_another_service(api):
    spec = {"clusterIP": "10.96.0.10", "ports": [{"port": 80}]}
    await api.must("POST", "/api/v1/namespaces/default/services", {"metadata": {"name": "web"}, "spec": spec})
    await started(api, SERVED)
    assert (await api.get(f"{SERVICES}/kube-dns"))[0] == 404
