"""The checks that the restricted Pod Security level adds or replaces, and the evaluation of a Pod at any level."""

from functools import cache

from kubus.actors.apiserver.admission.pod_security import baseline
from kubus.actors.apiserver.admission.pod_security.findings import (
    Finding,
    Object,
    PodSecurityCheck,
    added_capabilities,
    find_forbidden_values,
    format_containers,
    format_violators,
    has_user_namespace,
    is_windows,
    iter_containers,
    pluralize,
    quote_names,
    security_context,
)
from kubus.actors.apiserver.admission.pod_security.levels import (
    BASELINE,
    PRIVILEGED,
    LevelVersion,
)
from kubus.api import features

ALLOWED_VOLUMES = frozenset({
    "configMap", "csi", "downwardAPI", "emptyDir", "ephemeral", "image", "persistentVolumeClaim", "projected", "secret",
})  # fmt: skip
_WINDOWS_EXEMPTION_MIN_MINOR = 25  # first minor version that exempts Windows Pods from Linux-only checks


def _may_run_as_root(spec: Object, minor: int) -> bool:
    return has_user_namespace(spec) and minor >= baseline.USER_NAMESPACE_MIN_MINOR


def _is_exempt_windows_pod(spec: Object, minor: int) -> bool:
    return minor >= _WINDOWS_EXEMPTION_MIN_MINOR and is_windows(spec)


def check_privilege_escalation(metadata: Object, spec: Object, minor: int) -> Finding | None:
    if _is_exempt_windows_pod(spec, minor):
        return None
    bad = [
        one["name"]
        for one in iter_containers(spec)
        if security_context(one).get("allowPrivilegeEscalation") is not False
    ]
    if not bad:
        return None
    detail = f"{format_containers(bad)} must set securityContext.allowPrivilegeEscalation=false"
    return Finding("allowPrivilegeEscalation != false", detail)


def check_capabilities(metadata: Object, spec: Object, minor: int) -> Finding | None:
    if _is_exempt_windows_pod(spec, minor):
        return None
    keeping = [one["name"] for one in iter_containers(spec) if not _drops_all_capabilities(one)]
    adding, added = find_forbidden_values(spec, lambda one: added_capabilities(one) - {"NET_BIND_SERVICE"})
    messages = []
    if keeping:
        messages.append(f'{format_containers(keeping)} must set securityContext.capabilities.drop=["ALL"]')
    if adding:
        messages.append(baseline.format_added_capabilities(adding, added))
    return Finding("unrestricted capabilities", "; ".join(messages)) if messages else None


def _drops_all_capabilities(container: Object) -> bool:
    return "ALL" in ((security_context(container).get("capabilities") or {}).get("drop") or ())


def check_volume_types(metadata: Object, spec: Object, minor: int) -> Finding | None:
    bad: list[str] = []
    kinds: set[str] = set()
    for volume in spec.get("volumes") or ():
        sources = [name for name in volume if name != "name"]
        if not any(name in ALLOWED_VOLUMES for name in sources):
            bad.append(volume["name"])
            kinds.update(sources or ["unknown"])
    if not bad:
        return None
    what = pluralize("restricted volume type", "restricted volume types", len(kinds))
    who = f"{pluralize('volume', 'volumes', len(bad))} {quote_names(bad)} {pluralize('uses', 'use', len(bad))}"
    return Finding("restricted volume types", f"{who} {what} {quote_names(sorted(kinds))}")


def check_run_as_non_root(metadata: Object, spec: Object, minor: int) -> Finding | None:
    if _may_run_as_root(spec, minor):
        return None
    of_pod = security_context(spec).get("runAsNonRoot")
    bad = [one["name"] for one in iter_containers(spec) if security_context(one).get("runAsNonRoot") is False]
    who = format_violators(of_pod is False, bad)
    reason = "runAsNonRoot != true"
    if who:
        return Finding(reason, f"{who} must not set securityContext.runAsNonRoot=false")
    unset = [one["name"] for one in iter_containers(spec) if security_context(one).get("runAsNonRoot") is None]
    if unset and not of_pod:
        return Finding(reason, f"pod or {format_containers(unset)} must set securityContext.runAsNonRoot=true")
    return None


def check_run_as_user(metadata: Object, spec: Object, minor: int) -> Finding | None:
    if _may_run_as_root(spec, minor):
        return None
    bad = [one["name"] for one in iter_containers(spec) if security_context(one).get("runAsUser") == 0]
    who = format_violators(security_context(spec).get("runAsUser") == 0, bad)
    return Finding("runAsUser=0", f"{who} must not set runAsUser=0") if who else None


def check_seccomp(metadata: Object, spec: Object, minor: int) -> Finding | None:
    if _is_exempt_windows_pod(spec, minor):
        return None
    problem = baseline.check_seccomp(metadata, spec, minor)
    if problem is not None:
        return problem
    if security_context(spec).get("seccompProfile") is not None:
        return None
    unset = [one["name"] for one in iter_containers(spec) if security_context(one).get("seccompProfile") is None]
    if not unset:
        return None
    must = 'must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost"'
    return Finding("seccompProfile", f"pod or {format_containers(unset)} {must}")


# Each check with the first minor version of the standards that has it, and the baseline check that it then replaces.
_CHECKS: tuple[tuple[PodSecurityCheck, int, PodSecurityCheck | None], ...] = (
    (check_privilege_escalation, 8, None),
    (check_capabilities, 22, baseline.check_capabilities),
    (baseline.check_proc_mount_restricted, baseline.USER_NAMESPACE_MIN_MINOR, baseline.check_proc_mount),
    (check_volume_types, 0, baseline.check_host_path_volumes),
    (check_run_as_non_root, 0, None),
    (check_run_as_user, 23, None),
    (check_seccomp, baseline.SECCOMP_FIELD_MIN_MINOR, baseline.check_seccomp),
)


@cache
def _restricted_checks(minor: int) -> list[PodSecurityCheck]:
    added = {check: replaced for check, first_minor, replaced in _CHECKS if first_minor <= minor}
    return [*(check for check in baseline.BASELINE_CHECKS if check not in added.values()), *added]


def find_violations(policy: LevelVersion, metadata: Object, spec: Object) -> list[Finding]:
    """Return the Pod's violations in the same order as Kubernetes, with the baseline checks first."""
    if policy.level == PRIVILEGED:
        return []
    minor = min(policy.minor, features.current().minor)  # a cluster does not know later versions of the standards
    checks = baseline.BASELINE_CHECKS if policy.level == BASELINE else _restricted_checks(minor)
    found = (check(metadata, spec, minor) for check in checks)
    return [one for one in found if one is not None]
