"""Follows the quick start from top to bottom in one shell, and compares the output with the page."""

import re
from collections.abc import Iterator
from functools import partial
from importlib.metadata import metadata

import pytest

from tests.containers.e2e.readme import FILE_NAME
from tests.support import traces
from tests.support.pages import ROOT, examples, session
from tests.support.polling import eventually
from tests.support.real_tier import need_real
from tests.support.terminal import Machine, Terminal
from tests.support.transcripts import OBSERVATIONS

INSTALLATION, *BLOCKS = examples("quick-start.md")


@pytest.fixture
def machine() -> Iterator[Machine]:
    need_real()
    machine = Machine(real=True)
    machine.data_dir.chmod(0o755)  # the control plane runs as another user
    try:
        yield machine
    finally:
        machine.kubus("down", "--purge", "--yes", "--name", "quickstart")
        machine.forget()


def test_the_installation_names_existing_constraints_and_extras():
    """The test's network has no package index, and tox has installed the same packages with these constraints."""
    [(constraints, extra)] = re.findall(r"pip install -c (\S+) '\.\[(\w+)\]' pytest\n", INSTALLATION)
    assert (ROOT / constraints).is_file()
    assert extra in metadata("kubus").get_all("Provides-Extra", [])


@pytest.mark.real
@pytest.mark.timeout(600)
def test_the_quick_start_prints_what_it_shows_and_leaves_nothing(machine: Machine, tmp_path):
    terminal = Terminal(machine, tmp_path)
    for block in BLOCKS:
        if file_name := FILE_NAME.match(block):
            (terminal.folder / file_name[1]).write_text(f"{block}\n")
            continue
        assert block.startswith("$ ")
        for command, shown in session(block):
            check = partial(terminal.check_output, command, shown)
            if command.startswith((*OBSERVATIONS, "kubus status")):
                eventually(check, f"`{command}` prints what the page shows")
            else:
                check()
    assert traces.of_cluster(machine.data_dir / "kubus-clusters/quickstart", machine.namespace) == []
    assert not (machine.data_dir / ".kube/config").exists()
