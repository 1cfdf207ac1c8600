"""The programs and the recorded interface of the latest release work with today's wheel.

Each test has its own network namespace, which leads nowhere, and its own home directory.
"""

import contextlib
import re
from collections.abc import Iterator

import pytest

from tests.compatibility import programs
from tests.compatibility.programs import TABLE, Program, Step
from tests.support import pages
from tests.support.polling import eventually
from tests.support.real_tier import need_real
from tests.support.terminal import Machine, Terminal, output_pattern

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

LIMIT_S = 400.0  # a chaos test of a minute may need three more for its recovery
# These only read, and show what the cluster does some time after the previous command.
OBSERVATIONS = ("kubectl get", "curl", "kubus shell curl", "kubus status", "kubectl -n web exec")
# These run until Ctrl-C, so they are only parsed.
ENDLESS = re.compile(r"kubus (ui|tap|logs .* -f$)")
WARNING = re.compile(r"(?m)^Warning: .*\n")  # a release may add one, because it goes to standard error


@pytest.fixture
def terminal() -> Iterator[Terminal]:
    need_real()
    machine = Machine(real=True, wheel=True)
    root = machine.data_dir
    with contextlib.ExitStack() as stack:
        stack.callback(machine.forget)
        root.chmod(0o755)  # the control plane runs as another user
        (root / "home").mkdir()  # beside the data directory `kubus`, Python would import that
        terminal = Terminal(machine, root / "home")
        terminal.type(f"export HOME=$PWD KUBECONFIG={root}/kubus/kubeconfig; rm -r examples")
        yield terminal
        for data_dir in (*root.glob("kubus"), *root.glob("kubus-clusters/*")):
            stack.callback(machine.kubus, "down", "--purge", "--yes", "--data-dir", str(data_dir))


def type_command(terminal: Terminal, command: str, pattern: str, status: int = 0) -> str:
    def attempt() -> str:
        output = terminal.type(f"{{ {command}\n}} 2>&1; ended=$?; echo exit $ended; test $ended = {status}", LIMIT_S)
        text = WARNING.sub("", output.removesuffix(f"exit {status}\n")).strip()
        assert re.search(pattern, text, re.S), f"$ {command}\n{text}\nexpected {pattern}"
        assert status or "Traceback" not in text, f"$ {command}\n{text}"
        return output

    output = eventually(attempt, command, 60) if command.startswith(OBSERVATIONS) else attempt()
    print(f"$ {command}\n{output}")
    return output


def type_block(terminal: Terminal, program: Program, status: int) -> str:
    """Run a block of shell commands, and compare the output of each with the page."""
    text = program.code.replace("\\\n", "")
    for difference in (each for each in TABLE.differences if program.matches(each.take)):
        text = text.replace(difference.was, difference.now)
    commands = pages.session(text) if text.startswith("$ ") else [(line, "...") for line in text.splitlines()]
    outputs = []
    for command, shown in (each for each in commands if not ENDLESS.match(each[0])):
        outputs.append(type_command(terminal, command, rf"\A{output_pattern(shown)}\Z", status))
    return "".join(outputs)


def save(terminal: Terminal, name: str, text: str) -> None:
    (file := terminal.folder / name).parent.mkdir(parents=True, exist_ok=True)
    with file.open("a") as output:
        print(text, file=output)


def perform(terminal: Terminal, step: Step, taken: list[Program]) -> None:
    output = ""
    for program in taken:
        if name := step.into or program.file_name:
            save(terminal, name, program.text)
        else:
            output += type_block(terminal, program, step.status)
    if step.run:
        type_command(terminal, step.run, step.prints, step.status)
    else:
        assert re.search(step.prints, output, re.S), output


@pytest.mark.parametrize("name", TABLE.scenarios)
def test_scenario(terminal: Terminal, name: str):
    for step, taken in programs.script(name):
        perform(terminal, step, taken)


def test_the_other_manifests_are_accepted(terminal: Terminal):
    run, manifests = programs.in_scenarios(), filter(programs.is_manifest, programs.of_release())
    manifests = [each for each in manifests if each not in run and not programs.is_listed(each)]
    assert len(manifests) > 5
    terminal.type("kubus up --config simulated --detach", LIMIT_S)
    for number, manifest in enumerate(manifests):
        save(terminal, f"{number}.yaml", manifest.text)
        type_command(terminal, f"kubectl create -f {number}.yaml && kubectl delete -f {number}.yaml", "created")


def test_the_static_checks_pass_with_the_wheel(terminal: Terminal):
    """In CI they import the checkout. Here `tests` is all that they can import from it."""
    (terminal.folder / "tests").symlink_to(pages.ROOT / "tests")
    type_command(terminal, "python -c 'import kubus, sys; print(kubus.__file__.startswith(sys.prefix))'", "^True$")
    files = "tests/compatibility/test_interface.py tests/compatibility/test_programs.py"
    type_command(terminal, f"python -m pytest -q -c /dev/null --rootdir . --noconftest {files}", r"\d+ passed")
