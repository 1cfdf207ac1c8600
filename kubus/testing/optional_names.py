"""The flags and the config key that the plugin has only if the suite does not define them itself.

The plugin is loaded into every suite of its environment, and pytest rejects a second definition of a flag. A name that
is added after the plugin's first release must therefore give way, or it breaks the suites that already use it.

pytest has no API to list or remove options. This module uses attributes that all releases from 6.2 on have, and those
that pytest 9 has added.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Sequence
from typing import Any

import pytest

from kubus.testing.conftest_scan import find_defined_names

PLUGIN_NAME, GROUP = "kubus-optional-names", "kubus"
FLAGS: dict[str, dict[str, Any]] = {
    "--kubus": {
        "action": "store_true",
        "default": False,
        "help": "Start a temporary cluster before the suite is imported, and direct kubectl and all clients to it.",
    },
    "--kubus-artifacts": {
        "metavar": "DIRECTORY",
        "default": None,
        "help": "With --kubus, save the cluster's logs and objects below this directory when a test fails.",
    },
    "--kubus-hide-kubeconfigs": {
        "action": "store_true",
        "default": False,
        "help": "With --kubus, let the suite find the cluster at ~/.kube/config too, and hide your kubeconfigs.",
    },
    "--kubus-keep": {
        "action": "store_true",
        "default": False,
        "help": "With --kubus, keep the cluster if a test has failed.",
    },
}
KEYS: dict[str, dict[str, Any]] = {"kubus": {"help": "Default for --kubus.", "type": "bool", "default": False}}


class OptionalNames:
    """Adds the names that are free, and withdraws one when a conftest file or a plugin defines it afterwards."""

    def __init__(self, config: pytest.Config, parser: pytest.Parser) -> None:
        self._config = config
        self._parser: Any = parser
        self._group: Any = parser.getgroup(GROUP)
        self._held: set[str] = set()
        self._early_values: dict[str, Any] | None = None  # by flag; None if a conftest file has loaded the plugin

    def add_before_conftests(self, arguments: Sequence[str]) -> None:
        config, known = self._config, self._config.known_args_namespace
        # The directory of `--kubus-artifacts` looks like a path to test as long as that flag is unknown.
        values = {value for flag, value in zip(arguments, arguments[1:], strict=False) if flag == "--kubus-artifacts"}
        self.add(find_defined_names(config, [path for path in known.file_or_dir if path not in values]))
        self._early_values = {}
        if any(argument.startswith(("--kubus", "@")) for argument in arguments):
            parsed = self._parser.parse_known_args(arguments, namespace=copy.copy(config.option))
            self._early_values = {flag: getattr(parsed, _dest(flag)) for flag in self._held & FLAGS.keys()}
            known.file_or_dir = parsed.file_or_dir
        for flag in self._held & FLAGS.keys():
            setattr(known, _dest(flag), self._early_values.get(flag, FLAGS[flag]["default"]))

    def add(self, expected: set[str]) -> None:
        """Add the names that are neither defined nor expected to be."""
        groups = [self._parser._anonymous, *self._parser._groups]
        taken = {name for group in groups for option in group.options for name in option.names()}
        self._held = {*FLAGS, *KEYS} - taken - self._parser._inidict.keys() - expected
        for name, attributes in FLAGS.items():
            if name in self._held:
                self._group.addoption(name, dest=_dest(name), **attributes)
        for name, attributes in KEYS.items():
            if name in self._held:
                self._parser.addini(name, **attributes)
        self._watch_definitions(groups)

    def value(self, name: str) -> Any:
        """Return the value of a flag or key, or None if the name is the suite's."""
        if name not in self._held:
            return None
        if name in KEYS:
            return self._config.getini(name)
        # Another flag can store its value under the same name, which only the early values exclude.
        return getattr(self._config.option, _dest(name)) if self._early_values is None else self._early_values.get(name)

    def _watch_definitions(self, groups: Sequence[Any]) -> None:
        """No hook precedes a definition, so wrap the methods of this parser and its groups."""
        get_group, watched = self._parser.getgroup, set[int]()

        def watch(group: Any) -> Any:
            if id(group) not in watched:
                watched.add(id(group))
                group.addoption = giving_way(group.addoption, slice(None))
            return group

        def giving_way(define: Callable[..., None], names: slice) -> Callable[..., None]:
            def withdraw_and_define(*arguments: Any, **attributes: Any) -> None:
                for name in self._held.intersection(arguments[names] or [attributes.get("name")]):
                    self._withdraw(name)
                define(*arguments, **attributes)

            return withdraw_and_define

        for group in groups:
            watch(group)
        self._parser.getgroup = lambda *arguments, **options: watch(get_group(*arguments, **options))
        self._parser.addini = giving_way(self._parser.addini, slice(1))

    def _withdraw(self, name: str) -> None:
        self._held.remove(name)
        if name in KEYS:  # the new definition replaces this one
            self._config._inicache.pop(name, None)
            return
        (option,) = (each for each in self._group.options if name in each.names())
        self._group.options.remove(option)
        for namespace in (self._config.option, self._config.known_args_namespace):
            vars(namespace).pop(option.dest, None)  # so that the suite's default applies
        if arguments := getattr(self._group, "_arggroup", None):  # since pytest 9, argparse gets an option at once
            arguments._remove_action(arguments._option_string_actions.pop(name))


def _dest(flag: str) -> str:
    return flag.lstrip("-").replace("-", "_")
