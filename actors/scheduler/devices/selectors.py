"""Evaluates CEL device selectors, which the API server has already validated and limited in cost.

An expression can read `device.driver`, `device.attributes[DOMAIN].NAME` and `device.capacity[DOMAIN].NAME`. Unknown
domains are empty maps, as in Kubernetes. Results are cached per device, and the CEL library is imported on first use.
"""

from kubus.actors.scheduler.devices.device import Device, qualified_name
from kubus.actors.scheduler.devices.requests import AllocationError, DeviceSelector
from kubus.api import features
from kubus.api.meta import Object

# Cached results per device; bounded because claims can contain arbitrary expressions.
MAX_CACHED_RESULTS_PER_DEVICE = 32
MISSING_KEY_HINT = (
    "consider using CEL optional chaining (.? followed by orValue()) "
    "or guarding the check with has() for optional fields"
)


def device_matches_selectors(selectors: tuple[DeviceSelector, ...], device: Device) -> bool:
    """Return whether the device matches all selectors. Raises AllocationError if one fails to compile or evaluate."""
    return all(_evaluate_selector_cached(selector, device) for selector in selectors)


def _evaluate_selector_cached(selector: DeviceSelector, device: Device) -> bool:
    known = device.selector_results.get(selector.expression)
    if known is None:
        if len(device.selector_results) >= MAX_CACHED_RESULTS_PER_DEVICE:
            device.selector_results.clear()
        known = device.selector_results[selector.expression] = _evaluate_selector(selector, device)
    return known


def _evaluate_selector(selector: DeviceSelector, device: Device) -> bool:
    from kubus.cel.environment import prechecked_environment
    from kubus.cel.errors import CelError, CompileError, NoSuchKeyError

    what = f"{selector.owner}: selector #{selector.number}"
    try:
        result = prechecked_environment("device").compile(selector.expression).evaluate({"device": _cel_device(device)})
    except CompileError as error:
        raise AllocationError(f"{what}: CEL compile error: {error}") from error
    except CelError as error:
        raise _runtime_error(what, device, str(error), lacks_key=isinstance(error, NoSuchKeyError)) from error
    if not isinstance(result, bool):
        raise _runtime_error(what, device, f"CEL result of type {type(result).__name__} could not be converted to bool")
    return result


def _runtime_error(selector: str, device: Device, reason: str, *, lacks_key: bool = False) -> AllocationError:
    if not features.enabled("DeviceSelectorErrorDetails"):
        return AllocationError(f"{selector}: CEL runtime error: {reason}")
    hint = f". {MISSING_KEY_HINT}" if lacks_key else ""
    return AllocationError(f"{selector} on device {device.id}: CEL runtime error: {reason}{hint}")


def _cel_device(device: Device) -> Object:
    """Convert a device to the value of the `device` variable in CEL selectors."""
    from kubus.cel.library import quantities, semantic_versions

    attributes: Object = {}
    for name, attribute in (device.spec.get("attributes") or {}).items():
        for kind, value in attribute.items():  # an attribute has exactly one value
            attributes[name] = semantic_versions.parse(attribute["version"]) if kind == "version" else value
        if "versions" in attribute:
            attributes[name] = [semantic_versions.parse(text) for text in attribute["versions"]]
    capacity = {name: quantities.parse(one["value"]) for name, one in (device.spec.get("capacity") or {}).items()}
    return {
        "driver": device.id.driver,
        "allowMultipleAllocations": device.is_shared,
        "attributes": _group_by_domain(attributes, device.id.driver),
        "capacity": _group_by_domain(capacity, device.id.driver),
    }


def _group_by_domain(values: Object, driver: str) -> Object:
    from kubus.cel.values import Domains

    found: Object = Domains()
    for name, value in values.items():
        domain, _, identifier = qualified_name(name, driver).partition("/")
        found.setdefault(domain, {})[identifier] = value
    return found
