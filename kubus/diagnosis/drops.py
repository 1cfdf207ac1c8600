"""Finds the Ready Pods whose packets a NetworkPolicy drops, with one request to each node that has a policy's Pods."""

from typing import TYPE_CHECKING

from kubus.api.objects.pods import is_ready, pod_ips
from kubus.diagnosis.facts import Facts, created_s, namespace_of
from kubus.diagnosis.model import Cause, Run, missing_evidence, subject_of
from kubus.diagnosis.observations import traffic_node, traffic_on
from kubus.diagnosis.resources import NETWORK_POLICIES, PODS
from kubus.diagnosis.traffic import TrafficCheck

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod


def find_drops(facts: Facts) -> list[tuple[Pod, Cause]]:
    """Return a note for each such Pod, and for one Pod of each node that does not report its traffic."""
    if not (namespaces := {namespace_of(policy) for policy in facts.select(NETWORK_POLICIES)}):
        return []
    pods = [pod for pod in facts.select(PODS) if traffic_node(pod) and is_ready(pod)]
    by_ip = {ip: pod for pod in pods for ip in pod_ips(pod)}
    by_node: dict[str, list[Pod]] = {}
    for pod in pods:
        if namespace_of(pod) in namespaces:
            by_node.setdefault(traffic_node(pod), []).append(pod)
    notes = []
    for own, traffic in zip(by_node.values(), facts.map(traffic_on, by_node.values()), strict=True):
        sources = sorted({flow.source for flow in traffic.blocked} & by_ip.keys())
        checks = [(by_ip[ip], TrafficCheck(Run(by_ip[ip], created_s(by_ip[ip])), facts, traffic)) for ip in sources]
        notes += [(pod, check.describe_own_drops()) for pod, check in checks]
        notes.append((own[0], missing_evidence(traffic.silent)))
    return [(pod, Cause(subject_of(pod), text)) for pod, text in notes if text]
