"""Workloads and PodGroups (KEP-4671), which exist only as a beta API. They are stored, but the scheduler ignores them.

The fields of further gates, such as composite groups and topology constraints, are dropped before validation.
"""

from kubus.actors.apiserver.resources.columns.cells import AGE_COLUMN, NAME_COLUMN, string_column
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy, validate_conditions
from kubus.actors.apiserver.resources.resource import Column, Strategy
from kubus.actors.apiserver.resources.resource_builders import define_resource
from kubus.actors.apiserver.resources.validation import field
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object, get_condition

API_VERSION = "scheduling.k8s.io/v1beta1"
MAX_TEMPLATES, MAX_PRIORITY = 8, 1_000_000_000  # as in Kubernetes
_TEMPLATES_PATH = "spec.podGroupTemplates"
_IMMUTABLE_GROUP_FIELDS = ("workloadRef", "disruptionMode", "priorityClassName", "priority", "preemptionPolicy")


def _drop_preemption_policy(group: Object) -> None:
    if not features.enabled("PodGroupPriorityPolicy"):
        group.pop("preemptionPolicy", None)


def _validate_group(group: Object, path: str) -> list[Cause]:
    """Validate the fields that a PodGroup's spec shares with a template."""
    policy = group.get("schedulingPolicy") or {}
    causes = field.validate_union(policy, f"{path}.schedulingPolicy", ("basic", "gang"))
    if policy.get("gang") is not None and (count := policy["gang"].get("minCount") or 0) < 1:
        at = f"{path}.schedulingPolicy.gang.minCount"
        causes.append(field.invalid(at, count, "must be greater than or equal to 1") if count else field.required(at))
    if group.get("disruptionMode") is not None:
        causes += field.validate_union(group["disruptionMode"], f"{path}.disruptionMode", ("single", "all"))
    if "preemptionPolicy" in group:
        causes += field.one_of(f"{path}.preemptionPolicy", group["preemptionPolicy"], ("Never", "PreemptLowerPriority"))
    if name := group.get("priorityClassName"):
        causes += field.validate_name(f"{path}.priorityClassName", name, names.dns_subdomain)
    if (priority := group.get("priority") or 0) > MAX_PRIORITY and not features.enabled("PodGroupPriorityPolicy"):
        causes.append(field.invalid(f"{path}.priority", priority, f"must be less than or equal to {MAX_PRIORITY}"))
    return causes


def _validate_group_update(group: Object, old: Object, path: str) -> list[Cause]:
    """Only the size of a gang can change."""
    changed = [name for name in _IMMUTABLE_GROUP_FIELDS if group.get(name) != old.get(name)]
    causes = [field.immutable(f"{path}.{name}", None) for name in changed]
    policy, before = group.get("schedulingPolicy") or {}, old["schedulingPolicy"]
    if policy.get("basic") != before.get("basic"):
        causes.append(field.immutable(f"{path}.schedulingPolicy.basic", None))
    if (is_gang := policy.get("gang") is not None) != (before.get("gang") is not None):
        detail = "field cannot be set once created" if is_gang else "field cannot be cleared once set"
        causes.append(field.invalid(f"{path}.schedulingPolicy.gang", None, detail))
    return causes


def _validate_template(template: Object, path: str) -> list[Cause]:
    causes = field.validate_required_name(f"{path}.name", template.get("name"), names.dns_label)
    return causes + _validate_group(template, path)


def _templates_of(workload: Object) -> list[Object]:
    return (workload.get("spec") or {}).get("podGroupTemplates") or []


class WorkloadStrategy(Strategy):
    allow_unconditional_update = False

    def default(self, obj: Object) -> None:
        for template in _templates_of(obj):
            _drop_preemption_policy(template)

    def validate(self, obj: Object) -> list[Cause]:
        templates, owner = _templates_of(obj), (obj.get("spec") or {}).get("controllerRef")
        members = ("podGroupTemplates", "compositePodGroupTemplates")
        causes = field.validate_union(members[:1] if templates else (), "spec", members)
        causes += field.validate_unique_items(
            _TEMPLATES_PATH, templates, MAX_TEMPLATES, _validate_template, lambda template: template.get("name", "")
        )
        if len({(template.get("priorityClassName") or "", template.get("priority")) for template in templates}) > 1:
            causes.append(field.invalid("spec", None, "detected multiple priority configurations"))
        if owner is not None:
            if owner.get("apiGroup"):
                causes += field.validate_name("spec.controllerRef.apiGroup", owner["apiGroup"], names.dns_subdomain)
            for name in ("kind", "name"):
                causes += field.validate_required_name(
                    f"spec.controllerRef.{name}", owner.get(name), names.path_segment
                )
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        is_same_owner = (obj.get("spec") or {}).get("controllerRef") == old["spec"].get("controllerRef")
        causes = [] if is_same_owner else [field.immutable("spec.controllerRef", None)]
        before = {template["name"]: template for template in _templates_of(old)}
        for i, template in enumerate(_templates_of(obj)):
            if template.get("name") in before:
                causes += _validate_group_update(template, before[template["name"]], f"{_TEMPLATES_PATH}[{i}]")
            else:
                causes.append(field.forbidden(f"{_TEMPLATES_PATH}[{i}]", "item may not be added"))
        if before.keys() - {template.get("name") for template in _templates_of(obj)}:
            causes.append(field.forbidden(_TEMPLATES_PATH, "item may not be removed"))
        return causes


class PodGroupStrategy(StatusSubresourceStrategy):
    allow_unconditional_update = False
    tracks_generation = False

    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        if spec.get("disruptionMode") is None:
            spec["disruptionMode"] = {"single": {}}
        _drop_preemption_policy(spec)

    def validate(self, obj: Object) -> list[Cause]:
        causes = _validate_group(obj["spec"], "spec")
        if (reference := obj["spec"].get("workloadRef")) is not None:
            for name, check in (("workloadName", names.dns_subdomain), ("templateName", names.dns_label)):
                causes += field.validate_required_name(f"spec.workloadRef.{name}", reference.get(name), check)
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return _validate_group_update(obj["spec"], old["spec"], "spec")

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        return validate_conditions(obj["status"].get("conditions"), "status.conditions")


def _status_cell(group: Object, now: float) -> str:
    conditions = (group.get("status") or {}).get("conditions")
    if disruption := get_condition(conditions, "DisruptionTarget"):
        return str(disruption["reason"])
    scheduled = get_condition(conditions, "PodGroupInitiallyScheduled")
    return "Pending" if scheduled is None else "Scheduled" if scheduled["status"] == "True" else "Unschedulable"


WORKLOADS = define_resource(
    API_VERSION, "Workload", "workloads", strategy=WorkloadStrategy(), columns=(NAME_COLUMN, AGE_COLUMN)
)
POD_GROUPS = define_resource(
    API_VERSION,
    "PodGroup",
    "podgroups",
    status=True,
    strategy=PodGroupStrategy(),
    columns=(
        NAME_COLUMN,
        Column("Policy", lambda group, now: "Gang" if "gang" in group["spec"]["schedulingPolicy"] else "Basic"),
        string_column("Workload", "spec.workloadRef.workloadName"),
        Column("Status", _status_cell),
        AGE_COLUMN,
    ),
)
