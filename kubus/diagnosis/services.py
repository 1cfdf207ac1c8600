"""The rules for Services and Ingresses."""

import dataclasses
import difflib
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from kubus.api.meta import condition_of, key_of
from kubus.api.monitoring import targets as monitored
from kubus.api.objects import ingress as ingresses
from kubus.api.objects.nodes import is_simulated
from kubus.api.objects.pods import is_active, is_ready, long_running_containers
from kubus.api.objects.services import is_endpoint_ready, load_balancer_ingress, service_key_of_slice
from kubus.diagnosis.containers import WARM_UP_S, main_log
from kubus.diagnosis.facts import GRACE_S, Facts, namespace_of
from kubus.diagnosis.model import (
    Diagnosis,
    amended,
    because,
    failed,
    format_labels,
    joined,
    listed,
    missing,
    progressing,
    working,
    worst,
)
from kubus.diagnosis.observations import describe_closed_port, open_ports, port_number, report_of
from kubus.diagnosis.ownership import POD_OWNERS, pod_labels, representatives, without_dependents
from kubus.diagnosis.pods import examine_pods
from kubus.diagnosis.policies import applied_policies, describe_allowed, may_admit
from kubus.diagnosis.resources import ENDPOINT_SLICES, NODES, PODS, SERVICES
from kubus.diagnosis.workloads import diagnose_owner
from kubus.verdict import counted

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, Service, ServicePort
    from kubus.api_types.discovery_v1 import EndpointSlice
    from kubus.api_types.networking_v1 import Ingress, IngressServiceBackend

MAX_INSPECTED_PODS = 4  # of one Service; each stands for the replicas of its template


def diagnose_service(service: Service, facts: Facts) -> Diagnosis:
    spec, diagnosis = service["spec"], diagnose_endpoints(service, facts)
    if diagnosis.is_working and spec.get("type") == "LoadBalancer" and not load_balancer_ingress(service):
        reason = (name := spec.get("loadBalancerClass")) and f"it waits for the loadBalancerClass {name}"
        return progressing(service, joined("it has no external address", reason or facts.current_warning(service)))
    return diagnosis


def diagnose_endpoints(service: Service, facts: Facts, port: ServicePort | None = None) -> Diagnosis:
    """Diagnose what a Pod can reach. Without `port`, one open port suffices, because charts often list spare ones."""
    spec = service["spec"]
    if spec.get("type") == "ExternalName":
        return working(service, f"it is an alias (CNAME) of the DNS name {spec.get('externalName')}")
    if key_of(service) == "default/kubernetes":  # an API server on a loopback address cannot be its endpoint
        return working(service, "the API server responds")
    if not spec.get("selector"):
        return _diagnose_manual_endpoints(service, facts)
    if not (pods := selected_pods(service, facts)):
        return _diagnose_component(service, facts) or _explain_empty_service(service, facts)
    confirmed, cause = examine_pods(pods, facts)
    if not confirmed and not spec.get("publishNotReadyAddresses"):
        return because(progressing(service, "none of its Pods works"), cause)
    ports = [port] if port else spec.get("ports") or []
    if (mismatch := undeclared_port_name(ports, pods)) and not any(_targets(ports, pod) for pod in pods):
        return failed(service, mismatch)
    if not is_headless(service) and (
        problem := closed_ports(service, ports, facts) or _isolation(service, ports, pods, facts)
    ):
        return problem
    if not is_headless(service) and any(report_of(pod, facts).is_late for pod in _inspected_pods(service, facts)):
        return progressing(service, "a kubelet has not reported in time on which ports its Pods listen")
    return working(service, f"it has {counted(confirmed, 'working Pod')}")


def is_headless(service: Service) -> bool:
    return service["spec"].get("clusterIP") == "None"


def selected_pods(service: Service, facts: Facts) -> list[Pod]:
    return list(filter(is_active, facts.labeled_pods(namespace_of(service), service["spec"].get("selector") or {})))


def _ready_slices(service: Service, facts: Facts) -> list[EndpointSlice]:
    own = [each for each in facts.beside(service, ENDPOINT_SLICES) if service_key_of_slice(each) == key_of(service)]
    return [each for each in own if any(map(is_endpoint_ready, each.get("endpoints") or ()))]


def _diagnose_component(service: Service, facts: Facts) -> Diagnosis | None:
    """A Service for metrics can select a component that is no Pod, such as the scheduler."""
    has_endpoint = namespace_of(service) == monitored.NAMESPACE and _ready_slices(service, facts)
    for component in monitored.COMPONENT_BY_ROLE.values():
        if has_endpoint and service["spec"]["selector"].items() <= component.labels.items():
            return working(service, f"it leads to {component.name}")
    return None


def _diagnose_manual_endpoints(service: Service, facts: Facts) -> Diagnosis:
    ready = _ready_slices(service, facts)
    if not ready and key_of(service) != ingresses.KEY:
        return progressing(service, "it has no selector, and no EndpointSlice with a ready endpoint")
    offered = [repr(port.get("name", "")) for each in ready for port in each.get("ports") or ()]
    wanted = [repr(port.get("name", "")) for port in service["spec"].get("ports") or ()]
    if offered and not is_headless(service) and set(wanted).isdisjoint(offered):
        return failed(service, f"its port is named {listed(wanted)}, but that of its endpoints {listed(offered)}")
    return working(service, "it has a ready endpoint")


def _explain_empty_service(service: Service, facts: Facts) -> Diagnosis:
    wanted = service["spec"]["selector"]
    text = f"its selector {format_labels(wanted)} matches no Pod in its namespace"
    workloads = without_dependents([each for name in POD_OWNERS.values() for each in facts.beside(service, name)])
    if owners := [each for each in workloads if wanted.items() <= pod_labels(each).items()]:
        cause = worst(facts.map(diagnose_owner, owners))
        return because(working(service, text if cause else f"{text}, because its workload wants none"), cause)
    words = {*wanted, *wanted.values()}
    candidates = map(pod_labels, [*workloads, *facts.beside(service, PODS)])
    labels = {tuple(candidate.items()): candidate for candidate in candidates}.values()  # replicas have the same

    def similarity(other: Mapping[str, str]) -> tuple[int, float]:
        ratios = (difflib.SequenceMatcher(None, value, other.get(key, "")).ratio() for key, value in wanted.items())
        return len(words & {*other, *other.values()}), sum(ratios)

    if closest := max(labels, key=similarity, default=None):
        text += f"; the closest labels are {format_labels(closest)}"
    return failed(service, text, when=facts.is_overdue(service))


def _target_of(port: ServicePort, pod: Pod) -> int | None:
    return port_number(port.get("targetPort", port["port"]), long_running_containers(pod["spec"]), port["protocol"])


def _targets(ports: Sequence[ServicePort], pod: Pod) -> list[tuple[int, str]]:
    return [(number, port["protocol"]) for port in ports if (number := _target_of(port, pod))]


def _declares(pod: Pod, number: int, protocol: str) -> bool:
    ports = (port for each in long_running_containers(pod["spec"]) for port in each.get("ports") or ())
    return any((port["containerPort"], port.get("protocol", "TCP")) == (number, protocol) for port in ports)


def undeclared_port_name(ports: Sequence[ServicePort], pods: Sequence[Pod]) -> str:
    if not (wrong := next((port for port in ports if not any(_target_of(port, pod) for pod in pods)), None)):
        return ""
    declared = (
        port for pod in pods for each in long_running_containers(pod["spec"]) for port in each.get("ports") or ()
    )
    names = listed(
        f"{each.get('name', '')} {each['containerPort']}/{each.get('protocol')}".strip() for each in declared
    )
    target = f"{wrong['targetPort']}/{wrong['protocol']}"
    return f"its targetPort {target} is not a port of its Pods, which declare {names or 'none'}"


def _inspected_pods(service: Service, facts: Facts) -> list[Pod]:
    return representatives(filter(is_ready, selected_pods(service, facts)))[:MAX_INSPECTED_PODS]


def closed_ports(service: Service, ports: Sequence[ServicePort], facts: Facts) -> Diagnosis | None:
    """Return an endpoint that, by its kubelet's report, listens on none of the ports."""
    pods = _inspected_pods(service, facts)
    problems = []
    for pod, report in zip(pods, facts.map(report_of, pods), strict=True):
        if not (report.now and (targets := _targets(ports, pod))):
            continue
        if all(reasons := [describe_closed_port(pod, report.now, *target) for target in targets]):
            age_s = facts.age_s((condition_of(pod, "Ready") or {}).get("lastTransitionTime"))
            is_misbound = any(each.port == targets[0][0] for each in report.now.listeners)
            is_up = is_misbound or open_ports(pod, report.now)
            # A program that serves one port may still open another, but only one that its Pod declares is expected.
            is_mistaken = is_misbound or (is_up and not any(_declares(pod, *target) for target in targets))
            problem = failed(pod, reasons[0], when=bool(is_mistaken) or age_s > (GRACE_S if is_up else WARM_UP_S))
            problems.append(problem if is_up else dataclasses.replace(problem, log=main_log(pod)))
    if not problems:
        return None
    names = listed(f"{port.get('targetPort', port['port'])}/{port['protocol']}" for port in ports)
    text = f"its Pods do not accept connections on its targetPort {names}"
    if len(problems) < len(pods):
        text = f"its selector {format_labels(service['spec']['selector'])} also matches Pods that do not serve {names}"
    return because(progressing(service, text), worst(problems))


def _isolation(service: Service, ports: Sequence[ServicePort], pods: Sequence[Pod], facts: Facts) -> Diagnosis | None:
    """Return the policy that closes the ports of an internal Service to all. Any peer may be the intended client."""
    if service["spec"].get("type") != "ClusterIP":
        return None
    for pod in pods:
        applied, targets = applied_policies(pod, "ingress", facts), _targets(ports, pod)
        if not applied or any(may_admit(policy, pod, *target) for policy in applied for target in targets):
            return None
    policy = max(applied, key=lambda each: bool(each["spec"].get("ingress")))
    numbers = listed(f"{number}/{protocol}" for number, protocol in targets)
    text = f"it {describe_allowed([policy], 'ingress')}, and no other policy opens the targetPort {numbers}"
    cause = failed(policy, text, when=facts.is_overdue(service) and facts.is_overdue(policy))
    return because(progressing(service, "no other Pod can connect to its Pods"), cause)


def diagnose_port(service: Service, wanted: int | str | None, facts: Facts, protocol: str = "TCP") -> Diagnosis:
    """Diagnose the port with a name or number."""
    ports = service["spec"].get("ports") or []
    port = next(
        (each for each in ports if wanted in (each.get("name"), each["port"]) and each["protocol"] == protocol), None
    )
    if ports and not port:
        offers = (f"{each.get('name', '')} {each['port']}/{each['protocol']}".strip() for each in ports)
        suffix = "" if protocol == "TCP" else f"/{protocol}"
        return failed(service, f"it has no port {wanted}{suffix}, only {listed(offers)}")
    return diagnose_endpoints(service, facts, port)


def diagnose_ingress(ingress: Ingress, facts: Facts) -> Diagnosis:
    if cause := worst(_ingress_dependencies(ingress, facts)):
        return because(progressing(ingress, "it cannot serve all its rules"), cause)
    warning = facts.current_warning(ingress)
    if load_balancer_ingress(dict(ingress)):
        return working(ingress, joined("it has an address", warning))
    name, waiting = ingresses.class_of(ingress), progressing(ingress, joined("it has no address", warning))
    if name and not facts.get("ingressclasses.networking.k8s.io", name) and facts.is_overdue(ingress):
        return because(waiting, missing("IngressClass", name))
    if facts.explains and _has_only_simulated_nodes(facts):
        return amended(waiting, "simulated nodes serve no Ingresses")
    return amended(waiting, f"its class is {name}" if name else "it has no ingressClassName")


def _has_only_simulated_nodes(facts: Facts) -> bool:
    nodes = facts.select(NODES)
    return bool(nodes) and all(map(is_simulated, nodes))


def ingress_backends(ingress: Ingress) -> list[IngressServiceBackend]:
    spec = ingress["spec"]
    paths = [path for rule in spec.get("rules") or () for path in (rule.get("http") or {}).get("paths") or ()]
    backends = [spec.get("defaultBackend"), *(path["backend"] for path in paths)]
    return [each["service"] for each in backends if each and each.get("service")]


def _ingress_dependencies(ingress: Ingress, facts: Facts) -> Iterator[Diagnosis]:
    namespace = namespace_of(ingress)
    for backend in ingress_backends(ingress):
        service, port = facts.get(SERVICES, backend["name"], namespace), backend["port"]
        yield (
            diagnose_port(service, port.get("name") or port.get("number"), facts)
            if service
            else missing_service(backend["name"], namespace, facts)
        )
    for name in filter(None, (each.get("secretName") for each in ingress["spec"].get("tls") or ())):
        if not facts.get("secrets", name, namespace):
            yield missing("Secret", name, namespace)


def missing_service(name: str, namespace: str, facts: Facts) -> Diagnosis:
    services = facts.select(SERVICES) if facts.explains else []
    namesakes = listed(namespace_of(each) for each in services if each["metadata"]["name"] == name)
    neighbors = listed(each["metadata"]["name"] for each in services if namespace_of(each) == namespace)
    return amended(
        missing("Service", name, namespace),
        neighbors and f"its namespace has {neighbors}",
        namesakes and f"there is one in the namespace {namesakes}",
    )
