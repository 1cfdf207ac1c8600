"""Validation for the status of a ResourceClaim: the allocation, reservations and per-device status."""

import ipaddress
import re
from typing import Any

from kubus.actors.apiserver.resources.kinds.devices.device_claims import (
    RequestNames,
    request_names,
    validate_device_request_name,
    validate_device_request_names,
)
from kubus.actors.apiserver.resources.kinds.devices.device_common import (
    MAX_CONFIGURATIONS,
    MAX_REQUESTS,
    validate_binding_conditions,
    validate_configuration,
    validate_dns_label,
    validate_opaque_driver_data,
    validate_pool_name,
    validate_skipped_operations,
    validate_toleration,
)
from kubus.actors.apiserver.resources.kinds.pods.placement import validate_node_selector
from kubus.actors.apiserver.resources.kinds.status_strategy import validate_conditions
from kubus.actors.apiserver.resources.kinds.storage.volume_sources import validate_driver_name
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import features
from kubus.api.errors import Cause
from kubus.api.meta import Object

MAX_RESERVATIONS = 256
MAX_CONDITIONS = 8  # per device
MAX_DATA_BYTES = 10 << 10
MAX_INTERFACE_NAME_CHARS = 256
MAX_HARDWARE_ADDRESS_CHARS = 128
MAX_ADDRESSES = 16
_UNLIMITED = 1 << 30  # status.devices is limited only by the number of allocated devices
_CONFIG_SOURCES = ("FromClaim", "FromClass")
_is_uid = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}").fullmatch


def validate_claim_status(obj: Object, old: Object) -> list[Cause]:
    status, before, path = obj.get("status") or {}, old.get("status") or {}, "status"
    allocation, reserved = status.get("allocation"), status.get("reservedFor") or []
    at = f"{path}.reservedFor"
    causes = field.validate_unique_items(
        at, reserved, MAX_RESERVATIONS, _validate_claim_consumer, lambda one: one.get("uid", "")
    )
    results = ((allocation or {}).get("devices") or {}).get("results") or ()
    allocated = {_device_identity(result) for result in results}
    causes += field.validate_unique_items(
        f"{path}.devices",
        status.get("devices") or [],
        _UNLIMITED,
        lambda device, where: _validate_device_status(device, where, allocated),
        _device_identity,
    )
    if reserved and allocation is None:
        causes.append(field.forbidden(at, "may not be specified when `allocated` is not set"))
    elif obj["metadata"].get("deletionTimestamp") and any(
        consumer not in (before.get("reservedFor") or ()) for consumer in reserved
    ):
        detail = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set"
        causes.append(field.forbidden(at, detail))
    if allocation is None:
        return causes
    if before.get("allocation") is not None:
        return causes + go_structs.validate_immutable_fields(
            status, before, "resource_v1.ResourceClaimStatus", ("allocation",), "status."
        )
    return causes + _validate_allocation(allocation, f"{path}.allocation", request_names(obj.get("spec") or {}))


def _device_identity(device: Object) -> tuple[Any, ...]:
    return tuple(device.get(name) or "" for name in ("driver", "pool", "device", "shareID"))


def _validate_claim_consumer(consumer: Object, path: str) -> list[Cause]:
    return [field.required(f"{path}.{name}") for name in ("resource", "name", "uid") if not consumer.get(name)]


def _validate_allocation(allocation: Object, path: str, known: RequestNames) -> list[Cause]:
    devices = allocation.get("devices") or {}
    causes = field.validate_items(
        f"{path}.devices.results",
        devices.get("results") or [],
        MAX_REQUESTS,
        lambda result, at: _validate_allocation_result(result, at, known),
    )
    causes += field.validate_items(
        f"{path}.devices.config",
        devices.get("config") or [],
        2 * MAX_CONFIGURATIONS,  # from the DeviceClass and from the claim
        lambda config, at: _validate_configuration(config, at, known),
    )
    if allocation.get("nodeSelector") is not None:
        causes += validate_node_selector(allocation["nodeSelector"], f"{path}.nodeSelector")
    return causes


def _validate_allocation_result(result: Object, path: str, known: RequestNames) -> list[Cause]:
    causes = validate_device_request_name(result.get("request", ""), f"{path}.request", known)
    causes += _validate_device_id(result, path) + validate_binding_conditions(result, path)
    causes += validate_skipped_operations(result, path)
    for i, toleration in enumerate(result.get("tolerations") or ()):
        causes += validate_toleration(toleration, f"{path}.tolerations[{i}]")
    return causes


def _validate_device_id(part: Object, path: str) -> list[Cause]:
    """Validate the driver, pool, device name and share ID that identify a device."""
    causes = validate_driver_name(part.get("driver", ""), f"{path}.driver")
    causes += validate_pool_name(part.get("pool", ""), f"{path}.pool")
    causes += validate_dns_label(part.get("device", ""), f"{path}.device")
    share = part.get("shareID")
    if share is not None and not _is_uid(share):
        detail = (
            "uid must be in RFC 4122 normalized form, `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx` with lowercase "
            "hexadecimal characters"
        )
        causes.append(field.invalid(f"{path}.shareID", share, detail))
    return causes


def _validate_configuration(config: Object, path: str, known: RequestNames) -> list[Cause]:
    source = config.get("source", "")
    at = f"{path}.source"
    causes = field.one_of(at, source, _CONFIG_SOURCES) if source else [field.required(at)]
    return causes + validate_device_request_names(config, path, known) + validate_configuration(config, path)


def _validate_device_status(device: Object, path: str, allocated: set[tuple[Any, ...]]) -> list[Cause]:
    causes = _validate_device_id(device, path)
    if _device_identity(device) not in allocated:
        shown = "/".join(part for part in _device_identity(device) if part)
        if not features.enabled("DeclarativeDeviceValidation"):  # the ID is a struct of interned strings
            shown = field.Formatted('{"Driver":{},"Pool":{},"Device":{},"ShareID":{}}')
        causes.append(field.invalid(path, shown, "must be an allocated device in the claim"))
    conditions = device.get("conditions") or []
    if len(conditions) > MAX_CONDITIONS:
        causes.append(field.too_many(f"{path}.conditions", len(conditions), MAX_CONDITIONS))
    causes += validate_conditions(conditions, f"{path}.conditions")
    if device.get("data") is not None:
        causes += validate_opaque_driver_data(device["data"], f"{path}.data", MAX_DATA_BYTES)
    return causes + _validate_network_data(device.get("networkData") or {}, f"{path}.networkData")


def _validate_network_data(data: Object, path: str) -> list[Cause]:
    causes: list[Cause] = []
    for name, most in (("interfaceName", MAX_INTERFACE_NAME_CHARS), ("hardwareAddress", MAX_HARDWARE_ADDRESS_CHARS)):
        if len(data.get(name, "")) > most:
            causes.append(field.too_long(f"{path}.{name}", most))
    return causes + field.validate_unique_items(
        f"{path}.ips", data.get("ips") or [], MAX_ADDRESSES, _validate_interface_address, str
    )


def _validate_interface_address(address: str, path: str) -> list[Cause]:
    """Validate an interface address with a prefix length, such as 192.0.2.5/24."""
    try:
        found = ipaddress.ip_interface(address) if "/" in address else None
    except ValueError:
        found = None
    if found is None:
        detail = "must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)"
        return [field.invalid(path, address, detail)]
    if str(found) != address:
        return [field.invalid(path, address, f'must be in canonical form ("{found}")')]
    return []
