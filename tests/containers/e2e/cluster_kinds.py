"""Reads the manual's table of what each kind of cluster cannot do."""

from typing import NamedTuple

from tests.support.advice import commands_in
from tests.support.pages import ROOT

KINDS = ("native", "rootless", "docker")


class Limit(NamedTuple):
    refused: list[str]
    alternatives: list[str]


def limits_of(kind: str) -> list[Limit]:
    section = (ROOT / "docs/guides/clusters.md").read_text().split("\n## Kinds of cluster\n")[1]
    lines = section.partition("\n## ")[0].splitlines()
    rows = [line.split("|")[2:5] for line in lines if line.startswith("|")]
    return [Limit(commands_in(refused), commands_in(other)) for refused, kinds, other in rows if kind in kinds.lower()]
