"""Tests of the addresses, namespaces and rules of nodes with `own_network`."""

from ipaddress import IPv4Network
from pathlib import Path

import pytest

from kubus.api.addresses import nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.cluster.compose import compose
from kubus.cluster.node_network import address_assignment
from kubus.cluster.node_network.address_assignment import host_network_proxies, with_own_network_if_supported
from kubus.cluster.node_network.addressing import (
    DEFAULT_NODE_NETWORK_RANGE,
    AddressesExhaustedError,
    assign_node_addresses,
)
from kubus.cluster.node_network.desired_state import (
    firewall_rules,
    mac_address_for,
    masquerade_rules,
    node_forwarding_rules,
    node_networks,
)
from kubus.cluster.up.checks import check
from kubus.cluster.up.plan import load_cluster, with_overrides
from kubus.runtime.config import ConfigError, parse
from kubus.runtime.supervisor.spec import ActorLaunchSpec

pytestmark = pytest.mark.processes

MASTER = "m1: {roles: [state, apiserver, scheduler]}"
OWN = "roles: [kubelet, proxy], own_network: true"


def config(nodes: str, network: str = "{}") -> ClusterConfig:
    loaded = parse(f"nodes: {{{MASTER}, {nodes}}}\nnetwork: {network}".encode(), "c.yaml", ClusterConfig)
    check(loaded)
    return loaded.value


def settled(
    new: ClusterConfig, before: ClusterConfig | None = None, there=(), taken=(), messages=None
) -> ClusterConfig:
    return assign_node_addresses(before, new, there, taken, [].append if messages is None else messages.append)


def test_addresses_stay_and_a_new_node_gets_a_free_one():
    first = settled(config(f"w1: {{{OWN}}}, w2: {{{OWN}}}"))
    assert [first.nodes[name].address for name in ("w1", "w2", "m1")] == ["10.212.0.2", "10.212.0.3", ""]
    later = settled(config(f"w0: {{{OWN}}}, w2: {{{OWN}}}"), first, ["w1", "w2"])
    assert [later.nodes[name].address for name in ("w0", "w2")] == ["10.212.0.2", "10.212.0.3"]
    assert settled(config("w1: {roles: [kubelet, proxy]}")).network.node_cidr == "", "nobody needs one"


def test_node_network_avoids_routed_networks():
    new = config(f"w1: {{{OWN}}}", "{pod_cidr: 10.212.0.0/16, service_cidr: 10.213.0.0/24}")
    assert settled(new, taken=[IPv4Network("10.213.1.0/24")]).network.node_cidr == "10.213.2.0/24"
    with pytest.raises(AddressesExhaustedError, match=r"set network.node_cidr to an unused network"):
        settled(new, taken=[DEFAULT_NODE_NETWORK_RANGE])
    few = config(f"w1: {{{OWN}}}, w2: {{{OWN}}}", "{node_cidr: 10.9.0.0/30}")
    with pytest.raises(AddressesExhaustedError, match=r"10.9.0.0/30 has fewer addresses than there are nodes"):
        settled(few)


def test_a_node_keeps_the_network_that_its_pods_are_in():
    shared, messages = config("w1: {roles: [kubelet, proxy]}"), []
    mixed = settled(config(f"w1: {{{OWN}}}, w2: {{{OWN}}}"), shared, ["w1"], messages=messages)
    assert [mixed.nodes[name].own_network for name in ("w1", "w2")] == [False, True]
    assert nodes_of_role(mixed, "proxy") == ["w1", "w2"], "the machine has one already"
    assert "w1 stays in the host network" in messages[0] and "--only w1" in messages[0]
    assert messages[0].endswith("set its own_network to false")
    assert settled(shared, mixed, ["w1", "w2"], messages=messages) == shared
    own = settled(config(f"w1: {{{OWN}}}"))
    assert settled(shared, own, ["w1"], messages=messages).nodes["w1"].address == own.nodes["w1"].address


def test_actors_of_different_nodes_use_tcp(tmp_path: Path):
    made = compose(settled(config(f"w1: {{{OWN}}}, w2: {{{OWN}}}")), tmp_path, tmp_path / "run")
    launches = {spec.name: spec.launch for spec in made.specs if isinstance(spec.launch, ActorLaunchSpec)}
    assert sorted(launches["state@m1"].remote) == ["kubelet@w1", "kubelet@w2", "proxy@w1", "proxy@w2"]
    assert "apiserver@m1" in launches["kubelet@w1"].remote and "proxy@w2" in launches["kubelet@w1"].remote
    assert "proxy@w1" not in launches["kubelet@w1"].remote
    assert launches["kubelet@w1"].remote["apiserver@m1"] == made.listen["apiserver@m1"]
    places = {spec.name: spec.network_namespace for spec in made.specs}
    assert places["containerd@w1"] == places["proxy@w1"] != places["proxy@w2"] and places["apiserver@m1"] == ""
    assert places["proxy@m1"] == "", "it is for those who are on the machine itself"


def test_balancer_stays_in_the_host_namespace(tmp_path: Path):
    config = settled(load_cluster(Path("ha")).value)
    places = {spec.name: spec.network_namespace for spec in compose(config, tmp_path, tmp_path / "run").specs}
    assert places["balancer@w1"] == "" != places["kubelet@w1"]


def test_desired_state_has_bridge_namespaces_and_rules():
    networks = node_networks(settled(config(f"w1: {{{OWN}}}")), Path("/data"))
    assert networks is not None and networks.gateway == "10.212.0.1/24"
    assert [(node.address, len(node.host_veth)) for node in networks.nodes] == [("10.212.0.2/24", 13)]
    assert "ip saddr 10.212.0.0/24 ip daddr != { 10.244.0.0/16, 10.212.0.0/24 } masquerade" in masquerade_rules(
        networks
    )
    assert all(networks.bridge in rule for rule in firewall_rules(networks))
    assert node_networks(config("w1: {roles: [kubelet]}"), Path("/data")) is None


def test_node_to_node_traffic_is_forwarded_between_veth_pairs():
    networks = node_networks(settled(config(f"w1: {{{OWN}}}, w2: {{{OWN}}}")), Path("/data"), ["w2"])
    assert networks is not None and len(networks.nodes) == 1
    first = networks.nodes[0].host_veth[:-1]
    rules = node_forwarding_rules(networks, ["lo", networks.bridge, f"{first}2", f"{first}3", f"{first}1a"])
    assert f"devices = {{ {first}2, {first}3, {first}1a }}" in rules, "also those of nodes that were there before"
    ways = f'0a:58:0a:d4:00:02 : "{first}2", 0a:58:0a:d4:00:03 : "{first}3", 0a:58:0a:d4:00:1a : "{first}1a"'
    assert f"fwd to ether daddr map {{ {ways} }}" in rules


def test_dual_stack_nodes_also_get_ipv6_addresses():
    both = "{pod_cidr: '10.244.0.0/16,fd01::/56', service_cidr: '10.96.0.0/16,fd02::/112'}"
    networks = node_networks(settled(config(f"w1: {{{OWN}}}", both)), Path("/data"))
    assert networks is not None and networks.gateway_ipv6 == "fd6b:7562:7573::ad4:1/120"
    assert [node.ipv6 for node in networks.nodes] == ["fd6b:7562:7573::ad4:2/120"]
    within = "{ fd01::/56, fd6b:7562:7573::ad4:0/120 }"
    assert f"ip6 saddr fd6b:7562:7573::ad4:0/120 ip6 daddr != {within} masquerade" in masquerade_rules(networks)
    alone = node_networks(settled(config(f"w1: {{{OWN}}}")), Path("/data"))
    assert alone is not None and "ip6" not in masquerade_rules(alone) and not alone.gateway_ipv6


def test_multiple_real_workers_get_own_networks():
    single = load_cluster(None).value
    three = with_overrides(single, nodes=3)
    assert [name for name, node in three.nodes.items() if node.own_network] == ["w1", "w2", "w3"]
    assert three.nodes["w3"].roles == single.nodes["w1"].roles
    assert with_overrides(single, nodes=1) == single
    with pytest.raises(ConfigError, match="--nodes 2: each node would need its own network namespace"):
        with_overrides(config("w1: {roles: [kubelet]}"), nodes=2)


def test_node_added_at_run_time_gets_its_own_network():
    now = settled(config(f"w1: {{{OWN}}}"))
    new = with_own_network_if_supported(now, "w2", now.nodes["w1"])
    assert (new.own_network, new.address) == (True, "")
    wanted = settled(ClusterConfig({**now.nodes, "w2": new}, network=now.network), now, ["w1"])
    assert wanted.nodes["w2"].address == "10.212.0.3"
    assert with_own_network_if_supported(wanted, "w2", wanted.nodes["w2"]) == wanted.nodes["w2"], (
        "the call is idempotent"
    )
    assert host_network_proxies(wanted) == ["proxy@m1"]

    shared = config("w1: {roles: [kubelet, proxy, dns]}")
    new = with_own_network_if_supported(shared, "w2", shared.nodes["w1"])
    assert new.own_network and new.roles == ["kubelet", "proxy", "dns"]
    assert host_network_proxies(shared) == []
    assert host_network_proxies(settled(ClusterConfig({**shared.nodes, "w2": new}), shared, ["w1"])) == ["proxy@w1"]
    played = config("w1: {roles: [kubelet], runtime: simulated}")
    assert with_own_network_if_supported(played, "w2", played.nodes["w1"]) == played.nodes["w1"]


@pytest.mark.parametrize(
    ("nodes", "network", "complaint"),
    [
        (
            "w1: {roles: [kubelet], own_network: true}",
            "{}",
            "nodes.w1.own_network: allowed only for a node with the roles",
        ),
        (f"w1: {{{OWN}, runtime: simulated}}", "{}", "nodes.w1.own_network: allowed only for a node with"),
        (f"w1: {{{OWN}, address: 10.9.0.2}}", "{}", "nodes.w1.address: expected an address in network.node_cidr"),
        (
            f"w1: {{{OWN}, address: 10.9.0.2}}, w2: {{{OWN}, address: 10.9.0.2}}",
            "{node_cidr: 10.9.0.0/24}",
            "w1 has the same address",
        ),
        (f"w1: {{{OWN}}}", "{node_cidr: 10.0.0.0/8}", "network.node_cidr: expected a network of /20 to /30"),
        (f"w1: {{{OWN}}}", "{node_cidr: 10.244.9.0/24}", "overlaps 10.244.0.0/16, the Pod or Service CIDR"),
    ],
)
def test_invalid_settings_are_rejected_with_their_line(nodes: str, network: str, complaint: str):
    with pytest.raises(ConfigError, match=complaint.replace("(", "\\(")):
        config(nodes, network)


def test_recreated_link_keeps_its_mac_address():
    assert mac_address_for("10.212.7.3/24") == "0a:58:0a:d4:07:03"


def test_the_node_network_of_a_cluster_without_a_bridge_stays_reserved(tmp_path, monkeypatch):
    wanted = config(f"w1: {{{OWN}}}")
    other = address_assignment.with_node_addresses(tmp_path, None, wanted, print)
    monkeypatch.setattr(address_assignment, "configs_of_other_clusters", lambda _: [other, wanted])
    own = address_assignment.with_node_addresses(tmp_path, None, wanted, print)
    assert own.network.node_cidr != other.network.node_cidr
