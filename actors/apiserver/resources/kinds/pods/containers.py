"""Validation for containers: names, images, ports, environment variables, mounts, resources and security contexts."""

from collections.abc import Callable
from typing import Any

from kubus.actors.apiserver.resources.kinds.pods import probes, resource_lists, volumes
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause

_PROTOCOLS = ("TCP", "UDP", "SCTP")
_PULL_POLICIES = ("Always", "IfNotPresent", "Never")
_TERMINATION_POLICIES = ("File", "FallbackToLogsOnError")
_FORBIDDEN_EPHEMERAL_FIELDS = ("ports", "livenessProbe", "readinessProbe", "startupProbe", "lifecycle", "resources")
_ENV_VAR_SOURCES = ("fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef")
_ENV_FIELD_PATHS = (
    "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "spec.serviceAccountName", "status.hostIP",
    "status.hostIPs", "status.podIP", "status.podIPs",
)  # fmt: skip
_PROC_MOUNTS = ("Default", "Unmasked")
_RESIZE_POLICIES = ("NotRequired", "RestartContainer")
_RESOURCE_FIELDS = tuple(
    f"{kind}.{name}" for kind in ("limits", "requests") for name in ("cpu", "memory", "ephemeral-storage")
)
_PROFILE_TYPES = ("Localhost", "RuntimeDefault", "Unconfined")
APPARMOR_NAME_MAX = 4095  # in bytes; the maximum length of a path

_RESTART_POLICIES = ("Always", "Never", "OnFailure")
_RESTART_ACTIONS = ("Restart", "RestartAllContainers")
_EXIT_CODE_OPERATORS = ("In", "NotIn")
_MAX_RESTART_RULES = 20
_MAX_EXIT_CODES = 255


def validate_containers(spec: dict[str, Any], path: str) -> list[Cause]:
    """Validate the regular, init and ephemeral containers of a Pod spec."""
    mounted = {volume.get("name", ""): volume for volume in spec.get("volumes") or ()}
    claims = [claim.get("name", "") for claim in spec.get("resourceClaims") or ()]
    causes: list[Cause] = []
    if not spec.get("containers"):
        causes.append(field.required(f"{path}.containers"))
    seen: set[str] = set()
    for kind in ("containers", "initContainers", "ephemeralContainers"):
        ports: set[tuple] = set()
        for i, container in enumerate(spec.get(kind) or ()):
            at = f"{path}.{kind}[{i}]"
            causes += _validate_container(container, mounted, at, spec)
            causes += resource_lists.validate_requirements(container.get("resources"), f"{at}.resources", claims)
            causes += _validate_restart_policy(container, at)
            name = container.get("name", "")
            if name in seen:
                causes.append(field.duplicate(f"{at}.name", name))
            seen.add(name)
            causes += _validate_host_port(container, ports, bool(spec.get("hostNetwork")), at)
            if kind == "initContainers":
                ports = set()  # init containers run sequentially, so their host ports cannot conflict
                causes += _validate_init_container(container, at)
            elif kind == "ephemeralContainers":
                causes += _validate_ephemeral_container(container, at)
    return causes


def _validate_container(
    container: dict[str, Any], mounted: dict[str, dict], path: str, spec: dict[str, Any]
) -> list[Cause]:
    causes = []
    name, image = container.get("name", ""), container.get("image", "")
    if not name:
        causes.append(field.required(f"{path}.name"))
    else:
        causes += field.to_causes(f"{path}.name", name, names.dns_label(name))
    if not image:
        causes.append(field.required(f"{path}.image"))
    elif image != image.strip():
        causes.append(field.invalid(f"{path}.image", image, "must not have leading or trailing whitespace"))
    policy = container.get("terminationMessagePolicy", "")
    causes += field.required_one_of(f"{path}.terminationMessagePolicy", policy, _TERMINATION_POLICIES)
    causes += field.required_one_of(f"{path}.imagePullPolicy", container.get("imagePullPolicy", ""), _PULL_POLICIES)
    causes += validate_ports(container.get("ports"), f"{path}.ports")
    causes += _validate_env(container, mounted, path)
    causes += volumes.validate_mounts(container, mounted, path)
    causes += probes.validate_probes_and_hooks(container, path, spec)
    causes += _validate_resize_policy(container.get("resizePolicy"), f"{path}.resizePolicy", spec)
    causes += _validate_security_context(container.get("securityContext"), f"{path}.securityContext")
    proc_mount = (container.get("securityContext") or {}).get("procMount")
    if proc_mount == "Unmasked" and spec.get("hostUsers") is not False:
        detail = "`hostUsers` must be false to use `Unmasked`"
        causes.append(field.invalid(f"{path}.securityContext.procMount", proc_mount, detail))
    return causes


def _validate_resize_policy(policies: list[dict] | None, path: str, spec: dict[str, Any]) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, policy in enumerate(policies or ()):
        at, name, restart = f"{path}[{i}]", policy.get("resourceName", ""), policy.get("restartPolicy", "")
        if name in seen:
            causes.append(field.duplicate(at, name))
        seen.add(name)
        if name not in ("cpu", "memory"):
            causes.append(
                field.required(at) if not name else field.not_supported(f"{at}.resourceName", name, ("cpu", "memory"))
            )
        causes += field.required_one_of(f"{at}.restartPolicy", restart, _RESIZE_POLICIES)
        if spec.get("restartPolicy") == "Never" and restart == "RestartContainer":
            causes.append(
                field.invalid(f"{at}.restartPolicy", restart, "must be 'NotRequired' when `restartPolicy` is 'Never'")
            )
    return causes


def validate_ports(ports: list[dict] | None, path: str) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, port in enumerate(ports or ()):
        at, name = f"{path}[{i}]", port.get("name", "")
        if name:
            causes += field.to_causes(f"{at}.name", name, names.port_name(name))
            if name in seen:
                causes.append(field.duplicate(f"{at}.name", name))
            seen.add(name)
        number = port.get("containerPort", 0)
        if number == 0:
            causes.append(field.required(f"{at}.containerPort"))
        else:
            causes += field.to_causes(f"{at}.containerPort", number, names.port_number(number))
        if port.get("hostPort"):
            causes += field.to_causes(f"{at}.hostPort", port["hostPort"], names.port_number(port["hostPort"]))
        causes += field.required_one_of(f"{at}.protocol", port.get("protocol", ""), _PROTOCOLS)
    return causes


def _validate_host_port(container: dict, taken: set[tuple], host_network: bool, path: str) -> list[Cause]:
    causes = []
    for i, port in enumerate(container.get("ports") or ()):
        host_port = port.get("hostPort", 0)
        if not host_port:
            continue
        at = f"{path}.ports[{i}]"
        if host_network and host_port != port.get("containerPort"):
            detail = "must match `containerPort` when `hostNetwork` is true"
            causes.append(field.invalid(f"{at}.hostPort", host_port, detail))
        key = (host_port, port.get("protocol"), port.get("hostIP", ""))
        if key in taken:
            causes.append(field.duplicate(f"{at}.hostPort", f"{key[1]}/{key[2]}/{key[0]}"))
        taken.add(key)
    return causes


def _validate_env(container: dict[str, Any], mounted: dict[str, dict], path: str) -> list[Cause]:
    causes = []
    for i, variable in enumerate(container.get("env") or ()):
        at, name = f"{path}.env[{i}]", variable.get("name", "")
        if not name:
            causes.append(field.required(f"{at}.name"))
        else:
            causes += field.to_causes(f"{at}.name", name, names.env_name(name))
        if "valueFrom" in variable:
            causes += _validate_env_source(variable, mounted, f"{at}.valueFrom")
    for i, source in enumerate(container.get("envFrom") or ()):
        at = f"{path}.envFrom[{i}]"
        if prefix := source.get("prefix"):
            causes += field.to_causes(f"{at}.prefix", prefix, names.env_name(prefix))
        given = [kind for kind in ("configMapRef", "secretRef") if kind in source]
        if len(given) != 1:
            detail = "must specify one of: `configMapRef` or `secretRef`" if not given else "may not have both"
            causes.append(field.invalid(at, "", detail))
        for kind in given:
            causes += _validate_reference_name(source[kind], "name", f"{at}.{kind}", names.dns_subdomain)
    return causes


def _validate_reference_name(
    reference: dict[str, Any], name: str, at: str, check: Callable[[str], list[str]]
) -> list[Cause]:
    """Validate a required name field of a reference."""
    value = reference.get(name, "")
    return field.to_causes(f"{at}.{name}", value, check(value)) if value else [field.required(f"{at}.{name}")]


def _validate_env_source(variable: dict[str, Any], mounted: dict[str, dict], at: str) -> list[Cause]:
    source = variable["valueFrom"]
    given = [kind for kind in _ENV_VAR_SOURCES if kind in source]
    if not given:
        return [field.invalid(at, "", "must specify one of: " + ", ".join(f"`{kind}`" for kind in _ENV_VAR_SOURCES))]
    causes = []
    if variable.get("value"):
        causes.append(field.invalid(at, "", "may not be specified when `value` is not empty"))
    if len(given) > 1:
        causes.append(field.invalid(at, "", "may not have more than one field specified at a time"))
    for kind in given:
        reference = source[kind]
        if kind == "fieldRef":
            causes += volumes.validate_field_path(
                reference.get("fieldPath", ""), f"{at}.fieldRef.fieldPath", _ENV_FIELD_PATHS
            )
        elif kind == "resourceFieldRef":
            causes += validate_resource_field(reference, f"{at}.{kind}")
        elif kind in ("configMapKeyRef", "secretKeyRef"):
            causes += _validate_reference_name(reference, "name", f"{at}.{kind}", names.dns_subdomain)
            causes += _validate_reference_name(reference, "key", f"{at}.{kind}", names.config_key)
        elif kind == "fileKeyRef":
            causes += _validate_file_key_selector(reference, mounted, f"{at}.{kind}")
    return causes


def _validate_file_key_selector(reference: dict[str, Any], mounted: dict[str, dict], at: str) -> list[Cause]:
    """Validate a FileKeySelector, which must refer to a file in an emptyDir volume of the Pod."""
    causes = [field.required(f"{at}.{needed}") for needed in ("volumeName", "path", "key") if not reference.get(needed)]
    if volume := reference.get("volumeName"):
        if volume not in mounted:
            causes.append(field.not_found(f"{at}.volumeName", volume))
        elif "emptyDir" not in mounted[volume]:
            causes.append(field.invalid(f"{at}.volumeName", volume, "must be a volume of type emptyDir"))
    if path := reference.get("path"):
        wrong = volumes.validate_relative_path(path, f"{at}.path")
        if not wrong and path.startswith(".."):
            wrong = [field.invalid(f"{at}.path", path, "must not start with '..'")]
        causes += wrong
    if key := reference.get("key"):
        causes += field.to_causes(f"{at}.key", key, names.env_name(key))
    return causes


def validate_resource_field(reference: dict[str, Any], at: str) -> list[Cause]:
    """Validate a ResourceFieldSelector."""
    resource = reference.get("resource", "")
    if not resource:
        return [field.required(f"{at}.resource")]
    if resource.startswith(("limits.hugepages-", "requests.hugepages-")):
        return []
    return field.one_of(f"{at}.resource", resource, _RESOURCE_FIELDS)


def _validate_security_context(security: dict[str, Any] | None, path: str) -> list[Cause]:
    if not security:
        return []
    causes = validate_common_security_context(security, path)
    if security.get("procMount"):
        causes += field.one_of(f"{path}.procMount", security["procMount"], _PROC_MOUNTS)
    if security.get("allowPrivilegeEscalation") is False:
        if security.get("privileged"):
            detail = "cannot set `allowPrivilegeEscalation` to false and `privileged` to true"
            causes.append(field.invalid(path, security, detail))
        if "CAP_SYS_ADMIN" in ((security.get("capabilities") or {}).get("add") or ()):
            detail = "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN"
            causes.append(field.invalid(path, security, detail))
    return causes


def validate_common_security_context(security: dict[str, Any], path: str) -> list[Cause]:
    """Validate the fields that Pod and container security contexts have in common."""
    causes = []
    for name in ("runAsUser", "runAsGroup", "fsGroup"):
        value = security.get(name)
        if value is not None and not 0 <= value <= 2**31 - 1:
            causes.append(field.invalid(f"{path}.{name}", value, "must be between 0 and 2147483647, inclusive"))
    if profile := security.get("seccompProfile"):
        causes += _validate_security_profile(
            profile, "seccomp", f"{path}.seccompProfile", volumes.validate_relative_path
        )
    if profile := security.get("appArmorProfile"):
        causes += _validate_security_profile(profile, "AppArmor", f"{path}.appArmorProfile", _validate_apparmor_name)
    return causes


def _validate_security_profile(
    profile: dict[str, Any], kind: str, path: str, check: Callable[[str, str], list[Cause]]
) -> list[Cause]:
    causes = field.required_one_of(f"{path}.type", profile.get("type", ""), _PROFILE_TYPES)
    at, local = f"{path}.localhostProfile", profile.get("localhostProfile")
    if profile.get("type") == "Localhost" and not local:
        causes.append(field.required(at, f"must be set when {kind} type is Localhost"))
    elif profile.get("type") == "Localhost":
        causes += check(str(local), at)
    elif local is not None:
        causes.append(field.invalid(at, local, f"can only be set when {kind} type is Localhost"))
    return causes


def _validate_apparmor_name(name: str, at: str) -> list[Cause]:
    """Validate an AppArmor profile name, which is a name in the kernel and not a file path."""
    if name.strip() != name:
        return [field.invalid(at, name, "must not be padded with whitespace")]
    return [field.too_long(at, APPARMOR_NAME_MAX)] if len(name.encode()) > APPARMOR_NAME_MAX else []


def _validate_init_container(container: dict[str, Any], at: str) -> list[Cause]:
    """Reject probes and lifecycle hooks on init containers, except for sidecars (restartPolicy Always)."""
    if container.get("restartPolicy") == "Always":
        return []
    causes = []
    for name in ("lifecycle", "livenessProbe", "readinessProbe", "startupProbe"):
        if container.get(name):
            detail = "may not be set for init containers without restartPolicy=Always"
            causes.append(field.forbidden(f"{at}.{name}", detail))
    return causes


def _validate_ephemeral_container(container: dict[str, Any], at: str) -> list[Cause]:
    causes = []
    for name in _FORBIDDEN_EPHEMERAL_FIELDS:
        if container.get(name):
            causes.append(field.forbidden(f"{at}.{name}", "cannot be set for an Ephemeral Container"))
    return causes


def _validate_restart_policy(container: dict[str, Any], path: str) -> list[Cause]:
    """Validate the restartPolicy and restartPolicyRules of a container."""
    found: list[Cause] = []
    policy, rules, at = container.get("restartPolicy"), container.get("restartPolicyRules") or (), "restartPolicyRules"
    if policy is not None:
        found += field.one_of(f"{path}.restartPolicy", policy, _RESTART_POLICIES)
    elif rules:
        found.append(field.required(f"{path}.restartPolicy", "must specify restartPolicy when restart rules are used"))
    if len(rules) > _MAX_RESTART_RULES:
        found.append(field.too_many(f"{path}.{at}", len(rules), _MAX_RESTART_RULES))
    for i, rule in enumerate(rules):
        found += _validate_restart_rule(rule, f"{path}.{at}[{i}]")
    return found


def _validate_restart_rule(rule: dict[str, Any], at: str) -> list[Cause]:
    found = field.required_one_of(f"{at}.action", rule.get("action", ""), _RESTART_ACTIONS)
    codes = rule.get("exitCodes")
    if codes is None:
        return [*found, field.required(f"{at}.exitCodes", "must be specified")]
    found += field.required_one_of(f"{at}.exitCodes.operator", codes.get("operator", ""), _EXIT_CODE_OPERATORS)
    values = codes.get("values") or ()
    if not values:
        found.append(field.required(f"{at}.exitCodes.values", "must specify at least one exit code"))
    if len(values) > _MAX_EXIT_CODES:
        found.append(field.too_many(f"{at}.exitCodes.values", len(values), _MAX_EXIT_CODES))
    return found
