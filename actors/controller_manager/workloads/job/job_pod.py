"""Builds and inspects the Pods of a Job.

Each Pod keeps a tracking finalizer until it is counted, so that no result is lost while the controller is down.
"""

from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Patch, remove_finalizer
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.replicaset.reconcile import pod_from_template
from kubus.api.meta import condition_of, is_terminating, parse_time
from kubus.api.objects.pods import container_statuses, phase, sidecars

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import Job
    from kubus.api_types.core_v1 import Container, EnvVarSource, Pod

TRACKING_FINALIZER = "batch.kubernetes.io/job-tracking"
INDEX_ANNOTATION = "batch.kubernetes.io/job-completion-index"  # an annotation and a label
FAILURE_COUNT_ANNOTATION = "batch.kubernetes.io/job-index-failure-count"
IGNORED_FAILURE_COUNT_ANNOTATION = "batch.kubernetes.io/job-index-ignored-failure-count"
INDEX_ENV_VAR = "JOB_COMPLETION_INDEX"
UNKNOWN_INDEX = -1
MAX_PREFIX_CHARS = 58  # a longer generateName is truncated, which would cut off the index


def is_indexed(job: Job) -> bool:
    return job["spec"].get("completionMode") == "Indexed"


def new_pod(job: Job, index: int | None, failures: tuple[int, int] | None) -> Pod:
    """Return a new Pod for a Job. `failures` is the number of counted and of ignored failures of its index so far."""
    pod = pod_from_template(job, job["spec"]["template"])
    metadata = pod["metadata"]
    metadata["finalizers"] = list(dict.fromkeys([*metadata.get("finalizers", ()), TRACKING_FINALIZER]))
    if index is None:
        return pod
    name, text = job["metadata"]["name"], str(index)
    metadata["generateName"] = f"{name[: MAX_PREFIX_CHARS - len(text) - 2]}-{text}-"
    metadata["annotations"] = {**(metadata.get("annotations") or {}), INDEX_ANNOTATION: text}
    metadata["labels"] = {**(metadata.get("labels") or {}), INDEX_ANNOTATION: text}
    if failures is not None:
        metadata["annotations"][FAILURE_COUNT_ANNOTATION] = str(failures[0])
        if failures[1]:
            metadata["annotations"][IGNORED_FAILURE_COUNT_ANNOTATION] = str(failures[1])
    pod["spec"]["hostname"] = f"{name}-{text}"
    for field in ("initContainers", "containers"):
        if pod["spec"].get(field):
            pod["spec"][field] = [_with_index_env_var(container) for container in pod["spec"][field]]
    return pod


def _with_index_env_var(container: Container) -> Container:
    """Return the container with the JOB_COMPLETION_INDEX environment variable, unless it already defines one."""
    known = container.get("env") or []
    if any(variable["name"] == INDEX_ENV_VAR for variable in known):
        return container
    source: EnvVarSource = {"fieldRef": {"apiVersion": "v1", "fieldPath": f"metadata.labels['{INDEX_ANNOTATION}']"}}
    return {**container, "env": [*known, {"name": INDEX_ENV_VAR, "valueFrom": source}]}


def completion_index(pod: Pod) -> int:
    return _int_annotation(pod, INDEX_ANNOTATION, UNKNOWN_INDEX)


def previous_failure_counts(pod: Pod) -> tuple[int, int]:
    """Return how many counted and ignored failures a Pod's completion index had before the Pod was created."""
    return _int_annotation(pod, FAILURE_COUNT_ANNOTATION, 0), _int_annotation(pod, IGNORED_FAILURE_COUNT_ANNOTATION, 0)


def has_tracking_finalizer(pod: Pod) -> bool:
    return TRACKING_FINALIZER in (pod["metadata"].get("finalizers") or ())


def replaces_only_failed_pods(job: Job) -> bool:
    """Return whether the Job waits for a terminating Pod to finish before replacing it."""
    return job["spec"].get("podReplacementPolicy") == "Failed" or bool(job["spec"].get("podFailurePolicy"))


def has_failed(job: Job, pod: Pod) -> bool:
    """Return whether the Pod counts as failed.

    A terminating Pod may never reach phase Failed, so it counts as failed if the Job replaces it immediately. A Job
    that is being deleted replaces none. A surplus Pod, which the controller releases and then deletes, is no failure.
    """
    if is_terminating(pod) and not has_tracking_finalizer(pod):
        return False
    if phase(pod) == "Failed":
        return True
    is_replaced = not replaces_only_failed_pods(job) and not is_terminating(job)
    return is_replaced and is_terminating(pod) and phase(pod) != "Succeeded"


def finished_at(pod: Pod) -> float:
    """Return when a Pod's containers finished. The fallbacks are when it became unready, was deleted or created."""
    status = pod.get("status") or {}
    sidecar_names = {container["name"] for container in sidecars(pod["spec"])}
    containers = [each for each in status.get("initContainerStatuses") or () if each["name"] in sidecar_names]
    containers += status.get("containerStatuses") or ()
    ends = [((each.get("state") or {}).get("terminated") or {}).get("finishedAt") for each in containers]
    if ends and all(ends):
        return max(map(to_epoch_seconds, ends))
    ready = condition_of(pod, "Ready") or {}
    if ready.get("status") == "False" and ready.get("lastTransitionTime"):
        return to_epoch_seconds(ready["lastTransitionTime"])
    metadata = pod["metadata"]
    if metadata.get("deletionTimestamp"):
        return parse_time(metadata["deletionTimestamp"]) - (metadata.get("deletionGracePeriodSeconds") or 0)
    return to_epoch_seconds(metadata.get("creationTimestamp"))


def total_restarts(pod: Pod) -> int:
    return sum(container.get("restartCount", 0) for container in container_statuses(pod))


def remove_tracking_finalizer(pod: Pod) -> Patch:
    return remove_finalizer("pods", pod, TRACKING_FINALIZER)


def _int_annotation(pod: Pod, annotation: str, default: int) -> int:
    text = (pod["metadata"].get("annotations") or {}).get(annotation, "")
    return int(text) if text.isascii() and text.isdecimal() and len(text) < 10 else default
