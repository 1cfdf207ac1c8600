"""A controller's retries and deadlines stay due, whatever happens to their object short of its deletion."""

import pytest

from kubus.api.meta import get_condition
from tests.judges.conformance.control_plane.workloads import DEPLOYMENTS, REPLICA_SETS, deployment, living, template
from tests.judges.conformance.pods import Space

JOBS, CRON_JOBS = "batch/v1/jobs", "batch/v1/cronjobs"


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


def test_deleted_objects_leave_no_timers(space: Space):
    def waiting() -> set[str]:
        runner = space.api.cluster.actors["controller-manager@m1"]._runner
        keys = {slot.key for controller in runner._controllers for slot in controller.queue._timers}
        return {key for key in keys if key.startswith("default/")}

    pods = template("work")
    pods["spec"]["restartPolicy"] = "Never"
    spec = {"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": pods}}}
    space.create(CRON_JOBS, {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "rare"}, "spec": spec})
    space.create(DEPLOYMENTS, deployment("web"))
    space.settle()
    assert {"default/rare", "default/web"} <= waiting()
    space.delete(CRON_JOBS, "rare")
    space.delete(DEPLOYMENTS, "web")
    space.settle()
    assert waiting() == set()
