"""Runs the mutation tool on a small module whose tests have known gaps."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.pages import ROOT, examples
from tests.tools.mutation.subjects import SUBJECTS

PRODUCT = """\
import functools, logging
log, LIMIT = logging.getLogger(), 1

class Account:
    def __init__(self):
        self.journal = []

    @property
    def is_full(self):
        return len(self.journal) >= LIMIT

    def book(self, entry):
        log.info("booked", 1)
        self.journal.append(entry)
        self.sync()

    def sync(self):
        pass

def countdown(left):
    while left:
        left -= 1

def unused(a, b):
    return max(a, b)
"""
TESTS = """
from product import Account, countdown

def test_account():
    account = Account()
    assert not account.is_full
    account.book("a")
    assert account.is_full

def test_countdown():
    countdown(3)
"""


def mutate(directory: Path, *arguments: str, tests: str = TESTS) -> subprocess.CompletedProcess[str]:
    (directory / "product.py").write_text(PRODUCT)
    (directory / "test_product.py").write_text(tests)
    (directory / "conftest.py").write_text('pytest_plugins = ["tests.support.tiers"]')
    command = [sys.executable, "-m", "tests.tools.mutation", *arguments, "--tests", "test_product.py"]
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)


@pytest.mark.processes
def test_exactly_the_unnoticed_mutants_are_listed(tmp_path):
    """A mutant that never ends counts as noticed."""
    done = mutate(tmp_path, "product.py")
    assert sorted(re.findall(r"^(?:survived|unreached) .*", done.stdout, re.M)) == [
        "survived  product.py:15:9: self.sync()  ->  (deleted)",
        "survived  product.py:21:11: left  ->  False",
        "unreached product.py:25:12: max(a, b)  ->  min(a, b)",
    ]
    assert done.returncode == 0 and "The tests noticed 8 of 11 mutants." in done.stdout


@pytest.mark.processes
def test_a_test_that_always_fails_notices_nothing(tmp_path):
    done = mutate(tmp_path, "product.py:10", tests=TESTS + "    assert False")
    assert done.returncode == 1 and "test_countdown" in done.stderr and "noticed" not in done.stdout


@pytest.mark.processes
@pytest.mark.parametrize("source", ["rafft", "", "conftest.txt"])
def test_a_source_that_is_no_module_is_refused(tmp_path, source):
    (tmp_path / "conftest.txt").touch()
    done = mutate(tmp_path, source)
    assert done.returncode == 2 and "is no subject (raft, " in done.stderr


@pytest.mark.processes
def test_the_documented_commands_try_mutants():
    for line in examples("CONTRIBUTING.md", "Mutation testing")[0].splitlines():
        command = [sys.executable, *shlex.split(line, comments=True)[1:], "--sample", "3"]
        assert "of 3 mutants" in subprocess.check_output(command, cwd=ROOT, text=True)


def test_the_paths_of_the_subjects_exist():
    paths = [path for subject in SUBJECTS.values() for path in " ".join(subject).split()]
    assert [path for path in paths if not (ROOT / path).exists()] == []
