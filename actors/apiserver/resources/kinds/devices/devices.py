"""Strategies for DeviceClasses, ResourceClaims, ResourceClaimTemplates and ResourceSlices (KEP-4381)."""

from kubus.actors.apiserver.resources.kinds.devices.device_claims import set_claim_defaults, validate_claim
from kubus.actors.apiserver.resources.kinds.devices.device_common import (
    MAX_CONFIGURATIONS,
    validate_configuration,
    validate_selectors,
)
from kubus.actors.apiserver.resources.kinds.devices.device_slices import validate_slice
from kubus.actors.apiserver.resources.kinds.devices.device_status import validate_claim_status
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api.errors import Cause
from kubus.api.meta import Object, rfc3339
from kubus.api.objects.effective_resources import is_extended_resource
from kubus.runtime import cluster_time


class DeviceClassStrategy(StatusSubresourceStrategy):
    def default(self, obj: Object) -> None:
        obj.setdefault("spec", {})

    def prepare_for_create(self, obj: Object) -> None:
        obj["metadata"]["generation"] = 1

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        causes = validate_selectors(spec.get("selectors") or [], "spec.selectors")
        causes += field.validate_items(
            "spec.config", spec.get("config") or [], MAX_CONFIGURATIONS, validate_configuration
        )
        name = spec.get("extendedResourceName")
        if name is not None and not is_extended_resource(name):
            detail = "must be a valid extended resource name"
            causes.append(field.invalid("spec.extendedResourceName", name, detail))
        return causes


class ResourceClaimStrategy(StatusSubresourceStrategy):
    tracks_generation = False
    ratchets = True

    def default(self, obj: Object) -> None:
        set_claim_defaults(obj.setdefault("spec", {}))

    def validate(self, obj: Object) -> list[Cause]:
        return validate_claim(obj["spec"], "spec")

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        causes = go_structs.validate_immutable_fields(obj, old, "resource_v1.ResourceClaim", ("spec",))
        return causes and self.validate(obj) + causes

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        return validate_claim_status(obj, old)


class ResourceClaimTemplateStrategy(Strategy):
    ratchets = True

    def default(self, obj: Object) -> None:
        set_claim_defaults(obj.setdefault("spec", {}).setdefault("spec", {}))

    def validate(self, obj: Object) -> list[Cause]:
        return validate_claim(obj["spec"]["spec"], "spec.spec")

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        causes = go_structs.validate_immutable_fields(obj, old, "resource_v1.ResourceClaimTemplate", ("spec",))
        return causes and self.validate(obj) + causes


class ResourceSliceStrategy(StatusSubresourceStrategy):
    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        spec.setdefault("pool", {}).setdefault("generation", 0)
        for device in spec.get("devices") or ():
            for taint in device.get("taints") or ():
                taint.setdefault("timeAdded", rfc3339(cluster_time.wall()))

    def prepare_for_create(self, obj: Object) -> None:
        obj["metadata"]["generation"] = 1

    def validate(self, obj: Object) -> list[Cause]:
        return validate_slice(obj["spec"])

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        spec, before = obj["spec"], old["spec"]
        causes = go_structs.validate_immutable_fields(
            spec["pool"], before.get("pool") or {}, "resource_v1.ResourcePool", ("name",), "spec.pool."
        )
        return causes + go_structs.validate_immutable_fields(
            spec, before, "resource_v1.ResourceSliceSpec", ("driver", "nodeName"), "spec."
        )
