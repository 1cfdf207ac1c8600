"""NetworkPolicies: every form of a rule, and arbitrary rules against the semantics that Kubernetes documents."""

import asyncio
from itertools import chain, product
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kubus.actors.proxy.actor import ProxyActor
from kubus.actors.proxy.messages import IsolateRequest
from kubus.actors.proxy.nftables.family import IPV6
from kubus.actors.proxy.nftables.model import AddressSet, Element, Ruleset
from kubus.actors.proxy.policies.index import PolicyIndex
from kubus.actors.proxy.policies.pod import BuiltinDns, parse_pod
from kubus.actors.proxy.policies.policy import MAX_UNSHARED_SELECTORS, parse_policy
from kubus.actors.proxy.policies.sync import split_into_transactions
from kubus.bus import Refused
from tests.actors.proxy.packets import Packet, passes
from tests.actors.proxy.policy_model import (
    BANK,
    DB,
    ELSEWHERE,
    FAR,
    HERE,
    KUBE_DNS_PEER,
    NAMESPACES,
    PODS,
    TEAM_B,
    WEB,
    Object,
    World,
    allowed_by_definition,
    app,
    key_of,
    pod,
    policy,
)

OUTSIDE = "203.0.113.9"


SOURCES = {"web": WEB, "bank": BANK, "far": FAR, "outside": OUTSIDE}


@pytest.mark.parametrize(
    ("peers", "allowed_sources"),
    [
        ([], "web bank far outside"),
        ([{"podSelector": {}}], "web"),
        ([{"podSelector": app("far")}], ""),
        ([{"namespaceSelector": {}}], "web bank far"),
        ([{"namespaceSelector": TEAM_B}], "bank far"),
        ([{"namespaceSelector": TEAM_B, "podSelector": app("web")}], "bank"),
        ([{"namespaceSelector": TEAM_B}, {"podSelector": app("web")}], "web bank far"),
        ([{"ipBlock": {"cidr": "0.0.0.0/0"}}], "web bank far outside"),
        ([{"ipBlock": {"cidr": "10.244.0.0/16", "except": ["10.244.0.0/30"]}}], "bank far"),
        ([{"ipBlock": {"cidr": "2001:db8::/32"}}], ""),
        ([{"ipBlock": {"cidr": "::10.244.0.2/128"}}], ""),
        ([{"ipBlock": {"cidr": "010.244.000.2/32"}}], "web"),  # as earlier releases of Kubernetes take it
    ],
)
def test_ingress_allows_only_selected_peers(peers, allowed_sources):
    world = World(policy(app="db", ingress=[{"from": peers}]))
    assert [name for name, ip in SOURCES.items() if world.passes(ip, DB)] == allowed_sources.split()
    assert world.passes(DB, OUTSIDE)


@pytest.mark.parametrize(
    ("peers", "allowed_sources"),
    [
        ([{"podSelector": {}}], "web"),
        ([{"namespaceSelector": {}}], "web bank"),
        ([{"ipBlock": {"cidr": "::/0"}}], "web bank outside"),
        ([{"ipBlock": {"cidr": "fd01::/56", "except": ["fd01::4/128"]}}], "web"),
        ([{"ipBlock": {"cidr": "0.0.0.0/0"}}], ""),
    ],
)
def test_ipv6_ingress_allows_only_selected_peers(peers, allowed_sources):
    index, ruleset = PolicyIndex({HERE}, IPV6), Ruleset()
    for name, labels in NAMESPACES.items():
        index.put_namespace(name, labels)
    second = {"web": "fd01::2", "db": "fd01::3", "bank": "fd01::4"}
    for found, ip in zip(PODS, second.values(), strict=False):
        both = found["status"] | {"podIPs": [{"ip": found["status"]["podIP"]}, {"ip": ip}]}
        index.put_pod(key_of(found), parse_pod(found | {"status": both}, IPV6))
    index.put_pod("shop/single", parse_pod(pod("shop", "single", "10.244.0.9"), IPV6))  # has no such address
    index.put_policy(
        "shop/p", parse_policy(policy(app="db", ingress=[{"from": peers, "ports": [{"port": "http"}]}]), IPV6)
    )
    index.render(ruleset)
    sources = {"web": second["web"], "bank": second["bank"], "outside": "2001:db8::9"}
    coming = [name for name, ip in sources.items() if passes(ruleset, Packet(ip, second["db"], port=8080))]
    assert coming == allowed_sources.split()


@pytest.mark.parametrize(
    ("ports", "open_ports"),
    [
        ([], "tcp/80 tcp/8080 udp/53 sctp/80"),
        ([{"port": 80}], "tcp/80"),
        ([{"protocol": "UDP"}], "udp/53"),
        ([{"protocol": "SCTP", "port": 80}], "sctp/80"),
        ([{"port": 80, "endPort": 9000}, {"port": 81}], "tcp/80 tcp/8080"),
        ([{"port": "http"}], "tcp/8080"),
        ([{"port": "http", "protocol": "UDP"}], ""),
        ([{"port": "dns", "protocol": "UDP"}, {"port": 80}], "tcp/80 udp/53"),
    ],
)
def test_a_policy_opens_only_its_ports(ports, open_ports):
    """A name is that of the receiver's port, in both directions."""
    tried = [("tcp", 80), ("tcp", 8080), ("udp", 53), ("sctp", 80)]
    for world in (World(policy(app="db", ingress=[{"ports": ports}])),
                  World(policy(app="web", egress=[{"ports": ports}], policyTypes=["Egress"]))):  # fmt: skip
        assert [f"{name}/{port}" for name, port in tried if world.passes(WEB, DB, name, port)] == open_ports.split()


@pytest.mark.parametrize(
    ("spec", "comes_in", "goes_out"),
    [
        ({}, False, True),
        ({"egress": [{}]}, False, True),
        ({"egress": [{"to": [{"podSelector": {}}]}]}, False, False),
        ({"policyTypes": ["Egress"]}, True, False),
        ({"policyTypes": ["Ingress", "Egress"]}, False, False),
        ({"policyTypes": ["Egress"], "ingress": [{}], "egress": [{}]}, True, True),
        ({"ingress": [{}]}, True, True),
    ],
)
def test_a_pod_is_isolated_in_the_directions_of_the_policies_that_select_it(spec, comes_in, goes_out):
    world = World(policy(app="db", **spec))
    assert (world.passes(OUTSIDE, DB), world.passes(DB, OUTSIDE)) == (comes_in, goes_out)
    assert world.passes(OUTSIDE, WEB) and world.passes(BANK, OUTSIDE)


@pytest.mark.parametrize(
    ("rule", "protocols"),
    [
        ({"to": [KUBE_DNS_PEER], "ports": [{"port": 53, "protocol": "UDP"}, {"port": 53}]}, "udp tcp"),
        ({"to": [KUBE_DNS_PEER], "ports": [{"port": 53}]}, "tcp"),
        ({"to": [KUBE_DNS_PEER], "ports": [{"port": 443}]}, ""),
        ({"to": [{"podSelector": KUBE_DNS_PEER["podSelector"]}]}, ""),  # selects Pods of the policy's namespace
        ({"to": [{"namespaceSelector": KUBE_DNS_PEER["namespaceSelector"]}]}, "udp tcp"),
        ({"to": [KUBE_DNS_PEER | {"namespaceSelector": TEAM_B}]}, ""),
        ({"to": [KUBE_DNS_PEER | {"podSelector": app("web")}]}, ""),
        ({"to": [{"namespaceSelector": {}}]}, "udp tcp"),
        ({}, "udp tcp"),
        ({"ports": [{"port": 53, "protocol": "UDP"}]}, "udp"),
        ({"ports": [{"port": "dns", "protocol": "UDP"}, {"port": "dns-tcp"}]}, "udp tcp"),
        ({"to": [{"ipBlock": {"cidr": "0.0.0.0/0"}}]}, "udp tcp"),
        ({"to": [{"ipBlock": {"cidr": "10.244.0.0/16", "except": [f"{DB}/32"]}}]}, "udp tcp"),
        ({"to": [{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.96.0.0/16"]}}]}, "udp tcp"),
        ({"to": [{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.244.0.0/16"]}}]}, ""),
        ({"to": [{"ipBlock": {"cidr": "10.96.0.10/32"}}]}, ""),  # policies are evaluated after DNAT
        ({"to": [{"ipBlock": {"cidr": "::/0"}}]}, ""),
    ],
)
def test_builtin_dns_is_allowed_by_the_rules_that_allow_coredns(rule, protocols):
    dns = BuiltinDns("10.96.0.10", "10.244.0.0/16")
    world = World(policy(policyTypes=["Egress"], egress=[rule]), policy("kube-system"), dns=dns)
    assert [each for each in ("udp", "tcp") if world.passes(WEB, dns.ip, each, 53)] == protocols.split()


def test_policies_are_additive_and_both_ends_must_allow():
    world = World(policy(), policy(name="q", app="db", ingress=[{"from": [{"podSelector": app("web")}]}]))
    assert world.passes(WEB, DB) and not world.passes(BANK, DB)
    world.put_policy(policy(name="r", app="web", policyTypes=["Egress"]))
    assert not world.passes(WEB, DB)


def test_named_port_is_resolved_when_a_policy_starts_using_it():
    world = World(policy(app="db", ingress=[{"ports": [{"port": 1}]}]))
    assert not world.passes(WEB, DB, "tcp", 8080)
    world.put_policy(policy(app="db", ingress=[{"ports": [{"port": "http"}]}]))
    assert world.passes(WEB, DB, "tcp", 8080)


def test_pods_without_their_own_ip_are_ignored():
    world = World(policy(ingress=[{"from": [{"podSelector": {}}]}]))
    for changed in ({"hostNetwork": True}, {}):
        found = pod("shop", "new", OUTSIDE, **changed)
        found["status"]["phase"] = "Running" if changed else "Succeeded"
        world.put_pod(found)
        assert world.passes(WEB, OUTSIDE) and not world.passes(OUTSIDE, WEB)


def test_a_new_pod_costs_a_few_elements_and_other_rules_one_chain():
    world = World(*(policy(name=f"p{n}", ingress=[{"from": [{"podSelector": {}}]}]) for n in range(50)))
    assert world.passes(WEB, DB)
    world.ruleset.mark_written(world.ruleset.difference())
    world.put_pod(pod("shop", "new", "10.244.0.9"))
    assert world.passes(WEB, "10.244.0.9")
    difference = world.ruleset.difference()
    assert len(difference.added) == 2 and not difference.changed and not difference.removed
    world.ruleset.mark_written(difference)
    world.put_policy(policy(name="p7", ingress=[{}]))
    assert world.passes(OUTSIDE, DB)
    difference = world.ruleset.difference()
    assert len(difference.changed) == 1 and not difference.added and not difference.removed


def test_shared_selector_set_survives_deletion_of_one_policy():
    expressions = [{"key": "app", "operator": "Exists"}, {"key": "old", "operator": "DoesNotExist"}]
    ingresses = [
        [{"from": [{"podSelector": {"matchExpressions": found}}]}] for found in (expressions, expressions[::-1])
    ]
    world = World(
        *(policy(name=name, app="db", ingress=ingress) for name, ingress in zip("pq", ingresses, strict=True))
    )
    assert world.passes(WEB, DB)
    world.index.put_policy("shop/p", None)
    world.put_pod(PODS[0])
    assert world.passes(WEB, DB)


def test_a_rule_with_many_selectors_costs_a_pod_one_element():
    """The selectors may be in one rule, or in separate rules for the same ports."""
    selectors = [{"matchExpressions": [{"key": f"k{n}", "operator": "DoesNotExist"}]} for n in range(5_000)]
    peers = [{"podSelector": found} for found in selectors] + [{"podSelector": app("far"), "namespaceSelector": {}}]
    at_once, in_turn = [{"from": peers}], [{"from": [peer]} for peer in peers]
    for rules_of_it in (at_once, in_turn):
        world = World(policy(app="db", ingress=rules_of_it))
        assert [name for name, ip in SOURCES.items() if world.passes(ip, DB)] == ["web", "far"]
        world.ruleset.mark_written(world.ruleset.difference())
        world.put_pod(pod("shop", "new", "10.244.0.9"))
        assert world.passes("10.244.0.9", DB)
        assert len(world.ruleset.difference()) == 1


# By the documentation, object by object and packet by packet.


NOT_DB = {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["db"]}]}
selectors = st.sampled_from([{}, app("web"), app("db"), TEAM_B, NOT_DB])
blocks = st.sampled_from([{"cidr": "0.0.0.0/0", "except": ["10.244.0.0/30", "10.244.0.0/16"]},
                          {"cidr": "10.244.0.0/29", "except": ["10.244.0.2/32"]}])  # fmt: skip
peers = st.one_of(
    st.fixed_dictionaries({"podSelector": selectors}, optional={"namespaceSelector": selectors}),
    st.fixed_dictionaries({"namespaceSelector": selectors}),
    st.fixed_dictionaries({"ipBlock": blocks}),
)
protocols = st.sampled_from(["TCP", "UDP"])
ports = st.one_of(
    st.fixed_dictionaries({}, optional={"protocol": protocols, "port": st.sampled_from([53, 80, "http", "dns"])}),
    st.fixed_dictionaries({"port": st.just(60), "endPort": st.sampled_from([80, 9000])}),
)


def rules(peers_field: str) -> st.SearchStrategy[list[Object]]:
    one = st.fixed_dictionaries(
        {}, optional={peers_field: st.lists(peers, max_size=2), "ports": st.lists(ports, max_size=2)}
    )
    return st.lists(one, max_size=2)


namespaces = st.sampled_from(["shop", "bank"])
policies = st.builds(
    lambda namespace, name, **spec: {"metadata": {"namespace": namespace, "name": name}, "spec": spec},
    namespaces,
    st.sampled_from(["p", "q"]),
    podSelector=selectors,
    policyTypes=st.sampled_from([["Ingress"], ["Egress"], ["Ingress", "Egress"]]),
    ingress=rules("from"),
    egress=rules("to"),
)
pods = st.builds(
    lambda namespace, name, last, node, http: pod(namespace, name, f"10.244.0.{last}", node, http),
    namespaces,
    st.sampled_from(["web", "db"]),
    st.integers(1, 2),
    st.sampled_from([HERE, HERE, ELSEWHERE]),
    st.sampled_from([80, 8080]),
).map(lambda p: p | {"status": p["status"] | {"podIP": p["status"]["podIP"] + str(PLACES[key_of(p)])}})
PLACES = {"shop/web": 1, "shop/db": 2, "bank/web": 3, "bank/db": 4}  # so that no two pods share an address
labels = st.tuples(namespaces, st.sampled_from([None, {}, {"team": "a"}, {"team": "b"}]))
changes = st.lists(
    st.one_of(
        st.tuples(st.just("policy"), policies, st.booleans()),
        st.tuples(st.just("pod"), pods, st.booleans()),
        st.tuples(st.just("namespace"), labels, st.booleans()),
    ),
    max_size=8,
)
at_first = st.tuples(policies, policies, st.lists(pods, min_size=3, max_size=5), st.booleans())


@settings(max_examples=300, deadline=None)
@given(at_first, changes, st.sampled_from([0, 1, MAX_UNSHARED_SELECTORS]))
def test_rules_match_the_specification_after_arbitrary_changes(at_first, changes, few):
    with mock.patch("kubus.actors.proxy.policies.policy.MAX_UNSHARED_SELECTORS", few):
        follow_and_compare(at_first, changes)


@settings(max_examples=100, deadline=None)
@given(at_first, changes)
def test_no_transaction_of_a_split_change_allows_more_than_the_old_or_the_new_rules(at_first, changes):
    *first_policies, first_pods, _ = at_first
    world = World(*first_policies)
    for found in first_pods:
        world.put_pod(found)
    world.index.render(world.ruleset)
    world.ruleset.mark_written(world.ruleset.difference())
    kernel = world.ruleset.desired_items()
    for kind, found, is_gone in changes:
        key, value = found if kind == "namespace" else (key_of(found), None if is_gone else found)
        read = {"policy": parse_policy, "pod": parse_pod, "namespace": dict}[kind]
        getattr(world.index, f"put_{kind}")(key, None if value is None else read(value))
    world.index.render(world.ruleset)
    addresses = {item.key.split()[0] for item in kernel | world.ruleset.desired_items() if isinstance(item, Element)}
    packets = [Packet(*pair) for pair in product([*addresses, OUTSIDE], repeat=2)]

    def allowed(items) -> set[Packet]:
        return {packet for packet in packets if passes(SimpleNamespace(desired_items=lambda: items), packet)}

    old, new = allowed(kernel), allowed(world.ruleset.desired_items())
    with mock.patch("kubus.actors.proxy.policies.sync.MAX_TRANSACTION_ELEMENTS", 1):
        transactions = split_into_transactions(world.ruleset.difference())
    for each in transactions:
        kernel = {
            item: value
            for item, value in (kernel | each.added | each.changed).items()
            if item not in each.removed and AddressSet(item[0]) not in each.removed
        }
        now = allowed(kernel)
        assert now <= old or now <= new
    assert kernel == world.ruleset.desired_items()


def follow_and_compare(at_first, changes):
    *first_policies, first_pods, policies_come_first = at_first
    begin = [[("policy", found, False) for found in first_policies], [("pod", found, False) for found in first_pods]]
    begin.append([("namespace", found, False) for found in NAMESPACES.items()])
    index, ruleset = PolicyIndex({HERE}), Ruleset()
    known: dict[str, dict[str, Any]] = {"policy": {}, "pod": {}, "namespace": {}}
    for kind, found, is_gone in chain(*(begin if policies_come_first else begin[::-1]), changes):
        key, value = found if kind == "namespace" else (key_of(found), None if is_gone else found)
        known[kind].pop(key, None)
        if value is not None:
            known[kind][key] = value
        read = {"policy": parse_policy, "pod": parse_pod, "namespace": dict}[kind]
        getattr(index, f"put_{kind}")(key, None if value is None else read(value))
        index.render(ruleset)
    addresses = [found["status"]["podIP"] for found in known["pod"].values()] + [OUTSIDE]
    for source, target, (protocol, port) in product(addresses, addresses, [("tcp", 80), ("tcp", 8080), ("udp", 53)]):
        if source != target:
            packet = Packet(source, target, protocol, port)
            expected = allowed_by_definition(
                list(known["policy"].values()), list(known["pod"].values()), known["namespace"], packet
            )
            assert passes(ruleset, packet) == expected, packet
    if not known["policy"]:
        assert len(ruleset) == 0


def test_isolate_request_from_a_remote_kubelet_is_rejected():
    proxy, context = SimpleNamespace(_local_nodes={"w1"}), SimpleNamespace(sender="kubelet@w2")
    with pytest.raises(Refused, match="kubelet@w2 is not on this machine"):
        asyncio.run(ProxyActor._handle_isolate_request(proxy, IsolateRequest({}), context))
