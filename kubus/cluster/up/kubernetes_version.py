"""Chooses the Kubernetes version with which a cluster starts.

A saved config names its version unless that is `UNRECORDED_VERSION`, so that releases without the key can read it.

A snapshot from an etcd client records no version, so it is restored with the config's version or the default.
"""

from pathlib import Path

import msgspec

from kubus.api import features
from kubus.api.config import ClusterConfig
from kubus.cluster.up.records import last_config_path, recorded_config_if_readable
from kubus.runtime.config import ConfigError


def version_of(saved: ClusterConfig) -> str:
    """Return the version of a config from a data directory, a snapshot or a bundle. Raises ConfigError."""
    try:
        return features.parse_version(str(saved.kubernetes_version or features.UNRECORDED_VERSION))
    except features.FeatureError as error:
        raise ConfigError(str(error)) from error


def existing_version(data_dir: Path) -> str:
    """Return the version of the cluster in a data directory, or "" if there is no cluster. Raises ConfigError."""
    if recorded := recorded_config_if_readable(data_dir):
        return version_of(recorded)
    return features.UNRECORDED_VERSION if last_config_path(data_dir) else ""


def is_older(version: str, other: str) -> bool:
    return features.VERSIONS.index(version) < features.VERSIONS.index(other)


def with_version(config: ClusterConfig, *, requested: str | None = None, existing: str = "") -> ClusterConfig:
    """Return the config in the form in which it is saved. Raises ConfigError if its gates do not fit the version.

    The version is the first that is set of `requested`, the config's, `existing` and the default.
    """
    chosen = requested or config.kubernetes_version or existing or features.DEFAULT_VERSION
    try:
        version = msgspec.structs.replace(config, kubernetes_version=chosen).feature_set.version
    except features.FeatureError as error:
        raise ConfigError(str(error)) from error
    is_implied = version == features.UNRECORDED_VERSION
    return msgspec.structs.replace(config, kubernetes_version=msgspec.UNSET if is_implied else version)


def resolve_version(
    config: ClusterConfig, data_dir: Path, requested: str | None, *, is_from_bundle: bool
) -> ClusterConfig:
    """Return the config with the version for a start in a data directory. Raises ConfigError."""
    existing = existing_version(data_dir)
    if is_from_bundle and not requested:  # the bundle may predate an upgrade of this machine
        requested = existing if existing and is_older(version_of(config), existing) else version_of(config)
    return with_version(config, requested=requested, existing=existing)
