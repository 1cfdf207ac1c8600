"""The arguments with which the client's `exec`, `logs` and `port_forward` select a Pod and a container."""

import urllib.request

import pytest

import kubus
from tests.support.polling import eventually

pytestmark = pytest.mark.real

NAMESPACE = "pod-access"
SERVER = "mkdir /w; echo $NAME >/w/name; echo one; echo $NAME; exec httpd -f -p $PORT -h /w"


def container(name: str, port: int) -> dict:
    return {
        "name": name,
        "image": "kubus.local/toolbox:latest",
        "imagePullPolicy": "Never",
        "command": ["sh", "-c", SERVER],
        "env": [{"name": "NAME", "value": name}, {"name": "PORT", "value": str(port)}],
        "ports": [{"name": name, "containerPort": port}],
        "readinessProbe": {"tcpSocket": {"port": port}, "periodSeconds": 1},
    }


@pytest.fixture(scope="module")
def client(real_cluster):
    """Its Deployment selects by an expression, and its Pod names the second container as the default."""
    metadata = {"labels": {"app": "web"}, "annotations": {"kubectl.kubernetes.io/default-container": "second"}}
    spec = {"containers": [container("first", 81), container("second", 82)], "terminationGracePeriodSeconds": 0}
    selector = {"matchExpressions": [{"key": "app", "operator": "In", "values": ["web", "other"]}]}
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web", "namespace": NAMESPACE},
        "spec": {"selector": selector, "template": {"metadata": metadata, "spec": spec}},
    }
    with kubus.connect(real_cluster.data_dir) as cluster:
        cluster.create("namespaces", {"metadata": {"name": NAMESPACE}})
        try:
            cluster.wait(cluster.create(deployment))
            yield cluster
        finally:
            real_cluster.kubectl("delete", "namespace", NAMESPACE)


@pytest.mark.parametrize(("chosen", "name"), [("first", "first"), ("", "second")])
def test_the_named_or_else_the_default_container_is_used(client, chosen, name):
    place = {"namespace": NAMESPACE, "container": chosen}
    assert client.exec("deployment/web", "cat", "/w/name", **place) == f"{name}\n"
    eventually(lambda: client.logs("deployment/web", **place) == f"one\n{name}\n", "the log is written")
    assert client.logs("deployment/web", tail=1, **place) == f"{name}\n"


def test_a_missing_program_is_a_failed_command(client):
    with pytest.raises(kubus.CommandFailedError, match=r"no-such-program in Pod .*not found") as raised:
        client.exec("deployment/web", "no-such-program", namespace=NAMESPACE)
    assert raised.value.status == 126


def test_a_command_ends_at_its_timeout(client):
    with pytest.raises(kubus.CommandFailedError, match="timed out after 3 s"):
        client.exec("deployment/web", "sleep", "600", namespace=NAMESPACE, timeout_s=3)


@pytest.mark.parametrize("port", ["first", "second"])
def test_a_named_port_of_a_workload_is_forwarded(client, port):
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with (
        client.port_forward("deployments", port, name="web", namespace=NAMESPACE) as number,
        direct.open(f"http://127.0.0.1:{number}/name") as page,
    ):
        assert page.read().decode() == f"{port}\n"
