"""The static part of the nftables table: base chains, maps and sets.

    prerouting, output (nat)    DNAT directly to one of a few endpoints, or through the Service's chain
    prerouting (nat)            keep other hosts out, unless the cluster serves them
    postrouting (nat)           masquerade marked packets and hairpin traffic
    prerouting, output          before DNAT: check load balancer source ranges
    prerouting, output          after DNAT: reject Services without endpoints and unknown ports of cluster IPs, and drop
                                the rest of the Service CIDR, so that none of it leaves the machine
    input (filter)              allow only Pods and local nodes to reach the Pod-facing API server and DNS addresses,
                                and apply egress NetworkPolicies to traffic from a Pod to its node
    forward (filter)            apply NetworkPolicies by the address of the isolated Pod

Forwarded packets traverse few chains, because each adds to the cost of every packet. NAT chains see only the first
packet of a connection, and none after a DNAT in prerouting. Untracked packets skip them, so the forward hook drops the
Service CIDR.

Policies do not apply to connections that a node opens to its own Pods, such as probes. Ingress and egress use separate
base chains, because `accept` ends only its own chain and the policies of both Pods must allow a packet.

Rejections happen in prerouting (which needs Linux 5.9) instead of forward. The Service CIDR is routed to the Pod
bridge, so the kernel would first send an ICMP redirect, and its rate limit would then suppress the ICMP error.

A load balancer IP is a local address on one machine. Ports that no Service uses are rejected there, so that local
programs are not exposed. Replies to the machine's own connections are still allowed.

Node ports are served on the node's addresses or on the configured ones. Connections to 127.0.0.1 have a map of their
own, which applies only to packets that the module `localhost` has marked.

The DNS server listens on another port than 53, and the rules rewrite that port without NAT. Connection tracking,
NetworkPolicies and other firewalls see only port 53.

While the DNS server restarts, ICMP "port unreachable" replies are dropped, so that clients retry instead of giving up.
DNS queries are untracked, because each uses its own port and would occupy a conntrack entry for 30 s.

A plain Service with few endpoints consists only of map elements, with one map for each "endpoint i of n". Adding one
then takes constant time, whereas adding a chain makes nft and the kernel scan all chains. A packet can miss the maps
while a Service's endpoint count changes, so they are looked up twice.
"""

from enum import Enum, auto

from kubus.actors.proxy.nftables.family import IPV4, IpFamily, family_of
from kubus.api.addresses import DNS_LISTEN_PORT, proxy_address
from kubus.api.machine.exposure import own_machine_matches
from kubus.api.machine.nftables import can_rewrite_packets
from kubus.api.pod_reports import Obstacle

MAX_ENDPOINTS_IN_MAPS = 8  # most endpoints handled by maps; kept small because a packet does one lookup per count
ENDPOINT_PICKER_CHAIN = "few-endpoints"
SERVICE_IPS = "service-ips"
SERVICE_NODEPORTS = "service-nodeports"
LOCALHOST_PORTS = "localhost-ports"
NO_ENDPOINT_SERVICES = "no-endpoint-services"
NO_ENDPOINT_NODEPORTS = "no-endpoint-nodeports"
NODEPORT_IPS = "nodeport-ips"
POD_FACING_IPS_SET = "for-pods-ips"
FIREWALL_IPS = "firewall-ips"
CLUSTER_IPS = "cluster-ips"
LOAD_BALANCER_IPS = "load-balancer-ips"
HAIRPIN_SET = "hairpin"
INGRESS_ISOLATED_MAP = "ingress-isolated"
EGRESS_ISOLATED_MAP = "egress-isolated"
OTHER_HOSTS_CHAIN = "other-hosts"
REJECT_CHAIN = "reject-it"
MARK_FOR_MASQUERADE = "mark-for-masquerade"
ACCEPT_ESTABLISHED_RULE = "ct state established,related accept"  # only the first packet of a connection is checked
MASQUERADE_MARK = 0x4000  # the masquerade bit that kube-proxy uses
LOCALHOST_MARK = 0x2000  # on packets to a Service's port at 127.0.0.1
BLOCKED_FLOW_TIMEOUT_S = 360  # outlasts the longest back-off of a container that the blocked traffic has crashed
MAX_BLOCKED_FLOWS = 4096  # for each obstacle; further flows are blocked without a record

_CLEAR_MASQUERADE_MARK = f"meta mark set meta mark and {0xFFFFFFFF ^ MASQUERADE_MARK:#x}"
_NODEPORT_KEY_TYPE = "inet_proto . inet_service"


class ServedHosts(Enum):
    """The clients whose packets the rules for Services apply to."""

    ALL = auto()
    OWN_MACHINE = auto()
    OWN_MACHINE_AND_POOL = auto()  # other hosts reach only the addresses from the pool


def endpoint_map_name(number: int, count: int) -> str:
    """Return the name of the nftables map that holds endpoint `number` (from 0) of Services with `count` endpoints."""
    return f"choice-{number}-of-{count}"


def blocked_flows_name(obstacle: str) -> str:
    """Return the name of the set of an `Obstacle`'s flows, and of the chain that adds a packet to it and returns."""
    return f"blocked-by-{obstacle}"


def map_and_set_declarations(family: IpFamily) -> dict[str, str]:
    """Return the declarations of the static maps and sets, by name."""
    ip = family.address
    at_address = f"map {{ type {ip} . {_NODEPORT_KEY_TYPE} : verdict ; }}"
    at_nodeport = f"map {{ type {_NODEPORT_KEY_TYPE} : verdict ; }}"
    to_endpoint = f"map {{ type {ip} . {_NODEPORT_KEY_TYPE} : {ip} . inet_service ; }}"
    flows = (
        f"set {{ type {ip} . {ip} . {_NODEPORT_KEY_TYPE} ; flags dynamic,timeout ; size {MAX_BLOCKED_FLOWS} ; "
        f"timeout {BLOCKED_FLOW_TIMEOUT_S}s ; gc-interval 60s ; }}"
    )
    return {
        endpoint_map_name(number, count): to_endpoint
        for count in range(1, MAX_ENDPOINTS_IN_MAPS + 1)
        for number in range(count)
    } | {
        **dict.fromkeys(map(blocked_flows_name, Obstacle), flows),
        SERVICE_IPS: at_address,
        SERVICE_NODEPORTS: at_nodeport,
        LOCALHOST_PORTS: at_nodeport,
        NO_ENDPOINT_SERVICES: at_address,
        NO_ENDPOINT_NODEPORTS: at_nodeport,
        FIREWALL_IPS: at_address,
        NODEPORT_IPS: f"set {{ type {ip} ; flags interval ; }}",
        POD_FACING_IPS_SET: f"set {{ type {ip} ; }}",
        CLUSTER_IPS: f"set {{ type {ip} ; }}",
        LOAD_BALANCER_IPS: f"set {{ type {ip} ; }}",
        HAIRPIN_SET: f"set {{ type {ip} . {ip} ; }}",
        INGRESS_ISOLATED_MAP: f"map {{ type {ip} : verdict ; }}",
        EGRESS_ISOLATED_MAP: f"map {{ type {ip} : verdict ; }}",
    }


def static_chains(
    pod_cidr: str, service_cidr: str, node_cidr: str = "", served: ServedHosts = ServedHosts.ALL
) -> dict[str, tuple[str, tuple[str, ...]]]:
    """Return the static chains as name -> (hook or "", rules). Each chain jumps only to earlier ones.

    `node_cidr` is the network of this machine's other nodes, whose processes reach API servers the way Pods do.
    """
    family = family_of(pod_cidr)
    allowed_sources = f"{{ {pod_cidr}, {node_cidr} }}" if node_cidr else pod_cidr
    return (
        _endpoint_selection_chains(family)
        | _recording_chains(family)
        | _lookup_chains(family, pod_cidr, service_cidr)
        | {OTHER_HOSTS_CHAIN: ("", _other_hosts_rules(family, pod_cidr, service_cidr, node_cidr, served))}
        | _base_chains(family, allowed_sources, service_cidr)
        | (_dns_port_chains(family, service_cidr) if can_rewrite_packets() else {})
    )


def _endpoint_selection_chains(family: IpFamily) -> dict[str, tuple[str, tuple[str, ...]]]:
    """Return the chains that pick a random endpoint for a Service with few endpoints."""
    address, chains, rules = f"{family.name} daddr . meta l4proto . th dport", {}, []
    for count in range(1, MAX_ENDPOINTS_IN_MAPS + 1):
        branches = []
        for number in range(count):
            chain = f"to-{endpoint_map_name(number, count)}"
            chains[chain] = ("", (f"dnat {family.name} to {address} map @{endpoint_map_name(number, count)}",))
            branches.append(f"{number} : jump {chain}")
        rules.append(f"numgen random mod {count} vmap {{ {', '.join(branches)} }}")
    return chains | {ENDPOINT_PICKER_CHAIN: ("", tuple(rules))}


def _recording_chains(family: IpFamily) -> dict[str, tuple[str, tuple[str, ...]]]:
    """An update of a full set ends its rule, so the verdict must be in a rule of the calling chain."""
    flow = f"{family.name} saddr . {family.name} daddr . meta l4proto . th dport"
    return {
        name: ("", (f"meta l4proto {{ tcp, udp, sctp }} update @{name} {{ {flow} }}",))
        for name in map(blocked_flows_name, Obstacle)
    }


def _lookup_chains(family: IpFamily, pod_cidr: str, service_cidr: str) -> dict[str, tuple[str, tuple[str, ...]]]:
    """Return the nftables chains that look up a packet's Service, which the base chains jump to."""
    ip = family.name
    on_node = f"{ip} daddr @{NODEPORT_IPS} fib daddr type local {ip} daddr != {family.loopback}"
    to_address, to_nodeport = f"{ip} daddr . meta l4proto . th dport vmap", f"{on_node} meta l4proto . th dport vmap"
    record = f"jump {blocked_flows_name(Obstacle.NO_ENDPOINT)}"
    return {
        # A local socket that is still connecting would miss an ICMP error, but does notice a TCP reset.
        REJECT_CHAIN: ("", (record, "meta l4proto tcp reject with tcp reset", "reject")),
        MARK_FOR_MASQUERADE: ("", (f"meta mark set meta mark or {MASQUERADE_MARK:#x}",)),
        "services": (
            "",
            (
                f"{ip} daddr @{CLUSTER_IPS} {ip} saddr != {pod_cidr} jump {MARK_FOR_MASQUERADE}",
                f"{ip} daddr @{CLUSTER_IPS} jump {ENDPOINT_PICKER_CHAIN}",
                f"{to_address} @{SERVICE_IPS}",
                f"{ip} daddr @{CLUSTER_IPS} jump {ENDPOINT_PICKER_CHAIN}",
                f"{to_nodeport} @{SERVICE_NODEPORTS}",
            ),
        ),
        "firewall-check": ("", (f"{to_address} @{FIREWALL_IPS}",)),
        "endpoints-check": ("", (f"{to_address} @{NO_ENDPOINT_SERVICES}", f"{to_nodeport} @{NO_ENDPOINT_NODEPORTS}")),
        "cluster-ips-check": (
            "",
            (
                f"{ip} daddr @{CLUSTER_IPS} goto {REJECT_CHAIN}",
                f"{ip} daddr {service_cidr} drop",
                f"{ip} daddr @{LOAD_BALANCER_IPS} ct direction original meta l4proto != {family.icmp} "
                f"goto {REJECT_CHAIN}",
            ),
        ),
    }


def _other_hosts_rules(
    family: IpFamily, pod_cidr: str, service_cidr: str, node_cidr: str, served: ServedHosts
) -> tuple[str, ...]:
    """`accept` skips DNAT, so that another host finds the machine's ports as they are without the cluster."""
    if served is ServedHosts.ALL:
        return ()
    ip, allowed = family.name, own_machine_matches(family.name, [pod_cidr])
    if served is ServedHosts.OWN_MACHINE_AND_POOL:
        allowed.append(f"{ip} daddr @{LOAD_BALANCER_IPS}")
    networks = filter(None, (pod_cidr, service_cidr, node_cidr))
    return (*(f"{match} return" for match in allowed), *(f"{ip} daddr {cidr} drop" for cidr in networks), "accept")


def _dns_port_chains(family: IpFamily, service_cidr: str) -> dict[str, tuple[str, tuple[str, ...]]]:
    """Return the chains that redirect port 53 of the DNS server's address to the port on which the server listens."""

    def rules(address: str, port: str, old: int, new: int) -> tuple[str, ...]:
        is_server = f"{family.name} {address} {service_cidr} {family.name} {address} @{POD_FACING_IPS_SET}"
        return tuple(f"{is_server} {protocol} {port} {old} {protocol} {port} set {new}" for protocol in ("udp", "tcp"))

    return {
        "dns-port-input": ("type filter hook input priority 200", rules("daddr", "dport", 53, DNS_LISTEN_PORT)),
        "dns-port-output": ("type filter hook output priority -310", rules("saddr", "sport", DNS_LISTEN_PORT, 53)),
    }


def _base_chains(family: IpFamily, allowed_sources: str, service_cidr: str) -> dict[str, tuple[str, tuple[str, ...]]]:
    """Return the nftables base chains. Only `allowed_sources` may reach the API server and DNS IPs for Pods."""
    ip = family.name
    dns_query_rule = f"udp dport 53 {ip} daddr @{POD_FACING_IPS_SET} notrack"
    dns_response_rule = f"udp sport 53 {ip} saddr @{POD_FACING_IPS_SET} notrack"
    own = proxy_address(service_cidr)
    is_marked = f"ip daddr 127.0.0.1 meta mark and {LOCALHOST_MARK:#x} != 0"
    from_localhost = (f"{is_marked} meta l4proto . th dport vmap @{LOCALHOST_PORTS}",) if family is IPV4 else ()
    return {
        "names-prerouting": ("type filter hook prerouting priority raw", (dns_query_rule,)),
        "names-output": ("type filter hook output priority raw", (dns_query_rule, dns_response_rule)),
        "nat-prerouting": ("type nat hook prerouting priority dstnat", (f"jump {OTHER_HOSTS_CHAIN}", "jump services")),
        "nat-output": ("type nat hook output priority -100", (*from_localhost, "jump services")),
        "nat-postrouting": (
            "type nat hook postrouting priority srcnat",
            (
                f"ct status dnat {ip} saddr . {ip} daddr @{HAIRPIN_SET} masquerade fully-random",
                f"meta mark and {MASQUERADE_MARK:#x} != 0 {_CLEAR_MASQUERADE_MARK} masquerade fully-random",
            ),
        ),
        "policies-egress": (
            "type filter hook forward priority filter",
            (
                ACCEPT_ESTABLISHED_RULE,
                *family.pre_policy_rules,
                f"{ip} daddr {service_cidr} drop",
                f"{ip} saddr vmap @{EGRESS_ISOLATED_MAP}",
            ),
        ),
        "policies-ingress": (
            "type filter hook forward priority 1",
            (ACCEPT_ESTABLISHED_RULE, *family.pre_policy_rules, f"{ip} daddr vmap @{INGRESS_ISOLATED_MAP}"),
        ),
        "firewall-prerouting": ("type nat hook prerouting priority -110", ("jump firewall-check",)),
        "firewall-output": ("type filter hook output priority -110", ("ct state new jump firewall-check",)),
        "refuse-prerouting": (
            "type nat hook prerouting priority 0",
            (f"{ip} daddr @{POD_FACING_IPS_SET} accept", "jump endpoints-check", "jump cluster-ips-check"),
        ),
        "for-pods-input": (
            "type filter hook input priority filter",
            (
                f'iifname != "lo" {ip} saddr != {allowed_sources} {ip} daddr @{POD_FACING_IPS_SET} drop',
                ACCEPT_ESTABLISHED_RULE,
                *family.pre_policy_rules,
                f"{ip} saddr vmap @{EGRESS_ISOLATED_MAP}",
            ),
        ),
        "filter-output": (
            "type filter hook output priority filter",
            (
                f"{ip} saddr @{POD_FACING_IPS_SET} {family.icmp} type destination-unreachable drop",
                ACCEPT_ESTABLISHED_RULE,
                f"{ip} daddr @{POD_FACING_IPS_SET} accept",
                f"{ip} daddr {own} ct status dnat accept",  # the endpoint of the Ingress Service
                "ct state new jump endpoints-check",
                "jump cluster-ips-check",
            ),
        ),
    }
