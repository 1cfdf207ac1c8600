"""The range of each number in a cluster's config. Rules that relate two settings are in the modules that check them."""

from collections.abc import Mapping

import msgspec

from kubus.api import config
from kubus.api.addresses import PORTS_PER_NODE
from kubus.api.config import ClusterConfig
from kubus.api.integers import MAX_INT32
from kubus.api.network_config import NetworkConfig
from kubus.runtime.config import LoadedConfig
from kubus.runtime.user_files.documents import KeyPath

Range = tuple[float, float]  # the lowest and the highest value

MAX_PORT = 65535
MAX_PROCESSES = 16  # per API server; each process handles every change, so more add little throughput
MAX_HISTORY_MB = 1024  # `kubus history` searches all of it within one request
MAX_NODES = 10_000  # per simulated kubelet; twice the cluster size that Kubernetes supports
MAX_POOL_SIZE = 1000  # per pool; each local node needs at least one process
MAX_SEGMENT_BYTES = 1 << 30  # a segment is allocated in full when it is created
MAX_LOG_BYTES = 1 << 40  # more write-ahead log than any start could replay

# Counts and seconds become int32 fields of API objects, and some programs mishandle higher user IDs.
ZERO_OR_MORE: Range = (0, MAX_INT32)
ONE_OR_MORE: Range = (1, MAX_INT32)
PERIOD_S: Range = (0.01, MAX_INT32)  # work that repeats more often would occupy a core
PORT_OR_FREE: Range = (0, MAX_PORT)
PERCENT: Range = (0, 100)

# By section and field. The range of a map applies to each of its values.
RANGES: Mapping[type, Mapping[str, Range]] = {
    ClusterConfig: {"control_plane_user": ZERO_OR_MORE, "custom_actor_user": ZERO_OR_MORE},
    NetworkConfig: {"node_cidr_mask": (0, 30), "node_cidr_mask_ipv6": (0, 128)},
    config.ApiServerConfig: {
        "port": PORT_OR_FREE,
        "processes": (1, MAX_PROCESSES),
        "shutdown_delay_s": ZERO_OR_MORE,
        "max_requests_inflight": ONE_OR_MORE,
        "event_ttl_s": ZERO_OR_MORE,
        "history_size_mb": (0, MAX_HISTORY_MB),
    },
    config.AuditConfig: {"max_size_mb": ZERO_OR_MORE, "max_backups": ZERO_OR_MORE, "max_age_days": ZERO_OR_MORE},
    config.BalancerConfig: {"port": PORT_OR_FREE},
    config.EtcdConfig: {"port": PORT_OR_FREE, "progress_notify_s": PERIOD_S},
    config.StateConfig: {
        "segment_bytes": (1, MAX_SEGMENT_BYTES),
        "snapshot_every_bytes": (1, MAX_LOG_BYTES),
        "compact_every_s": ONE_OR_MORE,
    },
    config.ControllerConfig: {
        "node_monitor_period_s": PERIOD_S,
        "node_monitor_grace_period_s": PERIOD_S,
        "pod_eviction_toleration_s": ONE_OR_MORE,
        "horizontal_pod_autoscaler_sync_period_s": PERIOD_S,
        "lease_duration_s": PERIOD_S,
        "renew_deadline_s": PERIOD_S,
        "retry_period_s": PERIOD_S,
    },
    config.NodeConfig: {"count": (1, MAX_NODES), "bus_port": (1, MAX_PORT + 1 - PORTS_PER_NODE)},
    config.KubeletConfig: {
        "lease_duration_s": ONE_OR_MORE,
        "lease_renew_s": PERIOD_S,
        "status_period_s": PERIOD_S,
        "max_pods": ONE_OR_MORE,
        "max_container_restart_period_s": PERIOD_S,
        "eviction_soft_grace_period_s": PERIOD_S,
        "eviction_pressure_transition_period_s": ZERO_OR_MORE,
        "eviction_max_pod_grace_period_s": ZERO_OR_MORE,
        "image_gc_high_threshold_percent": PERCENT,
        "image_gc_low_threshold_percent": PERCENT,
        "pod_pids_limit": (-1, MAX_INT32),
        "shutdown_grace_period_s": ZERO_OR_MORE,
        "shutdown_grace_period_critical_pods_s": ZERO_OR_MORE,
        "port": PORT_OR_FREE,
        "start_latency_ms": ZERO_OR_MORE,
        "node_status_max_images": (-1, MAX_INT32),
        "container_log_max_files": (2, MAX_INT32),
    },
    config.PriorityGrace: {"priority": (-MAX_INT32 - 1, MAX_INT32), "shutdown_grace_period_s": ZERO_OR_MORE},
    config.PortMappingConfig: {"node_port": (1, MAX_PORT), "host_port": PORT_OR_FREE},
    config.PoolConfig: {
        "count": (0, MAX_POOL_SIZE),
        "min": (0, MAX_POOL_SIZE),
        "max": (0, MAX_POOL_SIZE),
        "replace_after_s": PERIOD_S,
        "idle_after_s": PERIOD_S,
    },
    config.SnapshotsConfig: {"interval_s": ONE_OR_MORE, "retention": ONE_OR_MORE, "hook_timeout_s": ONE_OR_MORE},
}


def check_ranges(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Raise ConfigError for the first number that is outside its range."""
    _check_value(loaded, loaded.value, (), None)


def _check_value(loaded: LoadedConfig[ClusterConfig], value: object, place: KeyPath, allowed: Range | None) -> None:
    if isinstance(value, msgspec.Struct):
        ranges = RANGES.get(type(value), {})
        for name, key in zip(value.__struct_fields__, value.__struct_encode_fields__, strict=True):
            _check_value(loaded, getattr(value, name), (*place, key), ranges.get(name))
    elif isinstance(value, dict | list):
        for index, item in value.items() if isinstance(value, dict) else enumerate(value):
            _check_value(loaded, item, (*place, index), allowed)
    elif allowed is not None and isinstance(value, int | float) and not allowed[0] <= value <= allowed[1]:
        raise loaded.error(place, f"expected {allowed[0]} to {allowed[1]}, got {str(value).removesuffix('.0')}")
