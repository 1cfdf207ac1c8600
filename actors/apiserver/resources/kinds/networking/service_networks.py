"""Validation for ServiceCIDRs and IPAddresses.

The name of an IPAddress is its IP in canonical form, and its parentRef is immutable. A ServiceCIDR has at most one CIDR
per IP family, and the only allowed update is to add the second family.
"""

import ipaddress

from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object

MAX_CIDRS = 2  # one of each address family


class IPAddressStrategy(Strategy):
    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        wrong = names.ip_address(name)
        if wrong:
            return wrong
        canonical = str(ipaddress.ip_address(name))
        return [] if name == canonical else [f'must be in canonical form ("{canonical}")']

    def validate(self, obj: Object) -> list[Cause]:
        parent, at = (obj.get("spec") or {}).get("parentRef"), "spec.parentRef"
        if parent is None:
            return [field.required(at)]
        causes = []
        for name, may_be_empty in (("group", True), ("resource", False), ("namespace", True), ("name", False)):
            value = parent.get(name, "")
            if not value:
                causes += [] if may_be_empty else [field.required(f"{at}.{name}")]
            elif name == "group":
                causes += field.to_causes(f"{at}.group", value, names.dns_subdomain(value))
            else:
                causes += field.to_causes(f"{at}.{name}", value, names.path_segment(value))
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return go_structs.validate_immutable_fields(
            obj.get("spec") or {}, old.get("spec") or {}, "networking_v1.IPAddressSpec", ("parentRef",), "spec."
        )


class ServiceCIDRStrategy(StatusSubresourceStrategy):
    tracks_generation = False
    ratchets = True

    def initial_status(self, obj: Object) -> Object:
        return {} if features.enabled("ServiceCIDRStatusFieldWiping") else obj.get("status") or {}

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        if features.enabled("ServiceCIDRStatusFieldWiping"):
            super().prepare_for_update(obj, old)

    def validate(self, obj: Object) -> list[Cause]:
        cidrs, at = (obj.get("spec") or {}).get("cidrs") or [], "spec.cidrs"
        if not cidrs:
            return [field.required(at, "at least one CIDR required")]
        if len(cidrs) > MAX_CIDRS:
            return [field.invalid(at, cidrs, f"may only hold up to {MAX_CIDRS} values")]
        causes = [cause for i, text in enumerate(cidrs) for cause in _validate_cidr(text, f"{at}[{i}]")]
        if not causes and len({":" in text for text in cidrs}) < len(cidrs):
            detail = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64"
            causes.append(field.invalid(at, cidrs, detail))
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        cidrs, before = ((one.get("spec") or {}).get("cidrs") or [] for one in (obj, old))
        if not len(before) <= len(cidrs) <= MAX_CIDRS:
            return [field.immutable("spec.cidrs", cidrs or None)]
        causes = [field.immutable(f"spec.cidrs[{i}]", cidrs[i]) for i, cidr in enumerate(before) if cidrs[i] != cidr]
        return causes or (self.validate(obj) if cidrs != before else [])


def _validate_cidr(text: str, at: str) -> list[Cause]:
    wrong = names.cidr(text)
    if wrong:
        return field.to_causes(at, text, wrong)
    canonical = str(ipaddress.ip_network(text, strict=False))
    return [] if text == canonical else [field.invalid(at, text, f'must be in canonical form ("{canonical}")')]
