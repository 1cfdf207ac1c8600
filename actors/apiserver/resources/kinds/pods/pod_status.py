"""Defaulting and validation for the status of a Pod."""

from kubus.actors.apiserver.resources.validation import field
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object, set_condition
from kubus.api.objects.pods import all_containers
from kubus.api.objects.qos import qos_class

_HEALTH_STATES = ("Healthy", "Unhealthy", "Unknown")
_CLAIM_STATUS_FIELDS = ("resourceClaimStatuses", "extendedResourceClaimStatus")
_CLAIM_PREFIX = "claim:"  # in the name of a resource that a ResourceClaim provides
_CONTAINERS_BY_STATUS_LIST = {
    "containerStatuses": "containers",
    "initContainerStatuses": "initContainers",
    "ephemeralContainerStatuses": "ephemeralContainers",
}


def initial_pod_status(pod: Object) -> Object:
    status: Object = {"phase": "Pending", "qosClass": qos_class(pod["spec"])}
    if pod["spec"].get("schedulingGates"):
        message, now = "Scheduling is blocked due to non-empty scheduling gates", pod["metadata"]["creationTimestamp"]
        status["conditions"] = set_condition([], "PodScheduled", "False", "SchedulingGated", message, now)
    return status


def sync_pod_ips(status: Object) -> None:
    """Keep podIP equal to podIPs[0]. If they differ, podIP is used, because older clients set only that field."""
    first = next((one.get("ip", "") for one in status.get("podIPs") or ()), "")
    if status.get("podIP"):
        if status["podIP"] != first:
            status["podIPs"] = [{"ip": status["podIP"]}]
    elif first:
        status["podIP"] = first


def restore_omitted_status_fields(status: Object, before: Object) -> None:
    """Restore the fields of a Pod status that an older client omits because it does not know them."""
    claim_fields = _CLAIM_STATUS_FIELDS if features.enabled("PodStatusKeepsClaims") else ()
    for name in ("qosClass", "observedGeneration", *claim_fields):
        if name in before:
            status.setdefault(name, before[name])
    observed = {one.get("type"): one.get("observedGeneration") for one in before.get("conditions") or ()}
    for condition in status.get("conditions") or ():
        if generation := observed.get(condition.get("type")):
            condition.setdefault("observedGeneration", generation)


def validate_pod_status(pod: Object, old: Object) -> list[Cause]:
    spec, status, before = pod["spec"], pod["status"], old.get("status") or {}
    causes = field.non_negative("status.observedGeneration", status.get("observedGeneration"))
    for i, condition in enumerate(status.get("conditions") or ()):
        at, kind = f"status.conditions[{i}]", condition.get("type", "")
        causes += field.to_causes(f"{at}.Type", kind, names.qualified_name(kind))
        causes += field.non_negative(f"{at}.observedGeneration", condition.get("observedGeneration"))
    if nominated := status.get("nominatedNodeName"):
        causes += field.to_causes("status.nominatedNodeName", nominated, names.dns_subdomain(nominated))
        is_new = nominated != before.get("nominatedNodeName")
        if is_new and spec.get("nodeName") and features.enabled("ClearingNominatedNodeNameAfterBinding"):
            detail = "may not be set on pods that are already bound to a node"
            causes.append(field.forbidden("status.nominatedNodeName", detail))
    if "qosClass" in before and status.get("qosClass") != before["qosClass"]:
        causes.append(field.immutable("status.qosClass", status.get("qosClass")))
    causes += _validate_pod_and_host_ips(status, before) + _validate_claim_statuses(spec, status)
    for name, kind in _CONTAINERS_BY_STATUS_LIST.items():
        if statuses := status.get(name):
            containers = {one.get("name"): one for one in spec.get(kind) or ()}
            causes += _validate_state_transitions(spec, kind, statuses, before.get(name) or [], f"status.{name}")
            for i, one in enumerate(statuses):
                causes += _validate_container_status(spec, containers.get(one.get("name")), one, f"status.{name}[{i}]")
    return causes


def _validate_pod_and_host_ips(status: Object, before: Object) -> list[Cause]:
    """Validate podIPs and hostIPs, which may have at most one address per IP family."""
    causes: list[Cause] = []
    for name in ("podIPs", "hostIPs"):
        if status.get(name) == before.get(name):
            continue
        addresses, wrong = [one.get("ip", "") for one in status.get(name) or ()], list[Cause]()
        for i, address in enumerate(addresses):
            wrong += field.to_causes(f"status.{name}[{i}]", address, names.ip_address(address))
        if not wrong and len({":" in address for address in addresses}) < len(addresses):
            wrong = [field.invalid(f"status.{name}", addresses, "may specify no more than one IP for each IP family")]
        causes += wrong
    if status.get("hostIPs") and (first := status["hostIPs"][0].get("ip", "")) != status.get("hostIP", ""):
        causes.insert(0, field.invalid("status.hostIPs[0].ip", first, "must be equal to `hostIP`"))
    return causes


def _validate_state_transitions(
    spec: Object, kind: str, statuses: list[Object], before: list[Object], path: str
) -> list[Cause]:
    """Reject a status in which a container that cannot be restarted has left the terminated state."""
    default_policy = "Never" if kind == "ephemeralContainers" else spec.get("restartPolicy")
    causes = []
    for i, was in enumerate(before):
        terminated, name = (was.get("state") or {}).get("terminated"), was.get("name")
        if terminated is None or all(
            one.get("name") != name or "terminated" in (one.get("state") or {}) for one in statuses
        ):
            continue
        container: Object = next((one for one in spec.get(kind) or () if one.get("name") == name), {})
        policy = container.get("restartPolicy") or default_policy
        may_restart = policy == "Always" or (policy == "OnFailure" and terminated.get("exitCode"))
        if not may_restart and not _has_restart_rule(spec, container, terminated.get("exitCode", 0)):
            causes.append(field.forbidden(f"{path}[{i}].state", "may not be transitioned to non-terminated state"))
    return causes


def _has_restart_rule(spec: Object, container: Object, exit_code: int) -> bool:
    """Return whether a container's restartPolicyRules, or any RestartAllContainers rule, may restart it."""
    for rule in container.get("restartPolicyRules") or ():
        codes = rule.get("exitCodes") or {}
        if (exit_code in (codes.get("values") or ())) == (codes.get("operator") == "In"):
            return True
    actions = (rule.get("action") for one in all_containers(spec) for rule in one.get("restartPolicyRules") or ())
    return "RestartAllContainers" in actions


def _validate_container_status(spec: Object, container: Object | None, status: Object, at: str) -> list[Cause]:
    causes = []
    if "linux" in (status.get("user") or ()) and (spec.get("os") or {}).get("name") == "windows":
        causes.append(field.forbidden(f"{at}.user.linux", "cannot be set for a windows pod"))
    allocated, at = status.get("allocatedResourcesStatus"), f"{at}.allocatedResourcesStatus"
    if not allocated:
        return causes
    if at.startswith("status.ephemeral"):
        return [*causes, field.forbidden(at, "must not be specified in container status")]
    for i, resource in enumerate(allocated):
        if container is not None and resource.get("name", "") not in _requested_resource_names(container):
            detail = "must match one of the container's resource requests or claims"
            causes.append(field.invalid(f"{at}[{i}].name", resource.get("name", ""), detail))
        devices = resource.get("resources") or ()
        for j, device in enumerate(devices):
            causes += field.one_of(f"{at}[{i}].resources[{j}].health", device.get("health", ""), _HEALTH_STATES)
        for j in field.duplicate_indexes(device.get("resourceID") for device in devices):
            causes.append(field.duplicate(f"{at}[{i}].resources[{j}].resourceID", devices[j].get("resourceID")))
    return causes


def _requested_resource_names(container: Object) -> set[str]:
    resources = container.get("resources") or {}
    claims = (f"{one.get('name', '')}/{one.get('request', '')}".rstrip("/") for one in resources.get("claims") or ())
    return {*(resources.get("requests") or ()), *(_CLAIM_PREFIX + claim for claim in claims)}


def _validate_claim_statuses(spec: Object, status: Object) -> list[Cause]:
    causes: list[Cause] = []
    declared, seen = {claim.get("name") for claim in spec.get("resourceClaims") or ()}, set[str]()
    for i, claim in enumerate(status.get("resourceClaimStatuses") or ()):
        at, name = f"status.resourceClaimStatuses[{i}].name", claim.get("name", "")
        if name not in declared:
            causes.append(field.invalid(at, name, "must match the name of an entry in `spec.resourceClaims`"))
        if name in seen:
            causes.append(field.duplicate(at, name))
        seen.add(name)
        if (generated := claim.get("resourceClaimName")) is not None:
            if features.enabled("ClaimStatusErrorPath"):
                at = f"status.resourceClaimStatuses[{i}].resourceClaimName"
            causes += field.to_causes(at, generated, names.dns_subdomain(generated))
    extended, at = status.get("extendedResourceClaimStatus"), "status.extendedResourceClaimStatus"
    if extended is None:
        return causes
    if not extended.get("requestMappings"):
        causes.append(field.required(f"{at}.requestMappings", "at least one request mapping is required"))
    containers = {container.get("name") for container in all_containers(spec)}
    for i, mapping in enumerate(extended.get("requestMappings") or ()):
        if (name := mapping.get("containerName", "")) not in containers:
            causes.append(
                field.invalid(f"{at}.requestMappings[{i}].containerName", name, "must name a container of the Pod")
            )
        causes += field.validate_required_name(
            f"{at}.requestMappings[{i}].requestName", mapping.get("requestName"), names.dns_label
        )
    return causes + field.validate_required_name(
        f"{at}.resourceClaimName", extended.get("resourceClaimName"), names.dns_subdomain
    )
