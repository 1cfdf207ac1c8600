"""Today's code accepts the command lines and configs of the latest release, and none of its programs is overlooked."""

import itertools
import re
import shlex
from pathlib import Path

import click
import pytest

from kubus.api.config import ClusterConfig
from kubus.cli.root import kubus
from kubus.cluster.up.kubernetes_version import with_version
from kubus.cluster.up.plan import load_cluster
from tests.compatibility import programs
from tests.compatibility.programs import TABLE, Program

pytestmark = pytest.mark.processes  # for Git

COMMAND = re.compile(r"(?m)(?:^ *|[$|;&-] |\$\(|run: |^\w+=\S+ )kubus (?=(.*))")


def command_lines(program: Program) -> list[list[str]]:
    """Return the arguments of each `kubus` command, up to the next operator of the shell."""
    found = []
    for line in COMMAND.findall(program.code.replace("\\\n", "")):
        words = shlex.shlex(re.sub(r'\)"$', "", line), posix=True, punctuation_chars=True)
        words.whitespace_split = True
        found.append(list(itertools.takewhile(lambda word: word.strip("();<>|&"), words)))
    return found


def usage_error(words: list[str]) -> str:
    command, context = kubus, click.Context(kubus)
    try:
        while isinstance(command, click.Group):
            name, command, words = command.resolve_command(context, words)
        command.make_context(name, [re.sub(r"^\$\w+$", "w1", word) for word in words], context)
    except click.UsageError as error:
        return error.format_message()
    return ""


def is_config(program: Program) -> bool:
    """One known key is enough, so that a config does not escape the check if another key is removed."""
    objects = programs.yaml_objects(program)
    return any("kind" not in each and each.keys() & set(ClusterConfig.__struct_fields__) for each in objects)


def test_the_command_lines_are_accepted(monkeypatch):
    monkeypatch.setattr(click.Path, "convert", lambda self, value, *_: Path(value))  # the files do not exist here
    lines = [words for program in programs.of_release() for words in command_lines(program)]
    assert len(lines) > 50
    assert {shlex.join(words): error for words in lines if (error := usage_error(words))} == {}


def test_the_configs_are_accepted(tmp_path):
    configs = list(filter(is_config, programs.of_release()))
    assert len(configs) > 10
    for number, config in enumerate(configs):
        (file := tmp_path / f"{number}.yaml").write_text(config.text)
        assert with_version(load_cluster(file).value).nodes, config.place


def test_every_program_is_run_checked_or_listed():
    """The tests of today's manual and examples run a program for as long as it stays there unchanged."""
    covered = programs.in_scenarios() | programs.of_today()
    overlooked = [
        f"{each.place}\n{each.text}"
        for each in programs.of_release()
        if not (each in covered or is_config(each) or (command_lines(each) and not each.file_name))
        if not (programs.is_manifest(each) or programs.is_listed(each))
    ]
    assert not overlooked, "\n\n".join(["add these to a scenario of programs.yaml, or to not_run:", *overlooked])


def test_every_entry_of_the_table_selects_a_program():
    assert [step for name in TABLE.scenarios for step, taken in programs.script(name) if step.take and not taken] == []
    run = programs.in_scenarios()
    others = set(programs.of_release()) - run
    assert [selector for selector in TABLE.not_run if not any(each.matches(selector) for each in others)] == []
    for difference in TABLE.differences:
        assert any(each.matches(difference.take) and difference.was in each.text for each in run), difference
