"""Translates a kind config into a Kubus config. Every setting is translated, reported in a warning, or rejected."""

import contextlib
import functools
import ipaddress
import itertools
import os
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec

from kubus.api import features
from kubus.api.config import ClusterConfig
from kubus.cluster.named_clusters import name_for_kind
from kubus.cluster.up.plan import validated_cluster
from kubus.kind import KindError, clusters, gates, kubeadm, schema, settings
from kubus.kind.draft import HOSTS_DIRECTORY, Draft, Settings, assign, merged
from kubus.node.standard_paths import STATIC_POD_DIR, runtime_socket
from kubus.runtime.config import ConfigError, LoadedConfig, from_value
from kubus.runtime.user_files.documents import SETTINGS, KeyPath, parse_document, read_settings

SETTINGS_VARIABLE = "KUBUS_KIND_SETTINGS"
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
NOT_FOR_LOAD_BALANCERS = "node.kubernetes.io/exclude-from-external-load-balancers"
MAX_VALIDATION_ERRORS = 20  # each costs another validation; further ones are reported when these are fixed
NODE_API_PORT = 6443  # of the API server inside a node of kind
LOCAL_REGISTRY = "localhost:5001"  # the address in kind's guide to local registries
DUAL_STACK_CIDRS = {"pod_cidr": "10.244.0.0/16,fd00:10:244::/56", "service_cidr": "10.96.0.0/16,fd00:10:96::/112"}
NODE_IMAGE = re.compile(r"(?:.+/)?kindest/node(?:-a\w+64)?:(v[0-9][-+.\w]*)(?:@sha256:\w+)?")
VERSION_ADVICE = f", or set kubernetes_version in the file that ${SETTINGS_VARIABLE} names"
NO_DOCKER_NETWORK = "the nodes are not containers on a network; unset it, and reach containers at their published ports"
NO_DNS_SEARCH = "Pods inherit this machine's search domains; remove it, and set dnsConfig in the Pods"
UNSUPPORTED_VARIABLES = {
    "KIND_EXPERIMENTAL_DOCKER_NETWORK": NO_DOCKER_NETWORK,
    "KIND_EXPERIMENTAL_PODMAN_NETWORK": NO_DOCKER_NETWORK,
}


@dataclass(frozen=True)
class Translation:
    name: str
    settings: Settings  # the content of an equivalent file for `kubus up`
    loaded: LoadedConfig[ClusterConfig]
    warnings: list[str]


def translate(
    cluster: schema.KindConfig,
    name: str,
    image: str,
    variables: Mapping[str, str],
    problems: Sequence[str] = (),
    overrides: Sequence[str] = (),
) -> Translation:
    """Raises KindError with all rejected settings and the `problems` of parsing, or the errors of `read_settings`."""
    name = name or cluster.name or "kind"
    clusters.check_name(name)
    cluster = msgspec.structs.replace(cluster, nodes=cluster.nodes or [schema.Node()])
    draft = Draft(_base_config(name, cluster), rejections=list(problems))
    if not any(node.role == "control-plane" for node in cluster.nodes):
        draft.reject("nodes", "must have at least one control-plane node")
        cluster = msgspec.structs.replace(cluster, nodes=[*cluster.nodes, schema.Node()])
    control_planes = [node for node in cluster.nodes if node.role == "control-plane"]
    endpoint = draft.config.setdefault("balancer" if len(control_planes) > 1 else "apiserver", {})
    path = variables.get(SETTINGS_VARIABLE)
    additions = _read_additions(draft, path, overrides)
    _translate_version(draft, cluster, image, additions)
    _translate_networking(draft, cluster.networking, endpoint)
    nodes = _translate_nodes(draft, cluster, name, endpoint)
    with draft.translating("runtimeConfig"):
        draft.config["runtime_config"] = settings.switches(cluster.runtime_config)
    kubeadm.translate_patches(draft, cluster, nodes, _mounts(control_planes[:1]))
    _add_nodes(draft, len(control_planes), nodes)
    _check_sockets(draft, nodes, _translate_containerd(draft, cluster))
    _normalize_addresses(draft, endpoint)
    gates.translate_gates_and_apis(draft)
    _check_variables(draft, variables)
    config = functools.reduce(merged, additions, {key: value for key, value in draft.config.items() if value != {}})
    base = Path(path).absolute().parent if path else Path.cwd()
    loaded = _validate(draft, config, "the translated config" + (f" with {path}" if path else ""), base)
    if loaded is None or draft.rejections:
        raise KindError("\n  ".join(["Kubus cannot apply these settings:", *dict.fromkeys(draft.rejections)]))
    return Translation(name, config, loaded, list(dict.fromkeys(draft.warnings)))


def _read_additions(draft: Draft, path: str | None, overrides: Sequence[str]) -> list[Settings]:
    """Return the user's maps of Kubus' own keys, in the order in which they apply."""
    documents = [(path, read_settings(Path(path), warn=draft.warnings.append).value)] if path else []
    documents += [("--set", parse_document(text, "--set", SETTINGS).value) for text in overrides]
    for source, value in documents:
        if not isinstance(value or {}, dict) or "kind_name" in (value or {}):
            raise KindError(f"{source}: expected a map of Kubus' config keys, other than kind_name")
    return [value for _, value in documents if value]


def _validate(draft: Draft, config: Settings, source: str, base: Path) -> LoadedConfig[ClusterConfig] | None:
    """Validation stops at the first error. To find the others, it is repeated without the invalid setting."""
    for _ in range(MAX_VALIDATION_ERRORS):
        try:
            return validated_cluster(from_value(config, source, ClusterConfig), base)
        except ConfigError as error:
            draft.rejections.append(str(error))
            if not _remove_setting(config, error.place):
                break
    return None


def _remove_setting(section: Settings, place: KeyPath) -> bool:
    """Remove a key, or the whole list that the key path leads into. Return whether there was one."""
    keys = [str(key) for key in itertools.takewhile(lambda key: isinstance(key, str), place)]
    if keys[:1] == ["nodes"] and (len(keys) == 1 or keys[-1] == "roles"):  # the rest would be no cluster
        return False
    for key in keys[:-1]:
        section = section.get(key, {})
    return bool(keys) and section.pop(keys[-1], None) is not None


def _base_config(name: str, cluster: schema.KindConfig) -> Settings:
    return {
        "name": name_for_kind(name),
        "kind_name": name,
        "feature_gates": dict(cluster.feature_gates),
        "apiserver": {},
        "network": {},
        "controllers": {"use_service_account_credentials": True},
        "registries": {LOCAL_REGISTRY: {}},
        "private_host_paths": True,
        "mirror_pods": True,
        "cluster_info": True,
        "volume_binding_mode": "WaitForFirstConsumer",
        # kind has none of these, so suites install their own, with which the built-in ones would compete.
        "resource_metrics": False,
        "ingress_controller": False,
        "load_balancer": {"enabled": False},
    }


def _translate_version(draft: Draft, cluster: schema.KindConfig, override: str, additions: Sequence[Settings]) -> None:
    """A version among the additions replaces the images, which a tool may choose without asking its user."""
    images = {"--image": override} if override else {f"nodes[{i}].image": n.image for i, n in enumerate(cluster.nodes)}
    if not (version := functools.reduce(merged, additions, Settings()).get("kubernetes_version")):
        _translate_images(draft, images)
        return
    draft.config["kubernetes_version"] = features.DEFAULT_VERSION
    with contextlib.suppress(features.FeatureError):  # the validation of the whole config reports it
        draft.config["kubernetes_version"] = version = features.parse_version(str(version))
    for place, image in images.items():
        if image and f":v{version}." not in image:
            draft.warn(place, f"{image} has no effect, because kubernetes_version selects {version}")


def _translate_images(draft: Draft, images: dict[str, str]) -> None:
    versions, example = set(), f"kindest/node:v{features.DEFAULT_VERSION}.0"
    for image, place in {image: place for place, image in reversed(images.items()) if image}.items():
        with draft.translating(place):
            if not (match := NODE_IMAGE.fullmatch(image)):
                problem = f"Kubus runs no node image, and cannot infer a version from {image}"
                raise ValueError(f"{problem}; use {example}{VERSION_ADVICE}")
            try:
                versions.add(features.parse_version(match[1]))
            except features.FeatureError as error:
                raise ValueError(f"{error}, as in --image {example}{VERSION_ADVICE}") from error
    if len(versions) > 1:
        draft.reject("nodes[].image", "all nodes have the same Kubernetes version in Kubus; select one with --image")
    elif versions and not all(images.values()):
        draft.warn("nodes[].image", "the version also applies to the nodes that name no image")
    draft.config["kubernetes_version"] = min(versions, default=features.DEFAULT_VERSION)


def _translate_networking(draft: Draft, networking: schema.Networking, endpoint: Settings) -> None:
    if networking.disable_default_cni:
        draft.config["network"]["builtin_cni"] = False
    if networking.ip_family == "ipv6":
        draft.reject("networking.ipFamily", "Kubus has no IPv6-only clusters; use dual")
    if networking.kube_proxy_mode == "ipvs":
        draft.reject("networking.kubeProxyMode", "Kubus' own proxy has no IPVS mode; use nftables or none")
    elif networking.kube_proxy_mode == "none":
        assign(draft.config, "proxy.services", False)
    elif networking.kube_proxy_mode == "iptables":
        draft.warn("networking.kubeProxyMode", "Kubus implements Services with nftables")
    if networking.dns_search is not None:
        draft.reject("networking.dnsSearch", NO_DNS_SEARCH)
    for key, cidrs in (("pod_cidr", networking.pod_subnet), ("service_cidr", networking.service_subnet)):
        if cidrs or networking.ip_family == "dual":
            draft.config["network"][key] = cidrs or DUAL_STACK_CIDRS[key]
    if networking.api_server_address:
        endpoint["bind"] = networking.api_server_address
    if networking.api_server_port not in (0, -1):  # both mean any free port
        endpoint["port"] = networking.api_server_port


def _normalize_addresses(draft: Draft, endpoint: Settings) -> None:
    """Clear the host bits of the subnets, as Go does, and put the API's address into its certificate."""
    network = draft.config["network"]
    for key, place in (("pod_cidr", "networking.podSubnet"), ("service_cidr", "networking.serviceSubnet")):
        with draft.translating(place):
            if subnets := [ipaddress.ip_network(cidr, strict=False) for cidr in settings.items(network.pop(key, ""))]:
                if subnets[0].version != 4:
                    raise ValueError("IPv4 is always the primary family in Kubus; list an IPv4 subnet first")
                network[key] = ",".join(map(str, subnets))
    if "node_ports" in network:
        endpoint.setdefault("port", 0)  # the range may include Kubus' usual port, and kind promises none
    names = [*draft.config["apiserver"].pop("extra_names", ()), *([endpoint["bind"]] if "bind" in endpoint else [])]
    if names:
        assign(draft.config, "apiserver.extra_names", list(dict.fromkeys(names)))


def _translate_nodes(draft: Draft, cluster: schema.KindConfig, name: str, endpoint: Settings) -> list[Settings]:
    nodes, counts = [], Counter[str]()
    for index, node in enumerate(cluster.nodes):
        counts[node.role] += 1
        section: Settings = {
            "name": f"{name}-{node.role}{counts[node.role] if counts[node.role] > 1 else ''}",
            "roles": ["kubelet", "proxy"],
            "own_network": True,
            "labels": node.labels | ({CONTROL_PLANE: ""} if node.role == "control-plane" else {}),
            "taints": [],
            # As in kind, a nearly full disk on a CI machine neither evicts Pods nor removes loaded images.
            "kubelet": {
                "image_gc_high_threshold_percent": 100,
                "eviction_hard": {"nodefs.available": "0%", "nodefs.inodesFree": "0%", "imagefs.available": "0%"},
            },
        }
        if node.role == "control-plane" and len(cluster.nodes) > 1:
            section["labels"][NOT_FOR_LOAD_BALANCERS] = ""
            section["taints"] = [{"key": CONTROL_PLANE, "effect": "NoSchedule"}]
        for number, mount in enumerate(node.extra_mounts):
            with draft.translating(place := f"nodes[{index}].extraMounts[{number}]"):
                if mount.propagation == "None":
                    draft.warn(f"{place}.propagation", "only the mountPropagation of each Pod limits propagation")
                if mount.propagation == "Bidirectional":
                    draft.warn(f"{place}.propagation", "mounts do not propagate from the node to the machine")
                if not mount.host_path:
                    draft.warn(f"{place}.hostPath", "is empty, so the working directory is mounted, as in kind")
                if mount.selinux_relabel:
                    draft.warn(f"{place}.selinuxRelabel", "has no effect, because containers have no SELinux labels")
                section.setdefault("mounts", []).append(_translate_mount(mount))
                if Path(section["mounts"][-1]["node_path"]).is_relative_to(STATIC_POD_DIR):
                    section["kubelet"]["pod_manifests"] = str(STATIC_POD_DIR)
        for number, mapping in enumerate(node.extra_port_mappings):
            with draft.translating(f"nodes[{index}].extraPortMappings[{number}]"):
                if node.role == "control-plane" and mapping.container_port == NODE_API_PORT:
                    _translate_api_port(mapping, endpoint)
                else:
                    section.setdefault("port_mappings", []).append(_translate_port(mapping))
        nodes.append(section)
    return nodes


def _translate_mount(mount: schema.Mount) -> Settings:
    return {
        "host_path": os.path.abspath(mount.host_path),
        "node_path": os.path.normpath(mount.container_path),
        "read_only": mount.read_only,
    }


def _translate_port(mapping: schema.PortMapping) -> Settings:
    if ":" in mapping.listen_address:
        raise ValueError("Kubus maps only IPv4 ports; use the listenAddress 0.0.0.0 or 127.0.0.1")
    if mapping.protocol.upper() not in ("", "TCP", "UDP"):
        raise ValueError(f"Kubus cannot map the protocol {mapping.protocol}; use TCP or UDP")
    return {
        "node_port": mapping.container_port,
        "host_port": 0 if mapping.host_port == -1 else mapping.host_port,
        "address": mapping.listen_address or "0.0.0.0",
        "protocol": mapping.protocol.upper() or "TCP",
    }


def _translate_api_port(mapping: schema.PortMapping, endpoint: Settings) -> None:
    wanted: Settings = {"bind": mapping.listen_address or "0.0.0.0"}
    wanted |= {"port": mapping.host_port} if mapping.host_port > 0 else {}
    if any(endpoint.setdefault(key, value) != value for key, value in wanted.items()):
        raise ValueError("the API server has one address; keep only networking.apiServerAddress and apiServerPort")


def _add_nodes(draft: Draft, control_plane_count: int, sections: Sequence[Settings]) -> None:
    """The control plane runs outside the Nodes' network namespaces, where clients reach it on localhost."""
    roles = ["state", "apiserver", "scheduler", "controller-manager"]
    nodes = draft.config["nodes"] = {f"m{index + 1}": {"roles": list(roles)} for index in range(control_plane_count)}
    for section in sections:
        if (name := section.pop("name")) in nodes:
            draft.reject("nodeRegistration.name", f"the name {name} is taken; give each node a different one")
        nodes[name] = section
    if control_plane_count > 1:
        nodes["m1"]["roles"].append("balancer")
        draft.config["apiserver"]["port"] = 0  # clients use only the balancer's port


def _mounts(nodes: Sequence[schema.Node]) -> list[tuple[str, str]]:
    """As in kind, a relative path starts at the working directory."""
    mounts = (mount for node in nodes for mount in node.extra_mounts)
    return [(os.path.abspath(mount.host_path), os.path.normpath(mount.container_path)) for mount in mounts]


def _translate_containerd(draft: Draft, cluster: schema.KindConfig) -> str:
    """Return the path of containerd's socket, or "" for the default."""
    if cluster.containerd_json_patches:
        draft.reject("containerdConfigPatchesJSON6902", "write the registry settings as containerdConfigPatches")
    mounts = _mounts(cluster.nodes)
    if not mounts and not cluster.containerd_config_patches:
        return ""
    from kubus.kind import containerd  # loads the TOML parser

    containerd.translate_hosts_files(draft, HOSTS_DIRECTORY, mounts)
    socket = containerd.translate_patches(draft, cluster.containerd_config_patches, mounts)
    containerd.reject_unread_files(draft, mounts)
    return socket


def _check_sockets(draft: Draft, nodes: Sequence[Settings], socket: str) -> None:
    """In kind, a node does not start unless its kubelet and containerd name the same socket."""
    for kubelet in (node["kubelet"] for node in nodes):
        if (wanted := runtime_socket(kubelet.pop("container_runtime_endpoint", ""))) != runtime_socket(socket):
            advice = "give criSocket and containerd's grpc.address the same value"
            draft.reject("nodeRegistration.criSocket", f"containerd does not listen on {wanted}; {advice}")
        elif wanted != runtime_socket():
            kubelet["container_runtime_endpoint"] = str(wanted)


def _check_variables(draft: Draft, variables: Mapping[str, str]) -> None:
    for name, reason in UNSUPPORTED_VARIABLES.items():
        if variables.get(name):
            draft.reject(f"${name}", reason)
    if variables.get(name := "KIND_EXPERIMENTAL_CONTAINERD_SNAPSHOTTER"):
        draft.warn(f"${name}", "has no effect, because Kubus chooses the snapshotter that suits the file system")
