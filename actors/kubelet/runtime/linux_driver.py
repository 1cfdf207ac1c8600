"""The base class of the drivers that run real containers. It manages the Pod cgroups and the Pod network."""

import abc
import asyncio
import contextlib
from collections.abc import Collection, Mapping, Sequence, Set

from kubus.actors.kubelet.network import network
from kubus.actors.kubelet.network.host_ports import HostPorts
from kubus.actors.kubelet.network.network_repair import NetworkRepair
from kubus.actors.kubelet.network.podnetwork import PodNetwork
from kubus.actors.kubelet.runtime.cgroups import Cgroups, total_pod_memory_limit
from kubus.actors.kubelet.runtime.early_exits import find_early_exits
from kubus.actors.kubelet.runtime.runtime import (
    ContainerRuntimeError,
    NotInRuntimeError,
    PodSandbox,
    PortMapping,
    Resources,
    RuntimeRejectedError,
    RuntimeState,
    SandboxSpec,
    SandboxStatus,
)
from kubus.actors.kubelet.runtime.slices import SystemdCgroups
from kubus.actors.kubelet.stats.histograms import RuntimeOperationMetrics
from kubus.api.addresses import dns_addresses
from kubus.api.config import cluster_config_from_settings, node_config_from_settings
from kubus.api.machine.exposure import ignores_other_hosts
from kubus.api.machine.listeners import Listeners
from kubus.api.machine.network import bridge_name, node_suffix
from kubus.api.machine.port_claims import PortClaims
from kubus.node.machine import may_lower_oom_score, uses_cgroups
from kubus.node.paths import RuntimePaths
from kubus.runtime.actor import Setup

EXIT_REPORT_TIMEOUT_S = 5.0  # for a runtime to report an exit that the kernel shows; it normally needs 0.05 s
EXIT_POLL_INTERVAL_S = 0.01


class LinuxDriver(abc.ABC):
    """The part of a `RuntimeDriver` that uses the kernel directly instead of the container runtime."""

    is_simulated = False

    def __init__(self, setup: Setup, paths: RuntimePaths):
        cluster, config = cluster_config_from_settings(setup.settings), node_config_from_settings(setup.settings)
        self._runtime_paths = paths
        pids = max(0, config.kubelet.pod_pids_limit)
        self.cgroups = Cgroups(paths.cgroup, memory_bytes=total_pod_memory_limit(config), pod_pids=pids)
        self.operations, self.cgroup_durations = RuntimeOperationMetrics(), self.cgroups.durations
        self._may_lower_oom_score = may_lower_oom_score()
        self._uses_cgroups = uses_cgroups()
        self._exit_report_timeout_s = EXIT_REPORT_TIMEOUT_S
        self._network = cluster.network
        self._ignores_other_hosts = ignores_other_hosts(cluster, config)
        self._dns_ips = tuple(dns_addresses(cluster))
        self._bridge = bridge_name(setup.data_dir, cluster, setup.node)
        self._tables = paths.instance + ("-" + node_suffix(setup.data_dir, cluster, setup.node)).rstrip("-")
        self._port_claims = PortClaims(paths.instance)
        listeners = Listeners(ignored=(*cluster.network.pod_cidrs, *cluster.network.service_cidrs))
        self._host_ports = HostPorts(
            self._tables, self.sandbox_status, self._port_mappings, self._port_claims, listeners
        )
        self._network_repair = NetworkRepair(paths.instance, self._tables, paths.cni_conf_in_node, self._host_ports)

    @abc.abstractmethod
    async def sandbox_status(self, sandbox_id: str) -> SandboxStatus: ...

    @abc.abstractmethod
    async def stop_sandbox(self, sandbox_id: str) -> None: ...

    @abc.abstractmethod
    async def remove_sandbox(self, sandbox_id: str) -> None: ...

    @abc.abstractmethod
    async def _port_mappings(self, sandbox_id: str) -> Sequence[PortMapping]:
        """Return the host ports that a sandbox was created with."""

    @abc.abstractmethod
    async def _main_pid(self, container_id: str) -> int:
        """Return the PID of a container's first process, or 0 if the runtime does not report it as running."""

    # -- processes

    async def wait_for_early_exits(self, container_ids: Sequence[str], *, until_idle: bool) -> Sequence[str]:
        pids = {container_id: await self._main_pid(container_id) for container_id in container_ids}
        exited_pids = await find_early_exits(pids.values(), until_idle=until_idle)
        exited = [container_id for container_id, pid in pids.items() if pid in exited_pids]
        with contextlib.suppress(TimeoutError, NotInRuntimeError):  # the runtime's event then reports the exit
            async with asyncio.timeout(self._exit_report_timeout_s):
                while any([await self._main_pid(container_id) for container_id in exited]):  # noqa: ASYNC110 - polls
                    await asyncio.sleep(EXIT_POLL_INTERVAL_S)
        return exited

    # -- cgroups

    def cgroup_of(self, pod_uid: str, container_id: str = "") -> str:
        return (
            self.cgroups.container_cgroup_path(pod_uid, container_id)
            if container_id
            else self.cgroups.pod_cgroup_path(pod_uid)
        )

    def pods_with_cgroups(self) -> Collection[str]:
        return self.cgroups.pod_uids()

    async def containers_with_cgroups(self, pod_uid: str) -> Set[str]:
        return self.cgroups.container_ids(pod_uid) if self._uses_cgroups else frozenset()

    async def kill_processes(self, pod_uid: str, runtime_ids: Set[str]) -> Mapping[str, Collection[int]]:
        remaining = runtime_ids & await self.containers_with_cgroups(pod_uid)
        return await asyncio.to_thread(self.cgroups.kill_containers, pod_uid, remaining) if remaining else {}

    async def remove_pod(self, pod_uid: str) -> None:
        if not await asyncio.to_thread(self.cgroups.remove_pod_cgroup_or_kill_processes, pod_uid):
            raise RuntimeRejectedError(f"processes in the cgroup of pod {pod_uid} have not exited yet")

    async def resize_pod(self, pod_uid: str, resources: Resources) -> None:
        """Update the limits of a Pod's cgroup.

        Raises RuntimeRejectedError if the kernel cannot reclaim enough memory.
        """
        try:
            await asyncio.to_thread(self.cgroups.resize_pod, pod_uid, resources)
        except OSError as error:
            raise RuntimeRejectedError(f"cannot resize the pod's cgroup: {error.strerror}") from error

    def _use_systemd_cgroups(self, scope_prefix: str) -> None:
        """Manage Pod cgroups as systemd slices. The runtime's scope units for containers start with `scope_prefix`."""
        own = self.cgroups
        if not isinstance(own, SystemdCgroups):
            slices = SystemdCgroups(own.parent, memory_bytes=own.memory_bytes, pod_pids=own.pod_pids)
            slices.durations, slices.scope_prefix = own.durations, scope_prefix
            self.cgroups = slices

    async def _ensure_pod_cgroup(self, spec: SandboxSpec) -> str:
        """Create or update a Pod's cgroup, and return its path if Pods get cgroups. Raises RuntimeRejectedError."""
        if not self._uses_cgroups:
            return ""
        try:
            return await asyncio.to_thread(
                self.cgroups.ensure_pod_cgroup, spec.pod_uid, spec.pod_resources, spec.qos_class
            )
        except OSError as error:
            raise RuntimeRejectedError(f"cannot create the pod's cgroup: {error}") from error

    async def _check_memory_limit(self, pod_uid: str, container_id: str, limit_bytes: int) -> None:
        """Raise RuntimeRejectedError for a memory limit below a container's usage, which could kill the container."""
        used_bytes = await asyncio.to_thread(self.cgroups.working_set_bytes, self.cgroup_of(pod_uid, container_id))
        if limit_bytes and used_bytes > limit_bytes:
            raise RuntimeRejectedError(
                f"attempting to set container memory limit ({limit_bytes}) below current usage ({used_bytes})"
            )

    # -- the Pod network

    async def repair_network(self, pod_cidrs: Sequence[str]) -> bool:
        was_damaged = await self._network_repair.repair_if_needed(self._pod_network(pod_cidrs))
        await self._host_ports.follow_port_owners()
        if self._port_claims.must_take_precedence():
            async with self._host_ports.lock_and_list_open_ports() as open_ports:
                await self._network_repair.configure(self._pod_network(pod_cidrs), open_ports)
        return was_damaged

    def take_host_port_conflicts(self) -> Sequence[tuple[PodSandbox, str]]:
        return self._host_ports.take_conflicts()

    def host_port_conflicts(self) -> Mapping[str, Sequence[str]]:
        return self._host_ports.conflicts_by_pod()

    async def _configure_network(self, pod_cidrs: Sequence[str], state: RuntimeState) -> None:
        """Set up the Pod bridge, nftables rules and CNI config, and restore the host ports of ready sandboxes."""
        used = await self._host_ports.recover_open_ports(state)
        await self._network_repair.configure(self._pod_network(pod_cidrs), used)

    def _pod_network(self, pod_cidrs: Sequence[str]) -> PodNetwork:
        paths = self._runtime_paths
        return PodNetwork(
            name=f"kubus-{paths.instance}-{paths.node}",
            bridge=self._bridge,
            subnets=tuple(pod_cidrs),
            cluster_cidrs=self._network.pod_cidrs,
            addresses=str(paths.ipam_data_dir),
            mtu=network.uplink_mtu(),
            masquerade=self._network.masquerade,
            dns_ips=self._dns_ips,
            ignores_other_hosts=self._ignores_other_hosts,
        )

    async def _open_host_ports(self, sandbox_id: str, mappings: Sequence[PortMapping]) -> None:
        """Open a sandbox's host ports. If one is in use, remove the sandbox and raise RuntimeRejectedError."""
        try:
            await self._host_ports.open(sandbox_id, mappings)
        except ContainerRuntimeError as error:
            await self.stop_sandbox(sandbox_id)
            await self.remove_sandbox(sandbox_id)
            raise RuntimeRejectedError(f"host ports: {error}") from error
