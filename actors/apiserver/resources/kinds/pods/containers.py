"""Validation for containers: names, images, ports, environment variables, mounts, resources and security contexts."""

from functools import partial

from kubus.actors.apiserver.resources.kinds.pods import probes, resource_lists, volumes
from kubus.actors.apiserver.resources.kinds.storage.volume_sources import validate_file_path, validate_relative_path
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.objects.pods import init_and_regular_containers, is_sidecar

_PULL_POLICIES = ("Always", "IfNotPresent", "Never")
_TERMINATION_POLICIES = ("File", "FallbackToLogsOnError")
_FORBIDDEN_EPHEMERAL_FIELDS = (
    "ports",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
    "lifecycle",
    "resizePolicy",
    "restartPolicy",
    "restartPolicyRules",
)
_ENV_VAR_SOURCES = ("fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef")
_ENV_FIELD_PATHS = (
    "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "spec.serviceAccountName", "status.hostIP",
    "status.hostIPs", "status.podIP", "status.podIPs",
)  # fmt: skip
_SEVERAL_SOURCES_MESSAGE = "may not have more than one field specified at a time"
_RESIZE_POLICIES = ("NotRequired", "RestartContainer")
_PROFILE_TYPES = ("Localhost", "RuntimeDefault", "Unconfined")
APPARMOR_NAME_MAX = 4095  # in bytes; the maximum length of a path

_RESTART_POLICIES = ("Always", "Never", "OnFailure")
_RESTART_ACTIONS = ("Restart", "RestartAllContainers")
_EXIT_CODE_OPERATORS = ("In", "NotIn")
_MAX_RESTART_RULES = 20
_MAX_EXIT_CODES = 255
MAX_USER_ID = 2**31 - 1  # also for group IDs


def validate_containers(spec: Object, mounted: dict[str, Object], path: str) -> list[Cause]:
    """Validate the regular, init and ephemeral containers of a Pod spec. `mounted` has its valid volumes by name."""
    claims = [claim.get("name", "") for claim in spec.get("resourceClaims") or () if claim.get("name")]
    causes: list[Cause] = []
    if not spec.get("containers"):
        causes.append(field.required(f"{path}.containers"))
    seen: set[str] = set()
    for kind in ("containers", "initContainers", "ephemeralContainers"):
        ports: set[tuple] = set()
        for i, container in enumerate(spec.get(kind) or ()):
            at = f"{path}.{kind}[{i}]"
            causes += _validate_container(container, mounted, at, spec)
            if kind == "containers" or (kind == "initContainers" and is_sidecar(container)):
                causes += probes.validate_probes_and_hooks(container, at, spec)  # forbidden in other containers
            causes += resource_lists.validate_requirements(container.get("resources"), f"{at}.resources", claims)
            causes += _validate_restart_policy(container, at, is_init=kind == "initContainers")
            name = container.get("name", "")
            if name in seen:
                causes.append(field.duplicate(f"{at}.name", name))
            seen.add(name)
            causes += _validate_host_ports(container, ports, kind == "containers" and bool(spec.get("hostNetwork")), at)
            if kind == "initContainers":
                ports = set()  # init containers run sequentially, so their host ports cannot conflict
                causes += _validate_init_container(container, at)
            elif kind == "ephemeralContainers":
                causes += _validate_ephemeral_container(container, at, spec)
    return causes


def _validate_container(container: Object, mounted: dict[str, dict], path: str, spec: Object) -> list[Cause]:
    causes = []
    name, image = container.get("name", ""), container.get("image", "")
    if not name:
        causes.append(field.required(f"{path}.name"))
    else:
        causes += field.to_causes(f"{path}.name", name, names.dns_label(name))
    if not image:
        causes.append(field.required(f"{path}.image"))
    policy = container.get("terminationMessagePolicy", "")
    causes += field.validate_required_enum(
        f"{path}.terminationMessagePolicy", policy, _TERMINATION_POLICIES, keep_order=True
    )
    causes += field.validate_required_enum(
        f"{path}.imagePullPolicy", container.get("imagePullPolicy", ""), _PULL_POLICIES
    )
    causes += validate_ports(container.get("ports"), f"{path}.ports")
    causes += _validate_env(container, mounted, path)
    causes += volumes.validate_mounts(container, mounted, path)
    causes += _validate_resize_policy(container.get("resizePolicy"), f"{path}.resizePolicy", spec)
    causes += _validate_security_context(container.get("securityContext"), f"{path}.securityContext")
    if spec.get("hostUsers") is False and container.get("volumeDevices"):
        causes.append(field.forbidden(f"{path}.volumeDevices", "when `hostUsers` is false"))
    proc_mount = (container.get("securityContext") or {}).get("procMount")
    if proc_mount == "Unmasked" and spec.get("hostUsers") is not False:
        detail = "`hostUsers` must be false to use `Unmasked`"
        causes.append(field.invalid(f"{path}.securityContext.procMount", proc_mount, detail))
    return causes


def _validate_resize_policy(policies: list[dict] | None, path: str, spec: Object) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, policy in enumerate(policies or ()):
        at, name, restart = f"{path}[{i}]", policy.get("resourceName", ""), policy.get("restartPolicy", "")
        if name in seen:
            causes.append(field.duplicate(at, name))
        seen.add(name)
        causes += field.validate_required_enum(path, name, ("cpu", "memory"))
        causes += field.validate_required_enum(path, restart, _RESIZE_POLICIES)
        if spec.get("restartPolicy") == "Never" and restart != "NotRequired":
            causes.append(field.invalid(path, restart, "must be 'NotRequired' when `restartPolicy` is 'Never'"))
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
        causes += field.validate_required_enum(f"{at}.protocol", port.get("protocol", ""), probes.PROTOCOLS)
    return causes


def _validate_host_ports(container: dict, taken: set[tuple], host_network: bool, path: str) -> list[Cause]:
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


def _validate_env(container: Object, mounted: dict[str, dict], path: str) -> list[Cause]:
    causes = []
    for i, variable in enumerate(container.get("env") or ()):
        if not (name := variable.get("name")):
            causes.append(field.required(f"{path}.env[{i}].name"))
        elif details := names.env_name(name):
            causes += field.to_causes(f"{path}.env[{i}].name", name, details)
        if "valueFrom" in variable:
            causes += _validate_env_source(variable, mounted, f"{path}.env[{i}].valueFrom")
    for i, source in enumerate(container.get("envFrom") or ()):
        at = f"{path}.envFrom[{i}]"
        if prefix := source.get("prefix"):
            causes += field.to_causes(f"{at}.prefix", prefix, names.env_name(prefix))
        given = [kind for kind in ("configMapRef", "secretRef") if kind in source]

        for kind in given:
            causes += field.validate_required_name(
                f"{at}.{kind}.name", source[kind].get("name"), partial(names.dns_subdomain, prefix=True)
            )
        if len(given) != 1:
            detail = _SEVERAL_SOURCES_MESSAGE if given else "must specify one of: `configMapRef` or `secretRef`"
            causes.append(field.invalid(f"{path}.envFrom", "", detail))
    return causes


def _validate_env_source(variable: Object, mounted: dict[str, dict], at: str) -> list[Cause]:
    source = variable["valueFrom"]
    given = [kind for kind in _ENV_VAR_SOURCES if kind in source]
    if not given:
        *others, last = (
            f"`{kind}`" for kind in _ENV_VAR_SOURCES if kind != "fileKeyRef" or features.enabled("EnvFiles")
        )
        return [field.invalid(at, "", f"must specify one of: {', '.join(others)} or {last}")]
    causes = []
    for kind in given:
        reference = source[kind]
        if kind == "fieldRef":
            causes += volumes.validate_field_selector(reference, f"{at}.fieldRef", _ENV_FIELD_PATHS)
        elif kind == "resourceFieldRef":
            causes += volumes.validate_resource_field(reference, f"{at}.{kind}")
        elif kind in ("configMapKeyRef", "secretKeyRef"):
            causes += field.validate_name(f"{at}.{kind}.name", reference.get("name"), names.dns_subdomain)
            causes += field.validate_required_name(f"{at}.{kind}.key", reference.get("key"), names.config_key)
        elif kind == "fileKeyRef":
            causes += _validate_file_key_selector(reference, mounted, f"{at}.{kind}")
    if variable.get("value"):
        causes.append(field.invalid(at, "", "may not be specified when `value` is not empty"))
    elif len(given) > 1:
        causes.append(field.invalid(at, "", _SEVERAL_SOURCES_MESSAGE))
    return causes


def _validate_file_key_selector(reference: Object, mounted: dict[str, dict], at: str) -> list[Cause]:
    """Validate a FileKeySelector, which must refer to a file in an emptyDir volume of the Pod."""
    causes = [field.required(f"{at}.{needed}") for needed in ("volumeName", "path", "key") if not reference.get(needed)]
    if volume := reference.get("volumeName"):
        if volume not in mounted:
            causes.append(field.not_found(f"{at}.volumeName", volume))
        elif "emptyDir" not in mounted[volume]:
            causes.append(field.invalid(f"{at}.volumeName", volume, "must be a volume of type emptyDir"))
    if path := reference.get("path"):
        causes += validate_file_path(path, f"{at}.path")
    if key := reference.get("key"):
        causes += field.to_causes(f"{at}.key", key, names.env_name(key))
    return causes


def validate_group_ids(groups: list[int], path: str) -> list[Cause]:
    return [
        cause for i, group in enumerate(groups) for cause in field.validate_range(f"{path}[{i}]", group, 0, MAX_USER_ID)
    ]


def validate_seccomp_profile(profile: Object, path: str) -> list[Cause]:
    return _validate_security_profile(profile, "seccomp", path, validate_relative_path)


def validate_apparmor_profile(profile: Object, path: str) -> list[Cause]:
    return _validate_security_profile(profile, "AppArmor", path, _validate_apparmor_name)


def _validate_security_context(security: Object | None, path: str) -> list[Cause]:
    if not security:
        return []
    causes = []
    if security.get("allowPrivilegeEscalation") is False:
        if security.get("privileged"):
            detail = "cannot set `allowPrivilegeEscalation` to false and `privileged` to true"
            causes.append(field.invalid(path, go_structs.format_struct(security, "core_v1.SecurityContext"), detail))
        if "CAP_SYS_ADMIN" in ((security.get("capabilities") or {}).get("add") or ()):
            detail = "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN"
            causes.append(field.invalid(path, go_structs.format_struct(security, "core_v1.SecurityContext"), detail))
    return causes


def _validate_security_profile(profile: Object, kind: str, path: str, check: field.ValidationRule) -> list[Cause]:
    if profile.get("type"):
        causes = field.one_of(f"{path}.type", profile["type"], _PROFILE_TYPES)
    else:
        causes = [field.required(f"{path}.type", f"type is required when {kind[0].lower()}{kind[1:]}Profile is set")]
    at, local = f"{path}.localhostProfile", profile.get("localhostProfile")
    if profile.get("type") == "Localhost" and local is None:
        causes.append(field.required(at, f"must be set when {kind} type is Localhost"))
    elif profile.get("type") == "Localhost":
        causes += check(local, at)
    elif local is not None and (kind == "seccomp" or not causes):
        shown = go_structs.format_struct(profile, "core_v1.SeccompProfile") if kind == "seccomp" else local
        causes.append(field.invalid(at, shown, f"can only be set when {kind} type is Localhost"))
    return causes


def _validate_apparmor_name(name: str, at: str) -> list[Cause]:
    """Validate an AppArmor profile name, which is a name in the kernel and not a file path."""
    if not name:
        return [field.required(at, "must be set when AppArmor type is Localhost")]
    if name.strip() != name:
        return [field.invalid(at, name, "must not be padded with whitespace")]
    return [field.too_long(at, APPARMOR_NAME_MAX)] if len(name.encode()) > APPARMOR_NAME_MAX else []


def _validate_init_container(container: Object, at: str) -> list[Cause]:
    """Reject probes and lifecycle hooks on init containers, except for sidecars (restartPolicy Always)."""
    if is_sidecar(container):
        return []
    causes = []
    for name in ("lifecycle", "livenessProbe", "readinessProbe", "startupProbe"):
        if name in container:
            detail = "may not be set for init containers without restartPolicy=Always"
            causes.append(field.forbidden(f"{at}.{name}", detail))
    policies = [policy.get("restartPolicy") for policy in container.get("resizePolicy") or ()]
    if "RestartContainer" in policies and features.enabled("InitContainerResizePolicy"):
        detail = "must not be set to 'RestartContainer' for non-sidecar initContainers"
        causes.append(field.invalid(f"{at}.resizePolicy", container["resizePolicy"], detail))
    return causes


def _validate_ephemeral_container(container: Object, at: str, spec: Object) -> list[Cause]:
    forbidden = [name for name in _FORBIDDEN_EPHEMERAL_FIELDS if name in container]
    forbidden += ["resources"] if container.get("resources") else []
    for i, mount in enumerate(container.get("volumeMounts") or ()):
        forbidden += [f"volumeMounts[{i}].{name}" for name in ("subPath", "subPathExpr") if mount.get(name)]
    causes = [field.forbidden(f"{at}.{name}", "cannot be set for an Ephemeral Container") for name in forbidden]
    targets = {other.get("name") for other in init_and_regular_containers(spec)}
    if (target := container.get("targetContainerName")) and target not in targets:
        causes.append(field.not_found(f"{at}.targetContainerName", target))
    return causes


def _validate_restart_policy(container: Object, path: str, *, is_init: bool) -> list[Cause]:
    found: list[Cause] = []
    policy, rules, at = container.get("restartPolicy"), container.get("restartPolicyRules") or (), "restartPolicyRules"
    if policy is not None and not features.enabled("ContainerRestartRules"):
        if is_init:
            return field.one_of(f"{path}.restartPolicy", policy, ("Always",))
        return [field.forbidden(f"{path}.restartPolicy", "may not be set for non-init containers")]
    if policy is not None:
        found += field.one_of(f"{path}.restartPolicy", policy, _RESTART_POLICIES)
    elif rules:
        found.append(field.required(f"{path}.restartPolicy", "must specify restartPolicy when restart rules are used"))
    if len(rules) > _MAX_RESTART_RULES:
        found.append(field.too_many(f"{path}.{at}", len(rules), _MAX_RESTART_RULES))
    for i, rule in enumerate(rules):
        found += _validate_restart_rule(rule, f"{path}.{at}[{i}]")
    return found


def _validate_restart_rule(rule: Object, at: str) -> list[Cause]:
    actions = _RESTART_ACTIONS if features.enabled("RestartAllContainersOnContainerExits") else ("Restart",)
    found = field.validate_required_enum(f"{at}.action", rule.get("action", ""), actions)
    codes = rule.get("exitCodes")
    if codes is None:
        return [*found, field.required(f"{at}.exitCodes", "must be specified")]
    found += field.validate_required_enum(f"{at}.exitCodes.operator", codes.get("operator", ""), _EXIT_CODE_OPERATORS)
    values = codes.get("values") or ()
    if len(values) > _MAX_EXIT_CODES:
        found.append(field.too_many(f"{at}.exitCodes.values", len(values), _MAX_EXIT_CODES))
    return found
