"""Default values for the specs of Pods and Pod templates.

Three defaults apply only to Pods: enableServiceLinks, requests copied from limits, and host ports for hostNetwork.
Admission plugins add the default tolerations and the service account.
"""

from kubus.actors.apiserver.resources.kinds.pods.pod_level_resources import default_pod_level_resources
from kubus.actors.apiserver.resources.kinds.pods.resource_lists import round_up_quantities
from kubus.api import features
from kubus.api.meta import Object
from kubus.api.objects.container_defaults import default_pull_policy, default_requests_to_limits

DEFAULT_GRACE_PERIOD_S = 30
DEFAULT_FILE_MODE = 0o644
DEFAULT_TOKEN_EXPIRATION_S = 3600

_CONTAINER_LISTS = ("initContainers", "containers", "ephemeralContainers")
_VOLUME_TYPES_WITH_FILE_MODE = ("secret", "configMap", "downwardAPI", "projected")
_VOLUME_DEFAULTS: dict[str, Object] = {
    "hostPath": {"type": ""},
    "iscsi": {"iscsiInterface": "default"},
    "rbd": {"pool": "rbd", "user": "admin", "keyring": "/etc/ceph/keyring"},
    "azureDisk": {"cachingMode": "ReadWrite", "fsType": "ext4", "readOnly": False, "kind": "Shared"},
    "scaleIO": {"storageMode": "ThinProvisioned", "fsType": "xfs"},
}


def set_pod_defaults(obj: Object) -> None:
    """Set the default values in a Pod's spec, including those that do not apply to Pod templates."""
    spec = obj.setdefault("spec", {})
    set_pod_spec_defaults(spec)
    round_up_resources(spec)
    _set_file_key_defaults(spec)
    if spec["terminationGracePeriodSeconds"] < 0:
        spec["terminationGracePeriodSeconds"] = 1
    spec.setdefault("enableServiceLinks", True)
    for name in _CONTAINER_LISTS[:2]:
        for container in spec.get(name) or ():
            default_requests_to_limits(container.get("resources"))
            if spec.get("hostNetwork"):
                for port in container.get("ports") or ():
                    port.setdefault("hostPort", port.get("containerPort", 0))
    if (
        "resources" in spec
        and features.enabled("PodLevelResources")
        and not features.enabled("PodLevelResourcesFixDefaulting")
    ):
        default_pod_level_resources(spec)


def set_template_defaults(template: Object | None, *, with_newer_defaults: bool = True) -> None:
    """Set the defaults of a Pod template. A missing template is left for validation to report."""
    if template is not None and "spec" in template:
        set_pod_spec_defaults(template["spec"])
        if with_newer_defaults:
            round_up_resources(template["spec"])
            _set_file_key_defaults(template["spec"])


def _set_file_key_defaults(spec: Object) -> None:
    for name in _CONTAINER_LISTS:
        for container in spec.get(name) or ():
            for variable in container.get("env") or ():
                if "fileKeyRef" in (variable.get("valueFrom") or ()):
                    variable["valueFrom"]["fileKeyRef"].setdefault("optional", False)


def round_up_resources(spec: Object) -> None:
    """Round all resource quantities in a Pod spec up to a multiple of 1m."""
    round_up_quantities(spec, "overhead")
    round_up_quantities(spec.get("resources"), "limits", "requests")
    for name in _CONTAINER_LISTS:
        for container in spec.get(name) or ():
            round_up_quantities(container["resources"], "limits", "requests")
    for volume in spec.get("volumes") or ():
        if template := (volume.get("ephemeral") or {}).get("volumeClaimTemplate"):
            round_up_quantities((template.get("spec") or {}).get("resources"), "limits", "requests")


def set_pod_spec_defaults(spec: Object) -> None:
    spec.setdefault("restartPolicy", "Always")
    spec.setdefault("dnsPolicy", "ClusterFirst")
    spec.setdefault("schedulerName", "default-scheduler")
    spec.setdefault("terminationGracePeriodSeconds", DEFAULT_GRACE_PERIOD_S)
    spec.setdefault("securityContext", {})
    _sync_deprecated_service_account(spec)
    for name in _CONTAINER_LISTS:
        for container in spec.get(name) or ():
            set_container_defaults(container)
    for volume in spec.get("volumes") or ():
        set_volume_defaults(volume)


def _sync_deprecated_service_account(spec: Object) -> None:
    """Keep the deprecated serviceAccount field equal to serviceAccountName."""
    name = spec.get("serviceAccountName") or spec.get("serviceAccount")
    if name:
        spec["serviceAccountName"] = spec["serviceAccount"] = name


def set_container_defaults(container: Object) -> None:
    if "imagePullPolicy" not in container:
        container["imagePullPolicy"] = default_pull_policy(container.get("image", ""))
    container.setdefault("terminationMessagePath", "/dev/termination-log")
    container.setdefault("terminationMessagePolicy", "File")
    container.setdefault("resources", {})
    for port in container.get("ports") or ():
        port.setdefault("protocol", "TCP")
    for variable in container.get("env") or ():
        source = variable.get("valueFrom")
        if source:
            _set_field_ref_defaults(source)
    for name in ("livenessProbe", "readinessProbe", "startupProbe"):
        if name in container:
            set_probe_defaults(container[name])
    for handler in (container.get("lifecycle") or {}).values():
        if type(handler) is dict and "httpGet" in handler:
            _set_http_get_defaults(handler["httpGet"])


def _set_field_ref_defaults(source: Object) -> None:
    """Set the defaults of the fieldRef or resourceFieldRef in an environment variable or a downward API item."""
    if "fieldRef" in source:
        source["fieldRef"].setdefault("apiVersion", "v1")
    if "resourceFieldRef" in source:
        source["resourceFieldRef"].setdefault("divisor", "0")


def set_probe_defaults(probe: Object) -> None:
    for name, value in (("timeoutSeconds", 1), ("periodSeconds", 10), ("successThreshold", 1), ("failureThreshold", 3)):
        if not probe.get(name):
            probe[name] = value
    if "httpGet" in probe:
        _set_http_get_defaults(probe["httpGet"])
    if "grpc" in probe:
        probe["grpc"].setdefault("service", "")


def _set_http_get_defaults(action: Object) -> None:
    action["path"] = action.get("path") or "/"
    action["scheme"] = action.get("scheme") or "HTTP"


def set_volume_defaults(volume: Object) -> None:
    if volume.keys() <= {"name"}:
        volume["emptyDir"] = {}
    for name in _VOLUME_TYPES_WITH_FILE_MODE:
        if name in volume:
            volume[name].setdefault("defaultMode", DEFAULT_FILE_MODE)
    set_volume_source_defaults(volume)
    for source in (volume.get("projected") or {}).get("sources") or ():
        if "serviceAccountToken" in source:
            source["serviceAccountToken"].setdefault("expirationSeconds", DEFAULT_TOKEN_EXPIRATION_S)
        for item in (source.get("downwardAPI") or {}).get("items") or ():
            _set_field_ref_defaults(item)
    for item in (volume.get("downwardAPI") or {}).get("items") or ():
        _set_field_ref_defaults(item)
    if "image" in volume and features.enabled("ImageVolume"):
        volume["image"].setdefault("pullPolicy", default_pull_policy(volume["image"].get("reference", "")))
    template = (volume.get("ephemeral") or {}).get("volumeClaimTemplate")
    if template and "spec" in template:
        template["spec"].setdefault("volumeMode", "Filesystem")


def set_volume_source_defaults(holder: Object) -> None:
    """Set the defaults that the source of a Pod volume and the source of a PersistentVolume share."""
    for name, values in _VOLUME_DEFAULTS.items():
        if name in holder:
            for key, value in values.items():
                holder[name].setdefault(key, value)
