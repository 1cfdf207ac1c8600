"""A test that scrapes a real kubelet's HTTPS port with a token, as metrics-server and Prometheus do."""

import json

import pytest

from tests.judges.conformance.access import Api
from tests.judges.conformance.pods import container, pod, space_of, stoppable
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(120)]


def test_scraper_can_query_the_kubelet_port_directly(real_cluster: Cluster) -> None:
    status = real_cluster.get("node", "w1")["status"]
    address = next(item["address"] for item in status["addresses"] if item["type"] == "InternalIP")
    root = f"https://{address}:{status['daemonEndpoints']['kubeletEndpoint']['Port']}"
    assert root.endswith(":10250")
    pki = real_cluster.data_dir / "pki"

    def fetch(path: str, *words: str) -> tuple[int, str]:
        result = real_cluster.run(
            "curl", "-sS", "--cacert", str(pki / "ca.crt"), "-w", "\n%{http_code}", *words, root + path
        )
        body, _, code = result.stdout.rpartition("\n")
        return int(code), body

    assert fetch("/metrics") == (401, "Unauthorized\n")
    with space_of(Api(real_cluster), "scraping") as space:
        name = space.start(pod(container(stoppable("echo hello; sleep 1000000"))))
        space.ready(name)
        space.create("serviceaccounts", {"metadata": {"name": "scraper"}})
        token = real_cluster.kubectl("create", "token", "scraper", "-n", space.name).strip()
        bearer = ("-H", f"Authorization: Bearer {token}")
        role = ("clusterrole", "scraper", "--verb=get", "--resource=nodes/metrics,nodes/stats,nodes/pods")
        real_cluster.kubectl("create", *role)
        account = f"--serviceaccount={space.name}:scraper"
        real_cluster.kubectl("create", "clusterrolebinding", "scraper", "--clusterrole=scraper", account)
        try:
            eventually(lambda: fetch("/metrics/resource", *bearer)[0] == 200, "the role is known")
            own = f'pod_cpu_usage_seconds_total{{namespace="{space.name}"'
            eventually(lambda: own in fetch("/metrics/resource", *bearer)[1], "the Pod's usage is reported")
            assert "kubelet_running_pods" in fetch("/metrics", *bearer)[1]
            assert json.loads(fetch("/stats/summary", *bearer)[1])["node"]["nodeName"] == "w1"
            assert name in [item["metadata"]["name"] for item in json.loads(fetch("/pods", *bearer)[1])["items"]]
            assert fetch(f"/containerLogs/{space.name}/{name}/c", *bearer)[0] == 403
        finally:
            real_cluster.kubectl("delete", "clusterrolebinding,clusterrole", "scraper")
        admin = ("--cert", str(pki / "admin.crt"), "--key", str(pki / "admin.key"))
        assert fetch(f"/containerLogs/{space.name}/{name}/c", *admin) == (200, "hello\n")
        assert fetch(f"/run/{space.name}/{name}/c", *admin, "-d", "cmd=echo hi") == (200, "hi\n")
