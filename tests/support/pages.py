"""Extracts the code examples from the documentation, so that tests run them without a copy."""

import functools
import pkgutil
import re
import shlex
import textwrap
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
PAGES = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md")), ROOT / "tests/support/tour.md"]
PART = re.compile(
    r"^#+ (?P<heading>.+)$|^```(?P<language>\w*)\n(?P<fenced>(?:.*\n)*?)```$|^(?P<indented>(?:(?:    .*)?\n)+)", re.M
)
GENERATED = re.compile(r"^<!-- generated: (?P<function>[\w.]+:\w+) -->$", re.M)


def with_generated_parts(markdown: str) -> str:
    """Replace each line `<!-- generated: MODULE:FUNCTION -->` with the Markdown that the function returns."""
    return GENERATED.sub(lambda line: pkgutil.resolve_name(line["function"])(), markdown)


@functools.cache
def site_text(page: Path) -> str:
    """Return the Markdown of a page as the site shows it."""
    return with_generated_parts(page.read_text())


class Example(NamedTuple):
    page: str
    heading: str
    text: str


@functools.cache
def all_examples() -> list[Example]:
    return [example for page in PAGES for example in examples_in(page.name, page.read_text())]


def examples_in(page: str, markdown: str) -> list[Example]:
    """Return the examples in a page's text. A fenced block without a language is a diagram or output."""
    found, heading = [], ""
    for part in PART.finditer(markdown):
        heading = part["heading"] or heading
        block = part["indented"] or (part["fenced"] if part["language"] else "") or ""
        if text := textwrap.dedent(block).strip("\n"):
            found.append(Example(page, heading, text))
    return found


def examples(page: str, heading: str = "") -> list[str]:
    """Return the examples of a page, or of one section. A test that unpacks the list fails when an example is added."""
    found = [each.text for each in all_examples() if each.page == page and heading in ("", each.heading)]
    assert found, f"{page} has no examples under {heading!r}"
    return found


def chapter(guide: str, title: str) -> str:
    """Return the Markdown below a guide's heading of the second level, including its subsections."""
    _, heading, rest = (ROOT / "docs/guides" / guide).read_text().partition(f"\n## {title}\n")
    assert heading, f"{guide} has no heading {title!r}"
    return rest.partition("\n## ")[0]


def chapter_examples(guide: str, title: str) -> list[str]:
    return [each.text for each in examples_in(guide, chapter(guide, title))]


def words_of(command: str) -> list[str]:
    """Return a command's arguments, without the program name and a trailing comment."""
    return shlex.split(command, comments=True)[1:]


def session(block: str) -> list[tuple[str, str]]:
    """Return each `$ command` of a console example, with the output that the page shows for it."""
    steps = (step.partition("\n") for step in re.split(r"(?m)^\$ ", block)[1:])
    return [(command, shown) for command, _, shown in steps]


def transcript(guide: str, heading: str) -> list[tuple[str, str]]:
    """Return the commands in a section of a guide, with the output that it shows.

    They are those of console examples, and indented blocks, whose output is the next fenced block without a language.
    """
    steps, current = [], ""
    for part in PART.finditer((ROOT / "docs/guides" / guide).read_text()):
        current = part["heading"] or current
        if current != heading:
            continue
        if part["language"] == "console":
            steps += session(part["fenced"])
        elif part["language"] == "":
            steps[-1] = (steps[-1][0], part["fenced"])
        elif commands := textwrap.dedent(part["indented"] or "").strip():
            steps.append((commands, "..."))
    assert steps, f"{guide} has no commands under {heading!r}"
    return steps
