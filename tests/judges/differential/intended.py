"""Loads `intended.yaml`, the reviewed list of intended differences from the reference, and renders it for the docs."""

import functools
import re
from pathlib import Path
from typing import Literal

import msgspec
import yaml

Suite = Literal["api", "scenarios", "node"]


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


def site_table() -> str:
    rows = [f"| {each.summary} | {each.evidence} |" for each in load()]
    return "\n".join(["| Behavior of Kubus | Evidence of the bug |", "|---|---|", *rows, ""])
