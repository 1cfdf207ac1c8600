"""What `wait` requires of a Job or Pod beyond its diagnosis, which says only whether it works at the moment.

A *task* is meant to end, so `wait` wants its success. A Pod with the restartPolicy Never or OnFailure is no task
unless it is a Helm hook, because such Pods also serve as clients that sleep until a test runs a command in them.
"""

import json
from contextlib import aclosing
from urllib.parse import urlencode

from kubus.api.client import ApiClient
from kubus.api.client.api_client import path_of
from kubus.api.meta import Object, controller_of, has_true_condition, is_terminating
from kubus.api.objects.pods import is_helm_hook, phase
from kubus.diagnosis.rules import type_of

JOB, POD = ("batch/v1", "Job"), ("v1", "Pod")
WATCH_TIMEOUT_S = 1  # the events are in the past, so they arrive at once


def is_task(found: Object) -> bool:
    if type_of(found) == POD:
        return is_helm_hook(found) and found["spec"].get("restartPolicy") in ("Never", "OnFailure")
    return type_of(found) == JOB


def is_suspended(task: Object) -> bool:
    return bool(task["spec"].get("suspend")) or task["spec"].get("parallelism") == 0


def has_succeeded(task: Object) -> bool:
    return phase(task) == "Succeeded" if type_of(task) == POD else has_true_condition(task, "Complete")


def has_failed_for_good(found: Object) -> bool:
    """Return whether a Job or Pod has failed, and is not about to be replaced by one of the same name."""
    if type_of(found) == JOB:
        return any(has_true_condition(found, kind) for kind in ("Failed", "FailureTarget"))
    if type_of(found) != POD or phase(found) != "Failed":
        return False
    return (controller_of(found) or {"kind": "Job"})["kind"] == "Job" and (is_task(found) or not is_terminating(found))


def has_ended(task: Object) -> bool:
    return has_succeeded(task) or has_failed_for_good(task)


async def read_end(api: ApiClient, task: Object) -> Object | None:
    """Return the state in which a deleted task had ended, or None if it had not. Raises ApiError or BusError.

    `ttlSecondsAfterFinished` or Helm can delete a task before any poll has seen its end.
    """
    if has_ended(task):
        return task
    metadata = task["metadata"]
    path = path_of("jobs.batch" if type_of(task) == JOB else "pods", metadata["namespace"])
    query = {"fieldSelector": f"metadata.name={metadata['name']}", "resourceVersion": metadata["resourceVersion"]}
    async with aclosing(api.stream(path, urlencode({"watch": 1, "timeoutSeconds": WATCH_TIMEOUT_S} | query))) as chunks:
        async for chunk in chunks:
            for event in map(json.loads, chunk.splitlines()):
                state: Object = event["object"]
                if has_ended(state):
                    return state
                if event["type"] in ("DELETED", "ERROR"):
                    return None
    return None
