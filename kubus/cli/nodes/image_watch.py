"""`kubus image build --watch`.

Each build is the user's command without `--watch`, in a new process. It therefore works for every kind of cluster, and
neither its failure nor the namespaces that it enters affect the next build. The process starts before the edit, because
its imports take longer than a small build.
"""

import contextlib
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NoReturn

import click

from kubus.cli import ARGUMENTS_KEY
from kubus.cli.shared_options import echo, exit_on_error, fail
from kubus.cluster import exits
from kubus.images.watch import edits
from kubus.path_checks import is_regular_file

# Runs `kubus` when it reads a line. If the watcher is killed, it reads none.
WAITING_COMMAND = """
import sys, kubus.cli.main, kubus.cli.root, kubus.cli.nodes.image, kubus.images.build_command, kubus.images.node_client
if sys.stdin.readline():
    kubus.cli.main.main()
"""


def build_after_each_edit(folder: Path, dockerfile: Path | None, *, has_output: bool) -> NoReturn:
    if has_output:
        fail("--watch cannot be used with --output, because the nodes do not get the image", exits.USAGE)
    if dockerfile is not None and not is_regular_file(dockerfile):
        fail(f"--watch reads the Dockerfile for each build, and {dockerfile} is not a regular file", exits.USAGE)
    words = [word for word in click.get_current_context().meta[ARGUMENTS_KEY] if word != "--watch"]
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    changes = edits(folder, dockerfile)
    with contextlib.suppress(KeyboardInterrupt), exit_on_error(OSError), contextlib.closing(changes):
        while True:
            with _waiting_command(words) as build:
                if paths := next(changes):
                    echo(f"Changed: {paths[0].name}" + (f" and {len(paths) - 1} more" if paths[1:] else ""), err=True)
                build.communicate(b"\n")
            failure = "The build failed. " if build.returncode else ""
            echo(f"{failure}Watching {folder} for changes. Press Ctrl-C to stop.", err=True)
    raise SystemExit(exits.OK)


@contextlib.contextmanager
def _waiting_command(words: list[str]) -> Iterator[subprocess.Popen[bytes]]:
    """The command has no terminal, so that it asks no questions, and gets only one signal, so that it can clean up."""
    command = [sys.executable, "-P", "-c", WAITING_COMMAND, *words]
    with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True) as process:
        try:
            yield process
        finally:
            process.terminate()
            process.wait()
