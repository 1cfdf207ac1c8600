"""The commands of the tutorial print the output that the page shows."""

from functools import partial
from pathlib import Path

import pytest

from tests.support.pages import examples, session
from tests.support.polling import eventually
from tests.support.ports import own_ports
from tests.support.terminal import Machine, Terminal

pytestmark = pytest.mark.processes


def test_commands_print_the_output_on_the_page(tmp_path: Path):
    steps = [step for block in examples("tutorial.md") for step in session(block)]
    machine = Machine(real=False)
    machine.data_dir.chmod(0o755)  # the control plane runs as another user
    try:
        terminal = Terminal(machine, tmp_path)
        for command, shown in steps:
            port = f" --port {own_ports()[0]}" if "--config" in command else ""  # the default port may be in use
            check = partial(terminal.check_output, command + port, shown)
            if command.startswith("kubus status"):  # the LEADER column shows "-" for an actor that responds late
                eventually(check, "the status shows the leaders")
            else:
                check()
    finally:
        machine.kubus("down", "--purge", "--name", "tutorial")
        machine.forget()
