"""The quota admission plugin together with the quota and ReplicaSet controllers."""

import asyncio

from kubus.api.meta import get_condition
from tests.judges.conformance.control_plane.workloads import DEPLOYMENTS, REPLICA_SETS, deployment
from tests.judges.conformance.pods import Space, config_map

DAEMON_SETS = "apps/v1/daemonsets"
NEW_TEMPLATE = {"spec": {"template": {"metadata": {"annotations": {"version": "2"}}}}}


def settled_usage(space: Space) -> dict[str, str]:
    space.settle()
    return space.get("resourcequotas", "q")["status"]["used"]


def test_concurrent_creates_do_not_exceed_a_quota(space: Space):
    """A ReplicaSet also reports the quota as the reason for its missing Pods."""
    cluster, hard = space.api.cluster, {"pods": "3", "count/configmaps": "5"}
    space.create("resourcequotas", {"kind": "ResourceQuota", "metadata": {"name": "q"}, "spec": {"hard": hard}})
    assert settled_usage(space) == {"pods": "0", "count/configmaps": "1"}

    async def create_config_maps() -> list:
        requests = (cluster.api.create("configmaps", config_map(f"c{number}"), space.name) for number in range(8))
        return await asyncio.gather(*requests, return_exceptions=True)

    assert [result.code for result in cluster.run(create_config_maps()) if isinstance(result, Exception)] == [403] * 4
    space.create(DEPLOYMENTS, deployment("web", 5))
    assert settled_usage(space)["pods"] == "3"
    (replica_set,) = space.list(REPLICA_SETS)
    failure = get_condition(replica_set["status"]["conditions"], "ReplicaFailure")
    assert failure["reason"] == "FailedCreate" and "exceeded quota: q" in failure["message"]
    space.patch(DEPLOYMENTS, "web", {"spec": {"replicas": 1}})
    assert settled_usage(space)["pods"] == "1"


def test_a_daemon_set_keeps_its_history_while_its_pods_are_rejected(space: Space):
    revisions = "apps/v1/controllerrevisions"
    space.create("resourcequotas", {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "0"}}})
    assert settled_usage(space) == {"pods": "0"}
    spec = {key: deployment("web")["spec"][key] for key in ("selector", "template")} | {"revisionHistoryLimit": 0}
    space.create(DAEMON_SETS, {"metadata": {"name": "web"}, "spec": spec})
    space.settle()
    space.patch(DAEMON_SETS, "web", NEW_TEMPLATE)
    space.settle()
    assert len(space.list(revisions)) == 2
    space.patch("resourcequotas", "q", {"spec": {"hard": {"pods": "9"}}})
    space.api.cluster.advance(60)
    assert len(space.list(revisions)) == 1


def test_a_stateful_set_counts_no_replacement_while_a_pod_is_rejected(space: Space):
    sets = "apps/v1/statefulsets"
    space.create("resourcequotas", {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "2"}}})
    assert settled_usage(space) == {"pods": "0"}
    spec = {key: deployment("web")["spec"][key] for key in ("replicas", "selector", "template")}
    space.create(sets, {"metadata": {"name": "web"}, "spec": spec | {"podManagementPolicy": "Parallel"}})
    space.settle()
    space.patch("resourcequotas", "q", {"spec": {"hard": {"pods": "1"}}})
    space.settle()
    space.delete("pods", "web-0")
    space.api.cluster.advance(60)
    strategy = {"rollingUpdate": {"maxUnavailable": 2}}
    space.patch(sets, "web", {"spec": {"template": {"metadata": {"labels": {"v": "2"}}}, "updateStrategy": strategy}})
    space.api.cluster.advance(60)
    assert [pod["metadata"]["name"] for pod in space.list("pods")] == ["web-1"]
    assert space.get(sets, "web")["status"]["currentReplicas"] == 1


def test_a_single_release_is_counted_at_once(space: Space):
    """A controller that retries right after a Pod has ended would otherwise be rejected, and back off for minutes."""
    space.create("resourcequotas", {"metadata": {"name": "q"}, "spec": {"hard": {"count/configmaps": "5"}}})
    space.create("configmaps", config_map("c"))
    space.api.cluster.advance(1)
    assert settled_usage(space) == {"count/configmaps": "2"}
    space.delete("configmaps", "c")
    space.api.cluster.advance(0.05)
    assert space.get("resourcequotas", "q")["status"]["used"] == {"count/configmaps": "1"}


def daemon_set_at_its_quota(space: Space, pods: int, **limits: int) -> None:
    """Run a DaemonSet on the three Nodes, and then set a quota."""
    spec = {key: deployment("web")["spec"][key] for key in ("selector", "template")}
    spec["updateStrategy"] = {"rollingUpdate": limits}
    space.create(DAEMON_SETS, {"metadata": {"name": "web"}, "spec": spec | {"minReadySeconds": 10}})
    space.api.cluster.advance(30)
    space.create("resourcequotas", {"metadata": {"name": "q"}, "spec": {"hard": {"pods": str(pods)}}})
    assert settled_usage(space) == {"pods": "3"}


def test_a_daemon_set_deletes_no_pod_for_an_update_while_a_missing_one_is_rejected(space: Space):
    daemon_set_at_its_quota(space, 1, maxUnavailable=3)
    space.delete("pods", space.list("pods")[0]["metadata"]["name"])
    space.api.cluster.advance(60)
    space.patch(DAEMON_SETS, "web", NEW_TEMPLATE)
    space.api.cluster.advance(60)
    assert [pod["metadata"]["labels"]["pod-template-generation"] for pod in space.list("pods")] == ["1", "1"]


def test_a_daemon_set_replaces_a_failed_surge_pod_without_its_earlier_backoff(space: Space):
    def new_pods() -> list[str]:
        return [pod["metadata"]["name"] for pod in space.list("pods") if "annotations" in pod["metadata"]]

    daemon_set_at_its_quota(space, 4, maxSurge=2, maxUnavailable=0)
    space.patch(DAEMON_SETS, "web", {"spec": NEW_TEMPLATE["spec"] | {"minReadySeconds": 3600}})
    space.api.cluster.advance(100)
    (failed,) = new_pods()
    space.patch("resourcequotas", "q", {"spec": {"hard": {"pods": "3"}}})  # as if the recount came too late
    space.settle()
    space.api.cluster.run(
        space.api.cluster.api.patch("pods", failed, {"status": {"phase": "Failed"}}, space.name, subresource="status")
    )
    space.api.cluster.advance(0.5)
    space.patch("resourcequotas", "q", {"spec": {"hard": {"pods": "4"}}})
    space.api.cluster.advance(5)
    assert len(new_pods()) == 1 and new_pods() != [failed]


def test_a_job_tries_again_a_second_after_a_pod_has_ended(space: Space):
    cluster, template = space.api.cluster, deployment("web")["spec"]["template"]
    space.create("resourcequotas", {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "1"}}})
    assert settled_usage(space) == {"pods": "0"}
    template["spec"]["restartPolicy"] = "Never"
    template["metadata"]["annotations"] = {"simulated.kubus.dev/run-seconds": "9999"}
    spec = {"template": template, "parallelism": 2, "completions": 3}
    space.create("batch/v1/jobs", {"metadata": {"name": "work"}, "spec": spec})
    cluster.advance(75)
    space.patch("resourcequotas", "q", {"spec": {"hard": {"pods": "0"}}})  # as if the recount came too late
    cluster.advance(0.5)
    name, status = space.list("pods")[0]["metadata"]["name"], {"status": {"phase": "Succeeded"}}
    cluster.run(cluster.api.patch("pods", name, status, space.name, subresource="status"))
    cluster.advance(0.5)
    space.patch("resourcequotas", "q", {"spec": {"hard": {"pods": "1"}}})
    cluster.advance(1)
    assert len(space.list("pods")) == 2
