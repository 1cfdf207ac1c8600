"""Which NetworkPolicies apply to a Pod, and what they allow."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.api.objects.pods import long_running_containers
from kubus.api.selectors import format_selector, matches
from kubus.diagnosis.facts import Facts
from kubus.diagnosis.model import listed
from kubus.diagnosis.observations import port_number
from kubus.diagnosis.ownership import pod_labels
from kubus.diagnosis.resources import NETWORK_POLICIES

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod
    from kubus.api_types.networking_v1 import NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort


def applied_policies(pod: Pod, direction: str, facts: Facts) -> list[NetworkPolicy]:
    """`direction` is ingress or egress."""
    return [
        policy
        for policy in ([] if pod["spec"].get("hostNetwork") else facts.beside(pod, NETWORK_POLICIES))
        if direction.title() in policy["spec"]["policyTypes"]
        and matches(policy["spec"].get("podSelector") or {}, pod_labels(pod))
    ]


def may_admit(policy: NetworkPolicy, pod: Pod, port: int, protocol: str) -> bool:
    """Return whether a policy opens a port of a Pod to any peer."""

    def covers(allowed: NetworkPolicyPort) -> bool:
        first = port_number(allowed.get("port", port), long_running_containers(pod["spec"]), protocol)
        return (
            allowed.get("protocol", "TCP") == protocol
            and first is not None
            and first <= port <= allowed.get("endPort", first)
        )

    return any(not rule.get("ports") or any(map(covers, rule["ports"])) for rule in policy["spec"].get("ingress") or ())


def describe_allowed(policies: Sequence[NetworkPolicy], direction: str) -> str:
    specs = [policy["spec"] for policy in policies]
    if direction == "ingress":
        rules = [
            _describe_rule("from", rule.get("from"), rule.get("ports"))
            for spec in specs
            for rule in spec.get("ingress") or ()
        ]
    else:
        rules = [
            _describe_rule("to", rule.get("to"), rule.get("ports"))
            for spec in specs
            for rule in spec.get("egress") or ()
        ]
    return f"allows {direction} only {listed(rules)}" if rules else f"denies all {direction}"


def _describe_rule(
    preposition: str, peers: list[NetworkPolicyPeer] | None, ports: list[NetworkPolicyPort] | None
) -> str:
    numbers = " or ".join(map(_describe_port, ports or ()))
    return f"{preposition} {' or '.join(map(_describe_peer, peers or ())) or 'anywhere'}" + (
        numbers and f" on {numbers}"
    )


def _describe_port(port: NetworkPolicyPort) -> str:
    end = f"-{port['endPort']}" if "endPort" in port else ""
    return f"{port.get('port', 'any port')}{end}/{port.get('protocol')}"


def _describe_peer(peer: NetworkPolicyPeer) -> str:
    if block := peer.get("ipBlock"):
        return " except ".join([block["cidr"], *(block.get("except") or ())])
    pods = f"Pods with {format_selector(peer['podSelector'])}" if peer.get("podSelector") else "Pods"
    if (namespaces := peer.get("namespaceSelector")) is None:
        return f"{pods} in its namespace"
    return f"{pods} in namespaces with {format_selector(namespaces)}" if namespaces else f"{pods} in any namespace"
