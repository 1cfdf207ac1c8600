"""The accounting of a Job's Pod whose result changes after it was recorded."""

from kubus.actors.controller_manager.workloads.job.job_pod import TRACKING_FINALIZER
from kubus.actors.controller_manager.workloads.job.pod_counts import count_finished_pods


def test_a_deleted_pod_that_succeeds_after_it_was_listed_as_failed_is_released():
    metadata = {"uid": "a", "finalizers": [TRACKING_FINALIZER], "deletionTimestamp": "2026-01-01T00:00:00Z"}
    pod = {"metadata": metadata, "spec": {}, "status": {"phase": "Succeeded"}}
    job = {"metadata": {}, "spec": {"completions": 2}, "status": {"uncountedTerminatedPods": {"failed": ["a"]}}}
    counts = count_finished_pods(job, [pod], keep_finalizer=())
    assert (counts.release, counts.total_failed, counts.total_succeeded) == ([pod], 1, 0)
