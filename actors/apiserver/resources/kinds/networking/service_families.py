"""Defaulting and validation for the IP families of a Service, following the upstream dual-stack rules.

A cluster has one or two IP families, and the first is the default. A headless Service without a selector may list any
families, because it gets no IP address. Other Services must use the cluster's families. A PreferDualStack Service keeps
its families when the cluster gains another one, until its policy changes.
"""

import ipaddress
from collections.abc import Sequence

from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

IP_FAMILIES = ("IPv4", "IPv6")
DEFAULT_FAMILIES = IP_FAMILIES[:1]  # the families of a single-stack cluster
SINGLE_STACK, PREFER_DUAL_STACK, REQUIRE_DUAL_STACK = "SingleStack", "PreferDualStack", "RequireDualStack"
MAX_IP_FAMILIES = 2
_HEADLESS_CLUSTER_IP = "None"


def default_ip_families(spec: Object, before: Object, cluster_families: Sequence[str] = DEFAULT_FAMILIES) -> None:
    """Default ipFamilyPolicy and ipFamilies, and release the second family if the policy became SingleStack.

    `before` is the previous spec, or {} for a new Service.
    """
    if spec.get("type") == "ExternalName" or _keeps_prefer_dual_stack_families(spec, before):
        return
    allows_any_family = _is_headless_without_selector(spec)
    if "ipFamilyPolicy" not in spec:
        spec["ipFamilyPolicy"] = before.get("ipFamilyPolicy") or (
            REQUIRE_DUAL_STACK if allows_any_family else SINGLE_STACK
        )
    if spec["ipFamilyPolicy"] == SINGLE_STACK:
        for name in ("clusterIPs", "ipFamilies"):
            if len(spec.get(name) or ()) > 1 and spec[name] == before.get(name):
                spec[name] = spec[name][:1]
    families = list(spec.get("ipFamilies") or ())
    drops_family = 0 < len(families) < len(before.get("ipFamilies") or ())  # left as it is for validation to reject
    for address in () if drops_family else (spec.get("clusterIPs") or ())[len(families) :]:
        if address and address != _HEADLESS_CLUSTER_IP and _ip_family(address) in cluster_families:
            families.append(_ip_family(address))
    given = [address for address in spec.get("clusterIPs") or () if address not in ("", _HEADLESS_CLUSTER_IP)]
    families = families or ([] if given else [cluster_families[0]])  # validation reports an IP of another family
    if (
        len(families) == 1
        and spec["ipFamilyPolicy"] != SINGLE_STACK
        and (allows_any_family or (len(cluster_families) > 1 and not drops_family))
    ):
        families += [other for other in IP_FAMILIES if other not in families][:1]
    spec["ipFamilies"] = families


def _keeps_prefer_dual_stack_families(spec: Object, before: Object) -> bool:
    """Return whether the Service was already PreferDualStack and its type, families and cluster IPs are unchanged."""
    compared = ("type", "ipFamilyPolicy", "ipFamilies", "clusterIPs")
    return spec.get("ipFamilyPolicy") == PREFER_DUAL_STACK and all(
        spec.get(name) == before.get(name) for name in compared
    )


def validate_ip_families(spec: Object, cluster_families: Sequence[str] = DEFAULT_FAMILIES) -> list[Cause]:
    """Validate the clusterIPs, ipFamilies and ipFamilyPolicy of a Service that is not of type ExternalName."""
    policies = (PREFER_DUAL_STACK, REQUIRE_DUAL_STACK, SINGLE_STACK)
    causes = field.one_of("spec.ipFamilyPolicy", spec.get("ipFamilyPolicy", SINGLE_STACK), policies)
    causes += _validate_family_list(spec) + _validate_cluster_ips(spec)
    if causes:
        return causes
    policy, families, addresses = spec["ipFamilyPolicy"], spec["ipFamilies"], spec.get("clusterIPs") or []
    at = "spec.ipFamilyPolicy"
    if policy == SINGLE_STACK:
        for values, what in ((addresses, "cluster IPs"), (families, "IP families")):
            if len(values) > 1:
                detail = f"must be '{REQUIRE_DUAL_STACK}' or '{PREFER_DUAL_STACK}' when multiple {what} are specified"
                causes.append(field.invalid(at, policy, detail))
    if _is_headless_without_selector(spec):
        return causes
    if policy == REQUIRE_DUAL_STACK and len(cluster_families) == 1:
        causes.append(field.invalid(at, policy, "this cluster is not configured for dual-stack services"))
    for i, address in enumerate(addresses[len(families) :], len(families)):
        if (family := _ip_family(address)) not in cluster_families:
            detail = f"{family} is not configured on this cluster"
            causes.append(field.invalid(f"spec.clusterIPs[{i}]", addresses, detail))
    for i, family in enumerate(families):
        if family not in cluster_families:
            causes.append(field.invalid(f"spec.ipFamilies[{i}]", family, "not configured on this cluster"))
    return causes


def validate_ip_families_update(spec: Object, before: Object) -> list[Cause]:
    """Validate changes to a Service's cluster IPs and IP families.

    The primary IP and family are immutable. Removing the secondary ones requires the policy SingleStack.
    """
    if (causes := _validate_family_list(spec) + _validate_cluster_ips(spec)) and not _validate_cluster_ips(before):
        return causes  # Kubernetes does not compare malformed values with the old ones
    causes = []
    # headless Services may change their families
    is_headless = spec.get("clusterIPs") == before.get("clusterIPs") == [_HEADLESS_CLUSTER_IP]
    for name, what in (("clusterIPs", "clusterIP"), ("ipFamilies", "ipFamily")):
        was, now = before.get(name) or [], spec.get(name) or []
        for i in range(len(was) if len(was) == len(now) else min(len(was), 1)):
            if now[i : i + 1] != was[i : i + 1] and not (is_headless and name == "ipFamilies"):
                causes.append(field.invalid(f"spec.{name}[{i}]", now, "may not change once set"))
        if len(was) > len(now) == 1 and spec["ipFamilyPolicy"] != SINGLE_STACK:
            detail = f"must be set to '{SINGLE_STACK}' when releasing the secondary {what}"
            causes.append(field.invalid("spec.ipFamilyPolicy", spec["ipFamilyPolicy"], detail))
    return causes


def _validate_family_list(spec: Object) -> list[Cause]:
    families, at = spec.get("ipFamilies") or [], "spec.ipFamilies"
    causes = [field.invalid(at, families, "may only hold up to 2 values")] if len(families) > MAX_IP_FAMILIES else []
    for i, family in enumerate(families):
        causes += field.one_of(f"{at}[{i}]", family, IP_FAMILIES)
    return causes + [field.duplicate(f"{at}[{i}]", families[i]) for i in field.duplicate_indexes(families)]


def _validate_cluster_ips(spec: Object) -> list[Cause]:
    addresses, families, at = spec.get("clusterIPs") or [], spec.get("ipFamilies") or [], "spec.clusterIPs"
    if _HEADLESS_CLUSTER_IP in addresses and len(addresses) > 1:
        return [field.invalid(at, addresses, "'None' must be the first and only value")]
    causes = [field.invalid(at, addresses, "may only hold up to 2 values")] if len(addresses) > MAX_IP_FAMILIES else []
    for i, address in enumerate(addresses):
        if address == _HEADLESS_CLUSTER_IP:
            continue
        wrong = names.ip_address(address)
        causes += field.to_causes(f"{at}[{i}]", address, wrong)
        if not wrong and i < len(families) and families[i] in IP_FAMILIES and families[i] != _ip_family(address):
            detail = f"expected an {families[i]} value as indicated by `ipFamilies[{i}]`"
            causes.append(field.invalid(f"{at}[{i}]", address, detail))
    if not causes and len(addresses) == MAX_IP_FAMILIES and len({_ip_family(address) for address in addresses}) == 1:
        causes.append(field.invalid(at, addresses, "may specify no more than one IP for each IP family"))
    return causes


def _is_headless_without_selector(spec: Object) -> bool:
    return spec.get("clusterIP") == _HEADLESS_CLUSTER_IP and not spec.get("selector")


def _ip_family(address: str) -> str:
    try:
        return "IPv6" if ipaddress.ip_address(address).version == 6 else "IPv4"
    except ValueError:
        return ""
