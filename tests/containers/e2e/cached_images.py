"""What a user of the image cache does, with any kind of cluster."""

import contextlib
import json
import shlex
from collections.abc import Callable, Iterator
from pathlib import Path

from kubus.harness.network import Namespace
from tests.actors.kubelet.containerd.images import private_registry
from tests.support.polling import eventually

Shell = Callable[[str], str]
BLOBS = 2  # the image's config and its layer


@contextlib.contextmanager
def serving_image(namespace: Namespace, program: str, directory: Path, address: str) -> Iterator[Callable[[], int]]:
    """Serve app:1 with a password. Yield a function that counts the downloads of blobs."""
    private_registry.push_images(program, directory, ["app"])
    with private_registry.serve_images(namespace, program, directory, address, has_password=True):
        yield lambda: private_registry.count_downloads(directory / f"{address}.log")


def run_on_nodes(run: Shell, host: str, nodes: list[str]) -> None:
    login = f"--docker-username {private_registry.USER} --docker-password {private_registry.PASSWORD}"
    run(f"kubectl create secret docker-registry login --docker-server {host} {login}")
    container = {"name": "app", "image": f"{host}/app:1"}
    spec = {"restartPolicy": "Never", "imagePullSecrets": [{"name": "login"}], "containers": [container]}
    pods = [
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": node}, "spec": {"nodeName": node, **spec}}
        for node in nodes
    ]
    run(f"echo {shlex.quote(''.join(map(json.dumps, pods)))} | kubectl create -f -")
    run(f"kubectl wait --for jsonpath=.status.phase=Succeeded pod {' '.join(nodes)} --timeout 1m || ! kubectl events")
    assert run(f"kubectl logs {nodes[-1]}") == "app\n"


def check_two_clusters_in_turn(run: Shell, up: str, host: str, downloads: Callable[[], int]) -> str:
    """`up` starts a cluster with w1 and w2. Return the notice of the first purge. The second cluster keeps running."""
    run(up)
    run_on_nodes(run, host, ["w1", "w2"])
    assert downloads() == BLOBS, run("kubus logs | grep 'image cache' || true")
    output = run("KUBUS_IMAGE_CACHE=$PWD/another kubus down --purge --yes 2>&1")  # it names the cluster's cache
    (notice,) = (line for line in output.splitlines() if "image cache" in line)

    run(up)
    run(f"kubectl run stranger --image {host}/app:1")
    eventually(lambda: "denied access" in run("kubectl events"), "a Pod without the Secret is refused", 60)
    logins = {"auths": {host: {"username": private_registry.USER, "password": private_registry.PASSWORD}}}
    run(f"mkdir app; echo FROM {host}/app:1 >app/Dockerfile; echo '{json.dumps(logins)}' >app/config.json")
    output = run("DOCKER_CONFIG=$PWD/app kubus image build app built:1 -o built.tar 2>&1")
    assert "Pulling" in output and downloads() == BLOBS, output
    run_on_nodes(run, host, ["w2"])
    assert downloads() == BLOBS

    assert "of 1.0 GB used" in run("kubus image cache limit 1G")
    assert f"{host}/app:1" in run("kubus image cache list")
    run("kubus image cache clear")
    assert run("kubus image cache list").startswith("0 B of 1.0 GB")
    return notice
