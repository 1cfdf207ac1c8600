"""The check of `kubus doctor` that starts a Pod sandbox, in the running cluster or else in a temporary one."""

import asyncio
import json
import os
import signal
import subprocess
import time
from pathlib import Path

from kubus.actors.kubelet.docker.daemon import docker_paths
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.machine.own_address import has_address
from kubus.cli.shared_options import require_running_cluster
from kubus.cluster.machine.doctor import Check, Verdict
from kubus.cluster.machine.sandbox_check import find_problem, remedy_for
from kubus.cluster.up.changes import RUNTIME_MARKERS
from kubus.cluster.up.records import recorded_config_if_readable
from kubus.harness import network
from kubus.harness.launched_cluster import STARTUP_TIMEOUT_S, CommandFailedError, LaunchedCluster
from kubus.node.verified_runtimes import can_verify, record_path
from kubus.runtime.supervisor.datadir import lock_holder_pid
from kubus.runtime.system.user_namespace import is_root

NAME = "Pod sandbox"
TIMEOUT_S = 30.0  # a sandbox starts within a second, unless the runtime is down or the machine is overloaded
TEMPORARY_NODE = "w1"


def check_running_cluster(data_dir: Path) -> list[Check]:
    """Start a sandbox on each of this machine's nodes whose Pod network Kubus manages."""
    run_dir, _ = require_running_cluster(data_dir)
    if (config := recorded_config_if_readable(data_dir)) is not None and not config.network.has_builtin_cni:
        return []
    nodes = {path.parents[1].name for marker in RUNTIME_MARKERS.values() for path in data_dir.glob(f"nodes/*/{marker}")}
    return [_check_node(run_dir, node) for node in sorted(nodes) if any(run_dir.glob(f"kubelet@{node}.*"))]


def _check_node(run_dir: Path, node: str) -> Check:
    problem = asyncio.run(find_problem(run_dir, node, time.monotonic() + TIMEOUT_S, force=True))
    return _failure(f"node {node}: {problem}") if problem else Check(NAME, Verdict.OK, f"started on node {node}")


def _failure(problem: str) -> Check:
    return Check(NAME, Verdict.MISSING, problem, remedy_for(problem))


def check_machine(config: ClusterConfig, data_dir: Path) -> list[Check]:
    """Start a sandbox with the runtime of the config's first local node, unless that runtime has passed before."""
    for name, node in config.nodes.items():
        if can_verify(node) and (node.own_network or not node.address or has_address(node.address)):
            if os.path.exists(record_path(node, data_dir)):
                return [Check(NAME, Verdict.OK, "has started before with this kernel and these programs")]
            try:
                return [_check_temporary_cluster(_runtime_settings(name, node, data_dir))]
            except subprocess.TimeoutExpired as error:
                return [_failure(f"a temporary cluster did not respond within {error.timeout:g} s")]
            except (OSError, network.NamespaceError, CommandFailedError) as error:
                return [Check(NAME, Verdict.DEGRADED, f"the temporary cluster for this check failed: {error}")]
    return []


def _runtime_settings(name: str, node: NodeConfig, data_dir: Path) -> dict[str, str]:
    if node.runtime == "docker":
        socket = docker_paths(data_dir, name).select_socket(node.docker_socket or "")
        return {"runtime": "docker", "docker_socket": str(socket)}
    return {"runtime": node.runtime} | ({"runtime_handler": node.runtime_handler} if node.runtime_handler else {})


def _check_temporary_cluster(runtime: dict[str, str]) -> Check:
    def render_config(address: str) -> str:
        nodes = {
            "m1": {"roles": ["state", "apiserver", "scheduler", "controller-manager"]},
            TEMPORARY_NODE: {"roles": ["kubelet", "proxy"], **runtime},
        }
        return json.dumps({"apiserver": {"bind": address, "port": 0}, "nodes": nodes})

    for number in (signal.SIGTERM, signal.SIGHUP):  # so that the cluster is purged
        signal.signal(number, signal.default_int_handler)
    cluster = LaunchedCluster(render_config, network.plain if is_root() else None, rootless=not is_root())
    cluster.working_directory = Path("/")
    try:
        up = cluster.kubus("up", "--detach", "--config", str(cluster.config), status=None, limit_s=STARTUP_TIMEOUT_S)
        checks = check_running_cluster(cluster.data_dir) if lock_holder_pid(cluster.data_dir) else []
    finally:
        cluster.purge()
        cluster.forget()
    if not checks:  # the cluster did not start
        return _failure(" ".join(up.stderr.split()))
    return Check(NAME, Verdict.OK, "started in a temporary cluster") if checks[0].verdict is Verdict.OK else checks[0]
