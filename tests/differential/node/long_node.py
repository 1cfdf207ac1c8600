"""Tests with the kubelet of Kubernetes. Pods have fresh seeds, or those in `KUBUS_NODE_SEEDS=FIRST:END`."""

import os
import random
import re
import subprocess

import pytest

from tests.differential.node import campaign, kubelets
from tests.differential.node.kubelets import REFERENCE_NODE
from tests.differential.node.pods import IMAGE
from tests.polling import eventually

PODS = 300
WEB_SERVER = "echo hello >/www/index.html; httpd -p 80 -h /www; echo one; echo two; read line; echo got $line; cat"


@pytest.fixture(scope="module")
def nodes():
    with kubelets.started() as running:
        yield running


@pytest.fixture(scope="module")
def cluster(nodes):
    """The cluster, with the Pod `web` on the reference kubelet."""
    container = {"name": "web", "image": IMAGE, "imagePullPolicy": "Never", "command": ["sh", "-c", WEB_SERVER]}
    spec = {"nodeName": REFERENCE_NODE, "containers": [container | {"stdin": True}]}
    path = "/api/v1/namespaces/default/pods"
    eventually(lambda: nodes.api.json("POST", path, {"metadata": {"name": "web"}, "spec": spec}), "the Pod")
    eventually(lambda: b"two" in nodes.api.request("GET", f"{path}/web/log"), "the Pod's log", 120)
    return nodes.cluster


def test_logs_and_proxies(cluster):
    assert cluster.kubectl("logs", "web", "--limit-bytes=8") == "one\ntwo\n"
    assert "previous terminated container" in cluster.run("kubectl", "logs", "web", "--previous", status=1).stderr
    assert cluster.kubectl("get", "--raw", f"/api/v1/nodes/{REFERENCE_NODE}/proxy/healthz") == "ok"
    assert cluster.kubectl("get", "--raw", "/api/v1/namespaces/default/pods/web:80/proxy/") == "hello\n"


@pytest.mark.parametrize("websockets", ["true", "false"])
def test_exec_and_port_forward(cluster, websockets):
    switches = [f"KUBECTL_{name}_WEBSOCKETS={websockets}" for name in ("REMOTE_COMMAND", "PORT_FORWARD")]
    kubectl, text = ["env", *switches, "kubectl"], "0123456789" * 100_000
    script = "cat; echo error >&2; exit 3"
    done = cluster.run(*kubectl, "exec", "-i", "web", "--", "sh", "-c", script, stdin=text, status=3)
    assert done.stdout == text and done.stderr.startswith("error\n")

    command = cluster.inside([*kubectl, "port-forward", "web", ":80"])
    with subprocess.Popen(command, env=cluster.environment(), stdout=subprocess.PIPE, text=True) as forwarding:
        try:
            address = re.search(r"127\.0\.0\.1:\d+", forwarding.stdout.readline())[0]
            assert cluster.run("curl", "-sS", "--noproxy", "*", f"http://{address}/").stdout == "hello\n"
        finally:
            forwarding.kill()


def test_attach(cluster):
    command = cluster.inside(["kubectl", "attach", "-i", "web"])
    with subprocess.Popen(command, env=cluster.environment(), stdin=subprocess.PIPE, text=True) as attached:
        try:
            print("input", file=attached.stdin, flush=True)
            eventually(lambda: "got input" in cluster.kubectl("logs", "web", "--tail=1"), "the response", 90)
        finally:
            attached.kill()


def test_serving_certificate_is_verified(cluster, nodes):
    authority = nodes.directory / "kubelet-ca.crt"
    trusted = authority.read_bytes()
    authority.write_bytes((cluster.data_dir / "pki/front-proxy-ca.crt").read_bytes())
    try:
        assert "unknown authority" in cluster.run("kubectl", "logs", "web", status=1).stderr
    finally:
        authority.write_bytes(trusted)


@pytest.mark.timeout(3 * 3600)
def test_pods_agree(nodes):
    first = random.SystemRandom().randrange(10**9)
    seeds = os.environ.get("KUBUS_NODE_SEEDS", f"{first}:{first + PODS}")
    print(f"seeds {seeds}")
    assert campaign.compare(nodes, range(*map(int, seeds.split(":")))) == []
