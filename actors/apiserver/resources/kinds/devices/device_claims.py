"""Defaulting and validation for the requests, constraints and configuration in a ResourceClaim spec."""

from kubus.actors.apiserver.resources.kinds.devices.device_common import (
    MAX_CONFIGURATIONS,
    MAX_REQUESTS,
    key_path,
    validate_configuration,
    validate_dns_label,
    validate_fully_qualified_name,
    validate_selectors,
    validate_toleration,
)
from kubus.actors.apiserver.resources.validation import field
from kubus.api import features
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.names import dns_subdomain

MAX_CONSTRAINTS = 32
MAX_SUBREQUESTS = 8  # subrequests per request
_ALLOCATION_MODES = ("ExactCount", "All")
_ONE_REQUEST_TYPE_MESSAGE = "exactly one of `exactly` or `firstAvailable` is required"

RequestNames = dict[str, set[str]]  # request name -> names of its subrequests


def set_claim_defaults(spec: Object) -> None:
    for request in (spec.get("devices") or {}).get("requests") or ():
        exactly = request.get("exactly")
        for part in (*(() if exactly is None else (exactly,)), *(request.get("firstAvailable") or ())):
            part.setdefault("allocationMode", "ExactCount")
            if part["allocationMode"] == "ExactCount":
                part.setdefault("count", 1)
            for toleration in part.get("tolerations") or ():
                toleration.setdefault("operator", "Equal")


def request_names(spec: Object) -> RequestNames:
    requests = (spec.get("devices") or {}).get("requests") or ()
    return {
        request.get("name", ""): {part.get("name", "") for part in request.get("firstAvailable") or ()}
        for request in requests
    }


def validate_claim(spec: Object, path: str) -> list[Cause]:
    devices, path = spec.get("devices") or {}, f"{path}.devices"
    known = request_names(spec)
    causes = field.validate_unique_items(
        f"{path}.requests",
        devices.get("requests") or [],
        MAX_REQUESTS,
        _validate_request,
        _request_name,
        key_path("name"),
    )
    causes += field.validate_items(
        f"{path}.constraints",
        devices.get("constraints") or [],
        MAX_CONSTRAINTS,
        lambda constraint, at: _validate_constraint(constraint, at, known),
    )
    return causes + field.validate_items(
        f"{path}.config",
        devices.get("config") or [],
        MAX_CONFIGURATIONS,
        lambda config, at: validate_device_request_names(config, at, known) + validate_configuration(config, at),
    )


def _request_name(part: Object) -> str:
    return part.get("name", "")


def _validate_request(request: Object, path: str) -> list[Cause]:
    exactly, alternatives = request.get("exactly"), request.get("firstAvailable") or []
    causes = validate_dns_label(_request_name(request), f"{path}.name")
    if exactly is None and not alternatives:
        return [*causes, field.required(path, _ONE_REQUEST_TYPE_MESSAGE)]
    at = f"{path}.firstAvailable"
    causes += field.validate_unique_items(
        at, alternatives, MAX_SUBREQUESTS, _validate_subrequest, _request_name, key_path("name")
    )
    if exactly is not None:
        causes += _validate_device_request_fields(exactly, f"{path}.exactly")
        if alternatives:
            causes.append(field.invalid(path, None, f"{_ONE_REQUEST_TYPE_MESSAGE}, but multiple fields are set"))
    return causes


def _validate_subrequest(part: Object, path: str) -> list[Cause]:
    return validate_dns_label(_request_name(part), f"{path}.name") + _validate_device_request_fields(part, path)


def _validate_device_request_fields(part: Object, path: str) -> list[Cause]:
    mode, count = part["allocationMode"], part.get("count") or 0
    causes = field.validate_required_name(f"{path}.deviceClassName", part.get("deviceClassName"), dns_subdomain)
    causes += validate_selectors(part.get("selectors") or [], f"{path}.selectors")
    causes += field.one_of(f"{path}.allocationMode", mode, _ALLOCATION_MODES)
    if mode == "ExactCount" and count <= 0:
        causes.append(field.invalid(f"{path}.count", count, "must be greater than zero"))
    elif mode == "All" and count:
        detail = "must not be specified when allocationMode is 'All'"
        causes.append(field.invalid(f"{path}.count", count, detail))
    for i, toleration in enumerate(part.get("tolerations") or ()):
        causes += validate_toleration(toleration, f"{path}.tolerations[{i}]")
    return causes


def _validate_constraint(constraint: Object, path: str, known: RequestNames) -> list[Cause]:
    causes = validate_device_request_names(constraint, path, known)
    for name in ("matchAttribute", "distinctAttribute"):
        if constraint.get(name) is not None:
            return causes + validate_fully_qualified_name(constraint[name], f"{path}.{name}")
    if not features.enabled("DRAConsumableCapacity"):
        return [*causes, field.required(f"{path}.matchAttribute")]
    detail = 'exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set'
    return [*causes, field.required(path, detail)]


def validate_device_request_names(part: Object, path: str, known: RequestNames) -> list[Cause]:
    """Validate that a ResourceClaim's constraint or configuration names only device requests that the claim has."""
    names = part.get("requests") or []
    return field.validate_unique_items(
        f"{path}.requests", names, MAX_REQUESTS, lambda name, at: validate_device_request_name(name, at, known), str
    )


def validate_device_request_name(name: str, path: str, known: RequestNames) -> list[Cause]:
    detail = "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"
    request, slash, alternative = name.partition("/")
    if "/" in alternative:
        return [field.invalid(path, name, detail)]
    causes = validate_dns_label(request, path) + (validate_dns_label(alternative, path) if slash else [])
    if request not in known or (slash and alternative not in known[request]):
        causes.append(field.invalid(path, name, detail))
    return causes
