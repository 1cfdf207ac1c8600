"""What the controllers wait for reaches the diagnosis, and is forgotten afterwards."""

import pytest

from kubus.actors.controller_manager.messages import WAITS_PATH
from tests.kubus.diagnosis.objects import app, claim, create, job, mounting, named
from tests.kubus.diagnosis.places import from_trace
from tests.processes.python.workloads import CRASHES

BROKEN_TEMPLATE = {"spec": {"template": {"spec": {"schedulerName": "absent"}}}}
ON_DELETE = {"updateStrategy": {"type": "OnDelete"}}
ENDLESS_JOB = {"spec": job(annotations={"simulated.kubus.dev/run-seconds": "999"})[1]["spec"]}


def waits_of(cluster):
    cluster.advance(5)
    return cluster.run(cluster.api.call("GET", WAITS_PATH)).get("by_uid", {})


@pytest.mark.parametrize(
    ("subject", "wait_s", "reason"),
    [
        (app(), 1, "keeps 1 old Pod"),
        (app("StatefulSet", spec={"replicas": 2}), 5, "updates no further Pod until web-1 is ready"),
        (app("StatefulSet", {"image": "a.invalid/b"}), 1, "web-0 has an earlier revision"),
        (app("DaemonSet", spec=ON_DELETE), 1, "OnDelete"),
        (job(annotations=CRASHES), 3, "backoff delays the next Pod"),
        (
            named(
                "cronjobs.batch", {"schedule": "* * * * *", "concurrencyPolicy": "Forbid", "jobTemplate": ENDLESS_JOB}
            ),
            121,
            "Forbid starts no Job until web-",
        ),
    ],
)
def test_a_workload_has_the_reason_of_its_controller(start_cluster, subject, wait_s, reason):
    cluster, resource = start_cluster(nodes=1), subject[0]
    create(cluster, *subject)
    cluster.advance(3)
    if resource.endswith(".apps"):
        cluster.run(cluster.api.patch(resource, "web", BROKEN_TEMPLATE, "default"))
    cluster.advance(wait_s)
    assert reason in from_trace(cluster, f"{resource}/web")[0]
    cluster.run(cluster.api.delete(resource, "web", "default"))
    assert not waits_of(cluster)


def test_a_deletion_leads_to_the_object_that_blocks_it(start_cluster):
    cluster = start_cluster(nodes=1)
    create(cluster, "namespaces", {"metadata": {"name": "a"}}, None)
    uid = create(cluster, "configmaps", {"metadata": {"name": "owner"}}, "a")["metadata"]["uid"]
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid, "blockOwnerDeletion": True}
    create(cluster, "secrets", {"metadata": {"name": "s", "finalizers": ["a.io/b"], "ownerReferences": [owner]}}, "a")
    cluster.advance(2)
    cluster.run(cluster.api.delete("configmaps", "owner", "a", propagation="Foreground"))
    cluster.advance(2)
    cause = "Cause: Secret a/s: it has the finalizers a.io/b"
    assert from_trace(cluster, "cm/owner", "a")[1] == cause
    cluster.run(cluster.api.delete("namespaces", "a"))
    cluster.advance(8)
    assert from_trace(cluster, "ns/a")[1] == cause
    cluster.run(cluster.api.patch("secrets", "s", {"metadata": {"finalizers": None}}, "a"))
    assert not waits_of(cluster)


def test_a_claim_names_its_user_or_the_silent_controller_manager(start_cluster):
    cluster = start_cluster(nodes=1)
    create(cluster, *claim())
    create(cluster, *mounting(persistentVolumeClaim={"claimName": "web"}))
    assert not waits_of(cluster)
    cluster.run(cluster.api.delete("persistentvolumeclaims", "web", "default"))
    cluster.advance(1)
    outcome, cause = from_trace(cluster, "pvc/web")
    assert "still uses the claim" in outcome and cause.startswith("Cause: Pod default/web-")
    cluster.stop_actor("controller-manager@m1")
    assert "evidence is missing, because the controller manager" in from_trace(cluster, "pvc/web")[0]
