"""Chooses free ports and CIDRs for the keys that a config does not set, so that several clusters can share a machine.

A new cluster gets the default value if it is free, and otherwise the first free alternative. An existing cluster keeps
its recorded value. A value is taken if the machine uses it, if a stopped cluster of `kubus list` has recorded it, or if
another `kubus up` has reserved it. Reservations cover the time before a cluster binds its ports and creates its routes.
"""

import contextlib
import errno
import socket
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

import msgspec

from kubus.api.addresses import nodes_of_role, parse_address
from kubus.api.config import ClusterConfig
from kubus.api.machine.network import instance_id
from kubus.cluster.machine.collisions import networks_in_use
from kubus.cluster.machine.simulate import has_real_nodes
from kubus.cluster.named_clusters import cluster_name, find_clusters
from kubus.cluster.placement import is_multi_machine
from kubus.cluster.up.records import recorded_config_if_readable
from kubus.runtime.config import KeyPath
from kubus.runtime.supervisor.datadir import default_data_dir

PORT_STEP = 100  # between alternatives; it leaves room for the consecutive ports of several API servers
PORT_CANDIDATES = 40
# 10.212.0.0/14 is left out, because node networks use it.
POD_CIDRS = tuple(f"10.{number}.0.0/16" for number in (*range(245, 255), *range(216, 244)))
SERVICE_CIDRS = tuple(f"10.{number}.0.0/16" for number in range(97, 128))

Resource = int | IPv4Network  # a TCP port or a CIDR


@dataclass(frozen=True)
class PortOrCidrSetting:
    """A port or CIDR setting of the cluster config whose value must be unique among the clusters on a machine."""

    key: tuple[str, ...]
    value: Any
    alternatives: Sequence[Any]
    host: str = ""  # the address on which a port is bound; empty for a CIDR
    port_count: int = 1

    def resources(self, value: Any) -> list[Resource]:
        """Return the ports or the CIDR that the cluster occupies if this setting has the given value."""
        if not self.host:
            return [IPv4Network(value.partition(",")[0].strip())]
        first = value if isinstance(value, int) else parse_address(value).port
        return list(range(first, first + self.port_count))


class PortAndCidrReservations(contextlib.ExitStack):
    """Ports and CIDRs that this process has reserved.

    A reservation is an abstract Unix socket. It is visible to all users in the network namespace, passes to the
    detached supervisor, and disappears when that process exits.
    """

    def reserve(self, resources: Collection[Resource]) -> bool:
        """Reserve ports or CIDRs for this cluster. Return False if another process has reserved one of them."""
        if sys.platform != "linux":
            return True
        with contextlib.ExitStack() as sockets:
            for resource in resources:
                try:
                    sockets.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0kubus-reserved-{resource}")
                except OSError as error:
                    return error.errno != errno.EADDRINUSE  # a sandbox may forbid abstract sockets
            self.push(sockets.pop_all())
        return True


def with_free_ports_and_cidrs(
    config: ClusterConfig,
    set_keys: Collection[KeyPath],
    data_dir: Path,
    reservations: PortAndCidrReservations,
    report: Callable[[str], None],
    *,
    beside: ClusterConfig | None = None,
) -> ClusterConfig:
    """Return the config with free values for the keys that are not in `set_keys`, and reserve all its values.

    If no alternative is free, the default stays, and the startup checks report the conflict. A cluster on several
    machines is returned unchanged, because all its machines must agree on the values. The values of the config
    `beside` count as taken, even if its cluster is stopped and has no name.
    """
    if is_multi_machine(config):
        return config
    settings = list(_ports_and_cidrs(config))
    fixed = [each for each in settings if each.key in set_keys or not each.alternatives]
    taken = [resource for each in fixed for resource in each.resources(each.value)]
    for setting in fixed:
        reservations.reserve(setting.resources(setting.value))
    if fixed == settings:
        return config
    others = [*configs_of_other_clusters(data_dir), *([beside] if beside else [])]
    taken += [item for other in others for each in _ports_and_cidrs(other) for item in each.resources(each.value)]
    taken += networks_in_use(instance_id(data_dir))
    taken += [IPv4Network(config.network.node_cidr)] if config.network.node_cidr else []
    before = _config_or_none(data_dir)
    for setting in (each for each in settings if each not in fixed):
        value = _last_used_value(setting, before)
        if value is not None:
            reservations.reserve(setting.resources(value))
        elif (value := _reserve_free_value(setting, taken, reservations)) != setting.value:
            report(f"Using {value} for {'.'.join(setting.key)}, because {setting.value} is taken on this machine.")
        taken += setting.resources(value)
        config = _with_nested_field(config, setting.key, value)
    return config


def with_saved_ports_and_cidrs(
    config: ClusterConfig, set_keys: Collection[KeyPath], saved: ClusterConfig
) -> ClusterConfig:
    """Return the config with a saved cluster's values for the keys that Kubus chooses and that `set_keys` lacks."""
    for setting in list(_ports_and_cidrs(config)):
        if setting.key in set_keys or not setting.alternatives or (setting.host and is_multi_machine(config)):
            continue
        value = _last_used_value(setting, saved) if setting.host else getattr(saved.network, setting.key[-1])
        config = _with_nested_field(config, setting.key, value or setting.value)
    return config


def _ports_and_cidrs(config: ClusterConfig) -> Iterator[PortOrCidrSetting]:
    """Yield the ports and CIDRs that a cluster with this config occupies on its machine."""
    listeners = (
        (("balancer", "port"), config.balancer, min(len(nodes_of_role(config, "balancer")), 1)),
        (("apiserver", "port"), config.apiserver, len(nodes_of_role(config, "apiserver"))),
        (("state", "etcd", "port"), config.state.etcd, len(nodes_of_role(config, "state"))),
    )
    for key, section, count in listeners:
        if section is not None and section.port and count:
            yield PortOrCidrSetting(key, section.port, _alternative_ports(section.port), section.bind, count)
    if not has_real_nodes(config):
        return
    if text := config.proxy.healthz_bind_address:
        address = parse_address(text)
        others = [str(address._replace(port=port)) for port in _alternative_ports(address.port)]
        yield PortOrCidrSetting(("proxy", "healthz_bind_address"), text, others, address.host)
    nodes = [*config.nodes.values(), *(pool.node for pool in config.pools.values())]
    # The owner of an external containerd has set up the Pod network, and DNS addresses lie in the Service CIDR.
    has_external_network = any(node.containerd_socket for node in nodes)
    has_dns_address = config.dns.address or any(node.kubelet.cluster_dns for node in nodes)
    yield PortOrCidrSetting(("network", "pod_cidr"), config.network.pod_cidr, () if has_external_network else POD_CIDRS)
    yield PortOrCidrSetting(
        ("network", "service_cidr"), config.network.service_cidr, () if has_dns_address else SERVICE_CIDRS
    )


def _alternative_ports(port: int) -> range:
    return range(port + PORT_STEP, port + PORT_STEP * PORT_CANDIDATES, PORT_STEP)


def _last_used_value(setting: PortOrCidrSetting, before: ClusterConfig | None) -> Any:
    """Return the port or CIDR that an existing cluster last used, or None if a free one must be chosen."""
    if before is None:
        return None
    candidates = (setting.value, *setting.alternatives)
    if not setting.host:  # stored objects have addresses in the CIDR, so `check_networks` must see any other change
        recorded = getattr(before.network, setting.key[-1])
        return recorded if recorded in candidates else setting.value
    used = (each.value for each in _ports_and_cidrs(before) if each.key == setting.key)
    return next((value for value in used if value in candidates), None)


def _reserve_free_value(
    setting: PortOrCidrSetting, taken: Collection[Resource], reservations: PortAndCidrReservations
) -> Any:
    for value in (setting.value, *setting.alternatives):
        resources = setting.resources(value)
        if all(_is_port_or_cidr_free(each, setting.host, taken) for each in resources) and reservations.reserve(
            resources
        ):
            return value
    return setting.value


def _is_port_or_cidr_free(resource: Resource, host: str, taken: Collection[Resource]) -> bool:
    if isinstance(resource, IPv4Network):
        return not any(isinstance(other, IPv4Network) and other.overlaps(resource) for other in taken)
    if resource in taken:
        return False
    try:
        probe_port(host, resource)
    except OSError as error:
        return error.errno != errno.EADDRINUSE  # another port would not cure other errors
    return True


def probe_port(host: str, port: int) -> None:
    """Raise OSError if a server cannot listen on this TCP port."""
    family, kind, protocol, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    with socket.socket(family, kind, protocol) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe.bind(address)


def configs_of_other_clusters(data_dir: Path) -> list[ClusterConfig]:
    """Return the configs of the other clusters in `kubus list`.

    The result is empty if this cluster is not in that list, because it then often has its own network namespace.
    """
    if not cluster_name(data_dir) and data_dir != default_data_dir():
        return []
    configs = (_config_or_none(other) for other in find_clusters().values() if other.resolve() != data_dir.resolve())
    return [config for config in configs if config is not None]


def _config_or_none(data_dir: Path) -> ClusterConfig | None:
    try:
        return recorded_config_if_readable(data_dir)
    except OSError:  # locking the data directory reports the cause
        return None


def _with_nested_field(section: Any, key: Sequence[str], value: Any) -> Any:
    first, *rest = key
    return msgspec.structs.replace(
        section, **{first: _with_nested_field(getattr(section, first), rest, value) if rest else value}
    )
