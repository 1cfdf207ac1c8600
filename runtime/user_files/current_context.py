"""Finds the cluster of kubectl's current context. What is invalid has no value, because kubectl reports that itself."""

import base64
import contextlib
import os
from pathlib import Path
from typing import Any, NamedTuple

from kubus.runtime.user_files.files import UserFileError, read_bytes


class CurrentContext(NamedTuple):
    name: str
    server: str
    authority: bytes  # the certificate of the cluster's CA, as PEM
    source: Path  # the file that describes the cluster


def find_current_context() -> CurrentContext | None:
    """As for kubectl, the first file that has a value wins."""
    documents = _read_kubeconfigs()
    name = next(filter(None, (document.get("current-context") for document in documents.values())), None)
    context = _find_entry(documents, "context", name) if name else None
    if context is None or (found := _find_entry(documents, "cluster", context[1].get("cluster"))) is None:
        return None
    path, cluster = found
    try:
        if reference := cluster.get("certificate-authority"):
            authority = read_bytes(path.parent / str(reference))
        else:
            authority = base64.b64decode(str(cluster.get("certificate-authority-data") or ""))
    except OSError, ValueError:
        return None
    return CurrentContext(str(name), str(cluster.get("server") or ""), authority, path)


def _read_kubeconfigs() -> dict[Path, dict[str, Any]]:
    documents = {}
    for name in (os.environ.get("KUBECONFIG") or os.path.expanduser("~/.kube/config")).split(os.pathsep):
        if os.path.isfile(name):  # to open a pipe would disturb its writer
            from kubus.runtime.user_files.documents import LARGE_SETTINGS, parse_document  # PyYAML is slow to import

            with contextlib.suppress(OSError, UserFileError):
                if isinstance(document := parse_document(read_bytes(Path(name)), name, LARGE_SETTINGS).value, dict):
                    documents[Path(name)] = document
    return documents


def _find_entry(documents: dict[Path, dict[str, Any]], kind: str, name: object) -> tuple[Path, dict[str, Any]] | None:
    """Return the first "context" or "cluster" with this name, and its file."""
    for path, document in documents.items():
        entries = document.get(f"{kind}s")
        for entry in entries if isinstance(entries, list) else ():
            if isinstance(entry, dict) and entry.get("name") == name and isinstance(entry.get(kind), dict):
                return path, entry[kind]
    return None
