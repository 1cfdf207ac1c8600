"""Drop the fields that a cluster does not store: those of the gate table, and the few that need their own rule."""

from collections.abc import Mapping

from kubus.api import features
from kubus.api.features.fields import (
    CLAIM_SPEC_PATHS,
    POD_SPEC_PATHS,
    FieldPath,
    drop_disabled,
    drop_unless_in_use,
    holders_of,
)
from kubus.api.meta import Object

_CONTAINER_LISTS = ("containers", "initContainers", "ephemeralContainers")
_OBSOLETE_FIELDS: Mapping[str, tuple[FieldPath, ...]] = {
    "nodes": (("spec", "configSource"), ("status", "config")),  # of DynamicKubeletConfig, which was removed
    "endpointslices.discovery.k8s.io": (("endpoints", "deprecatedTopology"),),  # writable only in v1beta1
}
_DEVICE_REQUEST_FIELDS: Mapping[str, tuple[FieldPath, ...]] = {  # by gate; the first versions with the gate kept them
    "DRAConsumableCapacity": (("constraints", "distinctAttribute"),),
    "DRADeviceTaints": (("requests", "exactly", "tolerations"), ("requests", "firstAvailable", "tolerations")),
}


def drop_disabled_fields(group_resource: str, obj: Object, old: Object | None) -> None:
    """Remove the gated fields from an object, except those that `old` already uses."""
    for path in _OBSOLETE_FIELDS.get(group_resource, ()):
        drop_unless_in_use(obj, [path], old)
    if spec_path := POD_SPEC_PATHS.get(group_resource):
        spec, old_spec = obj, old or {}
        for name in spec_path:
            spec, old_spec = spec.get(name) or {}, old_spec.get(name) or {}
        if spec is old_spec:  # a status patch
            obj = {"status": obj.get("status")}
        else:
            _drop_pod_fields(spec, old_spec)
    elif old and group_resource == "resourceclaims.resource.k8s.io":
        _drop_deallocated_devices(obj.get("status") or {}, old.get("status") or {})
    if (root := CLAIM_SPEC_PATHS.get(group_resource)) and features.enabled("DropsGatedDeviceRequestFields"):
        for gate, paths in _DEVICE_REQUEST_FIELDS.items():
            if not features.enabled(gate):
                drop_unless_in_use(obj, [(*root, "devices", *path) for path in paths], old)
    drop_disabled(group_resource, obj, old, is_decoded=True)


def _drop_pod_fields(spec: Object, old: Object) -> None:
    feature_set = features.current()
    containers = [container for kind in _CONTAINER_LISTS for container in spec.get(kind) or ()]
    for container in containers:
        if "stopSignal" in (container.get("lifecycle") or ()) and not _keeps_stop_signals(old):
            del container["lifecycle"]["stopSignal"]
            if not container["lifecycle"]:
                del container["lifecycle"]
    if not feature_set.enabled("ContainerRestartRules") and feature_set.enabled("DropsInitRestartPolicies"):
        for container in () if _init_containers_with_policy(old) else _init_containers_with_policy(spec):
            del container["restartPolicy"]
    if not feature_set.enabled("ImageVolume") and not holders_of(old, ("volumes", "image")):
        _drop_image_volumes(spec, containers)
    if not feature_set.enabled("ProcMountType") and all(
        context["procMount"] == "Default" for context in _container_fields(old, "securityContext", "procMount")
    ):
        for context in _container_fields(spec, "securityContext", "procMount"):
            context["procMount"] = "Default"


def _init_containers_with_policy(spec: Object) -> list[Object]:
    """Return the init containers that have a restart policy and are not sidecars."""
    return [
        container
        for container in spec.get("initContainers") or ()
        if container.get("restartPolicy", "Always") != "Always"
    ]


def _container_fields(spec: Object, *path: str) -> list[Object]:
    return [holder for kind in _CONTAINER_LISTS for holder in holders_of(spec, (kind, *path))]


def _keeps_stop_signals(old: Object) -> bool:
    return features.enabled("ContainerStopSignals") or bool(_container_fields(old, "lifecycle", "stopSignal"))


def _drop_image_volumes(spec: Object, containers: list[Object]) -> None:
    names = {volume.get("name") for volume in holders_of(spec, ("volumes", "image"))}
    if not names:
        return
    for holder, key in ((spec, "volumes"), *((container, "volumeMounts") for container in containers)):
        holder[key] = [item for item in holder.get(key) or () if item.get("name") not in names]
        if not holder[key]:
            del holder[key]


def _drop_deallocated_devices(status: Object, old: Object) -> None:
    """Drop the driver's status of each device that a ResourceClaim no longer has."""

    def identity(device: Object) -> tuple[object, ...]:
        return tuple(device.get(name) for name in ("driver", "pool", "device", "shareID"))

    path = ("allocation", "devices", "results", "device")
    deallocated = set(map(identity, holders_of(old, path))) - set(map(identity, holders_of(status, path)))
    if deallocated and (
        devices := [item for item in status.pop("devices", None) or () if identity(item) not in deallocated]
    ):
        status["devices"] = devices
