"""Finds the signs that an operator does not work in the fault-free runs. All of it is pure.

Such runs cannot be the reference: every fault would end in the same broken state, and pass.

A handler that fails may leave no trace in the API, so the operator's output is a sign too. Its format is unknown, and
correct operators log transient errors. An error therefore counts only if it recurs when the operator restarts in the
settled state, or if the operator has created and deleted nothing. Output never causes a finding or a pass.

Frameworks ask for more than they need, so a denied request is no such sign if the operator does its work afterwards.
"""

import json
import math
import re
from collections import Counter
from collections.abc import Iterable, Sequence

import msgspec

from kubus.actors.apiserver.fault_injection.messages import RecordedRequest
from kubus.explore.completion import left_unfinished, objects_of
from kubus.explore.conduct import DENIED, is_action, place_of, stuck_requests
from kubus.explore.connections import Target, unreached_targets
from kubus.explore.faults import CREATION_STEP, StepTrace
from kubus.explore.reference import RunResult
from kubus.explore.scenario import IgnoreRule, Scenario
from kubus.explore.states import Difference
from kubus.runtime.printable import printable
from kubus.verdict import counted

JOBS = "jobs.batch"
OUTPUT = "output"  # the resource of a difference whose name is a line of the operator's output
MAX_ERROR_CHARS = 500  # reaches the error in a JSON record of controller-runtime, but not its stack trace
_ERROR_LINE = re.compile(
    r"\b(ERROR|SEVERE)\b|^E\d{4} |[a-z](Error|Exception)([:(]|$)|^Exception\b"
    r"|(?i:^error\b|level\"?[=:] ?\"?error|connection refused|no such host|network is unreachable|name resolution"
    r"|name or service not known)"
)
_CONFLICT = "the object has been modified"  # can recur in any reconcile that starts from a cache
_DENIAL = re.compile(r"(?i)forbidden|\b403\b")
_ROUTINE_ERROR = re.compile(r"(?i)not ?found|already ?exists|conflict")


def ignore_rule(problem: Difference) -> IgnoreRule:
    """Return the narrowest rule that accepts a problem. It keeps an empty name or path, whose default would be `*`."""
    return (
        IgnoreRule(OUTPUT, output_pattern(problem.name)) if problem.resource == OUTPUT else IgnoreRule(*problem.place)
    )


def ignore_entry(problem: Difference) -> str:
    """Return the entry of `ignore` that accepts a problem, as YAML."""
    fields = msgspec.structs.asdict(ignore_rule(problem))
    quoted = {key: printable(json.dumps(value, ensure_ascii=False)) for key, value in fields.items() if value != "*"}
    return "{" + ", ".join(f"{key}: {value}" for key, value in quoted.items()) + "}"


def output_pattern(line: str) -> str:
    """Return a line with `*` for the words that contain digits, such as times, addresses and IDs."""
    masked = re.sub(r"[\w-]+", lambda word: "*" if re.search(r"\d", word[0]) else word[0], line)
    pattern = re.sub(r"\*(\W*\*)+", "*", masked)
    return pattern[:MAX_ERROR_CHARS] + ("*" if len(pattern) > MAX_ERROR_CHARS else "")


def describe_problem(problem: Difference) -> str:
    """Return why a problem of a fault-free run makes the result inconclusive, and how to accept it."""
    line = problem.name[:MAX_ERROR_CHARS]
    text = f"the operator keeps reporting `{line}`" if problem.resource == OUTPUT else str(problem)
    return f"without any fault, {text} (to accept that, add `{ignore_entry(problem)}` to the scenario's `ignore`)"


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
    advice = "check that the steps create objects that it handles; for a timer, set --quiet above its interval"
    watches = [request for request in runs[0].requests if request.verb == "watch"]
    for resource, key in (key for step in runs[0].steps[1:] for key, _ in step.changes):
        watched = {watch.namespace for watch in watches if watch.group_resource == resource}
        if watched and watched.isdisjoint(["", key.partition("/")[0]]):
            advice = f"it does not watch the namespace of {resource} {key}; set `metadata.namespace: {min(watched)}`"
    when = " after its start" if any(run.steps[0].actions for run in runs) else ""
    return f"the operator changed nothing{when} ({advice})"


def reacts_after_creation(run: RunResult) -> bool:
    """Return whether the operator attempts a write or a new command after the first of the generated steps."""
    polled = {"", *(request.command for request in run.steps[CREATION_STEP].requests)}
    later = [request for step in run.steps[CREATION_STEP + 1 :] for request in step.foreground_requests]
    return any(request.command not in polled if request.command else request.is_write for request in later)


def find_problems(runs: Sequence[RunResult]) -> list[Difference]:
    """Return the crashes and the unfinished work of any fault-free run, and the attempts that fail in all of them."""
    unfinished = {problem.place: problem for run in runs for problem in left_unfinished(run.steps)}
    connections = [target.problem for target in sorted(find_unreached(*(run.steps for run in runs)))]
    survived = survived_denials(runs)
    stuck = [problem for problem in stuck_requests([run.requests for run in runs]) if problem not in survived]
    return [*stuck, *connections, *find_crashes(runs), *unfinished.values()]


def survived_denials(runs: Sequence[RunResult]) -> dict[Difference, bool]:
    """Return the requests that each run is denied and survives, and whether they are part of the operator's work.

    Without a write or a command, the reference lacks its effect. A read may only look for an optional feature, unless
    it leaves the operator blind to a resource that changes during the steps.
    """
    reads = (request for request in runs[0].requests if request.code < 300 and not is_action(request))
    unseen = {key[0] for trace in runs[0].steps[1:] for key, _ in trace.changes} - {
        read.group_resource for read in reads
    }
    first, *others = ({place_of(request): request for request in _denied_before_work(run)} for run in runs)
    return {
        problem: is_action(first[problem.place]) or problem.resource in unseen
        for problem in stuck_requests([run.requests for run in runs])
        if problem.message == DENIED and all(problem.place in places for places in (first, *others))
    }


def _denied_before_work(run: RunResult) -> list[RecordedRequest]:
    last_s = max((action.time for trace in run.steps[1:] or run.steps for action in trace.actions), default=-math.inf)
    return [request for request in run.requests if request.code == 403 and request.resource and request.time < last_s]


def find_unreached(*runs: Sequence[StepTrace]) -> set[Target]:
    """Return what the runs have tried to reach, and none has reached.

    A host outside the cluster may be optional, as for an update check. It counts only if the steps of each run need it.
    """
    needed = [{attempt.target for trace in run[1:] for attempt in trace.connections} for run in runs]
    unreached = unreached_targets(attempt for run in runs for trace in run for attempt in trace.connections)
    return {target for target in unreached if target.port or all(target in targets for targets in needed)}


def misses_running_jobs(runs: Sequence[RunResult]) -> bool:
    """Return whether there are Jobs, but no step begins while one of them is running."""
    has_jobs = any(key[0] == JOBS for run in runs for trace in run.steps for key, _ in trace.changes)
    met = (job for run in runs for trace in run.steps[:-1] for job in objects_of(trace.snapshot, JOBS))
    return has_jobs and not any(job.get("status", {}).get("active") for job in met)


def find_crashes(runs: Iterable[RunResult]) -> list[Difference]:
    return [Difference("operator", "", "", run.crash) for run in runs if run.crash][:1]


def steps_with_errors(runs: Sequence[RunResult], scenario: Scenario) -> list[int]:
    """Return the steps in which the operator reports an error in each run."""
    return [step for step in range(len(runs[0].steps)) if all(errors_in(run, step, scenario) for run in runs)]


def fruitless_errors(run: RunResult, step: int, scenario: Scenario) -> list[Difference]:
    """Return the errors of a step if the operator has only changed existing objects, which may record the failure."""
    actions = (action for trace in run.steps[1:] or run.steps for action in trace.actions)
    if any(action.verb not in ("patch", "update") or action.server_side_apply for action in actions):
        return []
    return [error for error in errors_in(run, step, scenario) if not _ROUTINE_ERROR.search(error.name)]


def recurring_errors(run: RunResult, restarted: RunResult, scenario: Scenario) -> list[Difference]:
    """Return the errors that occur both in a step of a run, and in a restart after that step."""
    repeated = set(map(output_pattern, _error_lines(restarted.steps[-1])))
    errors = errors_in(run, len(restarted.steps) - 1, scenario)
    return [error for error in errors if output_pattern(error.name) in repeated]


def errors_in(run: RunResult, step: int, scenario: Scenario) -> list[Difference]:
    """Return each distinct error once. A single error at the start is usually about an optional feature."""
    denials = set(map(_denial_pattern, _denied_before_work(run)))  # the recording says more about these
    lines = _error_lines(run.steps[step])
    lines = [line for line in lines if not (_DENIAL.search(line) and any(re.search(each, line) for each in denials))]
    counts, examples = Counter(map(output_pattern, lines)), {output_pattern(line): line for line in lines}
    has_traceback = "Traceback (most recent call last)" in run.steps[step].output
    errors = [line for pattern, line in examples.items() if step or has_traceback or counts[pattern] > 1]
    return scenario.without_ignored(Difference(OUTPUT, line, "", "") for line in errors)


def _denial_pattern(request: RecordedRequest) -> str:
    """Match the API server's message for a denied request, or its path. A resource's name alone can be any word."""
    message = rf"(?<![\w.-]){re.escape(request.group_resource)}( \S+)? is forbidden"
    prefix = f"/apis/{re.escape(request.group)}" if request.group else "/api"
    return rf"{message}|{prefix}/v\w+/(namespaces/[^/]+/)?{re.escape(request.resource)}(?![\w.-])"


def _error_lines(trace: StepTrace) -> list[str]:
    lines = (line for line in trace.output.splitlines() if not line.startswith((" ", "\t")))  # not the stack frames
    return [line for line in lines if _ERROR_LINE.search(line) and _CONFLICT not in line]
