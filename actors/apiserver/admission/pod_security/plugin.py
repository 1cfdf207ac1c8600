"""The PodSecurity plugin, which denies Pods, warns about workload resources, and validates namespace labels."""

from itertools import islice
from typing import Any

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.pod_security.findings import Finding, iter_containers
from kubus.actors.apiserver.admission.pod_security.levels import (
    LEVELS,
    PRIVILEGED,
    LevelVersion,
    Policy,
    has_policy_labels,
    namespace_policy,
)
from kubus.actors.apiserver.admission.pod_security.restricted import find_violations
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.api import errors
from kubus.api.meta import Object

PODS_PREFIX = b"/registry/pods/"
MAX_PODS_CHECKED = 3000  # when a namespace's labels change; the same limit as in Kubernetes
_IGNORED_SUBRESOURCES = frozenset({"attach", "binding", "eviction", "exec", "log", "portforward", "proxy", "status"})
_EXEMPT_ANNOTATION = "pod-security.kubernetes.io/exempt"

# The path of the Pod template in each workload resource.
_POD_TEMPLATE_PATHS = {
    "podtemplates": ("template",),
    "replicationcontrollers": ("spec", "template"),
    "replicasets.apps": ("spec", "template"),
    "deployments.apps": ("spec", "template"),
    "statefulsets.apps": ("spec", "template"),
    "daemonsets.apps": ("spec", "template"),
    "jobs.batch": ("spec", "template"),
    "cronjobs.batch": ("spec", "jobTemplate", "spec", "template"),
}
WORKLOAD_RESOURCES = frozenset(_POD_TEMPLATE_PATHS)


def check_pod(attrs: AdmissionAttributes, pod: Object, old: Object | None) -> None:
    """Deny a Pod that violates the namespace's enforce level, and report audit and warn violations."""
    if attrs.subresource in _IGNORED_SUBRESOURCES or _is_exempt(attrs):
        return
    policy, label_errors = _effective_policy(attrs, attrs.namespace_labels())
    if (
        policy.is_fully_privileged
        or (old is not None and not _is_security_relevant_update(pod, old))
        or _is_exempt_runtime_class(attrs, pod["spec"])
    ):
        return
    if label_errors:
        attrs.annotations["pod-security.kubernetes.io/error"] = f"Failed to parse policy: {label_errors[0][2]}"
    attrs.annotations["pod-security.kubernetes.io/enforce-policy"] = str(policy.enforce)
    found = find_violations(policy.enforce, pod["metadata"], pod["spec"])
    if found:
        raise attrs.forbidden(f'violates PodSecurity "{policy.enforce}": {_format_violations(found)}')
    _report_violations(attrs, policy.audit, policy.warn, pod["metadata"], pod["spec"])


def check_workload(attrs: AdmissionAttributes, obj: Object, old: Object | None) -> None:
    """Report audit and warn violations in the Pod template of a workload resource."""
    if attrs.subresource or _is_exempt(attrs):
        return
    policy, _ = _effective_policy(attrs, attrs.namespace_labels())
    if policy.is_fully_privileged:
        return
    template: Any = obj
    for part in _POD_TEMPLATE_PATHS[attrs.resource.group_resource]:
        template = (template or {}).get(part)
    if template and template.get("spec") and not _is_exempt_runtime_class(attrs, template["spec"]):
        _report_violations(attrs, policy.audit, policy.warn, template.get("metadata") or {}, template["spec"])


async def check_namespace(attrs: AdmissionAttributes, obj: Object, old: Object | None) -> None:
    """Reject invalid Pod Security labels, and warn about existing Pods that violate the new enforce level."""
    labels = obj["metadata"].get("labels") or {}
    before = (old or {"metadata": {}})["metadata"].get("labels") or {}
    if attrs.subresource or not (has_policy_labels(labels) or has_policy_labels(before)):
        return
    policy, label_errors = _effective_policy(attrs, labels)
    if label_errors and label_errors != namespace_policy(before)[1]:
        raise _invalid_labels_error(obj, label_errors)
    if old is None or not _is_stricter(policy.enforce, _effective_policy(attrs, before)[0].enforce):
        return
    name = obj["metadata"]["name"]
    if name in attrs.deps.admission.pod_security.namespaces:
        message = f'namespace "{name}" is exempt from Pod Security, and the policy ({policy}) will be ignored'
        attrs.warnings.append(message)
    else:
        pods, prefix = attrs.deps.cache.for_prefix(PODS_PREFIX), PODS_PREFIX + name.encode() + b"/"
        some, total = list(islice(pods.entries_with_prefix(prefix), MAX_PODS_CHECKED)), pods.count(prefix, prefix)
        size = sum(len(entry.body) for entry in some)
        attrs.warnings += await offload_if_large(size, _existing_pod_warnings, attrs, some, total, name, policy.enforce)


def _effective_policy(attrs: AdmissionAttributes, labels: dict[str, str]) -> tuple[Policy, list[tuple[str, str, str]]]:
    defaults = attrs.deps.admission.pod_security.defaults
    return namespace_policy(labels, defaults) if has_policy_labels(labels) else (defaults, [])


def _is_exempt(attrs: AdmissionAttributes) -> bool:
    """Return whether the cluster config exempts the requesting user or the namespace."""
    exempt = attrs.deps.admission.pod_security
    if attrs.namespace in exempt.namespaces:
        attrs.annotations[_EXEMPT_ANNOTATION] = "namespace"
    elif attrs.identity.user in exempt.usernames:
        attrs.annotations[_EXEMPT_ANNOTATION] = "user"
    else:
        return False
    return True


def _is_exempt_runtime_class(attrs: AdmissionAttributes, spec: Object) -> bool:
    if spec.get("runtimeClassName") not in attrs.deps.admission.pod_security.runtime_classes:
        return False
    attrs.annotations[_EXEMPT_ANNOTATION] = "runtimeClass"
    return True


def _report_violations(
    attrs: AdmissionAttributes, audit: LevelVersion, warn: LevelVersion, metadata: Object, spec: Object
) -> None:
    audited = find_violations(audit, metadata, spec)
    if audited:
        message = f'would violate PodSecurity "{audit}": {_format_violations(audited)}'
        attrs.annotations["pod-security.kubernetes.io/audit-violations"] = message
    warned = audited if warn == audit else find_violations(warn, metadata, spec)
    if warned:
        attrs.warnings.append(f'would violate PodSecurity "{warn}": {_format_violations(warned)}')


def _format_violations(found: list[Finding]) -> str:
    return ", ".join(str(one) for one in found)


def _invalid_labels_error(obj: Object, label_errors: list[tuple[str, str, str]]) -> errors.ApiError:
    causes = [field.invalid(f"metadata.labels[{key}]", value, reason) for key, value, reason in label_errors]
    return errors.invalid("Namespace", obj["metadata"]["name"], causes)


def _is_stricter(new: LevelVersion, old: LevelVersion) -> bool:
    if new == old or new.level == PRIVILEGED:
        return False
    return new.minor != old.minor or LEVELS.index(new.level) > LEVELS.index(old.level)


def _existing_pod_warnings(
    attrs: AdmissionAttributes, entries: list[Entry], total: int, namespace: str, enforce: LevelVersion
) -> list[str]:
    """Return warnings about existing Pods that violate a new enforce level.

    The namespace has `total` Pods, of which only those in `entries` are checked.
    """
    names: dict[str, list[str]] = {}
    for entry in entries:
        pod = entry.content()
        if pod["spec"].get("runtimeClassName") in attrs.deps.admission.pod_security.runtime_classes:
            continue
        found = find_violations(enforce, pod["metadata"], pod["spec"])
        if found:
            names.setdefault(", ".join(one.reason for one in found), []).append(pod["metadata"]["name"])
    warnings = []
    if len(entries) < total:
        warnings.append(
            f"new PodSecurity enforce level only checked against the first {len(entries)} of {total} existing pods"
        )
    if names:
        warnings.append(
            f'existing pods in namespace "{namespace}" violate the new PodSecurity enforce level "{enforce}"'
        )
    return warnings + sorted(_format_pod_warning(sorted(pods), reason) for reason, pods in names.items())


def _format_pod_warning(pods: list[str], reason: str) -> str:
    others = len(pods) - 1
    if not others:
        return f"{pods[0]}: {reason}"
    return f"{pods[0]} (and {others} other {'pod' if others == 1 else 'pods'}): {reason}"


def _is_security_relevant_update(pod: Object, old: Object) -> bool:
    """Return whether a Pod update needs a Pod Security check, because it changes images or containers."""
    before = {one["name"]: one.get("image") for one in iter_containers(old["spec"])}
    return before != {one["name"]: one.get("image") for one in iter_containers(pod["spec"])}
