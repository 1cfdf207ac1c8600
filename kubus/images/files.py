"""The file system of an image as a tree: the files of its layers, and the files added for the next layer.

A layer replaces what is below it without following links. If /bin is a symbolic link in the base image, a file that is
added to /bin must be written to the link's target, and its parent directories must keep their metadata.
"""

import os
import tarfile
from collections.abc import Iterator, Mapping, Sequence

from kubus.images.entries import OPAQUE, WHITEOUT, Entry
from kubus.images.errors import BuildError
from kubus.images.listings import LayerFiles

MAX_SYMLINK_HOPS = 255  # followed for one path, as in containerd; more are treated as a loop
MAX_DEPTH = 256  # of directories: far more than real images have, and safe for recursive functions
MAX_NAME_BYTES, MAX_PATH_BYTES = 255, 4095  # Linux cannot create longer ones


class FileNode:
    """A file in the tree. A directory is read from its layers when its children are first needed."""

    __slots__ = ("_children", "entry", "is_in_layer", "unread")

    def __init__(self, entry: Entry, *, is_in_layer: bool = False) -> None:
        self.entry = entry
        self.is_in_layer = is_in_layer  # this node or a descendant belongs to the next layer
        self.unread: tuple[tuple[LayerFiles, str], ...] = ()  # from the lowest layer, each with this node's path
        self._children: dict[str, FileNode] = {}

    @property
    def children(self) -> dict[str, FileNode]:
        while self.unread:
            self._read_directory(*self.unread[0])
            self.unread = self.unread[1:]
        return self._children

    def copy(self) -> FileNode:
        node = FileNode(self.entry, is_in_layer=self.is_in_layer)
        node.unread, node._children = self.unread, {name: child.copy() for name, child in self._children.items()}
        return node

    def _read_directory(self, layer: LayerFiles, path: str) -> None:
        """Whiteouts delete only files that come from earlier layers."""
        listing = layer.list_directory(path)
        if OPAQUE in listing:
            self._children.clear()
        for name in listing:
            if name.startswith(WHITEOUT):
                self._children.pop(name.removeprefix(WHITEOUT), None)
        for name, entry in listing.items():
            if not name.startswith(WHITEOUT):
                child = _set_child_node(self._children, name, entry)
                child.is_in_layer = False
                if child.entry.is_directory:
                    child.unread += ((layer, f"{path}{name}/"),)


class FileTree:
    def __init__(self) -> None:
        self._root = FileNode(Entry())

    def copy(self) -> FileTree:
        found = FileTree()
        found._root = self._root.copy()
        return found

    def apply_layer(self, layer: LayerFiles) -> None:
        """Put a layer on top of the tree. It must contain the pending entries, which then stop being pending."""
        self._root.unread += ((layer, ""),)

    def resolve(self, path: str) -> str:
        """Return a path with all symbolic links followed. Components that do not exist are kept."""
        rest, links = path.split("/")[::-1], 0
        trail: list[tuple[str, FileNode | None]] = []
        while rest:
            name = rest.pop()
            if name == "..":
                del trail[-1:]
            elif name not in ("", "."):
                parent = trail[-1][1] if trail else self._root
                node = parent.children.get(name) if parent is not None else None
                if node is None or node.entry.kind != tarfile.SYMTYPE:
                    trail.append((name, node))
                    continue
                links += 1
                if links > MAX_SYMLINK_HOPS:
                    raise BuildError(f"{path}: too many links")
                trail = [] if node.entry.target.startswith("/") else trail
                rest += node.entry.target.split("/")[::-1]
        return "/".join(name for name, _ in trail)

    def exists(self, path: str) -> bool:
        return self._find_node(self.resolve(path).split("/")) is not None

    def is_folder(self, path: str) -> bool:
        node = self._find_node(self.resolve(path).split("/"))
        return node is not None and node.entry.is_directory

    def entry(self, path: str) -> Entry:
        """Return the metadata and content of an existing file in the image, without following symbolic links."""
        node = self._find_node(path.split("/"))
        assert node is not None, path
        return node.entry

    def list_directory(self, folder: str) -> list[str]:
        """Return the sorted names in a directory, or an empty list if it does not exist."""
        node = self._find_node(split_valid_path(self.resolve(folder)))
        return sorted(node.children) if node is not None else []

    def read_text(self, path: str) -> str:
        """Return the content of a small file, or an empty string if it does not exist."""
        node = self._find_node(self.resolve(path).split("/"))
        return b"".join(node.entry.read()[1]).decode(errors="replace") if node is not None else ""

    def make_directories(self, path: str, template: Entry) -> bool:
        """Create the missing directories of a path with the metadata of `template`. Return whether any was missing."""
        names = split_valid_path(self.resolve(path))
        node, created = self._root, False
        for depth, name in enumerate(names, 1):
            if name not in node.children:
                _check_whiteout(name, path)
                node.children[name], created = FileNode(template), True
            node = node.children[name]
            if not node.entry.is_directory:
                raise BuildError(f"/{'/'.join(names[:depth])} is not a directory in the image")
            node.is_in_layer = True
        return created

    def add(self, path: str, entry: Entry) -> None:
        """Add or replace a file in the image. The parent must exist. A replaced directory keeps its content."""
        directory, _, name = path.rstrip("/").rpartition("/")
        if name:  # a layer has no entry for the root directory
            self.add_all(directory, {name: entry})

    def add_all(self, directory: str, entries: Mapping[str, Entry]) -> None:
        """Like `add`, for several files of one directory."""
        longest = max(entries, key=lambda name: len(os.fsencode(name)))
        node = self._root
        for parent in split_valid_path(f"{self.resolve(directory)}/{longest}")[:-1]:
            node = node.children[parent]
            node.is_in_layer = True
        children = node.children
        for name, entry in entries.items():
            path, before = f"{directory}/{name}", children.get(name)
            _check_whiteout(name, path)
            if entry.target and len(os.fsencode(entry.target)) > MAX_PATH_BYTES:
                raise BuildError(f"{path}: the target of the symbolic link is longer than {MAX_PATH_BYTES} bytes")
            if before is not None and before.entry.is_directory != entry.is_directory:
                kind = "a directory" if before.entry.is_directory else "not a directory"
                raise BuildError(f"{path} is {kind} in the image, and cannot be replaced")
            _set_child_node(children, name, entry).is_in_layer = True

    def pending_entries(self) -> Iterator[tuple[str, Entry]]:
        """Return the entries of the next layer, sorted by name, each directory before its content."""
        return _pending_entries("", self._root)

    def has_pending_entries(self) -> bool:
        """Return whether any file has been added since the last layer was written."""
        return any(node.is_in_layer for node in self._root.children.values())

    def _find_node(self, names: Sequence[str]) -> FileNode | None:
        node: FileNode | None = self._root
        for name in filter(None, names):
            node = node.children.get(name) if node is not None else None
        return node


def split_valid_path(path: str) -> list[str]:
    """Return the components of a path. Raises BuildError if an image cannot contain it."""
    names, encoded = [name for name in path.split("/") if name], os.fsencode(path)
    if len(names) > MAX_DEPTH:
        problem = f"is nested more than {MAX_DEPTH} levels deep"
    elif len(encoded) > MAX_PATH_BYTES or max(map(len, encoded.split(b"/"))) > MAX_NAME_BYTES:
        problem = f"is too long: the limits are {MAX_NAME_BYTES} bytes for a name and {MAX_PATH_BYTES} for a path"
    else:
        return names
    raise BuildError(f"the path /{path.lstrip('/')[:60]}... {problem}")


def _check_whiteout(name: str, path: str) -> None:
    if name.startswith(WHITEOUT):
        raise BuildError(f"{path}: names that begin with {WHITEOUT} are reserved for deleted files in image layers")


def _set_child_node(children: dict[str, FileNode], name: str, entry: Entry | None) -> FileNode:
    """None stands for a directory that keeps its metadata if it exists."""
    before = children.get(name)
    if before is not None and before.entry.is_directory and (entry is None or entry.is_directory):
        before.entry = entry or before.entry
    else:
        children[name] = FileNode(entry or Entry())
    return children[name]


def _pending_entries(path: str, node: FileNode) -> Iterator[tuple[str, Entry]]:
    for name in sorted(children := node.children):
        if (child := children[name]).is_in_layer:
            yield path + name, child.entry
            if child.entry.is_directory:
                yield from _pending_entries(f"{path}{name}/", child)
