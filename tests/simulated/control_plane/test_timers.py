"""A controller's retries and deadlines stay due, whatever else happens to their object."""

import pytest

from kubus.api.meta import get_condition
from tests.judges.conformance.control_plane.workloads import REPLICA_SETS, deployment, living, template
from tests.judges.conformance.pods import Space

JOBS = "batch/v1/jobs"


def limit_pods(space: Space, count: int) -> None:
    spec = {"hard": {"pods": str(count)}}
    space.create("resourcequotas", {"kind": "ResourceQuota", "metadata": {"name": "q"}, "spec": spec})
    space.settle()


def test_changes_of_a_replica_set_at_its_quota_do_not_postpone_its_retry(space: Space):
    limit_pods(space, 1)
    space.create(REPLICA_SETS, deployment("web") | {"kind": "ReplicaSet"})
    space.api.cluster.advance(25)
    for number in range(5):  # each causes an attempt that fails, and doubles the backoff
        space.patch(REPLICA_SETS, "web", {"metadata": {"annotations": {"change": str(number)}}})
        space.api.cluster.advance(0.5)
    space.patch("resourcequotas", "q", {"spec": {"hard": {"pods": "2"}}})
    space.api.cluster.advance(45)
    assert len(living(space, "web")) == 2


@pytest.mark.parametrize("deadline_s", [100, 400])
def test_job_whose_pods_are_rejected_fails_at_its_deadline(space: Space, deadline_s: int):
    limit_pods(space, 0)
    pods = template("work")
    pods["spec"]["restartPolicy"] = "Never"
    spec = {"activeDeadlineSeconds": deadline_s, "template": pods}
    space.create(JOBS, {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "work"}, "spec": spec})
    space.api.cluster.advance(deadline_s + 2)
    failed = get_condition(space.get(JOBS, "work")["status"].get("conditions", []), "Failed")
    assert failed and failed["reason"] == "DeadlineExceeded"
