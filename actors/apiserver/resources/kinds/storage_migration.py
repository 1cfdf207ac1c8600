"""The strategy for StorageVersionMigrations (KEP-4192), whose target and outcome cannot change."""

import re

from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy, validate_conditions
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object, true_conditions

_is_resource_version = re.compile("[1-9][0-9]{0,38}").fullmatch


class StorageVersionMigrationStrategy(StatusSubresourceStrategy):
    tracks_generation = False
    allow_unconditional_update = False

    def default(self, obj: Object) -> None:
        obj.setdefault("spec", {}).setdefault("resource", {}).setdefault("group", "")

    def validate(self, obj: Object) -> list[Cause]:
        group, plural = obj["spec"]["resource"]["group"], obj["spec"]["resource"].get("resource")
        if not plural:
            return [field.required("spec.resource.resource", "resource is required")]
        causes = field.to_causes("spec.resource.resource", plural, names.dns_label_1035(plural))
        return causes + (field.to_causes("spec.resource.group", group, names.dns_subdomain(group)) if group else [])

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return go_structs.validate_immutable_fields(obj, old, "storagemigration_v1.StorageVersionMigration", ("spec",))

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        version, conditions = obj["status"].get("resourceVersion", ""), obj["status"].get("conditions")
        causes = validate_conditions(conditions, "status.conditions")
        if version and not _is_resource_version(version):
            causes.append(
                field.invalid("status.resourceVersion", version, f"resource version is not well formed: {version}")
            )
        if (old.get("status") or {}).get("resourceVersion", version) != version:
            causes.append(field.immutable("status.resourceVersion", version))
        withdrawn = true_conditions(old) - true_conditions(obj)
        details = [
            f"{name} condition cannot be set to false once it is true"
            for kind, name in (("Succeeded", "Success"), ("Failed", "Failed"))
            if kind in withdrawn
        ]
        if {"Succeeded", "Failed"} <= true_conditions(obj):
            details.append("Both success and failed conditions cannot be true at the same time")
        return causes + field.to_causes("status.conditions", conditions, details)
