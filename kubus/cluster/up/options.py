"""The options of `kubus up`."""

from dataclasses import dataclass
from pathlib import Path

from kubus.api.config import ClusterConfig


@dataclass(frozen=True)
class UpOptions:
    """The config and options that the cluster is started with."""

    config: ClusterConfig
    data_dir: Path
    begun: float  # monotonic time at which the command started
    detached: bool = False  # if true, output goes to the supervisor's log
    here: tuple[str, ...] = ()  # the nodes that run on this machine; empty means all
    join: bool = False  # new control-plane nodes join an existing cluster instead of bootstrapping one
    joining: tuple[str, ...] = ()  # the state actors that join
    outdated: tuple[str, ...] = ()  # those whose data from before a reset this start has moved away
    bundle: Path | None = None  # the bundle file with this machine's credentials
    min_ready_timeout_s: float = 0.0  # extends the time that the cluster has to become ready
