"""Computes how much of a device's capacity a request consumes, rounded up by the driver's request policy.

A request without an amount consumes the policy's default, or else the full capacity. Only devices that allow multiple
allocations are consumed partially. Other devices just need enough capacity.
"""

from collections.abc import Mapping
from decimal import Decimal
from typing import TYPE_CHECKING

from kubus.actors.scheduler.devices.device import QUANTITY_DECIMAL_PLACES, Device, qualified_name, to_nano_units
from kubus.api.quantity import format_quantity

if TYPE_CHECKING:
    from kubus.api_types.resource_v1 import CapacityRequestPolicyRange, DeviceCapacity

Amounts = Mapping[str, int]  # qualified capacity name -> amount in nano-units


def consumed_capacity(device: Device, requested: Mapping[str, str], used: Amounts) -> dict[str, str] | None:
    """Return the amount that a request consumes of each of the device's capacities, or None if one is insufficient."""
    offered = device.spec.get("capacity") or {}
    wanted = {qualified_name(name, device.id.driver): amount for name, amount in requested.items()}
    if wanted.keys() - {qualified_name(name, device.id.driver) for name in offered}:
        return None
    taken = {}
    for name, capacity in offered.items():
        qualified = qualified_name(name, device.id.driver)
        amount = _apply_request_policy(wanted.get(qualified), capacity)
        free = to_nano_units(capacity["value"]) - used.get(qualified, 0)
        if amount is None or not 0 <= to_nano_units(amount) <= free:  # a negative amount would add capacity
            return None
        taken[name] = amount
    return taken


def parse_consumed_capacity(consumed: Mapping[str, str], device: Device) -> dict[str, int]:
    return {qualified_name(name, device.id.driver): to_nano_units(amount) for name, amount in consumed.items()}


def _apply_request_policy(wanted: str | None, capacity: DeviceCapacity) -> str | None:
    """Round a requested amount of device capacity by the request policy. Return None if the policy forbids it."""
    policy = capacity.get("requestPolicy") or {}
    if wanted is None:
        return str(policy.get("default") or capacity["value"])
    if policy.get("validValues"):
        return next((value for value in policy["validValues"] if to_nano_units(value) >= to_nano_units(wanted)), None)
    return _round_to_valid_range(wanted, policy["validRange"]) if policy.get("validRange") else wanted


def _round_to_valid_range(wanted: str, limits: CapacityRequestPolicyRange) -> str | None:
    minimum, step = limits["min"], limits.get("step")
    if to_nano_units(wanted) <= to_nano_units(minimum):
        amount = minimum
    else:
        amount = _round_up_to_step(wanted, minimum, step) if step else wanted
    return None if limits.get("max") is not None and to_nano_units(amount) > to_nano_units(limits["max"]) else amount


def _round_up_to_step(wanted: str, minimum: str, step: str) -> str:
    steps = -(-(to_nano_units(wanted) - to_nano_units(minimum)) // to_nano_units(step))
    return _format_nano_quantity(to_nano_units(minimum) + steps * to_nano_units(step), like=step)


def _format_nano_quantity(amount: int, like: str) -> str:
    return format_quantity(Decimal(amount).scaleb(-QUANTITY_DECIMAL_PLACES), binary=like.endswith("i"))
