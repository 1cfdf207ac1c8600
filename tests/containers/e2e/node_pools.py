"""A pool of real nodes as docs/guides/nodes.md describes it, with an application, for tests and for the benchmark."""

import ipaddress
import itertools
from pathlib import Path
from typing import Any

import yaml

from kubus.api.machine.network import instance_id, veth_name
from kubus.api.meta import get_condition
from kubus.api.objects.node_pools import POOL_LABEL
from tests.support.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually

Object = dict[str, Any]

(EXAMPLE,) = examples("nodes.md", "Node pools")
IMAGE = "example.test/web:1"  # which no registry has
WAIT_S = 120.0  # for anything, on a busy machine
WEB = f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  replicas: 3
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      terminationGracePeriodSeconds: 0
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{topologyKey: kubernetes.io/hostname, labelSelector: {{matchLabels: {{app: web}}}}}}
      containers:
        - {{name: web, image: "{IMAGE}", imagePullPolicy: Never, command: [httpd, -f, -p, "8080", -h, /www]}}
---
apiVersion: v1
kind: Service
metadata: {{name: web}}
spec: {{selector: {{app: web}}, ports: [{{port: 80, targetPort: 8080}}]}}
"""
# Each Pod appends its UID to one file, so the file shows whether two of them ever ran at the same time.
WRITER = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: NAME}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: KIND
metadata: {name: NAME}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, persistentVolumeClaim: {claimName: NAME}}]
      containers:
        - name: writer
          image: kubus.local/toolbox
          command: [sh, -c, "while echo $POD >> /data/log; do sleep 0.2; done"]
          env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}]
          volumeMounts: [{name: data, mountPath: /data}]
"""


def with_short_timeouts(grace_s: float = 4, **pool: Any) -> str:
    """Return the page's example with the short timeouts that the page names. `pool` replaces keys of its pool."""
    config = yaml.safe_load(EXAMPLE)
    workers = config["pools"]["workers"]
    workers["node"]["kubelet"] = {"lease_renew_s": 1}
    workers |= {"replace_after_s": 4} | pool
    timeouts = {"node_monitor_period_s": 1, "node_monitor_grace_period_s": grace_s, "pod_eviction_toleration_s": 1}
    return yaml.safe_dump(config | {"controllers": timeouts})


def writer(kind: str, name: str) -> str:
    return WRITER.replace("KIND", kind).replace("NAME", name)


def build_image(cluster: Cluster, folder: Path) -> None:
    (folder / "index.html").write_text("built here\n")
    (folder / "Dockerfile").write_text("FROM kubus.local/toolbox\nCOPY index.html /www/\n")
    cluster.kubus("image", "build", str(folder), IMAGE)


def is_ready(obj: Object) -> bool:
    ready = get_condition((obj.get("status") or {}).get("conditions"), "Ready") or {}
    return ready.get("status") == "True" and "deletionTimestamp" not in obj["metadata"]


def members(cluster: Cluster) -> dict[str, bool]:
    """Return the Nodes of all pools, and whether each is Ready."""
    nodes = [node for node in cluster.get("nodes")["items"] if POOL_LABEL in node["metadata"].get("labels", {})]
    return {node["metadata"]["name"]: is_ready(node) for node in nodes}


def until_settled(cluster: Cluster, count: int, without: str = "") -> set[str]:
    """Return the Nodes of all pools once there are exactly `count`, all Ready, and `without` is not among them."""

    def is_settled() -> bool:
        found = members(cluster)
        assert list(found.values()) == [True] * count and without not in found, found
        return True

    eventually(is_settled, f"the pools have {count} Ready nodes", WAIT_S)
    return set(members(cluster))


def ready_pods(cluster: Cluster, app: str) -> dict[str, str]:
    """Return the Ready Pods of an application by the names of their nodes."""
    pods = [pod for pod in cluster.get("pods")["items"] if pod["metadata"].get("labels", {}).get("app") == app]
    return {pod["spec"]["nodeName"]: pod["metadata"]["name"] for pod in pods if is_ready(pod)}


def start_on(cluster: Cluster, node: str, manifest: str, *apps: str) -> None:
    """Start applications on one node, without tying them to it."""
    others = [each["metadata"]["name"] for each in cluster.get("nodes")["items"] if each["metadata"]["name"] != node]
    cluster.kubectl("cordon", *others)
    cluster.apply(manifest)
    eventually(lambda: all(node in ready_pods(cluster, app) for app in apps), f"{apps} run on {node}", WAIT_S)
    cluster.kubectl("uncordon", *others)


def fetch(cluster: Cluster, pod: str, url: str) -> str:
    return cluster.kubectl("exec", pod, "--", "wget", "-T", "3", "-qO-", url).strip()


def link_of(cluster: Cluster, node: str) -> str:
    """Return the machine's end of a node's veth pair."""
    address = ipaddress.IPv4Address(cluster.get("node", node)["status"]["addresses"][0]["address"])
    return veth_name(instance_id(cluster.data_dir), address.packed[-1])


def disconnect(cluster: Cluster, node: str) -> None:
    """Cut a node off from the network. Its containers keep running."""
    cluster.run("ip", "link", "set", link_of(cluster, node), "down")


def writers_of(cluster: Cluster, claim: str) -> list[str]:
    """Return the UIDs of the Pods that wrote to a volume, once for each uninterrupted turn."""
    volume = cluster.get("persistentvolumeclaim", claim)["spec"]["volumeName"]
    lines = (cluster.data_dir / "volumes" / volume / "log").read_text().split()
    return [uid for uid, _ in itertools.groupby(lines)]
