"""Defaulting and validation for Services, including the cluster IPs and node ports that an update retains.

Cluster IPs and node ports are allocated after `prepare_for_create` or `prepare_for_update`. These hooks make the fields
consistent, so that only missing values are allocated.
"""

import ipaddress
from collections.abc import Sequence

from kubus.actors.apiserver.resources.kinds.networking import service_families
from kubus.actors.apiserver.resources.kinds.networking.endpoints import validate_endpoint_ip
from kubus.actors.apiserver.resources.kinds.pods.probes import PROTOCOLS, validate_port
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.actors.apiserver.resources.validation.metadata import validate_labels
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.load_balancer import SOURCE_RANGES_ANNOTATION
from kubus.api.meta import Object
from kubus.api.objects.services import load_balancer_ingress
from kubus.runtime.objects import ReadOnlyObject

DEFAULT_IP_MODE = "VIP"
_IP_MODES = (DEFAULT_IP_MODE, "Proxy")
_LOAD_BALANCER_INGRESS_PATH = "status.loadBalancer.ingress"


def set_default_ip_modes(service: Object) -> None:
    for point in load_balancer_ingress(service):
        if point.get("ip"):
            point.setdefault("ipMode", DEFAULT_IP_MODE)


def validate_ingress_load_balancer(obj: Object) -> list[Cause]:
    return [
        cause
        for i, point in enumerate(load_balancer_ingress(obj))
        for cause in _validate_load_balancer_ingress(point, f"{_LOAD_BALANCER_INGRESS_PATH}[{i}]")
    ]


def validate_service_load_balancer(obj: Object) -> list[Cause]:
    points = load_balancer_ingress(obj)
    if points and obj["spec"].get("type") != "LoadBalancer":
        return [field.forbidden(_LOAD_BALANCER_INGRESS_PATH, "may only be used when `spec.type` is 'LoadBalancer'")]
    causes = validate_ingress_load_balancer(obj)
    for i, point in enumerate(points):
        mode, at = point.get("ipMode"), f"{_LOAD_BALANCER_INGRESS_PATH}[{i}].ipMode"
        if point.get("ip") and mode is None:
            causes.append(field.required(at, "must be specified when `ip` is set"))
        elif mode is not None and not point.get("ip"):
            causes.append(field.forbidden(at, "may not be specified when `ip` is not set"))
        elif mode is not None:
            causes += field.one_of(at, mode, _IP_MODES)
    return causes


def _validate_load_balancer_ingress(point: ReadOnlyObject, at: str) -> list[Cause]:
    address, host = point.get("ip", ""), point.get("hostname", "")
    causes = field.to_causes(f"{at}.ip", address, names.legacy_ip_address(address)) if address else []
    if not host:
        return causes
    causes += field.to_causes(f"{at}.hostname", host, names.dns_subdomain(host))
    if names.parsed_address(host) is not None:
        causes.append(field.invalid(f"{at}.hostname", host, "must be a DNS name, not an IP address"))
    return causes


HEADLESS_CLUSTER_IP = "None"
_SERVICE_TYPES = ("ClusterIP", "NodePort", "LoadBalancer", "ExternalName")
_TYPES_WITH_NODE_PORTS = ("NodePort", "LoadBalancer")
_TRAFFIC_DISTRIBUTIONS = ("PreferClose", "PreferSameZone", "PreferSameNode")
_CLIENT_IP_TIMEOUT_S = 10800  # three hours, as Kubernetes documents
_MAX_CLIENT_IP_TIMEOUT_S = 86400

_TOPOLOGY_HINTS_ANNOTATION = "service.kubernetes.io/topology-aware-hints"
_TOPOLOGY_MODE_ANNOTATION = "service.kubernetes.io/topology-mode"


def needs_cluster_ip(spec: Object) -> bool:
    return spec.get("type") in ("ClusterIP", "NodePort", "LoadBalancer")


def is_headless(spec: Object) -> bool:
    return spec.get("clusterIP") == HEADLESS_CLUSTER_IP


class ServiceStrategy(StatusSubresourceStrategy):
    tracks_generation = False
    allow_create_on_update = True

    def __init__(self, families: Sequence[str] = service_families.DEFAULT_FAMILIES) -> None:
        self._families = families  # the cluster's IP families; the first is the default

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        return (names.dns_label if features.enabled("RelaxedServiceNameValidation") else names.dns_label_1035)(
            name, prefix
        )

    def warnings(self, obj: Object) -> list[str]:
        spec, annotations = obj["spec"], obj["metadata"].get("annotations") or {}
        kind, external = spec.get("type"), spec.get("externalIPs") or ()
        found = []
        if _TOPOLOGY_HINTS_ANNOTATION in annotations:
            found.append(
                f"annotation {_TOPOLOGY_HINTS_ANNOTATION} is deprecated, please use {_TOPOLOGY_MODE_ANNOTATION} instead"
            )
        if is_headless := kind == "ClusterIP" and spec.get("clusterIP") == "None":
            found += _headless_warnings(spec)
        else:
            for i, address in enumerate(spec.get("clusterIPs") or ()):
                found += _address_warnings(address, f"spec.clusterIPs[{i}]")
        for i, address in enumerate(external):
            found += _address_warnings(address, f"spec.externalIPs[{i}]")
        if external and not is_headless and kind != "ExternalName" and features.enabled("ExternalIPsDeprecation"):
            found.append("spec.externalIPs is deprecated and may no longer be implemented in some clusters")
        if spec.get("loadBalancerIP"):
            found += _address_warnings(spec["loadBalancerIP"], "spec.loadBalancerIP")
        if kind == "ExternalName" and external:
            found.append('spec.externalIPs is ignored when spec.type is "ExternalName"')
        if kind != "ExternalName" and spec.get("externalName"):
            found.append('spec.externalName is ignored when spec.type is not "ExternalName"')
        if spec.get("trafficDistribution") == "PreferClose" and features.enabled("PreferCloseDeprecation"):
            found.append('spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"')
        return found

    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        kind = spec.setdefault("type", "ClusterIP")
        affinity = spec.setdefault("sessionAffinity", "None")
        if affinity == "None":
            spec.pop("sessionAffinityConfig", None)
        elif affinity == "ClientIP":
            client_ip = spec.setdefault("sessionAffinityConfig", {}).setdefault("clientIP", {})
            client_ip.setdefault("timeoutSeconds", _CLIENT_IP_TIMEOUT_S)
        for port in spec.get("ports") or ():
            port.setdefault("protocol", "TCP")
            if port.get("targetPort", 0) in (0, ""):
                port["targetPort"] = port.get("port", 0)
        if _is_externally_accessible(spec):
            spec.setdefault("externalTrafficPolicy", "Cluster")
        if kind != "ExternalName":
            spec.setdefault("internalTrafficPolicy", "Cluster")

        if kind == "LoadBalancer":
            spec.setdefault("allocateLoadBalancerNodePorts", True)
            set_default_ip_modes(obj)

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        return validate_service_load_balancer(obj)

    def initial_status(self, obj: Object) -> Object:
        return {"loadBalancer": {}}

    def prepare_for_create(self, obj: Object) -> None:
        super().prepare_for_create(obj)
        _drop_unused_traffic_policy(obj["spec"])
        _sync_cluster_ips(obj["spec"], None)
        service_families.default_ip_families(obj["spec"], {}, self._families)

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        super().prepare_for_update(obj, old)
        _drop_unused_traffic_policy(obj["spec"])
        spec, before = obj["spec"], old["spec"]
        _sync_cluster_ips(spec, before)
        if needs_cluster_ip(spec) and needs_cluster_ip(before):
            _preserve_cluster_ips(spec, before)
        if spec["type"] != "LoadBalancer" and load_balancer_ingress(obj):
            obj["status"] = {**obj["status"], "loadBalancer": {}}
        _preserve_node_ports(spec, before)
        _drop_type_dependent_fields(spec, before)
        service_families.default_ip_families(spec, before, self._families)

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        kind = spec["type"]
        causes = _validate_cluster_ips(spec, self._families)
        if kind == "ExternalName":
            name = spec.get("externalName", "").removesuffix(".")
            causes += field.validate_required_name("spec.externalName", name, names.dns_subdomain)
        causes += _validate_ports(spec)
        causes += validate_labels(spec.get("selector"), "spec.selector")
        causes += _validate_session_affinity(spec)
        causes += field.one_of("spec.type", kind, _SERVICE_TYPES)
        causes += _validate_traffic_policies(spec)
        if kind == "LoadBalancer" and (port := spec.get("healthCheckNodePort")):
            causes += field.to_causes("spec.healthCheckNodePort", port, names.port_number(port))
        for i, address in enumerate(spec.get("externalIPs") or ()):
            causes += validate_endpoint_ip(address, f"spec.externalIPs[{i}]")
        causes += _validate_load_balancer(spec)
        return causes + _validate_annotations(obj["metadata"].get("annotations") or {}, spec)

    def validate_create(self, obj: Object) -> list[Cause]:
        """Reject ports with different protocols that share a node port, unless they also share their number."""
        causes, first_users = [], dict[int, Object]()
        for i, port in enumerate(
            obj["spec"].get("ports") or () if obj["spec"]["type"] in _TYPES_WITH_NODE_PORTS else ()
        ):
            first = first_users.setdefault(number := port.get("nodePort", 0), port)
            if number and all(first.get(name) != port.get(name) for name in ("port", "protocol")):
                causes.append(field.invalid(f"spec.ports[{i}].nodePort", number, "provided port is already allocated"))
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        spec, before = obj["spec"], old["spec"]
        causes = []
        if spec["type"] == before.get("type") == "LoadBalancer":
            if spec.get("loadBalancerClass") != before.get("loadBalancerClass"):
                causes.append(
                    field.invalid("spec.loadBalancerClass", spec.get("loadBalancerClass"), "may not change once set")
                )
            if (had := before.get("healthCheckNodePort")) and spec.get("healthCheckNodePort") not in (None, 0, had):
                causes.append(field.forbidden("spec.healthCheckNodePort", "field is immutable"))
        if needs_cluster_ip(spec) and needs_cluster_ip(before):
            causes += service_families.validate_ip_families_update(spec, before)
        return causes


def _drop_unused_traffic_policy(spec: Object) -> None:
    if spec["type"] == "ExternalName" and spec.get("internalTrafficPolicy") in ("Cluster", "Local"):
        del spec["internalTrafficPolicy"]


def _sync_cluster_ips(spec: dict, before: dict | None) -> None:
    """Synchronize clusterIP and clusterIPs when the client set or changed only one of them."""
    single, many = spec.get("clusterIP", ""), spec.get("clusterIPs") or []
    if before is None:
        if single and not many:
            spec["clusterIPs"] = [single]
        return
    was_single, was_many = before.get("clusterIP", ""), before.get("clusterIPs") or []
    if single != was_single and many == was_many:
        spec["clusterIPs"] = [single] if single else []
    elif single == was_single and was_many and not many:
        spec["clusterIPs"] = was_many
    if not spec.get("clusterIPs"):
        spec.pop("clusterIPs", None)


def _preserve_cluster_ips(spec: dict, before: dict) -> None:
    if not spec.get("clusterIP") and not spec.get("clusterIPs"):
        for name in ("clusterIP", "clusterIPs"):
            if name in before:
                spec[name] = before[name]
    if "ipFamilies" in before:
        spec.setdefault("ipFamilies", before["ipFamilies"])


def _preserve_node_ports(spec: dict, before: dict) -> None:
    """Copy the existing nodePort to each Service port that an update leaves without one, matching ports by name."""
    if _allocates_node_ports(spec) and _allocates_node_ports(before):
        had, used = {port.get("name"): port.get("nodePort") for port in before.get("ports") or ()}, _node_ports(spec)
        for port in spec.get("ports") or ():
            if (kept := had.get(port.get("name"))) and not port.get("nodePort") and kept not in used:
                port["nodePort"] = kept
    if (
        _needs_health_check_node_port(spec)
        and _needs_health_check_node_port(before)
        and "healthCheckNodePort" in before
    ):
        spec.setdefault("healthCheckNodePort", before["healthCheckNodePort"])


def _drop_type_dependent_fields(spec: dict, before: dict) -> None:
    """Drop the fields that a Service's new type does not support, unless the client set them to new values."""
    obsolete: list[str] = []
    if needs_cluster_ip(before) and not needs_cluster_ip(spec):
        obsolete += ["ipFamilies", "ipFamilyPolicy"]
        if spec.get("clusterIPs") == before.get("clusterIPs"):
            obsolete += ["clusterIP", "clusterIPs"]
    if _is_externally_accessible(before) and not _is_externally_accessible(spec):
        obsolete.append("externalTrafficPolicy")
    if _needs_health_check_node_port(before) and not _needs_health_check_node_port(spec):
        obsolete.append("healthCheckNodePort")
    if before.get("type") == "LoadBalancer" != spec["type"]:
        obsolete += ["allocateLoadBalancerNodePorts", "loadBalancerClass"]
    for name in obsolete:
        if spec.get(name) == before.get(name):
            spec.pop(name, None)
    loses_node_ports = before.get("type") in _TYPES_WITH_NODE_PORTS and spec["type"] not in _TYPES_WITH_NODE_PORTS
    if loses_node_ports and _node_ports(spec) <= _node_ports(before):
        for port in spec.get("ports") or ():
            port.pop("nodePort", None)


def _validate_cluster_ips(spec: dict, families: Sequence[str]) -> list[Cause]:
    single, many = spec.get("clusterIP", ""), spec.get("clusterIPs") or []
    if spec["type"] == "ExternalName":
        return [
            field.forbidden(f"spec.{name}", "may not be set for ExternalName services")
            for name in ("clusterIPs", "ipFamilies", "ipFamilyPolicy")
            if name in spec or (name == "clusterIPs" and single)
        ]
    causes = []
    if single == HEADLESS_CLUSTER_IP and spec["type"] in _TYPES_WITH_NODE_PORTS:
        detail = f"may not be set to 'None' for {spec['type']} services"
        causes.append(field.invalid("spec.clusterIPs[0]", single, detail))
    if many and many[0] != single:
        causes.append(field.invalid("spec.clusterIPs", many, "first value must match `clusterIP`"))
    return causes + service_families.validate_ip_families(spec, families)


def _validate_ports(spec: dict) -> list[Cause]:
    ports, causes = spec.get("ports") or [], []
    if not ports and spec["type"] != "ExternalName" and not is_headless(spec):
        causes.append(field.required("spec.ports"))
    seen_names: set[str] = set()
    seen: set[tuple] = set()
    seen_node_ports: set[tuple] = set()
    for i, port in enumerate(ports):
        at, name, number = f"spec.ports[{i}]", port.get("name", ""), port.get("port", 0)
        if not name and len(ports) > 1:
            causes.append(field.required(f"{at}.name"))
        elif name:
            causes += field.to_causes(f"{at}.name", name, names.dns_label(name))
            if name in seen_names:
                causes.append(field.duplicate(f"{at}.name", name))
            seen_names.add(name)
        causes += field.to_causes(f"{at}.port", number, names.port_number(number))
        causes += field.validate_required_enum(f"{at}.protocol", port.get("protocol", ""), PROTOCOLS)
        causes += validate_port(port.get("targetPort", 0), f"{at}.targetPort")
        identity = (port.get("protocol"), number)
        if identity in seen:
            key = {"protocol": identity[0], "port": number}
            causes.append(field.duplicate(at, go_structs.format_struct(key, "core_v1.ServicePort")))
        seen.add(identity)
        causes += _validate_node_port(spec, port, at, seen_node_ports)
    return causes


def _validate_node_port(spec: dict, port: dict, at: str, seen: set[tuple]) -> list[Cause]:
    """Validate a node port. The allocator checks its range."""
    number = port.get("nodePort", 0)
    if not number:
        return []
    if spec["type"] == "ClusterIP":
        return [field.forbidden(f"{at}.nodePort", "may not be used when `type` is 'ClusterIP'")]
    identity = (port.get("protocol"), number)
    if identity in seen:
        return [field.duplicate(f"{at}.nodePort", number)]
    seen.add(identity)
    return []


def _validate_annotations(annotations: dict[str, str], spec: dict) -> list[Cause]:
    causes = []
    mode = annotations.get(_TOPOLOGY_MODE_ANNOTATION)
    if mode is not None and annotations.get(_TOPOLOGY_HINTS_ANNOTATION, mode) != mode:
        detail = f"must match annotations[{_TOPOLOGY_HINTS_ANNOTATION}] when both are specified"
        causes.append(field.invalid(f"metadata.annotations[{_TOPOLOGY_MODE_ANNOTATION}]", mode, detail))
    ranges, at = annotations.get(SOURCE_RANGES_ANNOTATION), f"metadata.annotations[{SOURCE_RANGES_ANNOTATION}]"
    if ranges is None or spec.get("loadBalancerSourceRanges"):
        return causes
    if spec["type"] != "LoadBalancer":
        causes.append(field.forbidden(at, "may only be used when `type` is 'LoadBalancer'"))
    for text in ranges.split(",") if ranges.strip() else ():
        causes += field.to_causes(at, text.strip(), names.legacy_cidr(text.strip()))
    return causes


def _validate_load_balancer(spec: dict) -> list[Cause]:
    causes = []
    if spec["type"] != "LoadBalancer":
        for name in ("allocateLoadBalancerNodePorts", "loadBalancerClass"):
            if spec.get(name) is not None:
                causes.append(field.forbidden(f"spec.{name}", "may only be used when `type` is 'LoadBalancer'"))
    elif (kind := spec.get("loadBalancerClass")) is not None:
        causes += field.to_causes("spec.loadBalancerClass", kind, names.qualified_name(kind))
    if (distribution := spec.get("trafficDistribution")) is not None:
        supported = _TRAFFIC_DISTRIBUTIONS if features.enabled("PreferSameTrafficDistribution") else ("PreferClose",)
        causes += field.one_of("spec.trafficDistribution", distribution, supported, keep_order=True)
    return causes


def _validate_session_affinity(spec: dict) -> list[Cause]:
    causes = field.one_of("spec.sessionAffinity", spec["sessionAffinity"], ("ClientIP", "None"))
    timeout = ((spec.get("sessionAffinityConfig") or {}).get("clientIP") or {}).get("timeoutSeconds")
    if timeout is not None and not 0 < timeout <= _MAX_CLIENT_IP_TIMEOUT_S:
        path = "spec.sessionAffinityConfig.clientIP.timeoutSeconds"
        causes.append(field.invalid(path, timeout, f"must be greater than 0 and less than {_MAX_CLIENT_IP_TIMEOUT_S}"))
    return causes


def _validate_traffic_policies(spec: dict) -> list[Cause]:
    causes = []
    if spec.get("loadBalancerSourceRanges") and spec["type"] != "LoadBalancer":
        causes.append(
            field.forbidden("spec.LoadBalancerSourceRanges", "may only be used when `type` is 'LoadBalancer'")
        )
    for i, source in enumerate(spec.get("loadBalancerSourceRanges") or ()):
        causes += field.to_causes(f"spec.LoadBalancerSourceRanges[{i}]", source, names.legacy_cidr(source.strip()))
    external, internal = spec.get("externalTrafficPolicy"), spec.get("internalTrafficPolicy")
    if external and not _is_externally_accessible(spec):
        detail = "may only be set for externally-accessible services"
        causes.append(field.invalid("spec.externalTrafficPolicy", external, detail))
    elif external:
        causes += field.one_of("spec.externalTrafficPolicy", external, ("Cluster", "Local"))
    if internal is not None:
        causes += field.one_of("spec.internalTrafficPolicy", internal, ("Cluster", "Local"))
    check = spec.get("healthCheckNodePort", 0)
    if check and (spec["type"] != "LoadBalancer" or external != "Local"):
        detail = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        causes.append(field.invalid("spec.healthCheckNodePort", check, detail))
    return causes


def _headless_warnings(spec: Object) -> list[str]:
    wrong = (
        ("loadBalancerIP", spec.get("loadBalancerIP")),
        ("externalIPs", spec.get("externalIPs")),
        ("SessionAffinity", spec.get("sessionAffinity", "None") != "None"),
    )
    return [f"spec.{name} is ignored for headless services" for name, holds in wrong if holds]


def _address_warnings(text: str, path: str) -> list[str]:
    """Return a warning if an IPv6 address is not in the canonical form of RFC 5952."""
    if ":" not in text:
        return []
    try:
        address = ipaddress.IPv6Address(text)
    except ValueError:
        return []
    if address.ipv4_mapped is not None:
        detail = f'will be considered invalid in a future Kubernetes release: use "{address.ipv4_mapped}"'
        return [f'{path}: non-standard IP address "{text}" {detail}']
    if str(address) == text:
        return []
    return [f'{path}: IPv6 address "{text}" should be in RFC 5952 canonical format ("{address}")']


def _is_externally_accessible(spec: dict) -> bool:
    kind = spec.get("type")
    return kind in _TYPES_WITH_NODE_PORTS or (kind == "ClusterIP" and bool(spec.get("externalIPs")))


def _allocates_node_ports(spec: dict) -> bool:
    kind = spec.get("type")
    return kind == "NodePort" or (kind == "LoadBalancer" and spec.get("allocateLoadBalancerNodePorts", True))


def _needs_health_check_node_port(spec: dict) -> bool:
    return spec.get("type") == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local"


def _node_ports(spec: dict) -> set[int]:
    return {port["nodePort"] for port in spec.get("ports") or () if port.get("nodePort")}
