"""Every component of a cluster with containers serves metrics at the address that its Service publishes."""

import pytest

from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = pytest.mark.real


def test_components_are_scraped_at_their_endpoints(real_cluster: Cluster) -> None:
    pki = real_cluster.data_dir / "pki"
    as_admin = ("--cert", str(pki / "admin.crt"), "--key", str(pki / "admin.key"))

    def endpoint(service: str) -> str:
        (subset,) = real_cluster.get("-n", "kube-system", "endpoints", service)["subsets"]
        return f"{subset['addresses'][0]['ip']}:{subset['ports'][0]['port']}"

    def fetch(url: str, *options: str) -> str:
        return real_cluster.run("curl", "-sS", "--noproxy", "*", "--cacert", str(pki / "ca.crt"), *options, url).stdout

    for service, metric in (
        ("kube-scheduler", "scheduler_pending_pods{"),
        ("kube-controller-manager", "workqueue_depth{"),
    ):
        url = f"https://{eventually(lambda service=service: endpoint(service), f'an endpoint of {service}')}"
        # The proxy assigns the endpoint's address after its first rule sync, for which `kubus up` does not wait.
        assert eventually(lambda url=url: fetch(f"{url}/livez"), f"a response from {service}") == "ok"
        assert fetch(f"{url}/metrics") == "Unauthorized"
        assert metric in fetch(f"{url}/metrics", *as_admin)
        assert 'kubernetes_healthcheck{name="ping",type="healthz"} 1' in fetch(f"{url}/metrics/slis", *as_admin)
    dns = eventually(lambda: endpoint("kube-dns"), "an endpoint of kube-dns")
    assert "dns_questions_total" in fetch(f"http://{dns}/metrics")
    assert "kubeproxy_sync_proxy_rules_total{" in fetch(f"http://{dns.replace(':9153', ':10249')}/metrics")
    assert "kubernetes_healthcheck{" in real_cluster.kubectl("get", "--raw", "/api/v1/nodes/w1/proxy/metrics/slis")
    lines = real_cluster.kubectl("get", "--raw", "/metrics").splitlines()
    (certificates,) = (
        line for line in lines if line.startswith("apiserver_client_certificate_expiration_seconds_count")
    )
    assert float(certificates.split()[1]) > 0
