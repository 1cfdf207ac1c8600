"""Runs a command in a container as if it ran on the host: with its files, its terminal and its signals."""

import contextlib
import os
import secrets
import shutil
import signal
import subprocess
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, Any, Self

from kubus.cluster.provider import docker
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.host_files import copy_into
from kubus.path_checks import is_directory, is_regular_file, path_exists
from kubus.runtime.system.files import file_fingerprint
from kubus.runtime.system.output_files import open_output_file

FORWARDED_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
SIGNAL_STATUS_BASE = 128  # as in a shell


class Session:
    """One command in one container. The end of the `with` block, or of this process, ends it and deletes its files.

    A file that the command may replace is copied in too, so that it decides by its own rules whether it may.
    """

    def __init__(self, container: str, members: Mapping[Path, Sequence[str]] | None = None) -> None:
        """`members` names further paths to copy in, each with the only relative paths to take from it."""
        self._members = members or {}
        self._container, self._directory = container, f"/var/tmp/kubus-{secrets.token_hex(4)}"
        self._files: dict[Path, object] = {}  # with their fingerprints before the command
        self._process: subprocess.Popen[bytes] | None = None
        watch = docker.command("exec", "--interactive", container, "kubus-node", "watch", self._directory)
        self._watcher = subprocess.Popen(watch, stdin=subprocess.PIPE, bufsize=0, start_new_session=True)

    def share(self, typed: str) -> str:
        """Return the argument that names a path of the host in the container. Raises ProviderError."""
        path = Path(os.path.abspath(typed))
        if path_exists(path) and not (is_regular_file(path) or is_directory(path)):
            raise ProviderError(f"{typed} is not a regular file or a directory, so it cannot be passed to a container")
        self._files[path] = file_fingerprint(path)
        return f"{self._directory}/files{path}" if os.path.isabs(typed) or ".." in typed else typed

    def start(
        self,
        words: Sequence[str],
        variables: Mapping[str, str],
        *,
        has_terminal: bool = False,
        reads_input: bool = False,
        output: IO[Any] | None = None,
    ) -> None:
        if self._files:
            copy_into(
                self._container, f"{self._directory}/files", {**self._files, **self._members}, members=self._members
            )
        options = ["--interactive"] if has_terminal or reads_input else []
        if has_terminal:
            options.append("--tty")
        options += [f"--env={name}" for name in variables]  # the values stay out of the process list
        run = ("kubus-node", "run", self._directory, os.getcwd(), "kubus", *words)
        self._process = subprocess.Popen(
            docker.command("exec", *options, self._container, *run),
            env={**os.environ, **variables, "DOCKER_CLI_HINTS": "false"},
            stdout=output,
            start_new_session=not has_terminal,  # Ctrl-C must reach the command, not end the client that shows it
        )

    def send(self, number: int) -> None:
        assert self._watcher.stdin is not None
        with contextlib.suppress(BrokenPipeError):  # the container has stopped
            self._watcher.stdin.write(b"%d\n" % number)

    def finish(self) -> int:
        """Wait for the command, fetch the files that it has written, and return its status. Raises ProviderError."""
        assert self._process is not None
        status = self._process.wait()
        for path, before in self._files.items():
            try:
                if not is_directory(path):
                    self._fetch_if_written(path, before)
            except (OSError, tarfile.TarError) as error:
                raise ProviderError(f"{path} was not copied from the container: {error}") from error
        return status if status >= 0 else SIGNAL_STATUS_BASE - status

    def _fetch_if_written(self, path: Path, before: object) -> None:
        words = docker.command("exec", self._container, "kubus-node", "written", self._directory, str(path))
        with (
            subprocess.Popen(words, stdout=subprocess.PIPE) as reading,
            tarfile.open(fileobj=reading.stdout, mode="r|") as archive,
        ):
            if (entry := archive.next()) and (content := archive.extractfile(entry)):
                with open_output_file(path, lambda _: file_fingerprint(path) == before, entry.mode & 0o666) as file:
                    shutil.copyfileobj(content, file)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        self._watcher.communicate()


@contextlib.contextmanager
def forwarding_signals(sessions: Sequence[Session]) -> Iterator[None]:
    def forward(number: int, _: object) -> None:
        for session in sessions:
            session.send(number)

    with contextlib.ExitStack() as restore:
        for number in FORWARDED_SIGNALS:
            if number == signal.SIGINT or signal.getsignal(number) != signal.SIG_IGN:  # nohup ignores SIGHUP
                restore.callback(signal.signal, number, signal.signal(number, forward))
        yield
