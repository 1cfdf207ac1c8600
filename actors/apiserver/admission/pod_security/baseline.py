"""The checks of the baseline Pod Security level, ordered as Kubernetes reports them."""

from kubus.actors.apiserver.admission.pod_security.findings import (
    Finding,
    Object,
    PodSecurityCheck,
    added_capabilities,
    find_forbidden_values,
    format_containers,
    format_violators,
    has_user_namespace,
    iter_containers,
    pluralize,
    quote_names,
    security_context,
)
from kubus.api import features

DEFAULT_CAPABILITIES = frozenset({
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "SETFCAP",
    "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
})  # fmt: skip
SELINUX_TYPES = frozenset({"", "container_t", "container_init_t", "container_kvm_t"})
SECCOMP_TYPES = frozenset({"Localhost", "RuntimeDefault"})
_APPARMOR_TYPES = frozenset({"", "RuntimeDefault", "Localhost"})
_APPARMOR_ANNOTATION = "container.apparmor.security.beta.kubernetes.io/"
_SAFE_SYSCTLS = {
    "kernel.shm_rmid_forced": 0,
    "net.ipv4.ip_local_port_range": 0,
    "net.ipv4.tcp_syncookies": 0,
    "net.ipv4.ping_group_range": 0,
    "net.ipv4.ip_unprivileged_port_start": 0,
    "net.ipv4.ip_local_reserved_ports": 27,
    "net.ipv4.tcp_keepalive_time": 29,
    "net.ipv4.tcp_fin_timeout": 29,
    "net.ipv4.tcp_keepalive_intvl": 29,
    "net.ipv4.tcp_keepalive_probes": 29,
    "net.ipv4.tcp_rmem": 32,
    "net.ipv4.tcp_wmem": 32,
    "net.ipv4.tcp_slow_start_after_idle": 37,
    "net.ipv4.tcp_notsent_lowat": 37,
}  # name -> first minor version that allows it
_CONTAINER_ENGINE_TYPE_MIN_MINOR = 31  # first minor version that allows the SELinux type container_engine_t
_PROBE_HOST_CHECK_MIN_MINOR = 34
USER_NAMESPACE_MIN_MINOR = 35
SECCOMP_FIELD_MIN_MINOR = 19  # earlier versions of the standards check the annotations instead
_POD_SECCOMP_ANNOTATION = "seccomp.security.alpha.kubernetes.io/pod"
_CONTAINER_SECCOMP_ANNOTATION = "container.seccomp.security.alpha.kubernetes.io/"


def check_app_armor(metadata: Object, spec: Object, minor: int) -> Finding | None:
    bad = [one["name"] for one in iter_containers(spec) if _app_armor_type(one) not in _APPARMOR_TYPES]
    who = format_violators(_app_armor_type(spec) not in _APPARMOR_TYPES, bad)
    values = sorted({_app_armor_type(part) for part in (spec, *iter_containers(spec))} - _APPARMOR_TYPES)
    annotations = sorted(
        f'{key}="{value}"'
        for key, value in (metadata.get("annotations") or {}).items()
        if key.startswith(_APPARMOR_ANNOTATION)
        and value not in ("", "runtime/default")
        and not value.startswith("localhost/")
    )
    if annotations:
        who += (" and " if who else "") + pluralize("annotation", "annotations", len(annotations))
    if not who:
        return None
    reason = pluralize("forbidden AppArmor profile", "forbidden AppArmor profiles", len(values + annotations))
    return Finding(reason, f"{who} must not set AppArmor profile type to {quote_names(values + annotations)}")


def _app_armor_type(part: Object) -> str:
    return (security_context(part).get("appArmorProfile") or {}).get("type", "")


def check_capabilities(metadata: Object, spec: Object, minor: int) -> Finding | None:
    bad, added = find_forbidden_values(spec, lambda one: added_capabilities(one) - DEFAULT_CAPABILITIES)
    return Finding("non-default capabilities", format_added_capabilities(bad, added)) if bad else None


def format_added_capabilities(containers: list[str], added: list[str]) -> str:
    return f"{format_containers(containers)} must not include {quote_names(added)} in securityContext.capabilities.add"


def check_host_namespaces(metadata: Object, spec: Object, minor: int) -> Finding | None:
    used = [f"{name}=true" for name in ("hostNetwork", "hostPID", "hostIPC") if spec.get(name)]
    return Finding("host namespaces", ", ".join(used)) if used else None


def check_host_path_volumes(metadata: Object, spec: Object, minor: int) -> Finding | None:
    bad = [volume["name"] for volume in spec.get("volumes") or () if "hostPath" in volume]
    return (
        Finding("hostPath volumes", f"{pluralize('volume', 'volumes', len(bad))} {quote_names(bad)}") if bad else None
    )


def check_host_ports(metadata: Object, spec: Object, minor: int) -> Finding | None:
    bad, ports = find_forbidden_values(
        spec, lambda one: {str(port["hostPort"]) for port in one.get("ports") or () if port.get("hostPort")}
    )
    if not bad:
        return None
    words = f"{pluralize('uses', 'use', len(bad))} {pluralize('hostPort', 'hostPorts', len(ports))}"
    return Finding("hostPort", f"{format_containers(bad)} {words} {', '.join(ports)}")


def check_probe_hosts(metadata: Object, spec: Object, minor: int) -> Finding | None:
    if minor < _PROBE_HOST_CHECK_MIN_MINOR or not features.enabled("ProbeHostPodSecurityStandards"):
        return None
    names, hosts = find_forbidden_values(spec, _probe_and_hook_hosts)
    bad = sorted(set(names))
    if not bad:
        return None
    what = pluralize("probe or lifecycle host", "probe or lifecycle hosts", len(hosts))
    detail = f"{format_containers(bad)} {pluralize('uses', 'use', len(bad))} {what} {quote_names(hosts)}"
    return Finding("probe or lifecycle host", detail)


def _probe_and_hook_hosts(container: Object) -> set[str]:
    handlers = [container.get(name) for name in ("livenessProbe", "readinessProbe", "startupProbe")]
    handlers += [(container.get("lifecycle") or {}).get(name) for name in ("postStart", "preStop")]
    actions = ((handler or {}).get(kind) or {} for handler in handlers for kind in ("httpGet", "tcpSocket"))
    return {action["host"] for action in actions if action.get("host")}


def check_privileged(metadata: Object, spec: Object, minor: int) -> Finding | None:
    bad = [one["name"] for one in iter_containers(spec) if security_context(one).get("privileged")]
    return (
        Finding("privileged", f"{format_containers(bad)} must not set securityContext.privileged=true") if bad else None
    )


def check_proc_mount(metadata: Object, spec: Object, minor: int) -> Finding | None:
    if has_user_namespace(spec) and minor >= USER_NAMESPACE_MIN_MINOR:
        return None
    return check_proc_mount_restricted(metadata, spec, minor)


def check_proc_mount_restricted(metadata: Object, spec: Object, minor: int) -> Finding | None:
    bad, values = find_forbidden_values(
        spec, lambda one: {security_context(one).get("procMount", "Default")} - {"Default", None}
    )
    if not bad:
        return None
    return Finding(
        "procMount", f"{format_containers(bad)} must not set securityContext.procMount to {quote_names(values)}"
    )


def check_selinux(metadata: Object, spec: Object, minor: int) -> Finding | None:
    allowed = SELINUX_TYPES | {"container_engine_t"} if minor >= _CONTAINER_ENGINE_TYPE_MIN_MINOR else SELINUX_TYPES
    pod_is_bad, bad = False, []
    types: set[str] = set()
    set_user = set_role = False
    for part in (spec, *iter_containers(spec)):
        options = security_context(part).get("seLinuxOptions") or {}
        kind, user, role = options.get("type") or "", options.get("user"), options.get("role")
        if kind in allowed and not user and not role:
            continue
        if kind not in allowed:
            types.add(kind)
        set_user, set_role = set_user or bool(user), set_role or bool(role)
        if part is spec:
            pod_is_bad = True
        else:
            bad.append(part["name"])
    if not pod_is_bad and not bad:
        return None
    messages = [f"{pluralize('type', 'types', len(types))} {quote_names(sorted(types))}"] if types else []
    messages += ["user may not be set"] if set_user else []
    messages += ["role may not be set"] if set_role else []
    detail = f"{format_violators(pod_is_bad, bad)} set forbidden securityContext.seLinuxOptions: {'; '.join(messages)}"
    return Finding("seLinuxOptions", detail)


def check_seccomp(metadata: Object, spec: Object, minor: int) -> Finding | None:
    if minor < SECCOMP_FIELD_MIN_MINOR:
        return _check_seccomp_annotations(metadata.get("annotations") or {}, spec)
    of_pod = _forbidden_seccomp_types(spec)
    bad, of_containers = find_forbidden_values(spec, _forbidden_seccomp_types)
    if not of_pod and not bad:
        return None
    who, values = format_violators(bool(of_pod), bad), of_pod.union(of_containers)
    detail = f"{who} must not set securityContext.seccompProfile.type to {quote_names(sorted(values))}"
    return Finding("seccompProfile", detail)


def _check_seccomp_annotations(annotations: dict[str, str], spec: Object) -> Finding | None:
    keys = {_POD_SECCOMP_ANNOTATION, *(_CONTAINER_SECCOMP_ANNOTATION + one["name"] for one in iter_containers(spec))}
    bad = sorted(
        f'{key}="{value}"'
        for key, value in annotations.items()
        if key in keys and value not in ("runtime/default", "docker/default") and not value.startswith("localhost/")
    )
    if not bad:
        return None
    return Finding("seccompProfile", f"forbidden {pluralize('annotation', 'annotations', len(bad))} {', '.join(bad)}")


def _forbidden_seccomp_types(part: Object) -> set[str]:
    profile = security_context(part).get("seccompProfile")
    return set() if profile is None else {profile.get("type", "")} - SECCOMP_TYPES


def check_sysctls(metadata: Object, spec: Object, minor: int) -> Finding | None:
    names = [one["name"] for one in security_context(spec).get("sysctls") or ()]
    bad = [name for name in names if name not in _SAFE_SYSCTLS or minor < _SAFE_SYSCTLS[name]]
    return Finding("forbidden sysctls", ", ".join(bad)) if bad else None


def check_windows_host_process(metadata: Object, spec: Object, minor: int) -> Finding | None:
    bad = [one["name"] for one in iter_containers(spec) if _is_host_process(one)]
    who = format_violators(_is_host_process(spec), bad)
    return (
        Finding("hostProcess", f"{who} must not set securityContext.windowsOptions.hostProcess=true") if who else None
    )


def _is_host_process(part: Object) -> bool:
    return bool((security_context(part).get("windowsOptions") or {}).get("hostProcess"))


BASELINE_CHECKS: tuple[PodSecurityCheck, ...] = (
    check_app_armor, check_capabilities, check_host_namespaces, check_host_path_volumes, check_host_ports,
    check_probe_hosts, check_privileged, check_proc_mount, check_selinux, check_seccomp, check_sysctls,
    check_windows_host_process,
)  # fmt: skip
