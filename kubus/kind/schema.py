"""kind's config format, kind.x-k8s.io/v1alpha4."""

from typing import Literal

import msgspec

from kubus.runtime.config import parse_as_go


class Section(msgspec.Struct, rename="camel", frozen=True):
    """A part of the file. Its keys are in camel case."""


class JsonPatch(Section, frozen=True):
    kind: str
    patch: str
    group: str = ""
    version: str = ""


class Mount(Section, frozen=True):
    container_path: str
    host_path: str = ""
    read_only: bool = False
    selinux_relabel: bool = False
    propagation: Literal["", "None", "HostToContainer", "Bidirectional"] = ""


class PortMapping(Section, frozen=True):
    container_port: int
    host_port: int = 0
    listen_address: str = ""
    protocol: str = ""


class Node(Section, frozen=True):
    role: Literal["control-plane", "worker"] = "control-plane"
    image: str = ""
    labels: dict[str, str] = {}
    extra_mounts: list[Mount] = []
    extra_port_mappings: list[PortMapping] = []
    kubeadm_config_patches: list[str] = []
    json_patches: list[JsonPatch] = msgspec.field(default=[], name="kubeadmConfigPatchesJSON6902")


class Networking(Section, frozen=True):
    ip_family: Literal["", "ipv4", "ipv6", "dual"] = ""
    api_server_port: int = 0
    api_server_address: str = ""
    pod_subnet: str = ""
    service_subnet: str = ""
    disable_default_cni: bool = msgspec.field(default=False, name="disableDefaultCNI")
    kube_proxy_mode: Literal["", "iptables", "nftables", "ipvs", "none"] = ""
    dns_search: list[str] | None = None


class KindConfig(Section, frozen=True):
    kind: Literal["Cluster"]
    api_version: Literal["kind.x-k8s.io/v1alpha4"]
    name: str = ""
    nodes: list[Node] = []
    networking: Networking = Networking()
    feature_gates: dict[str, bool] = {}
    runtime_config: dict[str, str] = {}
    kubeadm_config_patches: list[str] = []
    json_patches: list[JsonPatch] = msgspec.field(default=[], name="kubeadmConfigPatchesJSON6902")
    containerd_config_patches: list[str] = []
    containerd_json_patches: list[str] = msgspec.field(default=[], name="containerdConfigPatchesJSON6902")


DEFAULT_CLUSTER = KindConfig("Cluster", "kind.x-k8s.io/v1alpha4")


def parse_cluster(content: bytes, source: str) -> tuple[KindConfig, list[str]]:
    """Return the valid part of a config, and the problems of the rest. Raises ConfigError if nothing is valid."""
    return parse_as_go(content, source, KindConfig)
