"""The ruleset writes only changes, and converges to the desired rules."""

from hypothesis import given, settings
from hypothesis import strategies as st

from kubus.actors.proxy.endpoints import UdpServices, udp_frontends
from kubus.actors.proxy.nftables.base import MAX_ENDPOINTS_IN_MAPS, endpoint_map_name
from kubus.actors.proxy.nftables.elements import can_write_over_netlink
from kubus.actors.proxy.nftables.model import Chain, Element, Ruleset
from kubus.actors.proxy.nftables.render import ProxyLocality, render_service
from kubus.actors.proxy.nftables.transaction import render_full_sync, render_incremental_sync
from kubus.api.machine.conntrack import Flow, find_stale_flows
from tests.actors.proxy.objects import NODE, endpoint, endpoint_slice, service
from tests.support.conntrack import parse_flows

items = st.one_of(
    st.builds(Chain, st.sampled_from(("c1", "c2", "c3"))),
    st.builds(Element, st.sampled_from(("m1", "m2")), st.sampled_from(("k1", "k2", "k3"))),
)
fragments = st.dictionaries(items, st.sampled_from(("v1", "v2")), max_size=4)
steps = st.lists(
    st.tuples(st.sampled_from(("a", "b", "c")), fragments, st.sampled_from(("write", "fail", "wait"))), max_size=20
)


@settings(max_examples=300, deadline=None)
@given(steps)
def test_applying_differences_yields_the_desired_ruleset(steps):
    ruleset, kernel = Ruleset(), {}
    owners = {}
    for owner, fragment, then in steps:
        ruleset.put(owner, fragment)
        owners[owner] = fragment
        if then == "fail":
            ruleset.forget_written()
            kernel.clear()
        if then == "wait":
            continue
        difference = ruleset.difference()
        assert not difference.added.keys() & kernel.keys()
        assert difference.changed.keys() <= kernel.keys() and difference.removed <= kernel.keys()
        kernel |= difference.added | difference.changed
        for item in difference.removed:
            del kernel[item]
        ruleset.mark_written(difference)
        assert not ruleset.difference()
        expected = {}
        for name in sorted(owners, reverse=True):
            expected |= owners[name]
        assert kernel == ruleset.desired_items() == expected


HERE = ProxyLocality(NODE, "10.244.0.0/16")


def written(*services) -> Ruleset:
    ruleset = Ruleset()
    for obj, slices in services:
        ruleset.put(f"default/{obj['metadata']['name']}", render_service(obj, slices, HERE))
    ruleset.mark_written(ruleset.difference())
    return ruleset


def test_new_endpoint_changes_only_its_service_items():
    other = service("other", "10.96.0.11"), [endpoint_slice(endpoint("10.244.0.9"))]
    ruleset = written((service(), [endpoint_slice(endpoint("10.244.0.5"))]), other)
    slices = [endpoint_slice(endpoint("10.244.0.5"), endpoint("10.244.0.6"))]
    ruleset.put("default/web", render_service(service(), slices, HERE))
    difference, key = ruleset.difference(), "10.96.0.10 . tcp . 80"
    hairpin = Element("hairpin", "10.244.0.6 . 10.244.0.6")
    assert difference.added.keys() == {
        Element(endpoint_map_name(0, 2), key),
        Element(endpoint_map_name(1, 2), key),
        hairpin,
    }
    assert difference.removed == {Element(endpoint_map_name(0, 1), key)} and not difference.changed


def test_new_endpoint_rewrites_the_service_chain():
    other = service("other", "10.96.0.11"), [endpoint_slice(endpoint("10.244.0.9"))]
    exposed = service(externalIPs=["192.0.2.9"], internalTrafficPolicy="Local")
    many = [endpoint(f"10.244.1.{number + 1}", node="n2") for number in range(MAX_ENDPOINTS_IN_MAPS + 1)]
    ruleset = written((exposed, [endpoint_slice(*many)]), other)
    slices = [endpoint_slice(*many, endpoint("10.244.0.6", node="n2"))]
    ruleset.put("default/web", render_service(exposed, slices, HERE))
    difference = ruleset.difference()
    assert [item.name.split("-")[0] for item in difference.changed] == ["service"]
    assert difference.added.keys() == {Element("hairpin", "10.244.0.6 . 10.244.0.6")}
    assert not difference.removed
    text = render_incremental_sync("t", difference)
    assert "other" not in text and "delete" not in text


def test_another_exposed_service_needs_only_elements():
    def exposed(number: int, policy: str):
        ports, address = (("", 80, 30000 + number, "TCP"),), f"192.0.2.{number}"
        spec = {"type": "LoadBalancer", "externalTrafficPolicy": policy, "loadBalancerSourceRanges": ["10.0.0.0/8"]}
        obj = service(f"s{number}", f"10.96.0.{number}", ports=ports, ingress=(address,), **spec)
        return obj, [endpoint_slice(endpoint(f"10.244.0.{number}"), endpoint(f"10.244.1.{number}", node="n2"))]

    for policy in ("Cluster", "Local"):
        ruleset = written(exposed(1, policy))
        for owner, fragment in (("default/s2", render_service(*exposed(2, policy), HERE)), ("default/s1", {})):
            ruleset.put(owner, fragment)
            assert can_write_over_netlink([difference := ruleset.difference()])
            ruleset.mark_written(difference)


def test_the_same_objects_again_change_nothing():
    slices = [endpoint_slice(endpoint("10.244.0.6"), endpoint("10.244.0.5"))]
    ruleset = written((service(), slices))
    again = [endpoint_slice(endpoint("10.244.0.5"), endpoint("10.244.0.6"))]
    ruleset.put("default/web", render_service(service(), again, HERE))
    assert not ruleset.difference()


def test_shared_endpoint_stays_until_its_last_service_is_deleted():
    slices = [endpoint_slice(endpoint("10.244.0.5"))]
    ruleset = written((service(), slices), (service("other", "10.96.0.11"), slices))
    hairpin = Element("hairpin", "10.244.0.5 . 10.244.0.5")
    ruleset.put("default/web", {})
    difference = ruleset.difference()
    assert difference.removed and hairpin not in difference.removed
    ruleset.mark_written(difference)
    ruleset.put("default/other", {})
    assert hairpin in ruleset.difference().removed


def test_referenced_objects_are_declared_first_and_deleted_last():
    slices = [endpoint_slice(endpoint("10.244.0.5"))]
    sticky = service(sessionAffinity="ClientIP", type="NodePort", ports=(("", 80, 30080, "TCP"),))
    ruleset = Ruleset()
    ruleset.put("default/web", render_service(sticky, slices, HERE))
    difference = ruleset.difference()
    lines = render_full_sync("t", "10.244.0.0/16", "10.96.0.0/16", difference.added).splitlines()
    kinds = [" ".join(line.split()[:2]) for line in lines if "-" in line]
    assert kinds.index("add element") > max(i for i, kind in enumerate(kinds) if kind == "add chain")
    ruleset.mark_written(difference)
    ruleset.put("default/web", {})
    verbs = [" ".join(line.split()[:2]) for line in render_incremental_sync("t", ruleset.difference()).splitlines()]
    order = ["delete element", "flush chain", "delete chain", "delete set"]
    assert sorted(set(verbs), key=verbs.index) == order


LISTING = """\
udp 17 29 src=10.244.0.9 dst=10.96.0.10 sport=5353 dport=53 src=10.244.0.5 dst=10.244.0.9 sport=53 dport=5353
udp 17 29 src=10.244.0.9 dst=10.96.0.10 sport=5354 dport=53 [UNREPLIED] src=10.96.0.10 dst=10.244.0.9 sport=53 dport=1
udp 17 29 src=192.0.2.2 dst=192.0.2.1 sport=5355 dport=30053 src=10.244.0.5 dst=10.244.0.1 sport=53 dport=1 [ASSURED]
udp 17 29 src=10.244.0.9 dst=8.8.8.8 sport=5356 dport=30053 src=8.8.8.8 dst=192.0.2.1 sport=30053 dport=5356
"""


def dns(*ips: str, target_port: int = 53, **spec):
    slices = [endpoint_slice(*map(endpoint, ips), port=target_port, protocol="UDP")]
    return udp_frontends(service(type="NodePort", ports=(("", 53, 30053, "UDP"),), **spec), slices)


def stale_now(answering):
    return find_stale_flows(parse_flows(LISTING), answering, {"192.0.2.1"})


def test_udp_flows_without_a_serving_endpoint_are_stale():
    to_service, to_node = Flow("10.96.0.10", 53, ("10.244.0.5", 53)), Flow("192.0.2.1", 30053, ("10.244.0.5", 53))
    unanswered = Flow("10.96.0.10", 53, ("10.96.0.10", 53))  # from before there were rules for the address
    assert stale_now(dns("10.244.0.5")) == [unanswered]
    assert stale_now(dns("10.244.0.6")) == stale_now(dns()) == [to_service, unanswered, to_node]
    assert stale_now(dns("10.244.0.5", internalTrafficPolicy="Local", externalTrafficPolicy="Local")) == [unanswered]
    assert stale_now(dns("10.244.0.5", target_port=5353)) == [to_service, unanswered, to_node]
    assert stale_now({}) == []
    assert udp_frontends(service(), [endpoint_slice(endpoint("10.244.0.5"))]) == {}


def test_deleted_udp_service_gets_one_more_flow_cleanup():
    services = UdpServices()
    services.set_frontends("default/dns", dns("10.244.0.5"))
    assert services.changed and services.take_endpoints_to_check() == dns("10.244.0.5")
    services.set_frontends("default/dns", dns("10.244.0.5"))
    assert not services.changed
    services.set_frontends("default/dns", {})
    assert services.changed and set(services.take_endpoints_to_check().values()) == {frozenset()}
    assert services.take_endpoints_to_check() == {}


def test_address_of_a_terminated_pod_serves_its_new_pod():
    former, new = endpoint("10.244.0.5", ready=False, serving=False, terminating=True), endpoint("10.244.0.5")
    udp = service(type="NodePort", ports=(("", 53, 30053, "UDP"),))
    for entries in ((former, new), (new, former)):
        assert udp_frontends(udp, [endpoint_slice(*entries, port=53, protocol="UDP")]) == dns("10.244.0.5") != dns()
