"""The Job controller together with the garbage collector."""

import pytest

from tests.judges.conformance.control_plane.workloads import delete, deployment
from tests.judges.conformance.pods import Space

JOBS = "batch/v1/jobs"


@pytest.mark.parametrize("policy", ["Orphan", "Foreground"])
def test_a_job_does_not_complete_because_its_deletion_takes_its_pods_away(space: Space, policy):
    cluster, template = space.api.cluster, deployment("web")["spec"]["template"]
    template["spec"]["restartPolicy"] = "Never"
    template["metadata"]["annotations"] = {"simulated.kubus.dev/run-seconds": "9999"}
    space.create(JOBS, {"metadata": {"name": "work"}, "spec": {"template": template, "parallelism": 2}})
    cluster.advance(5)
    name, status = space.list("pods")[0]["metadata"]["name"], {"status": {"phase": "Succeeded"}}
    cluster.run(cluster.api.patch("pods", name, status, space.name, subresource="status"))
    cluster.advance(5)
    assert space.get(JOBS, "work")["status"]["succeeded"] == 1
    delete(space, JOBS, "work", policy)
    cluster.advance(60)
    assert space.list(JOBS) == [] and "Completed" not in {event["reason"] for event in space.list("events")}
