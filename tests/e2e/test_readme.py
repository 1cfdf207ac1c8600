"""Follows the README and the rest of its tour from top to bottom as root, with the wheel, in one shell.

A block that starts with a file name is saved. Every line of any other block runs as written and must succeed, except
for the commands in NOT_RUN.
"""

import re
import shutil
from collections.abc import Iterator

import pytest

from tests import traces
from tests.cluster import STARTUP_TIMEOUT_S
from tests.pages import PART, ROOT, examples
from tests.polling import eventually
from tests.real_tier import need_real
from tests.terminal import Machine, Terminal

BLOCKS = [*examples("README.md"), *examples("tour.md")]
FILE_NAME = re.compile(r"# (\w+\.\w+)\n")

# The test has no internet access, and its environment already contains the wheel and pytest. `.ci/machine` runs the
# installation and tox on a fresh system.
NOT_RUN = (
    "apt-get install -y python3-venv",
    "python3 -m venv /opt/kubus",
    ". /opt/kubus/bin/activate",
    "pip install .",
    "pip install tox",
    "tox",
    "pip install pytest",
)

# For the line that starts with each key: a pattern, and how often the output contains it.
OUTPUTS = {
    "python revision.py": (r"revision [1-9]", 1),
    "kubus chaos": (r"passed: ", 1),
    "kubus ui": (r"(?s)http://127\.0\.0\.1:.*", 1),
    "kubectl -n web get pods": (r" 2/2 +Running ", 3),
    "kubus shell curl": (r"Hello from web-", 1),
    "kubectl -n web exec": (r"Hello from web-", 1),
    "kubus status": (r"kubelet@w1 .*serving", 1),
    "kubus logs": (r'(?s)"info".*', 1),
    "kubus call state@m1": (r'"revision": [1-9]', 1),
    "kubus tap": (r"(?s)scheduler@m1.*", 1),
    "kubus down --purge --dry-run": (r"(?s)/kubus\b.*", 1),
    "kubectl -n web get deployment": (r"web +\d/5 ", 1),
    "kubectl --context kubus-three": (r" Ready .*containerd://", 3),
    "kubectl --context kubus-hundred": (r" Ready ", 100),
    "kubus member list": (r"voter", 2),
    "kubus call --name custom": (r'"hello Ada"', 1),
    "pytest": (r"1 passed", 1),
}
# These reads depend on state that converges. They are repeated, because the test types faster than a person.
REPEATED = ("kubus shell curl", "kubectl --context")


@pytest.fixture
def machine() -> Iterator[Machine]:
    need_real()
    machine = Machine(real=True, wheel=True)
    machine.data_dir.chmod(0o755)  # the control plane runs as another user
    try:
        yield machine
    finally:
        for data_dir in [*machine.data_dir.glob("kubus"), *machine.data_dir.glob("kubus-clusters/*/")]:
            machine.kubus("down", "--purge", "--data-dir", str(data_dir))
        machine.forget()


def runnable_part(line: str) -> str:
    return " && ".join(command for command in line.split(" && ") if command not in NOT_RUN)


def check_output(line: str, output: str) -> bool:
    for start, (pattern, count) in OUTPUTS.items():
        if line.startswith(start):
            assert len(re.findall(pattern, output)) == count, f"$ {line}\n{output}"
    return True


def run_until_interrupted(terminal: Terminal, line: str) -> None:
    with terminal.following(line) as output:

        def has_output() -> bool:
            if line.startswith("kubus tap"):  # it does not report when it has subscribed, so cause events repeatedly
                terminal.type("kubus restart scheduler@m1")
            return check_output(line, output())

        eventually(has_output, line)


def run_line(terminal: Terminal, line: str) -> None:
    if line.endswith("until Ctrl-C"):
        run_until_interrupted(terminal, line)
    elif line.startswith(REPEATED):
        eventually(lambda: check_output(line, terminal.type(line)), line)
    else:
        check_output(line, terminal.type(line, STARTUP_TIMEOUT_S))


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
    for block in BLOCKS:
        if file_name := FILE_NAME.match(block):
            (terminal.folder / file_name[1]).write_text(f"{block}\n")
            continue
        for line in filter(None, map(runnable_part, block.splitlines())):
            print(f"$ {line}")
            run_line(terminal, line)
    assert list(machine.data_dir.glob("kubus-clusters/*/")) == []
    assert traces.of_cluster(machine.data_dir / "kubus", machine.namespace) == []


def test_every_block_and_expectation_is_used():
    parts = PART.finditer((ROOT / "README.md").read_text() + (ROOT / "docs/getting-started/tour.md").read_text())
    assert [part["fenced"] for part in parts if part["fenced"] and not part["language"]] == [], "these would not run"
    lines = "\n".join(BLOCKS).splitlines()
    assert set(NOT_RUN) <= {command for line in lines for command in line.split(" && ")}
    assert [start for start in OUTPUTS if not any(runnable_part(line).startswith(start) for line in lines)] == []


def test_command_that_blocks_is_alone_in_its_block():
    assert [block for block in BLOCKS if "until Ctrl-C" in block and "\n" in block] == []
