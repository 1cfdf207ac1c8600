"""`kubus image build --watch`.

Each build is the user's command without `--watch`, in a new process. It therefore works for every kind of cluster, and
neither its failure nor the namespaces that it enters affect the next build.
"""

import signal
import subprocess
import sys
from pathlib import Path
from typing import NoReturn

import click

from kubus.cli import ARGUMENTS_KEY
from kubus.cli.shared_options import echo, exit_on_error, fail
from kubus.cluster import exits
from kubus.images.watch import edits
from kubus.path_checks import is_regular_file


def build_after_each_edit(folder: Path, dockerfile: Path | None, *, has_output: bool) -> NoReturn:
    if has_output:
        fail("--watch cannot be used with --output, because the nodes do not get the image", exits.USAGE)
    if dockerfile is not None and not is_regular_file(dockerfile):
        fail(f"--watch reads the Dockerfile for each build, and {dockerfile} is not a regular file", exits.USAGE)
    words = list(click.get_current_context().meta[ARGUMENTS_KEY])
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with exit_on_error(OSError):
        for paths in edits(folder, dockerfile):
            if paths:
                echo(f"Changed: {paths[0].name}" + (f" and {len(paths) - 1} more" if paths[1:] else ""), err=True)
            failure = "The build failed. " if _run_kubus([word for word in words if word != "--watch"]) else ""
            echo(f"{failure}Watching {folder} for changes. Press Ctrl-C to stop.", err=True)
    raise SystemExit(exits.FAILURE)


def _run_kubus(words: list[str]) -> int:
    """The command gets no input, so that it asks no questions, and only one signal, so that it can clean up."""
    command = [sys.executable, "-P", "-m", "kubus.cli.main", *words]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            return process.wait()
        finally:
            process.terminate()
            process.wait()
