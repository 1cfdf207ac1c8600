"""Counts each finished Pod of a Job exactly once, even if the controller crashes (KEP-2307).

A finished Pod is first recorded in `uncountedTerminatedPods` or the completed indexes. Its finalizer is then removed.
Once the removal is observed, one write takes the Pod off the list and increments the counter. A Pod is therefore always
tracked by its finalizer, listed or counted. A Job's final status also counts Pods that still have the finalizer,
because finished Jobs are not counted again.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal

from kubus.actors.controller_manager.workloads.job.indexes import IndexSet
from kubus.actors.controller_manager.workloads.job.job_pod import (
    completion_index,
    has_failed,
    has_tracking_finalizer,
    is_indexed,
)
from kubus.actors.controller_manager.workloads.job.policies import PodFailurePolicyAction, match_failure_policy
from kubus.api.meta import is_terminating
from kubus.api.objects.pods import phase

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import Job, UncountedTerminatedPods
    from kubus.api_types.core_v1 import Pod

MAX_UNCOUNTED_PODS = 500  # limit on uncountedTerminatedPods that keeps the status small, as in Kubernetes


@dataclass(slots=True)
class FinishedPodCounts:
    """The counts of a Job's finished Pods.

    `release` has the Pods whose finalizers can be removed once this count is stored. `later` counts finished Pods that
    did not fit in the list; they are still included in the totals.
    """

    succeeded: int
    failed: int
    listed: UncountedTerminatedPods  # always has both lists
    indexes: IndexSet  # succeeded indexes of an Indexed Job
    release: list[Pod]
    tracked: int = 0  # number of Pods that still have the finalizer
    later: Counter[str] = field(default_factory=Counter)

    @property
    def total_succeeded(self) -> int:
        return self.succeeded + len(self.listed["succeeded"]) + self.later["succeeded"]

    @property
    def total_failed(self) -> int:
        return self.failed + len(self.listed["failed"]) + self.later["failed"]

    def add_uncounted_pod(self, uid: str, result: Literal["succeeded", "failed"]) -> None:
        if len(self.release) < MAX_UNCOUNTED_PODS:
            self.listed[result].append(uid)
        else:
            self.later[result] += 1

    def flush_uncounted_pods(self) -> bool:
        """Add a Job's uncounted Pods to its totals. Return False instead if some must keep their finalizer."""
        if len(self.release) < self.tracked:
            return False
        self.succeeded, self.failed = self.total_succeeded, self.total_failed
        self.listed = {"succeeded": [], "failed": []}
        return True


def count_finished_pods(
    job: Job, pods: Sequence[Pod], keep_finalizer: Collection[str], has_succeeded: bool | None = None
) -> FinishedPodCounts:
    """Count the Job's finished Pods. `keep_finalizer` has the UIDs of Pods that must not be released yet.

    `has_succeeded` is given once the Job's outcome is decided. Its unfinished Pods are then released too, and count as
    failed if the Job has failed.
    """
    status = job.get("status") or {}
    tracked = {pod["metadata"]["uid"]: pod for pod in pods if has_tracking_finalizer(pod)}
    before = status.get("uncountedTerminatedPods") or {}
    listed: UncountedTerminatedPods = {
        "succeeded": [uid for uid in before.get("succeeded") or () if uid in tracked],
        "failed": [uid for uid in before.get("failed") or () if uid in tracked],
    }
    completions = job["spec"].get("completions") or 0
    found = FinishedPodCounts(
        succeeded=(status.get("succeeded") or 0) + len(before.get("succeeded") or ()) - len(listed["succeeded"]),
        failed=(status.get("failed") or 0) + len(before.get("failed") or ()) - len(listed["failed"]),
        listed=listed,
        indexes=IndexSet.parse(status.get("completedIndexes"), completions) if is_indexed(job) else IndexSet(),
        release=[],
        tracked=len(tracked),
    )
    known = {*listed["succeeded"], *listed["failed"]}
    _record_finished_pods(
        job, [pod for uid, pod in tracked.items() if uid not in keep_finalizer], known, found, has_succeeded
    )
    if is_indexed(job):
        found.succeeded = len(found.indexes)
    return found


def _record_finished_pods(
    job: Job, pods: Sequence[Pod], known: set[str], found: FinishedPodCounts, has_succeeded: bool | None
) -> None:
    done = []
    for pod in pods:
        uid = pod["metadata"]["uid"]
        if phase(pod) == "Succeeded" and uid not in found.listed["failed"]:
            if is_indexed(job):
                done.append(completion_index(pod))
            elif uid not in known:
                found.add_uncounted_pod(uid, "succeeded")
        elif has_failed(job, pod) or has_succeeded is False:
            if uid not in known and _counts_as_failure(job, pod):
                found.add_uncounted_pod(uid, "failed")
        elif has_succeeded is None and uid not in known and not is_terminating(job):
            continue  # not for a known Pod, which can succeed after it was deleted and listed as failed
        if len(found.release) < MAX_UNCOUNTED_PODS:
            found.release.append(pod)
    completions = job["spec"].get("completions") or 0
    found.indexes |= [index for index in done if 0 <= index < completions]


def _counts_as_failure(job: Job, pod: Pod) -> bool:
    """Return whether a failed Pod counts as a Job failure. Ignored failures and out-of-range indexes do not."""
    is_wanted = not is_indexed(job) or 0 <= completion_index(pod) < (job["spec"].get("completions") or 0)
    return is_wanted and match_failure_policy(job, pod).action is not PodFailurePolicyAction.IGNORE
