"""The APIService kind, which assigns a group version to this API server or to a Service in the cluster."""

import base64

from kubus.actors.apiserver.resources.columns.cells import AGE_COLUMN, NAME_COLUMN, computed_column
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.resource_builders import define_resource
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object, get_condition, set_condition

GROUP = "apiregistration.k8s.io"
GROUP_VERSION = f"{GROUP}/v1"
AVAILABLE = "Available"
AUTOMANAGED_LABEL = "kube-aggregator.kubernetes.io/automanaged"
MAX_PRIORITY = {"groupPriorityMinimum": 20_000, "versionPriority": 1_000}


class APIServiceStrategy(StatusSubresourceStrategy):
    allow_unconditional_update = False
    requires_qualified_finalizers = False
    tracks_generation = False

    def default(self, obj: Object) -> None:
        if service := obj.setdefault("spec", {}).get("service"):
            service.setdefault("port", 443)

    def initial_status(self, obj: Object) -> Object:
        """Return a new APIService's status: Available if this API server serves the version itself, otherwise empty."""
        if obj["spec"].get("service"):
            return {}
        now = obj["metadata"]["creationTimestamp"]
        message = "Local APIServices are always available"
        return {"conditions": set_condition([], AVAILABLE, "True", "Local", message, now)}

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        return names.path_segment(name, prefix)

    def validate(self, obj: Object) -> list[Cause]:
        spec, causes = obj["spec"], []
        group, version = spec.get("group", ""), spec.get("version", "")
        for key in ("generateName", "name"):
            if (name := obj["metadata"].get(key)) and name != f"{version}.{group}":
                detail = f'must be `spec.version+"."+spec.group`: "{version}.{group}"'
                causes.append(field.invalid(f"metadata.{key}", name, detail))
        if group:
            causes += field.to_causes("spec.group", group, names.dns_subdomain(group))
        elif version != "v1":
            causes.append(field.required("spec.group", "only v1 may have an empty group and it better be legacy kube"))
        causes += field.to_causes("spec.version", version, names.dns_label_1035(version))
        for name, most in MAX_PRIORITY.items():
            value = spec.get(name, 0)
            if not 0 < value <= most:
                causes.append(field.invalid(f"spec.{name}", value, f"must be positive and less than {most}"))
        return causes + _validate_service_reference(spec)


def _validate_service_reference(spec: Object) -> list[Cause]:
    service = spec.get("service")
    if service is None:
        causes = []
        if spec.get("caBundle"):
            size = f"{len(base64.b64decode(spec['caBundle']))} bytes"
            causes.append(field.invalid("spec.caBundle", size, "local APIServices may not have a caBundle"))
        if spec.get("insecureSkipTLSVerify"):
            detail = "local APIServices may not have insecureSkipTLSVerify"
            causes.append(field.invalid("spec.insecureSkipTLSVerify", True, detail))
        return causes
    causes = [field.required(f"spec.service.{name}") for name in ("namespace", "name") if not service.get(name)]
    port = service.get("port", 443)
    if not 0 < port < 65536:
        causes.append(
            field.invalid("spec.service.port", port, "port is not valid: must be between 1 and 65535, inclusive")
        )
    if spec.get("insecureSkipTLSVerify") and spec.get("caBundle"):
        detail = "may not be true if caBundle is present"
        causes.append(field.invalid("spec.insecureSkipTLSVerify", True, detail))
    return causes


def is_available(obj: Object) -> bool:
    found = get_condition((obj.get("status") or {}).get("conditions") or [], AVAILABLE)
    return found is not None and found["status"] == "True"


def _service_cell(obj: Object) -> str:
    service = obj["spec"].get("service")
    return f"{service['namespace']}/{service['name']}" if service else "Local"


def _available_cell(obj: Object) -> str:
    found = get_condition((obj.get("status") or {}).get("conditions") or [], AVAILABLE)
    if found is None:
        return "Unknown"
    return "True" if found["status"] == "True" else f"{found['status']} ({found.get('reason', '')})"


def api_service_resource() -> Resource:
    return define_resource(
        GROUP_VERSION,
        "APIService",
        "apiservices",
        namespaced=False,
        categories=("api-extensions",),
        status=True,
        strategy=APIServiceStrategy(),
        columns=(
            NAME_COLUMN,
            computed_column("Service", _service_cell),
            computed_column("Available", _available_cell),
            AGE_COLUMN,
        ),
    )
