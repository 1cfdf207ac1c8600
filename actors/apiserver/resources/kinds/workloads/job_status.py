"""Validation for Job status updates, including those from an external controller (`managedBy`).

Each rule is checked only if a field that it depends on has changed, so a Job with an invalid stored status can still be
updated.
"""

from collections.abc import Callable
from typing import NamedTuple

from kubus.actors.apiserver.resources.validation import field
from kubus.api import features
from kubus.api.errors import Cause
from kubus.api.integers import parse_int64
from kubus.api.meta import Object, parse_time

COMPLETIONS_SOFT_LIMIT = 100_000  # above this, stricter limits keep the index lists in the status small
MAX_FAILED_INDEXES = 100_000
HIGH_SCALE_LIMIT = 10_000


class InvalidIndexesError(ValueError):
    """A string is not a valid list of completion indexes. The message matches Kubernetes."""


def parse_intervals(text: str, completions: int) -> list[tuple[int, int]]:
    """Parse a Job's completion indexes, such as `1,3-5`, into (first, last) intervals.

    Raises InvalidIndexesError unless the indexes increase and are below `completions`.
    """
    runs: list[tuple[int, int]] = []
    for part in text.split(",") if text else ():
        first, last = _parse_interval(part, completions)
        if runs:
            _check_indexes_increase(runs[-1][1], first)
        runs.append((first, last))
    return runs


def _parse_interval(part: str, completions: int) -> tuple[int, int]:
    ends = part.split("-")
    if len(ends) > 2:
        rule = "violates the requirement that an index interval can have at most two parts separated by '-'"
        raise InvalidIndexesError(f'the fragment "{part}" {rule}')
    numbers = [_parse_index(end, completions) for end in ends]
    if len(numbers) == 2:
        _check_indexes_increase(*numbers)
    return numbers[0], numbers[-1]


def _parse_index(text: str, completions: int) -> int:
    index = parse_int64(text)
    if index is None:
        raise InvalidIndexesError(f'cannot convert string to integer for index: "{text}"')
    if index >= completions:
        raise InvalidIndexesError(f'too large index: "{text}"')
    return index


def _check_indexes_increase(before: int, number: int) -> None:
    if before >= number:
        raise InvalidIndexesError(f"non-increasing order, previous: {before}, current: {number}")


def validate_max_failed_indexes(spec: Object, path: str) -> list[Cause]:
    """Validate the limits on maxFailedIndexes and parallelism of an Indexed Job."""
    most, completions, parallelism = (spec.get(name) for name in ("maxFailedIndexes", "completions", "parallelism"))
    causes: list[Cause] = []
    if most is not None and most > MAX_FAILED_INDEXES:
        causes.append(
            field.invalid(f"{path}.maxFailedIndexes", most, f"must be less than or equal to {MAX_FAILED_INDEXES}")
        )
    if (completions or 0) <= COMPLETIONS_SOFT_LIMIT or spec.get("backoffLimitPerIndex") is None:
        return causes
    if most is None:
        detail = f"must be specified when completions is above {COMPLETIONS_SOFT_LIMIT}"
        causes.append(field.required(f"{path}.maxFailedIndexes", detail))
    for name, number in (("parallelism", parallelism), ("maxFailedIndexes", most)):
        if number is not None and number > HIGH_SCALE_LIMIT:
            limit = (
                f"must be less than or equal to {HIGH_SCALE_LIMIT} when completions are above {COMPLETIONS_SOFT_LIMIT}"
            )
            causes.append(field.invalid(f"{path}.{name}", number, f"{limit} and used with backoff limit per index"))
    return causes


COMPLETE, FAILED, FAILURE_TARGET, SUCCESS_CRITERIA_MET = "Complete", "Failed", "FailureTarget", "SuccessCriteriaMet"
FINISHED_CONDITIONS = (COMPLETE, FAILED)
_CONDITION_TYPES = (*FINISHED_CONDITIONS, FAILURE_TARGET, SUCCESS_CRITERIA_MET)


class _JobStatus:
    """A Job's status, with the types of the conditions that are true."""

    def __init__(self, job: Object):
        self.spec, self.fields = job["spec"], job.get("status") or {}
        self.true_conditions = {
            one.get("type") for one in self.fields.get("conditions") or () if one.get("status") == "True"
        }
        self.is_finished = not self.true_conditions.isdisjoint(FINISHED_CONDITIONS)

    def pod_count(self, name: str) -> int:
        return self.fields.get(name) or 0

    def has_conditions(self, *kinds: str) -> bool:
        return self.true_conditions.issuperset(kinds)


class _StatusRule(NamedTuple):
    """A validation rule for a Job's status, which runs only if a field or condition in `triggers` has changed."""

    triggers: tuple[str, ...]
    at: str
    is_violated: Callable[[_JobStatus], object]
    detail: str


def _mutual_exclusion_rule(one: str, other: str, detail: str) -> _StatusRule:
    return _StatusRule((one, other), "conditions", lambda status: status.has_conditions(one, other), detail)


def _no_pods_when_finished_rule(name: str) -> _StatusRule:
    detail = f"{name}>0 is invalid for finished job"
    return _StatusRule(
        (*FINISHED_CONDITIONS, name), name, lambda status: status.is_finished and status.pod_count(name), detail
    )


def _prerequisite_condition_rule(kind: str, needed: str) -> _StatusRule:
    detail = f"cannot set {kind}=True condition without the {needed}=true condition"
    return _StatusRule(
        (kind, needed),
        "conditions",
        lambda status: status.has_conditions(kind) and not status.has_conditions(needed),
        detail,
    )


_STATUS_RULES = (
    _mutual_exclusion_rule(COMPLETE, FAILED, "cannot set Complete=True and Failed=true conditions"),
    _mutual_exclusion_rule(COMPLETE, FAILURE_TARGET, "cannot set Complete=True and FailureTarget=true conditions"),
    _mutual_exclusion_rule(
        SUCCESS_CRITERIA_MET, FAILED, "cannot set SuccessCriteriaMet=True and Failed=true conditions"
    ),
    _mutual_exclusion_rule(
        SUCCESS_CRITERIA_MET, FAILURE_TARGET, "cannot set SuccessCriteriaMet=True and FailureTarget=true conditions"
    ),
    _prerequisite_condition_rule(FAILED, FAILURE_TARGET),
    _prerequisite_condition_rule(COMPLETE, SUCCESS_CRITERIA_MET),
    _no_pods_when_finished_rule("active"),
    _no_pods_when_finished_rule("terminating"),
    _StatusRule(
        (*FINISHED_CONDITIONS, "uncountedTerminatedPods"),
        "uncountedTerminatedPods",
        lambda status: status.is_finished and any((status.fields.get("uncountedTerminatedPods") or {}).values()),
        "must be empty for finished job",
    ),
    _StatusRule(
        ("ready", "active"),
        "ready",
        lambda status: status.pod_count("ready") > status.pod_count("active"),
        "cannot set more ready pods than active",
    ),
    _StatusRule(
        (COMPLETE, "completionTime"),
        "completionTime",
        lambda status: status.fields.get("completionTime") and not status.has_conditions(COMPLETE),
        "cannot set completionTime when there is no Complete=True condition",
    ),
    _StatusRule(
        ("startTime", "completionTime"),
        "completionTime",
        lambda status: _is_completion_before_start(status.fields),
        "must be equal to or after `startTime`",
    ),
    _StatusRule(
        ("completedIndexes",),
        "completedIndexes",
        lambda status: status.fields.get("completedIndexes") and status.spec.get("completionMode") != "Indexed",
        "cannot set non-empty completedIndexes when non-indexed completion mode",
    ),
    _StatusRule(
        ("failedIndexes",),
        "failedIndexes",
        lambda status: (
            status.fields.get("failedIndexes") is not None and status.spec.get("backoffLimitPerIndex") is None
        ),
        "cannot set non-null failedIndexes when backoffLimitPerIndex is null",
    ),
)


def validate_status(job: Object, old: Object) -> list[Cause]:
    """Validate a Job's new status against its previous status."""
    status, before = _JobStatus(job), _JobStatus(old)
    names = {*status.fields, *before.fields}
    changed = {name for name in names if status.fields.get(name) != before.fields.get(name)}
    changed |= {kind for kind in _CONDITION_TYPES if status.has_conditions(kind) != before.has_conditions(kind)}
    broken = [rule for rule in _STATUS_RULES if not changed.isdisjoint(rule.triggers) and rule.is_violated(status)]
    if not features.enabled("JobManagedBy"):  # which introduced all rules but those for success policies
        if not status.spec.get("successPolicy"):
            return []
        broken = [rule for rule in broken if SUCCESS_CRITERIA_MET in rule.triggers]
        return _rule_causes(status, broken) + _validate_success_is_kept(status, before)
    causes = _validate_indexes(status, changed) + _rule_causes(status, broken)
    causes += _validate_finished_job_timestamps(status, changed)
    return causes + _validate_status_does_not_regress(status, before)


def _rule_causes(status: _JobStatus, broken: list[_StatusRule]) -> list[Cause]:
    return [_invalid_status_cause(status, rule.at, rule.detail) for rule in broken]


def _validate_success_is_kept(status: _JobStatus, before: _JobStatus) -> list[Cause]:
    if before.has_conditions(SUCCESS_CRITERIA_MET) and not status.has_conditions(SUCCESS_CRITERIA_MET):
        return [_invalid_status_cause(status, "conditions", "cannot disable the SuccessCriteriaMet=True condition")]
    return []


def _invalid_status_cause(status: _JobStatus, name: str, detail: str) -> Cause:
    if name == "conditions":
        return Cause("FieldValueInvalid", f"Invalid value: {detail}", "status.conditions")
    return field.invalid(f"status.{name}", status.fields.get(name), detail)


def _is_completion_before_start(fields: Object) -> bool:
    start, end = fields.get("startTime"), fields.get("completionTime")
    return start is not None and end is not None and parse_time(end) < parse_time(start)


def _validate_finished_job_timestamps(status: _JobStatus, changed: set[str]) -> list[Cause]:
    """Validate that a finished Job has its timestamps. A suspended Job with zero completions needs no startTime."""
    causes = []
    was_idle = status.spec.get("suspend") and status.spec.get("completions") == 0
    if (
        status.is_finished
        and not status.fields.get("startTime")
        and not was_idle
        and changed & {*FINISHED_CONDITIONS, "startTime"}
    ):
        causes.append(field.required("status.startTime", "startTime is required for finished job"))
    if (
        status.has_conditions(COMPLETE)
        and not status.fields.get("completionTime")
        and changed & {COMPLETE, "completionTime"}
    ):
        causes.append(field.required("status.completionTime", "completionTime is required for Complete jobs"))
    return causes


def _validate_indexes(status: _JobStatus, changed: set[str]) -> list[Cause]:
    completions = status.spec.get("completions")
    names = ("completedIndexes", "failedIndexes")
    if completions is None or changed.isdisjoint(names):
        return []
    causes, runs = [], []
    for name in names:
        try:
            runs.append(parse_intervals(status.fields.get(name) or "", completions))
        except InvalidIndexesError as error:
            if name in changed and (name == "completedIndexes" or "backoffLimitPerIndex" in status.spec):
                causes.append(_invalid_status_cause(status, name, f"error parsing {name}: {error}"))
    if len(runs) == 2 and (index := _first_common_index(*runs)) is not None:
        causes.append(
            _invalid_status_cause(
                status, "failedIndexes", f"failedIndexes and completedIndexes overlap at index: {index}"
            )
        )
    return causes


def _first_common_index(left: list[tuple[int, int]], right: list[tuple[int, int]]) -> int | None:
    """Return the lowest index that is in both sorted lists of intervals, or None."""
    i = j = 0
    while i < len(left) and j < len(right):
        first, last = max(left[i][0], right[j][0]), min(left[i][1], right[j][1])
        if first <= last:
            return first
        i, j = (i + 1, j) if left[i][1] < right[j][1] else (i, j + 1)
    return None


def _validate_status_does_not_regress(status: _JobStatus, before: _JobStatus) -> list[Cause]:
    """Reject updates that clear a terminal condition, decrease a counter or change a final timestamp."""
    causes = [
        _invalid_status_cause(status, "conditions", f"cannot disable the terminal {kind}=True condition")
        for kind in (FAILED, COMPLETE, FAILURE_TARGET)
        if before.has_conditions(kind) and not status.has_conditions(kind)
    ]
    causes += _validate_success_is_kept(status, before)
    spec = status.spec
    is_elastic = spec.get("completionMode") == "Indexed" and spec.get("completions") == spec.get("parallelism")
    for name in ("failed",) if is_elastic else ("failed", "succeeded"):
        if status.pod_count(name) < before.pod_count(name):
            causes.append(
                field.invalid(f"status.{name}", status.pod_count(name), f"cannot decrease the {name} counter")
            )
    ended, now = (one.fields.get("completionTime") for one in (before, status))
    if ended and now and ended != now:
        causes.append(field.immutable("status.completionTime", now))
    return causes + _validate_start_time(status, before)


def _validate_start_time(status: _JobStatus, before: _JobStatus) -> list[Cause]:
    """Reject a change of startTime unless the Job is suspended or being resumed."""
    began, now = (one.fields.get("startTime") for one in (before, status))
    resumes = before.has_conditions("Suspended") and not status.has_conditions("Suspended")
    if not began or began == now or status.spec.get("suspend") or resumes:
        return []
    if not features.enabled("MutableSchedulingDirectivesForSuspendedJobs"):
        return [field.required("status.startTime", "startTime cannot be removed for unsuspended job")]
    return [field.invalid("status.startTime", now, "field is immutable for unsuspended job once set")]
