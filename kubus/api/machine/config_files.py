"""Finds the files that a config names, directly or through other files, by the keys of `state_inventory`."""

import os
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from kubus.api.config import ClusterConfig
from kubus.api.machine.state_inventory import ACTOR_MODULES, CONFIG_KEYS, FileKey, Use


class NamedFile(NamedTuple):
    path: Path  # absolute; it may not exist
    key: str  # of the config, which names the file or the document that does
    declaration: FileKey


def named_files(config: ClusterConfig, data_dir: Path, here: Collection[str] = ()) -> list[NamedFile]:
    """Return the files, directories and sockets that a config names for the nodes `here`, or for all nodes."""
    nodes = {name: node for name, node in config.nodes.items() if not here or name in here}
    config = msgspec.structs.replace(config, nodes=nodes)
    declarations = [key for key in CONFIG_KEYS if config.uses_python_path or key is not ACTOR_MODULES]
    document = msgspec.to_builtins(config)
    return list(_files_in_document(document, declarations, data_dir, data_dir))


def path_in_data_dir(path: Path, data_dir: Path) -> str:
    """Return a path relative to the data directory, or an empty string if it is not below that directory."""
    for parent in reversed(path.parents):
        if os.path.realpath(parent) == os.path.realpath(data_dir):
            return str(path.relative_to(parent))
    return ""


def relocate(config: ClusterConfig, source: Path, target: Path) -> ClusterConfig:
    """Return the config for a copy of the data directory `source` in `target`.

    Paths in `source` move with it, and all other paths keep their meaning. Sockets stay where their programs listen,
    and the path of a copied file stays because it identifies the copy.
    """
    document = msgspec.to_builtins(config)
    for declaration in CONFIG_KEYS:
        if declaration.use in (Use.SOCKET, Use.COPIED):
            continue
        for _, container, name in _paths_in_document(document, declaration):
            path = Path(os.path.abspath(source / container[name]))
            if inside := path_in_data_dir(path, source):
                container[name] = str(target / inside) if os.path.isabs(container[name]) else inside
            elif declaration is not ACTOR_MODULES:  # which stays relative while no node has a custom actor
                container[name] = str(path)
    return msgspec.convert(document, ClusterConfig)


def _files_in_document(
    document: Any, declarations: Iterable[FileKey], data_dir: Path, directory: Path
) -> Iterator[NamedFile]:
    for declaration in declarations:
        base = directory if declaration.is_relative_to_document else data_dir
        for key, container, name in _paths_in_document(document, declaration):
            path = Path(os.path.abspath(base / container[name].removeprefix("unix://")))
            yield NamedFile(path, key, declaration)
            if declaration.names:
                further = _files_in_document(_load_document(path), declaration.names, data_dir, path.parent)
                yield from (file._replace(key=key) for file in further)


def _paths_in_document(document: Any, declaration: FileKey) -> Iterator[tuple[str, Any, Any]]:
    """Yield the key of each path, the mapping or list that contains it, and its name or index there."""
    for key, container, name in _select(document, declaration.key.split(".")):
        text = container[name]
        if isinstance(text, str) and text and "\0" not in text and (declaration.use is not Use.PROGRAM or "/" in text):
            yield key, container, name


def _select(value: Any, pattern: Sequence[str], prefix: str = "") -> Iterator[tuple[str, Any, Any]]:
    names = list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ()
    for name in (name for name in names if pattern[0] in ("*", str(name))):
        if len(pattern) == 1:
            yield f"{prefix}{name}", value, name
        else:
            yield from _select(value[name], pattern[1:], f"{prefix}{name}.")


def _load_document(path: Path) -> Any:
    """Return a file's content, or None. The component that loads the file reports its errors and warnings."""
    from kubus.runtime.user_files.documents import LARGE_SETTINGS, read_settings  # most configs name no files
    from kubus.runtime.user_files.files import UserFileError

    try:
        return read_settings(path, LARGE_SETTINGS, lambda warning: None).value
    except OSError, UserFileError:
        return None
