"""Tracks per-index failures of a Job with `backoffLimitPerIndex` (KEP-3850).

An annotation carries the failure count from a failed Pod to its replacement. The last failed Pod of an index therefore
keeps its finalizer until the replacement exists.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.workloads.job.indexes import IndexSet
from kubus.actors.controller_manager.workloads.job.job_pod import (
    completion_index,
    has_failed,
    has_tracking_finalizer,
    is_indexed,
    previous_failure_counts,
)
from kubus.actors.controller_manager.workloads.job.policies import PodFailurePolicyAction, match_failure_policy

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import Job
    from kubus.api_types.core_v1 import Pod


@dataclass(slots=True)
class IndexFailures:
    failed: IndexSet = field(default_factory=IndexSet)  # indexes that have failed permanently
    last: dict[int, Pod] = field(default_factory=dict)  # failed Pods that await replacement, by index
    # (counted, ignored) failures for the indexes in `last`
    counts: dict[int, tuple[int, int]] = field(default_factory=dict)

    @property
    def uids_keeping_finalizer(self) -> set[str]:
        return {pod["metadata"]["uid"] for pod in self.last.values()}


def has_per_index_limit(job: Job) -> bool:
    return is_indexed(job) and job["spec"].get("backoffLimitPerIndex") is not None


def compute_index_failures(job: Job, pods: Sequence[Pod]) -> IndexFailures:
    """Return the per-index failures of a Job. The result is empty unless the Job sets `backoffLimitPerIndex`."""
    found = IndexFailures()
    if not has_per_index_limit(job):
        return found
    completions, limit = job["spec"].get("completions") or 0, job["spec"]["backoffLimitPerIndex"]
    failed_indexes: list[int] = []
    newest: dict[int, Pod] = {}
    for pod in filter(has_tracking_finalizer, pods):  # other Pods are counted already, or were deleted as surplus
        index = completion_index(pod)
        if not 0 <= index < completions:
            continue
        before = previous_failure_counts(pod)
        if sum(before) >= sum(previous_failure_counts(newest.get(index, pod))):
            newest[index] = pod
        if has_failed(job, pod):
            action = match_failure_policy(job, pod).action
            if action is PodFailurePolicyAction.FAIL_INDEX or (
                action is not PodFailurePolicyAction.IGNORE and before[0] >= limit
            ):
                failed_indexes.append(index)
    found.failed = IndexSet.parse((job.get("status") or {}).get("failedIndexes"), completions) | failed_indexes
    for index, pod in newest.items():
        if has_failed(job, pod) and index not in found.failed:
            counted, ignored = previous_failure_counts(pod)
            is_ignored = match_failure_policy(job, pod).action is PodFailurePolicyAction.IGNORE
            found.last[index] = pod
            found.counts[index] = (counted, ignored + 1) if is_ignored else (counted + 1, ignored)
    return found
