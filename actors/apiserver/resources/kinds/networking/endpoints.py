"""Defaulting and validation for Endpoints and EndpointSlices."""

import ipaddress

from kubus.actors.apiserver.resources.kinds.pods.probes import PROTOCOLS
from kubus.actors.apiserver.resources.kinds.status_strategy import GenerationStrategy
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

MAX_ENDPOINTS = 1000  # upstream limit per EndpointSlice
MAX_ADDRESSES = 100  # per endpoint
MAX_PORTS = 20_000

_LINK_LOCAL_MULTICAST = {4: ipaddress.ip_network("224.0.0.0/24"), 6: ipaddress.ip_network("ff02::/16")}
_ADDRESS_TYPES = ("FQDN", "IPv4", "IPv6")
MAX_HINTS = 8  # zones or nodes per endpoint


def validate_endpoint_ip(address: str, path: str) -> list[Cause]:
    """Validate an endpoint IP, which must not be unspecified, loopback or link-local."""
    if wrong := names.legacy_ip_address(address):
        return field.to_causes(path, address, wrong)
    ip = ipaddress.ip_address(names.unambiguous_address(address))
    for is_special, what in (
        (ip.is_unspecified, f"may not be unspecified ({address})"),
        (ip.is_loopback, "may not be in the loopback range (127.0.0.0/8, ::1/128)"),
        (ip.is_link_local, "may not be in the link-local range (169.254.0.0/16, fe80::/10)"),
        (
            ip in _LINK_LOCAL_MULTICAST[ip.version],
            "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)",
        ),
    ):
        if is_special:
            return [field.invalid(path, address, what)]
    return []


def _validate_port(port: Object, at: str, number_needed: bool) -> list[Cause]:
    causes = []
    if number_needed or port.get("port"):
        causes += field.to_causes(f"{at}.port", port.get("port", 0), names.port_number(port.get("port", 0)))
    if name := port.get("name"):
        causes += field.to_causes(f"{at}.name", name, names.dns_label(name))
    return causes + field.validate_required_enum(f"{at}.protocol", port.get("protocol", ""), PROTOCOLS)


class EndpointsStrategy(Strategy):
    allow_create_on_update = True

    def default(self, obj: Object) -> None:
        for subset in obj.get("subsets") or ():
            for port in subset.get("ports") or ():
                port.setdefault("protocol", "TCP")

    def validate(self, obj: Object) -> list[Cause]:
        causes = []
        for i, subset in enumerate(obj.get("subsets") or ()):
            at = f"subsets[{i}]"
            if not subset.get("addresses") and not subset.get("notReadyAddresses"):
                causes.append(field.required(at, "must specify `addresses` or `notReadyAddresses`"))
            for kind in ("addresses", "notReadyAddresses"):
                for j, address in enumerate(subset.get(kind) or ()):
                    ip, path = address.get("ip", ""), f"{at}.{kind}[{j}].ip"
                    causes += validate_endpoint_ip(ip, path)
                    if names.ip_address(ip) and names.parsed_address(ip) is None:
                        causes.append(field.invalid(path, ip, "must be a valid IP address"))
            for j, port in enumerate(subset.get("ports") or ()):
                causes += _validate_port(port, f"{at}.ports[{j}]", True)
                if len(subset["ports"]) > 1 and not port.get("name"):
                    causes.append(field.required(f"{at}.ports[{j}].name"))
        return causes


class EndpointSliceStrategy(GenerationStrategy):
    def default(self, obj: Object) -> None:
        obj.setdefault("endpoints", [])
        for port in obj.get("ports") or ():
            port.setdefault("name", "")
            port.setdefault("protocol", "TCP")

    def warnings(self, obj: Object) -> list[str]:
        return ["spec.addressType: FQDN endpoints are deprecated"] if obj.get("addressType") == "FQDN" else []

    def update_warnings(self, obj: Object, old: Object) -> list[str]:
        return []

    def generation_tracked_fields(self, obj: Object) -> object:
        return obj.get("endpoints"), obj.get("ports"), obj.get("addressType"), obj["metadata"].get("labels")

    def validate(self, obj: Object) -> list[Cause]:
        kind, endpoints, ports = obj.get("addressType", ""), obj.get("endpoints") or [], obj.get("ports") or []
        causes = field.validate_required_enum("addressType", kind, _ADDRESS_TYPES)
        if len(endpoints) > MAX_ENDPOINTS:
            causes.append(field.too_many("endpoints", len(endpoints), MAX_ENDPOINTS))
        for i, endpoint in enumerate(endpoints[:MAX_ENDPOINTS]):
            causes += self._validate_endpoint(endpoint, kind, f"endpoints[{i}]")
        if len(ports) > MAX_PORTS:
            causes.append(field.too_many("ports", len(ports), MAX_PORTS))
        seen: set[str] = set()
        for i, port in enumerate(ports[:MAX_PORTS]):
            causes += _validate_port(port, f"ports[{i}]", False)
            if port.get("name", "") in seen:
                causes.append(field.duplicate(f"ports[{i}].name", port.get("name", "")))
            seen.add(port.get("name", ""))
        return causes

    def _validate_endpoint(self, endpoint: Object, kind: str, at: str) -> list[Cause]:
        addresses, causes = endpoint.get("addresses") or [], []
        if not addresses:
            causes.append(field.required(f"{at}.addresses", "must contain at least 1 address"))
        if len(addresses) > MAX_ADDRESSES:
            causes.append(field.too_many(f"{at}.addresses", len(addresses), MAX_ADDRESSES))
        for i, address in enumerate(addresses[:MAX_ADDRESSES]):
            path = f"{at}.addresses[{i}]"
            if kind == "FQDN":
                causes += field.to_causes(path, address, _fqdn_errors(address))
                continue
            if kind not in _ADDRESS_TYPES:
                continue
            wrong = validate_endpoint_ip(address, path)
            if not wrong and (":" in names.unambiguous_address(address)) != (kind == "IPv6"):
                wrong = [field.invalid(path, address, f"must be an {kind} address")]
            causes += wrong
        return causes + (_validate_hints(endpoint["hints"], f"{at}.hints") if "hints" in endpoint else [])

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return go_structs.validate_immutable_fields(obj, old, "discovery_v1.EndpointSlice", ("addressType",))


def _validate_hints(hints: Object, path: str) -> list[Cause]:
    causes = []
    for kind, check in (("forZones", names.label_value), ("forNodes", names.dns_subdomain)):
        values = [hint.get("name", "") for hint in hints.get(kind) or ()]
        if len(values) > MAX_HINTS:
            causes.append(field.too_many(f"{path}.{kind}", len(values), MAX_HINTS))
        for i, value in enumerate(values):
            causes += field.to_causes(f"{path}.{kind}[{i}].name", value, check(value))
        causes += [field.duplicate(f"{path}.{kind}[{i}].name", values[i]) for i in field.duplicate_indexes(values)]
    return causes


def _fqdn_errors(name: str) -> list[str]:
    labels = name.removesuffix(".").split(".")
    if len(labels) < 2:
        return ["should be a domain with at least two segments separated by dots"]
    return names.dns_subdomain(".".join(labels)) or [wrong for label in labels for wrong in names.dns_label(label)]
