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
from collections.abc import Collection, Iterator
from pathlib import Path
from types import ModuleType

import pytest

from kubus.harness.suite_environment import is_redirected

# The variables of suite_environment.py, the default path, and the functions that read them.
_CLUSTER_SETTING = re.compile(r"KUBE_?(CONFIG|CONTEXT|CTX|HOST)|KUBERNETES_|K8S_|HELM_|\.kube\b|load_kube_config")
_WORDS = (b"KUBE", b"K8S_", b"HELM_", b".kube", b"load_kube_config")  # a quick test before the pattern
_LITERAL_NAME = re.compile(r"(?<=[(\[])'(\w+)'(?=[,)\]])")  # a whole first argument or subscript, after `ast.unparse`
# After `ast.unparse`: $KUBECONFIG, whose fallback is empty or the default path.
_STORED_PATH = re.compile(
    r"(os\.)?(environ\[|environ\.get\(|getenv\()'KUBECONFIG'"
    r"(, (None|''|'~/\.kube/config'|os\.path\.expanduser\('~/\.kube/config'\)))?[\])]"
)
_HARMLESS_PACKAGES = {"__main__", "kubus", "pytest", "_pytest", "pluggy", *sys.stdlib_module_names}


def has_possible_readers() -> bool:
    """Return whether any imported module names a setting of a cluster. A wrong answer costs only a restart."""
    modules = (module for name, module in list(sys.modules.items()) if name.split(".")[0] not in _HARMLESS_PACKAGES)
    return any(map(_relevant_source, modules))


def find_reading_plugin(config: pytest.Config) -> str:
    """Return a plugin that uses such a setting when it is imported or defines its options, or "".

    A plugin that merely stores $KUBECONFIG where `replace_inherited_path` finds it has not used it.
    """
    for module in _plugin_modules(config):
        if source := _relevant_source(module):
            with warnings.catch_warnings(action="ignore"):  # the import has shown them
                if _uses_setting(ast.parse(source)):
                    return module.__name__
    return ""


def replace_inherited_path(config: pytest.Config, old: str, new: str) -> None:
    """Replace a kubeconfig's path in the options, and in the global variables of the plugins."""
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


def _uses_setting(module: ast.Module) -> bool:
    variables, statements = set[str](), []
    for statement in module.body:
        match statement:
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, value) if _is_path(value):
                variables.add(name)
            case _:
                statements.append(statement)
    # A function or class that leads to such a variable can use it as soon as the module names that function or class.
    definitions = [
        each for each in statements if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef)
    ]
    while users := {each.name for each in definitions if _mentions(each, variables)} - variables:
        variables |= users
    return any(_reads_early(statement, variables) for statement in statements)


def _mentions(node: ast.AST, names: Collection[str]) -> bool:
    return any(isinstance(each, ast.Name) and each.id in names for each in ast.walk(node))


def _is_path(node: ast.AST | None) -> bool:
    return node is not None and _STORED_PATH.fullmatch(ast.unparse(node)) is not None


def _reads_early(node: ast.AST, variables: Collection[str]) -> bool:
    """`variables` are the module's names that lead to its copies of $KUBECONFIG."""
    if isinstance(node, ast.Name):
        return node.id in variables
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name != "pytest_addoption":
        return any(_mentions(each, variables) for each in (node.args, *node.decorator_list))
    if isinstance(node, ast.Lambda):
        return _mentions(node, variables)
    if isinstance(node, ast.keyword) and node.arg == "help":
        return False
    if isinstance(node, ast.Call | ast.Subscript):
        subject = ast.unparse(node.func if isinstance(node, ast.Call) else node.value)
        if re.search(r"(environ|environ\.get|getenv|load_kube_config)$", subject):
            names_setting = _CLUSTER_SETTING.search(_without_unchanged_names(ast.unparse(node)))
            return bool(names_setting) or _mentions(node, variables)
    children = list(ast.iter_child_nodes(node))
    if isinstance(node, ast.Call) and ast.unparse(node.func).endswith(".addoption"):
        keywords = {each.arg: each for each in node.keywords}
        keeps_path = "type" not in keywords or ast.unparse(keywords["type"].value) == "str"
        default = keywords.get("default")
        if keeps_path and default and (_is_path(default.value) or isinstance(default.value, ast.Name)):
            children.remove(default)
    return any(_reads_early(child, variables) for child in children)


def _without_unchanged_names(source: str) -> str:
    """A variable such as HELM_BINARY has the same value in the suite, so it is never read too early."""
    return _LITERAL_NAME.sub(lambda match: match[0] if is_redirected(match[1]) else "", source)
