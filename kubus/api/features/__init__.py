"""Kubernetes versions as data. Code asks `enabled` for a feature gate, and never compares version numbers.

gates.txt     every feature gate with its stages, defaults and fields, and its support in Kubus
changes.txt   names for the changes that Kubernetes made without a gate
apis.txt      the API resources that depend on the version, a gate or `runtime_config`
tables        the readers of these files
fields        drops the fields of gates that are off
feature_set   `FeatureSet`, the version and the settings of one cluster

An actor calls `activate` when it starts. The value belongs to the actor's environment, so simulated clusters of
different versions can share an interpreter. A module-level cache of anything that depends on a gate must therefore have
`current()` in its key, and no module may ask for a gate while it is imported.
"""

import contextlib
from collections.abc import Iterator, Mapping

from kubus.api.features.feature_set import FeatureError, FeatureSet, parse_version
from kubus.api.features.tables import VERSIONS
from kubus.runtime import environment

__all__ = ["DEFAULT_VERSION", "UNRECORDED_VERSION", "VERSIONS", "FeatureError", "FeatureSet", "activate", "current",
           "enabled", "parse_version", "using"]  # fmt: skip

# Of a new cluster: the newest whose release notes are all in tests/simulated/upstream_changes/ledger/.
DEFAULT_VERSION = "1.37"
UNRECORDED_VERSION = "1.36"  # of a cluster whose saved config names none; releases up to 0.5.0 had only this version


class _Active:
    feature_set = FeatureSet(DEFAULT_VERSION)
    values: Mapping[str, bool] | None = None  # those of `feature_set`, because one request asks for a dozen


def current() -> FeatureSet:
    return environment.current().local(_Active).feature_set


def enabled(name: str) -> bool:
    """Return the value of a feature gate, or of an ungated change, in the cluster of the calling actor."""
    active = environment.current().local(_Active)
    if active.values is None:
        active.values = active.feature_set.values()
    return active.values[name]


def activate(feature_set: FeatureSet) -> None:
    active = environment.current().local(_Active)
    active.feature_set, active.values = feature_set, None


@contextlib.contextmanager
def using(feature_set: FeatureSet) -> Iterator[None]:
    """Activate a feature set temporarily, in a command or a test."""
    previous = current()
    activate(feature_set)
    try:
        yield
    finally:
        activate(previous)
