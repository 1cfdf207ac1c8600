"""Validation that the DRA kinds share: names, selectors, taints, tolerations, configuration, binding conditions.

The limits match Kubernetes.
"""

from typing import Any

import orjson

from kubus.actors.apiserver.resources.kinds.storage.volume_sources import validate_driver_name
from kubus.actors.apiserver.resources.validation import field
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.objects.resource_claims import PREPARE, SKIP_ALL, UNPREPARE, skips_operation

MAX_REQUESTS = 32  # per ResourceClaim, and per list of request references
MAX_CONFIGURATIONS = 32
MAX_SELECTORS = 32
MAX_PARAMETERS_BYTES = 10 << 10
MAX_BINDING_CONDITIONS = 4
MAX_POOL_NAME_CHARS = 253
MAX_IDENTIFIER_CHARS = 32
_TAINT_EFFECTS = ("NoExecute", "NoSchedule", "None")
_TOLERATION_OPERATORS = ("Equal", "Exists")
_QUALIFIED_NAME_RULE = field.rule_from_name_check(names.qualified_name)


def key_path(name: str) -> str:
    """Return the path, within a list item, at which a duplicate key is reported."""
    return "" if features.enabled("DeclarativeDeviceValidation") else f".{name}"


def validate_dns_label(name: str, path: str) -> list[Cause]:
    return field.to_causes(path, name, names.dns_label(name))


def validate_pool_name(name: str, path: str) -> list[Cause]:
    if not name:
        return [field.required(path)]
    causes = [field.too_long(path, MAX_POOL_NAME_CHARS)] if len(name) > MAX_POOL_NAME_CHARS else []
    for part in name[: MAX_POOL_NAME_CHARS + 1].split("/"):
        causes += field.to_causes(path, part, names.dns_subdomain(part))
    return causes


def validate_qualified_name(name: str, path: str) -> list[Cause]:
    """Validate an attribute or capacity name, which is a C identifier with an optional driver domain as its prefix."""
    domain, slash, identifier = name.rpartition("/")
    if "/" in domain:
        is_checked = features.enabled("DeclarativeDeviceValidation")
        return [field.invalid(path, name, "must not contain more than one slash")] if is_checked else []
    if not slash:
        return _validate_c_identifier(name, path)
    causes = validate_driver_name(domain, path) if domain else [field.invalid(path, "", "the domain must not be empty")]
    if not identifier:
        return [*causes, field.invalid(path, "", "the name must not be empty")]
    return causes + _validate_c_identifier(identifier, path)


def validate_fully_qualified_name(name: str, path: str) -> list[Cause]:
    """Validate an attribute or capacity name that must include a domain."""
    if not name and not features.enabled("DeclarativeDeviceValidation"):
        return [field.required(path, "name required")]
    causes = validate_qualified_name(name, path)
    if "/" not in name:
        detail = "a fully qualified name must be a domain and a name separated by a slash"
        if not features.enabled("DeclarativeDeviceValidation"):
            detail = "must include a domain"
        causes.append(field.invalid(path, name, detail))
    return causes


def _validate_c_identifier(name: str, path: str) -> list[Cause]:
    causes = [field.too_long(path, MAX_IDENTIFIER_CHARS)] if len(name) > MAX_IDENTIFIER_CHARS else []
    return causes + field.to_causes(path, name, names.c_identifier(name))


def validate_selectors(selectors: list[Object], path: str) -> list[Cause]:
    return field.validate_items(path, selectors, MAX_SELECTORS, _validate_selector)


def _validate_selector(selector: Object, path: str) -> list[Cause]:
    cel = selector.get("cel")
    if cel is None:
        return [field.required(f"{path}.cel")]
    expression, path = cel.get("expression", ""), f"{path}.cel.expression"
    if not expression and features.enabled("DeclarativeDeviceValidation"):
        return [field.required(path)]
    from kubus.actors.apiserver.resources.kinds.devices import (
        device_selectors,  # imported lazily because it loads CEL
    )

    return device_selectors.validate_expression(expression, path)


def validate_configuration(config: Object, path: str) -> list[Cause]:
    opaque = config.get("opaque")
    if opaque is None:
        return [field.required(f"{path}.opaque")]
    causes = validate_driver_name(opaque.get("driver", ""), f"{path}.opaque.driver")
    return causes + validate_opaque_driver_data(
        opaque.get("parameters"), f"{path}.opaque.parameters", MAX_PARAMETERS_BYTES
    )


def validate_opaque_driver_data(value: Any, path: str, most_bytes: int) -> list[Cause]:
    """Validate opaque driver data, which must be a JSON object of at most `most_bytes` bytes."""
    if value is None:
        return [field.required(path)]
    if len(orjson.dumps(value)) > most_bytes:
        return [field.too_long(path, most_bytes)]
    if not isinstance(value, dict):
        return [field.invalid(path, "<value omitted>", "must be a valid JSON object")]
    return []


def validate_toleration(toleration: Object, path: str) -> list[Cause]:
    key, operator, value = (toleration.get(name, "") for name in ("key", "operator", "value"))
    causes = field.to_causes(f"{path}.key", key, names.qualified_name(key)) if key else []
    if operator == "Exists" and value:
        causes.append(field.invalid(f"{path}.value", value, "must be empty for operator `Exists`"))
    elif operator == "Equal":
        causes += field.to_causes(f"{path}.value", value, names.label_value(value))
    elif not operator:
        causes.append(field.required(f"{path}.operator"))
    else:
        causes += field.one_of(f"{path}.operator", operator, _TOLERATION_OPERATORS)
    return causes + (
        field.one_of(f"{path}.effect", toleration["effect"], _TAINT_EFFECTS) if toleration.get("effect") else []
    )


def validate_taint(taint: Object, path: str) -> list[Cause]:
    key, value, effect = (taint.get(name, "") for name in ("key", "value", "effect"))
    causes = field.to_causes(f"{path}.key", key, names.qualified_name(key))
    causes += field.to_causes(f"{path}.value", value, names.label_value(value))
    return causes + (
        field.one_of(f"{path}.effect", effect, _TAINT_EFFECTS) if effect else [field.required(f"{path}.effect")]
    )


def validate_binding_conditions(part: Object, path: str) -> list[Cause]:
    """Validate the bindingConditions and bindingFailureConditions of a device."""
    awaited, failures = (part.get(name) or [] for name in ("bindingConditions", "bindingFailureConditions"))
    causes = field.validate_unique_items(
        f"{path}.bindingConditions", awaited, MAX_BINDING_CONDITIONS, _QUALIFIED_NAME_RULE, str
    )
    at = f"{path}.bindingFailureConditions"
    causes += field.validate_unique_items(at, failures, MAX_BINDING_CONDITIONS, _QUALIFIED_NAME_RULE, str)
    for i, name in enumerate(failures):
        if name in awaited:
            detail = "bindingFailureConditions must not overlap with bindingConditions"
            causes.append(field.invalid(f"{at}[{i}]", name, detail))
    if failures and not awaited:
        detail = "bindingConditions are required to use bindingFailureConditions"
        causes.append(field.invalid(f"{path}.bindingConditions", awaited, detail))
    if awaited and not failures:
        causes.append(field.invalid(at, failures, "bindingFailureConditions are required to use bindingConditions"))
    return causes


def validate_skipped_operations(part: Object, path: str) -> list[Cause]:
    """Validate the skipNodeOperations of a ResourceSlice or an allocated device."""
    skipped, at, known = (
        part.get("skipNodeOperations") or [],
        f"{path}.skipNodeOperations",
        (SKIP_ALL, PREPARE, UNPREPARE),
    )
    causes = [field.not_supported(f"{at}[{i}]", name, known) for i, name in enumerate(skipped) if name not in known]
    causes += [field.duplicate(f"{at}[{i}]", skipped[i]) for i in field.duplicate_indexes(skipped)]
    if PREPARE in skipped and not skips_operation(skipped, UNPREPARE):
        causes.append(field.invalid(at, skipped, f"{PREPARE} cannot be skipped unless {UNPREPARE} is also skipped"))
    return causes
