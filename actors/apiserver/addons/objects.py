"""Builds the objects that scripts expect in a cluster of kubeadm or kind, and the DNS server's ConfigMap and Role.

Scripts edit the ConfigMaps with sed, so they keep kubeadm's layout. The descriptive ones state only what is true.
"""

import hashlib

import orjson

from kubus.actors.apiserver.resources.bootstrap.policy import API_VERSION, DNS_ROLE, RBAC_GROUP
from kubus.actors.apiserver.resources.bootstrap.rules import policy_rule
from kubus.api import features
from kubus.api.addons import ADDONS, CLUSTER_DNS, KUBEADM_ADDONS, SIMULATED_DNS_IMAGE, Addon
from kubus.api.addresses import DNS, Address, nodes_of_role
from kubus.api.cluster_dns import COREDNS, KUBE_DNS, OWNER, OWNER_LABEL, SYSTEM_NAMESPACE, default_dns_settings
from kubus.api.config import ClusterConfig
from kubus.api.meta import Object

DIGEST_ANNOTATION = "kubus.io/config-digest"  # of a descriptive ConfigMap's data as Kubus wrote it
CLUSTER_CONFIGURATION = """\
apiVersion: kubeadm.k8s.io/v1beta4
clusterName: {name}
controlPlaneEndpoint: {address}
kind: ClusterConfiguration
kubernetesVersion: {version}
networking:
  dnsDomain: {network.domain}
  podSubnet: {network.pod_cidr}
  serviceSubnet: {network.service_cidr}
"""
PROXY_CONFIGURATION = """\
apiVersion: kubeproxy.config.k8s.io/v1alpha1
clusterCIDR: {network.pod_cidr}
ipvs:
  strictARP: false
kind: KubeProxyConfiguration
mode: nftables
"""
PROXY_KUBECONFIG = """\
apiVersion: v1
kind: Config
clusters:
- cluster:
    server: https://{address}
  name: default
"""


def build_dns_config_map(config: ClusterConfig) -> Object:
    return _build_config_map(COREDNS, default_dns_settings(config.network.domain))


def build_dns_access() -> list[Object]:
    rbac = {"apiVersion": API_VERSION, "metadata": _metadata(DNS_ROLE)}
    return [
        {**rbac, "kind": "Role", "rules": [policy_rule("list watch", "configmaps", "", f"{COREDNS} {KUBE_DNS}")]},
        {
            **rbac,
            "kind": "RoleBinding",
            "roleRef": {"apiGroup": RBAC_GROUP, "kind": "Role", "name": DNS_ROLE},
            "subjects": [{"apiGroup": RBAC_GROUP, "kind": "User", "name": "system:kube-dns"}],
        },
    ]


def running_addons(config: ClusterConfig) -> list[Addon]:
    """Return the add-ons whose actors run in this cluster, and report their readiness through mirror Pods."""
    is_left_out = {
        "kindnet": not config.network.has_builtin_cni,
        "kube-proxy": config.proxy.services is False,
        "local-path-provisioner": "local-volume" in (config.controllers.disabled or ()),
    }
    shown = ADDONS if config.kind_name else KUBEADM_ADDONS if config.system_workloads else ()
    running = (addon for addon in shown if nodes_of_role(config, addon.role) and not is_left_out.get(addon.name))
    return list(running) if config.mirror_pods else []


def build_namespaces(config: ClusterConfig) -> list[Object]:
    names = sorted({addon.namespace for addon in running_addons(config)} - {SYSTEM_NAMESPACE})
    return [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}} for name in names]


def build_workloads(config: ClusterConfig) -> list[Object]:
    addons = running_addons(config)
    workloads = [build_workload(addon, addon.image) for addon in addons]
    runtimes = {config.nodes[name].runtime for name in nodes_of_role(config, "kubelet")}
    if config.system_workloads and runtimes == {"simulated"} and CLUSTER_DNS not in addons:
        workloads.append(build_workload(CLUSTER_DNS, SIMULATED_DNS_IMAGE))
    return workloads


def build_addon_objects(config: ClusterConfig, address: Address) -> list[Object]:
    """Return the workloads and their ConfigMaps."""
    addons = running_addons(config)
    objects = build_workloads(config)
    if config.kind_name and nodes_of_role(config, DNS):
        objects.append(build_dns_config_map(config))
    if any(addon.name == "kube-proxy" for addon in addons):
        settings = PROXY_CONFIGURATION.format(network=config.network)
        data = {"config.conf": settings, "kubeconfig.conf": PROXY_KUBECONFIG.format(address=address)}
        objects.append(_build_descriptive_config_map("kube-proxy", data))
    return objects


def build_kubeadm_config(config: ClusterConfig, address: Address) -> Object:
    name = config.kind_name or config.name
    is_plain = name[0].isalpha() and name not in ("true", "false", "null", "yes", "no", "on", "off", "y", "n")
    text = CLUSTER_CONFIGURATION.format(
        name=name if is_plain else orjson.dumps(name).decode(),
        address=orjson.dumps(str(address)).decode() if ":" in address.host else address,
        version=features.current().git_version,
        network=config.network,
    )
    return _build_descriptive_config_map("kubeadm-config", {"ClusterConfiguration": text})


def build_workload(addon: Addon, image: str) -> Object:
    template = {
        "metadata": {"labels": addon.labels},
        "spec": {"containers": [{"name": addon.container, "image": image}]},
    }
    return {
        "apiVersion": "apps/v1",
        "kind": addon.kind,
        "metadata": _metadata(addon.name, addon.namespace, addon.labels),
        "spec": {"selector": {"matchLabels": addon.labels}, "template": template},
    }


def _build_descriptive_config_map(name: str, data: dict[str, str]) -> Object:
    config_map = _build_config_map(name, data)
    config_map["metadata"]["annotations"] = {DIGEST_ANNOTATION: hashlib.sha256(orjson.dumps(data)).hexdigest()[:16]}
    return config_map


def _build_config_map(name: str, data: dict[str, str]) -> Object:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": _metadata(name), "data": data}


def _metadata(name: str, namespace: str = SYSTEM_NAMESPACE, labels: dict[str, str] | None = None) -> Object:
    return {"name": name, "namespace": namespace, "labels": {**(labels or {}), OWNER_LABEL: OWNER}}
