"""The conditions that `Cluster.wait` waits for. Each check returns why it is not met yet, or "" if it is."""

from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any

from kubus.api.addons import addon_of
from kubus.api.client import ApiClient
from kubus.api.meta import Object, condition_of, controller_of, is_terminating, key_of
from kubus.api.monitoring.targets import is_actor_pod
from kubus.api.objects.pods import container_statuses, is_ready, phase
from kubus.api.objects.rollout import is_rolled_out
from kubus.api.selectors import from_label_selector, from_labels
from kubus.client.uptime import MIN_UPTIME_S, UptimeObserver, is_simulated
from kubus.verdict import counted

WORKLOAD_RESOURCES = {
    ("apps/v1", "Deployment"): "deployments.apps",
    ("apps/v1", "StatefulSet"): "statefulsets.apps",
    ("apps/v1", "DaemonSet"): "daemonsets.apps",
    ("apps/v1", "ReplicaSet"): "replicasets.apps",
    ("v1", "ReplicationController"): "replicationcontrollers",
}
READINESS_CONDITIONS = ("ready", "containersready", "available")  # of Pods and Deployments, in lower case
# A predicate raises these if it reads a field that is not set yet, or if it uses `assert`.
PREDICATE_ERRORS = (LookupError, TypeError, AttributeError, AssertionError)
UNKNOWN_RESOURCE_MESSAGE = "the API server does not serve this resource. Check its name, group and version"
SIMULATION_NOTICE = "that Kubus only simulated, so nothing is known about the application"

Condition = str | Callable[[Any], object] | None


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


def describe_met_condition(condition: Condition) -> str:
    if condition is None:
        return "exists"
    if isinstance(condition, str):
        return f"has the condition {'='.join(_parse_condition(condition))}"
    return f"satisfies {getattr(condition, '__name__', 'the predicate')}"


def describe_containers(pods: Iterable[Object], uptime: UptimeObserver) -> tuple[str, ...]:
    """Return the evidence of the Pods that have succeeded or stayed up. The Pods of actors are not the user's."""
    counts: Counter[str] = Counter()
    for pod in pods:
        if not is_actor_pod(pod) and not _check_pod_stays_up(pod, uptime):
            result = "that succeeded" if phase(pod) == "Succeeded" else f"that stayed up for {MIN_UPTIME_S:g} s"
            counts[SIMULATION_NOTICE if is_simulated(pod) else result] += len(pod["spec"]["containers"])
    return tuple(f"has {counted(count, 'container')} {result}" for result, count in counts.items())


async def check_object(api: ApiClient, found: Object, condition: Condition, uptime: UptimeObserver) -> str:
    """Check a condition. One that claims readiness is met only if the Pods also stay up."""
    if condition is None:
        return check_ready(found) or await _check_pods_stay_up(api, found, uptime)
    if isinstance(condition, str):
        kind, status = _parse_condition(condition)
        reason = _check_condition_type(found, kind, status)
        if not reason and kind.lower() in READINESS_CONDITIONS and status.lower() == "true":
            return await _check_pods_stay_up(api, found, uptime)
        return reason
    try:
        result = condition(found)
    except PREDICATE_ERRORS as error:
        return f"the predicate raised {error!r}"
    return "" if result else f"the predicate returned {result!r}"


def check_ready(found: Object) -> str:
    """Check that a Pod is ready or has succeeded, a Job has started, or a workload is rolled out. Other kinds pass."""
    if _is_pod(found):
        return check_pod(found)
    if _is_job(found):
        return _check_job(found)
    if not _is_workload(found) or is_rolled_out(found):
        return ""
    status = found.get("status") or {}
    ready = status.get("readyReplicas", status.get("numberReady", 0))
    wanted = status.get("desiredNumberScheduled", found["spec"].get("replicas", 1))
    reason = f"the rollout is not complete, and {ready} of {wanted} Pods are ready"
    if (available := _available_replicas(found)) < ready:
        reason += f", of which {available} have passed minReadySeconds"
    return reason


def check_pod(pod: Object) -> str:
    status = pod.get("status") or {}
    if phase(pod) == "Succeeded" or is_ready(pod):
        return ""
    reasons = [phase(pod), status.get("message"), (condition_of(pod, "PodScheduled") or {}).get("message")]
    for container in container_statuses(pod):
        state = container.get("state") or {}
        if waiting := state.get("waiting"):
            reasons.append(f"container {container['name']} is waiting: {waiting.get('reason')}")
            if previous := (container.get("lastState") or {}).get("terminated"):
                reasons.append(f"it last exited with status {previous.get('exitCode')}")
        elif code := (state.get("terminated") or {}).get("exitCode"):
            reasons.append(f"container {container['name']} exited with status {code}")
        elif "running" in state and not container.get("ready"):
            reasons.append(f"container {container['name']} is not ready")
    return "; ".join(filter(None, reasons))


async def list_objects(api: ApiClient, resource: str) -> list[Object]:
    """List a resource in all namespaces. Unlike the items of a List, the objects have their apiVersion and kind."""
    found = await api.list(resource)
    head = {"apiVersion": found["apiVersion"], "kind": found["kind"].removesuffix("List")}
    return [head | item for item in found["items"]]


async def list_workloads(api: ApiClient) -> tuple[list[Object], list[Object]]:
    """Return the workloads and Jobs, and all Pods. The Pods are listed last, to include those that a status counts."""
    workloads = [
        found
        for resource in (*WORKLOAD_RESOURCES.values(), "jobs.batch")
        for found in await list_objects(api, resource)
        if found["kind"] != "ReplicaSet" or (controller_of(found) or {}).get("kind") != "Deployment"
    ]
    return workloads, await list_objects(api, "pods")


def describe_unready(workloads: list[Object], pods: list[Object], uptime: UptimeObserver | None = None) -> list[str]:
    """Return one line for each Pod and workload that is not ready or, with `uptime`, has not stayed up yet."""
    reasons = [(pod, _check_pod_stays_up(pod, uptime) if uptime else check_pod(pod)) for pod in pods]
    reasons += [(workload, check_ready(workload)) for workload in workloads]
    return [f"{found['kind']} {key_of(found)}: {reason}" for found, reason in reasons if reason]


async def pods_of(api: ApiClient, found: Object) -> list[Object]:
    """Return a Pod itself, or the Pods of a workload or Job that are not terminating. Other kinds have none."""
    if not (_is_workload(found) or _is_job(found)):
        return [found] if _is_pod(found) else []
    parse = from_labels if found["kind"] == "ReplicationController" else from_label_selector
    selector = parse(found["spec"].get("selector"))
    pods = (await api.list("pods", found["metadata"]["namespace"]))["items"]
    return [pod for pod in pods if selector.matches(pod["metadata"].get("labels")) and not is_terminating(pod)]


async def _check_pods_stay_up(api: ApiClient, found: Object, uptime: UptimeObserver) -> str:
    """A workload's status lags behind its Pods, so each replica that it counts as available must be confirmed."""
    if _is_job(found) and _needs_pods(found):
        is_confirmed = any(not _check_pod_stays_up(pod, uptime) for pod in await pods_of(api, found))
        return "" if is_confirmed else "none of its Pods has succeeded or stayed up"
    if addon_of(found):  # its actors are ready only while they pass health checks
        return ""
    if not _is_workload(found):
        return _check_uptime(found, uptime) if _is_pod(found) else ""
    reasons = {pod["metadata"]["name"]: uptime.check(pod) for pod in await pods_of(api, found) if is_ready(pod)}
    unconfirmed = [f"Pod {name}: {reason}" for name, reason in reasons.items() if reason]
    confirmed, available = len(reasons) - len(unconfirmed), _available_replicas(found)
    if confirmed >= available:
        return ""
    return "; ".join([f"{confirmed} of {available} Pods have stayed up", *unconfirmed[:1]])


def _check_job(job: Object) -> str:
    if (failure := condition_of(job, "Failed") or {}).get("status") == "True":
        return f"the Job has failed: {failure.get('message')}"
    has_started = any((job.get("status") or {}).get(count) for count in ("active", "succeeded", "failed"))
    return "the Job has no Pods" if _needs_pods(job) and not has_started else ""


def _needs_pods(job: Object) -> bool:
    is_complete = (condition_of(job, "Complete") or {}).get("status") == "True"
    return not (is_complete or job["spec"].get("suspend") or job["spec"].get("parallelism") == 0)


def _check_pod_stays_up(pod: Object, uptime: UptimeObserver) -> str:
    return check_pod(pod) or _check_uptime(pod, uptime)


def _check_uptime(pod: Object, uptime: UptimeObserver) -> str:
    return "" if phase(pod) == "Succeeded" else uptime.check(pod)


def _available_replicas(workload: Object) -> int:
    status = workload.get("status") or {}
    return status.get("availableReplicas", status.get("numberAvailable", 0))


def _is_pod(found: Object) -> bool:
    return (found.get("apiVersion"), found.get("kind")) == ("v1", "Pod")


def _is_job(found: Object) -> bool:
    return (found.get("apiVersion"), found.get("kind")) == ("batch/v1", "Job")


def _is_workload(found: Object) -> bool:
    return (found.get("apiVersion"), found.get("kind")) in WORKLOAD_RESOURCES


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
