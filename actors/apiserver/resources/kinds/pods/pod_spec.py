"""Validation for the specs of Pods and Pod templates."""

import re
from typing import Any

from kubus.actors.apiserver.resources.kinds.pods import containers
from kubus.actors.apiserver.resources.kinds.pods.operating_systems import validate_operating_system
from kubus.actors.apiserver.resources.kinds.pods.placement import validate_scheduling_constraints
from kubus.actors.apiserver.resources.kinds.pods.pod_level_resources import validate_pod_level_resources
from kubus.actors.apiserver.resources.kinds.pods.volumes import validate_volumes
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.resources.validation.metadata import validate_annotations, validate_labels
from kubus.api import names
from kubus.api.errors import Cause

_RESTART_POLICIES = ("Always", "OnFailure", "Never")
_DNS_POLICIES = ("ClusterFirstWithHostNet", "ClusterFirst", "Default", "None")
_MAX_DEADLINE_SECONDS = 2**31 - 1
_MAX_NAMESERVERS = 3  # the limit of resolv.conf
_MAX_DNS_SEARCH_PATHS = 32
_MAX_SEARCH_CHARS = 2048
_SECURITY_CONTEXT_ENUMS = {
    "fsGroupChangePolicy": ("Always", "OnRootMismatch"),
    "supplementalGroupsPolicy": ("Merge", "Strict"),
    "seLinuxChangePolicy": ("MountOption", "Recursive"),
}

_SYSCTL_SEGMENT = "[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_SYSCTL_NAME = re.compile(rf"({_SYSCTL_SEGMENT}[./])*{_SYSCTL_SEGMENT}")
_MAX_SYSCTL_NAME = 253  # as for every qualified name


def validate_pod_spec(spec: dict[str, Any], path: str = "spec") -> list[Cause]:
    """Validate a Pod spec that has already been defaulted."""
    causes = validate_volumes(spec.get("volumes"), f"{path}.volumes")
    causes += containers.validate_containers(spec, path)
    causes += field.required_one_of(f"{path}.restartPolicy", spec.get("restartPolicy", ""), _RESTART_POLICIES)
    causes += field.required_one_of(f"{path}.dnsPolicy", spec.get("dnsPolicy", ""), _DNS_POLICIES)
    causes += _validate_dns_config(spec, path)
    causes += validate_scheduling_constraints(spec, path)
    causes += _validate_security_context(spec, path)
    causes += _validate_names_and_references(spec, path)
    causes += _validate_active_deadline(spec, path)
    causes += validate_operating_system(spec, path)
    causes += _validate_scheduling_gates(spec.get("schedulingGates"), f"{path}.schedulingGates")
    causes += _validate_resource_claims(spec.get("resourceClaims"), f"{path}.resourceClaims")
    causes += validate_pod_level_resources(spec, f"{path}.resources")
    return causes + _validate_host_aliases(spec, path)


def _validate_scheduling_gates(gates: list[dict] | None, path: str) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, gate in enumerate(gates or ()):
        at, name = f"{path}[{i}]", gate.get("name", "")
        causes += field.to_causes(at, name, names.qualified_name(name))
        if name in seen:
            causes.append(field.duplicate(at, name))
        seen.add(name)
    return causes


def _validate_resource_claims(claims: list[dict] | None, path: str) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, claim in enumerate(claims or ()):
        at, name = f"{path}[{i}]", claim.get("name", "")
        if not name:
            causes.append(field.required(f"{at}.name"))
        elif name in seen:
            causes.append(field.duplicate(f"{at}.name", name))
        else:
            causes += field.to_causes(f"{at}.name", name, names.dns_label(name))
        seen.add(name)
        given = [one for one in ("resourceClaimName", "resourceClaimTemplateName") if claim.get(one) is not None]
        if len(given) != 1:
            few = "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"
            many = "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"
            causes.append(field.invalid(at, claim, many if given else few))
        for one in given:
            causes += field.to_causes(f"{at}.{one}", claim[one], names.dns_subdomain(claim[one]))
    return causes


def _validate_active_deadline(spec: dict[str, Any], path: str) -> list[Cause]:
    """Validate activeDeadlineSeconds. A negative grace period is accepted and treated as one second."""
    deadline = spec.get("activeDeadlineSeconds")
    return (
        []
        if deadline is None
        else field.validate_range(f"{path}.activeDeadlineSeconds", deadline, 1, _MAX_DEADLINE_SECONDS)
    )


def _validate_names_and_references(spec: dict[str, Any], path: str) -> list[Cause]:
    """Validate the host names, readiness gates and references to other objects in a Pod spec."""
    causes = []
    for name in ("serviceAccountName", "nodeName", "priorityClassName", "runtimeClassName"):
        if value := spec.get(name):
            causes += field.to_causes(f"{path}.{name}", value, names.dns_subdomain(value))
    for name in ("hostname", "subdomain"):
        if value := spec.get(name):
            causes += field.to_causes(f"{path}.{name}", value, names.dns_label(value))
    if override := spec.get("hostnameOverride"):
        causes += field.to_causes(f"{path}.hostnameOverride", override, names.dns_subdomain(override))
        if spec.get("hostNetwork"):
            causes.append(field.forbidden(f"{path}.hostnameOverride", "may not be set when `hostNetwork` is true"))
    if not spec.get("schedulerName", "x"):
        causes.append(field.required(f"{path}.schedulerName"))
    for i, gate in enumerate(spec.get("readinessGates") or ()):
        kind = gate.get("conditionType", "")
        causes += field.to_causes(f"{path}.readinessGates[{i}].conditionType", kind, names.qualified_name(kind))
    return causes


def _validate_dns_config(spec: dict[str, Any], path: str) -> list[Cause]:
    config, at = spec.get("dnsConfig") or {}, f"{path}.dnsConfig"
    servers, searches = config.get("nameservers") or [], config.get("searches") or []
    causes = []
    if spec.get("dnsPolicy") == "None" and not servers:
        detail = "must provide at least one DNS nameserver when `dnsPolicy` is None"
        causes.append(field.required(f"{at}.nameservers", detail))
    if len(servers) > _MAX_NAMESERVERS:
        causes.append(
            field.invalid(f"{at}.nameservers", servers, f"must not have more than {_MAX_NAMESERVERS} nameservers")
        )
    for i, server in enumerate(servers):
        causes += field.to_causes(f"{at}.nameservers[{i}]", server, names.ip_address(server))
    if len(searches) > _MAX_DNS_SEARCH_PATHS:
        causes.append(
            field.invalid(f"{at}.searches", searches, f"must not have more than {_MAX_DNS_SEARCH_PATHS} search paths")
        )
    for i, search in enumerate(searches):
        causes += field.to_causes(f"{at}.searches[{i}]", search, names.search_domain(search))
    if len(" ".join(searches)) > _MAX_SEARCH_CHARS:
        detail = f"must not have more than {_MAX_SEARCH_CHARS} characters (including spaces) in the search list"
        causes.append(field.invalid(f"{at}.searches", searches, detail))
    for i, option in enumerate(config.get("options") or ()):
        if not option.get("name"):
            causes.append(field.required(f"{at}.options[{i}]", "must not be empty"))
    return causes


def _validate_security_context(spec: dict[str, Any], path: str) -> list[Cause]:
    security, at = spec.get("securityContext") or {}, f"{path}.securityContext"
    causes = containers.validate_common_security_context(security, at) + _validate_sysctls(
        security.get("sysctls"), f"{at}.sysctls"
    )
    for i, group in enumerate(security.get("supplementalGroups") or ()):
        if not 0 <= group <= 2**31 - 1:
            detail = "must be between 0 and 2147483647, inclusive"
            causes.append(field.invalid(f"{at}.supplementalGroups[{i}]", group, detail))
    if spec.get("shareProcessNamespace") and spec.get("hostPID"):
        detail = "ShareProcessNamespace and HostPID cannot both be enabled"
        causes.append(field.invalid(f"{path}.shareProcessNamespace", True, detail))
    for name, supported in _SECURITY_CONTEXT_ENUMS.items():
        if name in security:
            causes += field.one_of(f"{at}.{name}", security[name], supported)
    if spec.get("hostUsers") is False:
        for name in ("hostNetwork", "hostPID", "hostIPC"):
            if spec.get(name):
                causes.append(field.forbidden(f"{path}.{name}", "when `hostUsers` is false"))
    return causes


def _validate_host_aliases(spec: dict[str, Any], path: str) -> list[Cause]:
    causes = []
    for i, alias in enumerate(spec.get("hostAliases") or ()):
        at = f"{path}.hostAliases[{i}]"
        causes += field.to_causes(f"{at}.ip", alias.get("ip", ""), names.ip_address(alias.get("ip", "")))
        for j, name in enumerate(alias.get("hostnames") or ()):
            causes += field.to_causes(f"{at}.hostnames[{j}]", name, names.dns_subdomain(name))
    return causes


def validate_template(template: dict[str, Any] | None, path: str) -> list[Cause]:
    """Validate a Pod template. Callers check the restrictions that their kind puts on restartPolicy."""
    if not template:
        return [field.required(path)]
    metadata = template.get("metadata") or {}
    causes = validate_labels(metadata.get("labels"), f"{path}.metadata.labels")
    causes += validate_annotations(metadata.get("annotations"), f"{path}.metadata.annotations")
    spec = template.get("spec")
    if spec is None:
        return [*causes, field.required(f"{path}.spec.containers")]
    if spec.get("ephemeralContainers"):
        detail = "ephemeral containers not allowed in pod template"
        causes.append(field.forbidden(f"{path}.spec.ephemeralContainers", detail))
    return causes + validate_pod_spec(spec, f"{path}.spec")


def _validate_sysctls(sysctls: list[dict[str, Any]] | None, path: str) -> list[Cause]:
    """Validate that sysctl names are well-formed and unique. The kubelet decides which sysctls are allowed."""
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, item in enumerate(sysctls or ()):
        name, at = item.get("name", ""), f"{path}[{i}].name"
        if not name:
            causes.append(field.required(at))
        elif len(name) > _MAX_SYSCTL_NAME or not _SYSCTL_NAME.fullmatch(name):
            pattern = f"^({_SYSCTL_SEGMENT}[\\./])*{_SYSCTL_SEGMENT}$"
            detail = f"must have at most {_MAX_SYSCTL_NAME} characters and match regex {pattern}"
            causes.append(field.invalid(at, name, detail))
        elif name.replace("/", ".") in seen:
            causes.append(field.duplicate(at, name))
        seen.add(name.replace("/", "."))
    return causes
