"""Reads which options the conftest files of a suite will define, without importing them.

`--kubus` must act before they are imported, but must not act if the suite has its own option of that name.
"""

from __future__ import annotations

import ast
import glob
import os
import sys
import warnings
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

DEFINING_METHODS = ("addoption", "addini")
RELEVANT_WORDS = (b"addoption", b"pytest_plugins", b"import *")  # a file without them is not worth parsing


def find_defined_names(config: pytest.Config, paths: Iterable[str]) -> set[str]:
    """Return the flags and config keys that the initial conftest files and their plugins spell out in definitions."""
    names: set[str] = set()
    if config.known_args_namespace.noconftest:
        return names
    files = list(dict.fromkeys(_initial_conftests(config, paths)))
    directories = [*(each for file in files for each in file.parents[:2]), *map(Path, sys.path)]
    for file in files:  # the list grows
        if tree := _parse(file):
            names.update(_defined_names(tree))
            for module in _plugin_modules(tree):
                if (found := _find_module(module, [file.parent, *directories])) and found not in files:
                    files.append(found)
    return names


def _initial_conftests(config: pytest.Config, paths: Iterable[str]) -> Iterator[Path]:
    """Follow pytest's rules for the files that it imports before it parses the command line."""
    start = config.invocation_params.dir
    if not (paths := list(paths)) and start == config.rootpath:
        paths = [path for pattern in config.getini("testpaths") for path in glob.glob(pattern, recursive=True)]
    top = config.known_args_namespace.confcutdir
    outside = Path(os.path.abspath(start / top)).parents if top else ()
    given = (Path(os.path.abspath(start / str(path).partition("::")[0])) for path in paths)
    for anchor in [path for path in given if os.path.exists(path)] or [start]:
        for directory in (anchor, *anchor.parents, *anchor.glob("test*")):
            if directory not in outside and os.path.isfile(file := directory / "conftest.py"):
                yield file


def _parse(file: Path) -> ast.Module | None:
    try:
        source = file.read_bytes()
        with warnings.catch_warnings(action="ignore"):  # the import repeats them
            return ast.parse(source) if any(word in source for word in RELEVANT_WORDS) else None
    except (OSError, SyntaxError, ValueError):  # pytest reports it when it imports the file
        return None


def _defined_names(tree: ast.Module) -> Iterator[str]:
    assigned = dict(_assignments(tree))
    for call in ast.walk(tree):
        if isinstance(call, ast.Call) and getattr(call.func, "attr", "") in DEFINING_METHODS:
            is_key = getattr(call.func, "attr", "") == "addini"
            for argument in call.args[:1] if is_key else call.args:
                yield from _strings(assigned.get(getattr(argument, "id", ""), argument))


def _plugin_modules(tree: ast.Module) -> Iterator[str]:
    for name, value in _assignments(tree):
        if name == "pytest_plugins":
            yield from (module for text in _strings(value) for module in text.split(","))
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom) and any(each.name in ("pytest_addoption", "*") for each in node.names):
            yield node.module or ""


def _assignments(tree: ast.Module) -> Iterator[tuple[str, ast.expr]]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Assign | ast.AnnAssign) and node.value:
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            yield from ((target.id, node.value) for target in targets if isinstance(target, ast.Name))


def _strings(node: ast.expr) -> list[str]:
    items = node.elts if isinstance(node, ast.List | ast.Tuple) else [node]
    return [item.value for item in items if isinstance(item, ast.Constant) and isinstance(item.value, str)]


def _find_module(module: str, directories: Iterable[Path]) -> Path | None:
    path = module.replace(".", "/")
    files = (directory / name for directory in directories for name in (f"{path}.py", f"{path}/__init__.py"))
    return next(filter(os.path.isfile, files), None) if module else None
