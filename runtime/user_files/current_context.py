"""Finds the cluster of kubectl's current context.

Almost every command asks, and to load PyYAML and parse a kubeconfig of hundreds of clusters takes longer than the
whole of `kubus status`. The three values are therefore searched in the text if it has the layout that kubectl writes.
Any other file is parsed.
"""

import base64
import contextlib
import json
import os
import re
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from kubus.runtime.user_files.files import UserFileError, read_bytes

_PLAIN_VALUE = rb" +([\w/][\w.:@/+=\[\]-]*|\"[\w.:@/ -]*\")"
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
    start = text.find(line := f"\n{' ' * indent}{key}:".encode())
    if start < 0 and not re.search(rf"{key}[\"']? *:".encode(), text) and b"<<" not in text and b"\0" not in text:
        return ""
    whole_value = re.compile(_PLAIN_VALUE + rb"\n(?! {%d})" % (indent + 1))  # a deeper line would continue it
    if start < 0 or not (value := whole_value.match(text, start + len(line))):
        raise _UnusualLayoutError
    return value[1].strip(b'"').decode()


def _search_entry(text: bytes, kind: str, name: str, keys: tuple[str, ...]) -> list[str] | None:
    if name.isascii() and name.encode() not in text and b"\0" not in text:
        return None
    start = text.find(f"\n{kind}s:\n- ".encode())
    section = text[start : end.start() + 1 if (end := re.compile(rb"\n\w").search(text, start + 1)) else None]
    found = max(section.find(f"\n{lead} name: {name}\n".encode()) for lead in "- ")
    if start < 0 or found < 0:
        raise _UnusualLayoutError
    entry = section[section.rfind(b"\n- ", 0, found + len(b"\n- ")) + 1 :].partition(b"\n- ")[0] + b"\n"
    if f" {kind}:\n".encode() not in entry:
        raise _UnusualLayoutError
    return [_search_value(entry, key, indent=4) for key in keys]
