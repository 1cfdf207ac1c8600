"""The kubeadm settings and component flags that have no Kubus key.

Such a setting is accepted if its value describes what Kubus does (`FIXED`). It gets a warning if it affects only speed,
diagnostics, or a part of kind that Kubus does not have (`WITHOUT_EFFECT`). Any other setting could change what a test
observes, and is rejected.
"""

from collections.abc import Callable
from typing import Any

from kubus.kind.settings import (
    APISERVER_FLAG,
    CLUSTER,
    CONTROLLER_FLAG,
    KUBELET,
    KUBELET_FLAG,
    PROXY,
    RULES,
    SCHEDULER_FLAG,
    boolean,
    number,
    seconds,
    text,
)

COMPONENTS = ("apiServer", "controllerManager", "scheduler")
_PKI = "/etc/kubernetes/pki"
_CONTROL_PLANE_FLAGS = (APISERVER_FLAG, CONTROLLER_FLAG, SCHEDULER_FLAG)
_CANDIDATE_FLAGS = (CONTROLLER_FLAG, SCHEDULER_FLAG)


def _names(prefixes: str | tuple[str, ...], keys: str) -> list[str]:
    return [prefix + key for prefix in ((prefixes,) if isinstance(prefixes, str) else prefixes) for key in keys.split()]


def _fixed(prefix: str, values: dict[str, str]) -> dict[str, list[str]]:
    return {name: accepted.split(" ") for keys, accepted in values.items() for name in _names(prefix, keys)}


# The values that describe what Kubus does, by setting. Spaces separate several settings, and several values.
FIXED = {
    **_fixed(APISERVER_FLAG, {
        "authorization-mode": "Node,RBAC RBAC,Node",
        "allow-privileged anonymous-auth enable-bootstrap-token-auth enable-garbage-collector": "true",
        "service-account-lookup enable-priority-and-fairness encryption-provider-config-automatic-reload": "true",
        "audit-log-format": "json",
        "audit-log-version": "audit.k8s.io/v1",
        "bind-address": "0.0.0.0",
        "secure-port": "6443",
        "storage-backend": "etcd3",
        "tls-min-version": "VersionTLS12",
        "goaway-chance": "0",
        "service-account-key-file": f"{_PKI}/sa.pub",
        "service-account-signing-key-file": f"{_PKI}/sa.key",
        "client-ca-file kubelet-certificate-authority": f"{_PKI}/ca.crt",
        "proxy-client-cert-file": f"{_PKI}/front-proxy-client.crt",
        "proxy-client-key-file": f"{_PKI}/front-proxy-client.key",
        "requestheader-client-ca-file": f"{_PKI}/front-proxy-ca.crt",
        "requestheader-allowed-names": "front-proxy-client",
        "requestheader-username-headers": "X-Remote-User",
        "requestheader-uid-headers": "X-Remote-Uid",
        "requestheader-group-headers": "X-Remote-Group",
        "requestheader-extra-headers-prefix": "X-Remote-Extra-",
    }),
    **_fixed(CONTROLLER_FLAG, {
        "allocate-node-cidrs enable-garbage-collector enable-dynamic-provisioning leader-elect": "true",
        "cloud-provider": "external ",
        "cluster-signing-cert-file root-ca-file": f"{_PKI}/ca.crt",
        "cluster-signing-key-file": f"{_PKI}/ca.key",
        "service-account-private-key-file": f"{_PKI}/sa.key",
        "secure-port": "10257",
        "terminated-pod-gc-threshold": "12500",
    }),
    **_fixed(SCHEDULER_FLAG, {"leader-elect": "true", "secure-port": "10259"}),
    **_fixed(KUBELET_FLAG, {
        "authorization-mode": "Webhook",
        "authentication-token-webhook cpu-cfs-quota enable-controller-attach-detach register-node": "true",
        "local-storage-capacity-isolation enable-debugging-handlers": "true",
        "anonymous-auth fail-swap-on": "false",
        "address": "0.0.0.0",
        "node-ip": "0.0.0.0 ",
        "read-only-port": "0",
        "root-dir": "/var/lib/kubelet",
        "cpu-manager-policy topology-manager-policy": "none",
        "memory-manager-policy": "None",
    }),
    **_fixed(f"{KUBELET}.", {
        "authorization.mode": "Webhook",
        "authentication.webhook.enabled cpuCFSQuota enableControllerAttachDetach registerNode": "true",
        "localStorageCapacityIsolation enableDebuggingHandlers enableServer": "true",
        "authentication.anonymous.enabled failSwapOn": "false",
        "authentication.x509.clientCAFile": f"{_PKI}/ca.crt",
        "address": "0.0.0.0",
        "readOnlyPort": "0",
        "staticPodPath": "/etc/kubernetes/manifests",
        "cpuManagerPolicy topologyManagerPolicy": "none",
        "memoryManagerPolicy": "None",
        "memorySwap.swapBehavior": "NoSwap ",
    }),
    **_fixed(f"{PROXY}.", {
        "mode": "nftables iptables ",
        "bindAddress": "0.0.0.0",
        "iptables.masqueradeAll nftables.masqueradeAll": "false",
    }),
    **_fixed(f"{CLUSTER}.", {"certificatesDir": _PKI, "dns.disabled": "false"}),
    **_fixed("", {"localAPIEndpoint.bindPort": "6443"}),
}  # fmt: skip

_NO_KUBEADM = "Kubus does not run kubeadm"
_NO_ETCD = "Kubus has its own datastore"
# The settings that get a warning, by reason. A name covers everything below it. A final `*` matches any suffix.
_NAMES_BY_REASON = {
    "Kubus always serves this component's metrics on its node's address": [
        *_names(_CANDIDATE_FLAGS, "bind-address"), f"{PROXY}.metricsBindAddress",
    ],
    "the cluster's CA signs and renews the kubelets' certificates without a CertificateSigningRequest": [
        *_names(f"{KUBELET}.", "serverTLSBootstrap rotateCertificates"),
        *_names(KUBELET_FLAG, "rotate-server-certificates rotate-certificates"),
    ],
    "Kubus manages the cgroups and kernel settings itself": [
        *_names(f"{KUBELET}.", "cgroupDriver failCgroupV1 cgroupRoot kubeletCgroups systemCgroups maxOpenFiles "
                "protectKernelDefaults makeIPTablesUtilChains oomScoreAdj"),
        *_names(KUBELET_FLAG, "cgroup-driver fail-cgroupv1 cgroup-root kubelet-cgroups runtime-cgroups system-cgroups "
                "max-open-files protect-kernel-defaults make-iptables-util-chains oom-score-adj"),
        *_names(f"{PROXY}.", "conntrack.maxPerCore conntrack.min oomScoreAdj"),
    ],
    "Kubus sets the request rates and concurrency of its components itself": [
        *_names(APISERVER_FLAG, "max-connection-bytes-per-sec lease-reuse-duration-seconds"),
        *_names((*_CANDIDATE_FLAGS, KUBELET_FLAG), "kube-api-qps kube-api-burst kube-api-content-type"),
        *_names(CONTROLLER_FLAG, "concurrent-* mirroring-concurrent-* controller-start-interval"),
        *_names(APISERVER_FLAG, "delete-collection-workers http2-max-streams-per-connection"),
        *_names(f"{KUBELET}.", "kubeAPIQPS kubeAPIBurst contentType eventRecordQPS eventBurst registryPullQPS "
                "registryBurst serializeImagePulls maxParallelImagePulls"),
        *_names(KUBELET_FLAG, "event-qps event-burst registry-qps registry-burst serialize-image-pulls"),
        *_names(f"{PROXY}.clientConnection.", "qps burst contentType acceptContentTypes"),
    ],
    "Kubus reacts to each change instead of polling": [
        *_names(CONTROLLER_FLAG, "min-resync-period namespace-sync-period pvclaimbinder-sync-period "
                "resource-quota-sync-period attach-detach-reconcile-sync-period deployment-controller-sync-period "
                "node-sync-period disable-attach-detach-reconcile-sync"),
        *_names(f"{KUBELET}.", "syncFrequency configMapAndSecretChangeDetectionStrategy"),
        *_names(KUBELET_FLAG, "sync-frequency"),
        *_names(f"{PROXY}.", "configSyncPeriod iptables.syncPeriod iptables.minSyncPeriod nftables.syncPeriod "
                "nftables.minSyncPeriod"),
    ],
    "Kubus' kubelet has its own periods and timeouts": [
        *_names(f"{KUBELET}.", "fileCheckFrequency httpCheckFrequency nodeStatusReportFrequency volumeStatsAggPeriod "
                "runtimeRequestTimeout streamingConnectionIdleTimeout imageMinimumGCAge cpuManagerReconcilePeriod "
                "authentication.webhook.cacheTTL authorization.webhook"),
        *_names(KUBELET_FLAG, "file-check-frequency http-check-frequency volume-stats-agg-period housekeeping-interval "
                "runtime-request-timeout streaming-connection-idle-timeout minimum-image-ttl-duration "
                "cpu-manager-reconcile-period global-housekeeping-interval authentication-token-webhook-cache-ttl "
                "authorization-webhook-cache-*"),
    ],
    "Kubus' components have their own logs, traces and health checks, and no Go profiler": [
        *_names((*_CONTROL_PLANE_FLAGS, KUBELET_FLAG), "vmodule logging-format log-flush-frequency log-json-* "
                "log-text-* contention-profiling"),
        *_names(_CONTROL_PLANE_FLAGS, "profiling"),
        *_names(KUBELET_FLAG, "healthz-bind-address healthz-port"),
        *_names(f"{KUBELET}.", "logging.format logging.flushFrequency logging.vmodule logging.options "
                "enableProfilingHandler enableContentionProfiling enableDebugFlagsHandler healthzBindAddress "
                "healthzPort"),
        *_names(f"{PROXY}.", "logging enableProfiling"),
    ],
    "Kubus writes each audit event at once, and does not compress the log": _names(
        APISERVER_FLAG, "audit-log-mode audit-log-batch-* audit-log-compress"
    ),
    "Kubus checks the size of all container logs every ten seconds": _names(
        f"{KUBELET}.", "containerLogMaxWorkers containerLogMonitorInterval"
    ),
    "Kubus always connects to the endpoints of a Service": [f"{APISERVER_FLAG}enable-aggregator-routing"],
    "Kubus chooses how the API server reaches a kubelet": _names(
        APISERVER_FLAG, "kubelet-preferred-address-types kubelet-timeout"
    ),
    _NO_ETCD: [
        *_names(f"{CLUSTER}.etcd.local.", "dataDir imageRepository imageTag serverCertSANs peerCertSANs extraEnvs"),
        *_names(f"{CLUSTER}.etcd.local.extraArgs.", "unsafe-no-fsync listen-metrics-urls metrics quota-backend-bytes "
                "heartbeat-interval election-timeout snapshot-count auto-compaction-* backend-* log-level "
                "log-outputs logger max-snapshots max-wals enable-pprof wal-dir snapshot-catchup-entries "
                "compaction-* experimental-compaction-* warning-* experimental-warning-* grpc-keepalive-* "
                "max-concurrent-streams watch-progress-notify-interval experimental-watch-progress-notify-interval"),
        *_names(APISERVER_FLAG, "watch-cache watch-cache-sizes default-watch-cache-size etcd-count-metric-poll-period "
                "etcd-db-metric-poll-interval etcd-healthcheck-timeout etcd-readycheck-timeout storage-media-type"),
    ],
    "the cluster's components need no images": [
        *_names(f"{CLUSTER}.", "imageRepository dns.imageRepository dns.imageTag"),
        f"{KUBELET_FLAG}pod-infra-container-image",
    ],
    "only flags that Kubus rejects would read these files": [f"{CLUSTER}.controllerManager.extraVolumes"],
    "Kubus has neither a cloud provider nor a built-in hostPath provisioner": _names(
        CONTROLLER_FLAG, "cluster-name configure-cloud-routes route-reconciliation-period enable-hostpath-provisioner"
    ),
    "only the proxy mode ipvs reads it": [f"{PROXY}.ipvs"],
    _NO_KUBEADM: [
        *_names(f"{CLUSTER}.", "apiServer.timeoutForControlPlane clusterName featureGates"),
        *_names("nodeRegistration.", "ignorePreflightErrors imagePullPolicy imagePullSerial"),
        "timeouts", "discovery.timeout",
    ],
}  # fmt: skip
WITHOUT_EFFECT = {name: reason for reason, names in _NAMES_BY_REASON.items() for name in names}
_WILDCARDS = {name[:-1]: reason for name, reason in WITHOUT_EFFECT.items() if name.endswith("*")}


def _sets_only_go_variables(value: Any) -> bool:
    known = ("GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GOTRACEBACK")
    return isinstance(value, list) and all(isinstance(item, dict) and item.get("name") in known for item in value)


# Settings that are tuning only with some values: a lower limit is there to be reached by a test.
WITHOUT_EFFECT_IF: dict[str, tuple[Callable[[Any], bool], str]] = {
    f"{APISERVER_FLAG}service-account-max-token-expiration": (
        lambda value: seconds(value) >= 24 * 3600,
        "a token gets the lifetime that is requested",
    ),
    f"{APISERVER_FLAG}request-timeout": (lambda value: seconds(value) >= 60, "requests time out after a minute"),
    **dict.fromkeys(
        (f"{CLUSTER}.{component}.extraEnvs" for component in COMPONENTS),
        (_sets_only_go_variables, "Kubus' components are not Go programs"),
    ),
}
# Further values of FIXED settings that only tune a cluster, and so get a warning.
_TUNED_IF: dict[str, tuple[Callable[[Any], bool], str]] = {
    **dict.fromkeys(
        _names(_CANDIDATE_FLAGS, "leader-elect"),
        (lambda value: not boolean(value), "Kubus' components always elect a leader"),
    ),
    f"{CONTROLLER_FLAG}terminated-pod-gc-threshold": (
        lambda value: not 0 < number(value) < 12500,
        "terminated Pods are deleted only when there are more than 12,500",
    ),
}
PHASES_WITHOUT_EFFECT = ("preflight", "show-join-command", "upload-certs")

# What to do instead of a rejected setting, by the beginning of its name.
ALTERNATIVES = {
    f"{CLUSTER}.etcd": "Kubus has its own datastore; remove it, and set state.etcd if you need the etcd API",
    f"{CLUSTER}.dns": "Kubus has its own DNS server; remove it, and use Kubus' dns settings",
    f"{CLUSTER}.controlPlaneEndpoint": "use networking.apiServerAddress and apiServer.certSANs instead",
    f"{APISERVER_FLAG}authorization-webhook": "use the flag authorization-config instead",
    f"{APISERVER_FLAG}audit-webhook": "Kubus has no audit webhook; use the flag audit-log-path instead",
    "": "Kubus has no equivalent; remove it, or keep kind for the tests that need it",
}

_NODE_FIELDS = "nodeRegistration skipPhases patches timeouts dryRun"
# All fields of kubeadm's own types in v1beta3 and v1beta4. kubeadm ignores any other field, with a warning.
KUBEADM_FIELDS = {
    "": f"{_NODE_FIELDS} bootstrapTokens localAPIEndpoint certificateKey caCertPath discovery controlPlane "
    f"{CLUSTER} {KUBELET} {PROXY}",
    "nodeRegistration.": "name criSocket taints kubeletExtraArgs ignorePreflightErrors imagePullPolicy imagePullSerial",
    f"{CLUSTER}.": f"{' '.join(COMPONENTS)} etcd networking kubernetesVersion controlPlaneEndpoint dns proxy "
    "certificatesDir imageRepository featureGates clusterName encryptionAlgorithm certificateValidityPeriod "
    "caCertificateValidityPeriod",
    f"{CLUSTER}.networking.": "serviceSubnet podSubnet dnsDomain",
    **{f"{CLUSTER}.{component}.": "extraArgs extraVolumes extraEnvs" for component in COMPONENTS},
    f"{CLUSTER}.apiServer.": "extraArgs extraVolumes extraEnvs certSANs timeoutForControlPlane",
}
# Fields are case-sensitive, so kubeadm also ignores a field of the kubelet or the proxy that differs only in case.
_FIELDS_BY_LOWER_CASE = {
    name.lower(): name for name in (*RULES, *FIXED, *WITHOUT_EFFECT, *WITHOUT_EFFECT_IF) if "xtraArgs." not in name
}


def reason_without_effect(name: str, value: Any) -> str:
    """Return why a setting has no effect, or "" if Kubus behaves as it says. Raises ValueError to reject it."""
    if name in FIXED:
        if text(value) in FIXED[name]:
            return ""
        if name in _TUNED_IF and _TUNED_IF[name][0](value):
            return _TUNED_IF[name][1]
        raise ValueError(f"Kubus cannot change it; use {FIXED[name][0]}, or remove it")
    if name in WITHOUT_EFFECT_IF:
        is_tuning, reason = WITHOUT_EFFECT_IF[name]
        if not is_tuning(value):
            raise ValueError(f"Kubus cannot apply this value, because {reason}; remove it")
        return reason
    if name in WITHOUT_EFFECT:
        return WITHOUT_EFFECT[name]
    for start, reason in _WILDCARDS.items():
        if name.startswith(start):
            return reason
    if field := _FIELDS_BY_LOWER_CASE.get(name.lower()):
        return f"kubeadm has no such field; did you mean {field.rpartition('.')[2]}?"
    raise ValueError(next(advice for start, advice in ALTERNATIVES.items() if name.startswith(start)))
