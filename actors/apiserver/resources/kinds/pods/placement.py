"""Validation for label and node selectors, affinity, taints, tolerations and topology spread constraints."""

from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.actors.apiserver.resources.validation.metadata import validate_labels
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object

_NODE_OPERATORS = ("In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt")
LABEL_OPERATORS = ("In", "NotIn", "Exists", "DoesNotExist")
_TAINT_EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
_TOLERATION_OPERATORS = ("Equal", "Exists")
_WHEN_UNSATISFIABLE_VALUES = ("DoNotSchedule", "ScheduleAnyway")
REQUIRED_TERMS = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED_TERMS = "preferredDuringSchedulingIgnoredDuringExecution"


def validate_scheduling_constraints(spec: Object, path: str) -> list[Cause]:
    causes = validate_labels(spec.get("nodeSelector"), f"{path}.nodeSelector")
    affinity = spec.get("affinity") or {}
    causes += _validate_node_affinity(affinity.get("nodeAffinity") or {}, f"{path}.affinity.nodeAffinity")
    for name in ("podAffinity", "podAntiAffinity"):
        causes += _validate_pod_affinity(affinity.get(name) or {}, f"{path}.affinity.{name}")
    causes += validate_tolerations(spec.get("tolerations"), f"{path}.tolerations")
    return causes + _validate_topology_spread(
        spec.get("topologySpreadConstraints"), f"{path}.topologySpreadConstraints"
    )


def validate_label_selector(selector: Object | None, path: str) -> list[Cause]:
    if not selector:
        return []
    causes = validate_labels(selector.get("matchLabels"), f"{path}.matchLabels")
    for i, term in enumerate(selector.get("matchExpressions") or ()):
        at = f"{path}.matchExpressions[{i}]"
        causes += validate_match_expression(term, at, LABEL_OPERATORS) + validate_label_requirement(term, at)
    return causes


def validate_label_requirement(term: Object, at: str, *, checks_values: bool = True) -> list[Cause]:
    """Validate that the key of a selector requirement is a label key, and that its values are label values."""
    causes = field.to_causes(f"{at}.key", term.get("key", ""), names.qualified_name(term.get("key", "")))
    for i, value in enumerate(term.get("values") or () if checks_values else ()):
        causes += field.to_causes(f"{at}.values[{i}]", value, names.label_value(value))
    return causes


def validate_match_expression(term: Object, at: str, operators: tuple[str, ...]) -> list[Cause]:
    operator, values = term.get("operator", ""), term.get("values") or ()
    if operator not in operators:
        return [field.invalid(f"{at}.operator", operator, "not a valid selector operator")]
    if operator in ("In", "NotIn") and not values:
        return [field.required(f"{at}.values", "must be specified when `operator` is 'In' or 'NotIn'")]
    if operator in ("Exists", "DoesNotExist") and values:
        return [field.forbidden(f"{at}.values", "may not be specified when `operator` is 'Exists' or 'DoesNotExist'")]
    if operator in ("Gt", "Lt") and len(values) != 1:
        detail = "must be specified single value when `operator` is 'Lt' or 'Gt'"
        return [field.required(f"{at}.values", detail)]
    return []


def validate_node_selector(selector: Object, path: str) -> list[Cause]:
    terms = selector.get("nodeSelectorTerms")
    if not terms:
        return [field.required(f"{path}.nodeSelectorTerms", "must have at least one node selector term")]
    causes, checks_values = [], features.enabled("NodeSelectorValueValidation")
    for i, term in enumerate(terms):
        causes += _validate_node_selector_term(term, f"{path}.nodeSelectorTerms[{i}]", checks_values=checks_values)
    return causes


def _validate_node_selector_term(term: Object, path: str, *, checks_values: bool) -> list[Cause]:
    causes = []
    for i, expression in enumerate(term.get("matchExpressions") or ()):
        at = f"{path}.matchExpressions[{i}]"
        causes += validate_match_expression(expression, at, _NODE_OPERATORS)
        causes += validate_label_requirement(expression, at, checks_values=checks_values)
    for i, expression in enumerate(term.get("matchFields") or ()):
        at = f"{path}.matchFields[{i}]"
        operator, values = expression.get("operator", ""), expression.get("values") or ()
        if operator not in ("In", "NotIn"):
            causes.append(field.invalid(f"{at}.operator", operator, "not a valid selector operator"))
        elif len(values) != 1:
            detail = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector"
            causes.append(field.required(f"{at}.values", detail))
        if expression.get("key") != "metadata.name":
            causes.append(field.invalid(f"{at}.key", expression.get("key", ""), "not a valid field selector key"))
            continue
        for j, value in enumerate(values):
            causes += field.to_causes(f"{at}.values[{j}]", value, names.dns_subdomain(value))
    return causes


def _validate_node_affinity(affinity: Object, path: str) -> list[Cause]:
    """Validate the preferred terms of a node affinity. Their values do not have to be valid label values."""
    causes = []
    for i, term in enumerate(affinity.get(PREFERRED_TERMS) or ()):
        at = f"{path}.{PREFERRED_TERMS}[{i}]"
        causes += _validate_weight(term, at)
        causes += _validate_node_selector_term(term.get("preference") or {}, f"{at}.preference", checks_values=False)
    return causes


def _validate_weight(term: Object, at: str) -> list[Cause]:
    weight = term.get("weight", 0)
    return [] if 1 <= weight <= 100 else [field.invalid(f"{at}.weight", weight, "must be in the range 1-100")]


def _validate_pod_affinity(affinity: Object, path: str) -> list[Cause]:
    causes = []
    for i, term in enumerate(affinity.get(REQUIRED_TERMS) or ()):
        causes += _validate_pod_affinity_term(term, f"{path}.{REQUIRED_TERMS}[{i}]")
    for i, term in enumerate(affinity.get(PREFERRED_TERMS) or ()):
        at = f"{path}.{PREFERRED_TERMS}[{i}]"
        causes += _validate_weight(term, at)
        causes += _validate_pod_affinity_term(term.get("podAffinityTerm") or {}, f"{at}.podAffinityTerm")
    return causes


def _validate_pod_affinity_term(term: Object, at: str) -> list[Cause]:
    causes = []
    for namespace in term.get("namespaces") or ():
        causes += field.to_causes(f"{at}.namespace", namespace, names.dns_label(namespace))
    selector, keys, others = term.get("labelSelector"), term.get("matchLabelKeys"), term.get("mismatchLabelKeys")
    causes += _validate_label_keys(keys, f"{at}.matchLabelKeys", selector)
    causes += _validate_label_keys(others, f"{at}.mismatchLabelKeys", selector)
    causes += _validate_label_keys_not_in_selector(keys, selector, at)
    for i, key in enumerate(keys or ()):
        if key in (others or ()):
            detail = "exists in both matchLabelKeys and mismatchLabelKeys"
            causes.append(field.invalid(f"{at}.matchLabelKeys[{i}]", key, detail))
    key = term.get("topologyKey", "")
    if not key:
        causes.append(field.required(f"{at}.topologyKey", "can not be empty"))
    return causes + field.to_causes(f"{at}.topologyKey", key, names.qualified_name(key))


def _validate_label_keys(keys: list[str] | None, at: str, selector: Object | None) -> list[Cause]:
    if not keys:
        return []
    if selector is None:
        return [field.forbidden(at, "must not be specified when labelSelector is not set")]
    causes = []
    for i, key in enumerate(keys):
        causes += field.to_causes(f"{at}[{i}]", key, names.qualified_name(key))
    return causes


def _validate_label_keys_not_in_selector(keys: list[str] | None, selector: Object | None, at: str) -> list[Cause]:
    """Reject a key that is both in matchLabelKeys and in the labelSelector that the user wrote."""
    named = {*((selector or {}).get("matchLabels") or ())}
    places = {key: i for i, key in enumerate(keys or ())}
    causes = []
    for term in (selector or {}).get("matchExpressions") or ():
        key = term.get("key", "")
        if key in places and key in named:
            detail = "exists in both matchLabelKeys and labelSelector"
            causes.append(field.invalid(f"{at}[{places[key]}]", key, detail))
        named.add(key)
    return causes


def merge_label_keys(spec: Object, labels: dict[str, str]) -> None:
    """Merge matchLabelKeys and mismatchLabelKeys into the label selectors of a new Pod, using the Pod's labels.

    See KEP-3633 for affinity, and KEP-3243 (MatchLabelKeysInPodTopologySpreadSelectorMerge) for topology spread.
    """
    affinity = spec.get("affinity") or {}
    for name in ("podAffinity", "podAntiAffinity"):
        of_kind = affinity.get(name) or {}
        weighted = [one.get("podAffinityTerm") or {} for one in of_kind.get(PREFERRED_TERMS) or ()]
        for term in (*weighted, *(of_kind.get(REQUIRED_TERMS) or ())):
            _merge_keys_into_selector(term, "matchLabelKeys", "In", labels)
            _merge_keys_into_selector(term, "mismatchLabelKeys", "NotIn", labels)
    for constraint in spec.get("topologySpreadConstraints") or ():
        if features.enabled("MatchLabelKeysInPodTopologySpreadSelectorMerge"):
            _merge_keys_into_selector(constraint, "matchLabelKeys", "In", labels)


def _merge_keys_into_selector(term: Object, name: str, operator: str, labels: dict[str, str]) -> None:
    """Add a requirement for each label key to the labelSelector of a scheduling term, if the term has a selector."""
    selector, keys = term.get("labelSelector"), [key for key in term.get(name) or () if key in labels]
    if selector is None or not keys:
        return
    made = [{"key": key, "operator": operator, "values": [labels[key]]} for key in keys]
    selector["matchExpressions"] = [*(selector.get("matchExpressions") or ()), *made]


def validate_tolerations(tolerations: list[dict] | None, path: str) -> list[Cause]:
    causes = []
    for i, toleration in enumerate(tolerations or ()):
        at, key = f"{path}[{i}]", toleration.get("key", "")
        operator, effect = toleration.get("operator", ""), toleration.get("effect", "")
        if key:
            causes += field.to_causes(f"{at}.key", key, names.qualified_name(key))
        elif operator != "Exists":
            detail = 'operator must be Exists when `key` is empty, which means "match all values and all keys"'
            causes.append(field.invalid(f"{at}.operator", operator, detail))
        if toleration.get("tolerationSeconds") is not None and effect != "NoExecute":
            detail = "effect must be 'NoExecute' when `tolerationSeconds` is set"
            causes.append(field.invalid(f"{at}.effect", effect, detail))
        causes += field.one_of(f"{at}.operator", operator or "Equal", _TOLERATION_OPERATORS)
        if operator == "Exists" and toleration.get("value"):
            detail = "value must be empty when `operator` is 'Exists'"
            causes.append(field.invalid(f"{at}.operator", toleration["value"], detail))
        elif operator in ("", "Equal"):
            value = toleration.get("value", "")
            if wrong := names.label_value(value):
                causes.append(field.invalid(f"{at}.operator", value, ";".join(wrong)))
        if effect:
            causes += field.one_of(f"{at}.effect", effect, _TAINT_EFFECTS, keep_order=True)
    return causes


def _validate_topology_spread(constraints: list[dict] | None, path: str) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[tuple[str, str]] = set()
    for i, constraint in enumerate(constraints or ()):
        at = f"{path}[{i}]"
        if constraint.get("maxSkew", 0) <= 0:
            causes.append(field.invalid(f"{at}.maxSkew", constraint.get("maxSkew", 0), "must be greater than zero"))
        if not constraint.get("topologyKey"):
            causes.append(field.required(f"{at}.topologyKey", "can not be empty"))
        when = constraint.get("whenUnsatisfiable", "")
        causes += field.one_of(f"{at}.whenUnsatisfiable", when, _WHEN_UNSATISFIABLE_VALUES)
        if constraint.get("minDomains", 1) <= 0:
            causes.append(field.invalid(f"{at}.minDomains", constraint["minDomains"], "must be greater than zero"))
        if "minDomains" in constraint and when != "DoNotSchedule":
            detail = f"can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {when}"
            causes.append(field.invalid(f"{at}.minDomains", constraint["minDomains"], detail))
        pair = (constraint.get("topologyKey", ""), when)
        if pair in seen:
            causes.append(field.duplicate(f"{at}.{{topologyKey, whenUnsatisfiable}}", f"{{{pair[0]}, {when}}}"))
        seen.add(pair)
        for name in ("nodeAffinityPolicy", "nodeTaintsPolicy"):
            if name in constraint:
                causes += field.one_of(f"{at}.{name}", constraint[name], ("Honor", "Ignore"))
        selector, keys = constraint.get("labelSelector"), constraint.get("matchLabelKeys")
        causes += _validate_label_keys(keys, f"{at}.matchLabelKeys", selector)
        if features.enabled("MatchLabelKeysInPodTopologySpreadSelectorMerge"):
            causes += _validate_label_keys_not_in_selector(keys, selector, at)
        else:
            causes += _validate_unmerged_label_keys(keys or [], selector or {}, at)
    return causes


def _validate_unmerged_label_keys(keys: list[str], selector: Object, at: str) -> list[Cause]:
    selected = {
        *(selector.get("matchLabels") or ()),
        *(term.get("key") for term in selector.get("matchExpressions") or ()),
    }
    detail = "exists in both matchLabelKeys and labelSelector"
    return [field.invalid(f"{at}.matchLabelKeys[{i}]", key, detail) for i, key in enumerate(keys) if key in selected]


def validate_taints(taints: list[dict] | None, path: str) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[tuple] = set()
    for i, taint in enumerate(taints or ()):
        at, key = f"{path}[{i}]", taint.get("key", "")
        causes += field.to_causes(f"{at}.key", key, names.qualified_name(key))
        causes += field.to_causes(f"{at}.value", taint.get("value", ""), names.label_value(taint.get("value", "")))
        causes += field.validate_required_enum(f"{at}.effect", taint.get("effect", ""), _TAINT_EFFECTS, keep_order=True)
        identity = (key, taint.get("effect"))
        if identity in seen:
            detail = "taints must be unique by key and effect pair"
            causes.append(field.duplicate(at, go_structs.format_struct(taint, "core_v1.Taint"), detail))
        seen.add(identity)
    return causes


def validate_preemption_policy(policy: str, path: str) -> list[Cause]:
    return field.validate_required_enum(path, policy, ("PreemptLowerPriority", "Never"), keep_order=True)
