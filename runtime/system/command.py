"""Running external programs (nft, ip, ctr, ...) with a deadline and without a shell. Errors include their stderr.

Input and output use anonymous files instead of pipes, so a program that ignores its input or leaves a child behind
needs no special handling. The program is killed if the caller is cancelled.
"""

import asyncio
import os
import shutil
import subprocess
import sys
from typing import IO

from kubus.runtime.linux.files import anonymous_file
from kubus.runtime.linux.processes import open_process

DEFAULT_TIMEOUT_S = 30.0
MAX_STDERR_CHARS = 2000  # characters of stderr to include in an error
SYSTEM_DIRS = ("/usr/local/sbin", "/usr/sbin", "/sbin", "/usr/local/bin", "/usr/bin", "/bin")


class CommandError(Exception):
    """A program is not installed, exited with an error or timed out."""


def find_program(program: str) -> str | None:
    """Return the path of a program, also searching system directories such as /usr/sbin that may not be in PATH."""
    return shutil.which(program) or shutil.which(program, path=os.pathsep.join(SYSTEM_DIRS))


def python_subprocess_env() -> dict[str, str]:
    """Return an environment in which a Python subprocess finds the same modules as this process."""
    return {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}


async def run(program: str, *words: str, text: str = "", deadline_s: float = DEFAULT_TIMEOUT_S) -> str:
    """Run a program with `text` as its stdin and return its stdout. Raises CommandError."""
    path = find_program(program)
    if path is None:
        raise CommandError(f"{program} is not installed")
    with anonymous_file("kubus") as stdin, anonymous_file("kubus") as stdout, anonymous_file("kubus") as stderr:
        stdin.write(text.encode())
        stdin.seek(0)
        process = _start_process([path, *words], stdin, stdout, stderr)
        try:
            async with asyncio.timeout(deadline_s):
                await _wait_for_exit(process)
        except (TimeoutError, asyncio.CancelledError) as error:
            process.kill()
            if process.returncode is None:  # otherwise it has already exited
                await _wait_for_exit(process)
            if isinstance(error, asyncio.CancelledError):
                raise
            raise CommandError(f"{program} {' '.join(words)}: timed out after {deadline_s:.0f} s") from error
        finally:
            process.poll()
        if process.returncode:
            message = _read_text(stderr).strip()[:MAX_STDERR_CHARS] or f"exit status {process.returncode}"
            raise CommandError(f"{program} {' '.join(words)}: {message}")
        return _read_text(stdout)


def _start_process(command: list[str], *files: IO[bytes]) -> subprocess.Popen[bytes]:
    """Start a program with `subprocess`. The event loop's own API is slower because it copies the page tables."""
    stdin, stdout, stderr = files
    return subprocess.Popen(command, stdin=stdin, stdout=stdout, stderr=stderr)


def _read_text(file: IO[bytes]) -> str:
    file.seek(0)
    return file.read().decode(errors="replace")


async def _wait_for_exit(process: subprocess.Popen[bytes]) -> None:
    """Wait for a process to exit, using a pidfd if possible and a thread otherwise."""
    try:
        watched = open_process(process.pid)
    except OSError:  # not Linux, an old kernel, or blocked by seccomp
        await asyncio.to_thread(process.wait)
        return
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(watched, ended.set)
    try:
        await ended.wait()
    finally:
        loop.remove_reader(watched)
        os.close(watched)
