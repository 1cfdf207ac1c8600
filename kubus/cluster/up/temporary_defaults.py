"""The settings in which a temporary cluster differs from a lasting one, unless its config or an option sets them.

`kubus run`, pytest, `kubus explore` and `temporary_cluster` all get them by passing --temporary to `kubus up`.
"""

from pathlib import Path

from msgspec import UNSET
from msgspec.structs import replace

from kubus.api.config import ClusterConfig
from kubus.cluster.machine.simulate import has_real_nodes
from kubus.cluster.placement import is_multi_machine


def with_temporary_defaults(config: ClusterConfig, data_dir: Path) -> ClusterConfig:
    """Keep a test's Pods from the machine's files, and let a power loss discard what they have not synced."""
    if not has_real_nodes(config):
        return config
    if config.private_host_paths is UNSET:
        config = replace(config, private_host_paths=True)
    has_chosen_storage = config.virtual_disks is not UNSET or config.default_storage_class is not UNSET
    if not has_chosen_storage and not is_multi_machine(config) and _can_create_disks(data_dir):
        config = replace(config, virtual_disks=True)
    return config


def _can_create_disks(data_dir: Path) -> bool:
    from kubus.node import disk_images  # a simulated cluster does not need it

    return disk_images.can_create(data_dir)
