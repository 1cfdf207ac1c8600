"""sig-cli, sig-architecture: kubectl tests that need no containers."""

import contextlib
import http.client
import json
import re
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.judges.conformance.access import Object
from tests.judges.conformance.control_plane.workloads import DEPLOYMENTS, controller, deployment
from tests.judges.conformance.pods import IMAGE, Space, container, pod
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(60)]

Kubectl = Callable[..., str]


@pytest.fixture
def kubectl(space: Space) -> Kubectl:
    """Runs kubectl in this module's namespace."""
    return lambda *words, **options: space.api.cluster.kubectl("-n", space.name, *words, **options)


def running(space: Space, name: str, count: int) -> list[Object]:
    """Wait until a controller has exactly this many running Pods, and return them."""

    def found() -> list[Object]:
        pods = space.list("pods", f"of={name}")
        good = [one for one in pods if one["status"].get("phase") == "Running"]
        return good if len(good) == len(pods) == count else []

    return eventually(found, f"{count} pods of {name} run", 20)


def test_conformance_tests_minimum_number_of_nodes(whole: Space):
    """Conformance tests minimum number of nodes."""
    nodes = whole.list("nodes")
    free = [one for one in nodes if not one["spec"].get("taints") and not one["spec"].get("unschedulable")]
    assert len(free) >= 2


def test_kubectl_cluster_info(kubectl: Kubectl):
    """Kubectl, cluster info"""
    output = kubectl("cluster-info")
    assert re.search(r"Kubernetes control plane is running at https://\S+:\d+", output)


def test_kubectl_version(kubectl: Kubectl):
    """Kubectl, version"""
    found = json.loads(kubectl("version", "-o", "json"))
    for side in ("clientVersion", "serverVersion"):
        for field in ("major", "minor", "gitVersion", "gitCommit", "buildDate", "goVersion", "compiler", "platform"):
            assert found[side].get(field), f"{side}.{field}"
    assert re.search(r"Client Version: v\d+\.\d+\.\d+.*\nKustomize.*\nServer Version: v1\.\d+\.\d+", kubectl("version"))


def test_kubectl_api_versions(kubectl: Kubectl):
    """Kubectl, check version v1"""
    assert "v1" in kubectl("api-versions").splitlines()


def test_kubectl_diff(kubectl: Kubectl, space: Space):
    """Kubectl, diff Deployment"""
    manifest = json.dumps(deployment("compared", 1))
    kubectl("create", "-f", "-", stdin=manifest)
    running(space, "compared", 1)
    output = kubectl("diff", "-f", "-", stdin=manifest.replace(IMAGE, "example.com/other:1"), status=1)
    assert re.findall(r"^([-+]).* image: (\S+)$", output, re.M) == [("-", IMAGE), ("+", "example.com/other:1")]
    space.delete(DEPLOYMENTS, "compared")


def test_kubectl_dry_run_changes_nothing(kubectl: Kubectl, space: Space):
    """Kubectl, server-side dry-run Pod"""
    kubectl("run", "dry", f"--image={IMAGE}")
    patch = json.dumps({"spec": {"containers": [{"name": "dry", "image": "example.com/other:1"}]}})
    result = json.loads(kubectl("patch", "pod", "dry", "-p", patch, "--dry-run=server", "-o", "json"))
    assert result["spec"]["containers"][0]["image"] == "example.com/other:1"
    assert space.get("pods", "dry")["spec"]["containers"][0]["image"] == IMAGE


def test_kubectl_expose(kubectl: Kubectl, space: Space):
    """Kubectl, create service, replication controller"""
    space.create("replicationcontrollers", controller("exposed", 1))
    (backend,) = running(space, "exposed", 1)

    def endpoints(name: str) -> list[tuple[str, int]]:
        (subset,) = space.get("endpoints", name)["subsets"]
        return [(address["ip"], port["port"]) for address in subset["addresses"] for port in subset["ports"]]

    for source, name, number in (("rc/exposed", "of-controller", 1234), ("service/of-controller", "of-service", 2345)):
        kubectl("expose", source, f"--name={name}", f"--port={number}", "--target-port=6379")
        (port,) = space.get("services", name)["spec"]["ports"]
        assert (port["port"], port["targetPort"]) == (number, 6379)
        found = eventually(lambda name=name: endpoints(name), f"{name} has endpoints", 20)
        assert found == [(backend["status"]["podIP"], 6379)]
    space.delete("replicationcontrollers", "exposed")


def test_kubectl_run_pod(kubectl: Kubectl, space: Space):
    """Kubectl, run pod"""
    kubectl("run", "ran", "--restart=Never", f"--image={IMAGE}")
    spec = space.get("pods", "ran")["spec"]
    assert ([one["image"] for one in spec["containers"]], spec["restartPolicy"]) == ([IMAGE], "Never")


def test_kubectl_label_update(kubectl: Kubectl, space: Space):
    """Kubectl, label update"""
    space.ready(space.start(pod(container(None), name="labelled")))
    kubectl("label", "pods", "labelled", "testing-label=testing-label-value")
    assert "testing-label-value" in kubectl("get", "pod", "labelled", "-L", "testing-label")
    assert "labelled" in kubectl("get", "pod", "-l", "testing-label=testing-label-value")
    kubectl("label", "pods", "labelled", "testing-label-")
    assert "testing-label-value" not in kubectl("get", "pod", "labelled", "-L", "testing-label")
    assert kubectl("get", "pod", "-l", "testing-label", "-o", "name") == ""


def test_kubectl_replace(kubectl: Kubectl, space: Space):
    """Kubectl, replace"""
    space.ready(space.start(pod(container(None), name="replaced")))
    before = space.get("pods", "replaced")["metadata"]["uid"]

    def replace() -> str:
        """Replace the Pod. The caller retries after a conflict with the kubelet."""
        found = json.loads(kubectl("get", "pod", "replaced", "-o", "json"))
        found["spec"]["containers"][0]["image"] = "example.com/other:1"
        return kubectl("replace", "-f", "-", stdin=json.dumps(found))

    eventually(replace, "the pod is replaced", 20)
    after = space.get("pods", "replaced")
    assert after["spec"]["containers"][0]["image"] == "example.com/other:1"
    assert after["metadata"]["uid"] == before
    anew = pod(container(None, image="example.com/third:1"), name="replaced")
    kubectl("replace", "--force", "-f", "-", stdin=json.dumps(anew))
    after = space.get("pods", "replaced")
    assert after["spec"]["containers"][0]["image"] == "example.com/third:1"
    assert after["metadata"]["uid"] != before


def test_a_replication_controller_is_created_and_scaled(kubectl: Kubectl, space: Space):
    """
    Kubectl, replication controller
    Kubectl, scale replication controller
    """
    kubectl("create", "-f", "-", stdin=json.dumps(controller("demo", 2)))
    running(space, "demo", 2)
    for replicas in (1, 2):
        kubectl("scale", "rc", "demo", f"--replicas={replicas}", "--timeout=30s")
        running(space, "demo", replicas)
    kubectl("delete", "rc", "demo", "--grace-period=0", "--force")
    eventually(lambda: space.list("pods", "of=demo") == [], "its pods are gone", 20)


def test_kubectl_patch_to_annotate(kubectl: Kubectl, space: Space):
    """Kubectl, patch to annotate"""
    kubectl("create", "-f", "-", stdin=json.dumps(controller("annotated", 2)))
    for one in running(space, "annotated", 2):
        kubectl("patch", "pod", one["metadata"]["name"], "-p", '{"metadata": {"annotations": {"x": "y"}}}')
    assert [one["metadata"]["annotations"]["x"] for one in space.list("pods", "of=annotated")] == ["y", "y"]
    space.delete("replicationcontrollers", "annotated")


def test_kubectl_describe_pod_or_rc(kubectl: Kubectl, space: Space):
    """Kubectl, describe pod or rc"""
    kubectl("create", "-f", "-", stdin=json.dumps(controller("described", 1)))
    (one,) = running(space, "described", 1)
    name, node = one["metadata"]["name"], one["spec"]["nodeName"]
    kubectl("expose", "rc", "described", "--port=80", "--target-port=8080")

    def assert_described(words: tuple[str, ...], *expected: str) -> None:
        """Check the output. The caller retries, because Events and status arrive later."""

        def has_all_lines() -> bool:
            output = kubectl("describe", *words)
            assert [line for line in expected if not re.search(line, output, re.M)] == [], output
            return True

        eventually(has_all_lines, f"{words} is described", 20)

    assert_described(
        ("pod", name),
        rf"^Name: +{name}$",
        rf"^Namespace: +{space.name}$",
        rf"^Node: +{node}/",
        "^Labels: +of=described$",
        "^Status: +Running$",
        rf"^IP: +{one['status']['podIP']}$",
        "^Controlled By: +ReplicationController/described$",
        rf"Image: +{IMAGE}$",
        "State: +Running",
        "Ready: +True",
        "QoS Class: +BestEffort",
    )
    assert_described(
        ("rc", "described"),
        "^Name: +described$",
        "^Selector: +of=described$",
        "^Replicas: +1 current / 1 desired",
        "^Pods Status: +1 Running / 0 Waiting / 0 Succeeded / 0 Failed",
        "Events:",
        f"Created pod: {name}",
    )
    address = re.escape(f"{one['status']['podIP']}:8080")
    assert_described(
        ("service", "described"),
        "^Name: +described$",
        "^Selector: +of=described$",
        "^Type: +ClusterIP$",
        r"^IP: +\d+",
        "^Port: +<unset> +80/TCP$",
        f"^Endpoints: +{address}$",
        "^Session Affinity: +None$",
    )
    assert_described(
        ("node", node),
        f"^Name: +{node}$",
        "^Labels: ",
        "^Conditions:$",
        "^Addresses:$",
        "^Capacity:$",
        "Kubelet Version: +v",
        rf"{space.name} +{name}",
        r"^Allocated resources:$",
    )
    assert_described(
        ("namespace", space.name), f"^Name: +{space.name}$", "^Status: +Active$", "^No resource quota", "^No LimitRange"
    )
    space.delete("replicationcontrollers", "described")


@contextlib.contextmanager
def proxy(cluster: Cluster, *options: str) -> Iterator[str]:
    """Run `kubectl proxy`; returns its first line."""
    command = cluster.inside(["kubectl", "proxy", *options])
    process = subprocess.Popen(command, env=cluster.environment(), stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    try:
        yield process.stdout.readline()
    finally:
        process.kill()
        process.wait()
        process.stdout.close()


def versions_from(connection: http.client.HTTPConnection) -> list[str]:
    try:
        connection.request("GET", "/api/")
        return json.loads(connection.getresponse().read())["versions"]
    finally:
        connection.close()


def test_kubectl_proxy_port_zero(space: Space):
    """Kubectl, proxy port zero"""
    with proxy(space.api.cluster, "--port=0", "--disable-filter=true") as banner:
        port = re.fullmatch(r"Starting to serve on 127.0.0.1:(\d+)\n", banner)
        assert port, banner
        assert versions_from(http.client.HTTPConnection("127.0.0.1", int(port[1]), timeout=10)) == ["v1"]


def test_kubectl_proxy_socket(space: Space, tmp_path: Path):
    """Kubectl, proxy socket"""
    path = tmp_path / "proxy"
    with proxy(space.api.cluster, f"--unix-socket={path}") as banner:
        assert str(path) in banner
        connection = http.client.HTTPConnection("localhost", timeout=10)
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(str(path))
        assert versions_from(connection) == ["v1"]
