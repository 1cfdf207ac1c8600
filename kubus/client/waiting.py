"""The conditions that `Cluster.wait` waits for. Each check returns why it is not met yet, or "" if it is."""

import asyncio
import inspect
from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from kubus.api.meta import Object, is_terminating
from kubus.api.monitoring.targets import is_actor_pod
from kubus.api.objects.pods import is_ready, is_terminal, phase
from kubus.client import tasks
from kubus.cluster.client.time_limits import time_left_s
from kubus.diagnosis.facts import MIN_UPTIME_S, Facts
from kubus.diagnosis.model import Health, subject_of
from kubus.diagnosis.observations import is_simulated
from kubus.diagnosis.reader import Diagnostician
from kubus.diagnosis.rules import POD_OWNERS, diagnose, diagnose_available_pods, pods_of, type_of, without_dependents
from kubus.verdict import counted

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

NOT_WORKING = "it did not work yet at the last check"  # the diagnosis replaces this reason in a report
MAX_PREDICATE_S = 60.0  # for an async predicate, unless the check has its own deadline
READINESS_CONDITIONS = ("ready", "containersready", "available")  # of Pods and Deployments, in lower case
# A predicate raises these if it reads a field that is not set yet, or if it uses `assert`.
PREDICATE_ERRORS = (LookupError, TypeError, AttributeError, AssertionError)
UNKNOWN_RESOURCE_MESSAGE = "the API server does not serve this resource. Check its name, group and version"
EXISTENCE_ADVICE = "To wait only until the object exists, pass exists=True."
TASK_ADVICE = "To wait only until it runs, pass it with condition=kubus.Health.WORKING."
SIMULATION_NOTICE = "that Kubus only simulated, so nothing is known about the application"

Condition = str | Callable[[Any], object] | None


def merely_exists(found: object) -> bool:
    """The predicate of `exists=True`. Like any predicate, it is called only for an object that was found."""
    return True


def runs_pods(found: Object) -> bool:
    return type_of(found) in (*POD_OWNERS, ("v1", "Pod"))


def describe_condition(condition: Condition, *, deleted: bool) -> str:
    """Return the condition as the end of "waiting for OBJECT ...". Raises ValueError or TypeError if it is invalid."""
    if deleted and condition is not None:
        raise ValueError("pass either a condition or deleted=True")
    if condition is None:
        return "to be deleted" if deleted else "to exist and be ready"
    if condition is merely_exists:
        return "to exist"
    if isinstance(condition, Health):
        return f"to be diagnosed as {condition}"
    if callable(condition):
        return f"to satisfy {getattr(condition, '__name__', 'the predicate')}"
    if not isinstance(condition, str):
        raise TypeError(f"the condition must be a condition type or a function, not {condition!r}")
    kind, status = _parse_condition(condition)
    if not kind or status.lower() not in ("true", "false", "unknown"):
        raise ValueError(f"{condition!r} is not a valid condition; use TYPE, TYPE=True, TYPE=False or TYPE=Unknown")
    return f"to have the condition {kind}={status}"


def is_ruled_out(found: Object, condition: Condition) -> bool:
    """Return whether an object can never meet a condition that asks for its health or success."""
    if isinstance(condition, str) and not isinstance(condition, Health):
        kind, status = _parse_condition(condition.lower())
        wants_success = kind in (*READINESS_CONDITIONS, "complete", "successcriteriamet") and status.lower() == "true"
    else:
        wants_success = condition is None or condition is Health.WORKING
    return wants_success and tasks.has_failed_for_good(found)


def describe_unfinished(task: Object) -> str:
    """Return why a task that works has not succeeded, or "" if it has."""
    if tasks.has_succeeded(task):
        return ""
    return f"{subject_of(task)} {'is suspended' if tasks.is_suspended(task) else 'has not finished'}"


def describe_met_condition(found: Object, condition: Condition) -> str:
    if condition is None and tasks.is_task(found):
        return "has succeeded"
    if condition is None or condition is merely_exists:
        return "exists"
    if isinstance(condition, Health):
        return f"is diagnosed as {condition}"
    if isinstance(condition, str):
        return f"has the condition {'='.join(_parse_condition(condition))}"
    return f"satisfies {getattr(condition, '__name__', 'the predicate')}"


def describe_containers(pods: Sequence[Pod | Object]) -> tuple[str, ...]:
    """Return the evidence of Pods that work. The Pods of actors are not the user's."""
    counts: Counter[str] = Counter()
    for pod in pods:
        if not is_actor_pod(pod):
            result = "that succeeded" if phase(pod) == "Succeeded" else f"that stayed up for {MIN_UPTIME_S:g} s"
            counts[SIMULATION_NOTICE if is_simulated(pod) else result] += len(pod["spec"]["containers"])
    return tuple(f"has {counted(count, 'container')} {result}" for result, count in counts.items())


def working_pods(found: Object, facts: Facts) -> list[Pod]:
    pods = pods_of(found, facts)
    return [pod for pod, diagnosis in zip(pods, facts.map(diagnose, pods), strict=True) if diagnosis.is_working]


def awaited_objects(objects: Sequence[Object]) -> list[Object]:
    """Select what a `wait` for all workloads depends on. The owner of a failed Pod decides whether that matters."""
    independent = {each["metadata"]["uid"] for each in without_dependents(objects)}

    def is_awaited(found: Object) -> bool:
        if is_terminating(found):
            return found["kind"] == "Pod" and not is_ready(found) and not is_terminal(found)
        return found["metadata"]["uid"] in independent or (found["kind"] == "Pod" and phase(found) != "Failed")

    return list(filter(is_awaited, objects))


async def check_object(diagnostician: Diagnostician, found: Object, condition: Condition) -> str:
    """Check a condition. One that claims readiness is met only if the Pods also stay up."""
    if condition is None and not runs_pods(found):
        (diagnosis,) = await diagnostician.evaluate(diagnose, [found], explains=True)
        return NOT_WORKING if diagnosis.health is Health.FAILED else ""
    if condition is None or condition is Health.WORKING:
        if await diagnostician.not_working([found]):
            return NOT_WORKING
        return describe_unfinished(found) if condition is None and tasks.is_task(found) else ""
    if isinstance(condition, Health):
        (diagnosis,) = await diagnostician.evaluate(diagnose, [found], explains=True)
        return "" if diagnosis.health is condition else f"it is diagnosed as {diagnosis.health}"
    if isinstance(condition, str):
        kind, status = _parse_condition(condition)
        reason = _check_condition_type(found, kind, status)
        if not reason and kind.lower() in READINESS_CONDITIONS and status.lower() == "true":
            (diagnosis,) = await diagnostician.evaluate(diagnose_available_pods, [found])
            return "" if diagnosis.is_working else NOT_WORKING
        return reason
    try:
        result = condition(found)
        while inspect.isawaitable(result):
            try:
                async with asyncio.timeout(time_left_s(MAX_PREDICATE_S)):
                    result = await result
            except TimeoutError:
                return "the predicate timed out"
    except PREDICATE_ERRORS as error:
        return f"the predicate raised {error!r}"
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the condition returned a generator, which is always true; use all() or any()")
    return "" if result else f"the predicate returned {result!r}"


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
