"""The result of an exploration, and its text."""

import textwrap
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any, Literal

import msgspec

from kubus.actors.apiserver.fault_injection.messages import BACKGROUND_RESOURCES, RecordedRequest
from kubus.explore import causes
from kubus.explore.advice import TO_IGNORE
from kubus.explore.conduct import ROUTINE_ERRORS, ConductReport
from kubus.explore.excuses import Excuse, describe_excuses
from kubus.explore.reference import RunResult
from kubus.explore.states import Difference, Identity
from kubus.runtime.printable import printable_lines
from kubus.unchecked import notices_checks
from kubus.verdict import Evidence, Verdict, counted, decide, last_lines

MAX_DIFFERENCES = MAX_RELATED_FAULTS = 10  # in the text; the JSON has all of them
WRITES_BEFORE_FAULT, MAX_WRITES = 8, 25

FaultVerdict = Literal["passed", "finding", "accepted", "not triggered", "not reproduced", "unconfirmed", "slow"]
Timeline = tuple[tuple[tuple[float, str], ...], ...]  # for each step, the time and description of each write


@dataclass(frozen=True)
class Outcome:
    """The result of one fault. `fault` is its name for a replay, and is empty for a result without any fault."""

    fault: str
    description: str
    verdict: FaultVerdict
    after: str = ""  # the step after which the state differed
    differences: tuple[Difference, ...] = ()
    writes: tuple[str, ...] = ()
    log: str = ""
    replay: str = ""
    cause: str = ""
    same_as: str = ""  # the first finding with the same cause
    timeline: Timeline = ()
    fault_free_timeline: Timeline = ()
    reason: str = ""  # why the state could not be compared
    struck_during_work: bool = False  # whether the fault took effect in a step in which the operator has work to do
    waited_s: float = 0.0  # in vain, for a repair of the differences
    is_repaired_by_restart: bool = False
    late_s: float = 0.0  # after which the operator has repaired the state, if that was late

    @property
    def wait(self) -> str:
        """How long Kubus has waited for a repair, and how to wait longer. It is "" if no wait could help."""
        if not self.waited_s:
            return ""
        restart = (
            " A restart of the operator repairs it, so a slower resync may too." if self.is_repaired_by_restart else ""
        )
        return (
            f"Kubus waited {self.waited_s:.0f} s for a repair.{restart} If the operator needs longer, raise --patience."
        )

    @property
    def suspect(self) -> causes.Suspect:
        return causes.suspect_of(self.cause, self.fault, self.differences[0])

    @property
    def accepting_line(self) -> str:
        """Whoever accepts a leak has not accepted a loss with the same cause."""
        return self.cause + (":leak" if causes.harm_of(self.differences[0]) == causes.Harm.LEAK else "")

    def __str__(self) -> str:
        if self.verdict != "finding":
            text = f"{self.verdict}: {self.fault or self.description}" + (self.reason and f" ({self.reason})")
        elif self.same_as:
            differences = "".join(f"\n    {each}" for each in self.differences[:MAX_DIFFERENCES])
            text = f"FINDING: {self.fault} probably has the same cause as {self.same_as}{differences}"
        else:
            text = self.details()
        return printable_lines(text)  # a difference can quote the output of a check

    def details(self) -> str:
        differences = [str(each) for each in self.differences[:MAX_DIFFERENCES]]
        if len(self.differences) > MAX_DIFFERENCES:
            differences.append(f"and {len(self.differences) - MAX_DIFFERENCES} more")
        sections = {
            f"Difference after {self.after}": "\n".join(differences),
            "Advice": self.wait,
            "Replay": self.replay,
            "Writes of the operator": "\n".join(self.writes),
            "Last output of the operator": self.log,
        }
        blocks = [f"  {title}:\n{textwrap.indent(text, '    ')}" for title, text in sections.items() if text]
        return "\n".join([f"FINDING: {self.description}", *blocks])


@dataclass(frozen=True)
class FindingGroup:
    """The findings that probably have one cause. The first has the shortest run."""

    findings: tuple[Outcome, ...]

    @property
    def question(self) -> str:
        """What the author has to confirm if the behaviour may be intended, and otherwise ""."""
        return causes.question_about(self.findings[0].cause)

    @property
    def accepting_lines(self) -> list[str]:
        return sorted({finding.accepting_line for finding in self.findings if finding.cause})

    @property
    def headline(self) -> str:
        first = self.findings[0]
        joint = ", and then" if first.fault and not first.fault.startswith("update:") else ":"
        return f"{first.description}{joint} {causes.describe_loss(first.differences)}"

    def instructions(self) -> list[str]:
        first, *others = self.findings
        longest = max(self.findings, key=lambda finding: finding.waited_s)
        lines = [self.question, longest.wait, first.replay and f"Replay: {first.replay}"]
        for line in self.accepting_lines:
            lines += [f"To accept it, add to the file of --accepted: {line}", f"  {causes.explain_acceptance(line)}"]
        for other in others[:MAX_RELATED_FAULTS]:
            lines.append(f"Also {other.fault}: {causes.describe_loss(other.differences)}")
        if len(others) > MAX_RELATED_FAULTS:
            lines.append(f"Also {counted(len(others) - MAX_RELATED_FAULTS, 'further fault')}")
        return [line for line in lines if line]

    def as_json(self) -> dict[str, Any]:
        faults, replay = [finding.fault for finding in self.findings], self.findings[0].replay
        return {"summary": self.headline, "replay": replay, "faults": faults, "accept": self.accepting_lines}


@notices_checks
@dataclass
class Report:
    """The result of a fault exploration. See docs/reference/exploration.md."""

    outcomes: list[Outcome] = field(default_factory=list)
    planned: int = 0
    conduct: ConductReport | None = None
    unstable_counts: list[str] = field(default_factory=list)  # objects whose number differs between fault-free runs
    stuck_requests: list[str] = field(default_factory=list)  # that are denied or keep failing without any fault
    work: tuple[str, ...] = ()  # of the operator in a fault-free run
    doubts: list[str] = field(default_factory=list)  # the causes of an inconclusive result
    log: str = ""  # the operator's last output in a fault-free run
    equivalent: int = 0  # planned faults that were skipped, because they would only repeat another one
    pending: set[str] = field(default_factory=set)  # planned faults without a final result
    excuses: set[Excuse] = field(default_factory=set)
    panics: dict[str, str] = field(default_factory=dict)  # from which the operator has recovered, by their occasion
    advice: str = ""  # how to get a conclusive result
    is_cut_short: bool = False  # by the budget
    misses_running_jobs: bool = False  # whether there are Jobs, but no step begins while one is running
    unplanned_fields: set[str] = field(default_factory=set)  # changed fields whose faults have yet to be chosen

    def __bool__(self) -> bool:
        """Make `assert report` fail unless the operator has passed."""
        return self.verdict.passed

    @property
    def tried_types(self) -> set[str]:
        return {each.fault.partition(":")[0] for each in self.outcomes if each.verdict != "not triggered"}

    @property
    def seen_once(self) -> list[Outcome]:
        return [each for each in self.outcomes if each.verdict in ("not reproduced", "unconfirmed")]

    @property
    def _late(self) -> list[Outcome]:
        return sorted((each for each in self.outcomes if each.late_s), key=lambda each: -each.late_s)

    @property
    def _unreached(self) -> list[str]:
        return sorted(self.pending.difference(each.fault for each in self.outcomes))

    @property
    def untried(self) -> int:
        return max(self.planned - sum(bool(each.fault) for each in self.outcomes) - self.equivalent, 0)

    @property
    def findings(self) -> list[Outcome]:
        return [each for each in self.outcomes if each.verdict == "finding"]

    @property
    def bugs(self) -> list[FindingGroup]:
        return [group for group in self._group_findings() if not group.question]

    @property
    def to_confirm(self) -> list[FindingGroup]:
        return [group for group in self._group_findings() if group.question]

    def titled_groups(self) -> dict[str, FindingGroup]:
        sections = {"Bug": self.bugs, "Behaviour to confirm": self.to_confirm}
        return {f"{name} {number}": group for name in sections for number, group in enumerate(sections[name], 1)}

    def first_of_same_bug(self, finding: Outcome) -> str:
        """Return the fault of an earlier finding that probably shows the same bug, or ""."""
        return next((known.fault for known in self.findings if known.suspect == finding.suspect), "")

    def _group_findings(self) -> list[FindingGroup]:
        """If a kill in the same place does no harm, a lost response belongs to the other errors."""
        certain = {finding.cause for finding in self.findings if not finding.fault.startswith("lost-response")}
        suspected = []
        for finding in sorted(self.findings, key=lambda each: (len(each.timeline), sum(map(len, each.timeline)))):
            candidates = (cause for cause in (finding.cause, causes.as_write_error(finding.cause)) if cause in certain)
            suspected.append((finding.suspect._replace(cause=next(candidates, finding.cause)), finding))
        races = causes.find_races((suspect, finding.differences) for suspect, finding in suspected)
        groups: dict[causes.Suspect, list[Outcome]] = {}
        for suspect, finding in suspected:
            groups.setdefault(races.get(suspect, suspect), []).append(finding)
        worst_first = sorted(groups.values(), key=lambda findings: causes.harm_of(findings[0].differences[0]))
        return [FindingGroup(tuple(findings)) for findings in worst_first]

    @property
    def verdict(self) -> Verdict:
        decided = [each for each in self.outcomes if each.verdict in ("passed", "accepted", "finding")]
        struck = tuple(each.fault for each in decided if each.struck_during_work)
        tried = sum(bool(each.fault) for each in self.outcomes)
        scope = f"tried {tried} of {counted(self.planned - self.equivalent, 'planned fault')}" if self.planned else ""
        if scope and self.is_cut_short and self.untried:
            scope += " before the budget ended"
        if scope and self.is_cut_short and not self.untried:
            rest = "further faults were planned" if self.unplanned_fields else "the remaining runs had finished"
            scope += f", but the budget ended before {rest}"
        if scope and self.misses_running_jobs:
            scope += "; no change met a running Job, so the operator's code for that is untested"
        evidence = Evidence("the operator", self.work, struck, scope)
        if self.findings:
            bugs, patterns = len(self.bugs), len(self.to_confirm)
            failures = [bugs and counted(bugs, "bug"), patterns and f"{counted(patterns, 'behaviour')} to confirm"]
            return decide(evidence, failures=[failure for failure in failures if failure])
        doubts, log = self.doubts or self._doubts_about_faults(), self.log
        if self.advice and not self.advice.startswith(TO_IGNORE):  # a long log would push it off the screen
            doubts, log = [f"see the advice above, because {doubts[0]}", *doubts[1:]], last_lines(log, 3)
        return decide(evidence, doubts=doubts, output=log)

    def _doubts_about_faults(self) -> list[str]:
        if self.panics:
            return ["the operator has panicked (to accept that, add `{resource: operator, path: panic}` to `ignore`)"]
        if any(each.verdict == "unconfirmed" for each in self.outcomes):
            return ["the time ran out before the replay of a difference; raise --budget"]
        if count := len(self.seen_once):
            return [
                f"{counted(count, 'difference')} {'were' if count > 1 else 'was'} seen only once, which may be a race"
            ]
        if slow := [each for each in self.outcomes if each.verdict == "slow"]:
            return [(f"after {slow[0].fault}, " if slow[0].fault else "") + slow[0].reason]
        if self.outcomes and (types := {fault.partition(":")[0] for fault in self.pending} - self.tried_types):
            return [f"the time ran out before any fault of type {', '.join(sorted(types))}; raise --budget"]
        if any(each.fault for each in self.outcomes):
            struck = {each.verdict for each in self.outcomes if each.struck_during_work}
            return ["each fault that struck is not triggered"] if struck == {"not triggered"} else []
        if self.planned or self.is_cut_short:
            return ["the time ran out before the first fault; raise --budget"]
        return ["no fault applies to this operator and scenario; check --faults, --replay and --shards"]

    def summary(self) -> str:
        counts = Counter(each.verdict for each in self.outcomes if each.verdict != "finding")
        parts = [counted(len(self.findings), "finding")]
        late = f" ({len(self._late)} late)" if self._late else ""
        parts += [f"{count} {verdict}{late if verdict == 'passed' else ''}" for verdict, count in counts.most_common()]
        if self.equivalent:
            parts.append(f"{self.equivalent} skipped as equivalent")
        if self.untried:
            parts.append(f"{self.untried} not tried")
        return f"{counted(self.planned, 'fault')}: {', '.join(parts)}"

    def conclusion(self, *, with_conduct: bool = False) -> str:
        """Return each bug and each behaviour to confirm, the advice, the details, the summary, and the verdict.

        The verdict is one line, so that `tail -1` shows it. What does not fit there precedes the summary.
        """
        entries = [
            "\n  ".join([f"{title}: {group.headline}.", *group.instructions()]) + "\n"
            for title, group in self.titled_groups().items()
        ]
        conduct = [f"{self.conduct}\n"] if with_conduct and self.conduct else []
        verdict = self.verdict
        last_line, *more = str(msgspec.structs.replace(verdict, output="")).splitlines()
        sections = {
            "Reasons": "\n".join(verdict.reasons) if more else "",
            "Last output of the operator": verdict.output,
        }
        details = [f"{title}:\n{textwrap.indent(text, '  ')}\n" for title, text in sections.items() if text]
        if more:
            last_line = f"{last_line.rstrip(';')} (and more, see above)"
        return printable_lines("\n".join([*entries, *self.remarks(), *conduct, *details, self.summary(), last_line]))

    def remarks(self) -> list[str]:
        """Return paragraphs with the advice, what was not reached, and the differences that are no findings."""
        once = [
            f"Seen once: {FindingGroup((each,)).headline}.\n"
            + (each.replay and f"  Replay: {each.replay}\n")
            + f"  To accept it, add to the file of --accepted: {each.fault or each.cause}\n"
            for each in self.seen_once
        ]
        excused = "".join(f"  {line}\n" for line in describe_excuses(self.excuses))
        panics = "".join(f"Recovered panic after {occasion}: {text}\n" for occasion, text in self.panics.items())
        details = [*once, self._describe_late(), panics, excused and f"Excused differences:\n{excused}"]
        return list(filter(None, [self.advice, self._describe_unreached(), *details]))

    def _describe_late(self) -> str:
        lines = [f"  after {each.late_s:.0f} s: {each.description}\n" for each in self._late[:MAX_RELATED_FAULTS]]
        if len(self._late) > len(lines):
            lines.append(f"  and {len(self._late) - len(lines)} more\n")
        return "".join(["Late repairs, which count as passed:\n", *lines]) if lines else ""

    def _describe_unreached(self) -> str:
        counts = Counter(fault.partition(":")[0] for fault in self._unreached)
        tried = Counter(each.fault.partition(":")[0] for each in self.outcomes)
        types = ", ".join(f"{name} ({count} of {count + tried[name]})" for name, count in counts.most_common())
        fields = ", ".join(sorted(self.unplanned_fields))
        lines = [types and f"  Planned faults: {types}\n", fields and f"  All faults in changes of: {fields}\n"]
        return "".join(["Not reached within --budget:\n", *lines]) if self.is_cut_short and any(lines) else ""

    def as_json(self) -> dict[str, Any]:
        outcomes = [
            {"fault": each.fault, "verdict": each.verdict, "differences": [str(one) for one in each.differences]}
            | {name: round(value, 1) for name, value in (("waited_s", each.waited_s), ("late_s", each.late_s)) if value}
            for each in self.outcomes
        ]
        return {
            "planned": self.planned,
            "equivalent": self.equivalent,
            "verdict": msgspec.to_builtins(self.verdict),
            "bugs": [group.as_json() for group in self.bugs],
            "to_confirm": [group.as_json() for group in self.to_confirm],
            "outcomes": outcomes,
            "unstable_counts": self.unstable_counts,
            "stuck_requests": self.stuck_requests,
            "excuses": msgspec.to_builtins(sorted(self.excuses)),
            "panics": self.panics,
            "advice": self.advice,
            "not_reached": {"faults": self._unreached, "fields": sorted(self.unplanned_fields)},
        }

    def __str__(self) -> str:
        unusual = [each for each in self.outcomes if each.verdict != "passed"]
        return "\n".join([*map(str, unusual), self.conclusion()])


ExplorationReport = Report  # its name in `kubus`, where the short one would be ambiguous


def describe_writes(result: RunResult, fault_step: int) -> tuple[str, ...]:
    """Return the operator's writes around the fault, one on each line.

    Of many writes, only those remain that failed, or that concern the object of the fault or of a difference.
    """
    writes = [(step, each) for step, trace in enumerate(result.steps) for each in filter(_is_shown, trace.requests)]
    total = len(writes)
    if total > WRITES_BEFORE_FAULT:
        objects = {(difference.resource, difference.name) for difference in result.differences}
        objects |= {(request.group_resource, _name_of(request)) for _, request in writes if request.fault}
        writes = [
            (step, request)
            for step, request in writes
            if request.fault or _is_relevant(request, objects, is_before_fault=step < fault_step)
        ] or writes
    faulted = [number for number, (_, request) in enumerate(writes) if request.fault]
    start = max(0, (faulted[0] if faulted else sum(step < fault_step for step, _ in writes)) - WRITES_BEFORE_FAULT)
    lines = [f"step {step}: {_describe_write(request)}" for step, request in writes[start : start + MAX_WRITES]]
    later = len(writes) - start - len(lines)
    if start > 0:
        lines.insert(0, f"({start} earlier writes)")
    if later > 0:
        lines.append(f"({later} later writes)")
    if total > len(writes):
        lines.append(f"({total - len(writes)} unrelated writes)")
    return tuple(lines)


def timeline_of(result: RunResult) -> Timeline:
    return tuple(
        tuple((request.time, _describe_write(request)) for request in trace.requests if _is_shown(request))
        for trace in result.steps
    )


def _is_relevant(request: RecordedRequest, objects: Collection[Identity], *, is_before_fault: bool) -> bool:
    if any(request.group_resource == resource and fnmatchcase(_name_of(request), name) for resource, name in objects):
        return request.changed or request.code >= 300 or request.subresource == "exec"
    return request.code >= 300 and request.code not in ROUTINE_ERRORS and not is_before_fault


def _is_shown(request: RecordedRequest) -> bool:
    is_action = request.is_write or request.subresource == "exec" or bool(request.fault)
    return is_action and request.group_resource not in BACKGROUND_RESOURCES


def _name_of(request: RecordedRequest) -> str:
    return f"{request.namespace}/{request.name or request.generate_name}".strip("/")


def _describe_write(request: RecordedRequest) -> str:
    resource = f"{request.group_resource}/{request.subresource}".strip("/")
    name = _name_of(request) + (request.command and f" -- {request.command}")
    note = "" if request.changed or request.code >= 300 or request.command else ", no change"
    text = f"{request.verb} {resource} {name} ({request.code}{note})"
    return f"{text}  <- {request.fault}" if request.fault else text
