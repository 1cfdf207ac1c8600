"""The strategy for DeviceTaintRules, with which an administrator taints the devices of any driver (KEP-5055)."""

from kubus.actors.apiserver.resources.kinds.devices.device_common import (
    validate_dns_label,
    validate_pool_name,
    validate_taint,
)
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy, validate_conditions
from kubus.actors.apiserver.resources.kinds.storage.volume_sources import validate_driver_name
from kubus.actors.apiserver.resources.validation import field
from kubus.api import features
from kubus.api.errors import Cause
from kubus.api.meta import Object, rfc3339
from kubus.runtime import cluster_time

MAX_CONDITIONS = 8  # Kubernetes' limit
_SELECTOR_RULES = {"driver": validate_driver_name, "pool": validate_pool_name, "device": validate_dns_label}


class DeviceTaintRuleStrategy(StatusSubresourceStrategy):
    def default(self, obj: Object) -> None:
        obj.setdefault("spec", {}).setdefault("taint", {}).setdefault("timeAdded", rfc3339(cluster_time.wall()))

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        """Tolerations count from the time at which the taint got its effect, unless the client sets another time."""
        taint, before = obj["spec"]["taint"], old["spec"]["taint"]
        if taint.get("effect") != before["effect"] and taint["timeAdded"] == before["timeAdded"]:
            taint["timeAdded"] = rfc3339(cluster_time.wall())
        super().prepare_for_update(obj, old)

    def validate(self, obj: Object) -> list[Cause]:
        selector, causes = obj["spec"].get("deviceSelector") or {}, []
        for name, rule in _SELECTOR_RULES.items():
            if name in selector:
                causes += rule(selector[name], f"spec.deviceSelector.{name}")
                if "all" in selector:
                    causes.append(field.forbidden(f"spec.deviceSelector.{name}", "may not be set when all is set"))
        if selector.get("all") is False:
            causes.append(field.invalid("spec.deviceSelector.all", False, "must not be equal to false"))
        return causes + validate_taint(obj["spec"]["taint"], "spec.taint")

    def warnings(self, obj: Object) -> list[str]:
        if obj["spec"].get("deviceSelector") == {} and features.enabled("ExplicitAllDevicesSelector"):
            return ["spec.deviceSelector: an empty selector matches every device from every driver in the cluster"]
        return []

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        conditions = obj["status"].get("conditions") or []
        if len(conditions) > MAX_CONDITIONS:
            return [field.too_many("status.conditions", len(conditions), MAX_CONDITIONS)]
        return validate_conditions(conditions, "status.conditions")
