"""Clusters whose nodes have their own namespaces, and Pods that use a node's files as node agents do."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

from kubus.containerd.paths import containerd_paths
from kubus.runtime.system.node_init import InitRecord, find_running
from tests.conftest import brought_up
from tests.containers.nodes.workloads import Object, pod_spec, run_pod, until_ready
from tests.support.cluster import Cluster, undeclared_paths
from tests.support.polling import eventually
from tests.support.real_tier import need_real

NODES = ("w1", "w2")
PRIVILEGED = {"securityContext": {"privileged": True}}


def config(node: Object | None = None, **settings: object) -> str:
    worker = {"roles": ["kubelet", "proxy", "dns"], "own_network": True} | (node or {})
    nodes = {"m1": {"roles": ["state", "apiserver", "scheduler", "controller-manager"]}} | dict.fromkeys(NODES, worker)
    return json.dumps({"nodes": nodes} | settings)


@contextmanager
def running(text: str) -> Iterator[Cluster]:
    need_real()
    with contextmanager(brought_up)(real=True, config=text) as cluster:
        try:
            yield cluster
            assert undeclared_paths(cluster.data_dir) == []
            cluster.kubectl("delete", "pods", "--all")
        except BaseException:
            print(cluster.picture())
            raise


def agent(node: str, paths: dict[str, str], container: Object | None = None, mount: Object | None = None, **spec):
    """Return the spec of a Pod that has host paths, given by their mount paths."""
    volumes = [{"name": f"v{index}", "hostPath": {"path": path}} for index, path in enumerate(paths.values())]
    mounts = [{"name": f"v{index}", "mountPath": path} | (mount or {}) for index, path in enumerate(paths)]
    script = f"echo runs on {node}; trap exit TERM; sleep 100000 & wait"
    return pod_spec(script, {"volumeMounts": mounts} | (container or {}), nodeName=node, volumes=volumes, **spec)


def start(cluster: Cluster, pods: dict[str, Object]) -> None:
    for name, spec in pods.items():
        run_pod(cluster, name, spec)
    for name in pods:
        until_ready(cluster, name)


def in_pod(cluster: Cluster, pod: str, script: str) -> str:
    return cluster.kubectl("exec", pod, "--", "sh", "-ec", script).strip()


def in_node(cluster: Cluster, node: str, script: str) -> str:
    return cluster.kubus("shell", "--node", node, "sh", "-ec", script).stdout.strip()


def init_of(cluster: Cluster, node: str) -> InitRecord:
    return eventually(lambda: find_running(containerd_paths(cluster.data_dir, node).init_record), f"{node} runs")


def container_id(cluster: Cluster, pod: str) -> str:
    return cluster.get("pod", pod)["status"]["containerStatuses"][0]["containerID"]
