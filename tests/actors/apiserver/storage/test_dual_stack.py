"""Tests for the IP families and addresses of Services in a dual-stack cluster."""

from ipaddress import ip_address, ip_network

import pytest

from kubus.actors.apiserver.resources.bootstrap.service_network import build_service_cidr, with_secondary_service_cidr
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.network_config import NetworkConfig
from tests.actors.apiserver.api_harness import with_api

SERVICES = "/api/v1/namespaces/default/services"
ADDRESSES = "/apis/networking.k8s.io/v1/ipaddresses"
FOUR, SIX = "10.96.0.0/16", "fd00:10:96::/112"
BOTH, PODS = f"{FOUR},{SIX}", "10.244.0.0/16,fd00:10:244::/56"
FAMILIES = {"IPv4": ip_network(FOUR), "IPv6": ip_network(SIX)}
PREFER, REQUIRE, SINGLE = (
    {"ipFamilyPolicy": f"{name}"} for name in ("PreferDualStack", "RequireDualStack", "SingleStack")
)
HEADLESS = {"clusterIP": "None"}


def service(name: str, **spec) -> dict:
    return {"metadata": {"name": name}, "spec": {"ports": [{"port": 80}], "selector": {"a": "b"}, **spec}}


def families_of(spec: dict) -> list[str]:
    """The families of a Service, which its addresses must be of."""
    assert spec["clusterIP"] == spec["clusterIPs"][0]
    found = [next(name for name, net in FAMILIES.items() if ip_address(ip) in net) for ip in spec["clusterIPs"]]
    assert found == spec["ipFamilies"]
    return found


@with_api(service_cidr=BOTH, pod_cidr=PODS)
async def test_service_gets_its_requested_ip_families(api):
    wanted = [
        ({}, ["IPv4"]),
        ({"ipFamilies": ["IPv6"]}, ["IPv6"]),
        (PREFER, ["IPv4", "IPv6"]),
        (REQUIRE, ["IPv4", "IPv6"]),
        (PREFER | {"ipFamilies": ["IPv6"]}, ["IPv6", "IPv4"]),
        (REQUIRE | {"clusterIP": "fd00:10:96::77"}, ["IPv6", "IPv4"]),
        (REQUIRE | {"clusterIP": "10.96.0.77", "clusterIPs": ["10.96.0.77", "fd00:10:96::78"]}, ["IPv4", "IPv6"]),
    ]
    for number, (spec, families) in enumerate(wanted):
        made = (await api.must("POST", SERVICES, service(f"s{number}", **spec)))["spec"]
        assert families_of(made) == families, spec
        for ip, family in zip(made["clusterIPs"], families, strict=True):
            found = await api.must("GET", f"{ADDRESSES}/{ip}")
            assert found["metadata"]["labels"]["ipaddress.kubernetes.io/ip-family"] == family
            assert found["spec"]["parentRef"]["name"] == f"s{number}"
    headless = (await api.must("POST", SERVICES, service("h", **PREFER, **HEADLESS)))["spec"]
    assert (headless["clusterIPs"], headless["ipFamilies"]) == (["None"], ["IPv4", "IPv6"])


@with_api(service_cidr=BOTH, pod_cidr=PODS)
async def test_default_objects_have_the_clusters_ip_families(api):
    own = (await api.must("GET", f"{SERVICES}/kubernetes"))["spec"]
    assert (own["clusterIPs"], own["ipFamilyPolicy"]) == (["10.96.0.1"], "SingleStack")
    network = await api.must("GET", "/apis/networking.k8s.io/v1/servicecidrs/kubernetes")
    assert network["spec"]["cidrs"] == [FOUR, SIX]


@with_api(service_cidr=BOTH, pod_cidr=PODS)
async def test_second_address_follows_the_ip_family_policy(api):
    made = (await api.must("POST", SERVICES, service("a")))["spec"]
    both = (await api.patch(f"{SERVICES}/a", {"spec": PREFER}))[1]["spec"]
    assert families_of(both) == ["IPv4", "IPv6"] and both["clusterIP"] == made["clusterIP"]

    old_client = {
        key: value for key, value in both.items() if key not in ("clusterIPs", "ipFamilies", "ipFamilyPolicy")
    }
    assert (await api.must("PUT", f"{SERVICES}/a", {"metadata": {"name": "a"}, "spec": old_client}))["spec"] == both

    status, answer = await api.patch(f"{SERVICES}/a", {"spec": {"clusterIPs": both["clusterIPs"][:1]}})
    assert (status, "releasing the secondary clusterIP" in answer["message"]) == (422, True)
    status, answer = await api.patch(f"{SERVICES}/a", {"spec": {"ipFamilies": ["IPv4"]}})
    assert (status, "releasing the secondary ipFamily" in answer["message"]) == (422, True)
    status, answer = await api.patch(f"{SERVICES}/a", {"spec": {"clusterIPs": [both["clusterIP"], "fd00:10:96::9"]}})
    assert (status, answer["details"]["causes"][0]["field"]) == (422, "spec.clusterIPs[1]")

    one = (await api.patch(f"{SERVICES}/a", {"spec": SINGLE}))[1]["spec"]
    assert families_of(one) == ["IPv4"] and one["clusterIP"] == made["clusterIP"]
    await api.server.barrier.wait_until_fresh()
    assert (await api.get(f"{ADDRESSES}/{both['clusterIPs'][1]}"))[0] == 404


@pytest.mark.parametrize(
    ("spec", "field", "expected"),
    [
        ({"ipFamilies": ["IPv4", "IPv6"]}, "spec.ipFamilyPolicy", "when multiple IP families are specified"),
        (REQUIRE | {"clusterIP": "fd01::1"}, "spec.clusterIPs", "does not match the current range"),
        (REQUIRE | {"clusterIP": "10.96.0.9", "ipFamilies": ["IPv6"]}, "spec.clusterIPs[0]", "expected an IPv6 value"),
        (REQUIRE | {"ipFamilies": ["IPv5"]}, "spec.ipFamilies[0]", "Unsupported value"),
    ],
)
def test_invalid_dual_stack_services_are_rejected(spec, field, expected):
    @with_api(service_cidr=BOTH, pod_cidr=PODS)
    async def run(api):
        status, answer = await api.post(SERVICES, service("a", **spec))
        assert status == 422
        assert [expected in cause["message"] for cause in answer["details"]["causes"] if cause["field"] == field] == [
            True
        ]

    run()


@with_api(service_cidr=f"{FOUR},fd00:10:96::/126", pod_cidr=PODS)
async def test_full_secondary_range_rejects_only_services_that_need_it(api):
    for name in ("a", "b"):
        assert families_of((await api.must("POST", SERVICES, service(name, **REQUIRE)))["spec"]) == ["IPv4", "IPv6"]
    status, answer = await api.post(SERVICES, service("c", **REQUIRE))
    assert (status, "range is full" in answer["message"]) == (500, True)
    assert families_of((await api.must("POST", SERVICES, service("c")))["spec"]) == ["IPv4"]


@with_api(service_cidr=f"{FOUR},fd00:10:96::/64", pod_cidr=PODS)
async def test_addresses_stay_inside_a_range_of_64_bits(api):
    spec = {"ports": [{"port": 1}], "ipFamilies": ["IPv6"]}
    services = [await api.must("POST", SERVICES, {"metadata": {"name": f"s{i}"}, "spec": spec}) for i in range(20)]
    assert all(ip_address(one["spec"]["clusterIP"]) in ip_network("fd00:10:96::/64") for one in services)


def test_service_cidr_grows_with_the_config():
    def config(cidrs: str) -> ClusterConfig:
        return ClusterConfig({"m1": NodeConfig()}, network=NetworkConfig(service_cidr=cidrs))

    before = build_service_cidr(config(FOUR))
    larger = with_secondary_service_cidr(before, config(BOTH))
    assert larger is not None and larger["spec"]["cidrs"] == [FOUR, SIX]
    assert with_secondary_service_cidr(larger, config(BOTH)) is None
    assert with_secondary_service_cidr(before, config(FOUR)) is None
    assert with_secondary_service_cidr(before, config(f"10.97.0.0/16,{SIX}")) is None, "somebody else's"
