"""Finds users' files, reads them within a size limit, and decodes their text. This module does not load PyYAML."""

import codecs
import contextlib
import os
import stat
from collections.abc import Callable, Sequence
from pathlib import Path

from kubus.errors import KubusError
from kubus.path_checks import is_symlink

MAX_SETTINGS_BYTES = 1 << 20  # far larger than any real config
MAX_FILE_BYTES = 64 << 20  # ten times the manifests of kube-prometheus
MAX_QUOTED_CHARS = 200  # of a key or name in a message
MAX_LISTED_NAMES = 10  # in a warning about skipped files; the others are counted
MANIFEST_SUFFIXES = (".yaml", ".yml", ".json")
DESCRIPTOR_DIRECTORIES = (Path("/dev"), Path("/dev/fd"), Path("/proc/self/fd"))  # of /dev/stdin and of `<(command)`
NOT_TEXT = "not UTF-8 text, or UTF-16 with a byte order mark; save the file as UTF-8"

Warn = Callable[[str], None]

# In a process that has dropped its privileges, a function that returns a descriptor of a file that it cannot open.
fallback_openers: list[Callable[[str], int]] = []


class UserFileError(ValueError, KubusError):
    """A file is invalid or exceeds a limit. The message quotes no value, because values may be credentials."""

    def __init__(self, source: str | Path, problem: str, line: int | None = None) -> None:
        super().__init__(source, problem, line)
        self.source, self.problem, self.line = source, problem, line

    def __str__(self) -> str:
        return f"{self.source}{f':{self.line}' if self.line else ''}: {self.problem}"


def log_warning(message: str) -> None:
    """Write a warning to an actor's log, or to the standard error of a command."""
    import logging  # most commands never warn

    logging.getLogger("kubus").warning(message)


def shorten(text: str) -> str:
    return text if len(text) <= MAX_QUOTED_CHARS else f"{text[:MAX_QUOTED_CHARS]}..."


def read_bytes(path: Path, max_bytes: int = MAX_FILE_BYTES, *, allow_pipe: bool = False) -> bytes:
    """Return a file's content. Raises OSError or UserFileError.

    Set `allow_pipe` only if the file is read once, and the caller may wait for the pipe's writer.
    """
    extra_flags = os.O_NOCTTY | (0 if allow_pipe else os.O_NONBLOCK)
    with open(path, "rb", opener=lambda name, flags: _open(name, flags | extra_flags)) as file:
        status = os.fstat(file.fileno())
        if not (allow_pipe or stat.S_ISREG(status.st_mode) or os.path.samestat(status, os.stat(os.devnull))):
            raise UserFileError(path, "a pipe or device, not a file; save its content in a file")
        check_size(status.st_size, max_bytes, path)
        content = file.read(status.st_size + 1)
        if len(content) > status.st_size:  # a pipe has no size, and a file can grow
            content += file.read(max_bytes + 1 - len(content))
    check_size(len(content), max_bytes, path)
    return content


def _open(name: str, flags: int) -> int:
    try:
        return os.open(name, flags)
    except PermissionError, FileNotFoundError:  # the content of a private directory can be hidden
        for opener in fallback_openers:
            with contextlib.suppress(PermissionError):  # the first error says more
                return opener(name)
        raise


def check_size(size: int, max_bytes: int, source: str | Path) -> None:
    if size > max_bytes:
        raise UserFileError(source, f"more than the size limit of {max_bytes / 2**20:g} MiB")


def read_text(path: Path, max_bytes: int = MAX_FILE_BYTES, *, allow_pipe: bool = False) -> str:
    """Return a file's text with Unix line endings. Raises OSError or UserFileError."""
    text = decode_text(read_bytes(path, max_bytes, allow_pipe=allow_pipe), path)
    return text.replace("\r\n", "\n").replace("\r", "\n")


def decode_text(content: bytes, source: str | Path, errors: str = "strict") -> str:
    """Decode UTF-8, or UTF-16 with a byte order mark. `errors` is as for `bytes.decode`. Raises UserFileError."""
    encoding = "utf-16" if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8"
    try:
        text = content.decode(encoding, errors)
    except UnicodeDecodeError as error:
        raise UserFileError(source, NOT_TEXT, content[: error.start].decode(encoding).count("\n") + 1) from None
    if "\0" in text:  # binary data, UTF-32, or UTF-16 without a byte order mark
        raise UserFileError(source, NOT_TEXT, text.count("\n", 0, text.index("\0")) + 1)
    return text.removeprefix("\ufeff")


def base_directory(path: Path) -> Path:
    """Return the directory against which the relative paths in a file are resolved."""
    directory = path.absolute().parent
    return Path.cwd() if directory in DESCRIPTOR_DIRECTORIES else directory


def find_files(
    directory: Path, warn: Warn, suffixes: Sequence[str] = MANIFEST_SUFFIXES, *, recursive: bool = True
) -> list[Path]:
    """Return the files with these suffixes in alphabetical order, and warn about all other entries. Raises OSError."""
    files: list[Path] = []
    skipped: dict[str, list[str]] = {}
    pending = sorted(directory.iterdir(), reverse=True)
    while pending:
        path = pending.pop()
        if reason := _reason_to_skip(path, suffixes, recursive):
            skipped.setdefault(reason, []).append(os.fsencode(path.relative_to(directory)).decode(errors="replace"))
        elif os.path.isdir(path):
            pending += sorted(path.iterdir(), reverse=True)
        else:
            files.append(path)
    for reason, names in skipped.items():
        others = f" and {len(names) - MAX_LISTED_NAMES} more" if len(names) > MAX_LISTED_NAMES else ""
        warn(f"{directory}: skipped {', '.join(names[:MAX_LISTED_NAMES])}{others} ({reason})")
    return files


def _reason_to_skip(path: Path, suffixes: Sequence[str], recursive: bool) -> str:
    if path.name.startswith("."):
        return "hidden"
    if not os.path.isdir(path):
        return "" if path.suffix in suffixes else f"the extension is not one of {', '.join(suffixes)}"
    if not recursive:
        return "subdirectories are not read"
    return "links to directories are not followed" if is_symlink(path) else ""
