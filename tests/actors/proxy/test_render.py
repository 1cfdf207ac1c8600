"""What the rules of one Service do to a packet."""

from fractions import Fraction

from kubus.actors.proxy.nftables import base
from kubus.actors.proxy.nftables.model import AffinitySet, Element, RulesetDiff
from kubus.actors.proxy.nftables.render import ProxyLocality, render_service
from kubus.actors.proxy.tables import build_tables, render_transaction
from kubus.api.network_config import NetworkConfig
from kubus.api.objects import ingress
from tests.actors.proxy.objects import NODE, Object, endpoint, endpoint_slice, service
from tests.actors.proxy.reader import Reader

POD_CIDR = "10.244.0.0/16"
HERE = ProxyLocality(NODE, POD_CIDR)
TWO_NETWORKS = {"pod_cidr": f"{POD_CIDR},fd00:1::/56", "service_cidr": "10.96.0.0/16,fd00::/112"}
MASQUERADE = f"jump {base.MARK_FOR_MASQUERADE}"


def render(obj: Object | None, *slices: Object) -> Reader:
    return Reader(render_service(obj, slices, HERE))


def test_a_cluster_ip_is_spread_over_its_ready_endpoints():
    rules = render(
        service(),
        endpoint_slice(endpoint("10.244.0.6"), endpoint("10.244.0.5", node="n2"), endpoint("10.244.0.7", ready=False)),
    )
    assert rules.to_address("10.96.0.10", 80) == "service"
    assert rules.targets("service") == ["10.244.0.5:8080", "10.244.0.6:8080"]


def test_only_a_service_with_many_endpoints_has_a_chain_of_its_own():
    for count in (1, base.MAX_ENDPOINTS_IN_MAPS, base.MAX_ENDPOINTS_IN_MAPS + 1):
        ips = [f"10.244.0.{number}" for number in range(1, count + 1)]
        rules = render(service(), endpoint_slice(*map(endpoint, ips)))
        assert rules.to_address("10.96.0.10", 80) == "service"
        assert set(rules.targets("service")) == {f"{ip}:8080" for ip in ips}
        assert len(rules.chains("service")) == (1 if count > base.MAX_ENDPOINTS_IN_MAPS else 0)
    assert f"numgen random mod {base.MAX_ENDPOINTS_IN_MAPS + 1} map" in rules.chain("service")[0]


def test_the_port_is_found_by_its_name_and_protocol():
    both = service(ports=(("http", 80, 0, "TCP"), ("dns", 53, 0, "UDP")))
    slices = (
        endpoint_slice(endpoint("10.244.0.5"), port=8080, port_name="http"),
        endpoint_slice(endpoint("10.244.0.6"), port=5353, port_name="dns", protocol="UDP"),
    )
    rules = render(both, *slices)
    assert rules.to_address("10.96.0.10", 53, "udp") == "service"
    assert rules.to_address("10.96.0.10", 53, "tcp") == "unknown"
    assert rules.few("10.96.0.10 . udp . 53") == ["10.244.0.6:5353"]


def test_service_without_endpoints_is_rejected():
    rules = render(service(), endpoint_slice(endpoint("10.244.0.5", ready=False)))
    assert rules.to_address("10.96.0.10", 80) == "reject"
    assert render(service()).to_address("10.96.0.10", 80) == "reject"


def test_terminating_serving_endpoints_are_used_if_none_is_ready():
    going = endpoint("10.244.0.5", ready=False, serving=True, terminating=True)
    gone = endpoint("10.244.0.6", ready=False, serving=False, terminating=True)
    assert render(service(), endpoint_slice(going, gone)).targets("service") == ["10.244.0.5:8080"]
    ready = endpoint("10.244.0.7")
    assert render(service(), endpoint_slice(going, ready)).targets("service") == ["10.244.0.7:8080"]


def test_an_endpoint_in_two_slices_counts_once_and_as_ready_if_either_is_ready():
    slices = endpoint_slice(endpoint("10.244.0.5", ready=False)), endpoint_slice(endpoint("10.244.0.5"))
    assert render(service(), *slices).targets("service") == ["10.244.0.5:8080"]


def test_a_node_port_and_external_addresses_masquerade_and_then_balance():
    exposed = service(
        type="LoadBalancer", ports=(("", 80, 30080, "TCP"),), ingress=("192.0.2.9",), externalIPs=["192.0.2.8"]
    )
    rules = render(exposed, endpoint_slice(endpoint("10.244.1.5", node="n2")))
    assert rules.to_node_port(30080) == "external"
    assert rules.to_address("192.0.2.9", 80) == rules.to_address("192.0.2.8", 80) == "external"
    at_address, at_node_port = rules.chains("external").values()
    for first, then in (at_address, at_node_port):
        assert first == MASQUERADE
        assert then.startswith("goto service-")


def test_each_endpoint_of_a_shared_chain_is_equally_likely():
    ips = [f"10.244.0.{number}" for number in range(1, base.MAX_ENDPOINTS_IN_MAPS + 1)]
    exposed = service(type="NodePort", ports=(("", 80, 30080, "TCP"),))
    rules = render(exposed, endpoint_slice(*map(endpoint, ips)))
    assert sorted(rules.targets("service")) == [f"{ip}:8080" for ip in ips]
    remaining = Fraction(1)
    for rule in rules.chain("service"):
        share = remaining / (int(rule.split()[3]) if rule.startswith("numgen") else 1)
        assert share == Fraction(1, len(ips))
        remaining -= share


def test_an_exposed_port_without_endpoints_is_rejected_everywhere():
    rules = render(service(type="NodePort", ports=(("", 80, 30080, "TCP"),)))
    assert rules.to_node_port(30080) == rules.to_address("10.96.0.10", 80) == "reject"


def test_a_node_port_that_a_cluster_ip_service_still_carries_is_not_served():
    rules = render(service(ports=(("", 80, 30080, "TCP"),)), endpoint_slice(endpoint("10.244.0.5")))
    assert rules.to_node_port(30080) == "unknown"


def test_external_policy_local_keeps_the_clients_address_and_this_nodes_endpoints():
    exposed = service(type="NodePort", ports=(("", 80, 30080, "TCP"),), externalTrafficPolicy="Local")
    rules = render(exposed, endpoint_slice(endpoint("10.244.0.5"), endpoint("10.244.1.5", node="n2")))
    assert rules.targets("local") == ["10.244.0.5:8080"]
    assert rules.targets("service") == ["10.244.0.5:8080", "10.244.1.5:8080"]
    from_pods, *from_this_node, from_outside = rules.chain("external")
    assert from_pods.startswith(f"ip saddr {POD_CIDR} goto service-")
    assert all("fib saddr type local" in rule for rule in from_this_node)
    assert from_outside.startswith("goto local-")


def test_external_policy_local_without_a_local_endpoint_drops_what_comes_from_outside_only():
    exposed = service(type="NodePort", ports=(("", 80, 30080, "TCP"),), externalTrafficPolicy="Local")
    fragment = render_service(exposed, [endpoint_slice(endpoint("10.244.1.5", node="n2"))], HERE)
    rules = Reader(fragment)
    assert rules.elements(base.NO_ENDPOINT_NODEPORTS) == {"tcp . 30080"}
    assert rules.to_node_port(30080) == "external"
    assert not any(rule.startswith(("goto", "jump")) for rule in rules.chain("external"))
    assert rules.to_address("10.96.0.10", 80) == "service"


def test_internal_policy_local_uses_this_nodes_endpoints_or_drops():
    internal = service(internalTrafficPolicy="Local")
    rules = render(internal, endpoint_slice(endpoint("10.244.0.5"), endpoint("10.244.1.5", node="n2")))
    assert rules.to_address("10.96.0.10", 80) == "local"
    assert rules.targets("local") == ["10.244.0.5:8080"]
    elsewhere = render(internal, endpoint_slice(endpoint("10.244.1.5", node="n2")))
    assert elsewhere.to_address("10.96.0.10", 80) == "drop"


def test_session_affinity_checks_each_endpoint_client_set():
    sticky = service(sessionAffinity="ClientIP", sessionAffinityConfig={"clientIP": {"timeoutSeconds": 60}})
    fragment = render_service(sticky, [endpoint_slice(endpoint("10.244.0.5"), endpoint("10.244.0.6"))], HERE)
    sets = [item.name for item in fragment if isinstance(item, AffinitySet)]
    assert len(sets) == 2 and all(fragment[AffinitySet(name)] == 60 for name in sets)
    rules = Reader(fragment)
    *known, half, rest = rules.chain("service")
    assert len(known) == 2 and all("ip saddr @affinity-" in rule for rule in known)
    assert {half.removeprefix("numgen random mod 2 == 0 "), rest} == {f"goto {c}" for c in rules.chains("endpoint")}
    for remember, send in rules.chains("endpoint").values():
        assert remember.startswith("update @affinity-")
        assert "dnat ip to 10.244.0." in send


def test_hairpin_traffic_is_masqueraded():
    rules = render(service(), endpoint_slice(endpoint("10.244.0.5")))
    assert rules.elements(base.HAIRPIN_SET) == {"10.244.0.5 . 10.244.0.5"}


def test_masquerading_uses_random_ports():
    """The kernel may give the same port to two that begin at once, and then drops packets of one."""
    rules = [rule for _, chain in base.static_chains(POD_CIDR, "10.96.0.0/16").values() for rule in chain]
    masquerading = [rule for rule in rules if " masquerade" in rule]
    assert len(masquerading) == 2 and all(rule.endswith(" masquerade fully-random") for rule in masquerading)


def test_endpoints_of_namespaced_nodes_are_local_to_their_machine():
    exposed = service(type="LoadBalancer", ingress=("192.0.2.9",), externalTrafficPolicy="Local")
    endpoints = endpoint_slice(endpoint("10.244.0.5", node="w1"), endpoint("10.244.1.5", node="elsewhere"))
    machine = ProxyLocality("m1", POD_CIDR, behind=frozenset({"w1", "w2"}))
    assert Reader(render_service(exposed, [endpoints], machine)).targets("local") == ["10.244.0.5:8080"]
    assert not Reader(render_service(exposed, [endpoints], ProxyLocality("m1", POD_CIDR))).chains("local")


def test_source_ranges_guard_the_load_balancers_addresses_only():
    guarded = service(
        type="LoadBalancer",
        ports=(("", 80, 30080, "TCP"),),
        ingress=("192.0.2.9",),
        loadBalancerSourceRanges=["198.51.100.0/24", "203.0.113.0/24"],
    )
    rules = render(guarded, endpoint_slice(endpoint("10.244.0.5")))
    assert rules.elements(base.FIREWALL_IPS) == {"192.0.2.9 . tcp . 80"}
    assert rules.chain("firewall") == ("ip saddr != { 198.51.100.0/24, 203.0.113.0/24 } drop",)


def test_headless_external_name_and_deleted_services_need_nothing():
    slices = [endpoint_slice(endpoint("10.244.0.5"))]
    assert not render_service(service(ip="None"), slices, HERE)
    assert not render_service(service(type="ExternalName", ip=""), slices, HERE)
    assert not render_service(None, slices, HERE)


def test_each_family_has_rules_for_its_own_addresses():
    dual = service(ip="10.96.0.10", clusterIPs=["10.96.0.10", "fd00::10"], externalIPs=["::192.0.2.1"])
    six = endpoint_slice(endpoint("fd00::5")) | {"addressType": "IPv6"}
    rules = render(dual, six, endpoint_slice(endpoint("10.244.0.5")))
    assert rules.targets("service") == ["10.244.0.5:8080"]
    assert rules.elements(base.CLUSTER_IPS) == {"10.96.0.10"}
    assert rules.elements(base.endpoint_map_name(0, 1)) == {"10.96.0.10 . tcp . 80"}
    there = ProxyLocality(NODE, "fd00:1::/56")
    rules = Reader(render_service(dual, [six, endpoint_slice(endpoint("10.244.0.5"))], there))
    assert rules.elements(base.CLUSTER_IPS) == {"fd00::10"}
    assert rules.elements(base.SERVICE_IPS) == {"::192.0.2.1 . tcp . 80"}
    assert rules.few("fd00::10 . tcp . 80") == ["fd00::5:8080"]
    [rule] = rules.chain("service")
    assert rule.startswith("dnat ip6 to ip6 daddr") and rules.targets("service") == ["fd00::5:8080"]
    sticky = render_service(dual | {"spec": dual["spec"] | {"sessionAffinity": "ClientIP"}}, [six], there)
    assert [rules[1] for rules in Reader(sticky).chains("endpoint").values()] == [
        "meta l4proto tcp dnat ip6 to [fd00::5]:8080"
    ]
    assert all(":" not in item.name for item in sticky if hasattr(item, "name")), "which nft would not read"


def test_a_second_table_is_written_only_where_there_is_a_second_network():
    single, dual = (build_tables(NetworkConfig(**cidrs), "") for cidrs in ({}, TWO_NETWORKS))
    nothing = RulesetDiff()
    assert "ip6" not in render_transaction("t", single, [nothing], whole=True)
    whole = render_transaction("t", dual, [nothing, nothing], whole=True)
    assert "add table ip t\n" in whole and "add table ip6 t\n" in whole
    changed = RulesetDiff(added={Element(base.CLUSTER_IPS, "fd00::10"): ""})
    assert (
        render_transaction("t", dual, [nothing, changed], whole=False).strip()
        == "add element ip6 t cluster-ips { fd00::10 }"
    )


def test_names_fit_the_kernel_length_limit():
    long = service(name="s" * 63, sessionAffinity="ClientIP", ports=(("p" * 15, 80, 0, "TCP"),))
    long["metadata"]["namespace"] = "n" * 63
    fragment = render_service(long, [endpoint_slice(endpoint("10.244.0.5"), port_name="p" * 15)], HERE)
    assert all(len(item.name) < 128 for item in fragment if hasattr(item, "name"))


def hinted(ip: str, zone: str = "", for_node: str = "", **more: bool) -> Object:
    hints = {"forZones": [{"name": zone}]} if zone else {}
    return endpoint(ip, **more) | {"hints": hints | ({"forNodes": [{"name": for_node}]} if for_node else {})}


def targets_in_zone_a(*endpoints: Object) -> list[str]:
    rules = Reader(render_service(service(), [endpoint_slice(*endpoints)], ProxyLocality(NODE, POD_CIDR, "a")))
    return [target.removesuffix(":8080") for target in rules.targets("service")]


def test_zone_hints_apply_if_all_endpoints_have_them():
    near, far = hinted("10.244.0.5", "a"), hinted("10.244.1.6", "b")
    assert targets_in_zone_a(near, far) == ["10.244.0.5"]
    assert targets_in_zone_a(near, far, endpoint("10.244.1.7")) == ["10.244.0.5", "10.244.1.6", "10.244.1.7"]
    assert targets_in_zone_a(far, hinted("10.244.1.7", "c")) == ["10.244.1.6", "10.244.1.7"]
    assert targets_in_zone_a(hinted("10.244.0.5", "a", ready=False), far) == ["10.244.1.6"]


def test_node_hints_take_precedence_over_zone_hints():
    here, beside = hinted("10.244.0.5", "a", NODE), hinted("10.244.1.6", "a", "n2")
    far = hinted("10.244.2.7", "b", "n3")
    assert targets_in_zone_a(here, beside, far) == ["10.244.0.5"]
    assert targets_in_zone_a(beside, far) == ["10.244.1.6"]


def test_built_in_ingress_has_no_rules_without_endpoints():
    def has_rules(obj: Object, *slices: Object) -> bool:
        return any("192.0.2.1" in str(item) for item in render_service(obj, slices, HERE))

    own = service(type="LoadBalancer", ingress=("192.0.2.1",))
    built_in = own | {"metadata": {"namespace": ingress.NAMESPACE, "name": ingress.NAME}}
    assert has_rules(own) and has_rules(built_in, endpoint_slice(endpoint("10.244.0.6")))
    assert not has_rules(built_in)
