"""Tests with the kubelet of Kubernetes. `KUBUS_NODE_SEEDS=FIRST:END` selects the generated Pods."""

import contextlib
import os
import re
import subprocess
from collections.abc import Iterator

import pytest

from tests.judges.differential.node import campaign, kubelets, pods
from tests.judges.differential.node.kubelets import REFERENCE_NODE
from tests.judges.differential.node.pods import IMAGE
from tests.support.polling import eventually

pytestmark = pytest.mark.long

CSI_NODES = "/apis/storage.k8s.io/v1/csinodes"
# The fields whose values depend on the time, the node's configuration or the program's version.
MACHINE_VALUE = re.compile(
    r"(\.(uid|resourceVersion|\w+Time|\w+Timestamp|Port|podCIDRs?(\[])?|kubeletVersion|allocatable\.eph\S+)) = .*"
)
# The differences that remain. tests/judges/results/known_differences.csv describes them.
KNOWN = re.compile(r"kubus: .*volumes\.kubus\.dev/|reference: .*(migrated-plugins|CgroupV1|NodeAllocatableEnforced)")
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


def registered_objects(nodes, name: str) -> set[str]:
    """Return a line for each field of what a kubelet has created for its node, and for each of the node's Events."""
    paths = ("/api/v1/nodes", "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases", CSI_NODES)
    objects = [nodes.api.json("GET", f"{path}/{name}") for path in paths]
    lines = {f"{obj['kind']}{line}" for obj in objects for line in fields(obj)}
    for event in nodes.api.json("GET", f"/api/v1/events?fieldSelector=involvedObject.name={name}")["items"]:
        source = event["source"]["component"]
        lines.add(
            f"Event {event['metadata']['namespace']} {source} {event['type']} {event['reason']} {event['message']}"
        )
    return {MACHINE_VALUE.sub(r"\1", line.replace(name, "NODE")) for line in lines}


def fields(value, path: str = "") -> Iterator[str]:
    if isinstance(value, dict) and value:
        for key in value.keys() - {"managedFields", "images"}:
            yield from fields(value[key], f"{path}.{key}")
    elif isinstance(value, list) and value:
        for index, item in enumerate(value):
            yield from fields(item, f"{path}[{index if isinstance(item, dict) else ''}]")
    else:
        yield f"{path} = {value}"


def test_new_kubelets_create_the_same_objects(nodes):
    def differences() -> list[str]:
        own, expected = (registered_objects(nodes, f"node-{side}") for side in kubelets.SIDES)
        lines = [f"registered: only in kubus: {line}" for line in own - expected]
        lines += [f"registered: only in reference: {line}" for line in expected - own]
        return sorted(line for line in lines if not KNOWN.search(line))

    with contextlib.suppress(AssertionError):  # the assertion below shows what still differs
        eventually(lambda: not differences(), "the same objects", 30)
    assert not (found := differences()), "\n".join(found)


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


@pytest.fixture(scope="module")
def sides(nodes):
    return campaign.sides_of(nodes)


@pytest.mark.timeout(3 * 3600)
def test_pods_agree(sides):
    seeds = os.environ.get("KUBUS_NODE_SEEDS", "0:30")
    assert campaign.compare(sides, pods.generated(range(*map(int, seeds.split(":"))))) == []


@pytest.mark.timeout(900)
def test_written_pods_agree(sides):
    assert campaign.compare(sides, pods.written()) == []
