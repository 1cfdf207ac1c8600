"""Workloads and PodGroups (KEP-4671), which exist only as a beta API. They are stored, but the scheduler ignores them.

The rules are those that the markers of k8s.io/api declare.
"""

from collections.abc import Callable

from kubus.actors.apiserver.resources.columns.cells import AGE_COLUMN, NAME_COLUMN
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy, validate_conditions
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.resource_builders import define_resource
from kubus.actors.apiserver.resources.validation import field
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object

API_VERSION = "scheduling.k8s.io/v1beta1"
MAX_TEMPLATES = 8  # Kubernetes' limit
MAX_USER_PRIORITY = 1_000_000_000  # higher priorities are reserved for the system classes
_IMMUTABLE_FIELDS = ("workloadRef", "disruptionMode", "priorityClassName", "priority", "preemptionPolicy")


def _validate_names(holder: Object, path: str, **checks: Callable[[str], list[str]]) -> list[Cause]:
    """Check the names that are set. The schema requires those that must be."""
    return [
        cause
        for name, check in checks.items()
        if holder.get(name)
        for cause in field.validate_name(f"{path}.{name}", holder[name], check)
    ]


def _drop_preemption_policy(group: Object) -> None:
    if not features.enabled("PodGroupPriorityPolicy"):
        group.pop("preemptionPolicy", None)


def _validate_group(group: Object, path: str) -> list[Cause]:
    """Validate what the spec of a PodGroup and a template of a Workload share."""
    policy = group.get("schedulingPolicy") or {}
    causes = field.validate_union(policy, f"{path}.schedulingPolicy", ("basic", "gang"))
    if "gang" in policy and (count := policy["gang"].get("minCount", 0)) < 1:
        at = f"{path}.schedulingPolicy.gang.minCount"
        causes.append(field.invalid(at, count, "must be greater than or equal to 1") if count else field.required(at))
    if "disruptionMode" in group:
        causes += field.validate_union(group["disruptionMode"], f"{path}.disruptionMode", ("single", "all"))
    if "preemptionPolicy" in group:
        causes += field.one_of(f"{path}.preemptionPolicy", group["preemptionPolicy"], ("Never", "PreemptLowerPriority"))
    if group.get("priority", 0) > MAX_USER_PRIORITY and not features.enabled("PodGroupPriorityPolicy"):
        detail = f"must be less than or equal to {MAX_USER_PRIORITY}"
        causes.append(field.invalid(f"{path}.priority", group["priority"], detail))
    return causes + _validate_names(group, path, name=names.dns_label, priorityClassName=names.dns_subdomain)


def _validate_group_update(group: Object, old: Object, path: str) -> list[Cause]:
    """Only the size of a gang can change."""
    causes = [field.immutable(f"{path}.{name}", None) for name in _IMMUTABLE_FIELDS if group.get(name) != old.get(name)]
    if ("basic" in (group.get("schedulingPolicy") or {})) != ("basic" in old["schedulingPolicy"]):
        causes.append(field.immutable(f"{path}.schedulingPolicy.basic", None))
    return causes


def _templates(workload: Object) -> list[Object]:
    return (workload.get("spec") or {}).get("podGroupTemplates") or []


class WorkloadStrategy(Strategy):
    def default(self, obj: Object) -> None:
        for template in _templates(obj):
            _drop_preemption_policy(template)

    def validate(self, obj: Object) -> list[Cause]:
        if not (templates := _templates(obj)):
            return field.validate_union({}, "spec", ("podGroupTemplates", "compositePodGroupTemplates"))
        checks = {"apiGroup": names.dns_subdomain, "kind": names.path_segment, "name": names.path_segment}
        causes = _validate_names(obj["spec"].get("controllerRef") or {}, "spec.controllerRef", **checks)
        return causes + field.validate_unique_items(
            "spec.podGroupTemplates", templates, MAX_TEMPLATES, _validate_group, lambda each: each.get("name", "")
        )

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        causes, before = [], {template["name"]: template for template in _templates(old)}
        if (obj.get("spec") or {}).get("controllerRef") != old["spec"].get("controllerRef"):
            causes.append(field.immutable("spec.controllerRef", None))
        for i, template in enumerate(_templates(obj)):
            if (name := template.get("name")) in before:
                causes += _validate_group_update(template, before[name], f"spec.podGroupTemplates[{i}]")
            else:
                causes.append(field.forbidden(f"spec.podGroupTemplates[{i}]", "item may not be added"))
        if before.keys() - {template.get("name") for template in _templates(obj)}:
            causes.append(field.forbidden("spec.podGroupTemplates", "item may not be removed"))
        return causes


class PodGroupStrategy(StatusSubresourceStrategy):
    def default(self, obj: Object) -> None:
        obj.setdefault("spec", {}).setdefault("disruptionMode", {"single": {}})
        _drop_preemption_policy(obj["spec"])

    def validate(self, obj: Object) -> list[Cause]:
        checks = {"workloadName": names.dns_subdomain, "templateName": names.dns_label}
        causes = _validate_names(obj["spec"].get("workloadRef") or {}, "spec.workloadRef", **checks)
        return causes + _validate_group(obj["spec"], "spec")

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return _validate_group_update(obj["spec"], old["spec"], "spec")

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        return validate_conditions(obj["status"].get("conditions"), "status.conditions")


_COLUMNS = (NAME_COLUMN, AGE_COLUMN)
WORKLOADS = define_resource(API_VERSION, "Workload", "workloads", strategy=WorkloadStrategy(), columns=_COLUMNS)
POD_GROUPS = define_resource(
    API_VERSION, "PodGroup", "podgroups", status=True, strategy=PodGroupStrategy(), columns=_COLUMNS
)
