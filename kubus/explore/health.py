"""Finds the signs that an operator does not work in the fault-free runs. All of it is pure.

Such runs cannot be the reference: every fault would end in the same broken state, and pass.

A handler that fails may leave no trace in the API, so the operator's output is a sign too. Its format is unknown, and
correct operators log transient errors. An error therefore counts only if it recurs when the operator restarts in the
settled state, or if the operator has created and deleted nothing. Output never causes a finding or a pass.
"""

import re
from collections import Counter
from collections.abc import Iterable, Sequence

from kubus.explore.conduct import stuck_requests
from kubus.explore.faults import StepTrace, written_objects
from kubus.explore.reference import Reference, RunResult
from kubus.explore.scenario import OUTPUT, Scenario, output_pattern
from kubus.explore.states import Difference, conditions_of
from kubus.verdict import counted

MAX_ERROR_CHARS = 500  # reaches the error in a JSON record of controller-runtime, but not its stack trace
_ERROR_LINE = re.compile(
    r"\b(ERROR|SEVERE)\b|^E\d{4} |[a-z](Error|Exception)([:(]|$)|^Exception\b"
    r"|(?i:^error\b|level\"?[=:] ?\"?error|connection refused|no such host|network is unreachable|name resolution"
    r"|name or service not known)"
)
_CONFLICT = "the object has been modified"  # can recur in any reconcile that starts from a cache
_ROUTINE_ERROR = re.compile(r"(?i)not ?found|already ?exists|conflict")


def describe_work(run: RunResult, check_count: int) -> tuple[str, ...]:
    """Return what the operator has done in a fault-free run, as the `work` of the evidence."""
    actions = [action for step in run.steps for action in step.actions]
    writes = sum(action.changed for action in actions)
    work = [
        (writes, f"made {counted(writes, 'write')}"),
        (len(actions) - writes, f"ran {counted(len(actions) - writes, 'command')} in Pods"),
        (actions and check_count, f"passed {counted(check_count, 'check')}"),
    ]
    return tuple(text for count, text in work if count)


def explain_idleness(runs: Sequence[RunResult]) -> str:
    """Return why the operator counts as idle, or "". What it does at its start is no reaction to the steps."""
    if any(step.actions for run in runs for step in run.steps[1:] or run.steps):
        return ""
    has_started_work = any(run.steps[0].actions for run in runs)
    return (
        f"the operator changed nothing{' after its start' * has_started_work} (check that the steps create objects "
        "that it handles; if it acts on a timer, set --quiet above the timer's interval)"
    )


def find_problems(reference: Reference) -> list[Difference]:
    """Return the crashes of any fault-free run, and the failures that all of them show in the API."""
    runs, normalizer = reference.runs, reference.expectations.normalizer
    written = written_objects(runs[0].steps, normalizer)

    def error_conditions(run: RunResult) -> list[Difference]:
        return [
            Difference(*identity, f"status.conditions[{condition.get('type')}]", f"has the reason {reason}")
            for step in run.steps
            for (resource, _), obj in step.snapshot.items()
            if (identity := normalizer.identity(resource, obj)) in written
            for condition in conditions_of(obj)
            if condition.get("status") != "True" and "error" in (reason := str(condition.get("reason"))).lower()
        ]

    first, *others = map(error_conditions, runs)
    lasting = [problem for problem in dict.fromkeys(first) if all(problem in other for other in others)]
    return [*stuck_requests([run.requests for run in runs]), *find_crashes(runs), *lasting]


def find_crashes(runs: Iterable[RunResult]) -> list[Difference]:
    return [Difference("operator", "", "", run.crash) for run in runs if run.crash][:1]


def steps_with_errors(runs: Sequence[RunResult], scenario: Scenario) -> list[int]:
    """Return the steps in which the operator reports an error in each run."""
    return [step for step in range(len(runs[0].steps)) if all(_errors_in(run, step, scenario) for run in runs)]


def fruitless_errors(run: RunResult, step: int, scenario: Scenario) -> list[Difference]:
    """Return the errors of a step if the operator has only changed existing objects, which may record the failure."""
    actions = (action for trace in run.steps[1:] or run.steps for action in trace.actions)
    if any(action.verb not in ("patch", "update") or action.server_side_apply for action in actions):
        return []
    return [error for error in _errors_in(run, step, scenario) if not _ROUTINE_ERROR.search(error.name)]


def recurring_errors(restarted: RunResult, scenario: Scenario) -> list[Difference]:
    """Return the errors that occur both in the last step before a restart, and after it."""
    repeated = set(map(output_pattern, _error_lines(restarted.steps[-1])))
    errors = _errors_in(restarted, len(restarted.steps) - 2, scenario)
    return [error for error in errors if output_pattern(error.name) in repeated]


def _errors_in(run: RunResult, step: int, scenario: Scenario) -> list[Difference]:
    """Return each distinct error once. A single error at the start is usually about an optional feature."""
    lines = _error_lines(run.steps[step])
    counts, examples = Counter(map(output_pattern, lines)), {output_pattern(line): line for line in lines}
    has_traceback = "Traceback (most recent call last)" in run.steps[step].output
    errors = [line for pattern, line in examples.items() if step or has_traceback or counts[pattern] > 1]
    return scenario.without_ignored(Difference(OUTPUT, line, "", "") for line in errors)


def _error_lines(trace: StepTrace) -> list[str]:
    lines = (line for line in trace.output.splitlines() if not line.startswith((" ", "\t")))  # not the stack frames
    return [line[:MAX_ERROR_CHARS] for line in lines if _ERROR_LINE.search(line) and _CONFLICT not in line]
