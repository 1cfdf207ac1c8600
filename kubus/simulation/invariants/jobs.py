"""Checks that a Job counts each Pod and each index once, and that its outcome follows from the counts."""

from kubus.api.meta import Object
from kubus.simulation.invariants.fields import (
    annotations_of,
    finalizers_of,
    has_condition,
    is_active,
    phase_of,
    status_count,
    status_of,
)
from kubus.simulation.invariants.history import History, Record
from kubus.simulation.invariants.violation import Violation

TRACKING_FINALIZER = "batch.kubernetes.io/job-tracking"
_OUTCOMES = ("Complete", "Failed", "SuccessCriteriaMet", "FailureTarget")


def is_managed_externally(job: Object) -> bool:
    return job["spec"].get("managedBy", "kubernetes.io/job-controller") != "kubernetes.io/job-controller"


class JobAccounting:
    """The Pods that Jobs have listed in `uncountedTerminatedPods`."""

    def __init__(self) -> None:
        self._listed: set[tuple[str, str]] = set()  # the UIDs of the Job and the Pod

    def check_status(self, history: History, job: Record) -> None:
        old, new = job.old, job.new
        if old is None or new is None or status_of(old) == status_of(new) or is_managed_externally(new):
            return
        for result in ("succeeded", "failed"):
            for uid in _uncounted(new, result):
                if uid not in _uncounted(old, result) and (job.uid, uid) in self._listed:
                    raise Violation("job-counts-once", f"{job} counts {history.by_uid.get(uid, uid)} a second time")
                self._listed.add((job.uid, uid))
        pods = history.ever_owned(job, "pods")
        _check_counters(job, pods)
        if _is_indexed(new):
            _check_indexes(job, pods)
        _check_outcome(job)

    def check_pod_release(self, history: History, pod: Record) -> None:
        """A Pod that has succeeded keeps its finalizer until the Job's status records it.

        The controller also releases, uncounted, a Pod that it takes for a running surplus Pod. Faults, a change of the
        spec and a decided outcome can all cause a surplus.
        """
        if TRACKING_FINALIZER not in finalizers_of(pod.old) or TRACKING_FINALIZER in finalizers_of(pod.new):
            return
        job = history.controller(pod.last, "batch/jobs")
        if not history.is_calm or job is None or not job.is_live or phase_of(pod.last) != "Succeeded":
            return
        spec = job.last["spec"]
        has_changed = spec.get("suspend") or any(view["spec"] != spec for view in history.present_views(job))
        if has_changed or any(has_condition(job.last, outcome) for outcome in _OUTCOMES):
            return
        if (job.uid, pod.uid) not in self._listed and _index_of(pod.last) not in _completed_indexes(job.last):
            raise Violation("job-counts-once", f"{pod} lost its finalizer before {job} recorded its success")


def check_job_pod_creation(history: History, pod: Record) -> None:
    """A Job respects its parallelism and runs one Pod for an index.

    A create request that is repeated after a timeout or a failover can start a second Pod, as Kubernetes documents.
    """
    job = history.controller(pod.last, "batch/jobs") if pod.old is None and history.are_outcomes_known else None
    if job is None or not job.is_live or is_managed_externally(job.last):
        return
    active = [sibling.last for sibling in history.owned(job, "pods") if is_active(sibling.last)]
    specs = [view["spec"] for view in history.present_views(job)]
    limit = max(0 if spec.get("suspend") else spec.get("parallelism", 1) for spec in specs)
    if len(active) > limit:
        raise Violation("no-surplus-pod", f"with {pod}, {job} has {len(active)} active Pods, but may have {limit}")
    if _is_indexed(job.last) and list(map(_index_of, active)).count(_index_of(pod.last)) > 1:
        raise Violation("no-surplus-pod", f"with {pod}, {job} has two active Pods for index {_index_of(pod.last)}")


def _check_counters(job: Record, pods: list[Record]) -> None:
    """A Pod counts as failed if it fails, if it is deleted, or if it still runs when the Job fails."""
    is_failing = has_condition(job.new, "FailureTarget")
    limits = {
        "succeeded": sum(_has_reached(pod, "Succeeded") for pod in pods),
        "failed": sum(is_failing or not pod.is_live or _has_reached(pod, "Failed") for pod in pods),
    }
    for result, limit in limits.items():
        before, after = _total(job.old, result), _total(job.new, result)
        if after > limit:
            raise Violation("job-counts-once", f"{job} counts {after} Pods as {result}, but has had only {limit}")
        # Scaling an Indexed Job down drops completed indexes.
        if after < before and not (result == "succeeded" and _is_indexed(job.last)):
            raise Violation("job-counts-once", f"the {result} Pods of {job} fell from {before} to {after}")
    if (total := _total(job.new, "succeeded") + _total(job.new, "failed")) > len(pods):
        raise Violation("job-counts-once", f"{job} counts {total} finished Pods, but has had only {len(pods)} Pods")


def _check_indexes(job: Record, pods: list[Record]) -> None:
    completed, succeeded = _completed_indexes(job.new), status_count(job.new, "succeeded")
    if unearned := completed - {_index_of(pod.last) for pod in pods if _has_reached(pod, "Succeeded")}:
        raise Violation("job-index-once", f"{job} reports index {min(unearned)} as completed, but no Pod succeeded")
    if succeeded != len(completed):
        raise Violation("job-index-once", f"{job} counts {succeeded} successes for {len(completed)} completed indexes")
    if (lost := _completed_indexes(job.old) - completed) and min(lost) < job.last["spec"]["completions"]:
        raise Violation("job-index-once", f"{job} no longer reports index {min(lost)} as completed")


def _check_outcome(job: Record) -> None:
    for outcome in _OUTCOMES:
        if has_condition(job.old, outcome) and not has_condition(job.new, outcome):
            raise Violation("job-outcome", f"{job} lost its condition {outcome}")
    if not has_condition(job.new, "Complete"):
        return
    if has_condition(job.new, "Failed"):
        raise Violation("job-outcome", f"{job} is both Complete and Failed")
    spec, succeeded = job.last["spec"], status_count(job.new, "succeeded")
    if succeeded < spec.get("completions", 1) and not spec.get("successPolicy"):
        raise Violation("job-outcome", f"{job} is Complete after {succeeded} of {spec.get('completions', 1)} Pods")


def _has_reached(pod: Record, phase: str) -> bool:
    return any(phase_of(version) == phase for _, version in reversed(pod.versions))


def _is_indexed(job: Object) -> bool:
    return job["spec"].get("completionMode") == "Indexed"


def _index_of(pod: Object) -> int:
    text = annotations_of(pod).get("batch.kubernetes.io/job-completion-index", "")
    return int(text) if text.isdecimal() else -1


def _uncounted(job: Object | None, result: str) -> list[str]:
    return (status_of(job).get("uncountedTerminatedPods") or {}).get(result) or []


def _total(job: Object | None, result: str) -> int:
    return status_count(job, result) + len(_uncounted(job, result))


def _completed_indexes(job: Object | None) -> set[int]:
    intervals = [interval.split("-") for interval in status_of(job).get("completedIndexes", "").split(",") if interval]
    return {index for bounds in intervals for index in range(int(bounds[0]), int(bounds[-1]) + 1)}
