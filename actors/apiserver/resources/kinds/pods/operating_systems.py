"""Validate the Linux-only and Windows-only fields of a Pod. A Pod without spec.os may use both."""

import re

from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

_OS_NAMES = ("linux", "windows")
_LINUX_POD_FIELDS = (
    "appArmorProfile", "fsGroup", "fsGroupChangePolicy", "runAsGroup", "runAsUser", "seLinuxChangePolicy",
    "seLinuxOptions", "seccompProfile", "supplementalGroups", "supplementalGroupsPolicy", "sysctls",
)  # fmt: skip
_LINUX_CONTAINER_FIELDS = (
    "allowPrivilegeEscalation", "appArmorProfile", "capabilities", "privileged", "procMount", "readOnlyRootFilesystem",
    "runAsGroup", "runAsUser", "seLinuxOptions", "seccompProfile",
)  # fmt: skip
_CONTAINER_LISTS = ("containers", "initContainers", "ephemeralContainers")

MAX_CREDENTIAL_SPEC_BYTES = 64 * 1024
MAX_DOMAIN_CHARS, MAX_USER_CHARS = 255, 104  # the two parts of runAsUserName
_DNS_LABEL = "[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"
_is_windows_domain = re.compile(rf'[^\\/:*?"<>|.][^\\/:*?"<>|]{{0,14}}|{_DNS_LABEL}(?:\.{_DNS_LABEL})*').fullmatch
_has_control_character = re.compile(r"[\x00-\x1f\x7f]").search
_has_reserved_user_character = re.compile(r'["/\\:;|=,+*?<>@\[\]]').search


def validate_operating_system(spec: Object, path: str) -> list[Cause]:
    """Validate the HostProcess settings, and reject fields that the operating system in spec.os does not support."""
    causes = _validate_host_process(spec, path)
    if not spec.get("os"):
        return causes
    name = spec["os"].get("name", "")
    causes += field.one_of(f"{path}.os", name, _OS_NAMES) if name else [field.required(f"{path}.os.name")]
    if name == "linux":
        for at, security in _security_contexts(spec, path):
            if "windowsOptions" in security:
                causes.append(field.forbidden(f"{at}.windowsOptions", "windows options cannot be set for a linux pod"))
    if name == "windows":
        causes += _validate_windows_pod(spec, path)
    return causes


def _validate_windows_pod(spec: Object, path: str) -> list[Cause]:
    detail = "cannot be set for a windows pod"
    pod_fields = ("hostPID", "hostIPC", "hostUsers", "shareProcessNamespace", "resources")
    causes = [field.forbidden(f"{path}.{name}", detail) for name in pod_fields if spec.get(name) is not None]
    own = f"{path}.securityContext"
    for at, security in _security_contexts(spec, path):
        names = _LINUX_POD_FIELDS if at == own else _LINUX_CONTAINER_FIELDS
        causes += [field.forbidden(f"{at}.{name}", detail) for name in names if security.get(name) is not None]
    return causes


def _security_contexts(spec: Object, path: str) -> list[tuple[str, Object]]:
    """Return (path, security context) for the Pod and each of its containers."""
    found = [(f"{path}.securityContext", spec.get("securityContext") or {})]
    for kind in _CONTAINER_LISTS:
        for i, container in enumerate(spec.get(kind) or ()):
            found.append((f"{path}.{kind}[{i}].securityContext", container.get("securityContext") or {}))
    return found


def _validate_host_process(spec: Object, path: str) -> list[Cause]:
    """Validate that all or no containers are Windows HostProcess containers, which also require hostNetwork."""
    pod_value = _is_host_process(spec.get("securityContext") or {})
    causes, effective = [], []
    for at, security in _security_contexts(spec, path)[1:]:
        own = _is_host_process(security)
        if own is not None and pod_value is not None and own != pod_value:
            detail = f"pod hostProcess value must be identical if both are specified, was {str(pod_value).lower()}"
            causes.append(field.invalid(f"{at}.windowsOptions.hostProcess", own, detail))
        effective.append(pod_value if own is None else own)
    if any(effective) and not all(effective):
        detail = "If pod contains any hostProcess containers then all containers must be HostProcess containers"
        causes.append(field.invalid(path, "", detail))
    if any(effective) and not spec.get("hostNetwork"):
        detail = "hostNetwork must be true if pod contains any hostProcess containers"
        causes.append(field.invalid(f"{path}.hostNetwork", False, detail))
    return causes


def validate_windows_options(options: Object, path: str) -> list[Cause]:
    causes: list[Cause] = []
    if (name := options.get("gmsaCredentialSpecName")) is not None:
        causes += field.to_causes(f"{path}.gmsaCredentialSpecName", name, names.dns_subdomain(name))
    spec, at = options.get("gmsaCredentialSpec"), f"{path}.gmsaCredentialSpec"
    if spec == "":
        causes.append(field.invalid(at, spec, "gmsaCredentialSpec cannot be an empty string"))
    elif spec and len(spec.encode()) > MAX_CREDENTIAL_SPEC_BYTES:
        causes.append(field.too_long(at, MAX_CREDENTIAL_SPEC_BYTES))
    if (user := options.get("runAsUserName")) is not None and (detail := _user_name_error(user)):
        causes.append(field.invalid(f"{path}.runAsUserName", user, detail))
    return causes


def _user_name_error(name: str) -> str:
    """Return why a Windows user name with an optional domain is invalid, or "" if it is valid."""
    domain, separator, user = name.rpartition("\\")
    if _has_control_character(name):
        return "runAsUserName cannot contain control characters"
    if separator and (len(domain) > MAX_DOMAIN_CHARS or not _is_windows_domain(domain)):
        return "runAsUserName's Domain doesn't match the NetBios nor the DNS format"
    if not user.strip(". "):
        return "runAsUserName's User cannot be empty or contain only periods or spaces"
    if len(user.encode()) > MAX_USER_CHARS:
        return f"runAsUserName's User length must not be longer than {MAX_USER_CHARS} characters"
    if _has_reserved_user_character(user):
        return "runAsUserName's User cannot contain the following characters: \"/\\:;|=,+*?<>@[]"
    return ""


def _is_host_process(security: Object) -> bool | None:
    return (security.get("windowsOptions") or {}).get("hostProcess")
