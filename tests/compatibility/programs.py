"""The programs that users have copied from the latest release: examples/, configs/, and the code in README and manual.

They come from the Git history, so no change can edit them. programs.yaml says how to run them.
"""

import functools
import io
import os
import re
import subprocess
import tarfile
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
import pytest
import yaml

from tests.releases import COMMITS, LATEST
from tests.support import pages
from tests.support.process_guard import guard

DIRECTORIES = ("examples/", "configs/")
COMMENT = re.compile(r"(?m)\s+# .*")  # it spares a first line, which can name the file


@dataclass(frozen=True)
class Program:
    """Programs are equal if they differ only in comments. `place` is the path of a file, or PAGE#HEADING."""

    place: str = field(compare=False)
    text: str = field(compare=False)
    code: str

    def matches(self, selector: str) -> bool:
        return bool(re.search(selector, f"{self.place}\n{self.text}", re.S))

    @property
    def file_name(self) -> str:
        named = re.match(r"# ([\w./]+)\n", self.text)
        return self.place if self.place.startswith(DIRECTORIES) else named[1] if named else ""


class Step(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    take: str = ""
    into: str = ""
    run: str = ""
    prints: str = ""
    status: int = 0


class Difference(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    take: str
    was: str
    now: str
    reason: str


class Table(msgspec.Struct, forbid_unknown_fields=True):
    scenarios: dict[str, list[Step]]
    differences: list[Difference]
    not_run: dict[str, str]


TABLE = msgspec.convert(yaml.safe_load(Path(__file__).with_suffix(".yaml").read_text()), Table)
Script = list[tuple[Step, list[Program]]]  # each step of a scenario, with the programs that it takes


def programs_in(path: str, content: str) -> list[Program]:
    if path.endswith(".md"):
        found = [(f"{each.page}#{each.heading}", each.text) for each in pages.examples_in(Path(path).name, content)]
    else:
        found = [(path, content)] if path.startswith(DIRECTORIES) else []
    return [Program(place, text, COMMENT.sub("", text)) for place, text in found]


def of_today() -> set[Program]:
    files = [*pages.PAGES, *(file for name in DIRECTORIES for file in (pages.ROOT / name).rglob("*"))]
    texts = {str(file.relative_to(pages.ROOT)): file.read_text(errors="replace") for file in files if file.is_file()}
    return {program for path, text in texts.items() for program in programs_in(path, text)}


@guard.starts_processes
@functools.cache
def of_release() -> list[Program]:
    command = ["git", "-C", pages.ROOT, "archive", COMMITS[LATEST], "README.md", "docs", *DIRECTORIES]
    done = subprocess.run(command, capture_output=True)
    if done.returncode:
        reason = f"this clone lacks release {LATEST}; run `git fetch --unshallow`: {done.stderr.decode().strip()}"
        pytest.fail(reason) if os.environ.get("CI") else pytest.skip(reason, allow_module_level=True)
    with tarfile.open(fileobj=io.BytesIO(done.stdout)) as archive:
        texts = {each.name: archive.extractfile(each).read() for each in archive if each.isfile()}
    return [program for path, text in texts.items() for program in programs_in(path, text.decode(errors="replace"))]


def script(scenario: str) -> Script:
    return [
        (step, [each for each in of_release() if step.take and each.matches(step.take)])
        for step in TABLE.scenarios[scenario]
    ]


def in_scenarios() -> set[Program]:
    return {each for name in TABLE.scenarios for _, taken in script(name) for each in taken}


def yaml_objects(program: Program) -> list[dict]:
    """Return the documents of a program that consists of YAML mappings, and otherwise nothing."""
    try:
        documents = list(yaml.safe_load_all(program.text))
    except yaml.YAMLError:
        return []
    return documents if all(isinstance(each, dict) for each in documents) else []


def is_manifest(program: Program) -> bool:
    """The formats of config files also have a kind, but no metadata."""
    objects = yaml_objects(program)
    return bool(objects) and all({"kind", "metadata"} <= each.keys() for each in objects)


def is_listed(program: Program) -> bool:
    return any(map(program.matches, TABLE.not_run))
