"""The Kubernetes version of a cluster, with the gates and APIs that the cluster sets."""

import functools
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from kubus.api.features import tables
from kubus.api.features.tables import VERSIONS

Switches = tuple[tuple[str, bool], ...]


class FeatureError(ValueError):
    """A version, feature gate or API is unknown, or Kubus cannot provide it as requested."""


class FeatureSet(NamedTuple):
    """An immutable and hashable value. `of` creates one from settings that have not been checked."""

    version: str
    gates: Switches = ()
    runtime_config: Switches = ()

    @classmethod
    def of(
        cls, version: str, gates: Mapping[str, bool] | None = None, runtime_config: Mapping[str, bool] | None = None
    ) -> FeatureSet:
        """Raises FeatureError."""
        switches = tuple(sorted((gates or {}).items())), tuple(sorted((runtime_config or {}).items()))
        feature_set = cls(parse_version(version), *switches)
        if gates and (problems := [problem for _, problem in find_gate_problems(feature_set)]):
            raise FeatureError("; ".join(problems))
        if runtime_config:
            _check_runtime_config(feature_set)
        return feature_set

    @property
    def minor(self) -> int:
        return tables.minor_of(self.version)

    @property
    def git_version(self) -> str:
        return f"v{self.version}.0"

    def enabled(self, name: str) -> bool:
        """Return the value of a gate or an ungated change. Raises KeyError for a name that is in neither table."""
        return _values(self)[name]

    def values(self) -> Mapping[str, bool]:
        """Return the value of every gate and ungated change."""
        return _values(self)

    def allows(self, api: tables.Api) -> bool:
        """Return whether the gates allow an API to be served."""
        return not api.needs_gate or self.enabled(api.gate)

    def serves(self, group_version: str, resource: str) -> bool:
        """Return whether clients can use a built-in resource or subresource, such as `pods/resize`."""
        apis = _apis()
        api = apis.get((group_version, resource)) or apis.get((group_version, "*"))
        if api is None:
            return True
        state = tables.state_in(self.version, api.history)
        if state in ("", "removed") or not self.allows(api):
            return False
        settings = dict(self.runtime_config)
        keys = (f"{group_version}/{resource.partition('/')[0]}", group_version)
        return next((settings[key] for key in keys if key in settings), state == "on")


def parse_version(text: str) -> str:
    """Return the minor version in "1.33", "v1.33" or "1.33.4". Raises FeatureError if it is not supported."""
    parts = text.removeprefix("v").split(".", 2)
    version = ".".join(parts[:2])
    if version not in VERSIONS or not parts[-1].isdecimal():
        raise FeatureError(f"Kubernetes version {text!r} is not supported; use one of {', '.join(VERSIONS)}")
    return version


@functools.cache
def _values(feature_set: FeatureSet) -> dict[str, bool]:
    defaults = {name: gate.default(feature_set.version) for name, gate in tables.read_gates().items()}
    return defaults | tables.read_changes(feature_set.version) | dict(feature_set.gates)


@functools.cache
def _apis() -> dict[tuple[str, str], tables.Api]:
    return {(api.group_version, api.resource): api for api in tables.read_apis()}


def find_gate_problems(feature_set: FeatureSet) -> Iterator[tuple[str, str]]:
    """Yield the name of each gate that cannot have its value, with the reason."""
    gates, settings = tables.read_gates(), dict(feature_set.gates)
    for name, is_enabled in feature_set.gates:
        if name not in gates:
            problem = f"Kubus does not support the feature gate {name}"
        elif not (problem := _gate_problem(gates[name], feature_set.version, is_enabled=is_enabled)):
            continue
        del settings[name]
        yield name, problem
    values = _values(feature_set._replace(gates=tuple(settings.items())))
    for name, gate in gates.items():
        for needed in gate.needs:
            if {name, needed} & settings.keys() and values[name] and not values[needed]:
                yield name, f"the feature gate {name} needs {needed}; enable both or disable both"


def find_gates_without_effect(settings: Mapping[str, bool]) -> list[str]:
    """Return the enabled gates whose features Kubus lacks. A version accepts those that it enables by default."""
    gates = tables.read_gates() if settings else {}
    return [name for name, gate in gates.items() if settings.get(name) and gate.support == "off"]


def _gate_problem(gate: tables.Gate, version: str, *, is_enabled: bool) -> str:
    if not gate.stage(version):
        return f"Kubernetes {version} does not have the feature gate {gate.name}"
    refusal = f"the feature gate {gate.name} cannot be {'enabled' if is_enabled else 'disabled'}"
    if gate.stage(version) == "locked" and is_enabled != gate.default(version):
        return f"{refusal} in Kubernetes {version}"
    if gate.support == "off" and is_enabled and gate.default(version):
        return ""  # the same as no entry. Configs are stored, so a correction of the support must not invalidate one.
    possible = {"switch": is_enabled, "on": True, "off": False, "internal": gate.default(version)}
    if is_enabled != possible[gate.support]:
        return f"{refusal} in Kubus"
    if is_enabled and gate.lacks_api(version):
        return f"{refusal}, because Kubus does not serve the API that it has in Kubernetes {version}"
    return ""


def _check_runtime_config(feature_set: FeatureSet) -> None:
    """Accept the APIs that are off by default in this version, and that Kubus implements."""
    version = feature_set.version
    optional = tables.optional_apis(version)
    for key, is_enabled in feature_set.runtime_config:
        apis = [api for api in optional if key in api.config_keys]
        if not apis:
            choices = ", ".join(sorted({api.group_version for api in optional})) or "no API"
            raise FeatureError(f"Kubus cannot switch the API {key} in Kubernetes {version}; it can switch {choices}")
        if is_enabled and not any(map(feature_set.allows, apis)):
            raise FeatureError(f"the API {key} needs the feature gate {apis[0].gate}")
