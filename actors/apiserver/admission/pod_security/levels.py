"""Parses a namespace's Pod Security policy (a level and version per mode) from its labels and the cluster defaults.

Setting an invalid label is rejected. If one exists anyway, an invalid `enforce` level is treated as restricted, and an
invalid `audit` or `warn` level as privileged.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace

LABEL_PREFIX = "pod-security.kubernetes.io/"
PRIVILEGED, BASELINE, RESTRICTED = "privileged", "baseline", "restricted"
LEVELS = (PRIVILEGED, BASELINE, RESTRICTED)
MODES = ("enforce", "audit", "warn")
LATEST_VERSION = 10_000  # `latest` is newer than every version


@dataclass(frozen=True, slots=True)
class LevelVersion:
    level: str = PRIVILEGED
    minor: int = LATEST_VERSION

    def __str__(self) -> str:
        return f"{self.level}:{'latest' if self.minor == LATEST_VERSION else f'v1.{self.minor}'}"


@dataclass(frozen=True, slots=True)
class Policy:
    enforce: LevelVersion = LevelVersion()
    audit: LevelVersion = LevelVersion()
    warn: LevelVersion = LevelVersion()

    @property
    def is_fully_privileged(self) -> bool:
        """Return whether the enforce, audit and warn levels are all privileged, so that no check runs."""
        return self.enforce.level == self.audit.level == self.warn.level == PRIVILEGED

    def __str__(self) -> str:
        found = ((mode, getattr(self, mode)) for mode in MODES)
        return ", ".join(f"{mode}={one}" for mode, one in found if one.level != PRIVILEGED)


PRIVILEGED_POLICY = Policy()


def has_policy_labels(labels: Mapping[str, str]) -> bool:
    """Return whether any label is a Pod Security label."""
    return any(key.startswith(LABEL_PREFIX) for key in labels)


def namespace_policy(
    labels: Mapping[str, str], defaults: Policy = PRIVILEGED_POLICY
) -> tuple[Policy, list[tuple[str, str, str]]]:
    """Return the Pod Security policy that a namespace's labels select, and (label, value, message) for invalid ones."""
    policy, label_errors = parse_policy_labels(labels, defaults)
    enforce, warn = policy.enforce, policy.warn
    lacks_warn_label = labels.get(LABEL_PREFIX + "enforce") in LEVELS and LABEL_PREFIX + "warn" not in labels
    if lacks_warn_label and LEVELS.index(enforce.level) > LEVELS.index(warn.level):
        # Without a warn label, warn at the enforce level, because workload resources are never enforced.
        minor = warn.minor if LABEL_PREFIX + "warn-version" in labels else enforce.minor
        policy = replace(policy, warn=LevelVersion(enforce.level, minor))
    return policy, label_errors


def parse_policy_labels(
    labels: Mapping[str, str], defaults: Policy = PRIVILEGED_POLICY
) -> tuple[Policy, list[tuple[str, str, str]]]:
    """Parse a namespace's Pod Security labels into a policy and a list of errors. Missing labels use `defaults`."""
    found: dict[str, LevelVersion] = {}
    label_errors: list[tuple[str, str, str]] = []
    for mode in MODES:
        key, default = LABEL_PREFIX + mode, getattr(defaults, mode)
        level, version = labels.get(key), labels.get(f"{key}-version")
        minor = default.minor if version is None else _parse_minor_version(version)
        if level is not None and level not in LEVELS:
            label_errors.append((key, level, f"must be one of {', '.join(LEVELS)}"))
            level = RESTRICTED if mode == "enforce" else PRIVILEGED
        if minor is None:
            label_errors.append((f"{key}-version", version or "", 'must be "latest" or "v1.x"'))
            minor = LATEST_VERSION
        found[mode] = LevelVersion(level or default.level, minor)
    return Policy(**found), label_errors


def _parse_minor_version(version: str) -> int | None:
    if version == "latest":
        return LATEST_VERSION
    match = re.fullmatch(r"v1\.(0|[1-9][0-9]{0,3})", version)
    return int(match[1]) if match else None
