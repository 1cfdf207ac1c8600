"""Validation for the spec of a ResourceSlice: devices, attributes, capacity, taints and shared counters."""

import re
from collections.abc import Iterator
from functools import partial

from kubus.actors.apiserver.resources.kinds.devices.device_common import (
    key_path,
    validate_binding_conditions,
    validate_dns_label,
    validate_pool_name,
    validate_qualified_name,
    validate_skipped_operations,
    validate_taint,
)
from kubus.actors.apiserver.resources.kinds.pods.placement import validate_node_selector
from kubus.actors.apiserver.resources.kinds.storage.volume_sources import validate_driver_name
from kubus.actors.apiserver.resources.schema import quantities
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.quantity import EXACT

MAX_DEVICES = 128
MAX_ADVANCED_DEVICES = 64  # per slice if any device has taints, counters or list attributes
MAX_ATTRIBUTES = 32  # attributes and capacities per device
MAX_VALUE_BYTES = 64  # per attribute value
MAX_TAINTS = 16
MAX_COUNTER_SETS = 8
MAX_COUNTERS = 32  # per counter set
MAX_CONSUMED_COUNTER_SETS = 2  # per device
MAX_POLICY_VALUES = 10
MAX_RANGE_VALUE = 2**63 - 1  # Kubernetes computes the steps of a range in int64
_NODE_SELECTION_FIELDS = ("nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection")
_SLICE_NODE_SELECTION_MESSAGE = (
    f"exactly one of {', '.join(f'`{name}`' for name in _NODE_SELECTION_FIELDS)} is required"
)
_DEVICE_NODE_SELECTION_MESSAGE = (
    "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when `perDeviceNodeSelection` is set to true "
    "in the ResourceSlice spec"
)
_LIST_ATTRIBUTE_FIELDS = ("bools", "ints", "strings", "versions")
_SEMVER_NUMBER, _SEMVER_IDENTIFIER = r"(0|[1-9]\d*)", r"(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)"
_is_semver = re.compile(
    rf"{_SEMVER_NUMBER}\.{_SEMVER_NUMBER}\.{_SEMVER_NUMBER}(-{_SEMVER_IDENTIFIER}(\.{_SEMVER_IDENTIFIER})*)?(\+[0-9a-zA-Z-]+(\.[0-9a-zA-Z-]+)*)?",
    re.ASCII,
).fullmatch


def validate_slice(spec: Object) -> list[Cause]:
    devices, pool = spec.get("devices") or [], spec.get("pool") or {}
    causes = validate_driver_name(spec.get("driver", ""), "spec.driver")
    causes += validate_pool_name(pool.get("name", ""), "spec.pool.name")
    if pool.get("resourceSliceCount", 0) < 1:
        count = pool.get("resourceSliceCount", 0)
        causes.append(field.invalid("spec.pool.resourceSliceCount", count, "must be greater than zero"))
    if pool.get("generation", 0) < 0:
        detail = "must be greater than or equal to zero"
        causes.append(field.invalid("spec.pool.generation", pool["generation"], detail))
    causes += _validate_node_selection(
        spec,
        "spec",
        _NODE_SELECTION_FIELDS,
        _SLICE_NODE_SELECTION_MESSAGE,
        f"{_SLICE_NODE_SELECTION_MESSAGE}, but multiple fields are set",
    )
    causes += validate_skipped_operations(spec, "spec")
    terms = (spec.get("nodeSelector") or {}).get("nodeSelectorTerms") or []
    if len(terms) > 1:
        detail = "must have exactly one node selector term"
        causes.append(field.invalid("spec.nodeSelector.nodeSelectorTerms", terms, detail))
    if spec.get("sharedCounters") and devices and features.enabled("SeparateCounterSlices"):
        causes.append(field.invalid("spec", "", "only one of `sharedCounters` or `devices` is allowed"))
    most = MAX_ADVANCED_DEVICES if any(map(_has_taints_counters_or_list_attributes, devices)) else MAX_DEVICES
    check = partial(_validate_device, has_node_selection=bool(spec.get("perDeviceNodeSelection")))
    causes += field.validate_unique_items(
        "spec.devices", devices, most, check, lambda device: device.get("name", ""), key_path("name")
    )
    at, sets = "spec.sharedCounters", spec.get("sharedCounters") or []
    if not features.enabled("SeparateCounterSlices"):
        causes += _validate_counter_references(devices, sets)
    return causes + field.validate_unique_items(
        at, sets, MAX_COUNTER_SETS, partial(_validate_counters, key="name"), lambda one: one.get("name", "")
    )


def _validate_counter_references(devices: list[Object], counter_sets: list[Object]) -> Iterator[Cause]:
    defined = {counter_set.get("name"): counter_set.get("counters") or {} for counter_set in counter_sets}
    detail = "must reference a {} defined in the ResourceSlice sharedCounters"
    for i, device in enumerate(devices):
        for j, consumed in enumerate(device.get("consumesCounters") or ()):
            at, name = f"spec.devices[{i}].consumesCounters[{j}]", consumed.get("counterSet", "")
            if name not in defined:
                yield field.invalid(f"{at}.counterSet", name, detail.format("counterSet"))
                continue
            for counter in sorted((consumed.get("counters") or {}).keys() - defined[name].keys()):
                yield field.invalid(f"{at}.counters", counter, detail.format("counter"))


def _has_taints_counters_or_list_attributes(device: Object) -> bool:
    values = (device.get("attributes") or {}).values()
    return bool(
        device.get("taints")
        or device.get("consumesCounters")
        or any(name in one for one in values for name in _LIST_ATTRIBUTE_FIELDS)
    )


def _validate_node_selection(
    part: Object, path: str, field_names: tuple[str, ...], missing_detail: str, multiple_detail: str
) -> list[Cause]:
    """Validate that a ResourceSlice or device sets exactly one of its node selection fields, such as nodeName."""
    taken, causes = [], []
    for name in field_names:
        value, at = part.get(name), f"{path}.{name}"
        if value is None:
            continue
        if name == "nodeName" and not value:
            causes.append(field.invalid(at, value, "must be either unset or set to a non-empty string"))
            continue
        if value is False:
            causes.append(field.invalid(at, value, "must be either unset or set to true"))
            continue
        taken.append(f"`{name}`")
        if name == "nodeName":
            causes += field.to_causes(at, value, names.dns_subdomain(value))
        elif name == "nodeSelector":
            causes += validate_node_selector(value, at)
    if not taken:
        causes.append(field.required(path, missing_detail))
    elif len(taken) > 1:
        causes.append(field.invalid(path, f"{{{', '.join(taken)}}}", multiple_detail))
    return causes


def _validate_device(device: Object, path: str, has_node_selection: bool) -> list[Cause]:
    attributes, capacity = device.get("attributes") or {}, device.get("capacity") or {}
    causes = validate_dns_label(device.get("name", ""), f"{path}.name")
    if len(attributes) + len(capacity) > MAX_ATTRIBUTES:
        detail = f"the total number of attributes and capacities must not exceed {MAX_ATTRIBUTES}"
        return [*causes, field.invalid(path, len(attributes) + len(capacity), detail)]
    for name, value in attributes.items():
        causes += validate_qualified_name(name, f"{path}.attributes")
        causes += _validate_attribute(value, f"{path}.attributes[{name}]")
    shared = device.get("allowMultipleAllocations", False)
    for name, value in capacity.items():
        causes += validate_qualified_name(name, f"{path}.capacity")
        causes += _validate_capacity(value, f"{path}.capacity[{name}]", shared)
    causes += field.validate_items(f"{path}.taints", device.get("taints") or [], MAX_TAINTS, validate_taint)
    at, consumed = f"{path}.consumesCounters", device.get("consumesCounters") or []
    key = "counterSet"
    check = partial(_validate_counters, key=key)
    causes += field.validate_unique_items(at, consumed, MAX_CONSUMED_COUNTER_SETS, check, lambda one: one.get(key, ""))
    own = tuple(name for name in _NODE_SELECTION_FIELDS[:3] if device.get(name) is not None)
    if has_node_selection:
        causes += _validate_node_selection(
            device, path, _NODE_SELECTION_FIELDS[:3], _DEVICE_NODE_SELECTION_MESSAGE, _DEVICE_NODE_SELECTION_MESSAGE
        )
    elif own:
        detail = (
            "`nodeName`, `nodeSelector` and `allNodes` can only be set if `perDeviceNodeSelection` is set to true in "
            "the ResourceSlice spec"
        )
        causes.append(field.invalid(path, None, detail))
    return causes + validate_binding_conditions(device, path)


def _validate_attribute(attribute: Object, path: str) -> list[Cause]:
    causes: list[Cause] = []
    for name in ("string", "version"):
        if name in attribute:
            causes += _validate_attribute_value(attribute[name], f"{path}.{name}", is_version=name == "version")
    for name in _LIST_ATTRIBUTE_FIELDS:
        if name not in attribute:
            continue
        if not attribute[name]:
            causes.append(field.invalid(f"{path}.{name}", attribute[name], "must not be empty if specified"))
        if name in ("strings", "versions"):
            for i, value in enumerate(attribute[name]):
                causes += _validate_attribute_value(value, f"{path}.{name}[{i}]", is_version=name == "versions")
    detail = "exactly one value must be specified"
    if len(attribute) > 1:
        causes.append(field.invalid(path, go_structs.format_struct(attribute, "resource_v1.DeviceAttribute"), detail))
    elif not attribute:
        is_declarative = features.enabled("DeclarativeDeviceValidation")
        causes.append(field.invalid(path, "", detail) if is_declarative else field.required(path, detail))
    return causes


def _validate_attribute_value(value: str, path: str, is_version: bool) -> list[Cause]:
    causes: list[Cause] = []
    if len(value.encode()) > MAX_VALUE_BYTES:
        causes.append(field.too_long(path, MAX_VALUE_BYTES))
    if is_version and not _is_semver(value[: 2 * MAX_VALUE_BYTES]):
        detail = "must be a string compatible with semver.org spec 2.0.0"
        causes.append(field.invalid(path, value, detail))
    return causes


def _validate_capacity(capacity: Object, path: str, shared: bool) -> list[Cause]:
    policy, path = capacity.get("requestPolicy"), f"{path}.requestPolicy"
    if policy is None:
        return []
    if not shared:
        return [field.forbidden(path, "allowMultipleAllocations must be true")]
    values, limits = policy.get("validValues") or [], policy.get("validRange")
    if values and limits is not None:
        detail = 'exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time'
        return [field.forbidden(path, detail)]
    if (values or limits is not None) and policy.get("default") is None:
        named = "validValues" if values else "validRange"
        return [field.required(f"{path}.default", f"required when {named} is defined")]
    most = capacity.get("value", "0")
    if values:
        return _validate_request_policy_values(policy["default"], values, most, f"{path}.validValues")
    return (
        [] if limits is None else _validate_request_policy_range(policy["default"], limits, most, f"{path}.validRange")
    )


def _validate_request_policy_values(default: str, values: list[str], most: str, path: str) -> list[Cause]:
    amounts = [quantities.amount(value) for value in values]
    causes = [
        field.invalid(f"{path}[{i + 1}]", values[i + 1], "values must be sorted in ascending order")
        for i in range(len(amounts) - 1)
        if amounts[i] > amounts[i + 1]
    ]

    def validate_within_capacity(value: str, at: str) -> list[Cause]:
        fits = quantities.amount(value) <= quantities.amount(most)
        return [] if fits else [field.invalid(at, value, f"option is larger than capacity value: {most}")]

    causes += field.validate_unique_items(
        path, values, MAX_POLICY_VALUES, validate_within_capacity, quantities.canonicalize
    )
    if quantities.amount(default) not in amounts:
        detail = "default value is not valid according to the requestPolicy"
        causes.append(field.invalid(path, default, detail))
    return causes


def _validate_request_policy_range(default: str, limits: Object, most: str, path: str) -> list[Cause]:
    if limits.get("min") is None:
        return [field.required(f"{path}.min", "required when validRange is defined")]
    amount, low, high, step = quantities.amount, limits["min"], limits.get("max"), limits.get("step")
    wrong = [
        ("min", low, amount(low) > amount(most), f"min is larger than capacity value: {most}"),
        ("default", default, amount(default) < amount(low), f"default is less than min: {low}"),
    ]
    if high is not None:
        wrong += [
            ("max", low, amount(low) > amount(high), f"min is larger than max: {high}"),
            ("max", high, amount(high) > amount(most), f"max is larger than capacity value: {most}"),
            ("default", default, amount(default) > amount(high), f"default is more than max: {high}"),
        ]
    if step is not None:
        positive = amount(step) > 0
        wrong.append(("step", step, not positive, "must be greater than zero"))
        values = {"default": default, "min": low, "max": high, "step": step}
        out_of_range = list(_find_values_out_of_range(values)) if positive else []
        wrong += [(name, values[name], True, detail) for name, detail in out_of_range]
        for value in (default, high) if positive and not out_of_range else ():
            if value is not None and not _is_multiple_of_step(value, low, step):
                wrong.append(("step", value, True, f"value is not a multiple of a given step ({step}) from ({low})"))
    return [field.invalid(f"{path}.{name}", value, detail) for name, value, holds, detail in wrong if holds]


def _find_values_out_of_range(values: Object) -> Iterator[tuple[str, str]]:
    for name, value in values.items() if features.enabled("CapacityRangeBounds") else ():
        if value is not None and quantities.amount(value) < 0:
            yield name, "must be greater than or equal to 0"
        elif value is not None and quantities.amount(value) > MAX_RANGE_VALUE:
            yield name, f"must not be larger than {MAX_RANGE_VALUE}"


def _is_multiple_of_step(value: str, low: str, step: str) -> bool:
    above = EXACT.subtract(quantities.amount(value), quantities.amount(low))
    return EXACT.remainder(above, quantities.amount(step)) == 0


def _validate_counters(part: Object, path: str, key: str) -> list[Cause]:
    """Validate a ResourceSlice's counter set, or the counters that a device consumes. `key` is the name field."""
    name, counters = part.get(key, ""), part.get("counters") or {}
    causes = field.validate_required_name(f"{path}.{key}", name, names.dns_label)
    at = f"{path}.counters"
    if not counters:
        return [*causes, field.required(at)]
    if len(counters) > MAX_COUNTERS:
        return [*causes, field.too_many(at, len(counters), MAX_COUNTERS)]
    for counter in counters:
        causes += validate_dns_label(counter, at)
    return causes
