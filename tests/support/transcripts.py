"""Runs a section of a guide, and compares what its commands print with the page."""

from functools import partial

from tests.support.pages import transcript
from tests.support.polling import eventually
from tests.support.terminal import Terminal

# These commands only read, and show what the cluster does some time after the previous command.
OBSERVATIONS = ("kubectl get", "kubectl events", "kubectl exec", "kubus trace deployment", "curl")


def follow(terminal: Terminal, guide: str, heading: str) -> None:
    """A command must succeed, unless the page shows an error for it."""
    for step in transcript(guide, heading):
        command, shown = (text.replace("/var/lib/kubus", str(terminal.cluster.data_dir)) for text in step)
        line = f"{('! ' if shown.startswith('Error') else '')}{{ {command}\n}} 2>&1"
        check = partial(terminal.check_output, line, shown)
        if command.startswith(OBSERVATIONS):
            eventually(check, f"`{command}` prints what {guide} shows")
        else:
            check()
