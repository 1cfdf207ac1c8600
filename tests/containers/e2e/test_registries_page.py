"""Nodes pull from real registries with each kind of setting in docs/guides/images.md."""

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.actors.kubelet.containerd.images import private_registry
from tests.actors.kubelet.containerd.images.private_registry import program  # noqa: F401 - a fixture
from tests.support import containerd_config
from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(300)]

PRIVATE, PLAIN, PROXY = f"{NODE_ADDRESS}:5443", f"{NODE_ADDRESS}:5001", "127.0.0.1:3128"
CONFIG = f"""
nodes:
  m1: {{roles: [state, apiserver, scheduler, controller-manager]}}
  w1: {{roles: [kubelet, proxy]}}
registries:
  docker.io: {{mirrors: ["https://{PRIVATE}"]}}
  "*": {{mirrors: ["http://{PLAIN}/"]}}
  "{PRIVATE}":
    ca_file: tls.crt
    cert_file: tls.crt
    key_file: tls.key
    username: {private_registry.USER}
    password_file: password
  "{PLAIN}": {{plain_http: true, mirrors: ["http://{PLAIN}/v2/empty"]}}
  "registry.localhost:5000": {{}}
  ordered.test:
    mirrors: ["http://{NODE_ADDRESS}:1", "http://{PLAIN}/v2/empty", "http://{PLAIN}/v2/z", "http://{PLAIN}/v2/a"]
  proxied.test: {{plain_http: true}}
registry_proxy: {{url: "http://{PROXY}", no_proxy: [{NODE_ADDRESS}]}}
"""
# Each repository is pulled through one kind of setting.
IMAGES = {
    "local": "localhost:5000/local:1",
    "named": "registry.localhost:5000/named:1",
    "z/ordered": "ordered.test/ordered:1",
    "private": f"{PRIVATE}/private:1",
    "plain": f"{PLAIN}/plain:1",
    "library/mirrored": "mirrored:1",
    "unlisted": "unlisted.test/unlisted:1",
    "proxied": "proxied.test/proxied:1",
}


@pytest.fixture
def cluster(program: str, tmp_path: Path) -> Iterator[Cluster]:  # noqa: F811
    private_registry.create_credentials(tmp_path, NODE_ADDRESS)
    private_registry.push_images(program, tmp_path, [*IMAGES, "a/ordered", "ordered"])
    made = Cluster(real=True)
    made.config.unlink()
    made.config = tmp_path / "cluster.yaml"
    made.config.write_text(CONFIG)
    with contextlib.ExitStack() as stack:
        stack.callback(made.forget)
        stack.callback(made.purge)
        # A registry also answers requests for absolute URLs, so one of them stands in for the proxy.
        for address in ("127.0.0.1:5000", PRIVATE, PLAIN, PROXY):
            stack.enter_context(
                private_registry.serve_images(made.network, program, tmp_path, address, is_private=address == PRIVATE)
            )
        made.up()
        yield made


def test_first_node_and_added_node_pull_with_every_setting(cluster: Cluster):
    cluster.kubus("node", "add", "w2")
    containers = [{"name": f"c{index}", "image": image} for index, image in enumerate(IMAGES.values())]
    for node in ("w1", "w2"):
        spec = {"nodeName": node, "restartPolicy": "Never", "containers": containers}
        cluster.apply(json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": node}, "spec": spec}))

    def has_succeeded(node: str) -> bool:
        status = cluster.get("pod", node)["status"]
        assert status["phase"] == "Succeeded", [each["state"].get("waiting") for each in status["containerStatuses"]]
        return True

    for node in ("w1", "w2"):
        eventually(lambda node=node: has_succeeded(node), f"the Pod on {node} has run all images", 60)
        assert sorted(cluster.kubectl("logs", node, "--all-containers").split()) == sorted(IMAGES)
    assert len(cluster.kubus("image", "cache", "list").stdout.splitlines()[1:-1]) == len(IMAGES)
    assert "without the image cache" not in cluster.log_of("kubelet@w1") + cluster.log_of("kubelet@w2")
    logins = cluster.data_dir.glob("nodes/*/containerd/registry-logins.json")
    assert [path.stat().st_mode & 0o077 for path in logins] == [0, 0]
    containerd_config.check_running_node(cluster.data_dir)
    assert private_registry.PASSWORD not in cluster.log_of("containerd@w1")
