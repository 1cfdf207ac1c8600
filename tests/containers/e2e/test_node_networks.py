"""Two dual-stack workers in separate network namespaces: Pods, Services, host ports, link loss and repair."""

import functools
import itertools
from collections.abc import Iterator

import pytest

from kubus.api.addresses import Address
from kubus.cluster.node_network.desired_state import namespace_path
from tests.conftest import brought_up
from tests.support.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(240)]

CONFIG = """
name: workers
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet, proxy, dns], own_network: true, kubelet: {lease_renew_s: 1}}
  w2: {roles: [kubelet, proxy, dns], own_network: true, kubelet: {lease_renew_s: 1}}
load_balancer: {addresses: [198.51.100.7, "fd00:198::7"]}
network: {pod_cidr: "10.244.0.0/16,fd00:10:244::/56", service_cidr: "10.96.0.0/16,fd00:10:96::/112"}
controllers: {node_monitor_period_s: 1, node_monitor_grace_period_s: 4}
"""
HOST_PORT = 8081
POD = f"""
apiVersion: v1
kind: Pod
metadata: {{name: on-NODE, labels: {{node: NODE}}}}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  containers:
    - name: c
      image: kubus.local/toolbox
      command: [sh, -c, "mkdir -p /www && echo NODE > /www/index.html && httpd -f -p 8080 -h /www"]
      ports: [{{containerPort: 8080, hostPort: {HOST_PORT}}}]
---
apiVersion: v1
kind: Service
metadata: {{name: at-NODE}}
spec: {{type: NodePort, selector: {{node: NODE}}, ports: [{{port: 80, targetPort: 8080}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: only-at-NODE}}
spec: {{internalTrafficPolicy: Local, selector: {{node: NODE}}, ports: [{{port: 80, targetPort: 8080}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: by-ipv6-at-NODE}}
spec: {{type: NodePort, ipFamilies: [IPv6], selector: {{node: NODE}}, ports: [{{port: 80, targetPort: 8080}}]}}
---
"""


@pytest.fixture(scope="module")
def workers() -> Iterator[Cluster]:
    need_real()
    for cluster in brought_up(real=True, config=CONFIG):
        cluster.apply("".join(POD.replace("NODE", node) for node in ("w1", "w2")))
        cluster.kubectl("wait", "pod", "--all", "--for=condition=Ready", "--timeout=55s")
        yield cluster
        cluster.kubectl("delete", "pod", "--all")


def from_pod(cluster: Cluster, node: str, url: str) -> str:
    return cluster.kubectl("exec", f"on-{node}", "--", "wget", "-T", "3", "-qO-", f"http://{url}").strip()


def from_machine(cluster: Cluster, url: str) -> str:
    return cluster.run("timeout", "3", "busybox", "wget", "-qO-", f"http://{url}").stdout.strip()


def address_of(cluster: Cluster, node: str) -> str:
    return cluster.get("node", node)["status"]["addresses"][0]["address"]


def doors_of(cluster: Cluster, node: str) -> list[str]:
    """Return the addresses of a node's Pod: its IP address, its Service, and the ports on both nodes."""
    service = cluster.get("service", f"at-{node}")["spec"]
    port = service["ports"][0]["nodePort"]
    nodes = [f"{address_of(cluster, each)}:{port}" for each in ("w1", "w2")]
    pod = cluster.get("pod", f"on-{node}")["status"]["podIP"]
    return [f"{pod}:8080", service["clusterIP"], *nodes, f"{address_of(cluster, node)}:{HOST_PORT}"]


def test_pods_are_reached_from_other_nodes_and_from_the_machine(workers: Cluster):
    for source, target in (("w1", "w2"), ("w2", "w1")):
        for door in [*doors_of(workers, target), f"at-{target}"]:
            eventually(lambda s=source, d=door, t=target: from_pod(workers, s, d) == t, f"{source} reaches {door}", 20)
    for door in doors_of(workers, "w2"):
        eventually(lambda door=door: from_machine(workers, door) == "w2", f"the machine reaches {door}", 20)
    assert workers.kubectl("get", "--raw", "/api/v1/namespaces/default/pods/on-w2:8080/proxy/").strip() == "w2"


def test_host_does_not_track_connections_between_nodes(workers: Cluster):
    source, target = (workers.get("pod", f"on-{node}")["status"]["podIP"] for node in ("w1", "w2"))
    assert from_pod(workers, "w1", f"{target}:8080") == from_machine(workers, f"{target}:8080") == "w2"
    tracked = workers.run("conntrack", "-L").stdout
    assert f"dst={target}" in tracked and f"src={source} dst={target}" not in tracked


def test_pods_are_reached_by_ipv6(workers: Cluster):
    pod, service = workers.get("pod", "on-w2")["status"], workers.get("service", "by-ipv6-at-w2")["spec"]
    node = pod["hostIPs"][1]["ip"]
    places = ((pod["podIPs"][1]["ip"], 8080), (service["clusterIP"], 80), (node, service["ports"][0]["nodePort"]))
    doors = [str(Address(*place)) for place in (*places, (node, HOST_PORT))]
    assert from_pod(workers, "w2", doors[-1]) == "w2", "a pod reaches itself by its host port"
    at_w2 = ("ip", "netns", "exec", namespace_path(workers.data_dir, "w2").name)
    result = workers.run(*at_w2, "timeout", "3", "busybox", "wget", "-qO-", f"http://[::1]:{HOST_PORT}", status=1)
    assert "refused" in result.stderr, "a client falls back to 127.0.0.1 immediately"
    for door in [*doors, "by-ipv6-at-w2"]:
        eventually(lambda door=door: from_pod(workers, "w1", door) == "w2", f"w1 reaches {door}", 20)
    for door in doors:
        eventually(lambda door=door: from_machine(workers, door) == "w2", f"the machine reaches {door}", 20)


def test_dns_is_served_over_ipv6(workers: Cluster):
    own = workers.get("service", "kube-dns", "-n", "kube-system")["spec"]
    assert (own["ipFamilyPolicy"], own["clusterIPs"]) == ("PreferDualStack", ["10.96.0.10", "fd00:10:96::a"])
    wanted = workers.get("service", "at-w1")["spec"]["clusterIP"]
    for node in ("w1", "w2"):
        lookup = ("exec", f"on-{node}", "--", "nslookup", "at-w1.default.svc.cluster.local", "fd00:10:96::a")
        eventually(lambda lookup=lookup: wanted in workers.kubectl(*lookup), f"a pod of {node} is answered", 20)


def test_pod_reaches_the_metrics_of_every_node_and_of_the_control_plane(workers: Cluster):
    def hosts(service: str) -> list[str]:
        (subset,) = workers.get("endpoints", service, "-n", "kube-system")["subsets"]
        return [address["ip"] for address in subset["addresses"]]

    (scheduler,), nodes = hosts("kube-scheduler"), hosts("kube-dns")
    assert len(nodes) == 2
    urls = [f"http://{node}:{port}/livez" for node in nodes for port in (9153, 10249)]
    script = f"nc -w 5 {scheduler} 10259 </dev/null && for url in {' '.join(urls)}; do wget -qO- $url; done"
    assert workers.kubectl("exec", "on-w1", "--", "sh", "-c", script) == "ok" * 4


def test_load_balancer_address_is_on_the_host_and_reachable_from_nodes(workers: Cluster):
    spec = '{"spec": {"type": "LoadBalancer", "ipFamilyPolicy": "PreferDualStack"}}'
    workers.kubectl("patch", "service/at-w1", "--patch", spec)
    for address in ("198.51.100.7", "fd00:198::7"):
        door = str(Address(address, 80))
        eventually(lambda door=door: from_pod(workers, "w2", door) == "w1", f"a pod of another node reaches {door}", 20)
        eventually(lambda door=door: from_machine(workers, door) == "w1", f"the machine reaches {door}", 20)
        eventually(lambda ip=address: ip in workers.run("ip", "address").stdout, f"the machine has {address}")
    workers.kubectl("patch", "service/at-w1", "--patch", '{"spec": {"type": "NodePort"}}')
    eventually(lambda: ":198::7" not in workers.run("ip", "address").stdout, "the machine has it no more")


def test_local_traffic_stays_on_its_node(workers: Cluster):
    assert from_pod(workers, "w1", "only-at-w1") == "w1"
    with pytest.raises(AssertionError, match="timed out"):
        from_pod(workers, "w1", "only-at-w2")


def test_added_node_gets_a_network_that_is_removed_with_it(workers: Cluster):
    workers.kubus("node", "add", "w3")
    workers.apply(POD.replace("NODE", "w3"))
    workers.kubectl("wait", "pod/on-w3", "--for=condition=Ready", "--timeout=30s")
    for source, target in (("w1", "w3"), ("w3", "w1")):
        door = doors_of(workers, target)[0]
        eventually(lambda s=source, d=door, t=target: from_pod(workers, s, d) == t, f"{source} reaches {target}", 20)
    namespace = namespace_path(workers.data_dir, "w3")
    assert namespace.exists()
    workers.kubus("node", "remove", "w3", "--force")
    assert not namespace.exists()


def test_link_loss_isolates_a_node_and_deleted_links_are_restored(workers: Cluster):
    door = doors_of(workers, "w2")[0]
    links = workers.run("ip", "-brief", "link", "show", "type", "veth").stdout.split()
    veth = next(
        word.partition("@")[0] for word in links if word.startswith("kbc-") and word.partition("@")[0][-1] == "3"
    )

    def is_ready(status: str) -> bool:
        conditions = workers.get("node", "w2")["status"]["conditions"]
        return next(each["status"] for each in conditions if each["type"] == "Ready") == status

    (typed,) = examples("networking.md", "Several workers on one machine")
    pull, look = typed.replace("ID", veth[4:12]).splitlines()
    workers.run("sh", "-ec", pull)
    eventually(lambda: is_ready("Unknown"), "w2 is silent", 20)
    assert address_of(workers, "w2") in workers.run("sh", "-ec", look).stdout
    workers.run("ip", "link", "set", veth, "up")
    eventually(lambda: is_ready("True"), "w2 is back", 30)

    bridge = f"kbn-{veth[4:12]}"
    workers.run("ip", "link", "delete", veth)
    workers.run("ip", "link", "delete", bridge)
    namespace = f"kubus-{veth[4:12]}-w1"  # which may be without a name just now: what hung on the bridge is mended
    eventually(
        lambda: workers.run("ip", "netns", "delete", namespace, status=None).returncode == 0, "it is unnamed", 20
    )
    eventually(lambda: from_pod(workers, "w1", door) == "w2", "w1 reaches w2 again", 20)

    # Leave a half-configured veth pair. If the repair is faster than this setup, the setup is repeated.
    begun = f"ip link add {veth} type veth peer name eth0 netns kubus-{veth[4:12]}-w2"
    laid = f"ip link delete {veth}; {begun}; ip link delete {bridge}"
    eventually(lambda: workers.run("sh", "-ec", laid), "it is begun", 20)
    eventually(lambda: from_pod(workers, "w1", door) == "w2", "w1 reaches w2 once more", 20)


def test_pod_reaches_its_own_node_through_a_worker_in_the_network_of_the_machine():
    need_real()
    manifest = POD.rpartition("apiVersion")[0]  # without the IPv6 Service
    for cluster in brought_up(real=True):
        cluster.kubus("node", "add", "w2")
        cluster.apply("".join(manifest.replace("NODE", node) for node in ("w1", "w2")))
        cluster.kubectl("wait", "pod", "--all", "--for=condition=Ready", "--timeout=55s")
        for source, target in itertools.product(("w1", "w2"), repeat=2):
            for door in doors_of(cluster, target):
                reaches = functools.partial(from_pod, cluster, source, door)
                eventually(lambda r=reaches, t=target: r() == t, f"{source} reaches {door}", 20)
