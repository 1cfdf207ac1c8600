"""Validation for the specs of Pods and Pod templates."""

import re
from typing import TYPE_CHECKING

from kubus.actors.apiserver.resources.kinds.pods import containers
from kubus.actors.apiserver.resources.kinds.pods.operating_systems import validate_operating_system
from kubus.actors.apiserver.resources.kinds.pods.placement import validate_scheduling_constraints
from kubus.actors.apiserver.resources.kinds.pods.pod_level_resources import validate_pod_level_resources
from kubus.actors.apiserver.resources.kinds.pods.volumes import validate_volumes
from kubus.actors.apiserver.resources.kinds.storage.volume_sources import validate_relative_path
from kubus.actors.apiserver.resources.schema.memo import memoize_pod_spec_check
from kubus.actors.apiserver.resources.validation import field, go_structs, walk
from kubus.actors.apiserver.resources.validation.metadata import validate_annotations, validate_labels
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.objects.pods import IPC_SYSCTL_PREFIXES, MIRROR_ANNOTATION, all_containers

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import AppArmorProfile

_RESTART_POLICIES = ("Always", "OnFailure", "Never")
_DNS_POLICIES = ("ClusterFirstWithHostNet", "ClusterFirst", "Default", "None")
_MAX_DEADLINE_SECONDS = 2**31 - 1
_MAX_NAMESERVERS = 3  # the limit of resolv.conf
_MAX_DNS_SEARCH_PATHS = 32
_MAX_SEARCH_CHARS = 2048

_SYSCTL_SEGMENT = "[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_SYSCTL_NAME = re.compile(rf"({_SYSCTL_SEGMENT}[./])*{_SYSCTL_SEGMENT}")
_MAX_SYSCTL_NAME = 253  # as for every qualified name
_MAX_HOSTNAME_CHARS = 64  # the limit of the Linux kernel
_NETWORK_SYSCTL_PREFIX = "net."
APPARMOR_PREFIX = "container.apparmor.security.beta.kubernetes.io/"
_SECCOMP_PREFIXES = ("seccomp.security.alpha.kubernetes.io/pod", "container.seccomp.security.alpha.kubernetes.io/")
_DELETION_COST_ANNOTATION = "controller.kubernetes.io/pod-deletion-cost"
_PROFILE_TYPES_BY_ANNOTATION = {"runtime/default": "RuntimeDefault", "unconfined": "Unconfined"}
_is_valid_deletion_cost = re.compile(r"0|[1-9][0-9]{0,9}|-[0-9]{1,10}").fullmatch


def validate_pod_spec(spec: Object, path: str = "spec") -> list[Cause]:
    """Validate a Pod spec that has already been defaulted."""
    return _validate_pod_spec(spec, path)


@memoize_pod_spec_check
def _validate_pod_spec(spec: Object, path: str) -> list[Cause]:
    volumes, causes = validate_volumes(spec.get("volumes"), f"{path}.volumes", walk.type_rule("Volume"))
    causes += _validate_resource_claims(spec.get("resourceClaims"), f"{path}.resourceClaims")
    causes += containers.validate_containers(spec, volumes, path)
    causes += field.validate_required_enum(
        f"{path}.restartPolicy", spec.get("restartPolicy", ""), _RESTART_POLICIES, keep_order=True
    )
    causes += field.validate_required_enum(
        f"{path}.dnsPolicy", spec.get("dnsPolicy", ""), _DNS_POLICIES, keep_order=True
    )
    causes += _validate_dns_config(spec, path)
    causes += validate_scheduling_constraints(spec, path)
    causes += _validate_security_context(spec, path)
    causes += _validate_hostnames(spec, path)
    causes += _validate_active_deadline(spec, path)
    causes += validate_operating_system(spec, path)
    causes += _validate_scheduling_gates(spec.get("schedulingGates"), f"{path}.schedulingGates")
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
            causes.append(
                field.invalid(at, go_structs.format_struct(claim, "core_v1.PodResourceClaim"), many if given else few)
            )
        for one in given:
            causes += field.to_causes(f"{at}.{one}", claim[one], names.dns_subdomain(claim[one]))
    return causes


def _validate_active_deadline(spec: Object, path: str) -> list[Cause]:
    deadline, at = spec.get("activeDeadlineSeconds"), f"{path}.activeDeadlineSeconds"
    return [] if deadline is None else field.validate_range(at, deadline, 1, _MAX_DEADLINE_SECONDS)


def _validate_hostnames(spec: Object, path: str) -> list[Cause]:
    causes = []
    for part in ("hostname", "subdomain"):
        if label := spec.get(part):
            causes += field.to_causes(f"{path}.{part}", label, names.dns_label(label))
    name, at = spec.get("hostnameOverride"), f"{path}.hostnameOverride"
    if name is None:
        return causes
    causes += field.to_causes(at, name, names.dns_subdomain(name))
    if len(name) > _MAX_HOSTNAME_CHARS:
        causes.append(field.too_long(at, _MAX_HOSTNAME_CHARS))
    conflicts = (other for other in ("hostNetwork", "setHostnameAsFQDN") if spec.get(other))
    return causes + [field.forbidden(at, f"may not be set when `{other}` is true") for other in conflicts]


def _validate_dns_config(spec: Object, path: str) -> list[Cause]:
    config, at = spec.get("dnsConfig") or {}, f"{path}.dnsConfig"
    servers, searches = config.get("nameservers") or [], config.get("searches") or []
    causes = []
    if spec.get("dnsPolicy") == "None" and "dnsConfig" not in spec:
        return [field.required(at, "must provide `dnsConfig` when `dnsPolicy` is None")]
    if spec.get("dnsPolicy") == "None" and not servers:
        detail = "must provide at least one DNS nameserver when `dnsPolicy` is None"
        causes.append(field.required(f"{at}.nameservers", detail))
    if len(servers) > _MAX_NAMESERVERS:
        causes.append(
            field.invalid(f"{at}.nameservers", servers, f"must not have more than {_MAX_NAMESERVERS} nameservers")
        )
    for i, server in enumerate(servers):
        causes += field.to_causes(f"{at}.nameservers[{i}]", server, names.legacy_ip_address(server))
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


def _validate_security_context(spec: Object, path: str) -> list[Cause]:
    causes = _validate_sysctls(spec, f"{path}.securityContext.sysctls")
    if spec.get("shareProcessNamespace") and spec.get("hostPID"):
        detail = "ShareProcessNamespace and HostPID cannot both be enabled"
        causes.append(field.invalid(f"{path}.securityContext.shareProcessNamespace", True, detail))
    if spec.get("hostUsers") is False:
        for name in ("hostNetwork", "hostPID", "hostIPC"):
            if spec.get(name):
                causes.append(field.forbidden(f"{path}.{name}", "when `hostUsers` is false"))
    return causes


def _validate_host_aliases(spec: Object, path: str) -> list[Cause]:
    causes = []
    for i, alias in enumerate(spec.get("hostAliases") or ()):
        at = f"{path}.hostAliases[{i}]"
        causes += field.to_causes(f"{at}.ip", alias.get("ip", ""), names.legacy_ip_address(alias.get("ip", "")))
        for j, name in enumerate(alias.get("hostnames") or ()):
            causes += field.to_causes(f"{at}.hostnames[{j}]", name, names.dns_subdomain(name))
    return causes


def validate_template(template: Object | None, path: str) -> list[Cause]:
    """Validate a Pod template. Callers check the restrictions that their kind puts on restartPolicy."""
    if not template:
        return [field.required(path)]
    metadata = template.get("metadata") or {}
    causes = validate_labels(metadata.get("labels"), f"{path}.labels")
    causes += validate_annotations(metadata.get("annotations"), f"{path}.annotations")
    spec = template.get("spec")
    if spec is None:
        return [*causes, field.required(f"{path}.spec.containers")]

    causes += validate_pod_annotations(metadata.get("annotations"), spec, f"{path}.annotations")
    causes += validate_pod_spec(spec, f"{path}.spec")
    if spec.get("ephemeralContainers"):
        detail = "ephemeral containers not allowed in pod template"
        causes.append(field.forbidden(f"{path}.spec.ephemeralContainers", detail))
    return causes


def _validate_sysctls(spec: Object, path: str) -> list[Cause]:
    """Validate that sysctl names are well-formed and unique. The kubelet decides which sysctls are allowed."""
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, item in enumerate((spec.get("securityContext") or {}).get("sysctls") or ()):
        name, at = item.get("name", ""), f"{path}[{i}].name"
        if not name:
            causes.append(field.required(at))
        elif len(name) > _MAX_SYSCTL_NAME or not _SYSCTL_NAME.fullmatch(name):
            pattern = f"^({_SYSCTL_SEGMENT}[\\./])*{_SYSCTL_SEGMENT}$"
            detail = f"must have at most {_MAX_SYSCTL_NAME} characters and match regex {pattern}"
            causes.append(field.invalid(at, name, detail))
        elif name in seen:
            causes.append(field.duplicate(at, name))
        seen.add(name)
        for shared, prefixes in (("hostNetwork", _NETWORK_SYSCTL_PREFIX), ("hostIPC", IPC_SYSCTL_PREFIXES)):
            if spec.get(shared) and name.replace("/", ".").startswith(prefixes):
                causes.append(field.invalid(at, name, f"may not be specified when '{shared}' is true"))
    return causes


def validate_pod_annotations(annotations: dict[str, str] | None, spec: Object, path: str) -> list[Cause]:
    """Validate the annotations that Kubernetes interprets on a Pod or a Pod template."""
    causes = []
    for key, value in (annotations or {}).items():
        at = f"{path}[{key}]"
        if key == MIRROR_ANNOTATION and not spec.get("nodeName"):
            causes.append(field.invalid(at, value, "must set spec.nodeName if mirror pod annotation is set"))
        elif key == _DELETION_COST_ANNOTATION and not (
            _is_valid_deletion_cost(value) and -(2**31) <= int(value) < 2**31
        ):
            causes.append(field.invalid(at, value, "must be a 32bit integer"))
        elif key.startswith(APPARMOR_PREFIX):
            name = key.removeprefix(APPARMOR_PREFIX)
            if all(container.get("name") != name for container in all_containers(spec)):
                causes.append(field.invalid(at, name, "container not found"))
            if value and apparmor_profile_from_annotation(value) is None:
                causes.append(field.invalid(at, value, f'invalid AppArmor profile name: "{value}"'))
        elif key == _SECCOMP_PREFIXES[0] or key.startswith(_SECCOMP_PREFIXES[1]):
            if value.startswith("localhost/"):
                causes += validate_relative_path(value.removeprefix("localhost/"), at)
            elif value != "docker/default" and value not in _PROFILE_TYPES_BY_ANNOTATION:
                causes.append(field.invalid(at, value, "must be a valid seccomp profile"))
    return causes


def apparmor_profile_from_annotation(value: str) -> AppArmorProfile | None:
    """Return the security profile that an AppArmor annotation names, or None if the value is invalid."""
    if value.startswith("localhost/"):
        return {"type": "Localhost", "localhostProfile": value.removeprefix("localhost/")}
    kind = _PROFILE_TYPES_BY_ANNOTATION.get(value)
    return None if kind is None else {"type": kind}
