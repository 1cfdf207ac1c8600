"""Runs KWOK on the real control plane, in a network namespace of its own. Needs root.

The settings are those that favor KWOK: no client or server limits the rate of requests, each change of a Pod is one
write without a delay, and heartbeats are as rare as in a cluster of `kwokctl`. The programs come from the places that
tests/judges/differential/reference.py describes.
"""

import contextlib
import os
import subprocess
from collections.abc import Iterator

import psutil
import yaml
from packaging.version import Version

from kubus.harness import network
from tests.judges.differential import reference
from tests.support.polling import eventually
from tests.tools.bench.bench_api import Target
from tests.tools.bench.connection import Connection, Object, send_all
from tests.tools.bench.results import version_of

CONTROL_PLANE = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
# With etcd 3.5.1, which the other benchmarks use, the API server rejects the streaming lists of KWOK's informers. KWOK
# then renews each Lease from an outdated copy, which fails with a conflict.
OLDEST_ETCD = "3.6"
LEASE_S = 200  # it is renewed after a quarter of this time
WORKERS = 32  # KWOK's default of 4 would wait for one response after the other
NODES_TIMEOUT_S = 600.0
FLAGS = {
    "kube-apiserver": [
        "--enable-priority-and-fairness=false",
        "--max-requests-inflight=0",
        "--max-mutating-requests-inflight=0",
    ],
    "kube-controller-manager": [f"--node-monitor-grace-period={LEASE_S}s", "--node-monitor-period=25s"],
}
# Go templates, which KWOK fills. The Pod is that of `bench_large.POD_SPEC`.
READY_NODE = """
conditions:
- {type: Ready, status: "True", lastHeartbeatTime: "{{ Now }}", lastTransitionTime: "{{ Now }}"}
"""
READY_POD = """
phase: Running
startTime: "{{ Now }}"
podIP: "{{ PodIP }}"
conditions:
- {type: Initialized, status: "True", lastTransitionTime: "{{ Now }}"}
- {type: ContainersReady, status: "True", lastTransitionTime: "{{ Now }}"}
- {type: Ready, status: "True", lastTransitionTime: "{{ Now }}"}
containerStatuses:
- {name: app, image: app, ready: true, restartCount: 0, state: {running: {startedAt: "{{ Now }}"}}}
"""


def obstacle() -> str:
    """Return why KWOK cannot run here, or an empty string."""
    if missing := [name for name in ("kwok", *CONTROL_PLANE) if reference.find(name) is None]:
        return f"$KUBUS_REFERENCE_BIN and the PATH lack {', '.join(missing)}"
    etcd = reference.find("etcd")
    if etcd is None or Version(version_of(etcd)) < Version(OLDEST_ETCD):
        return f"it needs etcd {OLDEST_ETCD} or newer in $KUBUS_REFERENCE_BIN"
    return "" if os.geteuid() == 0 else "its network namespace needs root"


def _stage(name: str, kind: str, effect: Object, *conditions: Object) -> Object:
    spec = {"resourceRef": {"apiGroup": "v1", "kind": kind}, "selector": {"matchExpressions": list(conditions)}}
    return {
        "apiVersion": "kwok.x-k8s.io/v1alpha1",
        "kind": "Stage",
        "metadata": {"name": name},
        "spec": spec | {"next": effect},
    }


def _config() -> list[Object]:
    options = {"manageAllNodes": True, "cidr": "10.128.0.0/9", "nodeLeaseDurationSeconds": LEASE_S}
    options |= dict.fromkeys(("podPlayStageParallelism", "nodePlayStageParallelism", "nodeLeaseParallelism"), WORKERS)
    is_new = {"key": ".status.conditions", "operator": "DoesNotExist"}
    is_pending = {"key": ".status.phase", "operator": "In", "values": ["Pending"]}
    is_deleted = {"key": ".metadata.deletionTimestamp", "operator": "Exists"}
    return [
        {"apiVersion": "config.kwok.x-k8s.io/v1alpha1", "kind": "KwokConfiguration", "options": options},
        _stage("start-node", "Node", {"statusTemplate": READY_NODE}, is_new),
        _stage(
            "start-pod", "Pod", {"statusTemplate": READY_POD}, is_pending, is_deleted | {"operator": "DoesNotExist"}
        ),
        _stage("stop-pod", "Pod", {"delete": True}, is_deleted),
    ]


def _node(number: int) -> Object:
    capacity = {"cpu": "32", "memory": "64Gi", "pods": "110"}  # as in the config `simulated`
    metadata = {"name": f"n{number}", "labels": {"kubernetes.io/hostname": f"n{number}"}}
    return {"metadata": metadata, "status": {"capacity": capacity, "allocatable": capacity}}


class Kwok:
    """A running control plane with KWOK."""

    def __init__(self, plane: reference.Reference, process: subprocess.Popen[bytes]) -> None:
        self._plane, self._process = plane, process
        self.target = Target(plane.kubeconfig)

    def processes(self) -> dict[str, psutil.Process]:
        pids = {name: self._plane.pid(name) for name in ("etcd", *CONTROL_PLANE)} | {"kwok": self._process.pid}
        return {name: psutil.Process(pid) for name, pid in pids.items()}

    def lease_errors(self) -> list[str]:
        return [line for line in self._plane.log("kwok").splitlines() if "Failed to sync lease" in line]

    def add_nodes(self, count: int) -> None:
        """Create Nodes, and wait until all accept Pods."""

        def are_ready() -> bool:
            self._plane.check_running()
            assert self._process.poll() is None, f"kwok has exited:\n{self._plane.log('kwok')[-3000:]}"
            with contextlib.closing(Connection(self.target)) as connection:
                return not any(node["spec"].get("taints") for node in connection.items("/api/v1/nodes"))

        send_all(self.target, "POST", (("/api/v1/nodes", _node(number)) for number in range(count)))
        eventually(are_ready, "the Nodes have lost the taint not-ready", NODES_TIMEOUT_S)


@contextlib.contextmanager
def started(nodes: int) -> Iterator[Kwok]:
    """Provide a cluster whose nodes are ready. The calling thread is in its network namespace meanwhile."""
    with contextlib.ExitStack() as stack:
        namespace = network.plain(f"kubus-kwok-{os.getpid()}")
        stack.callback(namespace.remove)
        stack.enter_context(reference.entered(namespace.name))
        etcd = reference.need("etcd")
        plane = reference.Reference(controllers=True, scheduler=True, flags=FLAGS, for_benchmarks=True, etcd=etcd)
        directory = stack.enter_context(plane).directory
        (directory / "kwok.yaml").write_text(yaml.safe_dump_all(_config()))
        log = stack.enter_context((directory / "kwok.log").open("wb"))
        command = [reference.need("kwok"), "--kubeconfig=kubeconfig", "--config=kwok.yaml", "--v=warn"]
        environment = {"KWOK_WORKDIR": str(directory), "HOME": str(directory)}  # hides the user's own config
        process = subprocess.Popen(command, cwd=directory, env=environment, stdout=log, stderr=log)
        stack.enter_context(process)
        stack.callback(process.kill)
        cluster = Kwok(plane, process)
        cluster.add_nodes(nodes)
        yield cluster
