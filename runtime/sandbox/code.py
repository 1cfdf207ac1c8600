"""Lets the unprivileged user of a user-written actor read the actor's modules, without changing any permissions.

A directory of `python_path` is used in place if the user can read the actor's modules there. Otherwise, as in /root or
with a umask of 077, the modules are copied before each start. The copy contains the actor's top-level package and the
modules and packages that it imports with `import` statements, directly or indirectly. Files other than modules are
copied only if they are world-readable, because a private file next to the code is often a credential.

This runs as root, so nothing is imported here: imports are found by parsing.
"""

import ast
import os
import shutil
import stat
from collections.abc import Collection, Iterator, Sequence
from importlib.machinery import all_suffixes
from pathlib import Path

from kubus.path_checks import is_regular_file, is_symlink
from kubus.runtime.system import deletion

MODULE_SUFFIXES = (".py", ".so")
WORLD_TRAVERSABLE_BITS = stat.S_IROTH | stat.S_IXOTH


def make_python_path_readable(
    python_path: Sequence[str], modules: Collection[str], copies: Path, hidden: Collection[Path]
) -> list[str]:
    """Return `python_path` with each unreadable directory replaced by a copy in `copies`. Raises OSError.

    Nothing in the `hidden` directories is copied or returned.
    """
    deletion.remove_tree(copies, inside=copies.parent)
    roots = [Path(each) for each in python_path if os.path.isdir(each) and not _is_inside(Path(each), hidden)]
    needed = _find_imported_files(roots, {module.partition(".")[0] for module in modules}, hidden)
    found = []
    for number, root in enumerate(roots):
        if _is_readable(root, needed[root]):
            found.append(str(root))
        else:
            found.append(str(_copy_files(root, needed[root], copies / str(number))))
    return found


def _find_imported_files(roots: Sequence[Path], first: set[str], hidden: Collection[Path]) -> dict[Path, list[Path]]:
    needed: dict[Path, list[Path]] = {root: [] for root in roots}
    # Kubus is loaded already. In a clone of its repository, parsing and copying it would delay each start by seconds.
    seen, pending = first | {"kubus"}, sorted(first - {"kubus"})
    while pending:
        name = pending.pop()
        for root in needed:
            for file in _module_files(root, name, hidden):
                needed[root].append(file)
                imported = _find_imports(file) - seen
                seen |= imported
                pending += imported
    return needed


def _module_files(root: Path, name: str, hidden: Collection[Path]) -> list[Path]:
    """Return the files of a top-level module or package. A directory without any module is not a package."""
    package = root / name
    files = [root / f"{name}{suffix}" for suffix in all_suffixes()]
    files = [
        file
        for file in (*files, *_walk_package(package, hidden))
        if is_regular_file(file) and not _is_inside(file, hidden)
    ]
    modules = [file for file in files if _is_module(file)]
    if not modules or is_symlink(package):
        return modules
    return [file for file in files if _is_module(file) or (not is_symlink(file) and _has_mode_bits(file, stat.S_IROTH))]


def _walk_package(package: Path, hidden: Collection[Path]) -> Iterator[Path]:
    for directory, inner, names in os.walk(package):
        if _is_inside(Path(directory), hidden) or "pyvenv.cfg" in names:
            inner.clear()
            continue
        inner[:] = [name for name in inner if not name.startswith((".", "__pycache__"))]
        yield from (Path(directory, name) for name in names if not name.startswith("."))


def _find_imports(file: Path) -> set[str]:
    """Return the top-level names that a source file imports."""
    if file.suffix != ".py":
        return set()
    try:
        tree = ast.parse(file.read_bytes())
    except SyntaxError, ValueError, RecursionError:
        return set()  # the actor reports the error when it imports the file
    modules: list[str] = []
    pending: list[ast.AST] = [tree]
    while pending:
        node = pending.pop()
        if isinstance(node, ast.Import):
            modules += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and not node.level:
            modules.append(node.module or "")
        elif not isinstance(node, ast.expr):  # most nodes are inside expressions, which cannot contain statements
            pending += ast.iter_child_nodes(node)
    return {module.partition(".")[0] for module in modules}


def _is_readable(root: Path, files: Sequence[Path]) -> bool:
    """Return whether other users can read the given module files. Symbolic links count as unreadable."""
    directories = {root, *(root / parent for file in files for parent in file.relative_to(root).parents)}
    if any(is_symlink(path) for path in (*files, *directories - {root})):
        return False
    return all(_has_mode_bits(each, WORLD_TRAVERSABLE_BITS) for each in directories) and all(
        _has_mode_bits(file, stat.S_IROTH) for file in files
    )


def _copy_files(root: Path, files: Sequence[Path], destination: Path) -> Path:
    destination.mkdir(parents=True)
    for file in files:
        copy = destination / file.relative_to(root)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)
        copy.chmod(0o755 if _has_mode_bits(file, stat.S_IXUSR) else 0o644)
    return destination


def _is_module(file: Path) -> bool:
    """Return whether a file is a Python module. For a symbolic link, the target must be a module too."""
    return file.suffix in MODULE_SUFFIXES and file.resolve().suffix in MODULE_SUFFIXES


def _has_mode_bits(path: Path, bits: int) -> bool:
    return path.stat().st_mode & bits == bits


def _is_inside(path: Path, directories: Collection[Path]) -> bool:
    return any(path.resolve().is_relative_to(directory.resolve()) for directory in directories)
