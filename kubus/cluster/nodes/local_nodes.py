"""Creates and removes nodes on this machine while the supervisor runs, for `kubus node` and for node pools.

A new node is recorded (`kubus.api.machine.added_nodes`) before it starts, and a removed node is stopped before its
record is deleted. If the supervisor dies in between, the next one starts the recorded nodes and the client retries.

If a machine's last node is removed, its images stay in DATA/nodes for the next node that is added.
"""

import asyncio
import contextlib
import os
import signal
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from pathlib import Path
from weakref import WeakValueDictionary

import msgspec

from kubus.api import supervisor_messages
from kubus.api.addresses import MASTER_ROLES, roles_of
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.machine import added_nodes
from kubus.api.machine.resolver import RESOLV_CONF
from kubus.api.objects.node_pools import POOL_LABEL
from kubus.bus import BadAddress, BusError, Context, Empty, RemoteError
from kubus.bus.address import ipc_endpoint
from kubus.cluster.compose import CONTAINERD, compose
from kubus.cluster.keys import bus_keys
from kubus.cluster.machine.simulate import runs_containers
from kubus.cluster.node_network import address_assignment
from kubus.cluster.node_network.addressing import AddressesExhaustedError
from kubus.cluster.node_network.desired_state import NodeNetworks, node_networks
from kubus.cluster.nodes import node_tasks
from kubus.cluster.placement import local_nodes
from kubus.cluster.up import control_plane_user
from kubus.cluster.up.changes import store_bridge_numbers
from kubus.cluster.up.checks import check
from kubus.cluster.up.pool_nodes import without_pool_nodes
from kubus.cluster.up.records import write_config_records
from kubus.path_checks import find_paths, path_exists
from kubus.runtime.config import ConfigError, LoadedConfig
from kubus.runtime.forkserver.messages import PrivilegeDropSpec
from kubus.runtime.names import InvalidNameError, parse_node_name
from kubus.runtime.offload import result_of
from kubus.runtime.problems import set_problem
from kubus.runtime.supervisor.shell import Supervisor
from kubus.runtime.system import deletion
from kubus.runtime.system.files import Fingerprint, file_fingerprint
from kubus.runtime.system.node_init import find_running, read_record


def is_node_config_allowed(config: ClusterConfig, node: NodeConfig) -> bool:
    """Return whether a node that is requested at run time is a copy of a node or pool in the config.

    The supervisor runs as root, but the requester may not. Actors, images and sockets named in a request would be used
    with root privileges. A request may therefore only select a config that the administrator wrote, and supply a name
    and labels.
    """
    models = [*config.nodes.values(), *(pool.node for pool in config.pools.values() if not pool.hook)]
    return any(_is_copy_of_node_template(node, model) for model in models)


def _is_copy_of_node_template(node: NodeConfig, model: NodeConfig) -> bool:
    """Return whether a node's config is a copy of `model`. It may have other labels, fewer roles and a count of 1."""
    if not set(node.roles) <= set(model.roles) or node.count not in (1, model.count):
        return False
    model = msgspec.structs.replace(model, port_mappings=msgspec.UNSET)  # a host port leads to one node
    return msgspec.structs.replace(node, roles=model.roles, count=model.count, labels=model.labels) == model


def _invalid_node_error(message: str) -> RemoteError:
    return RemoteError(message, kind=supervisor_messages.BAD_NODE)


NAMESPACE_CHECK_INTERVAL_S = 2.0
RESOLVER_FILES = (RESOLV_CONF, Path("/etc/hosts"))  # they change when a laptop joins another network
IMPORTED_IMAGES = "image_manager/loaded"  # the kubelet's records of imported images, relative to the node's directory


class LocalNodeManager:
    """Adds and removes the nodes of this machine. Each node has its own lock, so nodes do not block each other."""

    def __init__(
        self,
        supervisor: Supervisor,
        config: ClusterConfig,
        here: Collection[str],
        privilege_drop: PrivilegeDropSpec | None = None,
    ) -> None:
        """Serve requests to add and remove nodes. `privilege_drop` applies to components that do not need root."""
        self._supervisor = supervisor
        self._privilege_drop = privilege_drop
        self._config = config
        self._here = tuple(here)
        # Running actors look for these nodes at their present addresses, even after they are removed and added again.
        self._initial = {name: node for name, node in without_pool_nodes(config).nodes.items() if node.own_network}
        self._changing: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by node, while it changes
        # serializes additions, because each one rewrites files that all local nodes share
        self._adding = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()
        supervisor.register(supervisor_messages.AddNodeRequest, self._handle_add_request)
        supervisor.register(supervisor_messages.RemoveNodeRequest, self._handle_remove_request)

    @property
    def config(self) -> ClusterConfig:
        return self._config

    @property
    def here(self) -> tuple[str, ...]:
        return self._here

    async def _handle_add_request(self, request: supervisor_messages.AddNodeRequest, context: Context) -> Empty:
        try:
            node = msgspec.convert(request.config, NodeConfig)
        except msgspec.ValidationError as error:
            raise _invalid_node_error(str(error)) from error
        return await self._run_shielded_node_change(request.name, partial(self.add, request.name, node))

    async def _handle_remove_request(self, request: supervisor_messages.RemoveNodeRequest, context: Context) -> Empty:
        return await self._run_shielded_node_change(request.name, partial(self.remove, request.name))

    async def _run_shielded_node_change(self, name: str, work: Callable[[], Awaitable[None]]) -> Empty:
        """Add or remove a node in a task that continues if the client disconnects. A retry waits for that task."""
        try:
            parse_node_name(name)
        except InvalidNameError as error:
            raise _invalid_node_error(str(error)) from error

        async def run_with_node_lock() -> None:
            async with self._changing.setdefault(name, asyncio.Lock()):
                await work()

        task = asyncio.create_task(run_with_node_lock(), name=f"change of node {name}")
        self._tasks.add(task)
        task.add_done_callback(partial(self._on_change_done, name))
        await result_of(task)
        return Empty()

    def _on_change_done(self, name: str, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            self._supervisor.log_event("nodes", f"could not add or remove {name}: {error}")

    async def add(self, name: str, node: NodeConfig) -> None:
        """Create a node and start its actors, or complete an earlier attempt. Raises RemoteError."""
        async with self._adding:
            node = self._persist_new_node(name, node)
            if not self._actors_of(name):
                await self._start_node(name, prepare=runs_containers(node))

    def _persist_new_node(self, name: str, node: NodeConfig) -> NodeConfig:
        """Save a new node's config so that it survives a restart, and return the config with its assigned address."""
        known, pool = self._config.nodes.get(name), node.labels.get(POOL_LABEL)
        if known is not None and pool is not None and known.labels.get(POOL_LABEL) == pool:
            wanted = self._config
        elif is_node_config_allowed(self._config, node):
            worker = address_assignment.with_own_network_if_supported(self._config, name, node)
            nodes = {**self._config.nodes, name: worker}
            wanted = self._with_node_addresses(msgspec.structs.replace(self._config, nodes=nodes))
            if known == wanted.nodes[name] and self._actors_of(name):
                return known
            self._validate_new_node(wanted, name)
        else:
            raise _invalid_node_error(
                f"{name} cannot be created, because it matches no node or pool in the cluster's config"
            )
        data_dir = self._supervisor.cluster.data_dir
        store_bridge_numbers(data_dir, self._config, wanted, self._here)
        added_nodes.write(data_dir, {**added_nodes.read(data_dir), name: wanted.nodes[name]})
        self.store_config(wanted, tuple(dict.fromkeys((*self._here, name))) if self._here else ())
        return wanted.nodes[name]

    async def _start_node(self, name: str, *, prepare: bool) -> None:
        """Start a node's components that are not yet running, and the host's Service proxy if the node needs it."""
        cluster = self._supervisor.cluster
        if prepare:
            await self._run_node_task(node_tasks.PREPARE, name, supervisor_messages.ADD_TIMEOUT_S)
        composition = compose(self._config, cluster.data_dir, cluster.run_dir, self._here, self._privilege_drop)
        if self._privilege_drop is not None:
            control_plane_user.chown_keys(cluster.data_dir, self._privilege_drop.user)
        proxies = address_assignment.host_network_proxies(self._config)
        if composition.keys_dir is not None and cluster.keys_dir is None:
            await self._supervisor.remove(proxies)  # they were started without routes to other nodes
            await self._enable_tcp_listeners(composition.listen, composition.keys_dir)
        specs = [
            spec
            for spec in composition.specs
            if (spec.node == name or (spec.name in proxies and spec.node not in self._changing))
            and spec.name not in self._supervisor.core.children
        ]
        if self._privilege_drop is not None:
            control_plane_user.chown_actor_directories(
                cluster.data_dir, [spec.name for spec in specs], self._privilege_drop.user
            )
        self._supervisor.add(specs, composition.listen)

    async def _enable_tcp_listeners(self, listen: dict[str, dict[str, str]], keys_dir: Path) -> None:
        """Make the running actors, which so far use only Unix sockets, also listen on TCP for the new node."""
        try:
            await self._supervisor.enable_network_listeners(listen, keys_dir)
        except BusError as error:
            fault = f"the new node could not reach the cluster: {error}"
            raise RemoteError(fault, kind=supervisor_messages.FAILED) from error

    async def remove(self, name: str) -> None:
        """Stop a node and delete its resources on this machine, except the user's files. Raises RemoteError."""
        node = self._config.nodes.get(name)
        if node is None:
            return
        if not MASTER_ROLES.isdisjoint(node.roles):
            raise _invalid_node_error(
                f"{name} is a control-plane node; run `kubus node remove {name}` on another control-plane machine"
            )
        if name not in (here := local_nodes(self._config, self._here)):
            raise _invalid_node_error(f"{name} is on another machine, so this machine cannot remove it")
        if len(here) == 1:
            raise _invalid_node_error(f"{name} is the only node on this machine; remove it with `kubus down --purge`")
        await self._stop_node(name)
        if runs_containers(node):
            await self._run_node_task(node_tasks.CLEAN, name, supervisor_messages.REMOVE_TIMEOUT_S)
        self._remove_node_record(name)
        if runs_containers(node) and path_exists(kept := self._supervisor.cluster.data_dir / "nodes" / name):
            self._supervisor.log_event("nodes", f"kept the files of {name} in {kept} for a new node with that name")
        if "proxy" in node.roles and not node.own_network:
            await self._replace_host_network_proxy()

    async def leave_out(self, name: str, config: ClusterConfig) -> None:
        """Stop a control-plane node that the cluster has removed, and continue with `config`. Its files stay."""
        node, here = self._config.nodes[name], local_nodes(self._config, self._here)
        await self._supervisor.remove(self._actors_of(name))
        self.store_config(config, [other for other in here if other != name])
        if "proxy" in node.roles and not node.own_network:
            await self._replace_host_network_proxy()

    async def _stop_node(self, name: str) -> None:
        """Stop a node's actors, export the images that no other node has, and stop its containerd."""
        actors = self._actors_of(name)
        for pid in filter(None, (self._supervisor.core.children[actor].pid for actor in actors)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)  # a paused process would use up its whole stop deadline
        containerd = f"{CONTAINERD}@{name}"
        imported = self._supervisor.cluster.data_dir / "nodes" / name / IMPORTED_IMAGES
        await self._supervisor.remove([actor for actor in actors if actor != containerd])
        if containerd in actors and any(imported.glob("*")):
            try:
                await self._run_node_task(node_tasks.SAVE_IMAGES, name, supervisor_messages.REMOVE_TIMEOUT_S)
            except RemoteError as error:  # the node must go all the same, because its containers still run
                self._supervisor.log_event(
                    "nodes", f"images that only {name} had must be imported again: {error.message}"
                )
        await self._supervisor.remove([containerd])

    async def _replace_host_network_proxy(self) -> None:
        """Start a Service proxy for the host's network namespace if the removed node was running that proxy."""
        async with self._adding:
            before = self._config
            self.store_config(self._with_node_addresses(before), self._here)
            for name, node in self._config.nodes.items():
                if node.roles != before.nodes[name].roles:
                    await self._start_node(name, prepare=True)

    def with_containers(self) -> list[str]:
        """Return the nodes of this machine that run containers, except those that are being added or removed."""
        children = self._supervisor.core.children
        return [
            name for name, node in self._config.nodes.items() if f"kubelet@{name}" in children and runs_containers(node)
        ]

    async def reboot(self, name: str) -> None:
        """Kill a node's containers, and start its kubelet and containerd as after a power loss. Raises RemoteError."""
        async with self._changing.setdefault(name, asyncio.Lock()), self._adding:
            if name in self._config.nodes:
                self._supervisor.log_event("nodes", f"restarting {name} with all its containers")
                await self._supervisor.remove([f"kubelet@{name}", f"{CONTAINERD}@{name}"])
                await self._run_node_task(node_tasks.KILL, name, supervisor_messages.REMOVE_TIMEOUT_S)
                await self._start_node(name, prepare=True)

    async def remount(self, name: str) -> None:
        """Update the mounts of a node that has namespaces. Raises RemoteError."""
        kubelet = self._supervisor.core.children.get(f"kubelet@{name}")
        if kubelet is not None and kubelet.spec.init_record and (error := await self._update_namespaces(name)):
            raise RemoteError(error, kind=supervisor_messages.FAILED)

    async def maintain_namespaces(self, recreate_records: Callable[[], None]) -> None:
        """Restart the nodes' init processes, and update their copies of the resolver files, until canceled."""
        applied: dict[str, list[Fingerprint]] = {}
        errors: dict[str, str] = {}
        initial = [*map(file_fingerprint, RESOLVER_FILES)]
        while True:
            await asyncio.sleep(NAMESPACE_CHECK_INTERVAL_S)
            specs = [child.spec for child in self._supervisor.core.children.values()]
            records = {spec.node: Path(spec.init_record) for spec in specs if spec.init_record}
            earlier, errors = errors, {}
            for name, record in records.items():
                files, init = [*map(file_fingerprint, RESOLVER_FILES)], find_running(record)
                if init is None and read_record(record) is None:  # the process may still run
                    recreate_records()
                    init = find_running(record)
                if init is not None and (not init.is_private or applied.get(name, initial) == files):
                    continue
                error = await self._update_namespaces(name)
                if not error:
                    applied[name] = files
                if error != earlier.get(name, "") or (init is None and not error):
                    self._supervisor.log_event("nodes", error or f"restored the namespaces of {name}")
                errors[name] = error
            set_problem("cannot repair a node", *errors.values())

    async def _update_namespaces(self, name: str) -> str:
        """Return the error, or an empty string."""
        async with self._changing.setdefault(name, asyncio.Lock()):
            try:
                if self._actors_of(name) and not self._supervisor.core.stopping:
                    await self._run_node_task(node_tasks.UPDATE_NAMESPACES, name, supervisor_messages.ADD_TIMEOUT_S)
            except RemoteError as error:
                return error.message
        return ""

    def is_serving(self, name: str) -> bool:
        """Return whether a node runs on this machine and all its actors have started to serve."""
        children = [self._supervisor.core.children[actor] for actor in self._actors_of(name)]
        return bool(children) and all(child.has_served for child in children)

    def _with_node_addresses(self, wanted: ClusterConfig) -> ClusterConfig:
        """Return the config with an IP address for each node. Addresses that were assigned at startup stay reserved."""
        data_dir, note = self._supervisor.cluster.data_dir, self._supervisor.log_event
        before, reserving = (
            msgspec.structs.replace(config, nodes=self._initial | config.nodes) for config in (self._config, wanted)
        )
        try:
            placed = address_assignment.with_node_addresses(
                data_dir, before, reserving, lambda message: note("nodes", message)
            )
        except AddressesExhaustedError as error:
            raise _invalid_node_error(str(error)) from error
        return msgspec.structs.replace(placed, nodes={name: placed.nodes[name] for name in wanted.nodes})

    def networks(self) -> NodeNetworks | None:
        """Return the bridge and network namespaces that the running nodes need."""
        running = {child.spec.node for child in self._supervisor.core.children.values()}
        return node_networks(
            address_assignment.without_stopped_own_network_nodes(self._config, running),
            self._supervisor.cluster.data_dir,
        )

    def _actors_of(self, name: str) -> list[str]:
        return [child.name for child in self._supervisor.core.children.values() if child.spec.node == name]

    def _remove_node_record(self, name: str) -> None:
        data_dir = self._supervisor.cluster.data_dir
        kept, added = dict(self._config.nodes), dict(added_nodes.read(data_dir))
        node = kept.pop(name)
        added.pop(name, None)
        self.store_config(
            msgspec.structs.replace(self._config, nodes=kept), [node for node in self._here if node != name]
        )
        added_nodes.write(data_dir, added)
        bus_keys.revoke_node_keys(bus_keys.key_directory(data_dir), name)
        for actor in (f"{role}@{name}" for role in (*roles_of(node), CONTAINERD)):
            try:
                if actor.partition("@")[0] not in node.actors or not find_paths(data_dir / "actors" / actor, "*"):
                    deletion.remove_tree(data_dir / "actors" / actor, inside=data_dir / "actors")
            except OSError as error:
                self._supervisor.log_event("nodes", f"the files of {actor} remain: {error}")
            for log in (data_dir / "logs").glob(f"{actor}.log*"):
                log.unlink(missing_ok=True)

    def store_config(self, config: ClusterConfig, here: Collection[str]) -> None:
        write_config_records(self._supervisor.cluster.data_dir, config, here)
        self._config, self._here = config, tuple(here)

    def _validate_new_node(self, wanted: ClusterConfig, name: str) -> None:
        """Raise an error if a new node's config is invalid, or if it has control-plane roles."""
        if self._config.nodes.get(name, wanted.nodes[name]) != wanted.nodes[name]:
            raise _invalid_node_error(f"node {name} already exists with a different config")
        node = wanted.nodes[name]
        if not MASTER_ROLES.isdisjoint(node.roles):
            raise _invalid_node_error(
                "control-plane nodes cannot be added this way; use `kubus node add --control-plane`"
            )
        try:
            check(LoadedConfig(wanted, "the new node"))
            for role in roles_of(node):
                ipc_endpoint(self._supervisor.cluster.run_dir, f"{role}@{name}", "control")
        except (ConfigError, BadAddress) as error:
            raise _invalid_node_error(str(error)) from error

    async def _run_node_task(self, task: str, name: str, within_s: float) -> None:
        try:
            await node_tasks.run(task, self._supervisor.cluster.data_dir, name, within_s)
        except node_tasks.NodeTaskError as error:
            raise RemoteError(str(error), kind=supervisor_messages.FAILED) from error
