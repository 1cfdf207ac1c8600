"""The LimitRanger plugin, which applies a namespace's LimitRanges to Pods and PersistentVolumeClaims.

`apply_limit_range_defaults` runs before object validation, and `check_limit_ranges` runs after it.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from kubus.actors.apiserver.admission.attributes import CREATE, AdmissionAttributes
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.api.meta import Object
from kubus.api.objects.quota.amounts import Amount, Amounts, amounts
from kubus.api.objects.quota.pod_resources import pod_limits, pod_requests

LIMIT_RANGER_ANNOTATION = "kubernetes.io/limit-ranger"
_CONTAINER_FIELDS = (("containers", "container"), ("initContainers", "init container"))


def set_default_resources(pod: Object, limit_range: Object) -> None:
    """Set default requests and limits on containers that omit them, and record that in an annotation."""
    requests: dict[str, str] = {}
    limits: dict[str, str] = {}
    for item in _limit_range_items_of_type(limit_range, "Container"):
        requests |= item.get("defaultRequest") or {}
        limits |= item.get("default") or {}
    if not requests and not limits:
        return
    messages: list[str] = []
    for part, what in _CONTAINER_FIELDS:
        for container in pod["spec"].get(part) or ():
            messages += _set_container_defaults(container, requests, limits, what)
    if messages:
        annotations = pod["metadata"].setdefault("annotations", {})
        annotations[LIMIT_RANGER_ANNOTATION] = "LimitRanger plugin set: " + "; ".join(messages)


def pod_limit_violations(pod: Object, limit_range: Object) -> list[str]:
    """Return a message for each LimitRange constraint that the Pod violates."""
    found: list[str] = []
    for item in (limit_range.get("spec") or {}).get("limits") or ():
        if item.get("type") == "Container":
            for part, _ in _CONTAINER_FIELDS:
                for container in pod["spec"].get(part) or ():
                    found += _constraint_violations(
                        item,
                        _container_resource_amounts(container, "requests"),
                        _container_resource_amounts(container, "limits"),
                    )
        elif item.get("type") == "Pod":
            without_overhead = {"spec": pod["spec"] | {"overhead": None}}
            found += _constraint_violations(item, pod_requests(without_overhead), pod_limits(without_overhead))
    return found


def pvc_limit_violations(claim: Object, limit_range: Object) -> list[str]:
    """Return a message for each LimitRange constraint that the PersistentVolumeClaim violates."""
    found: list[str] = []
    kind = "PersistentVolumeClaim"
    requests = _container_resource_amounts(claim["spec"], "requests")
    for item in _limit_range_items_of_type(limit_range, kind):
        for bound, word in (("min", "minimum"), ("max", "maximum")):
            for name, enforced in amounts(item.get(bound)).items():
                request = requests.get(name)
                if request is None:
                    found.append(f"{word} {name} usage per {kind} is {enforced}.  No request is specified")
                elif (request.value < enforced.value) if bound == "min" else (request.value > enforced.value):
                    found.append(f"{word} {name} usage per {kind} is {enforced}, but request is {request}")
    return found


def join_messages(violations: list[str]) -> str:
    """Join LimitRange violation messages into one message without duplicates. Several are enclosed in brackets."""
    unique = list(dict.fromkeys(violations))
    return unique[0] if len(unique) == 1 else f"[{', '.join(unique)}]"


def _limit_range_items_of_type(limit_range: Object, kind: str) -> Iterable[Object]:
    return (item for item in (limit_range.get("spec") or {}).get("limits") or () if item.get("type") == kind)


def _set_container_defaults(
    container: Object, requests: Mapping[str, str], limits: Mapping[str, str], what: str
) -> list[str]:
    resources = container.setdefault("resources", {})
    messages: list[str] = []
    for side, word, defaults in (("requests", "request", requests), ("limits", "limit", limits)):
        present = resources.get(side) or {}
        missing = sorted(name for name in defaults if name not in present)
        if missing:
            resources[side] = present | {name: defaults[name] for name in missing}
            messages.append(f"{', '.join(missing)} {word} for {what} {container['name']}")
    return messages


def _constraint_violations(item: Object, requests: Amounts, limits: Amounts) -> list[str]:
    kind = item["type"]
    found: list[str] = []
    for name, enforced in amounts(item.get("min")).items():
        found += _min_violations(name, kind, enforced, requests.get(name), limits.get(name))
    for name, enforced in amounts(item.get("max")).items():
        found += _max_violations(name, kind, enforced, requests.get(name), limits.get(name))
    for name, enforced in amounts(item.get("maxLimitRequestRatio")).items():
        found += _ratio_violations(name, kind, enforced, requests.get(name), limits.get(name))
    return found


def _min_violations(name: str, kind: str, enforced: Amount, request: Amount | None, limit: Amount | None) -> list[str]:
    start = f"minimum {name} usage per {kind} is {enforced}"
    if request is None:
        return [f"{start}.  No request is specified"]
    if request.value < enforced.value:
        return [f"{start}, but request is {request}"]
    if limit is not None and limit.value < enforced.value:
        return [f"{start}, but limit is {limit}"]
    return []


def _max_violations(name: str, kind: str, enforced: Amount, request: Amount | None, limit: Amount | None) -> list[str]:
    start = f"maximum {name} usage per {kind} is {enforced}"
    if limit is None:
        return [f"{start}.  No limit is specified"]
    if limit.value > enforced.value:
        return [f"{start}, but limit is {limit}"]
    if request is not None and request.value > enforced.value:
        return [f"{start}, but request is {request}"]
    return []


def _ratio_violations(
    name: str, kind: str, enforced: Amount, request: Amount | None, limit: Amount | None
) -> list[str]:
    start = f"{name} max limit to request ratio per {kind} is {enforced}"
    if request is None or not request.value:
        return [f"{start}, but no request is specified or request is 0"]
    if limit is None or not limit.value:
        return [f"{start}, but no limit is specified or limit is 0"]
    ratio = limit.value / request.value
    return [f"{start}, but provided ratio is {ratio:.6f}"] if ratio > enforced.value else []


def _container_resource_amounts(part: Mapping[str, Any], side: str) -> Amounts:
    return amounts((part.get("resources") or {}).get(side))


LIMIT_RANGES_PREFIX = b"/registry/limitranges/"
RESIZE_SUBRESOURCE = "resize"


async def apply_limit_range_defaults(attrs: AdmissionAttributes, pod: Object, _: None) -> None:
    for limit_range in _namespace_limit_ranges(attrs):
        await offload_if_large(attrs.size_bytes, set_default_resources, pod, limit_range)


async def apply_defaults_to_resize(attrs: AdmissionAttributes, pod: Object, _: Object) -> None:
    """Set the defaults of a resized Pod. A resize cannot change the annotation that lists them."""
    await apply_limit_range_defaults(attrs, {"metadata": {}, "spec": pod["spec"]}, None)


async def check_limit_ranges(attrs: AdmissionAttributes, obj: Object, _: Object | None) -> None:
    """Deny an object that violates a LimitRange. Pods are checked only on create and resize, when resources change."""
    ranges = _namespace_limit_ranges(attrs)
    if not ranges:
        return
    if attrs.operation != CREATE and "deletionTimestamp" in obj["metadata"]:
        return  # a LimitRange must not block the removal of finalizers
    is_pod = attrs.resource.plural == "pods"
    if is_pod and attrs.operation != CREATE and attrs.subresource != RESIZE_SUBRESOURCE:
        return
    for limit_range in ranges:
        violations = pod_limit_violations if is_pod else pvc_limit_violations
        found = await offload_if_large(attrs.size_bytes, violations, obj, limit_range)
        if found:
            raise attrs.forbidden(join_messages(found))


def _namespace_limit_ranges(attrs: AdmissionAttributes) -> list[Object]:
    cache = attrs.deps.cache.for_prefix(LIMIT_RANGES_PREFIX)
    if not cache.entries:
        return []
    return [
        entry.content() for entry in cache.entries_with_prefix(LIMIT_RANGES_PREFIX + attrs.namespace.encode() + b"/")
    ]
