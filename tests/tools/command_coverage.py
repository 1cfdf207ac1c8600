"""Check that the tests run every `kubus` command from the installed wheel.

tox calls `python -m tests.tools.command_coverage start` before the tests, and `... check` after them. `start` adds a
.pth file to the test environment, through which its `kubus` console script records its own arguments. Commands that a
test runs from the checkout, from another release or through click's CliRunner are therefore not counted.
"""

import os
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

import click

from kubus.cli.root import kubus
from tests.support import installed

LOG = Path(sys.prefix) / "kubus-commands.log"
HOOK = (
    "import os, sys; words = sys.orig_argv[1:]; "
    # The GitHub action calls the script through a link. A relative path could not be resolved in a deleted directory.
    "words and os.path.isabs(words[0]) and os.path.realpath(words[0]) == {script!r} "
    "and not {{'-h', '--help'}} & set(words) and os.access({log!r}, os.W_OK) "
    "and (log := open({log!r}, 'a')) and (log.write(' '.join(words[1:4]) + '\\n'), log.close())\n"
)


def start(site_packages: Path, script: Path, log: Path) -> None:
    log.write_text("")
    (site_packages / "kubus_command_coverage.pth").write_text(HOOK.format(script=str(script.resolve()), log=str(log)))


def commands(group: click.Group = kubus) -> Iterator[str]:
    """Yield every command that can be run, such as "up" and "snapshot save"."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from (f"{name} {subcommand}" for subcommand in commands(command))
        else:
            yield name


def not_run(recorded: Iterable[str]) -> list[str]:
    lines = set(recorded)
    return [command for command in commands() if not any(f"{line} ".startswith(f"{command} ") for line in lines)]


def check(pytest_arguments: list[str]) -> None:
    missing = not_run(LOG.read_text(errors="replace").splitlines())
    if not missing:
        print("The tests ran every command from the wheel.")
    elif pytest_arguments or (os.geteuid() != 0 and not os.environ.get("CI")):
        print(f"Not all tests ran, so it is no error that these commands did not run: {', '.join(missing)}")
    else:
        sys.exit(f"No test ran these commands from the wheel: {', '.join(missing)}. See tests/support/installed.py.")


if __name__ == "__main__":
    if installed.is_editable():
        sys.exit("This environment imports Kubus from the checkout. Run the tests with tox.")
    if sys.argv[1] == "start":
        start(installed.SITE_PACKAGES, installed.bin_directory() / "kubus", LOG)
    else:
        check(sys.argv[2:])
