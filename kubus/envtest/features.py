"""The version, feature gates and admission plugins that the flags of `kube-apiserver` select."""

from typing import get_args

from kubus.api.admission_plugins import (
    ALWAYS_ADMIT,
    ALWAYS_ENABLED_PLUGINS,
    DEFAULT_PLUGINS,
    MISSING_PLUGINS,
    NODE_RESTRICTION,
)
from kubus.api.config import OptionalAdmissionPlugin
from kubus.api.features import DEFAULT_VERSION, FeatureError, FeatureSet, parse_version
from kubus.envtest.flags import StartError, Values

OPTIONAL_PLUGINS = frozenset(get_args(OptionalAdmissionPlugin))
INACTIVE_PLUGINS = OPTIONAL_PLUGINS | MISSING_PLUGINS | {ALWAYS_ADMIT}  # disabling one of them changes nothing


def gate_settings(values: Values) -> dict[str, bool]:
    return {name.removeprefix("kube:"): is_enabled for name, is_enabled in values.switches("feature-gates").items()}


def select_gates(values: Values) -> FeatureSet:
    """Return the version and the feature gates. Raises StartError."""
    try:
        version = parse_version(values.text("emulated-version", DEFAULT_VERSION).removeprefix("kube="))
    except FeatureError as error:
        raise StartError(f"--emulated-version: {error}") from error
    try:
        return FeatureSet.of(version, gate_settings(values))
    except FeatureError as error:
        raise StartError(f"--feature-gates: {error}") from error


def select_admission_plugins(values: Values) -> tuple[list[str], list[str]]:
    """Return the optional plugins to enable, and Kubus' default plugins to disable. Raises StartError."""
    enabled, disabled = set(values.items("enable-admission-plugins")), set(values.items("disable-admission-plugins"))
    if both := enabled & disabled:
        raise StartError(f"--enable-admission-plugins and --disable-admission-plugins both name {_join(both)}")
    switchable = OPTIONAL_PLUGINS | DEFAULT_PLUGINS | {NODE_RESTRICTION, ALWAYS_ADMIT}
    if unknown := enabled - switchable - ALWAYS_ENABLED_PLUGINS:
        raise StartError(f"--enable-admission-plugins: Kubus does not have {_join(unknown)}")
    if fixed := disabled - switchable - MISSING_PLUGINS:
        raise StartError(f"--disable-admission-plugins: Kubus cannot disable {_join(fixed)}")
    return sorted(enabled & OPTIONAL_PLUGINS), sorted(disabled | ({NODE_RESTRICTION} - enabled))


def _join(names: set[str]) -> str:
    return ", ".join(sorted(names))
