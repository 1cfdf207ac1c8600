"""The strategy for Pods: defaulting, QoS class, update rules, graceful deletion and binding."""

from typing import Any

from kubus.actors.apiserver.resources.kinds.pods.placement import merge_label_keys, validate_tolerations
from kubus.actors.apiserver.resources.kinds.pods.pod_defaults import (
    DEFAULT_GRACE_PERIOD_S,
    set_container_defaults,
    set_pod_defaults,
)
from kubus.actors.apiserver.resources.kinds.pods.pod_gates import mutable_gated_fields, validate_gated_pod_update
from kubus.actors.apiserver.resources.kinds.pods.pod_spec import validate_pod_spec
from kubus.actors.apiserver.resources.kinds.pods.pod_warnings import name_warnings, pod_warnings
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.schema import quantities
from kubus.actors.apiserver.resources.validation import field
from kubus.api import errors, names
from kubus.api.errors import Cause
from kubus.api.meta import deep_copy
from kubus.api.objects.qos import qos_class

RESIZABLE_RESOURCES = frozenset({"cpu", "memory"})


def validate_resize(spec: dict[str, Any], before: dict[str, Any]) -> list[Cause]:
    """Validate an update through pods/resize, which can change CPU and memory values but cannot remove them."""
    causes: list[Cause] = []
    for kind in ("containers", "initContainers"):
        for i, (container, old) in enumerate(zip(spec.get(kind) or (), before.get(kind) or (), strict=True)):
            path = f"spec.{kind}[{i}]"
            after, was = container.get("resources") or {}, old.get("resources") or {}
            if after == was:
                continue
            if kind == "initContainers" and container.get("restartPolicy") != "Always":
                causes.append(field.forbidden(f"{path}.resources", "only sidecar init containers can be resized"))
            for which in ("requests", "limits"):
                causes += _validate_resized_resources(
                    after.get(which) or {}, was.get(which) or {}, f"{path}.resources.{which}"
                )
            causes += _validate_resize_restart(spec, container, after, was, path)
    return causes + _validate_pod_level_resize(spec.get("resources") or {}, before.get("resources") or {})


def _validate_pod_level_resize(after: dict[str, Any], was: dict[str, Any]) -> list[Cause]:
    """Validate a resize of Pod-level resources, which follows the same rules as container resources."""
    if after == was:
        return []
    if not was:
        return [field.forbidden("spec.resources", "pod-level resources cannot be added to an existing pod")]
    causes = []
    for which in ("requests", "limits"):
        causes += _validate_resized_resources(after.get(which) or {}, was.get(which) or {}, f"spec.resources.{which}")
    return causes


def _validate_resized_resources(after: dict[str, Any], was: dict[str, Any], path: str) -> list[Cause]:
    causes = []
    for name in sorted(after.keys() | was.keys()):
        if name not in after:
            causes.append(field.forbidden(path, f"resource {path.rpartition('.')[2]} cannot be removed"))
        elif name not in RESIZABLE_RESOURCES and _parse_optional_quantity(after[name]) != _parse_optional_quantity(
            was.get(name)
        ):
            causes.append(field.forbidden(f"{path}[{name}]", "only cpu and memory resources are mutable"))
    return causes


def _validate_resize_restart(
    spec: dict[str, Any], container: dict[str, Any], after: dict[str, Any], was: dict[str, Any], path: str
) -> list[Cause]:
    """Reject a resize that needs a container restart if the Pod's restartPolicy is Never."""
    if spec.get("restartPolicy") != "Never":
        return []
    policies = {item["resourceName"]: item["restartPolicy"] for item in container.get("resizePolicy") or ()}
    for name in sorted(RESIZABLE_RESOURCES):
        before, now = ([(part.get(which) or {}).get(name) for which in ("requests", "limits")] for part in (was, after))
        if policies.get(name) == "RestartContainer" and before != now:
            return [field.forbidden(f"{path}.resources", "a container of a pod that never restarts can't be resized "
                                    "with a restart")]  # fmt: skip
    return []


def _parse_optional_quantity(value: Any) -> Any:
    return None if value is None else quantities.amount(value)


_TERMINAL_PHASES = ("Succeeded", "Failed")
_FORBIDDEN_UPDATE_MESSAGE = (
    "pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,"
    "`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),"
    "`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)"
)


class PodStrategy(StatusSubresourceStrategy):
    metadata_with_status = ("annotations", "labels", "managedFields")

    def default(self, obj: dict[str, Any]) -> None:
        set_pod_defaults(obj)

    def set_derived_fields(self, obj: dict[str, Any]) -> None:
        merge_label_keys(obj["spec"], obj["metadata"].get("labels") or {})

    def initial_status(self, obj: dict[str, Any]) -> dict[str, Any]:
        return {"phase": "Pending", "qosClass": qos_class(obj["spec"])}

    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        return validate_pod_spec(obj["spec"])

    def validate_create(self, obj: dict[str, Any]) -> list[Cause]:
        spec, causes = obj["spec"], []
        if spec.get("ephemeralContainers"):
            causes.append(field.forbidden("spec.ephemeralContainers", "cannot be set on create"))
        if spec.get("nodeName") and spec.get("schedulingGates"):
            detail = "cannot be set until all schedulingGates have been cleared"
            causes.append(field.forbidden("spec.nodeName", detail))
        mirror = "kubernetes.io/config.mirror"
        if mirror in (obj["metadata"].get("annotations") or {}) and not spec.get("nodeName"):
            detail = "must set spec.nodeName if mirror pod annotation is set"
            causes.append(field.invalid(f"metadata.annotations[{mirror}]", "", detail))
        return causes

    def validate_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        spec, before = obj["spec"], old["spec"]
        if spec == before:
            return []
        causes = _validate_deadline_update(spec, before)
        causes += _validate_tolerations_update(spec.get("tolerations") or [], before.get("tolerations") or [])
        causes += _validate_container_count(spec, before) + validate_gated_pod_update(spec, before)
        if not causes and _revert_mutable_fields(spec, before) != before:
            causes.append(
                field.forbidden(
                    "spec",
                    _FORBIDDEN_UPDATE_MESSAGE + _describe_changed_fields(_revert_mutable_fields(spec, before), before),
                )
            )
        return causes

    def warnings(self, obj: dict[str, Any]) -> list[str]:
        metadata = obj["metadata"]
        return name_warnings(metadata.get("name", ""), "the Pod's hostname") + pod_warnings(obj["spec"], metadata)

    def update_warnings(self, obj: dict[str, Any], old: dict[str, Any]) -> list[str]:
        """Return no warnings, because Pod updates rarely come from users."""
        return []

    def default_grace_period_s(self, obj: dict[str, Any]) -> int:
        """Return the Pod's termination grace period, or 0 if the Pod is unscheduled or has finished."""
        spec, status = obj.get("spec") or {}, obj.get("status") or {}
        if not spec.get("nodeName") or status.get("phase") in _TERMINAL_PHASES:
            return 0
        period = spec.get("terminationGracePeriodSeconds", DEFAULT_GRACE_PERIOD_S)
        return period if period >= 0 else 1

    def is_deleted_immediately(self, obj: dict[str, Any]) -> bool:
        return self.default_grace_period_s(obj) == 0

    def validate_status_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        status, before = obj["status"], old.get("status") or {}
        nominated, causes = status.get("nominatedNodeName", ""), []
        if nominated and nominated != before.get("nominatedNodeName"):
            causes += field.to_causes("status.nominatedNodeName", nominated, names.dns_subdomain(nominated))
        for name in ("podIPs", "hostIPs"):
            addresses = [one.get("ip", "") for one in status.get(name) or ()]
            if addresses != [one.get("ip", "") for one in before.get(name) or ()]:
                causes += _validate_ip_list(addresses, f"status.{name}")
        return causes

    def prepare_for_subresource_update(self, subresource: str, obj: dict[str, Any], old: dict[str, Any]) -> None:
        """Keep only the spec changes that the ephemeralcontainers or resize subresource may make."""
        given, spec = obj.get("spec") or {}, deep_copy(old["spec"])
        if subresource == "ephemeralcontainers":
            spec.pop("ephemeralContainers", None)
            if containers := given.get("ephemeralContainers"):
                spec["ephemeralContainers"] = containers
                for container in containers:
                    set_container_defaults(container)
        else:
            assert subresource == "resize", subresource
            for kind in ("containers", "initContainers"):
                for container, wanted in zip(spec.get(kind) or (), given.get(kind) or (), strict=False):
                    container["resources"] = wanted.get("resources") or {}
            if spec.get("resources") or given.get("resources"):
                spec["resources"] = given.get("resources") or {}
        obj["spec"], obj["status"] = spec, old.get("status") or {}
        if spec != old["spec"]:
            obj["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1

    def validate_subresource_update(self, subresource: str, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        causes = validate_pod_spec(obj["spec"])
        if subresource == "ephemeralcontainers":
            before, after = (spec.get("ephemeralContainers") or [] for spec in (old["spec"], obj["spec"]))
            if after[: len(before)] != before:
                detail = "existing ephemeral containers may not be changed or removed\n"
                causes.append(field.forbidden("spec.ephemeralContainers", detail))
        elif resized := validate_resize(obj["spec"], old["spec"]):
            causes += resized
        elif qos_class(obj["spec"]) != qos_class(old["spec"]):
            detail = "Pod QOS Class may not change as a result of resizing"
            causes.append(field.invalid("spec", qos_class(obj["spec"]), detail))
        return causes


def _validate_ip_list(addresses: list[str], path: str) -> list[Cause]:
    """Validate podIPs or hostIPs, which may have at most one address per IP family."""
    causes: list[Cause] = []
    for i, address in enumerate(addresses):
        causes += field.to_causes(f"{path}[{i}]", address, names.ip_address(address))
    if not causes and len({":" in address for address in addresses}) < len(addresses):
        causes.append(field.invalid(path, addresses, "may specify no more than one IP for each IP family"))
    return causes


def _validate_deadline_update(spec: dict, before: dict) -> list[Cause]:
    after, was, path = (
        spec.get("activeDeadlineSeconds"),
        before.get("activeDeadlineSeconds"),
        "spec.activeDeadlineSeconds",
    )
    if was is not None and after is None:
        return [field.invalid(path, after, "must not update from a positive integer to nil value")]
    if was is not None and after > was:
        return [field.invalid(path, after, f"must be less than or equal to previous value {was}")]
    return []


def _validate_tolerations_update(after: list[dict], before: list[dict]) -> list[Cause]:
    """Validate that all existing tolerations remain, with changes only to tolerationSeconds."""

    def comparison_key(toleration: dict) -> frozenset:
        return frozenset((key, value) for key, value in toleration.items() if key != "tolerationSeconds")

    kept = {comparison_key(toleration) for toleration in after}
    if any(comparison_key(toleration) not in kept for toleration in before):
        return [
            field.forbidden("spec.tolerations", "existing toleration can not be modified except its tolerationSeconds")
        ]
    return validate_tolerations(after, "spec.tolerations")


def _validate_container_count(spec: dict, before: dict) -> list[Cause]:
    causes = []
    for kind in ("containers", "initContainers"):
        if len(spec.get(kind) or ()) != len(before.get(kind) or ()):
            causes.append(field.forbidden(f"spec.{kind}", "pod updates may not add or remove containers"))
    return causes


def _revert_mutable_fields(spec: dict, before: dict) -> dict:
    """Return the new spec with all mutable fields reverted. For a valid update, the result equals the old spec."""
    frozen = dict(spec)
    for name in ("activeDeadlineSeconds", "tolerations"):
        _restore_field(frozen, before, name)
    if before.get("terminationGracePeriodSeconds", 0) < 0 and spec.get("terminationGracePeriodSeconds") == 1:
        _restore_field(frozen, before, "terminationGracePeriodSeconds")
    for kind in ("containers", "initContainers"):
        if kind in spec and kind in before:
            frozen[kind] = [
                {**container, "image": was.get("image", "")}
                for container, was in zip(spec[kind], before[kind], strict=True)
            ]
    if before.get("schedulingGates"):
        for name in mutable_gated_fields(spec, before):
            _restore_field(frozen, before, name)
    return frozen


def _restore_field(frozen: dict, before: dict, name: str) -> None:
    if name in before:
        frozen[name] = before[name]
    else:
        frozen.pop(name, None)


def _describe_changed_fields(after: dict, before: dict) -> str:
    """Return an error message suffix that lists the changed spec fields."""
    changed = [name for name in sorted({*after, *before}) if after.get(name) != before.get(name)]
    return "; changed: " + ", ".join(f"spec.{name}" for name in changed)


def bind_pod(pod: dict[str, Any], binding: dict[str, Any], now: str) -> dict[str, Any]:
    """Return the Pod bound to the Binding's target Node. Raises ApiError if the Pod cannot be bound.

    The Binding's labels and annotations are copied to the Pod, and PodScheduled is set to True at `now`.
    """
    name, target = pod["metadata"]["name"], binding.get("target") or {}
    causes = []
    if target.get("kind") not in (None, "", "Node"):
        causes.append(field.not_supported("target.kind", target["kind"], ("Node", "<empty>")))
    if not target.get("name"):
        causes.append(field.required("target.name"))
    if causes:
        raise errors.invalid("Binding", name, causes)
    why = ""
    if pod["metadata"].get("deletionTimestamp"):
        why = f"pod {name} is being deleted, cannot be assigned to a host"
    elif pod["spec"].get("nodeName"):
        why = f'pod {name} is already assigned to node "{pod["spec"]["nodeName"]}"'
    elif pod["spec"].get("schedulingGates"):
        why = f"pod {name} has non-empty .spec.schedulingGates"
    wanted_uid = (binding.get("metadata") or {}).get("uid")
    if wanted_uid and wanted_uid != pod["metadata"].get("uid"):
        why = (
            f"Precondition failed: UID in precondition: {wanted_uid}, UID in object meta: {pod['metadata'].get('uid')}"
        )
    if why:
        raise errors.conflict("pods/binding", name, why)
    return _apply_binding(pod, binding, now)


def _apply_binding(pod: dict[str, Any], binding: dict[str, Any], now: str) -> dict[str, Any]:
    metadata = dict(pod["metadata"])
    for kind in ("annotations", "labels"):
        if added := (binding.get("metadata") or {}).get(kind):
            metadata[kind] = {**(metadata.get(kind) or {}), **added}
    status = dict(pod.get("status") or {})
    conditions = [c for c in status.get("conditions") or () if c.get("type") != "PodScheduled"]
    scheduled = {"type": "PodScheduled", "status": "True", "lastTransitionTime": now}
    generation = metadata.get("generation")
    if generation is not None:
        scheduled["observedGeneration"] = generation
    status["conditions"] = [*conditions, scheduled]
    return {
        **pod, "metadata": metadata, "spec": {**pod["spec"], "nodeName": binding["target"]["name"]}, "status": status
    }  # fmt: skip
