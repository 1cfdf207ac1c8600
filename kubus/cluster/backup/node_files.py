"""Applies the inventory to what Pods wrote to the own file trees of this machine's nodes, including removed nodes."""

import contextlib
import os
from collections.abc import Iterable
from pathlib import Path, PurePath

from kubus.actors.state.snapshots.archive import InvalidArchiveError, VolumeFileEntry
from kubus.api.machine import state_inventory
from kubus.api.machine.state_inventory import NODE_LOGS, NODE_ROOT
from kubus.cluster.backup import file_trees
from kubus.cluster.node_namespaces.user_files import NodeRoot, user_paths
from kubus.node.standard_paths import LOG_DIR
from kubus.path_checks import is_symlink, path_exists
from kubus.runtime.names import InvalidNameError, parse_node_name

_NO_LINKS = file_trees.Selection(follows_top_link=False)  # for a path that a Pod can replace


def find_trees(data_dir: Path, node: str | None = None) -> list[str]:
    """Return the trees that have files of the user, relative to the data directory. Raises OSError."""
    entries = state_inventory.scan(data_dir, "nodes" if node is None else f"nodes/{node}")
    return [path for path, entry in entries if entry in (NODE_ROOT, NODE_LOGS) and _content(data_dir, path)]


def measure(data_dir: Path, trees: Iterable[str]) -> dict[str, int]:
    """Return the bytes of the user's files by NODE:PATH; -1 for those that cannot be read."""
    sizes = {}
    for tree in trees:
        for path, source in _content(data_dir, tree).items():
            label = os.fsencode(f"{PurePath(tree).parts[1]}:{path}").decode(errors="backslashreplace")
            sizes[label] = -1
            with contextlib.suppress(OSError):
                sizes[label] = file_trees.disk_usage(source.parent, source.name, _NO_LINKS)
    return sizes


def selection(data_dir: Path, tree: str) -> file_trees.Selection:
    """Return which files of a tree in the data directory belong in a snapshot."""
    declaration = state_inventory.classify(tree)
    if declaration is NODE_ROOT:
        return file_trees.Selection(omits=NodeRoot(data_dir / tree).is_layout)
    return _NO_LINKS if declaration is NODE_LOGS else file_trees.WHOLE_TREE


def tree_of(entry: VolumeFileEntry) -> str:
    """Return the tree that begins with an entry of a snapshot. Raises InvalidArchiveError unless it is a node's."""
    tree = f"{entry.directory}/{os.fsdecode(entry.name)}"
    declaration, parts = state_inventory.classify(tree), tree.split("/")
    is_plain = "\0" not in tree and {"", ".", ".."}.isdisjoint(parts)
    is_top = declaration in (NODE_ROOT, NODE_LOGS) and len(parts) == len(declaration.pattern.split("/"))
    if is_plain and is_top and (declaration is NODE_LOGS or entry.is_directory):
        with contextlib.suppress(InvalidNameError):
            parse_node_name(parts[1])
            return tree
    raise InvalidArchiveError(f"it contains the unexpected path {tree!r}")


def _content(data_dir: Path, tree: str) -> dict[str, Path]:
    """Return the machine's path for each of the user's paths in the node."""
    source = data_dir / tree
    if state_inventory.classify(tree) is NODE_LOGS:
        return {str(LOG_DIR / source.name): source}
    if is_symlink(source) and not path_exists(source):  # its disk is not mounted
        return {"/": source}
    return {path: source / path.lstrip("/") for path in user_paths(source)}
