"""Finds code that may have read the user's cluster from the environment before `--kubus` could change it.

pytest imports its plugins, and lets them define their options, before any plugin sees the command line. Nothing records
what they have read by then, so this module looks at their source.
"""

from __future__ import annotations

import ast
import os
import re
import sys
import warnings
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import pytest

from kubus.harness.suite_environment import is_redirected

# The variables of suite_environment.py, the default path, and the functions that read them.
_CLUSTER_SETTING = re.compile(r"KUBE_?(CONFIG|CONTEXT|CTX|HOST)|KUBERNETES_|K8S_|HELM_|\.kube\b|load_kube_config")
_WORDS = (b"KUBE", b"K8S_", b"HELM_", b".kube", b"load_kube_config")  # a quick test before the pattern
_LITERAL_NAME = re.compile(r"(?<=[(\[])'(\w+)'(?=[,)\]])")  # a whole first argument or subscript, after `ast.unparse`
_HARMLESS_PACKAGES = {"__main__", "kubus", "pytest", "_pytest", "pluggy", *sys.stdlib_module_names}


def has_possible_readers() -> bool:
    """Return whether any imported module names a setting of a cluster. A wrong answer costs only a restart."""
    modules = (module for name, module in list(sys.modules.items()) if name.split(".")[0] not in _HARMLESS_PACKAGES)
    return any(map(_relevant_source, modules))


def find_reading_plugin(config: pytest.Config) -> str:
    """Return a plugin that uses such a setting when it is imported or defines its options, or ""."""
    for module in _plugin_modules(config):
        if source := _relevant_source(module):
            with warnings.catch_warnings(action="ignore"):  # the import has shown them
                if _reads_early(ast.parse(source)):
                    return module.__name__
    return ""


def replace_inherited_path(config: pytest.Config, old: str, new: str) -> None:
    """Give the options and plugins of an xdist worker its own kubeconfig in place of that of the main process."""
    for values in (vars(config.option), *map(vars, _plugin_modules(config))):
        for name, value in list(values.items()):
            if isinstance(value, str | Path) and str(value) == old:
                values[name] = Path(new) if isinstance(value, Path) else new


def _plugin_modules(config: pytest.Config) -> Iterator[ModuleType]:
    for plugin in config.pluginmanager.get_plugins():
        if isinstance(plugin, ModuleType) and plugin.__name__.split(".")[0] not in _HARMLESS_PACKAGES:
            yield plugin


def _relevant_source(module: object) -> bytes:
    path = getattr(module, "__dict__", {}).get("__file__")  # an attribute would load a lazy module
    if not isinstance(path, str) or not path.endswith(".py") or not os.access(path, os.R_OK):
        return b""
    source = Path(path).read_bytes()
    is_relevant = any(word in source for word in _WORDS) and _CLUSTER_SETTING.search(source.decode(errors="replace"))
    return source if is_relevant else b""


def _reads_early(node: ast.AST) -> bool:
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name != "pytest_addoption":
        return False
    if isinstance(node, ast.Lambda) or (isinstance(node, ast.keyword) and node.arg == "help"):
        return False
    if isinstance(node, ast.Call | ast.Subscript):
        subject = ast.unparse(node.func if isinstance(node, ast.Call) else node.value)
        if re.search(r"(environ|environ\.get|getenv|load_kube_config)$", subject):
            return bool(_CLUSTER_SETTING.search(_without_unchanged_names(ast.unparse(node))))
    return any(map(_reads_early, ast.iter_child_nodes(node)))


def _without_unchanged_names(source: str) -> str:
    """A variable such as HELM_BINARY has the same value in the suite, so it is never read too early."""
    return _LITERAL_NAME.sub(lambda match: match[0] if is_redirected(match[1]) else "", source)
