"""NetworkPolicy builders, and a reference model of the traffic that they allow."""

from ipaddress import ip_address, ip_network
from typing import Any

from kubus.actors.proxy.nftables.model import Ruleset
from kubus.actors.proxy.policies.index import PolicyIndex
from kubus.actors.proxy.policies.pod import BuiltinDns, parse_pod
from kubus.actors.proxy.policies.policy import parse_policy
from kubus.api.selectors import matches
from tests.actors.proxy.packets import Packet, passes

Object = dict[str, Any]
HERE, ELSEWHERE = "n1", "n2"
NAMESPACES = {"shop": {"team": "a"}, "bank": {"team": "b"}}
KUBE_SYSTEM_LABELS = {"kubernetes.io/metadata.name": "kube-system"}
KUBE_DNS_PEER = {
    "namespaceSelector": {"matchLabels": KUBE_SYSTEM_LABELS},
    "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}},
}


def pod(namespace: str, name: str, ip: str, node: str = HERE, http: int = 80, **more: Any) -> Object:
    """A pod whose label `app` is its name; its port `http` has the given number, `dns` is 53 of UDP."""
    ports = [{"name": "http", "containerPort": http}, {"name": "dns", "containerPort": 53, "protocol": "UDP"}]
    return {
        "metadata": {"namespace": namespace, "name": name, "labels": {"app": name}},
        "spec": {"nodeName": node, "containers": [{"ports": ports}]} | more,
        "status": {"podIP": ip, "phase": "Running"},
    }


def policy(namespace: str = "shop", name: str = "p", app: str = "", **spec: Any) -> Object:
    selector = {"matchLabels": {"app": app}} if app else {}
    return {"metadata": {"namespace": namespace, "name": name}, "spec": {"podSelector": selector} | spec}


def key_of(found: Object) -> str:
    return f"{found['metadata']['namespace']}/{found['metadata']['name']}"


class World:
    """The rules of node n1, kept up to date by changes alone."""

    def __init__(self, *policies: Object, dns: BuiltinDns | None = None) -> None:
        self.index, self.ruleset, self.dns = PolicyIndex({HERE}, dns=dns), Ruleset(), dns
        self.index.put_namespace("kube-system", KUBE_SYSTEM_LABELS)
        for name, labels in NAMESPACES.items():
            self.index.put_namespace(name, labels)
        for found in PODS:
            self.put_pod(found)
        for found in policies:
            self.put_policy(found)

    def put_pod(self, found: Object) -> None:
        self.index.put_pod(key_of(found), parse_pod(found))

    def put_policy(self, found: Object) -> None:
        self.index.put_policy(key_of(found), parse_policy(found, dns=self.dns))

    def passes(self, *packet: Any) -> bool:
        self.index.render(self.ruleset)
        return passes(self.ruleset, Packet(*packet))


WEB, DB, BANK, FAR = "10.244.0.2", "10.244.0.3", "10.244.0.4", "10.244.1.5"
PODS = [pod("shop", "web", WEB), pod("shop", "db", DB, http=8080), pod("bank", "web", BANK),
        pod("bank", "far", FAR, ELSEWHERE)]  # fmt: skip


def app(name: str) -> Object:
    return {"matchLabels": {"app": name}}


TEAM_B = {"matchExpressions": [{"key": "team", "operator": "In", "values": ["b"]}]}


def allowed_by_definition(policies: list[Object], pods: list[Object], namespaces: Object, packet: Packet) -> bool:
    by_ip = {found["status"]["podIP"]: found for found in pods}
    source, target = by_ip.get(packet.source), by_ip.get(packet.target)

    def is_peer(peer: Object, policy: Object, ip: str) -> bool:
        if block := peer.get("ipBlock"):
            within = [ip_address(ip) in ip_network(cidr) for cidr in (block["cidr"], *block.get("except", ()))]
            return within[0] and not any(within[1:])
        if (found := by_ip.get(ip)) is None:
            return False
        if "namespaceSelector" in peer:
            its = found["metadata"]["namespace"]
            is_there = its in namespaces and matches(peer["namespaceSelector"], namespaces[its])
        else:
            is_there = found["metadata"]["namespace"] == policy["metadata"]["namespace"]
        return is_there and matches(peer.get("podSelector", {}), found["metadata"]["labels"])

    def is_port(port: Object) -> bool:
        if port.get("protocol", "TCP").lower() != packet.protocol:
            return False
        wanted = port.get("port")
        if isinstance(wanted, str):
            has = target["spec"]["containers"][0]["ports"] if target else []
            return any(
                (p["name"], p["containerPort"], p.get("protocol", "TCP").lower())
                == (wanted, packet.port, packet.protocol)
                for p in has
            )
        return wanted is None or wanted <= packet.port <= port.get("endPort", wanted)

    def agrees(found: Object | None, kind: str, peers: str, other: str) -> bool:
        if found is None or found["spec"]["nodeName"] != HERE:  # another machine's to judge
            return True
        selecting = [
            p
            for p in policies
            if p["metadata"]["namespace"] == found["metadata"]["namespace"]
            and kind in p["spec"]["policyTypes"]
            and matches(p["spec"]["podSelector"], found["metadata"]["labels"])
        ]
        return not selecting or any(
            (not rule.get(peers) or any(is_peer(peer, p, other) for peer in rule[peers]))
            and (not rule.get("ports") or any(map(is_port, rule["ports"])))
            for p in selecting
            for rule in p["spec"].get(kind.lower(), ())
        )

    return agrees(source, "Egress", "to", packet.target) and agrees(target, "Ingress", "from", packet.source)
