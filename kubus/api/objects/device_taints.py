"""Matches DeviceTaintRules to devices."""

from kubus.api import features
from kubus.runtime.objects import ReadOnlyObject

TAINT_RULES = "devicetaintrules.resource.k8s.io"


def has_taint_rules() -> bool:
    return features.enabled("DRADeviceTaintRules")


def rule_selects(rule: ReadOnlyObject, driver: str, pool: str, device: str) -> bool:
    """An empty selector selects all devices, as one with `all` does, and a missing one selects none."""
    selector = rule["spec"].get("deviceSelector")
    matching = {("all", True), ("driver", driver), ("pool", pool), ("device", device)}
    return selector is not None and selector.items() <= matching
