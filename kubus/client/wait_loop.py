"""`Cluster.wait`: polls until a condition is met, and reports a verdict.

A pass states what was observed. With nothing to wait for, or without an answer from the API server, the result is
inconclusive. Any other timeout is a failure, and so is a failed Job or Pod, which ends the wait at once.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from http import HTTPStatus
from typing import Any, NamedTuple

from kubus.api.client import ApiClient
from kubus.api.client.paths import InvalidPathError
from kubus.api.errors import ApiError
from kubus.api.meta import controller_of
from kubus.backoff import ExponentialBackoff
from kubus.bus.errors import BusError
from kubus.client import failure_report, tasks, waiting
from kubus.client.objects import DEFAULT_WAIT_TIMEOUT_S, WaitError
from kubus.client.resource_names import request_resource
from kubus.cluster.client.manifests import discover_resource, parse_manifest
from kubus.cluster.client.targets import own_namespace
from kubus.cluster.client.time_limits import requests_within
from kubus.diagnosis.model import subject_of
from kubus.diagnosis.reader import Diagnostician, list_workloads
from kubus.diagnosis.rules import diagnose
from kubus.runtime.objects import Object
from kubus.verdict import Evidence, Verdict, decide

POLL_INTERVAL_RANGE_S = (0.0125, 0.1)  # initial and maximum; backing off leaves CPU time for the cluster
MIN_CHECK_S = 2.0  # for the requests of the last check, so that even a limit of 0 gets an answer
MAX_CHECK_S = 60.0  # for those of any check, as for a list
NOTHING_TO_WAIT_FOR = "there is nothing to wait for, because no Pod exists and no workload asks for one"

logger = logging.getLogger("kubus")


class _Observation(NamedTuple):
    """The result of one check. Only `work` without a `reason` to keep waiting is a pass."""

    reason: str = ""
    found: Object | None = None
    work: tuple[str, ...] = ()
    is_conclusive: bool = True
    has_response: bool = True
    advice: str = ""
    is_final: bool = False  # the condition can never be met


class Waiter:
    """One call of `wait`. `describe_actors` reads the state of the custom actors, which often explains a timeout."""

    def __init__(
        self,
        api: ApiClient,
        describe_actors: Callable[[], Awaitable[failure_report.Sections]],
        on_verdict: Callable[[Verdict], None],
    ) -> None:
        self._api, self._diagnostician = api, Diagnostician(api)
        self._describe_actors, self._on_verdict = describe_actors, on_verdict
        self._tasks: dict[str, Object] = {}  # the last known state of each task that this wait needs, by UID

    async def wait_for_each(
        self,
        objects: Sequence[Mapping[str, Any]],
        condition: waiting.Condition,
        namespace: str | None,
        *,
        deleted: bool,
        limit_s: float,
    ) -> list[Object | None]:
        """Wait for the objects in turn, as `kubectl wait` does. They share the time limit."""
        if not objects:
            raise ValueError("there is nothing to wait for, because the list of objects is empty")
        if not all(isinstance(obj, Mapping) for obj in objects):
            raise TypeError("expected a list of objects, such as the result of apply()")
        began_s = asyncio.get_running_loop().time()
        return [
            await self.wait(
                obj, None, condition, namespace=namespace, deleted=deleted, limit_s=limit_s, began_s=began_s
            )
            for obj in objects
        ]

    async def wait(
        self,
        target: str | Mapping[str, Any] | float | None = None,
        name: str | None = None,
        condition: waiting.Condition = None,
        *,
        namespace: str | None = "default",
        deleted: bool = False,
        limit_s: float = DEFAULT_WAIT_TIMEOUT_S,
        began_s: float | None = None,
    ) -> Object | None:
        self._began_s = asyncio.get_running_loop().time() if began_s is None else began_s
        if target is None or isinstance(target, int | float):
            if name is not None or condition is not None or deleted or namespace != "default":
                raise TypeError("a name, condition or namespace needs an object or a resource as the first argument")
            limit_s = limit_s if target is None else target
            return await self._poll(self._check_workloads, "", "all workloads to be ready", limit_s)
        goal = waiting.describe_condition(condition, deleted=deleted)
        self._tasks.clear()
        uid = None
        if isinstance(target, Mapping) and name is None:
            (obj,) = parse_manifest(target)
            name, uid = obj["metadata"]["name"], obj["metadata"].get("uid")
            with requests_within(min(limit_s, MAX_CHECK_S) + MIN_CHECK_S):
                resource, is_namespaced = await discover_resource(self._api, obj, limit_s)
            namespace = (own_namespace(obj, namespace) or namespace) if is_namespaced else None
            if uid and "resourceVersion" in obj["metadata"] and tasks.is_task(obj):
                self._tasks[uid] = obj
        elif isinstance(target, str) and isinstance(name, str) and name:
            resource = target
        else:
            raise TypeError("expected wait(resource, name, condition) or wait(object, condition=condition)")
        subject = f"{resource} {'/'.join(filter(None, (namespace, name)))}"
        check = partial(self._check_object, resource, name, namespace, condition, deleted, uid)
        return await self._poll(check, subject, f"{subject} {goal}", limit_s)

    async def _poll(
        self, check: Callable[[], Awaitable[_Observation]], subject: str, goal: str, limit_s: float
    ) -> Object | None:
        """Repeat a check until it passes, and return the object that it has read. No `subject` means all workloads."""
        loop = asyncio.get_running_loop()
        deadline, backoff = self._began_s + limit_s, ExponentialBackoff(*POLL_INTERVAL_RANGE_S)
        while True:
            try:
                with requests_within(min(max(deadline - loop.time(), MIN_CHECK_S), MAX_CHECK_S)):
                    seen = await check()
            except InvalidPathError:
                raise
            except (ApiError, BusError) as error:
                reason = f"the last request failed: {error}"
                seen = _Observation(reason, is_conclusive=False, has_response=isinstance(error, ApiError))
            evidence = Evidence(subject or "the cluster", seen.work, faults=None)
            if not seen.reason:
                self._on_verdict(verdict := decide(evidence))
                logger.info("wait %s", verdict)
                return seen.found
            if seen.is_final or loop.time() >= deadline:
                break
            await asyncio.sleep(backoff.step())
        report = await self._describe_timeout(seen, all_pods=not (subject or seen.found))
        ending = "stopped" if seen.is_final else f"timed out after {limit_s:g} s"
        message = f"{ending} waiting for {goal}: {report.text}"
        timeout = WaitError(f"{message}\n{seen.advice}" if seen.advice else message)
        failures = report.causes if seen.is_conclusive else ()
        timeout.verdict = decide(evidence, failures=failures, doubts=report.causes, output=report.output)
        timeout.diagnoses, timeout.object_yaml = report.diagnoses, report.object_yaml
        self._on_verdict(timeout.verdict)
        raise timeout

    async def _describe_timeout(self, seen: _Observation, *, all_pods: bool) -> failure_report.TimeoutReport:
        if not seen.has_response:  # the requests for a report would exceed the limit, and fail too
            return failure_report.TimeoutReport(seen.reason, (seen.reason,), "")
        actors = await self._describe_actors()
        try:
            return await failure_report.describe_timeout(
                self._api, self._diagnostician, seen.reason, seen.found, actors, all_pods=all_pods
            )
        except (ApiError, BusError, TimeoutError) as error:
            omitted = f"the last state is omitted, because the Secrets to redact could not be read: {error}"
            reason = seen.reason if seen.found is None else omitted
            return failure_report.TimeoutReport(reason, (reason,), "")

    async def _check_workloads(self) -> _Observation:
        """An owner, such as a CronJob or an operator, may replace its failed Job. A CronJob always has another one."""
        objects = waiting.awaited_objects(await list_workloads(self._api))
        if failed := [each for each in objects if tasks.has_failed_for_good(each) and not controller_of(each)]:
            return _Observation(waiting.NOT_WORKING, failed[0], is_final=True)
        current = {
            each["metadata"]["uid"]: each
            for each in filter(tasks.is_task, objects)
            if not tasks.is_suspended(each) and (controller_of(each) or {"kind": ""})["kind"] not in ("CronJob", "Job")
        }
        self._tasks |= current
        ends = await self._check_deleted_tasks(current)
        if failures := [end for end in ends if end.found and end.is_final and not controller_of(end.found)]:
            return failures[0]
        if await self._diagnostician.not_working(objects):
            return _Observation(waiting.NOT_WORKING)
        if unfinished := list(filter(None, map(waiting.describe_unfinished, current.values()))):
            return _Observation(unfinished[0], advice=waiting.TASK_ADVICE)
        work = waiting.describe_containers([each for each in objects if each["kind"] == "Pod"])
        work += tuple(f"had {subject_of(end.found)}, which succeeded" for end in ends if end.found and end.work)
        return _Observation(work=work) if work else _Observation(NOTHING_TO_WAIT_FOR, is_conclusive=False)

    async def _check_deleted_tasks(self, existing: Collection[str]) -> list[_Observation]:
        """Return the result of each task that has ended, and whose UID no longer exists."""
        ends = []
        for uid in [uid for uid in self._tasks if uid not in existing]:
            if (task := await tasks.read_end(self._api, self._tasks[uid])) is None:
                del self._tasks[uid]
                continue
            self._tasks[uid] = task
            failure = _Observation(waiting.NOT_WORKING, task, is_final=True)
            ends.append(_Observation("", task, ("has succeeded",)) if tasks.has_succeeded(task) else failure)
        return ends

    async def _check_object(
        self,
        resource: str,
        name: str,
        namespace: str | None,
        condition: waiting.Condition,
        deleted: bool,
        uid: str | None,
    ) -> _Observation:
        is_deleted = _Observation(work=("does not exist",))
        try:
            found: Object = await request_resource(
                self._api, resource, namespace, lambda served, scope: self._api.get(served, name, scope)
            )
        except ApiError as error:
            if error.code != HTTPStatus.NOT_FOUND or isinstance(error, InvalidPathError):
                raise
            if error.details.get("name") != name:  # otherwise a misspelled resource would count as a deletion
                return _Observation(waiting.UNKNOWN_RESOURCE_MESSAGE, is_conclusive=False)
            if deleted:
                return is_deleted
            wants_success = condition is None or str(condition).lower() in ("complete", "complete=true")
            ends = await self._check_deleted_tasks(()) if wants_success else []
            return ends[-1] if ends else _Observation("the object does not exist")
        if deleted:
            is_same = uid in (None, found["metadata"]["uid"])
            return _Observation("the object still exists", found) if is_same else is_deleted
        if tasks.is_task(found):
            self._tasks = {found["metadata"]["uid"]: found}
        if waiting.is_ruled_out(found, condition):
            return _Observation(waiting.NOT_WORKING, found, is_final=True)
        if reason := await waiting.check_object(self._diagnostician, found, condition):
            advice = waiting.TASK_ADVICE if reason != waiting.NOT_WORKING else ""
            advice = advice if waiting.runs_pods(found) else waiting.EXISTENCE_ADVICE
            return _Observation(reason, found, advice=advice if condition is None else "")
        if condition is None and found["kind"] == "DaemonSet" and not found["status"].get("desiredNumberScheduled"):
            (diagnosis,) = await self._diagnostician.evaluate(diagnose, [found], explains=True)
            return _Observation(diagnosis.causes[0].text, found, is_conclusive=False)
        (pods,) = await self._diagnostician.evaluate(waiting.working_pods, [found])
        containers = waiting.describe_containers(pods)
        return _Observation("", found, (waiting.describe_met_condition(found, condition), *containers))
