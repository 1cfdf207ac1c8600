"""The commands of the tutorial print the output that the page shows."""

import re
from functools import partial
from pathlib import Path

from tests.cluster import Cluster
from tests.pages import examples
from tests.polling import eventually
from tests.ports import own_ports
from tests.terminal import Terminal


def output_pattern(shown: str) -> str:
    """Return a pattern in which `...` matches any text, and process IDs, ports, sizes and times may differ."""
    variable = r"(\.\.\.|\s+|\b\d{3,}(?:\.\d+)?\b|\b\d+\.\d+(?= (?:s|MB)\b)|\b\d+s\b)"
    parts = re.split(variable, shown.strip())
    replacement = {".": ".*", " ": r"\s*", "\n": r"\s*"}
    return "".join(
        replacement.get(part[0], r"\d[\d.ms]*") if n % 2 else re.escape(part) for n, part in enumerate(parts)
    )


def check_output(terminal: Terminal, command: str, shown: str) -> bool:
    output = terminal.type(command).strip()
    assert re.fullmatch(output_pattern(shown), output, re.S), f"$ {command}\n{output}"
    return True


def test_commands_print_the_output_on_the_page(tmp_path: Path):
    steps = [step.partition("\n") for block in examples("tutorial.md") for step in re.split(r"(?m)^\$ ", block)[1:]]
    cluster = Cluster(real=False)
    try:
        terminal = Terminal(cluster, tmp_path)
        for command, _, shown in steps:
            port = f" --port {own_ports()[0]}" if "--config" in command else ""  # the default port may be in use
            check = partial(check_output, terminal, command + port, shown)
            if command == "kubus status":  # the LEADER column shows "-" for an actor that responds late
                eventually(check, "the status shows the leaders")
            else:
                check()
    finally:
        cluster.purge()
        cluster.forget()
