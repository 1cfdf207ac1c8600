"""Pods reach the API server through its Service, with the default config of `kubus up`."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import brought_up
from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.other_host import CONNECT, WEB, WEB_PORTS, other_host
from tests.support.polling import eventually
from tests.support.processes import processes_of
from tests.support.real_tier import need_real

pytestmark = pytest.mark.real

ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
POD = """
apiVersion: v1
kind: Pod
metadata: {name: operator}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: a, image: "kubus.local/toolbox:latest", command: [sleep, "600"]}]
"""
# Run in the pod's network: there is no Python in its image.
CLIENT = """
import json, ssl, sys, urllib.request
server, token, authority = json.load(sys.stdin)
context = ssl.create_default_context(cadata=authority)
request = urllib.request.Request(server + sys.argv[1], headers={"Authorization": "Bearer " + token})
print(urllib.request.urlopen(request, context=context, timeout=5).read().decode())
"""


@pytest.fixture(scope="module")
def default_cluster() -> Iterator[Cluster]:
    need_real()
    yield from brought_up(real=True, config=Path("configs/single.yaml").read_text())


def pid_in(cluster: Cluster, pod: str) -> int:
    status = cluster.get("pod", pod)["status"]["containerStatuses"][0]
    container = status["containerID"].removeprefix("containerd://")
    return processes_of(container)[0]


def test_pod_reads_what_its_service_account_allows(default_cluster):
    cluster = default_cluster
    cluster.kubectl("create", "rolebinding", "see", "--clusterrole=view", "--serviceaccount=default:default")
    cluster.apply(POD)
    cluster.kubectl("wait", "--for=condition=Ready", "pod/operator", "--timeout=30s")
    output = cluster.kubectl("exec", "operator", "--", "sh", "-c", f"cat {ACCOUNT}/token; echo; cat {ACCOUNT}/ca.crt")
    token, _, authority = output.partition("\n")
    host = cluster.kubectl("exec", "operator", "--", "sh", "-c", "echo $KUBERNETES_SERVICE_HOST").strip()
    pid = pid_in(cluster, "operator")

    def get_from_pod(path: str) -> dict:
        command = ["nsenter", "-t", str(pid), "-n", sys.executable, "-c", CLIENT, path]
        given = json.dumps([f"https://{host}", token, authority])
        done = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    pods = eventually(lambda: get_from_pod("/api/v1/namespaces/default/pods"), "the API server answers in the pod", 10)
    assert [pod["metadata"]["name"] for pod in pods["items"]] == ["operator"]


def test_other_machines_reach_neither_the_api_service_nor_pods(default_cluster):
    """Any neighboring machine can add a route for the Service network through this one."""
    cluster = default_cluster
    with other_host(cluster.namespace) as other:
        slices = cluster.get("endpointslice", "kubernetes")
        direct = slices["endpoints"][0]["addresses"][0], slices["ports"][0]["port"]
        code = "import socket, sys; socket.create_connection((sys.argv[1], int(sys.argv[2])), 1)"
        for host, port in (("10.96.0.1", 443), direct):
            command = [*other, sys.executable, "-c", code, host, str(port)]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            assert "TimeoutError" in done.stderr, (host, done.stderr)

        cluster.apply(WEB)
        cluster.kubectl("wait", "--for=condition=Ready", "pod/web", "--timeout=60s")
        addresses = [f"{NODE_ADDRESS}:{port}" for port in WEB_PORTS]
        addresses += [f"{cluster.get('pod', 'web')['status']['podIP']}:80"]
        addresses += [f"{cluster.get('service', 'web')['spec']['clusterIP']}:7001"]
        connect = [sys.executable, "-c", CONNECT, *addresses]
        for client in ([], ["nsenter", "-t", str(pid_in(cluster, "web")), "-n"]):
            eventually(lambda c=client: cluster.run(*c, *connect).stdout.split() == addresses, "the machine is served")
        assert subprocess.check_output([*other, *connect], text=True) == ""
        assert "Only this machine can reach Services and Pods" in cluster.kubus("status").stdout
        cluster.kubectl("delete", "pod/web", "service/web")
