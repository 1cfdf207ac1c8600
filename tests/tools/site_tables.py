"""Renders data files and tables of the code as Markdown, for the `generated` lines of the manual's pages."""

import csv
from collections import defaultdict
from collections.abc import Sequence

from kubus.actors.apiserver.resources.unsupported import POD, POD_SPEC, UNSUPPORTED_FIELDS
from tests.support.pages import ROOT

RESULTS = ROOT / "tests/judges/results"


def table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (header, *rows)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def result_table(name: str) -> str:
    with (RESULTS / f"{name}.csv").open(newline="") as file:
        header, *rows = csv.reader(file)
    return table(header, rows)


def e2e_results() -> str:
    return f"{result_table('e2e_areas')}\n\nThese tests do not pass:\n\n{result_table('e2e_failures')}"


def agreement() -> str:
    return result_table("agreement")


def known_differences() -> str:
    return result_table("known_differences")


def chaos_bugs() -> str:
    return result_table("chaos_bugs")


def unsupported_fields() -> str:
    names: dict[tuple[str, str], list[str]] = defaultdict(list)
    for field in UNSUPPORTED_FIELDS:
        resource = "pods" if field.resource in (POD, POD_SPEC) else field.resource
        path = f"spec.{field.path}" if field.resource == POD_SPEC else field.path
        names[resource, field.effect].append(f"`{field.key or path}`")
    rows = [[f"`{resource}`", ", ".join(fields), effect] for (resource, effect), fields in names.items()]
    return table(["Resource", "Fields or annotations", "Warning"], rows)
