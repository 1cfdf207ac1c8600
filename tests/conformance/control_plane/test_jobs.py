"""sig-apps: Jobs with simulated Pods that never finish. `test_sig_apps_jobs` has those that do."""

from collections.abc import Iterator

import pytest

from tests.conformance.access import STRATEGIC, Object
from tests.conformance.control_plane.workloads import delete, has_pods, living, owners
from tests.conformance.pods import Space, condition_of, container, is_ready, pod

JOBS = "batch/v1/jobs"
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
