"""Loads `intended.yaml`, the reviewed list of intended differences from the reference, and renders it for the docs."""

import functools
import re
from pathlib import Path
from typing import Literal

import msgspec
import yaml

Suite = Literal["api", "scenarios", "node"]

HEADING = "## Intended differences from Kubernetes"
INTRODUCTION = """\
Kubus is compared with the real programs at the same Kubernetes version. The following table lists the intended
differences, which the comparison tests ignore. The table is not a list of all differences: the long API comparisons
tolerate a small rate of other differences, including those in the details of errors. See the
[measured rates](../reference/kubernetes-agreement.md).
This section is generated from `tests/differential/intended.yaml`.
"""
REASONS = {"upstream-bug": "Upstream bug"}


class Difference(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One entry of the list. The comment at the top of `intended.yaml` describes the fields."""

    id: str
    suite: Suite
    reason: Literal["upstream-bug"]
    summary: str
    evidence: str
    patterns: tuple[str, ...] = ()


@functools.cache
def load() -> tuple[Difference, ...]:
    entries = yaml.safe_load(Path(__file__).with_suffix(".yaml").read_text())
    return msgspec.convert(entries, tuple[Difference, ...])


def match(suite: Suite, description: str) -> Difference | None:
    """Return the first entry of a suite that has a pattern for the description of an observed difference."""
    for difference in load():
        if difference.suite == suite and any(re.search(each, description, re.DOTALL) for each in difference.patterns):
            return difference
    return None


def section() -> str:
    rows = [f"| {each.summary} | {REASONS[each.reason]} | {each.evidence} |" for each in load()]
    return "\n".join(
        [HEADING, "", INTRODUCTION, "| Behavior of Kubus | Reason | Evidence |", "|---|---|---|", *rows, ""]
    )


def with_section(page: str) -> str:
    """Return the limitations page with the current list as its last section."""
    return f"{page.partition(HEADING)[0].rstrip()}\n\n{section()}"
