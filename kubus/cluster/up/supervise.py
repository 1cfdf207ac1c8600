"""Runs the supervisor for `kubus up`, with progress reports, readiness checks and background maintenance."""

import asyncio
import math
import os
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.api.addresses import nodes_of_role, supervisor_name
from kubus.api.config import ClusterConfig
from kubus.bus.client import Client
from kubus.cluster import exits
from kubus.cluster.client.identity import create_bus_client
from kubus.cluster.compose import MachineProcesses
from kubus.cluster.fork import marker
from kubus.cluster.keys import kubeconfig
from kubus.cluster.keys.generation import is_bootstrap_machine
from kubus.cluster.keys.renewal import (
    has_invalid_certificate,
    renew_after_machine_changes,
    renew_in_subprocess,
    renew_periodically,
)
from kubus.cluster.machine.simulate import describe_simulation
from kubus.cluster.node_network.desired_state import NodeNetworks
from kubus.cluster.nodes.local_nodes import LocalNodeManager
from kubus.cluster.placement import has_roster, is_multi_machine, local_nodes
from kubus.cluster.time_advance.service import serve_time_advances
from kubus.cluster.up import after_reset, other_machines
from kubus.cluster.up.control_plane_user import maintain_key_ownership
from kubus.cluster.up.file_repair import FileRepair
from kubus.cluster.up.notify import SystemdNotifyReport
from kubus.cluster.up.options import UpOptions
from kubus.cluster.up.pool_nodes import is_pool_node, node_names, without_pool_nodes
from kubus.cluster.up.readiness import (
    NO_NODE_IPAM_NOTE,
    NO_POD_CIDR_REASON,
    NotReadyError,
    ReadinessWaiter,
    excuses_of,
    lacks_node_ipam,
)
from kubus.cluster.up.records import FORK_IN_PROGRESS_DIR
from kubus.cluster.up.remote_control import serve_checks, serve_other_machines
from kubus.cluster.up.report import ProgressReport
from kubus.node.verified_runtimes import can_verify, record_path
from kubus.path_checks import path_exists
from kubus.runtime.background import spawn
from kubus.runtime.clock import SystemClock
from kubus.runtime.forkserver.link import ForkServerClient
from kubus.runtime.linux import libc
from kubus.runtime.problems import set_problem
from kubus.runtime.supervisor.datadir import DataDir
from kubus.runtime.supervisor.events import AnnounceLifecycleChange
from kubus.runtime.supervisor.maintenance import Work, keep_running
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME
from kubus.runtime.supervisor.shell import ClusterSettings, Supervisor, handle_signals
from kubus.runtime.system.user_namespace import is_rootless

if TYPE_CHECKING:
    from kubus.cluster.control_plane.roster_follower import RosterFollower

NETWORK_REPAIR_INTERVAL_S = 2.0
FORK_POLL_INTERVAL_S = 0.1  # another process's lock can only be polled


async def repair_node_networks_periodically(
    wanted: Callable[[], NodeNetworks | None], note: Callable[[str, str], None], repair_ports: Callable[[], None]
) -> None:
    """Restore the node networks after `ip netns delete`, `ip link delete` or `nft flush ruleset`, until canceled.

    The loop compares the kernel's state with `wanted()`. It runs in the supervisor, which is in the bridge's namespace
    and lives as long as the nodes.
    """
    reported = ""
    while True:
        await asyncio.sleep(NETWORK_REPAIR_INTERVAL_S)
        networks = wanted()
        error = "" if networks is None else await _repair_node_networks(networks, note, repair_ports)
        if error and error != reported:
            note("node networks", error)
        reported = error
        set_problem("cannot repair the node network", error)


async def _repair_node_networks(
    networks: NodeNetworks, note: Callable[[str, str], None], repair_ports: Callable[[], None]
) -> str:
    """Return the error, or an empty string."""
    from kubus.cluster.node_network import kernel  # few clusters have such nodes

    try:
        if not kernel.are_networks_complete(networks):
            await asyncio.to_thread(kernel.ensure_node_networks, networks)
            note("node networks", "restored a missing namespace, link or rule of the node network")
        await asyncio.to_thread(repair_ports)
    except (kernel.NodeNetworkError, OSError) as error:
        return str(error)
    return ""


READY_DEADLINE_S = 120.0  # until the API is ready and every node registered; a long log may have to be replayed
READY_DEADLINE_PER_NODE_S = 0.1  # more for each simulated node
LATE_API_POLL_INTERVAL_S = 1.0  # after the deadline, the API may stay unavailable for a long time
# The bus identity for readiness checks and member changes, which act on the user's behalf.
BUS_SENDER_NAME = "cli@supervisor"


async def run_supervisor(
    up_options: UpOptions,
    composition: MachineProcesses,
    locked_dir: DataDir,
    run_dir: Path,
    link: ForkServerClient,
    report: ProgressReport,
    repair_ports: Callable[[], None],
) -> int:
    """Supervise the cluster until a stop is requested, and return the exit status."""
    config, data_dir = up_options.config, locked_dir.path
    cluster = _cluster_settings(up_options, composition, data_dir, run_dir)
    fixed = [spec for spec in composition.specs if not is_pool_node(config, config.nodes[spec.node])]
    observer = _StartupObserver(report, up_options.begun, {spec.name for spec in fixed})
    supervisor = Supervisor(cluster, composition.specs, observer=observer.on_announcement)
    nodes = LocalNodeManager(supervisor, config, up_options.here, composition.privilege_drop)
    files = FileRepair(locked_dir, config, supervisor, nodes)
    observer.before_restart = files.recreate_records
    serve_time_advances(supervisor, config)
    serve_checks(supervisor)
    client = create_bus_client(data_dir, config, up_options.here, BUS_SENDER_NAME)
    _enable_lease_release(config, client, supervisor, observer, report)
    roster = _create_roster_follower(client, supervisor, nodes, observer, report)
    observer.on_failure = partial(_stop_if_member_excluded, up_options, supervisor, observer, report)
    handle_signals(supervisor)
    checks = partial(_run_readiness_checks, up_options, supervisor, observer, report, nodes, roster)
    watching = asyncio.create_task(_wait_until_ready(checks, observer), name="readiness")
    renew = partial(renew_in_subprocess, data_dir, partial(supervisor.log_event, "certificates"))
    follows_address = _has_node_with_detected_ip(config)
    log, clock = supervisor.log_event, SystemClock()
    maintenance: dict[str, Work] = {
        "certificates": partial(renew_periodically, renew, clock, partial(has_invalid_certificate, data_dir)),
        "machine changes": partial(renew_after_machine_changes, renew, clock, follows_address=follows_address),
        "node networks": partial(repair_node_networks_periodically, nodes.networks, log, repair_ports),
        "node namespaces": partial(nodes.maintain_namespaces, files.recreate_records),
        "files": partial(files.run, watching),
        "an unfinished fork": partial(_stop_if_fork_is_abandoned, supervisor),
        "the resolver relay": partial(_relay_to_host_resolver, nodes, supervisor),
        "other machines": partial(serve_other_machines, supervisor, local_nodes(config, up_options.here)),
        "keys after a reset": partial(after_reset.distribute_replaced_keys, up_options, cluster, client, log),
    }
    if config.original:
        from kubus.cluster.fork import barrier

        maintenance["the barrier to the original"] = partial(barrier.maintain_rules, config, data_dir)
    if roster is not None:
        maintenance["the roster"] = roster.run
    if is_rootless():
        maintenance["the rootless network"] = partial(_maintain_rootless_network, supervisor, observer, report)
        maintenance["rootless health"] = partial(_check_rootless_health, supervisor)
    if composition.privilege_drop is not None:
        maintenance["the keys' owner"] = partial(maintain_key_ownership, composition.privilege_drop, config, data_dir)
    # Units of all releases are of Type=notify, which selects this report.
    if config.takes_snapshots(is_service=isinstance(report, SystemdNotifyReport)):
        maintenance["snapshots"] = partial(_take_snapshots, config, watching, supervisor, report)
    if config.manifests and is_bootstrap_machine(config, up_options.here):
        observer.has_pending_manifests = True
        api = ReadinessWaiter(client, supervisor.directory.work_of_role("apiserver"), math.inf)
        late = partial(_apply_late_manifests, config.manifests, watching, api, observer, supervisor, report)
        maintenance["manifests"] = late
    tasks = [watching, *(asyncio.create_task(keep_running(name, work, log)) for name, work in maintenance.items())]
    watching.add_done_callback(lambda _: libc.release_free_memory())  # starting needs more memory than supervising
    watching.add_done_callback(lambda task: _on_readiness_done(task, supervisor, report, observer))
    try:
        await supervisor.run(link)
    finally:
        for task in tasks:
            task.cancel()
        client.close()
    return observer.status


def _cluster_settings(
    up_options: UpOptions, composition: MachineProcesses, data_dir: Path, run_dir: Path
) -> ClusterSettings:
    config = up_options.config
    name = supervisor_name(local_nodes(config, up_options.here)) if is_multi_machine(config) else SUPERVISOR_NAME
    return ClusterSettings(
        data_dir,
        run_dir,
        composition.actors,
        remote=composition.remote,
        log_level=config.log.level,
        preload=composition.preload,
        listen=composition.listen,
        keys_dir=composition.keys_dir,
        custom_users=composition.custom_users,
        supervisor_name=name,
    )


def _has_node_with_detected_ip(config: ClusterConfig) -> bool:
    """Return whether a non-simulated node has no configured address, and so uses the machine's detected IP."""
    kubelets = (config.nodes[name] for name in nodes_of_role(config, "kubelet"))
    return any(not node.address and node.runtime != "simulated" for node in kubelets)


async def _stop_if_fork_is_abandoned(supervisor: Supervisor) -> None:
    """Stop a copy whose `kubus fork` was killed, so that it holds no new data when the next fork replaces it."""
    data_dir = supervisor.cluster.data_dir
    while path_exists(data_dir / FORK_IN_PROGRESS_DIR):
        await asyncio.sleep(FORK_POLL_INTERVAL_S)
        if marker.is_abandoned(data_dir):
            supervisor.log_event("fork", marker.abandoned_message(data_dir))
            supervisor.stop()
            return


async def _relay_to_host_resolver(nodes: LocalNodeManager, supervisor: Supervisor) -> None:
    while nodes.networks() is None:  # noqa: ASYNC110 - the node manager has no event for added nodes
        await asyncio.sleep(NETWORK_REPAIR_INTERVAL_S)
    from kubus.cluster.node_network import resolver_relay  # few clusters have nodes with their own namespace

    await resolver_relay.relay_to_host_resolver(nodes.networks, supervisor.log_event)


async def _maintain_rootless_network(
    supervisor: Supervisor, observer: _StartupObserver, report: ProgressReport
) -> None:
    """Keep the host's loopback ports reachable, and stop the cluster if RootlessKit exits."""
    from kubus.cluster.rootless import host_loopback, namespaces, ports

    if (found := namespaces.find_running(supervisor.cluster.data_dir)) is not None:
        sync = host_loopback.HostPortRedirector(found.rootlesskit_pid, ports.forwarded_tcp_ports, supervisor.log_event)
        while found.is_alive:
            await sync.update()
            await asyncio.sleep(host_loopback.SYNC_INTERVAL_S)
    observer.status = exits.FAILURE
    message = "RootlessKit has exited, so the cluster has no network and stops; run `kubus up` to start it again"
    supervisor.log_event("rootless", message)
    report.failed(message, observer.status)
    supervisor.stop()


async def _check_rootless_health(supervisor: Supervisor) -> None:
    from kubus.cluster.rootless import health, namespaces

    if (found := namespaces.find_running(supervisor.cluster.data_dir)) is not None:
        await health.check_periodically(found, supervisor.log_event)


async def _take_snapshots(
    config: ClusterConfig, readiness: asyncio.Task[None], supervisor: Supervisor, report: ProgressReport
) -> None:
    from kubus.cluster.backup import schedule, scheduler

    def report_failure(message: str) -> None:
        supervisor.log_event("snapshots", message)
        report.note(message)

    await asyncio.wait([readiness])
    await scheduler.run_snapshot_schedule(
        supervisor.cluster.data_dir, schedule.snapshot_settings(config).interval_s, report_failure
    )


def _enable_lease_release(
    config: ClusterConfig, client: Client, supervisor: Supervisor, observer: _StartupObserver, report: ProgressReport
) -> None:
    if len(nodes_of_role(config, "scheduler")) < 2 and len(nodes_of_role(config, "controller-manager")) < 2:
        return
    # Imported lazily, because a cluster with one control-plane node needs no API client here.
    from kubus.api.client import ApiClient
    from kubus.cluster.control_plane.lease_release import LeaseReleaser

    api = ApiClient(client, supervisor.directory.work_of_role("apiserver"))
    observer.on_death = LeaseReleaser(
        config, api, lambda name: supervisor.core.children[name].pid, report.note
    ).on_actor_exited


def _create_roster_follower(
    client: Client,
    supervisor: Supervisor,
    nodes: LocalNodeManager,
    observer: _StartupObserver,
    report: ProgressReport,
) -> RosterFollower | None:
    if not has_roster(nodes.config):
        return None
    from kubus.cluster.control_plane.roster_follower import RosterFollower

    def on_change(config: ClusterConfig) -> None:
        _enable_lease_release(config, client, supervisor, observer, report)
        _write_kubeconfig(supervisor.cluster.data_dir, nodes)

    on_excluded = partial(_stop_excluded_machine, supervisor, observer, report)
    return RosterFollower(supervisor, nodes, on_change, on_excluded, report.note)


def _stop_if_member_excluded(
    up_options: UpOptions, supervisor: Supervisor, observer: _StartupObserver, report: ProgressReport, name: str
) -> None:
    """Stop this machine's components if `kubus member reset` excluded its datastore member, to avoid stale reads."""
    if message := after_reset.excluded_member_message(supervisor.cluster.data_dir, [name]):
        if up_options.join and up_options.bundle:  # the bundle did not name the reset, but is the usual advice
            message = f"{name} has just learned that the cluster was reset. Repeat this command to replace its data"
        _stop_excluded_machine(supervisor, observer, report, message)


def _stop_excluded_machine(
    supervisor: Supervisor, observer: _StartupObserver, report: ProgressReport, message: str
) -> None:
    if not supervisor.core.stopping:
        observer.status = exits.BAD_CONFIG
        report.failed(message, observer.status)
        asyncio.get_running_loop().call_soon(supervisor.stop)


class _StartupObserver:
    """Reports the startup progress of the supervised processes, and tracks which of them have started serving."""

    def __init__(self, report: ProgressReport, begun: float, names: set[str]):
        self._report = report
        self._begun = begun
        self.status = exits.OK
        self.has_pending_manifests = False
        self.on_death: Callable[[str], None] = lambda name: None
        self.before_restart: Callable[[], None] = lambda: None
        self.on_failure: Callable[[str], None] = lambda name: None
        self.waiting = names  # children that have not served yet
        self._crashed: set[str] = set()  # children whose failed start has been reported
        self.served = asyncio.Event()
        self.given_up = asyncio.get_running_loop().create_future()  # resolves with the error of a crash-looping child

    def on_announcement(self, announcement: AnnounceLifecycleChange) -> None:
        detail = announcement.detail
        if announcement.what == "serving":
            detail = f"{detail}, at {time.monotonic() - self._begun:.2f} s" if detail else ""
            self.waiting.discard(announcement.name)
            self.served.set()
        if announcement.what in ("exited", "stopped"):
            self.before_restart()
        if announcement.what == "exited":
            self.on_death(announcement.name)
            if announcement.name in self.waiting - self._crashed:  # it may wait for a peer, so the start continues
                self._crashed.add(announcement.name)
                self._report.note(f"{announcement.name} failed to start, and is restarted: {detail}")
        if announcement.what == "failed" and not self.given_up.done():
            self.given_up.set_result(f"{announcement.name}: {detail}")
        self._report.actor(announcement.name, announcement.what, detail)
        if announcement.what == "failed":
            self.on_failure(announcement.name)


async def _wait_until_ready(checks: Callable[[], Awaitable[None]], observer: _StartupObserver) -> None:
    """Wait until the cluster is usable, and report it. Raises NotReadyError on timeout or after repeated crashes."""
    coming = asyncio.ensure_future(checks())
    try:
        await asyncio.wait((coming, observer.given_up), return_when=asyncio.FIRST_COMPLETED)
        if not coming.done():
            raise NotReadyError(observer.given_up.result())
        await coming
    finally:
        coming.cancel()


async def _run_readiness_checks(
    up_options: UpOptions,
    supervisor: Supervisor,
    observer: _StartupObserver,
    report: ProgressReport,
    nodes: LocalNodeManager,
    roster: RosterFollower | None,
) -> None:
    config, cluster, directory = up_options.config, supervisor.cluster, supervisor.directory
    with closing(create_bus_client(cluster.data_dir, config, up_options.here, BUS_SENDER_NAME)) as client:
        deadline = time.monotonic() + max(_ready_deadline_s(config), up_options.min_ready_timeout_s)
        excuses = excuses_of(config)
        report.phase("Starting the API", sorted(filter(_serves_api, observer.waiting)))
        readiness = ReadinessWaiter(client, directory.work_of_role("apiserver"), deadline, excuses)
        reporter = spawn(other_machines.report_unreachable(client, directory, report.progress), "who is missing")
        try:
            if up_options.join:
                if roster is not None:
                    await roster.refresh()  # the leader may have joined after this machine's bundle was made
                await other_machines.join_datastore(client, directory, up_options.joining, report, up_options.outdated)
            await readiness.wait_for_api()
        finally:
            reporter.cancel()
        await other_machines.wait_until_voting_members(client, directory, deadline)
        if roster is not None and up_options.join:
            await roster.introduce(report.progress)
        api_after_s = time.monotonic() - up_options.begun
        await _wait_until_serving(
            observer, deadline, [name for name in observer.waiting if name.startswith("balancer@")]
        )
        path = _write_kubeconfig(cluster.data_dir, nodes)
        server = kubeconfig.server_url(cluster.data_dir, config, up_options.here)
        report.phase("Starting the nodes and controllers", sorted(observer.waiting))
        report.progress(f"API ready after {api_after_s:.2f} s at {server}")
        names = node_names(without_pool_nodes(config), up_options.here)
        if NO_POD_CIDR_REASON not in excuses:  # the test sandbox needs an address
            if lacks_node_ipam(config):
                report.note(f"{NO_NODE_IPAM_NOTE} Waiting for the nodes.")
            await _check_sandboxes(up_options, cluster, observer, deadline)
        await readiness.wait_for_nodes(names)
        await _wait_until_serving(observer, deadline)
        count = len(names)
        if not excuses:
            count += await _wait_for_pools(up_options, readiness, nodes, report)
            if config.system_workloads and names and not await readiness.wait_for_system_pods(names):
                report.note("Warning: the system Pods in kube-system are not ready yet.")
        for note in excuses.values():
            report.note(note)
        _write_kubeconfig(cluster.data_dir, nodes)  # every API server's port is known by now
        if observer.has_pending_manifests:
            report.phase("Applying the manifests")
            report.note(await _apply_manifests(config.manifests or [], readiness, observer, report))
        facts = {
            "seconds": f"{time.monotonic() - up_options.begun:.2f}",
            "api_seconds": f"{api_after_s:.2f}",
            "server": server,
            "nodes": f"{count} node{'' if count == 1 else 's'}",
            "kubeconfig": path,
            "notice": describe_simulation(config),
        }
        report.ready(facts)


def _serves_api(actor: str) -> bool:
    return actor.partition("@")[0] in ("state", "apiserver", "balancer")


async def _check_sandboxes(
    up_options: UpOptions, cluster: ClusterSettings, observer: _StartupObserver, deadline: float
) -> None:
    """Raise NotReadyError if a node cannot start a sandbox on a machine or runtime that has not passed before."""
    for name, node in local_nodes(without_pool_nodes(up_options.config), up_options.here).items():
        if can_verify(node) and not os.path.exists(record_path(node, cluster.data_dir)):
            from kubus.cluster.machine.sandbox_check import find_problem, remedy_for  # few starts need it

            await _wait_until_serving(observer, deadline, [f"kubelet@{name}"])
            if problem := await find_problem(cluster.run_dir, name, deadline):
                raise NotReadyError(f"node {name} cannot run Pods: {problem}\nTo fix this, {remedy_for(problem)}.")


async def _apply_manifests(
    paths: list[str], readiness: ReadinessWaiter, observer: _StartupObserver, report: ProgressReport
) -> str:
    """Apply the config's manifests, and return a summary. Raises NotReadyError, which leaves the cluster running."""
    from kubus.api.client import ApiClient
    from kubus.cluster.up import manifests

    warnings: list[str] = []
    try:
        objects = await asyncio.to_thread(manifests.read_manifests, paths, warnings.append)
        for warning in warnings:
            report.note(f"Warning: {warning}")
        await manifests.apply_manifests(ApiClient(readiness.client, readiness.endpoints), objects)
    except manifests.ManifestError as error:
        observer.has_pending_manifests = False
        raise NotReadyError(str(error)) from error
    observer.has_pending_manifests = False
    return f"Applied {len(objects)} object{'' if len(objects) == 1 else 's'} from {', '.join(paths)}"


async def _apply_late_manifests(
    paths: list[str],
    checks: asyncio.Task[None],
    api: ReadinessWaiter,
    observer: _StartupObserver,
    supervisor: Supervisor,
    report: ProgressReport,
) -> None:
    """If the readiness checks fail before the manifests are applied, apply them as soon as the API is ready."""
    await asyncio.wait([checks])
    if not observer.has_pending_manifests or observer.status != exits.NOT_READY:
        return
    await api.wait_for_api(LATE_API_POLL_INTERVAL_S)
    try:
        result = await _apply_manifests(paths, api, observer, report)
    except NotReadyError as error:
        result = str(error)
    supervisor.log_event("manifests", result)
    report.note(result)


async def _wait_for_pools(
    up_options: UpOptions, readiness: ReadinessWaiter, nodes: LocalNodeManager, report: ProgressReport
) -> int:
    """On a control-plane machine, wait until each node pool has its minimum size. Return the number of pool nodes."""
    config = up_options.config
    if not config.pools or not any("apiserver" in node.roles for node in local_nodes(config, up_options.here).values()):
        return 0
    from kubus.api.client import ApiClient
    from kubus.cluster.up.pool_readiness import wait_for_minimum_pool_sizes

    report.phase(f"Waiting for the nodes of the pools: {', '.join(config.pools)}")
    api, since_s = ApiClient(readiness.client, readiness.endpoints), time.time() - (time.monotonic() - up_options.begun)
    return await wait_for_minimum_pool_sizes(api, config.pools, nodes.is_serving, readiness.deadline, since_s)


def _write_kubeconfig(data_dir: Path, nodes: LocalNodeManager) -> str:
    """Write the administrator's kubeconfig and return its path. On a worker machine, return an empty string."""
    if not path_exists(data_dir / "pki" / "admin.crt"):
        return ""
    return str(kubeconfig.write(data_dir, nodes.config, nodes.here))


async def _wait_until_serving(
    observer: _StartupObserver, deadline: float, names: Collection[str] | None = None
) -> None:
    """Wait until the named children, or all children, have started serving. Raises NotReadyError at the deadline."""
    try:
        async with asyncio.timeout(deadline - time.monotonic()):
            while left := observer.waiting if names is None else observer.waiting & set(names):
                observer.served.clear()
                await observer.served.wait()
    except TimeoutError:
        raise NotReadyError(f"{', '.join(sorted(left))} did not start") from None


def _on_readiness_done(
    task: asyncio.Task[None], supervisor: Supervisor, report: ProgressReport, observer: _StartupObserver
) -> None:
    """Report a failed readiness check, and stop the cluster unless the error is a NotReadyError."""
    if task.cancelled() or (error := task.exception()) is None or observer.status != exits.OK:
        return
    if isinstance(error, NotReadyError):
        observer.status = exits.NOT_READY
        notice = "\nThe manifests will be applied as soon as the API is ready; the supervisor logs the result."
        reason = f"{error}{notice if observer.has_pending_manifests else ''}"
        report.failed(f"not ready: {reason}", observer.status)
    else:
        observer.status = exits.FAILURE
        report.failed(repr(error), observer.status)
        supervisor.stop()


def _ready_deadline_s(config: ClusterConfig) -> float:
    return READY_DEADLINE_S + READY_DEADLINE_PER_NODE_S * len(node_names(config))
