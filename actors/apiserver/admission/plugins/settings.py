"""Admission settings from the cluster config: the optional plugins to enable, and the AdmissionConfiguration.

Only the PodSecurity section of an AdmissionConfiguration (defaults and exemptions) is supported. It is read at startup.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from kubus.actors.apiserver.admission.pod_security.levels import (
    LABEL_PREFIX,
    MODES,
    PRIVILEGED_POLICY,
    Policy,
    parse_policy_labels,
)
from kubus.actors.apiserver.authentication.config_files import (
    InvalidConfigurationError,
    check_kind,
    expect_fields,
    expect_list,
    load_configuration,
)
from kubus.api import names
from kubus.api.config import AccessConfig, ApiServerConfig

API_VERSIONS = ("apiserver.config.k8s.io/v1",)
POD_SECURITY = "PodSecurity"
POD_SECURITY_VERSIONS = ("pod-security.admission.config.k8s.io/v1",)


@dataclass(frozen=True, slots=True)
class PodSecurityConfig:
    """The PodSecurity configuration: the policy for unlabeled namespaces, and the exemptions."""

    defaults: Policy = PRIVILEGED_POLICY
    namespaces: frozenset[str] = frozenset()
    usernames: frozenset[str] = frozenset()
    runtime_classes: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class AdmissionSettings:
    plugins: frozenset[str] = frozenset()  # optional plugins that are enabled
    pod_security: PodSecurityConfig = PodSecurityConfig()
    disabled: frozenset[str] = frozenset()  # default plugins that are disabled, which only `kubus envtest` does
    has_quota_controller: bool = True  # if false, a ResourceQuota is enforced only as its status describes it


def load_admission_settings(config: ApiServerConfig, data_dir: Path) -> AdmissionSettings:
    """Return the admission settings of a cluster config. Raises InvalidConfigurationError if they are invalid."""
    plugins = frozenset(config.enable_admission_plugins)
    if config.admission is None:
        return AdmissionSettings(plugins)
    parse = partial(parse_admission_config, data_dir=data_dir)
    return AdmissionSettings(plugins, load_configuration(config.admission, data_dir, "admission", parse))


def parse_admission_config(source: Any, name: str, data_dir: Path) -> PodSecurityConfig:
    """Parse an AdmissionConfiguration. Raises InvalidConfigurationError, with `name` as the source in its message."""
    found = check_kind(source, name, "AdmissionConfiguration", API_VERSIONS, ("plugins",))
    pod_security = PodSecurityConfig()
    for i, one in enumerate(expect_list(found.get("plugins"), f"{name}: plugins")):
        at = f"{name}: plugins[{i}]"
        fields = expect_fields(one, at, ("name", "path", "configuration"))
        if fields.get("name") != POD_SECURITY:
            raise InvalidConfigurationError(
                f"{at}.name: {fields.get('name')!r} cannot be configured; only {POD_SECURITY} can"
            )
        if path := fields.get("path"):
            file = AccessConfig(config_file=str(path))
            pod_security = load_configuration(file, data_dir, "admission", _parse_pod_security_config)
        else:
            pod_security = _parse_pod_security_config(fields.get("configuration"), at)
    return pod_security


def _parse_pod_security_config(source: Any, at: str) -> PodSecurityConfig:
    known = ("defaults", "exemptions")
    found = check_kind(source, at, "PodSecurityConfiguration", POD_SECURITY_VERSIONS, known)
    modes = tuple(field for mode in MODES for field in (mode, f"{mode}-version"))
    defaults = expect_fields(found.get("defaults"), f"{at}: defaults", modes)
    policy, label_errors = parse_policy_labels(
        {LABEL_PREFIX + mode: value for mode, value in defaults.items() if value}
    )
    if label_errors:
        label, value, reason = label_errors[0]
        raise InvalidConfigurationError(f"{at}: defaults.{label.removeprefix(LABEL_PREFIX)}: {value!r} {reason}")
    exempt = expect_fields(found.get("exemptions"), f"{at}: exemptions", ("usernames", "runtimeClasses", "namespaces"))
    return PodSecurityConfig(
        policy,
        _parse_name_list(exempt.get("namespaces"), f"{at}: exemptions.namespaces", names.dns_label),
        _parse_name_list(
            exempt.get("usernames"), f"{at}: exemptions.usernames", lambda name: [] if name else ["is empty"]
        ),
        _parse_name_list(exempt.get("runtimeClasses"), f"{at}: exemptions.runtimeClasses", names.dns_subdomain),
    )


def _parse_name_list(source: Any, at: str, check: Callable[[str], list[str]]) -> frozenset[str]:
    found = expect_list(source, at)
    for i, name in enumerate(found):
        if not isinstance(name, str) or (problem := check(name)):
            raise InvalidConfigurationError(
                f"{at}[{i}]: {name!r} {problem[0] if isinstance(name, str) else 'must be a string'}"
            )
    return frozenset(found)
