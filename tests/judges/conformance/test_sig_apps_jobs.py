"""sig-apps on containerd: Indexed Jobs whose Pods exit with a code that depends on their index."""

from typing import Any

import pytest

from tests.judges.conformance.access import Object
from tests.judges.conformance.pods import Space, condition_of, container, pod, restarts, stoppable, with_volumes
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(180)]

JOBS = "batch/v1/jobs"
INDEX = "batch.kubernetes.io/job-completion-index"
ODD_FAIL = "exit $((JOB_COMPLETION_INDEX % 2))"
FIRST_ENDS = 'test "$JOB_COMPLETION_INDEX" = 0 || exec sleep 1000000'


def runs(space: Space, name: str, script: str, ends: str, completions: int = 4, **fields: Any) -> Object:
    """Run an Indexed Job until it has the condition `ends`; return its status."""
    of_pod = pod(container(stoppable(script), name="c"), terminationGracePeriodSeconds=0)["spec"]
    wanted = {"completionMode": "Indexed", "completions": completions, "parallelism": completions, **fields}
    made = {"metadata": {"name": name}, "spec": {**wanted, "template": {"spec": of_pod}}}
    space.create(JOBS, {"kind": "Job", **made})
    eventually(lambda: condition_of(space.get(JOBS, name), ends) == "True", f"the job is {ends}", 90)
    return space.get(JOBS, name)["status"]


def pods_of(space: Space, name: str) -> list[Object]:
    return space.list("pods", f"job-name={name}")


def removed(space: Space, name: str) -> None:
    space.api.json("DELETE", space.path(JOBS, name), {"propagationPolicy": "Background"})
    eventually(lambda: not pods_of(space, name), "its pods are gone", 30)


def reason(status: Object, kind: str) -> str:
    return next(one["reason"] for one in status["conditions"] if one["type"] == kind)


def test_ensure_pods_of_an_indexed_job_get_a_unique_index(space: Space):
    """Ensure Pods of an Indexed Job get a unique index."""
    status = runs(space, "indexed", 'echo "$JOB_COMPLETION_INDEX $(hostname)"', "Complete")
    assert (status["succeeded"], status["completedIndexes"]) == (4, "0-3")
    logs = {
        one["metadata"]["annotations"][INDEX]: space.log(one["metadata"]["name"]) for one in pods_of(space, "indexed")
    }
    assert logs == {str(index): f"{index} indexed-{index}\n" for index in range(4)}
    removed(space, "indexed")


def test_verify_pod_failure_policy_allows_to_fail_job_early_on_exit_code(space: Space):
    """Verify Pod Failure policy allows to fail job early on exit code."""
    rule = {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [42]}}
    script = 'test "$JOB_COMPLETION_INDEX" = 0 && exit 42; exec sleep 1000000'
    status = runs(space, "fails-early", script, "Failed", backoffLimit=6, podFailurePolicy={"rules": [rule]})
    assert reason(status, "Failed") == "PodFailurePolicy"
    assert status.get("succeeded", 0) == 0
    removed(space, "fails-early")


def test_an_index_fails_at_once(space: Space):
    """Mark indexes as failed when the FailIndex action is matched in podFailurePolicy"""
    rule = {"action": "FailIndex", "onExitCodes": {"operator": "In", "values": [1]}}
    policy = {"backoffLimitPerIndex": 5, "podFailurePolicy": {"rules": [rule]}}
    status = runs(space, "fail-index", ODD_FAIL, "Failed", **policy)
    assert (status["completedIndexes"], status["failedIndexes"]) == ("0,2", "1,3")
    assert (status["succeeded"], status["failed"]) == (2, 2)
    removed(space, "fail-index")


@pytest.mark.parametrize(
    ("behaviour", "name", "rule"),
    [
        (
            "Ensure that job with successPolicy succeededCount rule succeeded even when some indexes remain pending",
            "by-count",
            {"succeededCount": 1},
        ),
        (
            "Ensure that job with successPolicy succeededIndexes rule succeeded even when some indexes remain pending",
            "by-index",
            {"succeededIndexes": "0"},
        ),
    ],
)
def test_some_indexes_are_enough(behaviour: str, name: str, rule: Object, space: Space):
    """Of three indexes two run at a time; the first ends well, and the others never do."""
    policy = {"parallelism": 2, "successPolicy": {"rules": [rule]}}
    status = runs(space, name, FIRST_ENDS, "Complete", completions=3, **policy)
    assert reason(status, "SuccessCriteriaMet") == reason(status, "Complete") == "SuccessPolicy"
    assert (status["completedIndexes"], status["succeeded"], status.get("active", 0)) == ("0", 1, 0)
    removed(space, name)


def test_job_completes_when_containers_fail_once_and_restart(space: Space):
    """Jobs, completion after task failure"""
    fails_once, volumes = with_volumes(container("test -e /v/ran || ! touch /v/ran"), {"/v": {"emptyDir": {}}})
    template = {"spec": pod(fails_once, volumes=volumes, restartPolicy="OnFailure")["spec"]}
    spec = {"parallelism": 2, "completions": 4, "template": template}
    space.create(JOBS, {"kind": "Job", "metadata": {"name": "restarted"}, "spec": spec})
    eventually(lambda: condition_of(space.get(JOBS, "restarted"), "Complete") == "True", "the Job is complete", 90)
    status = space.get(JOBS, "restarted")["status"]
    assert (status["succeeded"], reason(status, "Complete")) == (4, "CompletionsReached")
    assert [restarts(found) for found in pods_of(space, "restarted")] == [1] * 4
    removed(space, "restarted")
