"""Follows the course as printed, as a user without root, and compares each command's output with the page."""

import re
from functools import partial

import pytest

from tests.containers.e2e.readme import FILE_NAME
from tests.support.cluster import STARTUP_TIMEOUT_S
from tests.support.ordinary_user import user_session
from tests.support.pages import ROOT, examples, session
from tests.support.polling import eventually
from tests.support.real_tier import need_real
from tests.support.terminal import Terminal, output_pattern

PAGE = ROOT / "docs/getting-started/course.md"
# The page tells the reader to repeat these while the cluster is still reacting.
OBSERVATIONS = ("kubectl get", "kubectl exec", "kubus history", "kubus status")
FAILURE = re.compile(r"^[Ee]rror|was refused|exit code 1|NO QUORUM")
SETUP, *STEPS = examples("course.md")
PURGE = "kubus down --purge --yes --data-dir ~/course/data"


def blocks_by_cluster() -> list[list[str]]:
    """Each part of the course ends with the purge of its cluster, and needs no other part."""
    ends = [index + 1 for index, block in enumerate(STEPS) if PURGE in block]
    assert ends[-1] == len(STEPS)
    return [STEPS[start:end] for start, end in zip([0, *ends], ends, strict=False)]


PARTS = dict(zip(("control-plane", "containers", "quorum"), blocks_by_cluster(), strict=True))


def check_command(terminal: Terminal, command: str, shown: str) -> bool:
    """A command must succeed, unless the page shows a failure."""
    negation = "! " if FAILURE.search(shown) else ""
    output = terminal.type(f"cd {terminal.folder}; {negation}{{ {command}\n}} 2>&1", STARTUP_TIMEOUT_S)
    assert re.fullmatch(output_pattern(shown), output.strip(), re.S), f"$ {command}\n{output}"
    print(f"$ {command}\n{output}")
    return True


def interrupt_command(terminal: Terminal, command: str, shown: str) -> None:
    with terminal.following(command) as output:
        eventually(lambda: re.fullmatch(output_pattern(shown), output().strip()), f"`{command}` has begun", 60)
    eventually(lambda: "has ended" in output(), f"`{command}` has ended", 60)


def follow(terminal: Terminal, block: str) -> None:
    if file_name := FILE_NAME.match(block):
        terminal.type(f"cd {terminal.folder}; cat >{file_name[1]} <<'END'\n{block}\nEND")
        return
    assert block.startswith("$ "), block
    for command, shown in session(block):
        check = partial(check_command, terminal, command, shown)
        if command.startswith(OBSERVATIONS):
            eventually(check, f"`{command}` prints what the course shows", 60)
        elif "Ctrl-C" in shown:
            interrupt_command(terminal, command, shown)
        else:
            check()


@pytest.mark.real  # only root can create the user's session
@pytest.mark.timeout(600)
@pytest.mark.parametrize("part", PARTS)
def test_commands_print_the_output_on_the_page(part: str):
    need_real()
    with user_session() as user:
        for block in (SETUP, *PARTS[part]):
            follow(user.terminal, block)


def test_links_to_code_name_what_their_files_define():
    links = re.findall(r"\[`([\w.]+)`\]\((\S+\.py)\)", PAGE.read_text())
    assert links
    for name, path in links:
        defined = re.findall(r"(?:def|class) (\w+)", (PAGE.parent / path).read_text())
        assert set(name.split(".")) <= set(defined), path
