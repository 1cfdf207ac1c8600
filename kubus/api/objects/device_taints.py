"""Matches DeviceTaintRules to devices. Earlier releases defined `tolerates` here, so it is exported too."""

from kubus.api import features
from kubus.api.objects.taints import tolerates
from kubus.runtime.objects import Object, ReadOnlyObject

__all__ = ["TAINT_RULES", "Object", "has_taint_rules", "rule_selects", "tolerates"]

TAINT_RULES = "devicetaintrules.resource.k8s.io"


def has_taint_rules() -> bool:
    return features.enabled("DRADeviceTaintRules")


def rule_selects(rule: ReadOnlyObject, driver: str, pool: str, device: str) -> bool:
    """An empty selector selects all devices, and a missing one selects none."""
    selector = rule["spec"].get("deviceSelector")
    return selector is not None and selector.items() <= {("driver", driver), ("pool", pool), ("device", device)}
