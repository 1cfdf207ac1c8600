"""Follows the README and tests/support/tour.md from top to bottom as root, with the wheel, in one shell."""

import re
import shutil
from collections.abc import Iterator

import pytest

from tests.containers.e2e.readme import BLOCKS, NOT_RUN, OUTPUTS, run_blocks, runnable_part
from tests.support import traces
from tests.support.pages import PART, ROOT
from tests.support.real_tier import need_real
from tests.support.terminal import Machine, Terminal, output_pattern

pytestmark = pytest.mark.processes

SHOWN = dict(re.findall(r"(?m)^    (.+)\n\n```\n([^`]+)```", (ROOT / "README.md").read_text()))  # by command


def without_counts(output: str) -> str:
    return re.sub(r"\d+ (acknowledged object|rollout)s?", r"\1", output).strip()


@pytest.fixture
def machine() -> Iterator[Machine]:
    need_real()
    machine = Machine(real=True, wheel=True)
    machine.data_dir.chmod(0o755)  # the control plane runs as another user
    try:
        yield machine
    finally:
        for data_dir in [*machine.data_dir.glob("kubus"), *machine.data_dir.glob("kubus-clusters/*/")]:
            machine.kubus("down", "--purge", "--yes", "--data-dir", str(data_dir))
        machine.forget()


@pytest.mark.real
@pytest.mark.timeout(900)
def test_readme_works_from_top_to_bottom(machine: Machine):
    home = machine.data_dir / "root"
    home.mkdir(mode=0o700)
    clone = home / "clone"
    clone.mkdir()
    shutil.copy(ROOT / "setup.cfg", clone)  # which disables the pytest plugin
    terminal = Terminal(machine, clone)
    terminal.type(f"export HOME={home}")
    outputs = run_blocks(terminal, BLOCKS)
    for line, shown in SHOWN.items():
        assert re.fullmatch(output_pattern(without_counts(shown)), without_counts(outputs[line]), re.S), outputs[line]
    assert list(machine.data_dir.glob("kubus-clusters/*/")) == []
    assert traces.of_cluster(machine.data_dir / "kubus", machine.namespace) == []


def test_every_block_and_expectation_is_used():
    parts = PART.finditer((ROOT / "README.md").read_text() + (ROOT / "tests/support/tour.md").read_text())
    assert [part["fenced"] for part in parts if part["fenced"] and not part["language"]] == list(SHOWN.values())
    lines = "\n".join(BLOCKS).splitlines()
    assert set(NOT_RUN) <= {command for line in lines for command in line.split(" && ")}
    assert [start for start in OUTPUTS if not any(runnable_part(line).startswith(start) for line in lines)] == []


def test_command_that_blocks_is_alone_in_its_block():
    assert [block for block in BLOCKS if "until Ctrl-C" in block and "\n" in block] == []
