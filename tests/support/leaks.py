"""Checks for resources that a real node keeps after their Pod was deleted.

After each test, everything on a node must belong to an existing Pod. When the cluster ends, nothing of any Pod may
remain, actors may hold no deleted files, and containerd may store only what its images need. A terminating Pod stays in
the API until its resources are removed, so a resource that outlasts its Pod is a leak. `traces.of_cluster` checks
stopped clusters.
"""

import json
from http.client import HTTPException

from kubus.cluster.node_network.desired_state import namespace_path
from kubus.runtime.supervisor.datadir import lock_holder_pid
from tests.judges.conformance.access import Api
from tests.support import traces
from tests.support.cluster import Cluster
from tests.support.polling import eventually

LIMIT_S = 20.0  # for what goes in a moment
EMPTY_LIMIT_S = 80.0  # for all: a kubelet looks each minute for sandboxes that nobody ended


def check(cluster: Cluster) -> None:
    """Fail if a resource remains that belongs to no Pod."""
    nodes = [path.parent.name for path in (cluster.data_dir / "nodes").glob("*/containerd")]
    if any(traces.of_gone_pods(cluster.data_dir, node, set()) for node in nodes) and lock_holder_pid(cluster.data_dir):
        eventually(lambda: _is_clean(cluster, nodes), "nothing is left of pods that are gone", LIMIT_S)


def check_empty(cluster: Cluster) -> None:
    """Fail if a cluster without Pods still has their containers, network devices or open files."""
    nodes = [path.parent.name for path in (cluster.data_dir / "nodes").glob("*/containerd")]
    if not nodes or not lock_holder_pid(cluster.data_dir) or _uids(cluster):
        return
    for node in nodes:
        eventually(lambda node=node: _is_empty(cluster, node), f"nothing is left of pods on {node}", EMPTY_LIMIT_S)


def _is_empty(cluster: Cluster, node: str) -> bool:
    pid = int(cluster.actor(f"kubelet@{node}")["pid"])
    left = traces.of_pods(cluster.data_dir, node, _network_of(cluster, node))
    left += traces.of_descriptors(pid, cluster.data_dir, node)
    left += traces.of_images(cluster.data_dir, node)
    assert left == [], left
    return True


def _network_of(cluster: Cluster, node: str) -> list[str]:
    """Return the command prefix that enters a node's network namespace."""
    own = namespace_path(cluster.data_dir, node)
    return ["nsenter", f"--net={own}"] if own.exists() else cluster.inside([])


def _is_clean(cluster: Cluster, nodes: list[str]) -> bool:
    """Check the nodes before listing the Pods, so that a Pod created in between is not reported as a leak."""
    found = {node: traces.of_gone_pods(cluster.data_dir, node, set()) for node in nodes}
    known = _uids(cluster)
    left = [line for lines in found.values() for line in lines if not known & set(traces.UID.findall(line))]
    assert left == [], left
    return True


def _uids(cluster: Cluster) -> set[str]:
    try:
        pods = json.loads(Api(cluster).request("GET", "/api/v1/pods"))
    except HTTPException as error:
        raise OSError(f"the API server hangs up: {error}") from error
    return {item["metadata"]["uid"] for item in pods["items"]}
