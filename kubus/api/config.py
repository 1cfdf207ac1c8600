"""The schema and defaults of a cluster's config file.

`kubus.runtime.config` loads it from YAML, and `kubus.cluster` turns it into child specs. An actor receives the whole
config in `Setup.settings["cluster"]` and its node's section in `Setup.settings["node"]`. The comment on each field is
its description in the configuration reference.

A release rejects keys that it does not know. A new key therefore defaults to UNSET, which is not saved, and is listed
in the rollback table of docs/guides/upgrades.md.
"""

from typing import Any, Literal

import msgspec

from kubus.api import features
from kubus.api.network_config import NetworkConfig, OriginalConfig

OptionalAdmissionPlugin = Literal[
    "AlwaysPullImages", "DenyServiceExternalIPs", "EventRateLimit", "ExtendedResourceToleration",
    "LimitPodHardAntiAffinityTopology", "NamespaceAutoProvision", "NamespaceExists",
    "OwnerReferencesPermissionEnforcement", "PodNodeSelector", "PodTolerationRestriction",
]  # fmt: skip


class OidcConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """An OpenID Connect provider whose ID tokens the API server accepts. Claims are interpreted as in Kubernetes."""

    issuer_url: str  # HTTPS URL of the provider. It must equal the tokens' `iss` claim.
    client_id: str  # Audience that tokens must be issued for.
    username_claim: str = "sub"  # JWT claim to use as the user name.
    # Prefix for user names. "-" disables the prefix. If empty, the prefix is the issuer URL followed by "#", but names
    # from the `email` claim get no prefix.
    username_prefix: str = ""
    groups_claim: str = ""  # JWT claim that lists the user's groups. If empty, groups are not read from tokens.
    groups_prefix: str = ""  # Prefix for group names.
    required_claims: dict[str, str] = {}  # Claims that a token must contain, with their required values.
    signing_algs: list[str] = msgspec.field(default_factory=lambda: ["RS256"])  # Accepted token signing algorithms.
    ca_file: str = ""  # CA file for verifying the provider's certificate. If empty, the system's CAs.


class DnsConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """The cluster DNS server. It forwards queries for external names to nameservers, given as IP or IP:port."""

    # Run the cluster DNS server. If no node has the `dns` role, each machine runs the server on one of its workers that
    # have the `proxy` role.
    enabled: bool = True
    # Cluster IP of the kube-system/kube-dns Service. If empty, the tenth address of the Service CIDR.
    address: str = ""
    # Nameservers for external names. If empty, those in resolv.conf.
    upstream_nameservers: list[str] = msgspec.field(default=[], name="upstreamNameservers")
    # Nameservers for specific domains, keyed by domain.
    stub_domains: dict[str, list[str]] = msgspec.field(default={}, name="stubDomains")


class AccessConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """A Kubernetes authentication, authorization or admission configuration (apiserver.config.k8s.io)."""

    config: dict[str, Any] = {}  # The configuration, given inline.
    config_file: str = ""  # Path of the configuration file, absolute or relative to the data directory.


class AuditConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """Audit logging. The policy is a Kubernetes audit.k8s.io/v1 Policy, given inline or as a file."""

    policy: dict[str, Any] = {}  # The audit policy, given inline.
    policy_file: str = ""  # Path of the audit policy file, absolute or relative to the data directory.
    log_file: str = ""  # Path of the audit log, absolute or relative to the data directory. If empty, logs/audit.log.
    max_size_mb: int = 100  # Size at which the audit log is rotated to audit-TIME.log. 0 disables rotation.
    max_backups: int = 10  # Number of rotated audit logs to keep. 0 keeps all.
    max_age_days: int = 30  # Days to keep rotated audit logs. 0 keeps them forever.


class ApiServerConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    bind: str = "127.0.0.1"  # IP address that the API server listens on. 0.0.0.0 means all addresses.
    # Port of the first API server on a machine. The others use the following ports. 0 selects a free port, which is
    # written to the kubeconfig.
    port: int = 6443
    extra_names: list[str] = []  # Additional DNS names and IP addresses for the serving certificate.
    oidc: OidcConfig | None = None
    authentication: AccessConfig | None = None  # An AuthenticationConfiguration, as an alternative to `oidc`.
    # An AuthorizationConfiguration. If not set, the Node and RBAC authorizers are used, in that order.
    authorization: AccessConfig | None = None
    # Path of an EncryptionConfiguration to use instead of the generated one, absolute or relative to the data
    # directory.
    encryption_provider_config: str = ""
    admission: AccessConfig | None = None  # An AdmissionConfiguration with the settings of admission plugins.
    # Optional admission plugins to enable.
    enable_admission_plugins: list[OptionalAdmissionPlugin] = []
    # Make the default ServiceAccount tokens of Pods valid for one year, for clients that never reload their token.
    service_account_extend_token_expiration: bool = True
    audit: AuditConfig | None = None
    # Number of processes per API server. They share its port. Each has its own cache and datastore watch. If not set,
    # `kubus up` chooses up to 4 processes for a large cluster, which means at least 500 nodes on one machine that has
    # at least 4 cores.
    processes: int = 1
    # Seconds for which a stopping API server keeps serving after it reports not ready, so load balancers can react.
    shutdown_delay_s: float = 0.0
    # Concurrency limit (seats) that the priority levels share, across all processes of an API server.
    max_requests_inflight: int = 400
    event_ttl_s: int = 3600  # Seconds to retain an Event after its last update.
    # Path of the CA file that verifies the serving certificates of Kubernetes' own kubelets, absolute or relative to
    # the data directory. If not set, these certificates are not verified.
    kubelet_certificate_authority: str | msgspec.UnsetType = msgspec.UNSET
    # Megabytes of disk space in which each API server process records writes for `kubus history`. If not set, 64.
    # 0 turns the history off and deletes it.
    history_size_mb: int | msgspec.UnsetType = msgspec.UNSET
    # Issuer of ServiceAccount tokens. If not set, https://kubernetes.default.svc.DOMAIN. A change invalidates existing
    # tokens.
    service_account_issuer: str | msgspec.UnsetType = msgspec.UNSET
    # Audiences that the API server accepts, and that tokens get by default. If not set, the default audience of a token
    # is the issuer.
    api_audiences: list[str] | msgspec.UnsetType = msgspec.UNSET

    @staticmethod
    def _refused_items(key: str) -> dict[str, str]:
        if key != "enable_admission_plugins":
            return {}
        from kubus.api.admission_plugins import REASON_BY_REFUSED_PLUGIN  # short programs load this module

        return REASON_BY_REFUSED_PLUGIN


class BalancerConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """The load balancer in front of multiple API servers. It runs on each node with the `balancer` role."""

    bind: str = "127.0.0.1"  # IP address that the API load balancer listens on.
    port: int = 6443  # Port of the API load balancer. 0 selects a free port, which is written to the kubeconfig.


class EtcdConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """The etcd-compatible gRPC API that each state actor can serve for etcd clients and tools."""

    bind: str = "127.0.0.1"  # IP address that the etcd API listens on.
    # Port of the etcd API of the first datastore member. Other members use the following ports. 0 selects a free port.
    port: int = 2379
    # Require TLS with a client certificate signed by pki/etcd/ca.crt, such as pki/etcd/client.crt. If false, `bind`
    # must be a loopback address.
    tls: bool = True
    progress_notify_s: float = 600.0  # Seconds between progress notifications on idle watches that request them.


class EtcdTlsConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """PEM files for connecting to an external etcd. Paths are absolute or relative to the data directory."""

    ca: str = ""  # CA file for verifying etcd's certificates. If empty, the system's CAs.
    cert: str = ""  # Client certificate that the API server presents to etcd. If empty, it presents none.
    key: str = ""  # Private key of the etcd client certificate.


class StateConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    segment_bytes: int = 16 * 1024 * 1024  # Size of each segment file of the write-ahead log.
    # Bytes of write-ahead log after which the datastore writes a snapshot.
    snapshot_every_bytes: int = 64 * 1024 * 1024
    compact_every_s: int = 300  # Seconds between compactions, which discard old revisions of objects.
    # Datastore members that form the initial Raft group, such as state@m1. Other members join later. If empty, all
    # members in the config form the initial group.
    initial_members: list[str] = []
    etcd: EtcdConfig | None = None
    # Where objects are stored: in the built-in datastore (`actor`), or in an external etcd cluster.
    backend: Literal["actor", "etcd"] = "actor"
    endpoints: list[str] = []  # URLs of the external etcd cluster, such as https://10.0.0.1:2379.
    tls: EtcdTlsConfig | None = None  # TLS settings for the HTTPS endpoints of the external etcd cluster.


class ControllerConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    node_monitor_period_s: float = 5.0  # Seconds between checks of Node health.
    # Seconds without a Lease renewal after which a Node's status becomes Unknown.
    node_monitor_grace_period_s: float = 40.0
    # Default tolerationSeconds of the not-ready and unreachable tolerations that are added to Pods.
    pod_eviction_toleration_s: int = 300
    # Seconds between evaluations of each HorizontalPodAutoscaler.
    horizontal_pod_autoscaler_sync_period_s: float = 15.0
    # Seconds without a renewal of the leader Lease after which another candidate takes over. The value is rounded up.
    lease_duration_s: float = 15.0
    renew_deadline_s: float = 10.0  # Seconds after which a leader that cannot renew its Lease gives up leadership.
    # Seconds between attempts to acquire or renew the leader Lease. By default, a leader that has no standby and no
    # work renews less often.
    retry_period_s: float = 2.0
    # Names of built-in controllers that do not run, such as `deployment`, so that another program can replace them.
    disabled: list[str] | msgspec.UnsetType = msgspec.UNSET
    # Let each controller act as the ServiceAccount that it has in Kubernetes. If not set, false.
    use_service_account_credentials: bool | msgspec.UnsetType = msgspec.UNSET


class SchedulerConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """The scheduler's [plugins and profiles](../guides/python.md#extend-the-control-plane)."""

    # Custom plugins, by name. Each value is the "module:Class" of a kubus.FilterPlugin or kubus.ScorePlugin subclass.
    plugins: dict[str, str] = {}
    config: dict[str, Any] = {}  # A KubeSchedulerConfiguration, given inline.
    # Path of a KubeSchedulerConfiguration, absolute or relative to the config file. Kubus reads this file when it reads
    # the config, and saves the content with the config.
    config_file: str = ""


EVICTION_SIGNALS = ("memory.available", "nodefs.available", "nodefs.inodesFree",
                    "imagefs.available", "imagefs.inodesFree", "pid.available")  # fmt: skip
# Kubernetes' defaults, plus a PID threshold that keeps a fork bomb from taking down the node.
EVICTION_HARD = {"memory.available": "100Mi", "nodefs.available": "10%", "nodefs.inodesFree": "5%",
                 "imagefs.available": "15%", "imagefs.inodesFree": "5%", "pid.available": "5%"}  # fmt: skip
# Kubernetes' percentages assume that the disk belongs to the node. Kubus often shares the disk of a laptop or CI
# runner, where they would evict every Pod with 150 GB of 1 TB free.
MAX_DEFAULT_DISK_THRESHOLD_BYTES = 2 * 1024**3


SYSTEM_CRITICAL = 2_000_000_000  # the lowest priority of a critical Pod in Kubernetes
SHUTDOWN_SLACK_S = 2.0  # added to each shutdown group's grace period, for SIGKILL and the final status update


class PriorityGrace(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """The grace period during node shutdown for the Pods in one range of priorities."""

    priority: int  # Lowest Pod priority in this shutdown group.
    shutdown_grace_period_s: float  # Seconds that all Pods of this group have to terminate.


class KubeletConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    lease_duration_s: int = 40  # Duration of the Node's Lease, in seconds.
    lease_renew_s: float = 10.0  # Seconds between renewals of the Node's Lease.
    # Seconds between computations of the Node's status. The kubelet posts the status when it changes, and at least
    # every 5 minutes.
    status_period_s: float = 10.0
    max_pods: int = 110  # Maximum number of Pods on the node.
    max_container_restart_period_s: float = 300.0  # Maximum restart backoff of a crashing container, in seconds.
    # Hard eviction thresholds by signal. Pods are evicted immediately when a signal falls below its threshold. If you
    # leave the whole map at its default, the thresholds for disk space are capped at 2 GiB.
    eviction_hard: dict[str, str] = msgspec.field(default_factory=lambda: dict(EVICTION_HARD))
    # Soft eviction thresholds by signal. Pods are evicted after a threshold has been met for
    # `eviction_soft_grace_period_s`.
    eviction_soft: dict[str, str] = {}
    # Seconds for which a soft eviction threshold must be met before Pods are evicted, by signal.
    eviction_soft_grace_period_s: dict[str, float] = {}
    eviction_minimum_reclaim: dict[str, str] = {}  # Minimum amount of a resource that eviction reclaims, by signal.
    # Seconds for which the node keeps reporting a pressure condition after the pressure ends.
    eviction_pressure_transition_period_s: float = 300.0
    # Maximum termination grace period, in seconds, for Pods evicted by a soft threshold.
    eviction_max_pod_grace_period_s: float = 30.0
    # Image garbage collection starts when disk usage reaches this percentage.
    image_gc_high_threshold_percent: int = 85
    image_gc_low_threshold_percent: int = 80  # Image garbage collection stops when disk usage falls to this percentage.
    # Determines when a Pod needs pull credentials to use an image that is already on the node. By default, the Pod
    # needs credentials only if the kubelet used credentials to pull the image.
    image_pull_credentials_verification_policy: Literal[
        "NeverVerifyPreloadedImages", "NeverVerify", "NeverVerifyAllowlistedImages", "AlwaysVerify"
    ] = "NeverVerifyPreloadedImages"
    # Repositories that the NeverVerifyAllowlistedImages policy exempts. "registry.example/team/*" matches all
    # repositories under that path.
    preloaded_images_verification_allowlist: list[str] = []
    # Use the RuntimeDefault seccomp profile for containers that specify none. If false, they run unconfined.
    seccomp_default: bool = msgspec.field(default=False, name="seccompDefault")
    # Maximum number of processes and threads per Pod, to protect against fork bombs. -1 means the node's limit.
    pod_pids_limit: int = msgspec.field(default=-1, name="podPidsLimit")
    # Hide the cluster's keys and stored objects from hostPath volumes. Privileged Pods can still reach them.
    hide_cluster_keys: bool = True
    system_reserved: dict[str, str] = {}  # Node resources that are reserved for the system and not allocatable to Pods.
    allowed_unsafe_sysctls: list[str] = []  # Unsafe sysctls that Pods may set, such as "kernel.msgmax" or "net.*".
    # Resolver file from which Pods inherit nameservers. "" means no nameservers. By default, Pods use the nameservers
    # in /etc/resolv.conf, or the upstream servers of systemd-resolved.
    resolv_conf: str | None = msgspec.field(default=None, name="resolvConf")
    # DNS server addresses for Pods. If empty, the IP of the kube-system/kube-dns Service.
    cluster_dns: list[str] = msgspec.field(default=[], name="clusterDNS")
    # Cluster domain in the DNS search path of Pods. If empty, `network.domain`.
    cluster_domain: str = msgspec.field(default="", name="clusterDomain")
    pod_manifests: str = ""  # Directory of static Pod manifests. If empty, the node runs no static Pods.
    # Seconds that Pods have to terminate when the kubelet stops. With 0, Pods keep running.
    shutdown_grace_period_s: float = 0.0
    # The part of `shutdown_grace_period_s` that is reserved for critical Pods, in seconds.
    shutdown_grace_period_critical_pods_s: float = 0.0
    # Shutdown grace periods by Pod priority, as an alternative to `shutdown_grace_period_s` and
    # `shutdown_grace_period_critical_pods_s`.
    shutdown_grace_period_by_pod_priority: list[PriorityGrace] = []
    # HTTPS port of the kubelet API. By default, a machine's first kubelet uses 10250, the second uses 10350, and so on.
    # Simulated nodes do not listen by default. If the port is 0 or in use, a free port is selected and reported in the
    # Node's status.
    port: int | None = None
    start_latency_ms: int = 50  # Milliseconds that a Pod on a simulated node takes from sandbox creation to running.
    # Number of images that the Node's status lists, the largest first. -1 means all. If not set, 50.
    node_status_max_images: int | msgspec.UnsetType = msgspec.UNSET
    # Size at which a container's log is rotated. If not set, 10Mi.
    container_log_max_size: str | msgspec.UnsetType = msgspec.UNSET
    # Number of log files for each container, including the current one. If not set, 5.
    container_log_max_files: int | msgspec.UnsetType = msgspec.UNSET
    # Path of containerd's socket inside a node with `private_host_paths`. Its directory must contain nothing else. If
    # not set, /run/containerd/containerd.sock.
    container_runtime_endpoint: str | msgspec.UnsetType = msgspec.UNSET
    # Allow queries for the journal entries and log files of a system service, as in
    # `/api/v1/nodes/NAME/proxy/logs/?query=SERVICE&tailLines=10`. If not set, false.
    enable_system_log_query: bool | msgspec.UnsetType = msgspec.field(
        default=msgspec.UNSET, name="enableSystemLogQuery"
    )

    @property
    def shutdown_groups(self) -> list[PriorityGrace]:
        """Return the grace periods for node shutdown by Pod priority, or [] if Pods keep running after shutdown."""
        if self.shutdown_grace_period_by_pod_priority:
            return sorted(self.shutdown_grace_period_by_pod_priority, key=lambda group: group.priority)
        whole_s = self.shutdown_grace_period_s
        if not whole_s:
            return []
        critical_s = min(self.shutdown_grace_period_critical_pods_s, whole_s)
        return [PriorityGrace(0, whole_s - critical_s), PriorityGrace(SYSTEM_CRITICAL, critical_s)]

    @property
    def shutdown_s(self) -> float:
        """Return the total grace period for terminating Pods at node shutdown, or 0 if Pods keep running."""
        return sum(group.shutdown_grace_period_s + SHUTDOWN_SLACK_S for group in self.shutdown_groups)


class MountConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """A file or directory of the machine that a node's hostPath volumes can reach even with `private_host_paths`."""

    host_path: str  # Absolute path on the machine. If it does not exist, a directory is created at the first use.
    node_path: str  # Absolute path by which the node's volumes refer to the file or directory.
    read_only: bool = False  # Mount the file or directory read-only in every container.


class PortMappingConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """A port of the machine that is forwarded to a node with `own_network`."""

    node_port: int  # Port on the node: a Service's node port, a hostPort, or the port of a Pod with hostNetwork.
    host_port: int = 0  # Port on the machine. 0 selects a free port at each start.
    address: str = "127.0.0.1"  # IPv4 address of the machine at which the port is served. 0.0.0.0 means all addresses.
    protocol: Literal["TCP", "UDP"] = "TCP"  # Protocol of the forwarded port.


class NodeConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    # Components that the node runs: state, apiserver, scheduler, controller-manager, kubelet, proxy, balancer, dns.
    roles: list[str] = []
    # Custom actors that the node runs, by name. Each value is the "module:Class" of a kubus.Actor subclass.
    actors: dict[str, str] = {}
    # Container runtime. With [`docker`](../guides/docker.md), Pods run in the local Docker daemon. With `simulated`,
    # Pods go through their phases but no containers run.
    runtime: Literal["containerd", "docker", "simulated"] = "containerd"
    # OCI runtime that starts containers. If empty, Kubus uses crun if it works on this machine, and otherwise runc.
    runtime_handler: Literal["", "crun", "runc"] = ""
    containerd_socket: str = ""  # Socket of an existing containerd. If empty, Kubus starts its own containerd.
    # Number of nodes that a simulated kubelet represents. Multiple nodes are named NAME-0, NAME-1 and so on.
    count: int = 1
    labels: dict[str, str] = {}  # Labels of the Node.
    # Taints of a newly registered Node. [] means no taints. By default, the Nodes on a control-plane machine get the
    # control-plane taint if other machines have workers. That taint keeps Pods away from the cluster's keys.
    taints: list[dict[str, str]] | None = None
    # Address at which other machines reach this node. All nodes without an address run on the same machine.
    address: str = ""
    # Run the node in a separate network namespace, as if it were a separate machine. It has no effect if all nodes have
    # an `address`.
    own_network: bool = False
    bus_port: int = 7440  # First TCP port of the range that this node's components use for the message bus.
    capacity: dict[str, str] = {}  # Overrides of the Node's capacity, such as cpu: "32", memory: 64Gi, pods: "110".
    kubelet: KubeletConfig = KubeletConfig()
    # Socket of the Docker daemon for `runtime: docker`. If not set, Kubus uses the socket that DOCKER_HOST named at the
    # first start, or else /var/run/docker.sock.
    docker_socket: str | msgspec.UnsetType = msgspec.UNSET
    # Files and directories of the machine that the node's hostPath volumes can reach.
    mounts: list[MountConfig] | msgspec.UnsetType = msgspec.UNSET
    # Ports of the machine that are forwarded to the node.
    port_mappings: list[PortMappingConfig] | msgspec.UnsetType = msgspec.UNSET


class PoolConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """A pool of identical nodes that the controller manager creates, replaces and removes at run time."""

    node: NodeConfig  # Config of each node in the pool.
    count: int | None = None  # Fixed number of nodes in the pool. For autoscaling, set `min` and `max` instead.
    min: int = 0  # Minimum number of nodes in an autoscaled pool.
    max: int = 0  # Maximum number of nodes in an autoscaled pool.
    replace_after_s: float = 300.0  # Seconds after which a pool node that is not Ready, or has not joined, is replaced.
    # Seconds after which an underused node is removed, if the pool has more than `min` nodes.
    idle_after_s: float = 600.0
    # Command that provisions machines for the pool, called with `add NODE` or `remove NODE`. If empty, the nodes run on
    # this machine.
    hook: list[str] = []

    @property
    def bounds(self) -> tuple[int, int]:
        """Return the minimum and maximum number of nodes."""
        return (self.min, self.max) if self.count is None else (self.count, self.count)


class ProxyConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    # Address of the proxy's health endpoint for load balancers. If empty, the endpoint is disabled.
    healthz_bind_address: str = "0.0.0.0:10256"
    # Serve node ports, load balancer ports and Ingress [at 127.0.0.1](../guides/networking.md#access-from-localhost).
    # If not set, true.
    localhost_ports: bool | msgspec.UnsetType = msgspec.UNSET
    # Implement Services on the nodes that run Pods. Set it to false to install kube-proxy or a replacement. If not set,
    # true.
    services: bool | msgspec.UnsetType = msgspec.UNSET


class LoadBalancerConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """The built-in implementation of Services of type LoadBalancer, which replaces a cloud provider's."""

    # Assign addresses to LoadBalancer Services. Set it to false to use another controller, such as MetalLB.
    enabled: bool = True
    # Address ranges from which each LoadBalancer Service gets one IP, such as [10.0.0.200-10.0.0.220, 10.0.1.0/28].
    # Dual-stack clusters may add IPv6 ranges. If the list is empty, the first Service that asks for a port uses the
    # nodes' addresses. A later Service that asks for the same port gets its cluster IP as its external address.
    addresses: list[str] = []
    # The loadBalancerClass to serve. If empty, Services without a class are served.
    class_name: str = msgspec.field(default="", name="class")


class LogConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    level: Literal["debug", "info", "warning", "error"] = "info"  # Minimum level of logged messages.


class SnapshotsConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """Scheduled snapshots, taken by each machine. See [backup.md](../guides/backup.md#scheduled-snapshots)."""

    # Take scheduled snapshots. If not set, they are taken only when the cluster runs as a systemd service.
    enabled: bool | None = None
    interval_s: float = 21600.0  # Seconds between scheduled snapshots.
    retention: int = 8  # Number of scheduled snapshots to keep.
    # Absolute path of the snapshot directory, outside the data directory. If empty, the data directory's path with the
    # suffix -snapshots.
    directory: str = ""
    volumes: bool = False  # Include volumes in scheduled snapshots. The Pods that use them are paused during each copy.
    images: bool = False  # Include container images in scheduled snapshots.
    hook: list[str] = []  # Command that runs after each snapshot, with the file's path as its last argument.
    hook_timeout_s: float = 3600.0  # Seconds after which the hook is killed and the snapshot is reported as failed.


class RegistryConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """How nodes pull from one image registry. Paths are absolute or relative to the config file."""

    # URLs that nodes try in order before the registry itself. To set a mirror's certificates and credentials, add an
    # entry for the mirror's host to `registries`.
    mirrors: list[str] = []
    # Connect without TLS. The default is false. For a registry on localhost that has no TLS setting, the default is
    # true.
    plain_http: bool | None = None
    ca_file: str = ""  # PEM file of CAs that verify the registry's certificate, in addition to the system's CAs.
    insecure_skip_verify: bool = False  # Accept any certificate from the registry.
    cert_file: str = ""  # PEM file of the client certificate that nodes present to the registry.
    key_file: str = ""  # PEM file of the client certificate's private key.
    username: str = ""  # User name with which nodes pull an image if the Pod has no matching image pull Secret.
    password_file: str = ""  # File that contains the user's password or access token.


class RegistryProxyConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """The HTTP proxy through which nodes pull images. Pods do not use it."""

    url: str  # URL of the proxy, such as http://proxy.example:3128.
    # Hosts, domains and CIDRs that nodes reach without the proxy, in addition to localhost and the cluster's networks.
    no_proxy: list[str] = []
    username: str = ""  # User name for the proxy.
    password_file: str = ""  # File that contains the user's password, absolute or relative to the config file.


class ClusterConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    # The cluster's nodes, by name. If not set, a new cluster gets the nodes m1 and w1. If you omit this key for an
    # existing cluster, the cluster keeps its nodes. In that case, it also keeps its pools, name, API port, networks,
    # datastore backend, `python_path` and `private_host_paths`, unless the config sets them.
    nodes: dict[str, NodeConfig]
    pools: dict[str, PoolConfig] = {}  # Node pools, by name. The nodes of a pool are named NAME-xxxxx.
    name: str = "kubus"  # Name of the cluster.
    # Directories to search for the modules of custom actors and scheduler plugins, relative to the working directory
    # of `kubus up`.
    python_path: list[str] = msgspec.field(default_factory=lambda: ["."])
    network: NetworkConfig = NetworkConfig()
    apiserver: ApiServerConfig = ApiServerConfig()
    balancer: BalancerConfig = BalancerConfig()
    state: StateConfig = StateConfig()
    controllers: ControllerConfig = ControllerConfig()
    proxy: ProxyConfig = ProxyConfig()
    load_balancer: LoadBalancerConfig = LoadBalancerConfig()
    dns: DnsConfig = DnsConfig()
    log: LogConfig = LogConfig()
    # Linux user ID that the control plane and the DNS server run as when root starts the cluster. 0 means root. The ID
    # need not be in /etc/passwd. The default is 60643.
    control_plane_user: int | None = None
    # Settings for scheduled snapshots.
    snapshots: SnapshotsConfig | msgspec.UnsetType = msgspec.UNSET
    # The first user ID that [custom actors](../guides/python.md#users-and-permissions) run as. Each further role of
    # custom actor gets the next ID. With 0, all of them run as root. Defaults to 60706.
    custom_actor_user: int | msgspec.UnsetType = msgspec.UNSET
    # Serve the [metrics](../guides/debugging.md#metrics-of-the-other-components) of the scheduler, controller manager,
    # proxy and DNS server on their node's address. Defaults to true.
    component_metrics: bool | msgspec.UnsetType = msgspec.UNSET
    # [Settings of image registries](../guides/images.md#registries), by host and optional port. The key "*" sets
    # mirrors for all registries that are not listed.
    registries: dict[str, RegistryConfig] | msgspec.UnsetType = msgspec.UNSET
    # The proxy for image pulls. If not set, containerd inherits the proxy variables of `kubus up`.
    registry_proxy: RegistryProxyConfig | msgspec.UnsetType = msgspec.UNSET
    # Files and directories of manifests to [apply at each start](../guides/clusters.md#apply-manifests-at-start),
    # absolute or relative to the config file.
    manifests: list[str] | msgspec.UnsetType = msgspec.UNSET
    # Run the built-in [Ingress controller](../guides/ingress.md) when an Ingress needs it. If not set, true.
    ingress_controller: bool | msgspec.UnsetType = msgspec.UNSET
    # Further Ingress classes that the built-in controller serves, such as `nginx`. A class is not served if another
    # controller has an IngressClass of that name.
    ingress_classes: list[str] | msgspec.UnsetType = msgspec.UNSET
    # The [Kubernetes version](../guides/clusters.md#kubernetes-versions), such as "1.33". If not set, an existing
    # cluster keeps its version, and a new cluster gets Kubus' default version.
    kubernetes_version: str | float | msgspec.UnsetType = msgspec.UNSET
    # Values of [feature gates](feature-gates.md), by name.
    feature_gates: dict[str, bool] | msgspec.UnsetType = msgspec.UNSET
    # Beta APIs to serve, such as resource.k8s.io/v1beta2: true.
    runtime_config: dict[str, bool] | msgspec.UnsetType = msgspec.UNSET
    # Give each node its own file tree for hostPath and local volumes. If not set, these volumes use the machine's
    # files, except in a [temporary cluster](../concepts.md#temporary-clusters).
    private_host_paths: bool | msgspec.UnsetType = msgspec.UNSET
    # Show the actors as mirror Pods in kube-system. If not set, false.
    mirror_pods: bool | msgspec.UnsetType = msgspec.UNSET
    # Publish the API server's address and CA to everyone in the ConfigMap kube-public/cluster-info. If not set, false.
    cluster_info: bool | msgspec.UnsetType = msgspec.UNSET
    # The volumeBindingMode with which the built-in StorageClasses are created. If not set, Immediate.
    volume_binding_mode: Literal["Immediate", "WaitForFirstConsumer"] | msgspec.UnsetType = msgspec.UNSET
    # Serve the API metrics.k8s.io without metrics-server. `kubectl top` and autoscaling need this API. If not set,
    # true.
    resource_metrics: bool | msgspec.UnsetType = msgspec.UNSET
    # The name under which [`kubus kind`](../guides/kind.md) created the cluster.
    kind_name: str | msgspec.UnsetType = msgspec.UNSET
    # Record [traces](../guides/debugging.md#tracing) from the start, as after `kubus trace --on`. If not set, false.
    tracing: bool | msgspec.UnsetType = msgspec.UNSET
    # Plugins and profiles of the scheduler.
    scheduler: SchedulerConfig | msgspec.UnsetType = msgspec.UNSET
    # The built-in [StorageClass](../guides/storage.md) to make the default. If not set, a new cluster has `standard`.
    default_storage_class: Literal["standard", "virtual-disk"] | msgspec.UnsetType = msgspec.UNSET
    # Whether the class `standard` creates [virtual disks](chaos.md#virtual-disks).
    virtual_disks: bool | msgspec.UnsetType = msgspec.UNSET
    # The type of the PersistentVolumes that the built-in StorageClasses create. The default is local, because
    # [backup agents](../guides/storage.md#backup-and-moving) skip hostPath volumes.
    volume_type: Literal["hostPath", "local"] | msgspec.UnsetType = msgspec.UNSET
    # Create the workloads coredns and kube-proxy. Requires `mirror_pods`. If not set, false.
    system_workloads: bool | msgspec.UnsetType = msgspec.UNSET
    # What a fork cannot reach of the cluster from which it was copied.
    original: OriginalConfig | msgspec.UnsetType = msgspec.UNSET

    @property
    def feature_set(self) -> features.FeatureSet:
        """Return the cluster's Kubernetes version, gates and APIs. Raises FeatureError."""
        version = features.UNRECORDED_VERSION if self.kubernetes_version is msgspec.UNSET else self.kubernetes_version
        return features.FeatureSet.of(str(version), self.feature_gates or {}, self.runtime_config or {})

    @property
    def may_have_real_proxy(self) -> bool:
        """Whether some node forwards the traffic of Services, including a node that can join from another machine."""
        nodes = (*self.nodes.values(), *(pool.node for pool in self.pools.values()))
        return any(node.runtime != "simulated" and ("proxy" in node.roles or node.address) for node in nodes)

    @property
    def uses_python_path(self) -> bool:
        """Whether the config names a custom actor or a scheduler plugin."""
        nodes = (*self.nodes.values(), *(pool.node for pool in self.pools.values()))
        return any(node.actors for node in nodes) or bool(self.scheduler and self.scheduler.plugins)

    def takes_snapshots(self, *, is_service: bool) -> bool:
        """Return whether the cluster takes scheduled snapshots."""
        if self.snapshots and self.snapshots.enabled is not None:
            return self.snapshots.enabled
        return is_service and self.state.backend != "etcd"


def cluster_config_from_settings(settings: dict[str, Any]) -> ClusterConfig:
    """Return the cluster config from an actor's settings."""
    return msgspec.convert(settings["cluster"], ClusterConfig)


def node_config_from_settings(settings: dict[str, Any]) -> NodeConfig:
    """Return the config of an actor's node from its settings."""
    return msgspec.convert(settings["node"], NodeConfig)
