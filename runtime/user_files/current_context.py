"""Finds the cluster of kubectl's current context.

Almost every command asks, and to load PyYAML and parse a kubeconfig of hundreds of clusters takes longer than the
whole of `kubus status`. The three values are therefore searched in the text if it has the layout that kubectl writes.
Any other file is parsed.
"""

import base64
import contextlib
import json
import os
from functools import cached_property
from itertools import takewhile
from pathlib import Path
from typing import Any, NamedTuple

from kubus.runtime.user_files.files import UserFileError, read_bytes

_PLAIN_CHARACTERS = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.:@/+=-"
_CLUSTER_KEYS = ("server", "certificate-authority-data", "certificate-authority")


class CurrentContext(NamedTuple):
    name: str
    server: str
    authority: bytes  # the certificate of the cluster's CA, as PEM
    source: Path  # the file that describes the cluster


class _UnusualLayoutError(Exception):
    """Only a parser can tell what the file says."""


class Kubeconfig:
    """One file. What is missing or invalid in it has no value, because kubectl reports that itself."""

    def __init__(self, path: Path, content: bytes) -> None:
        self.path, self._content = path, content

    def current_context(self) -> str:
        try:
            return _search_value(self._content, "current-context", indent=0)
        except _UnusualLayoutError:
            return str(self._document.get("current-context") or "")

    def entry(self, kind: str, name: str, keys: tuple[str, ...]) -> list[str] | None:
        """Return values of the "context" or "cluster" with this name, or None if the file has none."""
        try:
            return _search_entry(self._content, kind, name, keys)
        except _UnusualLayoutError:
            entries = self._document.get(f"{kind}s")
            for each in entries if isinstance(entries, list) else ():
                if isinstance(each, dict) and each.get("name") == name and isinstance(each.get(kind), dict):
                    return [str(each[kind].get(key) or "") for key in keys]
            return None

    @cached_property
    def _document(self) -> dict[str, Any]:
        try:
            document = json.loads(self._content)
        except ValueError, RecursionError:
            from kubus.runtime.user_files.documents import LARGE_SETTINGS, parse_document

            try:
                document = parse_document(self._content, str(self.path), LARGE_SETTINGS).value
            except UserFileError:
                document = None
        return document if isinstance(document, dict) else {}


def find_current_context() -> CurrentContext | None:
    """As for kubectl, the first file that has a value wins."""
    files = _read_kubeconfigs()
    if not (name := next(filter(None, (file.current_context() for file in files)), "")):
        return None
    context = next(filter(None, (file.entry("context", name, ("cluster",)) for file in files)), None)
    for file in files:
        if context and (cluster := file.entry("cluster", context[0], _CLUSTER_KEYS)):
            server, data, reference = cluster
            try:
                authority = read_bytes(file.path.parent / reference) if reference else base64.b64decode(data)
            except OSError, ValueError:
                return None
            return CurrentContext(name, server, authority, file.path)
    return None


def _read_kubeconfigs() -> list[Kubeconfig]:
    files = []
    for name in (os.environ.get("KUBECONFIG") or os.path.expanduser("~/.kube/config")).split(os.pathsep):
        if os.path.isfile(name):  # to open a pipe would disturb its writer
            with contextlib.suppress(OSError, UserFileError):
                files.append(Kubeconfig(Path(name), read_bytes(Path(name))))
    return files


def _search_value(text: bytes, key: str, indent: int) -> str:
    """Regular expressions would take a millisecond to compile, and several to search a large file."""
    start = text.find(line := f"\n{' ' * indent}{key}: ".encode())
    if start < 0:
        spellings = (f"{key}{end}".encode() for end in (":", " ", "'", '"'))
        if any(each in text for each in (*spellings, b"<<", b"\0")):  # or a merge key, or UTF-16
            raise _UnusualLayoutError
        return ""
    end = text.find(b"\n", start + 1)
    value = text[start + len(line) : end]
    value = value[1:-1] if value.startswith(b'"') and value.endswith(b'"') else value
    is_continued = text.startswith(b" " * (indent + 1), end + 1)
    if end < 0 or is_continued or value.translate(None, _PLAIN_CHARACTERS) or value == b"null":
        raise _UnusualLayoutError
    return value.decode()


def _search_entry(text: bytes, kind: str, name: str, keys: tuple[str, ...]) -> list[str] | None:
    start = text.find(f"\n{kind}s:\n- ".encode())
    found = text.find(f" name: {name}\n".encode(), start) if start >= 0 else -1
    if found < 0 and name.isascii() and name.encode() not in text and b"\0" not in text:
        return None
    if found < 0 or not text.endswith((b"\n-", b"\n "), 0, found):
        raise _UnusualLayoutError
    begin, end = text.rfind(b"\n- ", 0, found + 1) + 1, text.find(b"\n- ", found)
    first, *others = text[begin : end if end >= 0 else None].split(b"\n")
    entry = b"\n".join([first, *takewhile(lambda line: line.startswith(b" "), others), b""])
    if f" {kind}:\n".encode() not in entry:  # it belongs to a later section
        raise _UnusualLayoutError
    return [_search_value(entry, key, indent=4) for key in keys]
