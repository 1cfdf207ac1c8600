"""Defaulting and validation for Namespaces, Nodes, Leases and RuntimeClasses."""

from typing import Any

from kubus.actors.apiserver.resources.kinds.pods.placement import validate_taints, validate_tolerations
from kubus.actors.apiserver.resources.kinds.pods.pod_warnings import DEPRECATED_LABELS
from kubus.actors.apiserver.resources.kinds.pods.resource_lists import validate_non_negative_quantity
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.resources.validation.metadata import validate_finalizers
from kubus.api import names
from kubus.api.errors import Cause


class RuntimeClassStrategy(Strategy):
    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        handler = obj.get("handler", "")
        causes = field.to_causes("handler", handler, names.dns_label(handler)) if handler else []
        for name, amount in ((obj.get("overhead") or {}).get("podFixed") or {}).items():
            causes += validate_non_negative_quantity(amount, f"overhead.podFixed[{name}]")
        scheduling = obj.get("scheduling") or {}
        for key, value in (scheduling.get("nodeSelector") or {}).items():
            at = "scheduling.nodeSelector"
            causes += field.to_causes(at, key, names.qualified_name(key))
            causes += field.to_causes(at, value, names.label_value(value))
        return causes + validate_tolerations(scheduling.get("tolerations"), "scheduling.tolerations")

    def warnings(self, obj: dict[str, Any]) -> list[str]:
        chosen = (obj.get("scheduling") or {}).get("nodeSelector") or ()
        return [f"scheduling.nodeSelector: {DEPRECATED_LABELS[key]}" for key in chosen if key in DEPRECATED_LABELS]

    def validate_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        after, before = obj.get("handler"), old.get("handler")
        return [] if after == before else [field.immutable("handler", after)]


NAMESPACE_NAME_LABEL = "kubernetes.io/metadata.name"


class NamespaceStrategy(StatusSubresourceStrategy):
    """The strategy for Namespaces. Only the finalize subresource can change spec.finalizers."""

    tracks_generation = False

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        return names.dns_label(name, prefix)

    def default(self, obj: dict[str, Any]) -> None:
        """Set the kubernetes.io/metadata.name label, overriding any value from the client."""
        if name := obj["metadata"].get("name"):
            obj["metadata"]["labels"] = {**(obj["metadata"].get("labels") or {}), NAMESPACE_NAME_LABEL: name}

    def initial_status(self, obj: dict[str, Any]) -> dict[str, Any]:
        return {"phase": "Active"}

    def prepare_for_create(self, obj: dict[str, Any]) -> None:
        super().prepare_for_create(obj)
        finalizers = (obj.get("spec") or {}).get("finalizers") or []
        if "kubernetes" not in finalizers:
            finalizers = [*finalizers, "kubernetes"]
        obj["spec"] = {"finalizers": finalizers}

    def prepare_for_update(self, obj: dict[str, Any], old: dict[str, Any]) -> None:
        super().prepare_for_update(obj, old)
        obj["spec"] = old.get("spec") or {}

    def prepare_for_subresource_update(self, subresource: str, obj: dict[str, Any], old: dict[str, Any]) -> None:
        assert subresource == "finalize", subresource
        obj["status"] = old.get("status") or {}
        obj.setdefault("spec", {})

    def validate_subresource_update(self, subresource: str, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        return validate_finalizers(obj["spec"].get("finalizers"), "spec.finalizers")

    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        return validate_finalizers((obj.get("spec") or {}).get("finalizers"), "spec.finalizers")

    def validate_status_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        phase = obj["status"].get("phase")
        if not obj["metadata"].get("deletionTimestamp") and phase != "Active":
            detail = "may only be 'Active' if `deletionTimestamp` is empty"
            return [field.invalid("status.Phase", phase, detail)]
        if obj["metadata"].get("deletionTimestamp") and phase != "Terminating":
            detail = "may only be 'Terminating' if `deletionTimestamp` is not empty"
            return [field.invalid("status.Phase", phase, detail)]
        return []


class NodeStrategy(StatusSubresourceStrategy):
    """The strategy for Nodes. The status is kept on create, because kubelets register with one."""

    tracks_generation = False
    metadata_with_status = ("annotations", "labels", "managedFields")

    def default(self, obj: dict[str, Any]) -> None:
        spec = obj.setdefault("spec", {})
        if spec.get("podCIDR") and not spec.get("podCIDRs"):
            spec["podCIDRs"] = [spec["podCIDR"]]
        elif spec.get("podCIDRs") and not spec.get("podCIDR"):
            spec["podCIDR"] = spec["podCIDRs"][0]
        status = obj.get("status")
        if status and status.get("capacity"):
            allocatable = status.setdefault("allocatable", {})
            for name, amount in status["capacity"].items():
                allocatable.setdefault(name, amount)

    def prepare_for_create(self, obj: dict[str, Any]) -> None:
        obj.setdefault("status", {})

    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        spec = obj.get("spec") or {}
        causes = validate_taints(spec.get("taints"), "spec.taints")
        blocks = spec.get("podCIDRs") or []
        for i, block in enumerate(blocks):
            causes += field.to_causes(f"spec.podCIDRs[{i}]", block, names.cidr(block))
        if blocks and spec.get("podCIDR") != blocks[0]:
            causes.append(field.invalid("spec.podCIDRs", blocks, "first value must match `podCIDR`"))
        families = [":" in block for block in blocks]
        if len(blocks) > 2 or len(set(families)) < len(families):
            detail = "may specify no more than one CIDR for each IP family"
            causes.append(field.invalid("spec.podCIDRs", blocks, detail))
        return causes + self._validate_capacity(obj.get("status") or {})

    def _validate_capacity(self, status: dict[str, Any]) -> list[Cause]:
        causes = []
        for kind in ("capacity", "allocatable"):
            for name, amount in (status.get(kind) or {}).items():
                causes += validate_non_negative_quantity(amount, f"status.{kind}[{name}]")
        return causes

    def validate_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        spec, before = obj.get("spec") or {}, old.get("spec") or {}
        causes = []
        for name, shown in (("podCIDRs", "podCIDR"), ("providerID", "providerID")):
            if before.get(name) and spec.get(name) != before[name]:
                detail = f'node updates may not change {shown} except from "" to valid'
                causes.append(field.forbidden(f"spec.{name}", detail))
        return causes

    def validate_status_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        return self._validate_capacity(obj.get("status") or {})


class LeaseStrategy(Strategy):
    finalizers_are_ours = False
    allow_create_on_update = True
    allow_unconditional_update = False

    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        spec = obj.get("spec") or {}
        causes = []
        if spec.get("leaseDurationSeconds", 1) <= 0:
            causes.append(
                field.invalid("spec.leaseDurationSeconds", spec["leaseDurationSeconds"], "must be greater than 0")
            )
        causes += field.non_negative("spec.leaseTransitions", spec.get("leaseTransitions"))
        return causes
