"""Validate the Linux-only and Windows-only fields of a Pod. A Pod without spec.os may use both."""

from typing import Any

from kubus.actors.apiserver.resources.validation import field
from kubus.api.errors import Cause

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

Object = dict[str, Any]


def validate_operating_system(spec: Object, path: str) -> list[Cause]:
    """Validate the HostProcess settings, and reject fields that the operating system in spec.os does not support."""
    causes = _validate_host_process(spec, path)
    if not spec.get("os"):
        return causes
    name = spec["os"].get("name", "")
    causes += field.required_one_of(f"{path}.os.name", name, _OS_NAMES)
    if name == "linux":
        for at, security in _security_contexts(spec, path):
            if security.get("windowsOptions"):
                causes.append(field.forbidden(f"{at}.windowsOptions", "windows options cannot be set for a linux pod"))
    if name == "windows":
        causes += _validate_windows_pod(spec, path)
    return causes


def _validate_windows_pod(spec: Object, path: str) -> list[Cause]:
    detail = "cannot be set for a windows pod"
    whole = ("hostPID", "hostIPC", "hostUsers", "shareProcessNamespace")
    causes = [field.forbidden(f"{path}.{name}", detail) for name in whole if spec.get(name) is not None]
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
    of_pod = _is_host_process(spec.get("securityContext") or {})
    own = [
        (at, of_pod if given is None else given)
        for at, security in _security_contexts(spec, path)[1:]
        for given in (_is_host_process(security),)
    ]
    causes = []
    if of_pod and any(is_process is False for _, is_process in own):
        detail = "If pod contains any hostProcess containers then all containers must be HostProcess containers"
        causes.append(field.invalid(path, "", detail))
    if any(is_process for _, is_process in own) and not spec.get("hostNetwork"):
        detail = "hostNetwork must be true if pod contains any hostProcess containers"
        causes.append(field.invalid(f"{path}.hostNetwork", False, detail))
    return causes


def _is_host_process(security: Object) -> bool | None:
    given: bool | None = (security.get("windowsOptions") or {}).get("hostProcess")
    return given
