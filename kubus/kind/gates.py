"""Checks the feature gates and APIs of a translated config, one by one, so that all problems are reported."""

from kubus.api.features import FeatureSet, tables
from kubus.api.features.feature_set import find_gate_problems
from kubus.kind.draft import Draft

API_CHECK_COST = 2000  # each check reads the table of APIs, which takes as long as this many bytes of patches
UNREAD_ONCE_DEPRECATED = ("InPlacePodVerticalScalingAllocatedStatus",)  # Kubernetes accepts them, but ignores them


def translate_gates_and_apis(draft: Draft) -> None:
    feature_set = _valid_gates(draft)
    draft.config["feature_gates"] = dict(feature_set.gates)
    if switches := draft.config.pop("runtime_config", None):
        draft.config["runtime_config"] = _valid_apis(draft, feature_set, switches)


def _valid_gates(draft: Draft) -> FeatureSet:
    version, values = draft.config["kubernetes_version"], draft.config["feature_gates"]
    if values.get("AllAlpha") is False:  # the default
        del values["AllAlpha"]
    gates = tables.read_gates() if values else {}
    for name in [name for name in values if name in gates and gates[name].support == "internal"]:
        if values.pop(name) != gates[name].default(version):
            draft.warn(f"featureGates: {name}", "has no effect, because it selects code that only Kubernetes has")
    for name in [name for name in values if name in gates and gates[name].support == "off"]:
        if values[name] and gates[name].stage(version) and gates[name].default(version):  # the same as no entry
            del values[name]
            draft.warn(f"featureGates: {name}", f"is the default of Kubernetes {version}, but Kubus lacks the feature")
    for name in [name for name in UNREAD_ONCE_DEPRECATED if name in values]:
        if gates[name].stage(version) == "deprecated":
            del values[name]
            draft.warn(f"featureGates: {name}", f"has no effect, as in Kubernetes {version}")
    feature_set = FeatureSet(version, tuple(sorted(values.items())))
    problems = list(find_gate_problems(feature_set)) if values else []
    for _, problem in problems:
        draft.reject("featureGates", f"{problem}; remove the gate, or select another version with --image")
    if not problems:
        return feature_set
    # The APIs are checked against the remaining gates, unless these depend on a rejected one.
    rejected = dict(problems)
    remaining = FeatureSet(version, tuple(pair for pair in feature_set.gates if pair[0] not in rejected))
    return FeatureSet(version) if any(find_gate_problems(remaining)) else remaining


def _valid_apis(draft: Draft, feature_set: FeatureSet, switches: dict[str, bool]) -> dict[str, bool]:
    from kubus.envtest import flags, options  # loads the API server's resources

    selected: dict[str, bool] = {}
    for name in sorted(switches, key=lambda name: (not name.startswith("api/"), name)):  # the specific ones override
        draft.spend(API_CHECK_COST)
        names = [name, "api/beta"] if name == "api/all" and "api/beta" in switches else [name]
        values = flags.Values({"runtime-config": [f"{each}={switches[each]}" for each in names]})
        try:
            selected |= options.select_apis(values, feature_set, has_nodes=True)
        except flags.StartError as error:
            draft.reject("runtimeConfig", f"{str(error).removeprefix('--runtime-config: ')}; remove the entry")
            continue
        for warning in options.find_warnings(values):
            draft.warn("runtimeConfig", warning.removeprefix("--runtime-config: "))
    return selected
