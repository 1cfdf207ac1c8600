"""Admission settings from the cluster config: the optional plugins to enable, and the AdmissionConfiguration.

The configuration is read at startup. As in Kubernetes, a section does not enable its plugin.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec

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
from kubus.actors.apiserver.resources.kinds.pods.placement import validate_tolerations
from kubus.actors.apiserver.resources.validation.field import invalid
from kubus.api import errors, names
from kubus.api.config import AccessConfig, ApiServerConfig
from kubus.api.meta import Object

API_VERSIONS = ("apiserver.config.k8s.io/v1",)
POD_SECURITY_VERSIONS = ("pod-security.admission.config.k8s.io/v1",)
TOLERATION_VERSIONS = ("podtolerationrestriction.admission.k8s.io/v1alpha1",)
EVENT_LIMIT_VERSIONS = ("eventratelimit.admission.k8s.io/v1alpha1",)
DEFAULT_EVENT_BUCKETS = 4096  # for each limit, as in Kubernetes; a bucket that was dropped starts full again


@dataclass(frozen=True, slots=True)
class PodSecurityConfig:
    """The PodSecurity configuration: the policy for unlabeled namespaces, and the exemptions."""

    defaults: Policy = PRIVILEGED_POLICY
    namespaces: frozenset[str] = frozenset()
    usernames: frozenset[str] = frozenset()
    runtime_classes: frozenset[str] = frozenset()


class TolerationFields(msgspec.Struct, rename="camel", forbid_unknown_fields=True, omit_defaults=True):
    """The types of a toleration that does not come from an API object, and so has passed no schema."""

    key: str = ""
    operator: str = ""
    value: str = ""
    effect: str = ""
    toleration_seconds: int | None = None


@dataclass(frozen=True, slots=True)
class TolerationConfig:
    """The PodTolerationRestriction configuration, for namespaces that lack the corresponding annotation."""

    default: tuple[Object, ...] = ()
    whitelist: tuple[Object, ...] = ()  # empty allows all


class EventLimit(msgspec.Struct, rename="camel", forbid_unknown_fields=True, frozen=True):
    """One limit of the EventRateLimit configuration."""

    type: Literal["Server", "Namespace", "User", "SourceAndObject"]
    qps: Annotated[int, msgspec.Meta(gt=0)]
    burst: Annotated[int, msgspec.Meta(gt=0)]
    cache_size: Annotated[int, msgspec.Meta(ge=0)] = 0

    @property
    def max_buckets(self) -> int:
        return self.cache_size or DEFAULT_EVENT_BUCKETS


@dataclass(frozen=True, slots=True)
class AdmissionSettings:
    plugins: frozenset[str] = frozenset()  # optional plugins that are enabled
    pod_security: PodSecurityConfig = PodSecurityConfig()
    disabled: frozenset[str] = frozenset()  # default plugins that are disabled, which only `kubus envtest` does
    has_quota_controller: bool = True  # if false, a ResourceQuota is enforced only as its status describes it
    node_selectors: Mapping[str, dict[str, str]] = field(default_factory=dict)  # the PodNodeSelector configuration
    tolerations: TolerationConfig = TolerationConfig()
    event_limits: tuple[EventLimit, ...] = ()


def load_admission_settings(config: ApiServerConfig, data_dir: Path) -> AdmissionSettings:
    """Return the admission settings of a cluster config. Raises InvalidConfigurationError if they are invalid."""
    return AdmissionSettings(frozenset(config.enable_admission_plugins), **_load_sections(config, data_dir))


def check_inline_settings(config: ApiServerConfig) -> None:
    """Check a config that has no `admission.config_file`. Raises InvalidConfigurationError.

    Sections with a `path` are skipped, because their files need to exist only on the machines of the API servers.
    """
    _load_sections(config, None)


def _load_sections(config: ApiServerConfig, data_dir: Path | None) -> dict[str, Any]:
    file = config.admission.config_file if config.admission else ""
    parse = partial(parse_admission_config, directory=(data_dir / file).parent if data_dir and file else data_dir)
    sections = load_configuration(config.admission, data_dir or Path(), "admission", parse) if config.admission else {}
    if "EventRateLimit" in config.enable_admission_plugins and sections.get("event_limits", ()) == ():
        raise InvalidConfigurationError(
            "apiserver.enable_admission_plugins: EventRateLimit needs limits in an AdmissionConfiguration"
        )
    return sections


def parse_admission_config(source: Any, name: str, directory: Path | None) -> dict[str, Any]:
    """Return the fields of AdmissionSettings that an AdmissionConfiguration sets.

    A section's `path` is relative to `directory`. Without a directory, the field of such a section is None.
    Raises InvalidConfigurationError, with `name` as the source in its message.
    """
    found = check_kind(source, name, "AdmissionConfiguration", API_VERSIONS, ("plugins",))
    sections = {}
    for i, one in enumerate(expect_list(found.get("plugins"), f"{name}: plugins")):
        at = f"{name}: plugins[{i}]"
        fields = expect_fields(one, at, ("name", "path", "configuration"))
        if (plugin := str(fields.get("name"))) not in SECTIONS:
            raise InvalidConfigurationError(
                f"{at}.name: {plugin!r} cannot be configured; only {', '.join(SECTIONS)} can"
            )
        setting, parse = SECTIONS[plugin]
        if path := fields.get("path"):
            file = AccessConfig(config_file=str(path))
            sections[setting] = load_configuration(file, directory, "admission", parse) if directory else None
        else:
            sections[setting] = parse(fields.get("configuration"), at)
    return sections


def parse_node_selector(text: str) -> dict[str, str]:
    """Parse a list such as `disk=ssd,zone=a`. Raises ValueError, with Kubernetes' message."""
    selector = {}
    for pair in text.split(",") if text else ():
        parts = pair.split("=")
        if len(parts) != 2:
            raise ValueError(f"invalid selector: [{' '.join(parts)}]")
        key, value = map(str.strip, parts)
        if wrong := names.qualified_name(key):
            raise ValueError(errors.format_causes([invalid("<nil>", key, "; ".join(wrong))]))
        if wrong := names.label_value(value):
            raise ValueError(errors.format_causes([invalid(f"[{key}]", value, "; ".join(wrong))]))
        selector[key] = value
    return selector


def _convert(source: Any, target: Any, at: str) -> Any:
    try:
        return msgspec.convert(source, target)
    except msgspec.ValidationError as error:
        raise InvalidConfigurationError(f"{at}: {error}") from error


def _parse_node_selector_config(source: Any, at: str) -> dict[str, dict[str, str]]:
    name = "podNodeSelectorPluginConfig"
    texts = expect_fields(source, at, ("apiVersion", "kind", name)).get(name)
    selectors = {}
    for key, text in _convert(texts or {}, dict[str, str | None], f"{at}: {name}").items():
        try:
            selectors[key] = parse_node_selector(text or "")
        except ValueError as error:
            raise InvalidConfigurationError(f"{at}: {name}.{key}: {error}") from error
    return selectors


def _parse_toleration_config(source: Any, at: str) -> TolerationConfig:
    lists = ("default", "whitelist")
    found, parsed = check_kind(source, at, "Configuration", TOLERATION_VERSIONS, lists), {}
    for name in lists:
        tolerations = msgspec.to_builtins(_convert(found.get(name) or [], list[TolerationFields], f"{at}: {name}"))
        if causes := validate_tolerations(tolerations, name):
            raise InvalidConfigurationError(f"{at}: {errors.format_causes(causes)}")
        parsed[name] = tuple(tolerations)
    return TolerationConfig(**parsed)


def _parse_event_limits(source: Any, at: str) -> tuple[EventLimit, ...]:
    limits = check_kind(source, at, "Configuration", EVENT_LIMIT_VERSIONS, ("limits",)).get("limits")
    return _convert(limits or [], tuple[EventLimit, ...], f"{at}: limits")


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


# For each plugin that takes a configuration: its field of AdmissionSettings, and its parser.
SECTIONS: dict[str, tuple[str, Callable[[Any, str], Any]]] = {
    "EventRateLimit": ("event_limits", _parse_event_limits),
    "PodNodeSelector": ("node_selectors", _parse_node_selector_config),
    "PodSecurity": ("pod_security", _parse_pod_security_config),
    "PodTolerationRestriction": ("tolerations", _parse_toleration_config),
}
