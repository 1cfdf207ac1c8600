"""Follows a Pod's traffic to what the Pod depends on. No object declares that, but the node's components see it.

The proxy knows which packets it has dropped or rejected, the DNS server which names it was asked for, and the kernel
which connections hang. Only what happened while the program failed or waited counts.
"""

import dataclasses
import itertools
import math
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from kubus.api.addresses import NAME_SERVER_PORT
from kubus.api.meta import key_of
from kubus.api.objects.pods import is_ready, is_terminal, pod_ips
from kubus.api.pod_reports import BlockedFlow, Lookup, Obstacle, Socket, Traffic
from kubus.diagnosis.facts import Facts, changed_s, namespace_of
from kubus.diagnosis.model import (
    Diagnosis,
    Health,
    Run,
    amended,
    because,
    failed,
    joined,
    listed,
    missing_evidence,
    subject_of,
    tolerated,
    worst,
)
from kubus.diagnosis.observations import denial_of, format_socket, report_of, traffic_of
from kubus.diagnosis.policies import applied_policies, describe_allowed
from kubus.diagnosis.resources import ENDPOINT_SLICES, PODS, SERVICES
from kubus.diagnosis.services import (
    closed_ports,
    diagnose_endpoints,
    diagnose_port,
    is_headless,
    missing_service,
    selected_pods,
)

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, Service, ServicePort

CURRENT_S = 70.0  # before the end of a run; TCP repeats a request to connect at least this often
MAX_DEPENDENCIES = 8  # Services of one Pod, and Pods in one chain of causes


def follow_traffic(diagnosis: Diagnosis, facts: Facts, dependents: Sequence[str] = ()) -> Diagnosis:
    """Extend a diagnosis whose root cause is a program. `dependents` are the Pods that have led to this one."""
    root = diagnosis.causes[-1]
    if (run := root.run) is None or len(dependents) >= MAX_DEPENDENCIES:
        return diagnosis
    if root.subject in dependents:
        return amended(diagnosis, f"it and {dependents[-1]} wait for each other's Services")
    check = TrafficCheck(run, facts)
    if drops := check.describe_drops():
        return dataclasses.replace(
            amended(diagnosis, drops), health=Health.FAILED if run.is_overdue else diagnosis.health
        )
    if (dependency := check.find_broken_service()) is None:
        if run.ended_s < math.inf and (recovered := listed(subject_of(each) for each, _ in check.rejections())):
            diagnosis = amended(diagnosis, f"{recovered} had no endpoint for it then, but works now")
            diagnosis = diagnosis if is_terminal(run.pod) or run.has_own_fault else tolerated(diagnosis)
        return amended(diagnosis, *check.describe_unreachable())
    if run.has_own_fault:
        return amended(diagnosis, describe_call(dependency))
    cause = follow_traffic(dependency, facts, [*dependents, root.subject])
    # A program that exits until its database is up needs no change.
    is_independent = is_terminal(run.pod) or not (run.is_overdue or diagnosis.health is Health.FAILED)
    health = diagnosis.health if is_independent else cause.health
    own, *rest = because(diagnosis, cause).causes
    own = dataclasses.replace(
        own, text=f"{own.text}; {'its Pod' if own is not root else 'it'} calls {dependency.causes[0].subject}"
    )
    return Diagnosis(health, (own, *rest), cause.log or diagnosis.log)


def describe_call(service: Diagnosis) -> str:
    return joined(f"it calls {service.causes[0]}", *service.causes[1:][-1:])


class TrafficCheck:
    def __init__(self, run: Run, facts: Facts, traffic: Traffic | None = None) -> None:
        self._run, self._pod, self._facts = run, run.pod, facts
        self._traffic = traffic or traffic_of(run.pod, facts)

    def describe_drops(self) -> str:
        """Return the policies that have dropped the Pod's packets. Those of a server apply on the server's machine."""
        flows = self._outgoing(self._traffic)
        for service in self._resolved_services():
            for server in selected_pods(service, self._facts)[:1]:
                flows += self._outgoing(traffic_of(server, self._facts))
        return self._describe_first_drop(flows)

    def describe_own_drops(self) -> str:
        """Like `describe_drops`, but asks no further node."""
        return self._describe_first_drop(self._outgoing(self._traffic))

    def describe_incoming_drops(self) -> str:
        flows = [
            each
            for each in self._traffic.blocked
            if each.destination.ip in pod_ips(self._pod) and self._counts(each.at_s)
        ]
        return self._describe_first_drop(flows)

    def _describe_first_drop(self, flows: Sequence[BlockedFlow]) -> str:
        return next(filter(None, map(self._describe_drop, flows[:MAX_DEPENDENCIES])), "")

    def rejections(self) -> Iterator[tuple[Service, Socket]]:
        for flow in self._outgoing(self._traffic)[:MAX_DEPENDENCIES]:
            if flow.obstacle == Obstacle.NO_ENDPOINT and (service := self._service_at(flow.destination.ip)):
                yield service, flow.destination

    def find_broken_service(self) -> Diagnosis | None:
        """Return a Service that the Pod has tried to use, and that does not work now either."""
        problems = [
            self._check_own_service(service) or diagnose_port(service, target.port, self._facts, target.protocol)
            for service, target in self.rejections()
        ]
        for service in self._resolved_services():
            ports = service["spec"].get("ports") or []
            if not self._is_endpoint_of(service):
                if is_headless(service):  # its clients connect to the Pods directly
                    direct: list[ServicePort] = [{**port, "targetPort": port["port"]} for port in ports]
                    closed = closed_ports(service, direct, self._facts)
                    problems += [amended(closed, "a headless Service does not translate ports")] if closed else []
                problems.append(diagnose_endpoints(service, self._facts, ports[0] if len(ports) == 1 else None))
        return worst([*problems, *map(self._explain_unresolved, self._unresolved_names())])

    def describe_unreachable(self) -> Iterator[str]:
        if (denial := denial_of(self._pod, self._facts)) and self._counts(denial.at_s):
            yield f"the API server has refused its request: {denial.message}"
        domain = self._traffic.cluster_domain
        for name in self._unresolved_names()[:2]:
            text, (host, service, namespace) = f"DNS has no address for {name}", self._parse_name(name)
            if service and not self._facts.get(SERVICES, service, namespace):
                text += f" ({missing_service(service, namespace, self._facts).causes[0]})"
            elif service and not host and ".svc." not in name and not self._has_searched(name):
                text += f" (the program tried no search domain; use {service}.{namespace}.svc.{domain})"
            yield text
        if self._run.ended_s == math.inf and (now := report_of(self._pod, self._facts).now) and now.unanswered:
            yield f"its connections to {listed(map(format_socket, now.unanswered))} get no response"
        if self._traffic.silent:
            yield missing_evidence(self._traffic.silent)

    def _has_searched(self, name: str) -> bool:
        return any(each.name.startswith(f"{name}.") for each in self._lookups())

    def _counts(self, at_s: float) -> bool:
        """Only the latest attempt is recorded, so one of a later run stands for those of this run."""
        return at_s >= max(self._run.began_s, min(self._run.ended_s, self._facts.now_s) - CURRENT_S)

    def _outgoing(self, traffic: Traffic) -> list[BlockedFlow]:
        flows = (each for each in traffic.blocked if each.source in pod_ips(self._pod) and self._counts(each.at_s))
        return sorted(flows, key=lambda each: each.destination)

    def _describe_drop(self, flow: BlockedFlow) -> str:
        if flow.obstacle == Obstacle.NO_ENDPOINT:
            return ""
        target = flow.destination
        client, server = self._pod_at(flow.source), self._pod_at(target.ip)
        isolated = client if flow.obstacle == Obstacle.EGRESS_POLICY else server
        policies = applied_policies(isolated, flow.obstacle, self._facts) if isolated else []
        if not policies or max(map(changed_s, policies)) > flow.at_s:  # the change may have been the remedy
            return ""
        source = (
            "its packets" if client is self._pod else f"packets from {subject_of(client) if client else flow.source}"
        )
        destination = (
            f"port {target.port}/{target.protocol} of {subject_of(server) if server else self._name_host(target)}"
        )
        names, allowed = listed(map(key_of, policies)), describe_allowed(policies, flow.obstacle)
        return f"NetworkPolicy {names} has dropped {source} to {destination}, and {allowed}"

    def _name_host(self, target: Socket) -> str:
        slices = self._facts.select(ENDPOINT_SLICES, "default", "metadata.name=kubernetes")
        if target.port == NAME_SERVER_PORT:
            return f"the DNS server {target.ip}"
        is_api = any(port.get("port") == target.port for each in slices for port in each.get("ports") or ()) and any(
            target.ip in (endpoint["addresses"] or ()) for each in slices for endpoint in each.get("endpoints") or ()
        )
        return ("the API server " if is_api else "") + target.ip

    def _pod_at(self, ip: str) -> Pod | None:
        if ip in pod_ips(self._pod):
            return self._pod
        pods = self._facts.select(PODS, fields=f"status.podIP={ip}")
        return next((pod for pod in pods if not is_terminal(pod) and not pod["spec"].get("hostNetwork")), None)

    def _service_at(self, ip: str) -> Service | None:
        return next(
            (each for each in self._facts.select(SERVICES) if ip in (each["spec"].get("clusterIPs") or ())), None
        )

    def _is_endpoint_of(self, service: Service) -> bool:
        return any(key_of(pod) == key_of(self._pod) for pod in selected_pods(service, self._facts))

    def _check_own_service(self, service: Service, host: str = "") -> Diagnosis | None:
        """Return the deadlock of replicas that become ready only when they reach each other."""
        pods = (pod for pod in selected_pods(service, self._facts) if host in ("", pod["spec"].get("hostname")))
        if any(map(is_ready, pods)):
            return None
        if not self._is_endpoint_of(service) or service["spec"].get("publishNotReadyAddresses") or is_ready(self._pod):
            return None
        text = f"without publishNotReadyAddresses, it omits unready Pods such as its caller {key_of(self._pod)}"
        return failed(service, text)

    def _lookups(self) -> list[Lookup]:
        return [each for each in self._traffic.lookups if self._counts(each.at_s)]

    def _as_written(self, name: str) -> str:
        """Remove the search domain that the Pod's resolver may have added."""
        domain = self._traffic.cluster_domain
        suffixes = (f".{namespace_of(self._pod)}.svc.{domain}", f".svc.{domain}", f".{domain}")
        return next((name.removesuffix(suffix) for suffix in suffixes if name.endswith(suffix)), name)

    def _unresolved_names(self) -> list[str]:
        """Return the names that have failed with every search domain. Each attempt begins with the name as written."""
        lookups = self._lookups()
        names = {self._as_written(each.name) for each in lookups if not each.is_resolved}
        resolved = [each.name for each in lookups if each.is_resolved]
        shortest = (name for name in names if names.isdisjoint(_prefixes(name)[:-1]))
        return sorted(set(shortest).difference(*map(_prefixes, resolved)))[:MAX_DEPENDENCIES]

    def _parse_name(self, name: str) -> tuple[str, str, str]:
        """Return the host name, the Service and the namespace. All are empty for a name outside the cluster."""
        labels, own = name.partition(".svc.")[0].removesuffix(".svc").split("."), namespace_of(self._pod)
        if len(labels) in (2, 3) and self._facts.get("namespaces", labels[-1]):
            return "".join(labels[:-2]), labels[-2], labels[-1]
        if len(labels) == 1 or (
            len(labels) == 2
            and (labels[1] == self._pod["spec"].get("subdomain") or self._facts.get(SERVICES, labels[1], own))
        ):
            return "".join(labels[:-1]), labels[-1], own
        return "", "", ""

    def _resolved_services(self) -> list[Service]:
        suffix = f".svc.{self._traffic.cluster_domain}"
        names = {
            self._parse_name(each.name)[1:]
            for each in self._lookups()
            if each.is_resolved and each.name.endswith(suffix)
        }
        return list(filter(None, (self._facts.get(SERVICES, *name) for name in sorted(names)[:MAX_DEPENDENCIES])))

    def _explain_unresolved(self, name: str) -> Diagnosis | None:
        """Return why an existing Service has no DNS record for a name."""
        host, service_name, namespace = self._parse_name(name)
        if (service := self._facts.get(SERVICES, service_name, namespace)) is None:
            return None
        if alias := service["spec"].get("externalName"):
            return failed(service, f"its externalName {alias} is not a name that DNS resolves")
        if not is_headless(service):
            return failed(service, f"{name} has no address, and the Service is not headless") if host else None
        pods = selected_pods(service, self._facts)
        if host and pods:
            if not (named := [pod for pod in pods if pod["spec"].get("hostname") == host]):
                return failed(service, f"{name} has no address, because none of its Pods has the hostname {host}")
            if (subdomain := named[0]["spec"].get("subdomain")) != service_name:
                text = f"the Pod's subdomain (a StatefulSet's serviceName) is {subdomain or 'not set'}"
                return failed(service, f"{name} has no address, because {text}")
        return self._check_own_service(service, host) or diagnose_endpoints(service, self._facts)


def _prefixes(name: str) -> list[str]:
    return list(itertools.accumulate(name.split("."), "{}.{}".format))
