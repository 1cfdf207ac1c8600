"""Makes the commands that a message suggests act on the cluster that the message is about.

A message quotes a command in backticks, without selecting a cluster. Typed like that, `kubus down --purge` would delete
the default cluster, so the selection is added where the message is printed or logged. Write "on MACHINE" or "there"
after a command for another machine, whose data directory is unknown. Such a command is left unchanged.
"""

import re
import shlex
from pathlib import Path

_COMMAND_PATTERN = re.compile(r"`(kubus|kubectl) ([^`\n]+)`(?! there\b| on (?!this )| \(pid )")
_WITHOUT_CLUSTER = {"list", "examples", "version", "completion", "envtest", "kind", "explore", "config", "--help"}
_SELECTING_OPTIONS = {"--name", "--data-dir", "--kubeconfig", "--context"}


def data_dir_selection(data_dir: Path) -> str:
    """Return the option that selects a data directory, whatever the user and the environment."""
    return f"--data-dir {shlex.quote(str(data_dir.absolute()))}"


def address_commands(message: str, selection: str, kubeconfig: Path | None = None) -> str:
    """Add the options `selection` to the `kubus` commands of a message, and `kubeconfig` to its `kubectl` commands."""
    options = {"kubus": selection, "kubectl": f"--kubeconfig {shlex.quote(str(kubeconfig))}" if kubeconfig else ""}

    def address(command: re.Match[str]) -> str:
        program, words = command[1], command[2].split(" ")
        if not options[program] or words[0] in _WITHOUT_CLUSTER or _SELECTING_OPTIONS.intersection(words):
            return command[0]
        words.insert(1 if words[0] == "shell" else len(words), options[program])  # its other words are a command
        return f"`{program} {' '.join(words)}`"

    return _COMMAND_PATTERN.sub(address, message)
