"""sig-apps: Jobs with simulated Pods. `test_sig_apps_jobs` has those with containers."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from kubus.simulation.cluster import InProcessCluster
from tests.judges.conformance.access import STRATEGIC, Object
from tests.judges.conformance.control_plane.workloads import delete, has_pods, living, owners
from tests.judges.conformance.pods import Space, condition_of, container, is_ready, pod

pytestmark = pytest.mark.sweep

JOBS = "batch/v1/jobs"
INDEX = "batch.kubernetes.io/job-completion-index"
EXIT_CODE = "simulated.kubus.dev/exit-code"
BACKOFF_S = 20  # after at most two failures
ENDLESS = {"simulated.kubus.dev/run-seconds": "1000"}


@pytest.fixture
def job(space: Space, request: pytest.FixtureRequest) -> Iterator[str]:
    """The name of a new Job with two running Pods."""
    name = request.node.name.removeprefix("test_").replace("_", "-")
    template = {"metadata": {"labels": {"of": name}, "annotations": ENDLESS}, "spec": pod(container(None))["spec"]}
    spec = {"parallelism": 2, "completions": 2, "template": template}
    space.create(JOBS, {"kind": "Job", "metadata": {"name": name}, "spec": spec})
    running(space, name)
    yield name
    if space.has(JOBS, name):
        delete(space, JOBS, name, "Background")
    space.settle()
    assert space.list("pods", f"of={name}") == [], "its pods are gone"


def running(space: Space, name: str) -> list[Object]:
    pods = has_pods(space, name, 2)
    assert all(map(is_ready, pods))
    return pods


def test_jobs_orphan_pods_re_adoption(job: str, space: Space):
    """Jobs, orphan pods, re-adoption"""
    orphan, stranger = (one["metadata"]["name"] for one in running(space, job))
    space.patch("pods", orphan, {"metadata": {"ownerReferences": None}})
    space.settle()
    assert owners(space.get("pods", orphan)) == [job], "the orphan is adopted"
    space.modify("pods", stranger, lambda found: found["metadata"].update(labels={}))
    space.settle()
    assert owners(space.get("pods", stranger)) == [], "the stranger is released"
    assert stranger not in {one["metadata"]["name"] for one in running(space, job)}


def test_jobs_active_pods_graceful_termination(job: str, space: Space):
    """Jobs, active pods, graceful termination"""
    delete(space, JOBS, job, "Foreground")
    space.settle()
    assert not space.has(JOBS, job), "the Job is gone"
    assert living(space, job) == []


def test_jobs_apply_changes_to_status(job: str, space: Space):
    """Jobs, apply changes to status"""
    space.settle()
    assert space.get(JOBS, job)["status"]["active"] == 2, "the status counts both Pods"
    condition = {"type": "StatusPatched", "status": "True", "reason": "Tested", "message": "by a test"}
    patch = {"metadata": {"annotations": {"patched": "yes"}}, "status": {"conditions": [condition]}}
    patched = space.patch(JOBS, job, patch, "status", kind=STRATEGIC)
    assert patched["metadata"]["annotations"]["patched"] == "yes"
    assert condition_of(patched, "StatusPatched") == "True"

    def add_condition(found: Object) -> None:
        found["status"]["conditions"].append({**condition, "type": "StatusUpdate"})

    assert condition_of(space.modify(JOBS, job, add_condition, "status"), "StatusUpdate") == "True"
    found = space.get(JOBS, job, "status")
    assert found["status"]["active"] == 2 and condition_of(found, "StatusUpdate") == "True"


def create_gated_job(space: Space, name: str, completions: int, **fields: Any) -> None:
    """Create an Indexed Job whose Pods wait for `release_pods`."""
    template = {"spec": pod(container(None), schedulingGates=[{"name": "kubus.test/gate"}])["spec"]}
    spec = {"completionMode": "Indexed", "completions": completions, "parallelism": completions, "template": template}
    space.create(JOBS, {"kind": "Job", "metadata": {"name": name}, "spec": spec | fields})
    space.settle()


def release_pods(space: Space, annotations_of: Callable[[int], Object]) -> list[int]:
    """Run the waiting Pods with the simulated behaviour for their index, and return the indexes."""
    gated = [item["metadata"] for item in space.list("pods") if item["spec"].get("schedulingGates")]
    indexes = {metadata["name"]: int(metadata["annotations"][INDEX]) for metadata in gated}
    for name, index in indexes.items():
        space.patch("pods", name, {"metadata": {"annotations": annotations_of(index)}, "spec": {"schedulingGates": []}})
    space.settle()
    return sorted(indexes.values())


def test_each_index_has_its_tries(space: Space, in_process_cluster: InProcessCluster):
    """Ensure that all indexes are executed for an indexed job with backoffLimitPerIndex despite some failing"""
    create_gated_job(space, "odd-fail", 4, backoffLimitPerIndex=1)
    for expected in ([0, 1, 2, 3], [1, 3], []):
        assert release_pods(space, lambda index: {EXIT_CODE: str(index % 2)}) == expected
        in_process_cluster.advance(BACKOFF_S)
        space.settle()
    job = space.get(JOBS, "odd-fail")
    status = job["status"]
    assert condition_of(job, "Failed") == "True"
    assert (status["completedIndexes"], status["failedIndexes"]) == ("0,2", "1,3")
    assert (status["succeeded"], status["failed"]) == (2, 4)
    assert {condition["reason"] for condition in status["conditions"]} == {"FailedIndexes"}


def test_an_evicted_pod_is_no_failure_of_its_job(space: Space, in_process_cluster: InProcessCluster):
    """Ensure pod failure policy allows to ignore failure matching on the DisruptionTarget condition"""
    rule = {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]}
    create_gated_job(space, "evicted", 2, backoffLimit=0, podFailurePolicy={"rules": [rule]})
    killed_after_grace_period = ENDLESS | {"simulated.kubus.dev/stop-seconds": "1000"}
    assert release_pods(space, lambda index: killed_after_grace_period) == [0, 1]
    for victim in space.list("pods"):
        assert is_ready(victim)
        name = victim["metadata"]["name"]
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        space.api.json("POST", space.path("pods", name, "eviction"), eviction)
    in_process_cluster.advance(2 * BACKOFF_S)
    assert release_pods(space, lambda index: {EXIT_CODE: "0"}) == [0, 1]
    job = space.get(JOBS, "evicted")
    assert condition_of(job, "Complete") == "True"
    assert (job["status"]["succeeded"], job["status"].get("failed", 0)) == (2, 0)


def reasons_of(job: Object) -> dict[str, str]:
    return {item["type"]: item["reason"] for item in job["status"]["conditions"] if item["status"] == "True"}


def test_job_ends_when_too_many_indexes_have_failed(space: Space):
    """Terminate job execution when the maxFailedIndexes is exceeded"""
    create_gated_job(space, "limited", 4, parallelism=1, backoffLimitPerIndex=0, maxFailedIndexes=0)
    assert release_pods(space, lambda index: {EXIT_CODE: "1"}) == [0]
    job = space.get(JOBS, "limited")
    assert reasons_of(job) == dict.fromkeys(("FailureTarget", "Failed"), "MaxFailedIndexesExceeded")
    assert (job["status"]["failedIndexes"], job["status"]["failed"]) == ("0", 1)
    assert len(space.list("pods")) == 1


def test_success_policy_is_the_reason_when_all_indexes_succeed(space: Space):
    """Ensure that job with successPolicy succeeded when all indexes succeeded"""
    create_gated_job(space, "all", 2, successPolicy={"rules": [{"succeededCount": 2}]})
    assert release_pods(space, lambda index: {EXIT_CODE: "0"}) == [0, 1]
    job = space.get(JOBS, "all")
    status = job["status"]
    assert reasons_of(job) == dict.fromkeys(("SuccessCriteriaMet", "Complete"), "SuccessPolicy")
    assert (status["succeeded"], status["ready"], status["terminating"]) == (2, 0, 0)
    assert (status.get("active", 0), status.get("failed", 0)) == (0, 0)
