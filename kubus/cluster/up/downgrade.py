"""Refuses to start a cluster with an older Kubernetes version that would hide or drop some of its data."""

from pathlib import Path

from kubus.actors.apiserver.resources.losses import find_losses
from kubus.actors.apiserver.storage.encryption.offline import KeyFile, decrypt_objects
from kubus.actors.state.snapshots.offline import UnreadableStateError, read_stopped_member
from kubus.api.config import ClusterConfig
from kubus.cluster.backup.snapshot_restore import ENCRYPTION_CONFIG_PATH
from kubus.cluster.control_plane.founders import members_with_data
from kubus.cluster.up.changes import ConfigChangeError
from kubus.path_checks import path_exists

MAX_LISTED_LOSSES = 10  # so that the message fits a screen


def check_downgrade(data_dir: Path, existing_version: str, config: ClusterConfig) -> None:
    """Raise ConfigChangeError unless this machine's stored objects fit the config. The datastore must be stopped."""
    refusal = f"cannot downgrade from Kubernetes {existing_version} to {config.feature_set.version}"
    if config.state.backend == "etcd":
        raise ConfigChangeError(f"{refusal}, because Kubus cannot check the objects in an external etcd")
    own, named = data_dir / ENCRYPTION_CONFIG_PATH, config.apiserver.encryption_provider_config
    keys = KeyFile(own) if path_exists(own) else None, KeyFile(data_dir / named) if named else None
    for member in members_with_data(data_dir):
        try:
            store = read_stopped_member(data_dir / "actors" / member).machine.store
        except UnreadableStateError as error:
            raise ConfigChangeError(f"{refusal}: {error}") from error
        decrypted = decrypt_objects({entry.key: entry.value for entry in store.current_key_values()}, *keys)
        if decrypted.problems:
            raise ConfigChangeError(f"{refusal}: {decrypted.problems[0]}")
        if losses := find_losses(decrypted.objects, config):
            if len(losses) > MAX_LISTED_LOSSES:
                losses[MAX_LISTED_LOSSES:] = [f"and {len(losses) - MAX_LISTED_LOSSES} more"]
            advice = f"Start the cluster with version {existing_version}, and remove these objects or fields first"
            raise ConfigChangeError("\n  ".join([f"{refusal}, which would lose:", *losses]) + f"\n{advice}")
