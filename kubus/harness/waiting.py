"""The conditions that `Cluster.wait` waits for. Each check returns why it is not met yet, or "" if it is."""

from collections.abc import Callable
from typing import Any

from kubus.api.client import ApiClient
from kubus.api.meta import Object, key_of
from kubus.api.objects.rollout import is_rolled_out

WORKLOAD_RESOURCES = ("deployments.apps", "statefulsets.apps", "daemonsets.apps")
WORKLOAD_KINDS = ("Deployment", "StatefulSet", "DaemonSet")
# A predicate raises these if it reads a field that is not set yet, or if it uses `assert`.
PREDICATE_ERRORS = (LookupError, TypeError, AttributeError, AssertionError)
UNKNOWN_RESOURCE_MESSAGE = "the API server does not serve this resource. Check its name, group and version"

Condition = str | Callable[[Object], Any] | None


def describe_condition(condition: Condition, *, deleted: bool) -> str:
    """Return the condition as the end of "waiting for OBJECT ...". Raises ValueError or TypeError if it is invalid."""
    if deleted and condition is not None:
        raise ValueError("pass either a condition or deleted=True")
    if condition is None:
        return "to be deleted" if deleted else "to exist and be ready"
    if callable(condition):
        return f"to satisfy {getattr(condition, '__name__', 'the predicate')}"
    if not isinstance(condition, str):
        raise TypeError(f"the condition must be a condition type or a function, not {condition!r}")
    kind, status = _parse_condition(condition)
    if not kind or status.lower() not in ("true", "false", "unknown"):
        raise ValueError(f"{condition!r} is not a valid condition; use TYPE, TYPE=True, TYPE=False or TYPE=Unknown")
    return f"to have the condition {kind}={status}"


def check_object(found: Object, condition: Condition) -> str:
    if condition is None:
        return check_ready(found)
    if isinstance(condition, str):
        return _check_condition_type(found, *_parse_condition(condition))
    try:
        result = condition(found)
    except PREDICATE_ERRORS as error:
        return f"the predicate raised {error!r}"
    return "" if result else f"the predicate returned {result!r}"


def check_ready(found: Object) -> str:
    """Check that a Pod is ready or has succeeded, or that a workload is rolled out. Other objects always pass."""
    status, kind = found.get("status") or {}, (found.get("apiVersion"), found.get("kind"))
    if kind == ("v1", "Pod"):
        return check_pod(found)
    if kind[0] != "apps/v1" or kind[1] not in WORKLOAD_KINDS or is_rolled_out(found):
        return ""
    ready = status.get("readyReplicas", status.get("numberReady", 0))
    wanted = status.get("desiredNumberScheduled", found["spec"].get("replicas", 1))
    return f"the rollout is not complete, and {ready} of {wanted} Pods are ready"


def check_pod(pod: Object) -> str:
    status = pod.get("status") or {}
    conditions = {each["type"]: each for each in status.get("conditions") or ()}
    if status.get("phase") == "Succeeded" or conditions.get("Ready", {}).get("status") == "True":
        return ""
    reasons = [status.get("phase", "Pending"), status.get("message"), conditions.get("PodScheduled", {}).get("message")]
    for container in container_statuses(pod):
        state = container.get("state") or {}
        if waiting := state.get("waiting"):
            reasons.append(f"container {container['name']} is waiting: {waiting.get('reason')}")
        elif code := (state.get("terminated") or {}).get("exitCode"):
            reasons.append(f"container {container['name']} exited with status {code}")
        elif "running" in state and not container.get("ready"):
            reasons.append(f"container {container['name']} is not ready")
    return "; ".join(filter(None, reasons))


def container_statuses(pod: Object) -> list[Object]:
    status = pod.get("status") or {}
    return [*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())]


async def list_objects(api: ApiClient, resource: str) -> list[Object]:
    """List a resource in all namespaces. Unlike the items of a List, the objects have their apiVersion and kind."""
    found = await api.list(resource)
    head = {"apiVersion": found["apiVersion"], "kind": found["kind"].removesuffix("List")}
    return [head | item for item in found["items"]]


async def unready_workloads(api: ApiClient) -> list[str]:
    """Return one line for each Pod and workload that is not ready."""
    return [
        f"{found['kind']} {key_of(found)}: {reason}"
        for resource in ("pods", *WORKLOAD_RESOURCES)
        for found in await list_objects(api, resource)
        if (reason := check_ready(found))
    ]


def _parse_condition(condition: str) -> tuple[str, str]:
    kind, has_status, status = condition.partition("=")
    return kind, status if has_status else "True"


def _check_condition_type(found: Object, kind: str, wanted: str) -> str:
    """As with `kubectl wait`, case is ignored, and a condition for an earlier generation does not count."""
    status = found.get("status") or {}
    match = {each.get("type", "").lower(): each for each in status.get("conditions") or ()}.get(kind.lower())
    if match is None:
        return f"the object has no condition {kind}"
    if str(match.get("status")).lower() != wanted.lower():
        return f"the condition {kind} is {match.get('status')}"
    observed = match.get("observedGeneration", status.get("observedGeneration"))
    if isinstance(observed, int) and observed < (generation := found["metadata"].get("generation", 0)):
        return f"the condition {kind} is for generation {observed}, but the object has generation {generation}"
    return ""
