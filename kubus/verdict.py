"""The verdict of a testing feature: passed, failed or inconclusive.

That no check failed proves nothing if the subject never ran, or if no fault reached it. A pass therefore cannot be
constructed without its evidence. A feature reports what it has observed to `decide`, which applies that rule.
"""

import textwrap
from collections.abc import Iterable
from enum import StrEnum

import msgspec

from kubus.cluster import exits
from kubus.runtime.printable import printable_lines
from kubus.unchecked import notices_checks

MAX_LISTED_FAULTS = 3  # keeps the text of a pass on about one line; the evidence has all of them
MAX_REASONS_WIDTH = 120  # if several reasons need more than a line together, each gets its own
MAX_OUTPUT_LINES, MAX_OUTPUT_LENGTH = 20, 4000  # enough for a traceback; the end is kept, where the error usually is


class Outcome(StrEnum):
    """The outcome of a test: `PASSED`, `FAILED` or `INCONCLUSIVE`."""

    PASSED = "passed"
    FAILED = "failed"
    INCONCLUSIVE = "inconclusive"

    @property
    def exit_status(self) -> int:
        return {"passed": exits.OK, "failed": exits.FAILURE, "inconclusive": exits.INCONCLUSIVE}[self]


class Evidence(msgspec.Struct, frozen=True):
    """What a test has observed of its subject, such as "sites@w1" or "the operator".

    `work` has phrases that complete a sentence about the subject, such as "made 12 writes". `faults` lists only the
    faults that struck while the subject was working. It is None if the user has asked for a test without faults.
    """

    subject: str
    work: tuple[str, ...]
    faults: tuple[str, ...] | None
    scope: str = ""  # how much of its plan the test has covered, such as "tried 9 of 137 planned faults"
    # Headings with their lines, for a test with too much to say in one line. In the text of a verdict, they replace
    # `scope` and the list of faults.
    sections: tuple[tuple[str, tuple[str, ...]], ...] = ()

    @property
    def gap(self) -> str:
        """Why this evidence does not support a pass, or "" if it does."""
        if not self.work:
            return f"{self.subject} did no work"
        if self.faults is not None and not self.faults:
            return f"no fault struck while {self.subject} was working"
        return ""

    @property
    def summary(self) -> str:
        work = f"{self.subject} {', '.join(self.work) or 'did no work'}"
        if self.faults is None:
            return f"{work}; no faults were requested"
        return f"{work}; {counted(len(self.faults), 'fault')} struck meanwhile"

    def __str__(self) -> str:
        faults = self.faults or ()
        listed = "; ".join(faults[:MAX_LISTED_FAULTS])
        if len(faults) > MAX_LISTED_FAULTS:
            listed += "; ..."
        return self.summary + (listed and f" ({listed})")


@notices_checks
class Verdict(msgspec.Struct, frozen=True):
    """The result of a test. `reasons` has the failed checks, or the causes of an inconclusive result.

    Raises ValueError for a pass without sufficient evidence, and for any other outcome without a reason.

    Its other attributes include `outcome`, `evidence` and `output`.
    """

    outcome: Outcome
    evidence: Evidence
    reasons: tuple[str, ...] = ()
    output: str = ""  # the subject's last output, unless it has passed

    def __post_init__(self) -> None:
        if not self.passed and not self.reasons:
            raise ValueError(f"the outcome {self.outcome} needs a reason")
        if self.passed and (objection := self.evidence.gap or "; ".join(self.reasons)):
            raise ValueError(f"the test has not passed: {objection}")

    @property
    def passed(self) -> bool:
        return self.outcome == Outcome.PASSED

    @property
    def exit_status(self) -> int:
        return self.outcome.exit_status

    def __bool__(self) -> bool:
        """Make `assert verdict` fail unless the test has passed."""
        return self.passed

    def __str__(self) -> str:
        evidence = self.evidence
        work, scope = (evidence.summary, "") if evidence.sections else (str(evidence), evidence.scope)
        parts = [work] if self.passed else self.reasons
        separator = ";\n  " if len(parts) > 1 and sum(map(len, parts)) > MAX_REASONS_WIDTH else "; "
        text = f"{self.outcome}: {separator.join(filter(None, [*parts, scope]))}"
        for heading, lines in evidence.sections:
            text += "\n    ".join([f"\n  {heading}:", *lines])
        if self.output:
            text += f"\n  Last output of {self.evidence.subject}:\n{textwrap.indent(self.output, '    ')}"
        return printable_lines(text)  # a reason can quote the subject


def decide(
    evidence: Evidence, *, failures: Iterable[str] = (), doubts: Iterable[str] = (), output: str = ""
) -> Verdict:
    """Return the verdict for a test's observations.

    `failures` are the failed checks, which count whatever the evidence is. `doubts` are the causes that the feature
    knows for an inconclusive result, such as a denied request. `output` is the subject's log, of which the end is kept.
    """
    if reasons := tuple(failures):
        return Verdict(Outcome.FAILED, evidence, reasons, last_lines(output))
    if reasons := tuple(doubts) or tuple(filter(None, [evidence.gap])):
        return Verdict(Outcome.INCONCLUSIVE, evidence, reasons, last_lines(output))
    return Verdict(Outcome.PASSED, evidence)


def overall_outcome(outcomes: Iterable[Outcome]) -> Outcome:
    """Return the outcome of several tests, which pass only if there is at least one and each has passed."""
    distinct = set(outcomes)
    if Outcome.FAILED in distinct:
        return Outcome.FAILED
    return Outcome.PASSED if distinct == {Outcome.PASSED} else Outcome.INCONCLUSIVE


def counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'s' if count != 1 else ''}"


def last_lines(output: str, count: int = MAX_OUTPUT_LINES) -> str:
    """Return the end of a program's output, without the characters that control a terminal."""
    lines = output[-MAX_OUTPUT_LENGTH:].expandtabs().strip("\n").rstrip().splitlines()[-count:]
    return "\n".join("".join(filter(str.isprintable, line)) for line in lines)
