"""/metrics of an API server that consists of several processes."""

from msgspec.structs import replace
from prometheus_client.parser import text_string_to_metric_families

from kubus.api.client import ApiClient
from kubus.api.messages import ApiRequest
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.setup import default_config

FIRST, SECOND = "apiserver@m1", "apiserver@m1.2"


def created_secrets(cluster, process):
    reply = cluster.run(cluster.bus.request(cluster.directory.work(process), ApiRequest("GET", "/metrics")))
    families = list(text_string_to_metric_families(reply.body.decode()))
    assert len(families) == len({family.name for family in families})
    assert all("process" in sample.labels for family in families for sample in family.samples)
    (requests,) = (family for family in families if family.name == "apiserver_request")
    return {
        sample.labels["process"]: sample.value
        for sample in requests.samples
        if (sample.labels["verb"], sample.labels["resource"]) == ("POST", "secrets")
    }


def test_each_process_reports_the_requests_of_all_that_respond():
    config = default_config(1, 1)
    with InProcessCluster(config=replace(config, apiserver=replace(config.apiserver, processes=2))) as cluster:
        for process in (FIRST, SECOND, SECOND):
            secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"generateName": "s-", "namespace": "default"}}
            cluster.run(ApiClient(cluster.bus, [cluster.directory.work(process)]).create("secrets", secret))
        assert created_secrets(cluster, FIRST) == created_secrets(cluster, SECOND) == {FIRST: 1, SECOND: 2}
        cluster.pause(SECOND)
        assert created_secrets(cluster, FIRST) == {FIRST: 1}
