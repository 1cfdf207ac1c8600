"""NetworkPolicies apply to real Pods, through a Service and from a Pod's first packet."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from kubus.actors.proxy.kernel import TCP_BE_LIBERAL, TCP_CLOSE_WAIT_TIMEOUT
from tests.conftest import brought_up
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = pytest.mark.real

IMAGE = "kubus.local/toolbox:latest"
SERVER = "mkdir /www; echo reached > /www/index.html; exec httpd -f -p 8080 -h /www"
POLICIES = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web-for-friends}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{podSelector: {matchLabels: {app: friend}}}], ports: [{port: http}]}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: no-way-out}
spec: {podSelector: {matchLabels: {app: prisoner}}, policyTypes: [Egress]}
"""


def pod(name: str, app: str, command: str) -> str:
    return f"""
apiVersion: v1
kind: Pod
metadata: {{name: {name}, labels: {{app: {app}}}}}
spec:
  terminationGracePeriodSeconds: 0
  restartPolicy: Never
  containers:
  - name: a
    image: {IMAGE}
    command: [sh, -c, "{command}"]
    ports: [{{name: http, containerPort: 8080}}]
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    need_real()
    for made in brought_up(real=True):
        probe = "    readinessProbe: {httpGet: {port: http, path: /index.html}, periodSeconds: 1}\n"
        found = [pod("web", "web", SERVER) + probe, pod("open", "open", SERVER)]
        found += [pod(name, name, "sleep 3600") for name in ("friend", "stranger")]
        made.apply("---".join(found))
        made.kubectl("expose", "pod", "web", "--port=80", "--target-port=http")
        made.kubectl("wait", "--for=condition=Ready", "pod", "--all", "--timeout=60s")
        yield made


def reaches(cluster: Cluster, name: str) -> bool:
    command = ("wget", "-q", "-T", "1", "-O", "-", "http://web/index.html")
    return "reached" in cluster.run("kubectl", "exec", name, "--", *command, status=None).stdout


def inspected(cluster: Cluster) -> dict[str, Any]:
    return json.loads(cluster.kubus("call", "proxy@w1", "control.inspect").stdout)["state"]


def test_only_allowed_peers_and_probes_reach_an_isolated_pod(cluster):
    eventually(lambda: reaches(cluster, "friend") and reaches(cluster, "stranger"), "the Service answers")
    cluster.apply(POLICIES)
    eventually(lambda: not reaches(cluster, "stranger"), "others are kept out")
    eventually(lambda: reaches(cluster, "friend"), "friends are let in")
    cluster.kubectl("delete", "pod", "web")
    cluster.apply(pod("web", "web", SERVER) + "    readinessProbe: {httpGet: {port: http, path: /index.html}}\n")
    cluster.kubectl("wait", "--for=condition=Ready", "pod/web", "--timeout=60s")
    eventually(lambda: reaches(cluster, "friend"), "the new pod answers")
    assert not reaches(cluster, "stranger")


def test_proxy_makes_conntrack_accept_out_of_window_segments(cluster):
    eventually(lambda: cluster.run("cat", f"/proc/sys/{TCP_BE_LIBERAL}").stdout == "1\n", "the sysctl is set")


def test_proxy_makes_conntrack_keep_half_closed_connections_for_an_hour(cluster):
    eventually(lambda: cluster.run("cat", f"/proc/sys/{TCP_CLOSE_WAIT_TIMEOUT}").stdout == "3600\n", "it is set")


def test_a_pod_is_isolated_before_its_first_packet(cluster):
    cluster.apply(POLICIES)
    eventually(lambda: inspected(cluster)["network_policies"] == 2, "the proxy knows the policies")
    ip = cluster.get("pod", "open")["status"]["podIP"]
    command = f"for i in 1 2 3; do wget -q -T 1 -O - http://{ip}:8080/index.html; done; echo end"
    patient = command.replace("-T 1", "-T 20")
    names = [f"prisoner-{number}" for number in range(5)]
    cluster.apply("---".join([*(pod(name, "prisoner", command) for name in names), pod("free", "free", patient)]))
    for name in (*names, "free"):
        cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", f"pod/{name}", "--timeout=60s")
    assert {cluster.kubectl("logs", name).count("reached") for name in names} == {0}
    assert cluster.kubectl("logs", "free").count("reached") == 3


def test_only_a_selected_pod_waits_while_the_proxy_is_down(cluster):
    target = cluster.get("pod", "open")["status"]["podIP"]
    cluster.kubus("actor", "stop", "proxy@w1")
    try:
        cluster.apply(POLICIES.replace("no-way-out", "late").replace("prisoner", "late").split("---")[1])
        command = f"wget -q -T 1 -O - http://{target}:8080/index.html; true"
        cluster.apply(f"{pod('late', 'late', command)}---{pod('spare', 'spare', command)}")
        cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/spare", "--timeout=60s")
        reason = "jsonpath={.status.containerStatuses[0].state.waiting.reason}=NetworkPolicyNotApplied"
        cluster.kubectl("wait", f"--for={reason}", "pod/late", "--timeout=60s")
    finally:
        cluster.kubus("actor", "start", "proxy@w1")
    cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/late", "--timeout=60s")
    assert "reached" in cluster.kubectl("logs", "spare") and "reached" not in cluster.kubectl("logs", "late")
