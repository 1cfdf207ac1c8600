"""Jobs and Namespaces are retried at least once a minute, however long their requests have failed."""

from kubus.api import errors
from kubus.api.client import ApiClient
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.workload import manifests


def test_jobs_and_namespaces_recover_within_a_minute(monkeypatch):
    call = ApiClient.call

    async def fail_for_pods(api, verb, path, *args, **options):
        if path in ("/api/v1/namespaces/default/pods", "/api/v1/namespaces/old/pods"):
            raise errors.unavailable("injected")
        return await call(api, verb, path, *args, **options)

    with InProcessCluster(nodes=0) as cluster:
        api, job = cluster.api, manifests.job(manifests.pod_template("work")) | {"metadata": {"name": "work"}}
        with monkeypatch.context() as outage:
            outage.setattr(ApiClient, "call", fail_for_pods)
            cluster.run(api.create("jobs.batch", job, "default"))
            cluster.run(api.create("namespaces", {"metadata": {"name": "old"}}))
            cluster.run(api.delete("namespaces", "old"))
            cluster.advance(180)  # a delay that keeps doubling is now 164 s
        cluster.advance(61)
        pods = cluster.run(api.list("pods", "default"))["items"]
        assert (len(pods), cluster.request("GET", "/api/v1/namespaces/old").status) == (1, 404)
