"""Defaulting and validation for Ingresses, IngressClasses and NetworkPolicies."""

from kubus.actors.apiserver.resources.kinds.networking.service import validate_ingress_load_balancer
from kubus.actors.apiserver.resources.kinds.pods.probes import PROTOCOLS, validate_port
from kubus.actors.apiserver.resources.kinds.status_strategy import GenerationStrategy, StatusSubresourceStrategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object

_PATH_TYPES = ("Exact", "ImplementationSpecific", "Prefix")
_INGRESS_CLASS_ANNOTATION = "kubernetes.io/ingress.class"
_INVALID_PATH_SEQUENCES = ("//", "/./", "/../", "%2f", "%2F")  # forbidden in Exact and Prefix paths
_INVALID_PATH_SUFFIXES = ("/..", "/.")
_MAX_CONTROLLER_CHARS = 250


class IngressStrategy(StatusSubresourceStrategy):
    def initial_status(self, obj: Object) -> Object:
        return {"loadBalancer": {}}

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        return validate_ingress_load_balancer(obj)

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj.get("spec") or {}
        causes = []
        if not spec.get("rules") and "defaultBackend" not in spec:
            detail = "either `defaultBackend` or `rules` must be specified"
            causes.append(field.invalid("spec", spec.get("rules"), detail))
        if "defaultBackend" in spec:
            causes += _validate_ingress_backend(spec["defaultBackend"], "spec.defaultBackend")
        for i, rule in enumerate(spec.get("rules") or ()):
            at, host = f"spec.rules[{i}]", rule.get("host", "")
            if host:
                causes += _validate_ingress_host(host, f"{at}.host")
            if "http" in rule and not rule["http"].get("paths"):
                causes.append(field.required(f"{at}.http.paths"))
            for j, path in enumerate((rule.get("http") or {}).get("paths") or ()):
                causes += _validate_ingress_path(path, f"{at}.http.paths[{j}]")
        for i, tls in enumerate(spec.get("tls") or ()):
            for j, host in enumerate(tls.get("hosts") or ()):
                causes += field.to_causes(
                    f"spec.tls[{i}].hosts[{j}]", host, names.dns_subdomain(host.removeprefix("*."))
                )
        return causes

    def warnings(self, obj: Object) -> list[str]:
        if _INGRESS_CLASS_ANNOTATION not in (obj["metadata"].get("annotations") or {}):
            return []
        return [f"annotation \"{_INGRESS_CLASS_ANNOTATION}\" is deprecated, please use 'spec.ingressClassName' instead"]

    def update_warnings(self, obj: Object, old: Object) -> list[str]:
        return []

    def validate_create(self, obj: Object) -> list[Cause]:
        given = (obj["metadata"].get("annotations") or {}).get(_INGRESS_CLASS_ANNOTATION)
        named = (obj.get("spec") or {}).get("ingressClassName")
        if given is None or named is None or given == named:
            return []
        detail = "must match `ingressClassName` when both are specified"
        return [field.invalid(f"metadata.annotations[{_INGRESS_CLASS_ANNOTATION}]", given, detail)]


def _validate_ingress_host(host: str, at: str) -> list[Cause]:
    if names.parsed_address(host) is not None:
        return [field.invalid(at, host, "must be a DNS name, not an IP address")]
    return field.to_causes(at, host, names.dns_subdomain(host.removeprefix("*.")))


def _validate_ingress_path(path: Object, at: str) -> list[Cause]:
    kind, value = path.get("pathType", ""), path.get("path", "")
    if not kind:
        return [field.required(f"{at}.pathType", "pathType must be specified")]
    causes = field.one_of(f"{at}.pathType", kind, _PATH_TYPES)
    if (value or kind != "ImplementationSpecific") and not value.startswith("/"):
        causes.append(field.invalid(f"{at}.path", value, "must be an absolute path"))
    elif kind != "ImplementationSpecific":
        causes += [
            field.invalid(f"{at}.path", value, f"must not contain '{one}'")
            for one in _INVALID_PATH_SEQUENCES
            if one in value
        ]
        causes += [
            field.invalid(f"{at}.path", value, f"cannot end with '{one}'")
            for one in _INVALID_PATH_SUFFIXES
            if value.endswith(one)
        ]
    return causes + _validate_ingress_backend(path.get("backend") or {}, f"{at}.backend")


def _validate_ingress_backend(backend: Object, at: str) -> list[Cause]:
    service, resource = backend.get("service"), backend.get("resource")
    if service is not None and resource is not None:
        return [field.invalid(at, "", "cannot set both resource and service backends")]
    if resource is not None:
        return _validate_resource_reference(resource, f"{at}.resource")
    if service is None:
        return [field.invalid(at, "", "resource or service backend is required")]
    check = names.dns_label if features.enabled("RelaxedServiceNameValidation") else names.dns_label_1035
    causes = field.validate_required_name(f"{at}.service.name", service.get("name"), check)
    name, number = ((service.get("port") or {}).get(part) for part in ("name", "number"))
    if name and number:
        return [*causes, field.invalid(at, "", "cannot set both port name & port number")]
    if not name and not number:
        return [*causes, field.required(at, "port name or number is required")]
    return causes + validate_port(name or number or 0, f"{at}.service.port.{'name' if name else 'number'}")


def _validate_resource_reference(reference: Object, at: str) -> list[Cause]:
    group = reference.get("apiGroup")
    causes = [] if group is None else field.to_causes(f"{at}.apiGroup", group, names.dns_subdomain(group))
    for name in ("kind", "name"):
        causes += field.validate_required_name(f"{at}.{name}", reference.get(name), names.path_segment)
    return causes


class IngressClassStrategy(GenerationStrategy):
    reports_update_errors_first = True

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj.get("spec") or {}
        controller, parameters = spec.get("controller", ""), spec.get("parameters")
        if not controller:
            return [field.required("spec.controller")]
        causes = field.to_causes("spec.controller", controller, names.domain_prefixed_path(controller))
        if len(controller) > _MAX_CONTROLLER_CHARS:
            causes.append(field.too_long("spec.controller", _MAX_CONTROLLER_CHARS))
        return causes if parameters is None else causes + _validate_class_parameters(parameters, "spec.parameters")

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return go_structs.validate_immutable_fields(
            obj.get("spec") or {}, old.get("spec") or {}, "networking_v1.IngressClassSpec", ("controller",), "spec."
        )

    def default(self, obj: Object) -> None:
        if (parameters := obj.setdefault("spec", {}).get("parameters")) is not None:
            parameters.setdefault("scope", "Cluster")


def _validate_class_parameters(parameters: Object, at: str) -> list[Cause]:
    scope, namespace = parameters["scope"], parameters.get("namespace")
    causes = _validate_resource_reference(parameters, at) + field.one_of(f"{at}.scope", scope, ("Cluster", "Namespace"))
    if scope == "Namespace" and namespace is None:
        causes.append(field.required(f"{at}.namespace", "`parameters.scope` is set to 'Namespace'"))
    elif scope == "Namespace":
        causes += field.validate_name(f"{at}.namespace", namespace, names.dns_label)
    elif scope == "Cluster" and namespace is not None:
        causes.append(field.forbidden(f"{at}.namespace", "`parameters.scope` is set to 'Cluster'"))
    return causes


class NetworkPolicyStrategy(StatusSubresourceStrategy):
    """The strategy for NetworkPolicies, which have a generation but no status."""

    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        if not spec.get("policyTypes"):
            spec["policyTypes"] = ["Ingress", "Egress"] if spec.get("egress") else ["Ingress"]
        spec.setdefault("podSelector", {})
        for direction in ("ingress", "egress"):
            for rule in spec.get(direction) or ():
                for port in rule.get("ports") or ():
                    port.setdefault("protocol", "TCP")

    def prepare_for_create(self, obj: Object) -> None:
        obj["metadata"]["generation"] = 1

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        causes: list[Cause] = []
        if len(spec["policyTypes"]) > 2:
            detail = "may not specify more than two policyTypes"
            return [*causes, field.invalid("spec.policyTypes", spec["policyTypes"], detail)]
        for i, kind in enumerate(spec["policyTypes"]):
            causes += field.one_of(f"spec.policyTypes[{i}]", kind, ("Ingress", "Egress"), keep_order=True)
        for direction, peers in (("ingress", "from"), ("egress", "to")):
            for i, rule in enumerate(spec.get(direction) or ()):
                at = f"spec.{direction}[{i}]"
                for j, port in enumerate(rule.get("ports") or ()):
                    causes += _validate_policy_port(port, f"{at}.ports[{j}]")
                for j, peer in enumerate(rule.get(peers) or ()):
                    causes += _validate_policy_peer(peer, f"{at}.{peers}[{j}]")
        return causes


def _validate_policy_port(port: Object, at: str) -> list[Cause]:
    causes = field.one_of(f"{at}.protocol", port.get("protocol", "TCP"), PROTOCOLS, keep_order=True)
    of_port = [] if port.get("port") is None else validate_port(port["port"], f"{at}.port")
    of_end = [] if port.get("endPort") is None else _validate_end_port(port, f"{at}.endPort")
    return causes + (of_end + of_port if isinstance(port.get("port"), str) else of_port + of_end)


def _validate_end_port(port: Object, at: str) -> list[Cause]:
    first, end = port.get("port"), port["endPort"]
    if not isinstance(first, int):
        what = "not specified" if first is None else "non-numeric"
        return [field.invalid(at, end, f"may not be specified when `port` is {what}")]
    below = [field.invalid(at, first, "must be greater than or equal to `port`")] if end < first else []
    return below + field.to_causes(at, end, names.port_number(end))


def _validate_policy_peer(peer: Object, at: str) -> list[Cause]:
    block = peer.get("ipBlock")
    selects = [name for name in ("podSelector", "namespaceSelector") if peer.get(name) is not None]
    if block is None and not selects:
        return [field.required(at, "must specify a peer")]
    if block is None:
        return []
    causes = _validate_ip_block(block, f"{at}.ipBlock")
    return [*causes, field.forbidden(at, "may not specify both ipBlock and another peer")] if selects else causes


def _validate_ip_block(block: Object, at: str) -> list[Cause]:
    if causes := field.validate_required_name(f"{at}.cidr", block.get("cidr"), names.legacy_cidr):
        return causes
    for i, text in enumerate(block.get("except") or ()):
        wrong = names.legacy_cidr(text)
        if not wrong and not _is_strict_subnet(text, block["cidr"]):
            wrong = ["must be a strict subset of `cidr`"]
        causes += field.to_causes(f"{at}.except[{i}]", text, wrong)
    return causes


def _is_strict_subnet(block: str, whole: str) -> bool:
    """Return whether the CIDR `block` lies within the CIDR `whole` and is smaller than it."""
    part, of = names.parsed_cidr(block), names.parsed_cidr(whole)
    if part is None or of is None or part.version != of.version or part.prefixlen <= of.prefixlen:
        return False
    return part.network_address in of
