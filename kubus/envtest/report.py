"""The file in which the control planes of a test command record that they ran, and its summary.

Each line has a kind, a tab and a text. Parallel suites append to the file, each line with one write.
"""

import contextlib
import os
from collections import Counter

VARIABLE = "KUBUS_ENVTEST_REPORT"  # the path of the file
STARTED, FAILED, OTHER = "started", "failed", "other"
UNSERVED, SERVED_LATER = "unserved", "served later"  # about an API that a suite requested


def append(kind: str, text: str) -> None:
    """Add a line, if this process belongs to a test command that is still running."""
    if path := os.environ.get(VARIABLE):
        with contextlib.suppress(FileNotFoundError), open(os.open(path, os.O_WRONLY | os.O_APPEND), "wb") as file:
            file.write(os.fsencode(f"{kind}\t{' '.join(text.splitlines())}\n"))


def summarize(content: str) -> tuple[list[str], bool]:
    """Return the lines to print, and whether the command has tested on Kubus and on nothing else."""
    counts = Counter(line.partition("\t")[::2] for line in content.splitlines())
    lines = []
    for (kind, text), count in sorted(counts.items()):
        control_planes = f"{count} control plane{'s' if count > 1 else ''}"
        if kind == STARTED:
            lines.append(f"{control_planes} ran on Kubus as Kubernetes {text}")
        elif kind == OTHER:
            lines.append(f"{control_planes} did not run on Kubus, because the suite selects {text}")
        elif kind == UNSERVED and count > counts[SERVED_LATER, text]:
            lines.append(f"warning: the suite requested {text}, which was not served")
        elif kind == FAILED:
            lines.append(f"a control plane failed to start: {text}")
    kinds = {kind for kind, _ in counts}
    if STARTED not in kinds:
        lines.append("Kubus was not used: the command started no control plane on it")
    return lines, STARTED in kinds and OTHER not in kinds
