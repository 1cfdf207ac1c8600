"""Defaulting and validation for Namespaces, Nodes, Leases and RuntimeClasses."""

from kubus.actors.apiserver.resources.kinds.pods.placement import validate_taints, validate_tolerations
from kubus.actors.apiserver.resources.kinds.pods.pod_warnings import DEPRECATED_LABELS
from kubus.actors.apiserver.resources.kinds.pods.resource_lists import round_up_quantities, validate_quantity
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.actors.apiserver.resources.validation.metadata import validate_finalizers
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.objects.leases import OLDEST_EMULATION_VERSION


class RuntimeClassStrategy(Strategy):
    requires_qualified_finalizers = False
    allow_unconditional_update = False
    allow_create_on_update = True

    def validate(self, obj: Object) -> list[Cause]:
        causes = field.validate_name("handler", obj.get("handler"), names.dns_label)
        tolerations, at = (obj.get("scheduling") or {}).get("tolerations") or [], "scheduling.tolerations"
        identities = (frozenset(item for item in one.items() if item[0] != "tolerationSeconds") for one in tolerations)
        causes += validate_tolerations(tolerations, f"{at}.tolerations")  # Kubernetes repeats the field's name
        for i in field.duplicate_indexes(identities):
            causes.append(field.duplicate(f"{at}[{i}]", go_structs.format_struct(tolerations[i], "core_v1.Toleration")))
        return causes

    def warnings(self, obj: Object) -> list[str]:
        chosen = (obj.get("scheduling") or {}).get("nodeSelector") or ()
        return [f"scheduling.nodeSelector: {DEPRECATED_LABELS[key]}" for key in chosen if key in DEPRECATED_LABELS]

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return go_structs.validate_immutable_fields(obj, old, "node_v1.RuntimeClass", ("handler",))


NAMESPACE_NAME_LABEL = "kubernetes.io/metadata.name"


class NamespaceStrategy(StatusSubresourceStrategy):
    """The strategy for Namespaces. Only the finalize subresource can change spec.finalizers."""

    tracks_generation = False

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        return names.dns_label(name, prefix)

    def default(self, obj: Object) -> None:
        """Set the kubernetes.io/metadata.name label, overriding any value from the client."""
        obj.setdefault("status", {}).setdefault("phase", "Active")
        if name := obj["metadata"].get("name"):
            obj["metadata"]["labels"] = {**(obj["metadata"].get("labels") or {}), NAMESPACE_NAME_LABEL: name}

    def initial_status(self, obj: Object) -> Object:
        return {"phase": "Active"}

    def prepare_for_create(self, obj: Object) -> None:
        super().prepare_for_create(obj)
        finalizers = (obj.get("spec") or {}).get("finalizers") or []
        if "kubernetes" not in finalizers:
            finalizers = [*finalizers, "kubernetes"]
        obj["spec"] = {"finalizers": finalizers}

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        super().prepare_for_update(obj, old)
        obj["spec"] = old.get("spec") or {}

    def prepare_for_subresource_update(self, subresource: str, obj: Object, old: Object) -> None:
        assert subresource == "finalize", subresource
        obj["status"] = old.get("status") or {}
        obj.setdefault("spec", {})

    def validate_subresource_update(self, subresource: str, obj: Object, old: Object) -> list[Cause]:
        return validate_finalizers(obj["spec"].get("finalizers"), "spec.finalizers")

    def validate(self, obj: Object) -> list[Cause]:
        return validate_finalizers((obj.get("spec") or {}).get("finalizers"), "spec.finalizers")

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        phase = obj["status"].get("phase")
        if not obj["metadata"].get("deletionTimestamp") and phase != "Active":
            detail = "may only be 'Active' if `deletionTimestamp` is empty"
            return [field.invalid("status.Phase", phase, detail)]
        if obj["metadata"].get("deletionTimestamp") and phase != "Terminating":
            detail = "may only be 'Terminating' if `deletionTimestamp` is not empty"
            return [field.invalid("status.Phase", phase, detail)]
        return []


class NodeStrategy(StatusSubresourceStrategy):
    """Defaulting and validation for Nodes. A create request may set the status, because a registering kubelet does."""

    tracks_generation = False

    def default(self, obj: Object) -> None:
        """Keep podCIDR equal to podCIDRs[0]. If they differ, use podCIDR, because older clients set only that."""
        spec, status = obj.setdefault("spec", {}), obj.get("status") or {}
        first = (spec.get("podCIDRs") or [""])[0]
        if spec.get("podCIDR", first) != first:
            spec["podCIDRs"] = [spec["podCIDR"]]
        elif first:
            spec["podCIDR"] = first
        round_up_quantities(status, "capacity", "allocatable")
        if status.get("capacity"):
            status.setdefault("allocatable", dict(status["capacity"]))

    def prepare_for_create(self, obj: Object) -> None:
        self._default_empty_allocatable(obj.setdefault("status", {}))

    def prepare_for_status_update(self, obj: Object, old: Object) -> None:
        super().prepare_for_status_update(obj, old)
        self._default_empty_allocatable(obj["status"])

    def _default_empty_allocatable(self, status: Object) -> None:
        """Kubernetes sets this default only when it reads the stored Node, so no field manager owns it."""
        if status.get("allocatable") == {}:
            del status["allocatable"]
            if status.get("capacity"):
                status["allocatable"] = dict(status["capacity"])

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        causes = validate_taints(spec.get("taints"), "metadata.taints")  # the path that Kubernetes reports
        blocks = spec.get("podCIDRs") or []
        for i, block in enumerate(blocks):
            causes += field.to_causes(f"spec.podCIDRs[{i}]", block, names.legacy_cidr(block))
        malformed = [i for i, block in enumerate(blocks) if len(blocks) > 1 and "/" not in block]
        for i in malformed[:1]:
            reason = f"invalid CIDR[{i}]: <nil> (invalid CIDR address: {blocks[i][: field.MAX_VALUE_CHARS]})"
            detail = f"invalid PodCIDRs. failed to check with dual stack with error:{reason}"
            causes.append(field.internal("spec.podCIDRs", detail))
        if malformed or len({":" in block for block in blocks}) < len(blocks):
            causes.append(
                field.invalid("spec.podCIDRs", blocks, "may specify no more than one CIDR for each IP family")
            )
        status = obj.get("status") or {}
        swap = ((status.get("nodeInfo") or {}).get("swap") or {}).get("capacity")
        if swap is not None and swap <= 0:
            causes.append(field.invalid("status.nodeInfo.swap.capacity", swap, "must be greater than zero"))
        return causes + self._validate_capacity(status)

    def warnings(self, obj: Object) -> list[str]:
        is_set = obj["spec"].get("externalID")
        return ["spec.externalID: this field is deprecated, and is unused by Kubernetes"] if is_set else []

    def _validate_capacity(self, status: Object) -> list[Cause]:
        causes = []
        for kind in ("capacity", "allocatable"):
            for name, amount in (status.get(kind) or {}).items():
                causes += validate_quantity(name, amount, f"status.{kind}.{name}")
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        spec, before = obj.get("spec") or {}, old.get("spec") or {}
        causes = []
        for name, shown in (("podCIDRs", "podCIDR"), ("providerID", "providerID")):
            if before.get(name) and spec.get(name) != before[name]:
                detail = f'node updates may not change {shown} except from "" to valid'
                causes.append(field.forbidden(f"spec.{name}", detail))
        if spec.get("externalID") != before.get("externalID"):
            causes.append(field.forbidden("spec.externalID", "may not be updated"))
        return causes

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        addresses = obj["status"].get("addresses") or []
        repeated = field.duplicate_indexes((one.get("type"), one.get("address")) for one in addresses)
        causes = [
            field.duplicate(f"status.addresses[{i}]", go_structs.format_struct(addresses[i], "core_v1.NodeAddress"))
            for i in repeated
        ]
        return causes + self._validate_capacity(obj["status"])


class LeaseStrategy(Strategy):
    requires_qualified_finalizers = False
    allow_create_on_update = True
    allow_unconditional_update = False

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj.get("spec") or {}
        causes = []
        if spec.get("leaseDurationSeconds", 1) <= 0:
            causes.append(
                field.invalid("spec.leaseDurationSeconds", spec["leaseDurationSeconds"], "must be greater than 0")
            )
        causes += field.non_negative("spec.leaseTransitions", spec.get("leaseTransitions"))
        if "strategy" in spec:
            causes += validate_election_strategy(spec["strategy"])
        if spec.get("preferredHolder") and not spec.get("strategy"):
            causes.append(field.forbidden("spec.preferredHolder", "may only be specified if `strategy` is defined"))
        return causes


def validate_election_strategy(strategy: str) -> list[Cause]:
    at = "spec.strategy.strategy"  # Kubernetes repeats the field's name
    if "/" in strategy:
        return field.to_causes(at, strategy, names.qualified_name(strategy))
    return field.one_of(at, strategy, (OLDEST_EMULATION_VERSION,))
