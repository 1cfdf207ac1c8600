"""Directs the clients of the pytest process itself, and of its children, to a cluster."""

import os
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from types import ModuleType

import pytest

from kubus.testing import options


def change_environment(environment: Mapping[str, str], cleanup: ExitStack) -> None:
    """Give this process the environment until `cleanup` is closed."""
    from kubus.cluster.redirection import python_clients

    patch = pytest.MonkeyPatch()
    cleanup.callback(patch.undo)
    for name in os.environ.keys() - environment.keys():
        patch.delenv(name)
    for name, value in environment.items() - os.environ.items():
        patch.setenv(name, value)
    python_clients.redirect_imported_clients(patch.setattr)
    sys.meta_path.insert(0, finder := python_clients.ClientFinder())
    cleanup.callback(lambda: sys.meta_path.remove(finder))


def replace_stored_path(config: pytest.Config, old: str, new: str) -> None:
    """Replace a kubeconfig's path in the options, and in the global variables of the plugins."""
    modules = (plugin for plugin in config.pluginmanager.get_plugins() if isinstance(plugin, ModuleType))
    for values in (vars(config.option), *map(vars, modules)):
        for name, value in list(values.items()):
            if isinstance(value, str | Path) and str(value) == old:
                values[name] = Path(new) if isinstance(value, Path) else new


class FixtureRedirection:
    """Without `--kubus`, the process is redirected only while a test uses a fixture of Kubus."""

    def __init__(self, config: pytest.Config) -> None:
        self._hides = options.hides_kubeconfigs(config)
        self._cleanup = ExitStack()
        self.is_active = False
        config.add_cleanup(self.undo)

    def direct_to(self, data_dir: Path | None) -> None:
        """Before the cluster has started, clients find none. Raises UsageError."""
        from kubus.cluster.redirection.redirection import OtherClusterError, Scope, lasting_redirection

        self.undo()
        try:
            environment = lasting_redirection(data_dir, Scope.PROCESS, self._hides).launch().environment
        except OtherClusterError as error:
            raise pytest.UsageError(f"kubus: {error}") from None
        change_environment(environment, self._cleanup)
        self.is_active = True

    def undo(self) -> None:
        self.is_active = False
        self._cleanup.close()
