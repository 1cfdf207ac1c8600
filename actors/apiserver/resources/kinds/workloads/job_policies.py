"""Validation for a Job's podFailurePolicy, successPolicy, podReplacementPolicy and per-index backoff limit."""

from kubus.actors.apiserver.resources.kinds.workloads.job_status import (
    InvalidIndexesError,
    parse_intervals,
    validate_max_failed_indexes,
)
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.objects.pods import init_and_regular_containers

MAX_RULES = 20
MAX_EXIT_CODES = 255
MAX_CONDITIONS = 20
MAX_INDEXES_CHARS = 64 * 1024  # length of succeededIndexes in one rule
_FAILURE_POLICY_ACTIONS = ("Count", "FailIndex", "FailJob", "Ignore")
_CONDITION_STATUSES = ("False", "True", "Unknown")


def validate_job_policies(spec: Object, path: str) -> list[Cause]:
    """Validate the failure, success and replacement policies in a Job spec."""
    causes = _validate_per_index_limits(spec, path)
    if (policy := spec.get("podFailurePolicy")) is not None:
        causes += _validate_restart_policy_is_never(spec, path, "podFailurePolicy")
        rules = policy.get("rules") or []
        if len(rules) > MAX_RULES:
            causes.append(field.too_many(f"{path}.podFailurePolicy.rules", len(rules), MAX_RULES))
        for i, rule in enumerate(rules):
            causes += _validate_failure_rule(spec, rule, f"{path}.podFailurePolicy.rules[{i}]")
    if (policy := spec.get("successPolicy")) is not None:
        causes += _validate_success_policy(spec, policy, f"{path}.successPolicy")
    if (replacement := spec.get("podReplacementPolicy")) is not None:
        supported = ("Failed",) if spec.get("podFailurePolicy") is not None else ("Failed", "TerminatingOrFailed")
        causes += field.one_of(f"{path}.podReplacementPolicy", replacement, supported)
    return causes


def _validate_per_index_limits(spec: Object, path: str) -> list[Cause]:
    limit, most, completions = (spec.get(name) for name in ("backoffLimitPerIndex", "maxFailedIndexes", "completions"))
    causes: list[Cause] = []
    if limit is not None:
        if spec.get("completionMode") != "Indexed":
            causes.append(field.invalid(f"{path}.backoffLimitPerIndex", limit, "requires indexed completion mode"))
        causes += _validate_restart_policy_is_never(spec, path, "backoffLimitPerIndex")
    if most is not None:
        if spec.get("completionMode") != "Indexed":
            causes.append(field.invalid(f"{path}.maxFailedIndexes", most, "requires indexed completion mode"))
        if limit is None:
            causes.append(field.required(f"{path}.backoffLimitPerIndex", "when maxFailedIndexes is specified"))
        if completions is not None and most > completions:
            causes.append(field.invalid(f"{path}.maxFailedIndexes", most, "must be less than or equal to completions"))
    return causes + (validate_max_failed_indexes(spec, path) if spec.get("completionMode") == "Indexed" else [])


def _validate_restart_policy_is_never(spec: Object, path: str, name: str) -> list[Cause]:
    policy = ((spec.get("template") or {}).get("spec") or {}).get("restartPolicy", "Always")
    if policy != "OnFailure":  # the other values except Never are rejected for every Job
        return []
    detail = f'only "Never" is supported when {name} is specified'
    return [field.invalid(f"{path}.template.spec.restartPolicy", policy, detail)]


def _validate_failure_rule(spec: Object, rule: Object, at: str) -> list[Cause]:
    action, codes, conditions = rule.get("action"), rule.get("onExitCodes"), rule.get("onPodConditions") or []
    causes = _validate_enum(f"{at}.action", action, _FAILURE_POLICY_ACTIONS)
    if action == "FailIndex" and spec.get("backoffLimitPerIndex") is None:
        causes.append(field.invalid(f"{at}.action", action, "requires the backoffLimitPerIndex to be set"))
    if codes is not None:
        causes += _validate_exit_code(spec, codes, f"{at}.onExitCodes")
    if len(conditions) > MAX_CONDITIONS:
        causes.append(field.too_many(f"{at}.onPodConditions", len(conditions), MAX_CONDITIONS))
    for i, pattern in enumerate(conditions):
        kind = pattern.get("type", "")
        causes += field.to_causes(f"{at}.onPodConditions[{i}].type", kind, names.qualified_name(kind))
        causes += _validate_enum(
            f"{at}.onPodConditions[{i}].status", pattern.get("status", "True"), _CONDITION_STATUSES
        )
    if codes is not None and conditions:
        causes.append(
            _invalid_combination_cause(at, "specifying both OnExitCodes and OnPodConditions is not supported")
        )
    elif codes is None and not conditions:
        causes.append(_invalid_combination_cause(at, "specifying one of OnExitCodes and OnPodConditions is required"))
    return causes


def _validate_exit_code(spec: Object, codes: Object, at: str) -> list[Cause]:
    operator, values, container = codes.get("operator"), codes.get("values") or [], codes.get("containerName")
    causes = _validate_enum(f"{at}.operator", operator, ("In", "NotIn"))
    template = (spec.get("template") or {}).get("spec") or {}
    known = {other.get("name") for other in init_and_regular_containers(template)}
    if container is not None and container not in known:
        detail = "must be one of the container or initContainer names in the pod template"
        causes.append(field.invalid(f"{at}.containerName", container, detail))
    if not values:
        causes.append(field.invalid(f"{at}.values", values, "at least one value is required"))
    elif len(values) > MAX_EXIT_CODES:
        causes.append(field.too_many(f"{at}.values", len(values), MAX_EXIT_CODES))
    for i, value in enumerate(values):
        if operator == "In" and value == 0:
            causes.append(field.invalid(f"{at}.values[{i}]", value, "must not be 0 for the In operator"))
    causes += [field.duplicate(f"{at}.values[{i}]", values[i]) for i in field.duplicate_indexes(values)]
    if values != sorted(values):
        causes.append(field.invalid(f"{at}.values", values, "must be ordered"))
    return causes


def _validate_success_policy(spec: Object, policy: Object, at: str) -> list[Cause]:
    rules = policy.get("rules") or []
    if spec.get("completionMode") != "Indexed":
        return [
            field.invalid(
                at, go_structs.format_struct(policy, "batch_v1.SuccessPolicy"), "requires indexed completion mode"
            )
        ]
    causes: list[Cause] = []
    if not rules:
        detail = "at least one rules must be specified when the successPolicy is specified"
        causes.append(field.required(f"{at}.rules", detail))
    if len(rules) > MAX_RULES:
        causes.append(field.too_many(f"{at}.rules", len(rules), MAX_RULES))
    for i, rule in enumerate(rules):
        causes += _validate_success_rule(rule, spec.get("completions") or 0, f"{at}.rules[{i}]")
    return causes


def _validate_success_rule(rule: Object, completions: int, at: str) -> list[Cause]:
    count, indexes = rule.get("succeededCount"), rule.get("succeededIndexes")
    if count is None and not indexes:
        return [field.required(at, "at least one of succeededCount or succeededIndexes must be specified")]
    causes = field.non_negative(f"{at}.succeededCount", count)
    limits = {"specified completions": completions}
    if indexes is not None:
        if len(indexes) > MAX_INDEXES_CHARS:
            causes.append(field.too_long(f"{at}.succeededIndexes", MAX_INDEXES_CHARS))
        named = 0
        try:
            named = sum(last - first + 1 for first, last in parse_intervals(indexes, completions))
        except InvalidIndexesError as error:
            causes.append(field.invalid(f"{at}.succeededIndexes", indexes, f"error parsing succeededIndexes: {error}"))
        limits["indexes in the specified succeededIndexes field"] = named
    for what, limit in limits.items():
        if count is not None and count > limit:
            detail = f"must be less than or equal to {limit} (the number of {what})"
            causes.append(field.invalid(f"{at}.succeededCount", count, detail))
    return causes


def _invalid_combination_cause(at: str, detail: str) -> Cause:
    """Return a validation error for an invalid combination of Job fields, without a field value in its message."""
    return Cause("FieldValueInvalid", f"Invalid value: {detail}", at)


def _validate_enum(path: str, value: str | None, supported: tuple[str, ...]) -> list[Cause]:
    if value:
        return field.one_of(path, value, supported)
    return [field.required(path, f"valid values: [{' '.join(map(field.go_quote, supported))}]")]
