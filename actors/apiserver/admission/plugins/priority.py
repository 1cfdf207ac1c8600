"""The Priority plugin, which sets a Pod's priority from its PriorityClass or from the cluster's default class."""

import orjson

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.api import errors
from kubus.api.meta import Object

PRIORITY_CLASSES_PREFIX = b"/registry/scheduling.k8s.io/priorityclasses/"
SYSTEM_PRIORITIES = {"system-cluster-critical": 2_000_000_000, "system-node-critical": 2_000_001_000}
PREEMPT_LOWER_PRIORITY = "PreemptLowerPriority"
_GLOBAL_DEFAULT_MARKER = b'"globalDefault":true'


def admit_delete(attrs: AdmissionAttributes, _: None, priority_class: Object) -> None:
    if attrs.name in SYSTEM_PRIORITIES:
        raise attrs.forbidden("this is a system priority class and cannot be deleted")


def restore_pod_priority(attrs: AdmissionAttributes, pod: Object, old: Object) -> None:
    """Restore the priority of a Pod if an update omits it."""
    for name in ("priority", "preemptionPolicy"):
        if name in old["spec"]:
            pod["spec"].setdefault(name, old["spec"][name])


def set_pod_priority(attrs: AdmissionAttributes, pod: Object, _: None) -> None:
    spec = pod["spec"]
    name, value, policy = _resolve_priority_class(attrs, spec.get("priorityClassName", ""))
    if name:
        spec["priorityClassName"] = name
    given = spec.get("priority")
    if given is not None and given != value:
        raise attrs.forbidden(
            f"the integer value of priority ({given}) must not be provided in pod spec; priority admission controller "
            f"computed {value} from the given PriorityClass name"
        )
    chosen = spec.get("preemptionPolicy")
    if chosen is not None and chosen != policy:
        raise attrs.forbidden(
            f"the string value of PreemptionPolicy ({chosen}) must not be provided in pod spec; priority admission "
            f"controller computed {policy} from the given PriorityClass name"
        )
    spec["priority"], spec["preemptionPolicy"] = value, policy


def check_single_default_class(attrs: AdmissionAttributes, obj: Object, _: Object | None) -> None:
    """Deny the request if it would create a second default PriorityClass."""
    if not obj.get("globalDefault"):
        return
    default = _find_default_class(attrs)
    if default is not None and default["metadata"]["name"] != obj["metadata"]["name"]:
        raise errors.forbidden(
            "priorityclasses.scheduling.k8s.io",
            obj["metadata"]["name"],
            f"PriorityClass {default['metadata']['name']} is already marked as default. Only one default can exist",
        )


def _resolve_priority_class(attrs: AdmissionAttributes, name: str) -> tuple[str, int, str]:
    """Return the class name, priority and preemption policy for a Pod's priorityClassName, which may be empty."""
    if name in SYSTEM_PRIORITIES:
        return name, SYSTEM_PRIORITIES[name], PREEMPT_LOWER_PRIORITY
    found = attrs.deps.cache.get_content(PRIORITY_CLASSES_PREFIX, name) if name else _find_default_class(attrs)
    if found:
        return found["metadata"]["name"], found.get("value", 0), found.get("preemptionPolicy", PREEMPT_LOWER_PRIORITY)
    if name:
        raise attrs.forbidden(f"no PriorityClass with name {name} was found")
    return "", 0, PREEMPT_LOWER_PRIORITY


def _find_default_class(attrs: AdmissionAttributes) -> Object | None:
    """Return the default PriorityClass. If there are several, return the one with the lowest priority."""
    best: Object | None = None
    for entry in attrs.deps.cache.for_prefix(PRIORITY_CLASSES_PREFIX).entries.values():
        if _GLOBAL_DEFAULT_MARKER in entry.body:
            found = orjson.loads(entry.body)
            if found.get("globalDefault") and (best is None or found.get("value", 0) < best.get("value", 0)):
                best = found
    return best
