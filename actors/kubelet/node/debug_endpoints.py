"""The kubelet's /configz, /runningpods and /healthz/* endpoints.

`/configz` uses the field names of KubeletConfiguration v1beta1, because security benchmarks and e2e tests read it.
`/runningpods` reports the state of the container runtime, not of the API server.
"""

from collections.abc import Mapping
from typing import Any

import orjson

from kubus.actors.kubelet.environment.name_servers import cluster_domain_of
from kubus.actors.kubelet.logs import rotation as log_rotation
from kubus.actors.kubelet.messages import NodeReply
from kubus.actors.kubelet.node.node import max_images_in_status
from kubus.actors.kubelet.node.registration import STATUS_REPORT_INTERVAL_S
from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.runtime.runtime import ContainerState
from kubus.actors.kubelet.streaming.node_router import JSON, TEXT, PathHandler
from kubus.api import features
from kubus.api.addresses import DNS, dns_address, nodes_of_role
from kubus.api.config import ClusterConfig, KubeletConfig, NodeConfig
from kubus.api.machine.resolver import resolver_file
from kubus.api.meta import go_duration

TYPE_META = {"kind": "KubeletConfiguration", "apiVersion": "kubelet.config.k8s.io/v1beta1"}


def kubelet_configuration(cluster: ClusterConfig, node: NodeConfig) -> dict[str, Any]:
    """Return a node's configuration as a KubeletConfiguration."""
    own: KubeletConfig = node.kubelet
    return {
        **(TYPE_META if features.enabled("ConfigzHasKind") else {}),
        "enableServer": True,
        "registerNode": True,
        "clusterDomain": cluster_domain_of(cluster, node),
        "clusterDNS": list(own.cluster_dns) or ([dns_address(cluster)] if nodes_of_role(cluster, DNS) else []),
        "resolvConf": str(resolver_file(own.resolv_conf) or ""),
        "cgroupDriver": "cgroupfs",
        "failSwapOn": False,
        "maxPods": own.max_pods,
        "podPidsLimit": own.pod_pids_limit,
        "seccompDefault": own.seccomp_default,
        "enableSystemLogQuery": bool(own.enable_system_log_query),
        "nodeStatusUpdateFrequency": go_duration(own.status_period_s),
        "nodeStatusReportFrequency": go_duration(STATUS_REPORT_INTERVAL_S),
        "nodeStatusMaxImages": max_images_in_status(own),
        "nodeLeaseDurationSeconds": own.lease_duration_s,
        "crashLoopBackOff": {"maxContainerRestartPeriod": go_duration(own.max_container_restart_period_s)},
        "containerLogMaxSize": own.container_log_max_size or log_rotation.DEFAULT_MAX_SIZE,
        "containerLogMaxFiles": log_rotation.LogLimits.of(own).files,
        "containerLogMonitorInterval": go_duration(log_rotation.ROTATION_CHECK_INTERVAL_S),
        "imageGCHighThresholdPercent": own.image_gc_high_threshold_percent,
        "imageGCLowThresholdPercent": own.image_gc_low_threshold_percent,
        "evictionHard": dict(own.eviction_hard),
        "evictionSoft": dict(own.eviction_soft),
        "evictionSoftGracePeriod": {k: go_duration(v) for k, v in own.eviction_soft_grace_period_s.items()},
        "evictionMinimumReclaim": dict(own.eviction_minimum_reclaim),
        "evictionPressureTransitionPeriod": go_duration(own.eviction_pressure_transition_period_s),
        "evictionMaxPodGracePeriod": int(own.eviction_max_pod_grace_period_s),
        "systemReserved": dict(own.system_reserved),
        "allowedUnsafeSysctls": list(own.allowed_unsafe_sysctls),
        "staticPodPath": own.pod_manifests,
        "shutdownGracePeriod": go_duration(own.shutdown_grace_period_s),
        "shutdownGracePeriodCriticalPods": go_duration(own.shutdown_grace_period_critical_pods_s),
        "shutdownGracePeriodByPodPriority": [
            {"priority": item.priority, "shutdownGracePeriodSeconds": int(item.shutdown_grace_period_s)}
            for item in own.shutdown_grace_period_by_pod_priority
        ],
    }


def render_config_file(cluster: ClusterConfig, node: NodeConfig) -> str:
    """Return the node's /var/lib/kubelet/config.yaml. Each key has its own line, because scripts search for them."""
    settings = TYPE_META | kubelet_configuration(cluster, node)
    lines = (f"{key}: {orjson.dumps(value).decode()}\n" for key, value in settings.items())
    return "# Describes the kubelet's settings. The kubelet does not read this file.\n" + "".join(lines)


def running_pods(runtime: Pleg) -> dict[str, Any]:
    """Return a minimal PodList with the runtime's ready sandboxes and running containers."""
    by_sandbox: dict[str, list[dict[str, Any]]] = {}
    for item in runtime.containers():
        found = item.container
        if found.state is ContainerState.RUNNING:
            by_sandbox.setdefault(found.sandbox_id, []).append(
                {"name": found.name, "image": found.image, "resources": {}}
            )
    items = []
    for sandbox in (item.sandbox for item in runtime.sandboxes() if item.sandbox.ready):
        metadata = {"name": sandbox.pod_name, "namespace": sandbox.pod_namespace, "uid": sandbox.pod_uid}
        containers = by_sandbox.get(sandbox.id, [])
        items.append({"metadata": metadata, "spec": {"containers": containers}, "status": {}})
    return {"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": items}


def debug_handlers_by_path(
    cluster: ClusterConfig, node: NodeConfig, runtimes: Mapping[str, Pleg]
) -> dict[str, PathHandler]:
    """Return the handlers by URL path. `runtimes` is keyed by node name."""

    def serve_healthz(name: str, query: str) -> NodeReply:
        return NodeReply(200, TEXT, b"ok")

    def serve_configz(name: str, query: str) -> NodeReply:
        return NodeReply(200, JSON, orjson.dumps({"kubeletconfig": kubelet_configuration(cluster, node)}))

    def serve_running_pods(name: str, query: str) -> NodeReply:
        return NodeReply(200, JSON, orjson.dumps(running_pods(runtimes[name])))

    return {
        "/configz": serve_configz,
        "/runningpods": serve_running_pods,
        "/healthz/ping": serve_healthz,
        "/healthz/log": serve_healthz,
        "/healthz/syncloop": serve_healthz,
    }
