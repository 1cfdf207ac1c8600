"""Recreates the recreatable files of `state_inventory` that are removed or emptied while the cluster runs.

This covers the files that are written at a start and needed from then on. The others are created when they are used.
A record comes back from a copy in memory. A socket, or a directory whose content is lost, needs a restart of its owner.

If a node's `docker/` is lost, a later purge does not remove the images that the node had added to Docker.
"""

import asyncio
import enum
import os

from kubus.api.config import ClusterConfig
from kubus.bus.errors import BusError
from kubus.cluster.nodes.local_nodes import LocalNodeManager
from kubus.cluster.up.records import CONFIG_RECORD, running_config
from kubus.path_checks import path_exists
from kubus.runtime.problems import set_problem
from kubus.runtime.sandbox import gateway
from kubus.runtime.supervisor.child import ChildPhase
from kubus.runtime.supervisor.datadir import DataDir, DataDirError
from kubus.runtime.supervisor.events import RestartRequested
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME
from kubus.runtime.supervisor.shell import Supervisor
from kubus.runtime.system.file_copies import FileCopies
from kubus.runtime.system.user_namespace import is_rootless

CHECK_INTERVAL_S = 4.0  # a check costs one system call for each path
SETTLE_S = 0.5  # before a repair, so that it does not make a running `rm -r` fail


class NodeRepair(enum.IntEnum):
    """What a node needs after a path is back. Each value includes the earlier ones."""

    NONE = 0
    REMOUNT = 1  # its mount namespace still has the deleted file, or it needs new copies of the CNI plugins
    RESTART = 2  # of its kubelet and containerd
    REBOOT = 3  # its containers have lost their volumes or records, and would otherwise run twice


CLUSTER_PATHS = (
    "admin", "admin/kubeconfig", "cache", "children.json", "kubeconfig", "kubus-data-dir", "logs", "nodes/numbers.json",
    "place.json", "release.json", "run.path", "snapshot-series",
    "pki/admin.crt", "pki/admin-rsa.crt", "pki/apiserver.crt", "pki/apiserver-kubelet-client.crt",
    "pki/front-proxy-client.crt", "pki/kubelet.crt",
)  # fmt: skip
ROOTLESS_PATHS = ("rootless", "rootless/namespaces.json")  # commands find the namespaces through these
ACTOR_PATHS = {"apiserver": ("endpoint", "kubernetes-version"), "balancer": ("endpoint",)}
NODE_PATHS = {
    NodeRepair.NONE: (
        "config.yaml", "containerd/config.toml", "containerd/crun", "containerd/handlers.json",
        "containerd/pause-seccomp.json", "containerd/crun-with-edits", "containerd/runc-with-edits",
        "containerd/image-cache-path", "containerd/registry-servers.json",
        "containerd/registry-logins.json", "docker", "docker/socket-path", "namespaces", "namespaces/init.json",
        "rootfs.json",
    ),
    NodeRepair.REMOUNT: (
        "cni/bin", "cni/bin/bridge", "cni/bin/host-local", "cni/bin/loopback", "cni/state", "logs/containers",
        "namespaces/hostname", "namespaces/machine-id",
    ),
    NodeRepair.RESTART: ("cni/net.d", "device-plugins", "logs", "logs/pods", "plugins_registry", "pod-resources"),
    NodeRepair.REBOOT: ("cni", "cni/addresses", "containerd", "containerd/state", "pods"),
}  # fmt: skip
BUILT_IN_CNI_CONFIG = "cni/net.d/10-kubus.conflist"


class FileRepair:
    def __init__(
        self, data_dir: DataDir, config: ClusterConfig, supervisor: Supervisor, nodes: LocalNodeManager
    ) -> None:
        self._data_dir, self._config, self._supervisor, self._nodes = data_dir, config, supervisor, nodes
        self._copies = FileCopies()
        self._cluster_paths = (*CLUSTER_PATHS, *(ROOTLESS_PATHS if is_rootless() else ()))
        self._directory_status = data_dir.path.stat()
        self._pending: dict[str, NodeRepair] = {}  # by node
        self._sockets: dict[str, list[str]] = {}  # by process
        self._error = ""

    async def run(self, readiness: asyncio.Task[None]) -> None:
        """Check and repair the files, from the end of the start until canceled."""
        await asyncio.wait([readiness])
        while True:
            earlier_error = self._error
            try:
                await self._check()
                running_config(self._data_dir.path)  # its loss suspends all repairs, which must not go unnoticed
            except (BusError, DataDirError, OSError) as error:
                self._error = str(error)
            if self._error not in ("", earlier_error):
                self._supervisor.log_event("files", f"cannot recreate a file: {self._error}")
            set_problem("cannot recreate a file", self._error)
            await asyncio.sleep(CHECK_INTERVAL_S)

    def recreate_records(self) -> None:
        """Recreate the lost records and directories now, because something is about to read them."""
        try:
            paths = self._paths()
            for path in self._copies.find_lost(paths) if self._may_repair() else ():
                outcome = "recreated" if self._copies.recreate(path) else "lost"
                self._supervisor.log_event("files", f"{outcome} {path}")
                for node, repair in paths[path].items():
                    self._pending[node] = max(repair, self._pending.get(node, repair))
        except OSError as error:
            self._error = str(error)

    async def _check(self) -> None:
        self._error = ""
        if self._copies.find_lost(self._paths()) or self._without_sockets() or not self._data_dir.is_lock_intact():
            await asyncio.sleep(SETTLE_S)
            if not self._may_repair():
                return
            self._data_dir.restore_lock()
            self.recreate_records()
            if SUPERVISOR_NAME in self._without_sockets():
                self._supervisor.rebind_sockets()
            await self._repair_nodes()
            for name in self._without_sockets():
                self._restart(name)
        if self._may_repair():
            self._supervisor.restore_logs()
            await self._repair_nodes()

    def _may_repair(self) -> bool:
        """A data directory that is being deleted, or that another cluster has replaced, is left alone."""
        path = self._data_dir.path
        is_own = path_exists(path / CONFIG_RECORD) and os.path.samestat(path.stat(), self._directory_status)
        return is_own and not self._supervisor.core.stopping

    async def _repair_nodes(self) -> None:
        for node in list(self._pending):
            repair = self._pending.pop(node)
            try:
                if repair is NodeRepair.REBOOT:
                    await self._nodes.reboot(node)
                    self.recreate_records()  # also copies the new ones
                elif repair is not NodeRepair.NONE:
                    await self._nodes.remount(node)
            except (BusError, OSError) as error:  # a reboot that is not retried would leave the node without a kubelet
                self._pending[node] = max(repair, self._pending.get(node, repair))
                self._error = f"node {node}: {error.message if isinstance(error, BusError) else error}"
                continue
            if repair is NodeRepair.RESTART:
                self._restart(f"containerd@{node}")
                self._restart(f"kubelet@{node}")

    def _restart(self, name: str) -> None:
        if name in self._supervisor.core.children:
            self._supervisor.log_event("files", f"restarting {name}, whose socket or directory was removed")
            self._supervisor.handle_event(RestartRequested(name))

    def _without_sockets(self) -> list[str]:
        """Return the processes that no new client can reach. Health checks miss this, because they stay connected."""
        children = self._supervisor.core.children
        names = [SUPERVISOR_NAME, *(name for name, child in children.items() if child.phase is ChildPhase.SERVING)]
        self._sockets = {
            name: self._sockets.get(name) or [*map(str, self._supervisor.socket_paths(name))] for name in names
        }
        return [name for name in names if not all(os.access(path, os.F_OK) for path in self._sockets[name])]

    def _paths(self) -> dict[str, dict[str, NodeRepair]]:
        """Return the paths to keep, each with the nodes that its loss affects."""
        top, cluster, nodes = str(self._data_dir.path), self._supervisor.cluster, self._nodes.with_containers()
        paths: dict[str, dict[str, NodeRepair]] = {f"{top}/{name}": {} for name in self._cluster_paths}
        paths[str(cluster.run_dir)] = dict.fromkeys(nodes, NodeRepair.REMOUNT)
        for user in cluster.custom_users.values():
            paths |= {str(path): {} for path in gateway.sandbox_directories(cluster.run_dir, user)}
        for child in self._supervisor.core.children.values():
            paths |= {f"{top}/actors/{child.name}/{name}": {} for name in ACTOR_PATHS.get(child.spec.role, ())}
        for node in nodes:
            for repair, names in NODE_PATHS.items():
                paths |= {f"{top}/nodes/{node}/{name}": {node: repair} for name in names}
            if self._config.network.has_builtin_cni:
                paths[f"{top}/nodes/{node}/{BUILT_IN_CNI_CONFIG}"] = {}
        return paths
