"""Reads a KubeSchedulerConfiguration into profiles, each of which is the policy for one `spec.schedulerName`.

The plugins of a profile are merged as in kube-scheduler. The profile's `multiPoint` changes the default plugins, and
each extension point then changes the result for itself. Custom plugins count as default plugins with the weight 1.

A setting that Kubus does not implement is accepted with its default value. Another value gets a warning if it only
tunes kube-scheduler, and is an error if it would change the policy.
"""

import copy
import json
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from kubus.runtime.config import suggest_key
from kubus.runtime.user_files.documents import KeyPath

API_VERSION, KIND = "kubescheduler.config.k8s.io/v1", "KubeSchedulerConfiguration"
DEFAULT_SCHEDULER_NAME = "default-scheduler"
MAX_PLUGIN_WEIGHT = 2**31 - 1  # the field is an int32
MAX_RESOURCE_WEIGHT = 100  # as in kube-scheduler

EXTENSION_POINTS = ("preEnqueue", "queueSort", "preFilter", "filter", "postFilter", "preScore", "score",
                    "reserve", "permit", "preBind", "bind", "postBind")  # fmt: skip
_FILTER, _SCORE, _RESERVE = ("preFilter", "filter"), ("preScore", "score"), ("reserve", "preBind")
# The extension points at which each plugin of kube-scheduler can be enabled.
BUILTIN_PLUGINS: dict[str, tuple[str, ...]] = {
    "SchedulingGates": ("preEnqueue",),
    "PrioritySort": ("queueSort",),
    "NodeUnschedulable": ("filter",),
    "NodeName": ("filter",),
    "TaintToleration": ("filter", *_SCORE),
    "NodeAffinity": (*_FILTER, *_SCORE),
    "NodePorts": _FILTER,
    "NodeResourcesFit": (*_FILTER, *_SCORE),
    "VolumeRestrictions": _FILTER,
    "NodeVolumeLimits": _FILTER,
    "VolumeBinding": (*_FILTER, *_SCORE, *_RESERVE),
    "VolumeZone": _FILTER,
    "PodTopologySpread": (*_FILTER, *_SCORE),
    "InterPodAffinity": (*_FILTER, *_SCORE),
    "DynamicResources": ("preEnqueue", *_FILTER, "postFilter", "score", *_RESERVE),
    "DefaultPreemption": ("preEnqueue", "postFilter"),
    "NodeResourcesBalancedAllocation": _SCORE,
    "ImageLocality": ("score",),
    "DefaultBinder": ("bind",),
    "NodeDeclaredFeatures": _FILTER,
}
CUSTOM_PLUGIN_POINTS = ("filter", "score")
# Any other plugin has the weight 1.
DEFAULT_WEIGHTS = {"TaintToleration": 3, "NodeAffinity": 2, "PodTopologySpread": 2, "InterPodAffinity": 2,
                   "DynamicResources": 2}  # fmt: skip
# The scheduling cycle is built around these plugins. Only their `score` and `postFilter` can be disabled.
REQUIRED_PLUGINS = ("SchedulingGates", "PrioritySort", "NodeResourcesFit", "VolumeRestrictions", "VolumeBinding",
                    "VolumeZone", "DynamicResources", "DefaultBinder")  # fmt: skip
DEFAULT_RESOURCE_WEIGHTS = (("cpu", 1), ("memory", 1))

# kube-scheduler no longer has these, and ignores them in a list of disabled plugins.
REMOVED_PLUGINS = ("AzureDiskLimits", "CinderLimits", "EBSLimits", "GCEPDLimits", "SelectorSpread")


class _Unimplemented(NamedTuple):
    default: Any
    why_harmless: str = ""  # empty if another value would change the policy


_PERCENTAGE = "percentageOfNodesToScore"
_OWN_TIMES, _NO_PROFILER = "Kubus has fixed delays and timeouts", "Kubus does not have Go's profiler"
_UNIMPLEMENTED_FIELDS = {
    "clientConnection": _Unimplemented({}, "Kubus connects its scheduler"),
    "leaderElection": _Unimplemented({}, "Kubus elects the leader"),
    "delayCacheUntilActive": _Unimplemented(False, "Kubus decides when its scheduler loads objects"),
    "parallelism": _Unimplemented(16, "Kubus evaluates all nodes at once"),
    "podInitialBackoffSeconds": _Unimplemented(1, _OWN_TIMES),
    "podMaxBackoffSeconds": _Unimplemented(10, _OWN_TIMES),
    "enableProfiling": _Unimplemented(True, _NO_PROFILER),
    "enableContentionProfiling": _Unimplemented(True, _NO_PROFILER),
    "extenders": _Unimplemented([]),
}
_UNIMPLEMENTED_ARGUMENTS = {
    "DefaultPreemption": {
        "minCandidateNodesPercentage": _Unimplemented(10, "Kubus chooses the number of candidates"),
        "minCandidateNodesAbsolute": _Unimplemented(100, "Kubus chooses the number of candidates"),
    },
    "DynamicResources": {
        "filterTimeout": _Unimplemented("10s", _OWN_TIMES),
        "bindingTimeout": _Unimplemented("10m0s", _OWN_TIMES),
    },
    "InterPodAffinity": {
        "hardPodAffinityWeight": _Unimplemented(1),
        "ignorePreferredTermsOfExistingPods": _Unimplemented(False),
    },
    "NodeAffinity": {"addedAffinity": _Unimplemented({})},
    "NodeResourcesBalancedAllocation": {
        "resources": _Unimplemented([{"name": name, "weight": weight} for name, weight in DEFAULT_RESOURCE_WEIGHTS])
    },
    "NodeResourcesFit": {"ignoredResources": _Unimplemented([]), "ignoredResourceGroups": _Unimplemented([])},
    "PodTopologySpread": {"defaultingType": _Unimplemented("System"), "defaultConstraints": _Unimplemented([])},
    "VolumeBinding": {
        "bindTimeoutSeconds": _Unimplemented(600, _OWN_TIMES),
        "shape": _Unimplemented([{"utilization": 0, "score": 10}, {"utilization": 100, "score": 0}]),
    },
}
_TYPE_NAMES = {bool: "true or false", int: "an integer from 0", str: "a string", list: "a list", dict: "a map"}


@dataclass(frozen=True, slots=True, eq=False)
class Profile:
    name: str
    filters: frozenset[str]
    post_filters: frozenset[str]
    weights: Mapping[str, int]  # of the enabled score plugins
    prefers_most_allocated: bool = False
    resource_weights: tuple[tuple[str, int], ...] = DEFAULT_RESOURCE_WEIGHTS
    # The enabled custom plugins and their arguments. Their classes are not known here, so `filters` and `weights` can
    # name one that lacks the method.
    custom_plugins: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    explicit_plugins: tuple[tuple[str, str], ...] = ()  # (extension point, plugin) that the profile itself enables


class InvalidProfilesError(Exception):
    """A KubeSchedulerConfiguration is invalid or unsupported. `problems` has each key path with its message."""

    def __init__(self, problems: list[tuple[KeyPath, str]]) -> None:
        super().__init__("; ".join(f"{'.'.join(map(str, place))}: {problem}" for place, problem in problems))
        self.problems = problems


def parse_profiles(document: Any, custom_plugins: Collection[str] = ()) -> dict[str, Profile]:
    """Return the profiles by scheduler name, or the default one for None. Raises InvalidProfilesError."""
    return _Parser(custom_plugins).parse(document)


def without_tuning(document: Any, warn: Callable[[KeyPath, str], None], custom_plugins: Collection[str] = ()) -> Any:
    """Warn about each setting that has no effect, and return a copy without them. Raises InvalidProfilesError."""
    parser = _Parser(custom_plugins)
    parser.parse(document)
    result = copy.deepcopy(document)
    for place, reason in parser.ignored:
        warn(place, f"has no effect, because {reason}")
        parent = result
        for key in place[:-1]:
            parent = parent[key]
        parent.pop(place[-1], None)  # with a YAML alias, two places have one parent
    return result


class _Parser:
    """Records each problem and continues with a default value, so that one run reports all problems."""

    def __init__(self, custom_plugins: Collection[str]) -> None:
        self.problems: list[tuple[KeyPath, str]] = []
        self.ignored: list[tuple[KeyPath, str]] = []  # with the reasons
        self._custom = custom_plugins
        self._points = BUILTIN_PLUGINS | dict.fromkeys(custom_plugins, CUSTOM_PLUGIN_POINTS)

    def parse(self, document: Any) -> dict[str, Profile]:
        document = {"apiVersion": API_VERSION, "kind": KIND} if document is None else document
        fields = self._fields(document, (), "apiVersion", "kind", "profiles", _PERCENTAGE, *_UNIMPLEMENTED_FIELDS)
        self._check_unimplemented(fields, (), _UNIMPLEMENTED_FIELDS)
        self._check_constant(fields.get("apiVersion"), ("apiVersion",), API_VERSION)
        self._check_constant(fields.get("kind"), ("kind",), KIND)
        self._check_percentage(fields, ())
        known = ("schedulerName", "plugins", "pluginConfig", _PERCENTAGE)
        entries = list(self._entries(fields.get("profiles") or [{}], ("profiles",), *known))
        profiles: dict[str, Profile] = {}
        for place, entry in entries:
            name = entry.get("schedulerName", DEFAULT_SCHEDULER_NAME if len(entries) == 1 else "")
            if not isinstance(name, str) or not name or name in profiles:
                self._report((*place, "schedulerName"), "expected a name that no other profile has")
            self._check_percentage(entry, place)
            profiles[str(name)] = self._parse_profile(str(name), entry, place)
        if self.problems:
            raise InvalidProfilesError(self.problems)
        return profiles

    def _parse_profile(self, name: str, entry: dict[str, Any], place: KeyPath) -> Profile:
        at = (*place, "plugins")
        sets = self._fields(entry.get("plugins"), at, "multiPoint", *EXTENSION_POINTS)
        defaults = {plugin: DEFAULT_WEIGHTS.get(plugin, 1) for plugin in self._points}
        kept, added = self._parse_plugin_set(sets, at, "multiPoint", defaults)
        enabled, explicit = {}, []
        for point in EXTENSION_POINTS:
            inherited = {plugin: weight for plugin, weight in (kept | added).items() if point in self._points[plugin]}
            inherited, own = self._parse_plugin_set(sets, at, point, inherited)
            enabled[point] = inherited | own
            explicit += [(point, plugin) for plugin in own]
        self._check_enabled_plugins(enabled, at)
        arguments = self._parse_plugin_config(entry.get("pluginConfig"), (*place, "pluginConfig"))
        custom = [plugin for plugin in self._custom if plugin in enabled["filter"] | enabled["score"]]
        return Profile(
            name,
            frozenset(enabled["filter"]),
            frozenset(enabled["postFilter"]),
            enabled["score"],
            *self._parse_scoring_strategy(*arguments.get("NodeResourcesFit", ({}, place))),
            {plugin: arguments.get(plugin, ({}, place))[0] for plugin in custom},
            tuple(explicit),
        )

    def _parse_plugin_set(
        self, sets: dict[str, Any], place: KeyPath, point: str, inherited: dict[str, int]
    ) -> tuple[dict[str, int], dict[str, int]]:
        """Return the weights of the inherited plugins that a set does not disable, and of those that it enables."""
        place = (*place, point)
        fields = self._fields(sets.get(point), place, "enabled", "disabled")
        disabled = dict(self._plugins(fields.get("disabled"), (*place, "disabled"), "weight", is_disabling=True))
        enabled: dict[str, int] = {}
        for name, (entry, at) in self._plugins(fields.get("enabled"), (*place, "enabled"), "weight"):
            if name in enabled:
                self._report(at, f"{name} is listed twice")
            elif point != "multiPoint" and point not in self._points[name]:
                self._report(at, f"{name} is not a {point} plugin")
            enabled[name] = self._weight(entry, at, MAX_PLUGIN_WEIGHT)
        return {name: weight for name, weight in inherited.items() if disabled.keys().isdisjoint((name, "*"))}, enabled

    def _check_enabled_plugins(self, enabled: dict[str, dict[str, int]], place: KeyPath) -> None:
        for name, points in BUILTIN_PLUGINS.items():
            off = [point for point in points if name not in enabled[point]]
            if name in REQUIRED_PLUGINS and (needed := [p for p in off if p not in (*_SCORE, "postFilter")]):
                self._report(place, f"Kubus cannot disable {name} at {', '.join(needed)}; enable it")
                continue
            for first, second in (_FILTER, _SCORE):
                if first in off and second not in off:
                    self._report(place, f"{name} is disabled at {first}; also disable it at {second}")
            if name == "NodeAffinity" and "filter" in off and "preFilter" not in off:  # which rejects nodes too
                self._report(place, f"{name} is disabled at filter; also disable it at preFilter")

    def _parse_plugin_config(self, value: Any, place: KeyPath) -> dict[str, tuple[dict[str, Any], KeyPath]]:
        """Return the arguments of each plugin, and their key path."""
        found: dict[str, tuple[dict[str, Any], KeyPath]] = {}
        for name, (entry, at) in self._plugins(value, place, "args"):
            if name in found:
                self._report(at, f"{name} is listed twice")
            at = (*at, "args")
            arguments = self._typed(entry.get("args"), at, dict, "a map")
            found[name] = arguments if name in self._custom else self._builtin_arguments(name, arguments, at), at
        return found

    def _builtin_arguments(self, plugin: str, arguments: dict[str, Any], place: KeyPath) -> dict[str, Any]:
        unimplemented = _UNIMPLEMENTED_ARGUMENTS.get(plugin, {})
        implemented = ["scoringStrategy"] if plugin == "NodeResourcesFit" else []
        fields = self._fields(arguments, place, "apiVersion", "kind", *implemented, *unimplemented)
        for key, expected in (("apiVersion", API_VERSION), ("kind", f"{plugin}Args")):
            self._check_constant(fields.get(key, expected), (*place, key), expected)
        self._check_unimplemented(fields, place, unimplemented)
        return fields

    def _check_unimplemented(self, fields: dict[str, Any], place: KeyPath, known: Mapping[str, _Unimplemented]) -> None:
        for key, (default, why_harmless) in known.items():
            value, at = fields.get(key, default), (*place, key)
            if type(value) is not type(default) or (isinstance(value, int) and value < 0):
                self._report(at, f"expected {_TYPE_NAMES[type(default)]}")
            elif value in (default, [], ""):  # kube-scheduler replaces an empty value with the default
                continue
            elif why_harmless:
                self.ignored.append((at, why_harmless))
            else:
                problem = f"Kubus does not support a value other than {json.dumps(default)}"
                self._report(at, f"{problem}; remove it, or write that policy as a plugin in scheduler.plugins")

    def _parse_scoring_strategy(
        self, fields: dict[str, Any], place: KeyPath
    ) -> tuple[bool, tuple[tuple[str, int], ...]]:
        place = (*place, "scoringStrategy")
        strategy = self._fields(fields.get("scoringStrategy", {"type": "LeastAllocated"}), place, "type", "resources")
        self._check_constant(strategy.get("type"), (*place, "type"), "LeastAllocated", "MostAllocated")
        weights = []
        for at, entry in self._entries(strategy.get("resources"), (*place, "resources"), "name", "weight"):
            name = str(entry.get("name", ""))
            if name not in ("cpu", "memory", "ephemeral-storage") and not (
                "/" in name or name.startswith("hugepages-")
            ):
                expected = "cpu, memory, ephemeral-storage, hugepages-SIZE or an extended resource"
                self._report((*at, "name"), f"expected {expected}, got {name!r}")
            weights.append((name, self._weight(entry, at, MAX_RESOURCE_WEIGHT)))
        return strategy.get("type") == "MostAllocated", tuple(weights) or DEFAULT_RESOURCE_WEIGHTS

    def _plugins(
        self, value: Any, place: KeyPath, other_key: str, *, is_disabling: bool = False
    ) -> Iterator[tuple[str, tuple[dict[str, Any], KeyPath]]]:
        """Yield the name, fields and key path of each entry of a list that names a known plugin."""
        for at, entry in self._entries(value, place, "name", other_key):
            name = str(entry.get("name", ""))
            if name in self._points or (is_disabling and name in ("*", *REMOVED_PLUGINS)):
                yield name, (entry, at)
            else:
                hint = suggest_key(name, self._points)
                self._report(at, f"{name!r} is neither built in nor listed in scheduler.plugins; {hint}")

    def _weight(self, entry: dict[str, Any], place: KeyPath, most: int) -> int:
        """A weight that is missing or 0 means 1, and not the plugin's default weight."""
        weight = entry.get("weight", 0)
        if type(weight) is not int or not 0 <= weight <= most:
            self._report((*place, "weight"), f"expected an integer from 1 to {most}, got {weight!r}")
            return 1
        return weight or 1

    def _check_percentage(self, fields: dict[str, Any], place: KeyPath) -> None:
        percentage, at = fields.get(_PERCENTAGE, 0), (*place, _PERCENTAGE)
        if percentage not in range(101):
            self._report(at, f"expected an integer from 0 to 100, got {percentage!r}")
        elif percentage not in (0, 100):  # 0 leaves the choice to the scheduler
            self.ignored.append((at, "Kubus scores all nodes"))

    def _check_constant(self, value: Any, place: KeyPath, *allowed: str) -> None:
        if value not in allowed:
            self._report(place, f"expected {' or '.join(allowed)}, got {'nothing' if value is None else repr(value)}")

    def _entries(self, value: Any, place: KeyPath, *known: str) -> Iterator[tuple[KeyPath, dict[str, Any]]]:
        for index, item in enumerate(self._typed(value, place, list, "a list")):
            if isinstance(item, dict):
                yield (*place, index), self._fields(item, (*place, index), *known)
            else:
                self._report((*place, index), f"expected a map such as {{{known[0]}: NAME}}")

    def _fields(self, value: Any, place: KeyPath, *known: str) -> dict[str, Any]:
        """Return the fields of a map. As in Go, a null field counts as missing."""
        fields = self._typed(value, place, dict, "a map")
        for key in fields:
            if key not in known:
                self._report((*place, key), f"Kubus does not support this field; {suggest_key(str(key), known)}")
        return {key: item for key, item in fields.items() if item is not None}

    def _typed[T](self, value: Any, place: KeyPath, kind: type[T], description: str) -> T:
        if value is not None and not isinstance(value, kind):
            self._report(place, f"expected {description}")
        return value if isinstance(value, kind) else kind()

    def _report(self, place: KeyPath, problem: str) -> None:
        self.problems.append((place, problem))


DEFAULT_PROFILE = parse_profiles(None)[DEFAULT_SCHEDULER_NAME]
