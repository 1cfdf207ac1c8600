"""Semantic validation of a node's config: labels, taints, quantities, thresholds and durations.

The kubelet and the API server accept any config that passes. A mistake is therefore reported with its line number
before anything starts, instead of causing a node that never becomes Ready.
"""

import ipaddress
import os
import re
from collections.abc import Mapping, Sequence
from decimal import Decimal
from pathlib import Path

from kubus.api import names
from kubus.api.addresses import DNS, MAX_OWN_ACTORS, ROLES, has_node_networks, roles_of
from kubus.api.config import EVICTION_SIGNALS, ClusterConfig, KubeletConfig, NodeConfig
from kubus.api.quantity import parse_quantity
from kubus.cluster.compose import uses_docker
from kubus.cluster.node_namespaces.selection import needs_containerd
from kubus.runtime.config import LoadedConfig, suggest_key

TAINT_EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
TAINT_KEYS = ("key", "value", "effect")
# besides hugepages-SIZE and extended resources (DOMAIN/NAME)
RESOURCES = ("cpu", "memory", "ephemeral-storage", "pods")
EXPECTED_QUANTITY_MESSAGE = "expected a quantity, such as 500m, 2 or 64Gi"
MAX_CUSTOM_ROLE_LENGTH = 18  # the length of "controller-manager", which is known to fit into a socket path
ACTOR_CLASS_PATTERN = re.compile(r"[^\W\d]\w*(\.[^\W\d]\w*)*:[^\W\d]\w*")
# Built-in roles, which custom actors may not use as names.
RESERVED_ROLES = frozenset({*ROLES, DNS, "cli", "supervisor", "chaos", "containerd", "warm-parent"})
OWN_NETWORK_REQUIREMENT = "a node with the roles kubelet and proxy, whose containerd is started by Kubus"
SOCKET_PATH_PATTERN = re.compile(r"(/\w[-.\w]*){2,}\.sock")
PERCENTAGE_PATTERN = re.compile(r"[0-9]+(\.[0-9]+)?%")


def check_node(loaded: LoadedConfig[ClusterConfig], node: NodeConfig, place: Sequence[str]) -> None:
    """Raise ConfigError for a node's first invalid setting. `place` is the node's key path in the config."""
    place = list(place)
    if node.count > 1 and node.runtime != "simulated":
        raise loaded.error([*place, "count"], "a count above 1 is allowed only for simulated nodes")
    if not roles_of(node):
        raise loaded.error([*place, "roles"], "the list is empty: a node needs at least one role, such as [kubelet]")
    for role in ("proxy", "dns"):
        if role in node.roles and node.runtime == "simulated" and "kubelet" in node.roles:
            raise loaded.error([*place, "roles"], f"a simulated node cannot have the {role} role")
    if node.containerd_socket and not Path(node.containerd_socket).is_absolute():
        raise loaded.error(
            [*place, "containerd_socket"], "expected an absolute path, such as /run/containerd/containerd.sock"
        )
    if node.runtime_handler and (node.runtime != "containerd" or node.containerd_socket):
        raise loaded.error([*place, "runtime_handler"], "allowed only if Kubus starts the node's containerd")
    _check_docker(loaded, place, node)
    _check_mounts(loaded, [*place, "mounts"], node)
    _check_port_mappings(loaded, [*place, "port_mappings"], node)
    _check_custom_actors(loaded, place, node)
    _check_labels(loaded, place, node.labels)
    for index, taint in enumerate(node.taints or ()):
        _check_taint(loaded, [*place, "taints", index], taint)
    _check_quantities(loaded, [*place, "capacity"], node.capacity)
    _check_kubelet(loaded, [*place, "kubelet"], node.kubelet)
    _check_log_size(loaded, [*place, "kubelet"], node.kubelet)
    _check_runtime_endpoint(loaded, [*place, "kubelet", "container_runtime_endpoint"], node)


def _check_docker(loaded: LoadedConfig[ClusterConfig], place: list[str], node: NodeConfig) -> None:
    if isinstance(node.docker_socket, str):
        if node.runtime != "docker":
            raise loaded.error([*place, "docker_socket"], "allowed only with `runtime: docker`")
        if not Path(node.docker_socket).is_absolute():
            raise loaded.error([*place, "docker_socket"], "expected an absolute path, such as /var/run/docker.sock")
    if node.runtime != "docker":
        return
    if node.containerd_socket:
        raise loaded.error([*place, "containerd_socket"], "not allowed with `runtime: docker`; use docker_socket")
    if node.own_network:
        raise loaded.error([*place, "own_network"], f"allowed only for {OWN_NETWORK_REQUIREMENT}")
    if not loaded.value.network.has_builtin_cni:
        raise loaded.error([*place, "runtime"], "Docker nodes need `network.builtin_cni`; use containerd")
    if place[0] == "nodes" and "kubelet" in node.roles:
        for name, other in loaded.value.nodes.items():
            if name != place[1] and uses_docker(other) and other.address == node.address:
                problem = f"a machine can have only one Docker node, and {name} is on the same machine; use containerd"
                raise loaded.error([*place, "runtime"], problem)


def _check_mounts(loaded: LoadedConfig[ClusterConfig], place: list[str], node: NodeConfig) -> None:
    if node.mounts and not (loaded.value.private_host_paths and "kubelet" in node.roles):
        raise loaded.error(place, "allowed only for a node with a kubelet, and with `private_host_paths: true`")
    taken = {"/", "/var/lib/kubelet"}
    for index, mount in enumerate(node.mounts or ()):
        for key, path in (("host_path", mount.host_path), ("node_path", mount.node_path)):
            if not path.startswith("/") or "\0" in path:
                raise loaded.error([*place, index, key], f"expected an absolute path, got {path!r}")
        if ".." in mount.node_path.split("/") or mount.node_path.startswith("//"):
            raise loaded.error([*place, index, "node_path"], "must not contain '..' or begin with '//'")
        if (point := os.path.normpath(mount.node_path)) in taken:
            raise loaded.error(
                [*place, index, "node_path"], f"the node already has a mount at {point}; choose another path"
            )
        taken.add(point)


def _check_port_mappings(loaded: LoadedConfig[ClusterConfig], place: list[str], node: NodeConfig) -> None:
    if node.port_mappings and not (place[0] == "nodes" and node.own_network and has_node_networks(loaded.value)):
        raise loaded.error(place, "allowed only for a node with `own_network` that is not in a pool")
    addresses_by_port: dict[tuple[int, str], list[str]] = {}
    for other in loaded.value.nodes.values() if node.port_mappings else ():
        for mapping in other.port_mappings or ():
            addresses_by_port.setdefault((mapping.host_port, mapping.protocol), []).append(mapping.address)
    for index, mapping in enumerate(node.port_mappings or ()):
        if ":" in mapping.address or not is_ip_address(mapping.address):
            problem = f"expected an IPv4 address, such as 127.0.0.1 or 0.0.0.0, got {mapping.address!r}"
            raise loaded.error([*place, index, "address"], problem)
        addresses = addresses_by_port.get((mapping.host_port, mapping.protocol), [])
        if mapping.host_port and sum(address in (mapping.address, "0.0.0.0") for address in addresses) > 1:
            raise loaded.error(
                [*place, index, "host_port"], f"{mapping.host_port} is mapped twice; choose another port"
            )


def _check_custom_actors(loaded: LoadedConfig[ClusterConfig], place: list[str], node: NodeConfig) -> None:
    if node.address and len(node.actors) > MAX_OWN_ACTORS:
        problem = (
            f"a node with an address can have at most {MAX_OWN_ACTORS} custom actors, because each needs its own port"
        )
        raise loaded.error([*place, "actors"], problem)
    for name, target in node.actors.items():
        if name in RESERVED_ROLES:
            raise loaded.error([*place, "actors", name], "is a reserved name; choose another role name")
        if names.dns_label(name) or len(name) > MAX_CUSTOM_ROLE_LENGTH:
            problem = f"expected a name of at most {MAX_CUSTOM_ROLE_LENGTH} lower-case letters, digits and '-'"
            raise loaded.error([*place, "actors", name], problem)
        if not ACTOR_CLASS_PATTERN.fullmatch(target):
            raise loaded.error(
                [*place, "actors", name], f"expected module:Class, such as shop.orders:Orders, got {target!r}"
            )


def _check_labels(loaded: LoadedConfig[ClusterConfig], place: list[str], labels: Mapping[str, str]) -> None:
    for key, value in labels.items():
        if names.qualified_name(key):
            raise loaded.error(
                [*place, "labels", key], "is not a valid label key; expected a name such as zone or example.com/zone"
            )
        if names.label_value(value):
            raise loaded.error(
                [*place, "labels", key], f"{value!r} is not a valid label value; use letters, digits, '-', '_', '.'"
            )


def _check_taint(loaded: LoadedConfig[ClusterConfig], place: list[str | int], taint: Mapping[str, str]) -> None:
    example = "expected a taint, such as {key: dedicated, value: gpu, effect: NoSchedule}"
    for key in taint:
        if key not in TAINT_KEYS:
            raise loaded.error([*place, key], f"unknown key; {suggest_key(key, TAINT_KEYS)}")
    if "key" not in taint or "effect" not in taint:
        raise loaded.error(place, f"{'key' if 'key' not in taint else 'effect'} is missing; {example}")
    if names.qualified_name(taint["key"]):
        raise loaded.error([*place, "key"], f"{taint['key']!r} is not a valid taint key; {example}")
    if names.label_value(taint.get("value", "")):
        raise loaded.error([*place, "value"], f"{taint['value']!r} is not a valid taint value; {example}")
    if taint["effect"] not in TAINT_EFFECTS:
        problem = f"{taint['effect']!r} is not a valid taint effect; {suggest_key(taint['effect'], TAINT_EFFECTS)}"
        raise loaded.error([*place, "effect"], problem)


def _check_quantities(loaded: LoadedConfig[ClusterConfig], place: list[str], amounts: Mapping[str, str]) -> None:
    for name, amount in amounts.items():
        if name not in RESOURCES and "/" not in name and not name.startswith("hugepages-"):
            problem = (
                f"unknown node resource; {suggest_key(name, RESOURCES)}, or an extended resource with a domain prefix"
            )
            raise loaded.error([*place, name], problem)
        if not _is_quantity(amount):
            raise loaded.error([*place, name], f"{EXPECTED_QUANTITY_MESSAGE}, got {amount!r}")


def _check_kubelet(loaded: LoadedConfig[ClusterConfig], place: list[str], kubelet: KubeletConfig) -> None:
    if kubelet.lease_renew_s >= kubelet.lease_duration_s:
        raise loaded.error([*place, "lease_renew_s"], "expected less than lease_duration_s")
    if kubelet.shutdown_grace_period_critical_pods_s > kubelet.shutdown_grace_period_s:
        problem = "must not exceed shutdown_grace_period_s, of which it is a part"
        raise loaded.error([*place, "shutdown_grace_period_critical_pods_s"], problem)
    groups = kubelet.shutdown_grace_period_by_pod_priority
    if groups and kubelet.shutdown_grace_period_s:
        problem = "cannot be combined with shutdown_grace_period_s; set only one of them"
        raise loaded.error([*place, "shutdown_grace_period_by_pod_priority"], problem)
    if len({group.priority for group in groups}) < len(groups):
        raise loaded.error(
            [*place, "shutdown_grace_period_by_pod_priority"],
            "lists the same priority twice; give each entry a different priority",
        )
    low, high = kubelet.image_gc_low_threshold_percent, kubelet.image_gc_high_threshold_percent
    if low >= high:
        problem = f"expected image_gc_low_threshold_percent < this, got {low} and {high}"
        raise loaded.error([*place, "image_gc_high_threshold_percent"], problem)
    if kubelet.pod_manifests and not Path(kubelet.pod_manifests).is_absolute():
        raise loaded.error(
            [*place, "pod_manifests"], "expected the absolute path of a directory, such as /etc/kubus/pods"
        )
    if kubelet.resolv_conf and not Path(kubelet.resolv_conf).is_absolute():
        raise loaded.error([*place, "resolvConf"], "expected the absolute path of a file, such as /etc/resolv.conf")
    if kubelet.pod_pids_limit == 0:
        raise loaded.error([*place, "podPidsLimit"], "expected 1 or more, or -1 for no limit, got 0")
    _check_dns_settings(loaded, place, kubelet)
    _check_quantities(loaded, [*place, "system_reserved"], kubelet.system_reserved)
    _check_eviction(loaded, place, kubelet)


def _check_log_size(loaded: LoadedConfig[ClusterConfig], place: list[str], kubelet: KubeletConfig) -> None:
    size = kubelet.container_log_max_size
    if isinstance(size, str) and not (_is_quantity(size) and parse_quantity(size) >= 1):
        raise loaded.error([*place, "container_log_max_size"], f"expected a size, such as 10Mi, got {size!r}")


def _check_runtime_endpoint(loaded: LoadedConfig[ClusterConfig], place: list[str], node: NodeConfig) -> None:
    if not isinstance(path := node.kubelet.container_runtime_endpoint, str):
        return
    if not (loaded.value.private_host_paths and needs_containerd(node)):
        raise loaded.error(place, "allowed only with `private_host_paths: true`, if Kubus starts the node's containerd")
    if not SOCKET_PATH_PATTERN.fullmatch(path):
        raise loaded.error(place, f"expected a path such as /run/k3s/containerd/containerd.sock, got {path!r}")


def _check_dns_settings(loaded: LoadedConfig[ClusterConfig], place: list[str], kubelet: KubeletConfig) -> None:
    """Check the DNS settings that Pods receive."""
    for index, server in enumerate(kubelet.cluster_dns):
        if not is_ip_address(server):
            raise loaded.error(
                [*place, "clusterDNS", index], f"expected an IP address, such as 10.96.0.10, got {server!r}"
            )
    if kubelet.cluster_domain and names.dns_subdomain(kubelet.cluster_domain):
        problem = f"expected a DNS domain, such as cluster.local, got {kubelet.cluster_domain!r}"
        raise loaded.error([*place, "clusterDomain"], problem)


def _check_eviction(loaded: LoadedConfig[ClusterConfig], place: list[str], kubelet: KubeletConfig) -> None:
    for field in ("eviction_hard", "eviction_soft", "eviction_minimum_reclaim", "eviction_soft_grace_period_s"):
        for signal, value in getattr(kubelet, field).items():
            if signal not in EVICTION_SIGNALS:
                problem = f"unknown eviction signal; {suggest_key(signal, EVICTION_SIGNALS)}"
                raise loaded.error([*place, field, signal], problem)
            if isinstance(value, str) and not (PERCENTAGE_PATTERN.fullmatch(value) or _is_quantity(value)):
                raise loaded.error(
                    [*place, field, signal],
                    f'expected a quantity or a percentage, such as 100Mi or "10%", got {value!r}',
                )
    for signal in kubelet.eviction_soft:
        if signal not in kubelet.eviction_soft_grace_period_s:
            problem = f"also needs a grace period: eviction_soft_grace_period_s: {{{signal}: 90}}"
            raise loaded.error([*place, "eviction_soft", signal], problem)


def may_have_own_network(node: NodeConfig) -> bool:
    """Return whether a node can have its own network namespace. It needs a kubelet, a proxy and Kubus' containerd."""
    return {"kubelet", "proxy"} <= set(node.roles) and node.runtime == "containerd" and not node.containerd_socket


def is_ip_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _is_quantity(text: str) -> bool:
    try:
        return parse_quantity(text) >= Decimal(0)
    except ValueError:
        return False
