"""The strategy for Pods: update rules, resizing, ephemeral containers and graceful deletion."""

from kubus.actors.apiserver.resources.kinds.pods.placement import merge_label_keys
from kubus.actors.apiserver.resources.kinds.pods.pod_defaults import DEFAULT_GRACE_PERIOD_S, set_pod_defaults
from kubus.actors.apiserver.resources.kinds.pods.pod_gates import revert_node_affinity, validate_gated_pod_update
from kubus.actors.apiserver.resources.kinds.pods.pod_level_resources import complete_pod_level_resources
from kubus.actors.apiserver.resources.kinds.pods.pod_spec import (
    APPARMOR_PREFIX,
    apparmor_profile_from_annotation,
    validate_pod_annotations,
    validate_pod_spec,
)
from kubus.actors.apiserver.resources.kinds.pods.pod_status import (
    initial_pod_status,
    restore_omitted_status_fields,
    sync_pod_ips,
    validate_pod_status,
)
from kubus.actors.apiserver.resources.kinds.pods.pod_warnings import name_warnings, pod_warnings
from kubus.actors.apiserver.resources.kinds.pods.resource_lists import semantically_equal
from kubus.actors.apiserver.resources.kinds.pods.volumes import validate_image_and_ephemeral_volumes
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy, copy_field_from_old
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import features
from kubus.api.errors import Cause
from kubus.api.meta import Object, deep_copy
from kubus.api.objects.pods import MIRROR_ANNOTATION, TERMINAL_PHASES, all_containers, is_mirror, is_sidecar
from kubus.api.objects.qos import qos_class

RESIZABLE_RESOURCES = frozenset({"cpu", "memory"})
_FORBIDDEN_UPDATE_MESSAGE = (
    "pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,"
    "`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),"
    "`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)"
)
_ONLY_RESIZABLE_MESSAGE = "only cpu and memory resources are mutable"
_POD_LEVEL_RESIZE = "InPlacePodLevelResourcesVerticalScaling"
_RESIZABLE_LISTS = ("containers", "initContainers")
_ANNOTATIONS_PATH = "metadata.annotations"


class PodStrategy(StatusSubresourceStrategy):
    defaults_status_separately = True

    @property
    def tracks_generation(self) -> bool:  # type: ignore[override]
        return features.enabled("PodGeneration")

    def default(self, obj: Object) -> None:
        set_pod_defaults(obj)
        self.default_status(obj)

    def default_status(self, obj: Object) -> None:
        if status := obj.get("status"):
            sync_pod_ips(status)

    def set_derived_fields(self, obj: Object) -> None:
        spec, metadata = obj["spec"], obj["metadata"]
        merge_label_keys(spec, metadata.get("labels") or {})
        if "annotations" in metadata:
            _copy_apparmor_annotations(metadata["annotations"], spec)
        if not features.enabled("AppArmorWithoutAnnotations"):
            _add_apparmor_annotations(metadata, spec)
        if "resources" in spec and features.enabled("PodLevelResourcesFixDefaulting"):
            complete_pod_level_resources(spec)
        obj["status"] = initial_pod_status(obj)  # admission may have added resources or scheduling gates

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        if "resources" in old["spec"] and features.enabled("PodLevelResourcesFixDefaulting"):
            obj["spec"].setdefault("resources", old["spec"]["resources"])  # an older client drops the field
        super().prepare_for_update(obj, old)

    def initial_status(self, obj: Object) -> Object:
        return {"phase": "Pending"}

    def validate(self, obj: Object) -> list[Cause]:
        spec, metadata = obj["spec"], obj["metadata"]
        causes = validate_pod_spec(spec) + validate_pod_annotations(
            metadata.get("annotations"), spec, _ANNOTATIONS_PATH
        )
        if "volumes" in spec:
            causes += validate_image_and_ephemeral_volumes(metadata.get("name", ""), spec["volumes"])
        for kind in ("containers", "initContainers", "ephemeralContainers"):  # a template may hold a placeholder
            for i, container in enumerate(spec.get(kind) or ()):
                if (image := container.get("image", "")) != image.strip():
                    detail = "must not have leading or trailing whitespace"
                    causes.append(field.invalid(f"spec.{kind}[{i}].image", image, detail))
        return causes

    def validate_create(self, obj: Object) -> list[Cause]:
        spec, causes = obj["spec"], []
        if spec.get("ephemeralContainers"):
            causes.append(field.forbidden("spec.ephemeralContainers", "cannot be set on create"))
        if spec.get("nodeName") and spec.get("schedulingGates"):
            detail = "cannot be set until all schedulingGates have been cleared"
            causes.append(field.forbidden("spec.nodeName", detail))
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return _validate_annotations_update(obj, old) + _validate_spec_update(obj["spec"], old["spec"])

    def prepare_for_status_update(self, obj: Object, old: Object) -> None:
        super().prepare_for_status_update(obj, old)
        restore_omitted_status_fields(obj["status"], old.get("status") or {})

    def warnings(self, obj: Object) -> list[str]:
        metadata = obj["metadata"]
        return name_warnings(metadata.get("name", ""), "the Pod's hostname") + pod_warnings(obj["spec"], metadata)

    def update_warnings(self, obj: Object, old: Object) -> list[str]:
        """Return no warnings, because Pod updates rarely come from users who could read them."""
        return []

    def grace_period_s(self, obj: Object, requested_s: int | None) -> int:
        """Return the requested grace period or else the Pod's own, or 0 if the Pod is unscheduled or has finished."""
        spec, status = obj.get("spec") or {}, obj.get("status") or {}
        if not spec.get("nodeName") or status.get("phase") in TERMINAL_PHASES:
            return 0
        own_s = spec.get("terminationGracePeriodSeconds", DEFAULT_GRACE_PERIOD_S)
        period = own_s if requested_s is None else requested_s
        return period if period >= 0 else 1

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        return _validate_annotations_update(obj, old) + validate_pod_status(obj, old)

    def prepare_for_subresource_update(self, subresource: str, obj: Object, old: Object) -> None:
        """Discard the changes to a Pod that its ephemeralcontainers or resize subresource may not make."""
        given, spec = obj["spec"], deep_copy(old["spec"])
        if subresource == "ephemeralcontainers":
            copy_field_from_old(spec, given, "ephemeralContainers")
        else:
            assert subresource == "resize", subresource
            for kind in _RESIZABLE_LISTS:
                if _container_names(spec, kind) != _container_names(given, kind):
                    copy_field_from_old(spec, given, kind)  # validation rejects this
                    continue
                for container, wanted in zip(spec.get(kind) or (), given.get(kind) or (), strict=True):
                    copy_field_from_old(container, wanted, "resources")
                    copy_field_from_old(container, wanted, "resizePolicy")
            if features.enabled(_POD_LEVEL_RESIZE) and (spec.get("resources") or given.get("resources")):
                spec["resources"] = given.get("resources") or {}
                is_changed = spec["resources"] != old["spec"].get("resources")
                if is_changed and features.enabled("PodLevelResourcesFixDefaulting"):
                    complete_pod_level_resources(spec)
        if not features.enabled("PodSubresourcesManageFields"):
            copy_field_from_old(obj["metadata"], old["metadata"], "managedFields")
        obj["spec"], obj["status"] = spec, old.get("status") or {}
        if not features.enabled("PodResizeConditions") and spec.get("containers") != old["spec"]["containers"]:
            obj["status"] = obj["status"] | {"resize": "Proposed"}
        if spec != old["spec"] and self.tracks_generation:
            obj["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1

    def validate_subresource_update(self, subresource: str, obj: Object, old: Object) -> list[Cause]:
        is_static = is_mirror(old)
        if subresource == "resize":
            if is_static:
                return [field.forbidden("[]", "static pods cannot be resized")]
            return validate_resize(obj["spec"], old["spec"])
        if is_static:
            return [field.forbidden("[]", "static pods do not support ephemeral containers")]
        current = {one.get("name"): one for one in obj["spec"].get("ephemeralContainers") or ()}
        if all(current.get(one.get("name")) == one for one in old["spec"].get("ephemeralContainers") or ()):
            return []
        return [
            field.forbidden("spec.ephemeralContainers", "existing ephemeral containers may not be changed or removed\n")
        ]


def _validate_deadline_update(spec: dict, before: dict) -> list[Cause]:
    after, was = spec.get("activeDeadlineSeconds"), before.get("activeDeadlineSeconds")
    path = "spec.activeDeadlineSeconds"
    if was is not None and after is None:
        return [field.invalid(path, after, "must not update from a positive integer to nil value")]
    if was is not None and after > was:
        return [field.invalid(path, after, "must be less than or equal to previous value")]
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
    return []


def _validate_container_count(spec: dict, before: dict) -> list[Cause]:
    causes = []
    for kind in ("containers", "initContainers"):
        if len(spec.get(kind) or ()) != len(before.get(kind) or ()):
            causes.append(field.forbidden(f"spec.{kind}", "pod updates may not add or remove containers"))
    return causes


def _revert_mutable_fields(spec: dict, before: dict) -> dict:
    """Return the new Pod spec with its mutable fields set to their old values, for comparison with the old spec."""
    frozen = dict(spec)
    for name in ("activeDeadlineSeconds", "schedulingGates", "tolerations"):
        copy_field_from_old(frozen, before, name)
    for kind in ("containers", "initContainers"):
        if kind in spec and kind in before:
            frozen[kind] = [
                {**container, "image": was.get("image", "")}
                for container, was in zip(spec[kind], before[kind], strict=True)
            ]
    if before.get("schedulingGates"):
        copy_field_from_old(frozen, before, "nodeSelector")
        copy_field_from_old(frozen, revert_node_affinity(spec, before), "affinity")
    return frozen


def _copy_apparmor_annotations(annotations: dict[str, str], spec: Object) -> None:
    """Copy each deprecated AppArmor annotation to its container, unless the container already has that profile."""
    of_pod = (spec.get("securityContext") or {}).get("appArmorProfile")
    for container in all_containers(spec) if (spec.get("os") or {}).get("name") != "windows" else ():
        profile = apparmor_profile_from_annotation(annotations.get(APPARMOR_PREFIX + container.get("name", ""), ""))
        if profile is not None and profile != of_pod:
            container.setdefault("securityContext", {}).setdefault("appArmorProfile", profile)


def _add_apparmor_annotations(metadata: Object, spec: Object) -> None:
    """Repeat each container's AppArmor profile in the deprecated annotation, for older kubelets."""
    of_pod = (spec.get("securityContext") or {}).get("appArmorProfile") or {}
    for container in all_containers(spec) if (spec.get("os") or {}).get("name") != "windows" else ():
        profile = (container.get("securityContext") or {}).get("appArmorProfile", of_pod)
        for value in ("unconfined", "runtime/default", f"localhost/{profile.get('localhostProfile')}"):
            if apparmor_profile_from_annotation(value) == profile:
                metadata.setdefault("annotations", {}).setdefault(APPARMOR_PREFIX + container.get("name", ""), value)


def _validate_annotations_update(obj: Object, old: Object) -> list[Cause]:
    after, before = obj["metadata"].get("annotations") or {}, old["metadata"].get("annotations") or {}
    return [
        field.forbidden(f"{_ANNOTATIONS_PATH}[{key}]", "may not be added, changed or removed")
        for key in sorted({key for key, _ in after.items() ^ before.items()})
        if key == MIRROR_ANNOTATION or key.startswith(APPARMOR_PREFIX)
    ]


def _validate_spec_update(spec: Object, before: Object) -> list[Cause]:
    if spec == before:
        return []
    if causes := _validate_container_count(spec, before):
        return causes[:1]
    causes = _validate_deadline_update(spec, before)
    causes += _validate_tolerations_update(spec.get("tolerations") or [], before.get("tolerations") or [])
    causes += validate_gated_pod_update(spec, before)
    if semantically_equal(frozen := _revert_mutable_fields(spec, before), before):
        return causes
    diff = go_structs.format_diff(before, frozen, "core_v1.PodSpec")
    return [*causes, field.forbidden("spec", f"{_FORBIDDEN_UPDATE_MESSAGE}\n{diff}")]


def _container_names(spec: Object, kind: str) -> list[str]:
    return [container.get("name", "") for container in spec.get(kind) or ()]


def validate_resize(spec: Object, before: Object) -> list[Cause]:
    """Validate an update through pods/resize, which can change CPU and memory values but cannot remove them."""
    if (before.get("os") or {}).get("name") == "windows":
        return [field.forbidden("[]", "windows pods cannot be resized")]
    if before.get("resources") and not features.enabled(_POD_LEVEL_RESIZE):
        return [field.forbidden("[]", "pods with pod-level resources cannot be resized")]
    causes: list[Cause] = []
    if qos_class(spec) != qos_class(before):
        causes.append(field.invalid("spec", qos_class(before), "Pod QOS Class may not change as a result of resizing"))
    causes += _validate_pod_level_resize(spec.get("resources") or {}, before.get("resources") or {})
    if reordered := [cause for kind in _RESIZABLE_LISTS for cause in _validate_container_order(spec, before, kind)]:
        return causes + reordered
    pairs = [
        (kind, f"spec.{kind}[{i}]", container, old)
        for kind in _RESIZABLE_LISTS
        for i, (container, old) in enumerate(zip(spec.get(kind) or (), before.get(kind) or (), strict=True))
    ]
    for _, path, container, old in pairs:
        causes += _validate_nothing_removed(container.get("resources") or {}, old.get("resources") or {}, path)
    for kind, path, container, old in pairs:
        causes += _validate_container_resize(container, old, kind, path)
    return causes


def _validate_container_order(spec: Object, before: Object, kind: str) -> list[Cause]:
    names, old_names = _container_names(spec, kind), _container_names(before, kind)
    if len(names) != len(old_names):
        return [field.forbidden(f"spec.{kind}", f"{kind} may not be added or removed on resize")]
    return [
        field.forbidden(f"spec.{kind}[{i}].name", f"{kind} may not be renamed or reordered on resize")
        for i, name in enumerate(names)
        if name != old_names[i]
    ]


def _validate_pod_level_resize(resources: Object, before: Object) -> list[Cause]:
    if before and not resources:
        return [field.forbidden("spec.resources", "pod-level resources cannot be removed")]
    causes = _validate_nothing_removed(resources, before, "spec", "pod-level ")
    if _changes_fixed_resources(resources, before):
        causes.append(field.forbidden("spec", f"{_ONLY_RESIZABLE_MESSAGE} at pod-level"))
    return causes


def _validate_container_resize(container: Object, old: Object, kind: str, path: str) -> list[Cause]:
    resources, before = container.get("resources") or {}, old.get("resources") or {}
    changes_more = container.get("resizePolicy") != old.get("resizePolicy") or _changes_fixed_resources(
        resources, before
    )
    if kind == "containers":
        return [field.forbidden("spec", _ONLY_RESIZABLE_MESSAGE)] if changes_more else []
    causes = []
    if not is_sidecar(container) and (changes_more or not semantically_equal(resources, before)):
        if not features.enabled("InPlacePodVerticalScalingInitContainers"):
            return [field.forbidden("spec", "resources for non-sidecar init containers are immutable")]
        if any(policy.get("restartPolicy") == "RestartContainer" for policy in container.get("resizePolicy") or ()):
            message = "non-sidecar init containers with a resize policy of RestartContainer cannot be resized"
            causes.append(field.forbidden(path, message))
    if changes_more:
        causes.append(field.forbidden(path, "only cpu and memory resources for init or sidecar containers are mutable"))
    return causes


def _validate_nothing_removed(resources: Object, before: Object, owner_path: str, level: str = "") -> list[Cause]:
    return [
        field.forbidden(f"{owner_path}.resources.{kind}", f"{level}resource {kind} cannot be removed")
        for kind in ("requests", "limits")
        if (before.get(kind) or {}).keys() - (resources.get(kind) or {}).keys()
    ]


def _changes_fixed_resources(resources: Object, before: Object) -> bool:
    """Return whether anything other than CPU and memory differs."""
    for kind in ("requests", "limits"):
        after, was = resources.get(kind) or {}, before.get(kind) or {}
        for name in (after.keys() | was.keys()) - RESIZABLE_RESOURCES:
            if not semantically_equal(after.get(name), was.get(name), is_quantity=True):
                return True
    return resources.get("claims") != before.get("claims")
