"""A pytest cluster pulls images through the test process. A network namespace stands in for the user's machine."""

import contextlib
import os
import socket
from urllib.parse import urlsplit

import pytest

from kubus.api.config import ClusterConfig, RegistryProxyConfig
from kubus.harness import network
from kubus.harness.pull_proxy import PROXY_PORT, PullProxy, upstream_proxy
from kubus.runtime.system.network_namespace import enter_namespace
from kubus.testing.cluster import Cluster
from tests.actors.kubelet.containerd.images import private_registry
from tests.actors.kubelet.containerd.images.private_registry import program  # noqa: F401 - a fixture
from tests.actors.kubelet.containerd.node import own_network
from tests.support.real_tier import need_real

PRIVATE, PLAIN, LOCAL = f"{network.LOOPBACK_ADDRESS}:5443", f"{network.LOOPBACK_ADDRESS}:5001", "127.0.0.1:5000"
CONFIG = f"""
nodes:
  m1: {{roles: [state, apiserver, scheduler, controller-manager]}}
  w1: {{roles: [kubelet, proxy], own_network: %s}}
registries:
  "{PRIVATE}": {{ca_file: tls.crt, cert_file: tls.crt, key_file: tls.key, username: reader, password_file: password}}
  docker.io: {{mirrors: ["http://{PLAIN}"]}}
"""
IMAGES = {"private": f"{PRIVATE}/private:1", "library/mirrored": "mirrored:1", "local": "localhost:5000/local:1"}


@pytest.fixture
def machine(monkeypatch):
    need_real()
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with own_network(), contextlib.ExitStack() as stack:
        namespace = network.plain(f"kubus-test-{os.getpid()}-pulls")
        stack.callback(namespace.remove)
        enter_namespace(namespace.path)
        yield namespace


@pytest.mark.real
@pytest.mark.timeout(300)
@pytest.mark.parametrize("has_own_network", ["false", pytest.param("true", marks=pytest.mark.long)])
def test_nodes_pull_from_the_registries_that_the_machine_reaches(program, machine, tmp_path, has_own_network):  # noqa: F811
    private_registry.create_credentials(tmp_path, machine.address)
    private_registry.push_images(program, tmp_path, IMAGES)
    (tmp_path / "cluster.yaml").write_text(CONFIG % has_own_network)
    with contextlib.ExitStack() as stack:
        cluster = Cluster(real=True, config=tmp_path / "cluster.yaml")
        stack.callback(cluster.end)
        for address in (PRIVATE, PLAIN, LOCAL):
            stack.enter_context(
                private_registry.serve_images(machine, program, tmp_path, address, is_private=address == PRIVATE)
            )
        cluster.clean()
        containers = [{"name": f"c{index}", "image": image} for index, image in enumerate(IMAGES.values())]
        spec = {"restartPolicy": "Never", "containers": containers}
        (pod,) = cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "pulls"}, "spec": spec})
        cluster.wait(pod, condition=lambda pod: pod["status"]["phase"] == "Succeeded")
        assert [cluster.logs("pulls", container=container["name"]).strip() for container in containers] == [*IMAGES]
        assert cluster.run("ip", "route", "show", "default") == "", "containers have no route to other hosts"


@pytest.mark.real
def test_only_the_users_proxy_receives_its_login(machine, monkeypatch):
    monkeypatch.setenv("HTTPS_PROXY", "me:p%40@127.0.0.1:3128")
    expected = {
        b"CONNECT a.test:443 HTTP/1.1\r\n\r\n": [b"Proxy-Authorization: Basic bWU6cEA="],
        b"GET http://127.0.0.1:3128/ HTTP/1.1\r\nProxy-Authorization: x\r\n\r\n": [b"Connection: close"],
    }
    with contextlib.closing(PullProxy(ClusterConfig({}), machine.path)) as proxy:
        proxy.open_ports()
        with socket.create_server(("127.0.0.1", 3128)) as server:
            for request, headers in expected.items():
                with socket.create_connection(("127.0.0.1", PROXY_PORT)) as client:
                    client.sendall(request)
                    with server.accept()[0] as peer:
                        assert peer.recv(1000).splitlines() == [request.splitlines()[0], *headers, b""]
        for request in (*expected, b"nonsense\r\n\r\n"):
            with socket.create_connection(("127.0.0.1", PROXY_PORT)) as client:
                client.sendall(request)
                assert client.recv(1000).startswith(b"HTTP/1.1 502 the test process cannot connect: ")


def test_exceptions_of_the_users_proxy():
    exceptions = ["a.test", ".b.test", "c.test:5000", "10.0.0.0/8"]
    config = ClusterConfig({}, registry_proxy=RegistryProxyConfig("http://proxy.test", exceptions))
    direct, proxied = ["a.test", "x.a.test:1", "x.b.test", "c.test:5000", "10.1.1.1"], ["xa.test", "b.test", "c.test"]
    assert [host for host in direct + proxied if upstream_proxy(config, urlsplit(f"https://{host}"))] == proxied
