"""The file system of an image as a tree: the files of its layers, and the files added for the next layer.

A layer replaces what is below it without following links. If /bin is a symbolic link in the base image, a file that is
added to /bin must be written to the link's target, and its parent directories must keep their metadata.
"""

import os
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from kubus.images.errors import BuildError
from kubus.images.layers import Layer, LayerFileRef, xattrs_of_member
from kubus.node.images.tar_reader import CHUNK_BYTES, TarReader, normalize_member_path

WHITEOUT, OPAQUE = ".wh.", ".wh..wh..opq"  # in a layer: a deleted file; a directory that hides the layers below
MAX_SYMLINK_HOPS = 255  # followed for one path, as in containerd; more are treated as a loop
MAX_DEPTH = 256  # of directories: far more than real images have, and safe for recursive functions
MAX_NAME_BYTES, MAX_PATH_BYTES = 255, 4095  # Linux cannot create longer ones
ACCOUNT_FILES = ("etc/passwd", "etc/group")  # kept in memory, because every RUN and --chown reads them
SUPPORTED_TAR_TYPES = (
    tarfile.REGTYPE,
    tarfile.DIRTYPE,
    tarfile.SYMTYPE,
    tarfile.FIFOTYPE,
    tarfile.CHRTYPE,
    tarfile.BLKTYPE,
)


@dataclass(frozen=True, slots=True)
class Entry:
    """The metadata and content of a file, link or directory (the default) in an image.

    Equal entries whose content is a Path or a LayerFileRef become hard links to one file. `link_group` keeps separate
    copies of the same source apart.
    """

    kind: bytes = tarfile.DIRTYPE
    mode: int = 0o755
    uid: int = 0
    gid: int = 0
    target: str = ""  # of a symbolic link
    content: Path | bytes | LayerFileRef | None = None
    attributes: tuple[tuple[str, str], ...] = ()
    mtime: float = 0
    device: tuple[int, int] = (0, 0)
    link_group: tuple[int, int] = (0, 0)

    @property
    def is_directory(self) -> bool:
        return self.kind == tarfile.DIRTYPE


@dataclass(slots=True)
class FileNode:
    entry: Entry = Entry()
    children: dict[str, FileNode] = field(default_factory=dict)
    is_in_layer: bool = False  # this node or a descendant belongs to the next layer


class FileTree:
    def __init__(self) -> None:
        self._root = FileNode()

    def copy(self) -> FileTree:
        found = FileTree()
        found._root = _copy_tree(self._root)
        return found

    def apply_layer(self, layer: Layer) -> None:
        """Add a layer's files to the file tree. Whiteouts delete only files that come from earlier layers."""
        with layer.open_tar() as reader:
            members = [
                (member, _member_content(reader, member, LayerFileRef(layer, index)))
                for index, member in enumerate(reader)
            ]
        for member, _ in members:
            directory, _, name = normalize_member_path(member.name).rpartition("/")
            if name.startswith(WHITEOUT) and (parent := self._find_node(directory.split("/"))) is not None:
                if name == OPAQUE:
                    parent.children.clear()
                else:
                    parent.children.pop(name.removeprefix(WHITEOUT), None)
        for member, content in members:
            directory, _, name = normalize_member_path(member.name).rpartition("/")
            is_whiteout = name.startswith(WHITEOUT)
            names = _split_valid_path(f"{self.resolve(directory)}/{'' if is_whiteout else name}")
            if is_whiteout or not name:
                self._ensure_directory_node(names)
            else:
                entry = self._hard_link_target(member) if member.islnk() else entry_from_tar_member(member, content)
                _set_child_node(self._ensure_directory_node(names[:-1]), name, entry)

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
        node = self._find_node(self.resolve(folder).split("/"))
        return sorted(node.children) if node is not None else []

    def read_text(self, path: str) -> str:
        """Return the content of a small file, or an empty string if it does not exist."""
        node = self._find_node(self.resolve(path).split("/"))
        content = node.entry.content if node is not None else None
        if isinstance(content, LayerFileRef):
            content = content.read()
        return (content.read_bytes() if isinstance(content, Path) else content or b"").decode(errors="replace")

    def make_directories(self, path: str, template: Entry) -> bool:
        """Create the missing directories of a path with the metadata of `template`. Return whether any was missing."""
        names = _split_valid_path(self.resolve(path))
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
        _check_whiteout(name, path)
        names = _split_valid_path(f"{self.resolve(directory)}/{name}")
        if len(os.fsencode(entry.target)) > MAX_PATH_BYTES:
            raise BuildError(f"{path}: the target of the symbolic link is longer than {MAX_PATH_BYTES} bytes")
        before = self._find_node(names)
        if before is not None and before.entry.is_directory != entry.is_directory:
            kind = "a directory" if before.entry.is_directory else "not a directory"
            raise BuildError(f"{path} is {kind} in the image, and cannot be replaced")
        if names:  # a layer has no entry for the root directory
            node = self._root
            for parent in names[:-1]:
                node = node.children[parent]
                node.is_in_layer = True
            _set_child_node(node, name, entry).is_in_layer = True

    def pending_entries(self) -> Iterator[tuple[str, Entry]]:
        """Yield the entries of the next layer, sorted by name, each directory before its content."""
        yield from ((path, node.entry) for path, node in _iter_pending_nodes("", self._root))

    def has_pending_entries(self) -> bool:
        """Return whether any file has been added since the last layer was written."""
        return any(node.is_in_layer for node in self._root.children.values())

    def mark_written_to_layer(self, layer: Layer, indexes: Mapping[str, int]) -> None:
        """Record that the added files have been written to `layer`. `indexes` has each file's position in the layer."""
        for path, node in _iter_pending_nodes("", self._root):
            node.is_in_layer = False
            if node.entry.kind == tarfile.REGTYPE and path not in ACCOUNT_FILES:
                node.entry = replace(node.entry, content=LayerFileRef(layer, indexes[path]))

    def _find_node(self, names: Sequence[str]) -> FileNode | None:
        node: FileNode | None = self._root
        for name in filter(None, names):
            node = node.children.get(name) if node is not None else None
        return node

    def _hard_link_target(self, member: tarfile.TarInfo) -> Entry:
        directory, _, name = normalize_member_path(member.linkname).rpartition("/")
        node = self._find_node([*self.resolve(directory).split("/"), name])
        if node is None or node.entry.is_directory:
            raise BuildError(f"the target of the hard link {member.name} in a layer is not an earlier file")
        return node.entry

    def _ensure_directory_node(self, names: Sequence[str]) -> FileNode:
        """Return the parent directory of a file in a layer, creating it if the layer does not list it."""
        node = self._root
        for name in names:
            child = node.children.get(name)
            node = child if child is not None and child.entry.is_directory else _set_child_node(node, name, Entry())
        return node


def _split_valid_path(path: str) -> list[str]:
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


def _set_child_node(parent: FileNode, name: str, entry: Entry) -> FileNode:
    before = parent.children.get(name)
    if before is not None and before.entry.is_directory and entry.is_directory:
        before.entry = entry
    else:
        parent.children[name] = FileNode(entry)
    return parent.children[name]


def _copy_tree(node: FileNode) -> FileNode:
    return FileNode(node.entry, {name: _copy_tree(child) for name, child in node.children.items()}, node.is_in_layer)


def _iter_pending_nodes(path: str, node: FileNode) -> Iterator[tuple[str, FileNode]]:
    for name, child in sorted(node.children.items()):
        if child.is_in_layer:
            yield f"{path}{name}", child
            yield from _iter_pending_nodes(f"{path}{name}/", child)


def _member_content(reader: TarReader, member: tarfile.TarInfo, stored: LayerFileRef) -> bytes | LayerFileRef | None:
    if not member.isreg():
        return None
    is_kept = member.size <= CHUNK_BYTES and normalize_member_path(member.name) in ACCOUNT_FILES
    return b"".join(reader.chunks(member)) if is_kept else stored


def entry_from_tar_member(member: tarfile.TarInfo, content: Path | bytes | LayerFileRef | None) -> Entry:
    """Convert a tar header, which must not be a hard link, to an entry of the image's file tree."""
    return Entry(
        tarfile.REGTYPE if member.isreg() else member.type,
        member.mode & 0o7777,
        member.uid,
        member.gid,
        member.linkname if member.issym() else "",
        content,
        xattrs_of_member(member),
        member.mtime,
        (member.devmajor, member.devminor) if member.ischr() or member.isblk() else (0, 0),
    )
