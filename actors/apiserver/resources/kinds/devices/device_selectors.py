"""Type-check CEL device selectors and limit their estimated cost, as upstream does. Importing this loads CEL.

An expression can read `device.driver`, `device.attributes[DOMAIN].NAME` and `device.capacity[DOMAIN].NAME`. The cost is
estimated for the largest allowed device. Only the scheduler evaluates selectors.
"""

from dataclasses import replace
from functools import cache

from kubus.actors.apiserver.resources.validation import field
from kubus.api import features
from kubus.api.errors import Cause
from kubus.cel import declared, literal_checks, typecheck
from kubus.cel.cost import cost
from kubus.cel.declared import Declared, map_of
from kubus.cel.environment import Environment
from kubus.cel.errors import CompileError

MAX_SELECTOR_COST = 1_000_000  # CELSelectorExpressionMaxCost
MAX_EXPRESSION_CHARS = 10 * 1024  # CELSelectorExpressionMaxLength
MAX_ATTRIBUTES = 32  # attributes and capacities per device
MAX_VALUE_CHARS = 64  # per attribute value
MAX_DRIVER_CHARS = 63

_ATTRIBUTE_TYPE = Declared(declared.DYN, MAX_VALUE_CHARS, 1)
_QUANTITY_TYPE = Declared(declared.OPAQUE, 1, 1, name="kubernetes.Quantity")
_DEVICE_TYPE = Declared(
    declared.OBJECT,
    fields={
        "driver": Declared(declared.STRING, MAX_DRIVER_CHARS),
        "attributes": map_of(map_of(_ATTRIBUTE_TYPE, MAX_ATTRIBUTES), MAX_ATTRIBUTES),
        "capacity": map_of(map_of(_QUANTITY_TYPE, MAX_ATTRIBUTES), MAX_ATTRIBUTES),
        "allowMultipleAllocations": Declared(declared.BOOL),
    },
)
_SIZED_ATTRIBUTES = map_of(replace(map_of(_ATTRIBUTE_TYPE, MAX_ATTRIBUTES), sizes_selected_values=True), MAX_ATTRIBUTES)
_SIZED_DEVICE_TYPE = replace(_DEVICE_TYPE, fields={**_DEVICE_TYPE.fields, "attributes": _SIZED_ATTRIBUTES})


@cache
def _cel_environment() -> Environment:
    return typecheck.checking_environment({"device": _DEVICE_TYPE})


def validate_expression(expression: str, path: str) -> list[Cause]:
    if len(expression) > MAX_EXPRESSION_CHARS:
        return [field.too_long(path, MAX_EXPRESSION_CHARS)]
    try:
        program = _cel_environment().compile(expression)
    except CompileError as error:
        return [field.invalid(path, expression, f"compilation failed: {error}")]
    allowed = ["cel", "CelSemanticVersions", *(["CelIncludes"] if features.enabled("DRAListTypeAttributes") else [])]
    if wrong := literal_checks.find_error(expression, program.serialized(), allowed):
        return [field.invalid(path, expression, f"compilation failed: {wrong}")]
    if program.result_type() not in ("BOOL", "DYN"):
        detail = f"must evaluate to bool or the unknown type, not {program.result_type().lower()}"
        return [field.invalid(path, expression, detail)]
    device = _SIZED_DEVICE_TYPE if features.enabled("DeviceAttributeLength") else _DEVICE_TYPE
    if cost.estimate(program.serialized(), {"device": device}) > MAX_SELECTOR_COST:
        return [field.forbidden(path, "too complex, exceeds cost limit")]
    return []
