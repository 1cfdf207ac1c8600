"""The other machines of a cluster with addresses: those of the config, and the workers that have joined since."""

import asyncio
import contextlib
from collections.abc import Collection
from pathlib import Path
from typing import Literal

from kubus.api.addresses import Address, bus_endpoints, nodes_of_role, parse_address, roles_of, supervisor_address
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.errors import ApiError
from kubus.api.machine import joined_nodes
from kubus.api.meta import Object
from kubus.bus import BusError, Client, Directory, keys
from kubus.bus.address import node_of, role_of, with_server_name
from kubus.cluster.client.machine import ABSENT, UNREACHABLE, UNSUPPORTED, Machine, MachineStatus
from kubus.cluster.client.time_limits import step_timeout_s
from kubus.cluster.keys.bus_keys import CLI_ROLE, key_directory
from kubus.cluster.up.records import recorded_config_if_readable
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME

CONNECT_TIMEOUT_S = 2.0  # a machine that does not answer delays a command by this long
API_TIMEOUT_S = 2.0  # so does an API server that is down
FROM_CACHE = "0"  # the resource version with which a list needs no quorum


class NetworkMachines:
    """The config does not say which nodes share a supervisor, so each node is a machine here."""

    def __init__(self, data_dir: Path, run_dir: Path, client: Client, config: ClusterConfig, here: Collection[str]):
        self._client, self._here, self._keys = client, here, key_directory(data_dir)
        self._is_administrator = role_of(client.sender) == CLI_ROLE
        self.warning = "" if self._is_administrator else "only a control-plane machine can reach other machines"
        self._data_dir, self._run_dir, self._config = data_dir, run_dir, config
        self._joined: dict[str, NodeConfig | None] = {}
        self._set_nodes()

    def reload(self) -> None:
        self._config = recorded_config_if_readable(self._data_dir) or self._config
        self._set_nodes()

    def known(self) -> list[Machine]:
        return self._machines

    async def discover(self) -> None:
        if not self._is_administrator:
            return
        self.reload()
        secrets = await self._list("secrets", joined_nodes.NAMESPACE, f"type={joined_nodes.TYPE}")
        if secrets is None:
            self.warning = "no API server responds, so workers that are not in the config may be missing"
            return
        records = {each["metadata"]["name"]: joined_nodes.node_from_secret(each) for each in secrets}
        self._joined = {name.removeprefix(joined_nodes.PREFIX): each.config for name, each in records.items() if each}
        self._set_nodes()
        self.warning = ""

    async def connect(self, machine: Machine) -> MachineStatus | None:
        node = machine.nodes[0]
        if node not in self._nodes:
            return MachineStatus(machine, None, ABSENT, "its node was removed")
        if (found := supervisor_address(node, self._nodes[node])) is None:
            return MachineStatus(machine, None, UNSUPPORTED, machine.obstacle)
        if await self._client.reaches(machine.endpoint, 0):
            return None
        address, actor = found
        work = self.work_endpoints.get(actor, {}).get("work", "").removeprefix("tcp://")
        state, actor_state = await asyncio.gather(
            _probe_port(address), _probe_port(parse_address(work or str(address)))
        )
        if state == "open":
            if not (trouble := await self._client.trouble_with(machine.endpoint, step_timeout_s(CONNECT_TIMEOUT_S))):
                return None
            reason = trouble.removeprefix(f"{machine.endpoint}: ").replace("no server is listening", "no response")
            return MachineStatus(machine, None, UNREACHABLE, f"{address}: {reason}")
        if actor_state == "open":
            cause = f"a firewall blocks {address}"
            return MachineStatus(machine, None, UNSUPPORTED, f"{cause}; run the command on that machine")
        has_node = await self._list("nodes", None, f"metadata.name={node}") != []
        reason = "Kubus is not running at" if state == "closed" else "no response from"
        return MachineStatus(machine, None, UNREACHABLE if has_node else ABSENT, f"{reason} {address}")

    def _set_nodes(self) -> None:
        """A node whose keys were revoked has left the cluster, even if the config still has it."""
        trusted = set(map(node_of, keys.trusted_keys(self._keys))).difference(self._here)
        nodes = self._config.nodes if self._is_administrator else {}
        nodes = nodes | {name: node for name, node in self._joined.items() if node is not None}
        self._nodes = {name: node for name, node in nodes.items() if name in trusted}
        self._machines = [self._machine(name, node) for name, node in self._nodes.items()]
        self.work_endpoints = bus_endpoints(ClusterConfig(nodes=self._nodes))
        directory, here = Directory(self._run_dir, [], self.work_endpoints), self._here
        servers = [node for node in nodes_of_role(self._config, "apiserver") if node in here or node in self._nodes]
        servers.sort(key=lambda node: node not in here)
        self._apiservers = [directory.work(f"apiserver@{node}") for node in servers]

    def _machine(self, name: str, node: NodeConfig) -> Machine:
        found = supervisor_address(name, node)
        return Machine(
            self._client,
            f"{SUPERVISOR_NAME}@{name}",
            with_server_name(f"tcp://{found[0]}", found[1]) if found else name,
            (name,),
            tuple(f"{role}@{name}" for role in roles_of(node)),
            address=node.address,
            obstacle="" if found else "its node has no bus port for the supervisor; run the command on that machine",
        )

    async def _list(self, resource: str, namespace: str | None, selector: str) -> list[Object] | None:
        """Return the objects from the first API server that responds, or None."""
        for endpoint in self._apiservers:
            api = ApiClient(self._client, [endpoint])
            with contextlib.suppress(ApiError, BusError, TimeoutError):
                async with asyncio.timeout(step_timeout_s(API_TIMEOUT_S)):
                    found = await api.list(resource, namespace, field_selector=selector, resource_version=FROM_CACHE)
                return list(found["items"])
        return None


async def _probe_port(address: Address) -> Literal["open", "closed", "silent"]:
    """ZeroMQ retries without telling a closed port from a machine that is down."""
    try:
        async with asyncio.timeout(step_timeout_s(CONNECT_TIMEOUT_S)):
            transport, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, *address)
    except OSError as error:
        return "closed" if isinstance(error, ConnectionRefusedError) else "silent"
    transport.close()
    return "open"
