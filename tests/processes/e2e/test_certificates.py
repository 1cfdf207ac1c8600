"""Certificates are renewed in a running cluster without dropping connections."""

import base64
import datetime
import http.client
import os
import ssl
import time
from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest

from kubus.cluster.locking.machine_lock import machine_lock
from tests.support.cluster import Cluster
from tests.support.expired_certificates import certificates_of_1970
from tests.support.polling import eventually

pytestmark = pytest.mark.processes


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    cluster = Cluster(real=False)
    try:
        cluster.up()
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


def connect(cluster: Cluster) -> http.client.HTTPSConnection:
    pki = cluster.data_dir / "pki"
    context = ssl.create_default_context(cafile=str(pki / "ca.crt"))
    context.load_cert_chain(pki / "admin.crt", pki / "admin.key")
    server = cluster.kubectl("config", "view", "--minify", "-o", "jsonpath={.clusters[0].cluster.server}")
    made = http.client.HTTPSConnection(urlsplit(server).netloc, context=context, timeout=20)
    made.connect()
    return made


def served(connection: http.client.HTTPSConnection) -> tuple[int, str]:
    """Send a request, and return the status code and the serial number of the server's certificate."""
    connection.request("GET", "/api/v1/namespaces")
    response = connection.getresponse()
    response.read()
    assert isinstance(connection.sock, ssl.SSLSocket)
    return response.status, str(dict(connection.sock.getpeercert() or {})["serialNumber"])


def test_renewed_certificates_are_served_without_dropping_connections(cluster: Cluster):
    old = connect(cluster)
    status, serial = served(old)
    pid = cluster.actor("apiserver@m1")["pid"]
    year = str((datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=365)).year)
    assert "apiserver: valid until " + year in cluster.kubus("certs", "renew", "all").stdout
    eventually(lambda: served(connect(cluster))[1] != serial, "new connections see the new certificate")
    assert served(old) == (200, serial)
    assert cluster.actor("apiserver@m1")["pid"] == pid
    assert "kubernetes" in cluster.kubectl("get", "service", "-A")  # with the kubeconfig that was written anew
    assert "no certificate nobody" in cluster.kubus("certs", "renew", "nobody", status=1).stderr
    listed = cluster.kubus("certs", "check-expiration").stdout
    assert {"apiserver", "admin", "kubeconfig", "ca"} <= {line.split()[0] for line in listed.splitlines()}
    doctor = cluster.kubus("doctor", status=None).stdout
    assert "encrypted with the cluster's own key" in doctor
    assert "renewed automatically" in doctor


def test_a_cluster_from_1970_recovers_while_it_runs_and_at_its_start(cluster: Cluster):
    pki, expired = cluster.data_dir / "pki", certificates_of_1970(cluster.data_dir)

    def expire() -> None:
        for name, content in expired.items():
            (pki / name).write_bytes(content)

    def is_ca_published() -> bool:
        published = cluster.kubectl("get", "configmap", "kube-root-ca.crt", r"-o=jsonpath={.data.ca\.crt}")
        return published.strip() == (pki / "ca.crt").read_text().strip()

    def is_refused() -> bool:
        return "expired" in cluster.run("kubectl", "get", "--raw", "/version", status=None).stderr

    with machine_lock(cluster.data_dir, print):  # delays the renewal until the API server has loaded the files
        expire()
        eventually(is_refused, "the API server has the expired certificates")
    eventually(is_ca_published, "the supervisor renews them", 60, interval_s=1)
    assert cluster.actor("apiserver@m1")["restarts"] == 0
    cluster.kubus("down")
    expire()
    cluster.up()
    eventually(is_ca_published, "the CA is renewed at the start")


def test_a_stopped_cluster_with_an_expired_ca_issues_a_kubeconfig_after_a_renewal(cluster: Cluster):
    cluster.kubus("down")
    ca = cluster.data_dir / "pki" / "ca.crt"
    ca.write_bytes(certificates_of_1970(cluster.data_dir)["ca.crt"])
    assert "`kubus certs renew --due" in cluster.kubus("kubeconfig", "--user", "jane", status=1).stderr
    assert "`kubus kubeconfig" in cluster.kubus("certs", "renew", "--due").stdout
    assert base64.b64encode(ca.read_bytes()).decode() in cluster.kubus("kubeconfig", "--user", "jane").stdout


def test_tokens_stay_valid_after_key_rotation(cluster: Cluster):
    def who(token: str) -> str:
        server = cluster.kubectl("config", "view", "--minify", "-o", "jsonpath={.clusters[0].cluster.server}")
        authority = f"--certificate-authority={cluster.data_dir / 'pki' / 'ca.crt'}"
        words = ["--kubeconfig=/dev/null", f"--server={server}", authority, f"--token={token}"]
        return cluster.kubectl("auth", "whoami", *words)

    old = eventually(lambda: cluster.kubectl("create", "token", "default").strip(), "the ServiceAccount exists")
    long_ago = time.time() - 400 * 24 * 3600
    os.utime(cluster.data_dir / "pki" / "sa.key", (long_ago, long_ago))
    assert "token signing key has not been rotated since" in cluster.kubus("status").stderr
    assert "token key" in cluster.kubus("doctor", status=None).stdout
    assert "with a new key" in cluster.kubus("certs", "renew", "--due").stdout  # as the cluster itself does each day
    assert not cluster.kubus("certs", "renew", "--due").stdout
    assert "token" not in cluster.kubus("status").stderr
    new = cluster.kubectl("create", "token", "default").strip()
    for token in (old, new):
        assert "system:serviceaccount:default:default" in who(token)
    cluster.kubus("kill", "apiserver@m1", "--signal", "KILL")
    eventually(lambda: "system:serviceaccount:default:default" in who(old), "the next API server knows the old key")
