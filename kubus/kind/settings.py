"""The Kubus key for each kubeadm setting and component flag. `unapplied` has the settings without one.

A conversion raises ValueError for a value that Kubus cannot provide. A key that begins with `node.` belongs to the
node's section of the config.
"""

import re
from collections.abc import Callable
from typing import Any

from kubus.api.durations import parse_timeout_s
from kubus.envtest import features, flags
from kubus.node.standard_paths import runtime_socket

Rule = tuple[str, Callable[[Any], Any]]

CLUSTER, KUBELET, PROXY = "ClusterConfiguration", "KubeletConfiguration", "KubeProxyConfiguration"
APISERVER_FLAG = f"{CLUSTER}.apiServer.extraArgs."
CONTROLLER_FLAG = f"{CLUSTER}.controllerManager.extraArgs."
SCHEDULER_FLAG = f"{CLUSTER}.scheduler.extraArgs."
KUBELET_FLAG = "nodeRegistration.kubeletExtraArgs."
DEBUG_VERBOSITY = 4  # the level of debug messages in Kubernetes' logging conventions
UNLIMITED_SEATS = 100_000  # kube-apiserver treats a concurrency limit of 0 as no limit
LEASE_RENEWALS = 4  # per duration of a Node's Lease, as in the kubelet
# kube-controller-manager's names, without hyphens, that Kubus spells differently or that name nothing that it runs.
_CONTROLLER_NAMES = {
    "podgc": "podgarbagecollector", "horizontalpodautoscaling": "horizontalpodautoscaler", "endpoints": "endpoint",
    "rootcacertpublisher": "rootcacertificatepublisher", "pvprotection": "persistentvolumeprotection",
    "pvcprotection": "persistentvolumeclaimprotection",
    **dict.fromkeys(("bootstrapsigner", "cloudnodelifecycle", "route", "noderoute", "service", "servicelb", "ttl"), ""),
}  # fmt: skip


def text(value: Any) -> str:
    if isinstance(value, dict | list):
        raise ValueError("expected a single value")
    return str(value).lower() if isinstance(value, bool) else str(value)


def number(value: Any) -> int:
    if not re.fullmatch(r"-?[0-9]{1,18}", text(value)):
        raise ValueError(f"expected an integer, got {value!r}")
    return int(value)


def boolean(value: Any) -> bool:
    if text(value).lower() not in ("true", "false"):
        raise ValueError(f"expected true or false, got {value!r}")
    return text(value).lower() == "true"


def seconds(value: Any) -> float:
    if (duration_s := parse_timeout_s(text(value))) is None:
        raise ValueError(f"expected a duration such as 1m30s, got {value!r}")
    return duration_s


def items(value: Any) -> list[str]:
    """Convert a list, or a flag with commas."""
    parts = map(text, value) if isinstance(value, list) else text(value).split(",")
    return [part.strip() for part in parts if part.strip()]


def pairs(value: Any) -> dict[str, str]:
    """Convert a map, or a flag such as a=b,c=d or memory.available<1Gi."""
    if isinstance(value, dict):
        return {key: text(item) for key, item in value.items()}
    parts = (item.partition("=" if "=" in item else "<") for item in items(value))
    return {key.strip(): item.strip() for key, _, item in parts}


def switches(value: Any) -> dict[str, bool]:
    return {key: boolean(item or True) for key, item in pairs(value).items()}


def _taints(value: Any) -> list[dict[str, str]]:
    if isinstance(value, list):
        return [pairs(taint) for taint in value]
    parts = (item.rpartition(":") for item in items(value))
    return [
        {"key": key, "effect": effect} | ({"value": content} if content else {})
        for pair, _, effect in parts
        for key, _, content in [pair.partition("=")]
    ]


def _optional_plugins(value: Any) -> list[str]:
    try:
        return features.select_admission_plugins(flags.Values({"enable-admission-plugins": [text(value)]}))[0]
    except flags.StartError as error:
        raise ValueError(f"{str(error).partition(': ')[2]}; remove it from the list") from error


def _disabled_controllers(value: Any) -> list[str]:
    names = items(value)
    if "*" not in names:
        raise ValueError("Kubus can only disable controllers; write *,-NAME")
    if not (disabled := [name[1:] for name in names if name.startswith("-")]):
        return []
    from kubus.actors.controller_manager.controllers import CONTROLLERS  # slow to import

    def normalize(name: str) -> str:
        name = name.replace("-", "").removesuffix("controller").removesuffix("controller")
        return _CONTROLLER_NAMES.get(name, name)

    known = {normalize(controller.name): controller.name for controller in CONTROLLERS}
    if unknown := [name for name in disabled if normalize(name) not in ("", *known)]:
        raise ValueError(f"Kubus cannot disable {', '.join(unknown)}; remove it from the list")
    return [known[normalize(name)] for name in disabled if normalize(name)]


def _no_default_plugins(value: Any) -> dict[str, Any]:
    if fixed := sorted({*items(value)} - features.INACTIVE_PLUGINS):
        raise ValueError(f"Kubus cannot disable {', '.join(fixed)}; remove it from the list")
    return {}


def socket_path(value: Any) -> str:
    return str(runtime_socket(text(value).removeprefix("unix://")))


def _log_level(value: Any) -> dict[str, str]:
    return {"level": "debug"} if number(value) >= DEBUG_VERBOSITY else {}


def _node_lease(value: Any) -> dict[str, float]:
    return {"lease_duration_s": number(value), "lease_renew_s": number(value) / LEASE_RENEWALS}


def _shutdown_groups(value: Any) -> list[dict[str, int]]:
    if not isinstance(value, list):
        raise ValueError("expected a list")
    return [
        {
            "priority": number(group.get("priority", 0)),
            "shutdown_grace_period_s": number(group.get("shutdownGracePeriodSeconds", 0)),
        }
        for group in map(pairs, value)
    ]


_APISERVER_FLAGS: dict[str, Rule] = {
    "runtime-config": ("runtime_config", switches),
    "service-node-port-range": ("network.node_ports", text),
    "enable-admission-plugins": ("apiserver.enable_admission_plugins", _optional_plugins),
    "service-account-issuer": ("apiserver.service_account_issuer", text),
    "api-audiences": ("apiserver.api_audiences", items),
    "service-account-extend-token-expiration": ("apiserver.service_account_extend_token_expiration", boolean),
    "oidc-issuer-url": ("apiserver.oidc.issuer_url", text),
    "oidc-client-id": ("apiserver.oidc.client_id", text),
    "oidc-username-claim": ("apiserver.oidc.username_claim", text),
    "oidc-username-prefix": ("apiserver.oidc.username_prefix", text),
    "oidc-groups-claim": ("apiserver.oidc.groups_claim", text),
    "oidc-groups-prefix": ("apiserver.oidc.groups_prefix", text),
    "oidc-required-claim": ("apiserver.oidc.required_claims", pairs),
    "oidc-signing-algs": ("apiserver.oidc.signing_algs", items),
    "audit-log-maxage": ("apiserver.audit.max_age_days", number),
    "audit-log-maxbackup": ("apiserver.audit.max_backups", number),
    "audit-log-maxsize": ("apiserver.audit.max_size_mb", number),
    "event-ttl": ("apiserver.event_ttl_s", lambda value: round(seconds(value))),
    "max-requests-inflight": ("apiserver.max_requests_inflight", lambda value: number(value) or UNLIMITED_SEATS),
    "disable-admission-plugins": ("apiserver", _no_default_plugins),
    "service-cluster-ip-range": ("network.service_cidr", text),
    "etcd-compaction-interval": ("state.compact_every_s", lambda value: round(seconds(value))),
    "shutdown-delay-duration": ("apiserver.shutdown_delay_s", seconds),
}
_CONTROLLER_FLAGS: dict[str, Rule] = {
    "controllers": ("controllers.disabled", _disabled_controllers),
    "use-service-account-credentials": ("controllers.use_service_account_credentials", boolean),
    "node-monitor-period": ("controllers.node_monitor_period_s", seconds),
    "node-monitor-grace-period": ("controllers.node_monitor_grace_period_s", seconds),
    "horizontal-pod-autoscaler-sync-period": ("controllers.horizontal_pod_autoscaler_sync_period_s", seconds),
    "cluster-cidr": ("network.pod_cidr", text),
    "service-cluster-ip-range": ("network.service_cidr", text),
    "node-cidr-mask-size": ("network.node_cidr_mask", number),
    "node-cidr-mask-size-ipv4": ("network.node_cidr_mask", number),
    "node-cidr-mask-size-ipv6": ("network.node_cidr_mask_ipv6", number),
}
_LEADER_FLAGS: dict[str, Rule] = {
    "leader-elect-lease-duration": ("controllers.lease_duration_s", seconds),
    "leader-elect-renew-deadline": ("controllers.renew_deadline_s", seconds),
    "leader-elect-retry-period": ("controllers.retry_period_s", seconds),
}
_COMMON_FLAGS: dict[str, Rule] = {
    "feature-gates": ("feature_gates", switches),
    "v": ("log", _log_level),
}
# The field of KubeletConfiguration, the equivalent flag if there is one, the key under `kubelet`, and the conversion.
_KUBELET_SETTINGS: list[tuple[str, str, str, Callable[[Any], Any]]] = [
    ("maxPods", "max-pods", "max_pods", number),
    ("podPidsLimit", "pod-max-pids", "podPidsLimit", number),
    ("systemReserved", "system-reserved", "system_reserved", pairs),
    ("kubeReserved", "kube-reserved", "kube_reserved", pairs),  # `kubeadm` adds it to system_reserved
    ("evictionHard", "eviction-hard", "eviction_hard", pairs),
    ("evictionSoft", "eviction-soft", "eviction_soft", pairs),
    ("evictionSoftGracePeriod", "eviction-soft-grace-period", "eviction_soft_grace_period_s",
     lambda value: {signal: seconds(period) for signal, period in pairs(value).items()}),
    ("evictionMinimumReclaim", "eviction-minimum-reclaim", "eviction_minimum_reclaim", pairs),
    ("evictionPressureTransitionPeriod", "eviction-pressure-transition-period",
     "eviction_pressure_transition_period_s", seconds),
    ("evictionMaxPodGracePeriod", "eviction-max-pod-grace-period", "eviction_max_pod_grace_period_s", number),
    ("imagePullCredentialsVerificationPolicy", "", "image_pull_credentials_verification_policy", text),
    ("preloadedImagesVerificationAllowlist", "", "preloaded_images_verification_allowlist", items),
    ("port", "port", "port", number),
    ("nodeStatusMaxImages", "node-status-max-images", "node_status_max_images", number),
    ("containerLogMaxSize", "container-log-max-size", "container_log_max_size", text),
    ("containerLogMaxFiles", "container-log-max-files", "container_log_max_files", number),
    ("containerRuntimeEndpoint", "container-runtime-endpoint", "container_runtime_endpoint", socket_path),
    ("imageGCHighThresholdPercent", "image-gc-high-threshold", "image_gc_high_threshold_percent", number),
    ("imageGCLowThresholdPercent", "image-gc-low-threshold", "image_gc_low_threshold_percent", number),
    ("allowedUnsafeSysctls", "allowed-unsafe-sysctls", "allowed_unsafe_sysctls", items),
    ("seccompDefault", "seccomp-default", "seccompDefault", boolean),
    ("enableSystemLogQuery", "", "enableSystemLogQuery", boolean),
    ("clusterDNS", "cluster-dns", "clusterDNS", items),
    ("clusterDomain", "cluster-domain", "clusterDomain", text),
    ("nodeStatusUpdateFrequency", "node-status-update-frequency", "status_period_s", seconds),
    ("shutdownGracePeriod", "", "shutdown_grace_period_s", seconds),
    ("shutdownGracePeriodCriticalPods", "", "shutdown_grace_period_critical_pods_s", seconds),
    ("shutdownGracePeriodByPodPriority", "", "shutdown_grace_period_by_pod_priority", _shutdown_groups),
    ("crashLoopBackOff.maxContainerRestartPeriod", "", "max_container_restart_period_s", seconds),
]  # fmt: skip
_FLAGS = {
    APISERVER_FLAG: _APISERVER_FLAGS,
    CONTROLLER_FLAG: _CONTROLLER_FLAGS | _LEADER_FLAGS,
    SCHEDULER_FLAG: _LEADER_FLAGS,
    KUBELET_FLAG: {flag: (f"node.kubelet.{key}", convert) for _, flag, key, convert in _KUBELET_SETTINGS if flag},
}

RULES: dict[str, Rule] = {
    **{prefix + flag: rule for prefix, rules in _FLAGS.items() for flag, rule in (rules | _COMMON_FLAGS).items()},
    **{f"{KUBELET}.{name}": (f"node.kubelet.{key}", convert) for name, _, key, convert in _KUBELET_SETTINGS},
    f"{KUBELET_FLAG}node-labels": ("node.labels", pairs),
    f"{KUBELET_FLAG}register-with-taints": ("node.registered_taints", _taints),  # `kubeadm` adds them to `taints`
    f"{KUBELET}.registerWithTaints": ("node.registered_taints", _taints),
    f"{KUBELET_FLAG}hostname-override": ("node.name", text),
    f"{KUBELET}.nodeLeaseDurationSeconds": ("node.kubelet", _node_lease),
    f"{KUBELET}.logging.verbosity": ("log", _log_level),
    f"{KUBELET}.featureGates": ("feature_gates", switches),
    f"{PROXY}.featureGates": ("feature_gates", switches),
    f"{PROXY}.nodePortAddresses": (
        "network.node_port_addresses",
        lambda value: [cidr for cidr in items(value) if cidr != "primary"],
    ),
    f"{PROXY}.healthzBindAddress": (
        "proxy.healthz_bind_address",
        lambda value: text(value) if ":" in text(value) else f"{text(value)}:10256",
    ),
    f"{CLUSTER}.apiServer.certSANs": ("apiserver.extra_names", items),
    f"{CLUSTER}.networking.dnsDomain": ("network.domain", text),
    f"{CLUSTER}.networking.podSubnet": ("network.pod_cidr", text),
    f"{CLUSTER}.networking.serviceSubnet": ("network.service_cidr", text),
    f"{CLUSTER}.proxy.disabled": ("proxy", lambda value: {"services": False} if boolean(value) else {}),
    "nodeRegistration.criSocket": ("node.kubelet.container_runtime_endpoint", socket_path),
    "nodeRegistration.name": ("node.name", text),
    "nodeRegistration.taints": ("node.taints", _taints),
}

# Flags that name a file on the node.
FILES = {
    f"{APISERVER_FLAG}audit-policy-file": "apiserver.audit.policy_file",
    f"{APISERVER_FLAG}oidc-ca-file": "apiserver.oidc.ca_file",
    f"{APISERVER_FLAG}authentication-config": "apiserver.authentication.config_file",
    f"{APISERVER_FLAG}authorization-config": "apiserver.authorization.config_file",
    f"{APISERVER_FLAG}admission-control-config-file": "apiserver.admission.config_file",
    f"{APISERVER_FLAG}encryption-provider-config": "apiserver.encryption_provider_config",
}
