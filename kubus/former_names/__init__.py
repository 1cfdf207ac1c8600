"""Former module names: `bus`, `runtime`, `actors`, and modules that have moved since a release.

An installation has the packages of this directory beside `kubus` (`package_dir` in setup.cfg). A former name imports
the same module object as the current name, so that no class exists twice. A user's own package with such a name comes
first on the path and is not affected. Neither are the modules in a user's directory of that name without `__init__.py`.
"""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import InspectLoader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec, spec_from_loader
from pathlib import Path
from types import CodeType, ModuleType

# Applied in this order, each to the result of the rules before it. A rule for a package also moves its modules.
MOVED = {
    "kubus.actors.cluster.cli": "kubus.cli.main",  # installed systemd units run it with `python -m`
    "kubus.actors.cluster": "kubus.cluster",
    "kubus.actors.api": "kubus.api",
    "kubus.api.cel": "kubus.cel",
    "kubus.api.client_servers": "kubus.api.client.client_servers",
    "kubus.api.codegen": "kubus.api.protobuf.codegen",
    "kubus.api.election": "kubus.api.client.election",
    "kubus.api.events": "kubus.api.client.events",
    "kubus.api.hurry": "kubus.api.loop_budget",
    "kubus.api.network": "kubus.api.machine.network",
    "kubus.api.node_selector": "kubus.api.objects.node_selector",
    "kubus.api.protobuf_wire": "kubus.api.protobuf.wire",
    "kubus.api.qos": "kubus.api.objects.qos",
    "kubus.api.quota": "kubus.api.objects.quota",
    "kubus.cel.checker": "kubus.cel.program",
    "kubus.cel.constants": "kubus.cel.literal_checks",
    "kubus.cel.evaluation.methods": "kubus.cel.evaluation.call_rewriter",
    "kubus.cel.evaluation.reading": "kubus.cel.evaluation.field_access",
    "kubus.cel.library.authorizing": "kubus.cel.library.authorization",
    "kubus.cel.library.declaring": "kubus.cel.library.declarations",
}
WAS_A_MODULE = {"actors.api.client": "kubus.api.client.api_client"}  # the current name is a package


def _present(name: str) -> str:
    """Return the current name of a module."""
    if name in WAS_A_MODULE:
        return WAS_A_MODULE[name]
    name = name if name.startswith("kubus.") else f"kubus.{name}"
    for former, now in MOVED.items():
        if name == former or name.startswith(f"{former}."):
            name = f"{now}{name.removeprefix(former)}"
    return name


def _folders(package: str) -> list[str]:
    """Return the folders on the path that have a package's name, and are none themselves."""
    found = (Path(place, package) for place in sys.path)
    return [str(directory) for directory in found if directory.is_dir() and not (directory / "__init__.py").exists()]


class _Former(MetaPathFinder, InspectLoader):
    """Finds the modules of one package where they are now."""

    def __init__(self, package: str):
        self._prefix = f"{package}."

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if not fullname.startswith(self._prefix) or _present(fullname) == fullname:
            return None
        package = fullname.rpartition(".")[0]
        if sys.modules[package].__name__.partition(".")[0] != "kubus":
            return None  # it is in a package of the user's own
        own = PathFinder.find_spec(fullname, _folders(package)) if f"{package}." == self._prefix else None
        if own is not None or find_spec(_present(fullname)) is None:
            return own
        return spec_from_loader(fullname, self)

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return import_module(_present(spec.name))

    def exec_module(self, module: ModuleType) -> None:
        """It has run under its own name."""

    def get_code(self, fullname: str) -> CodeType | None:
        """For `python -m`."""
        found = find_spec(_present(fullname))
        assert found is not None and isinstance(found.loader, InspectLoader), "it was found before"
        return found.loader.get_code(found.name)

    def get_source(self, fullname: str) -> str | None:
        found = find_spec(_present(fullname))
        return found.loader.get_source(found.name) if found and isinstance(found.loader, InspectLoader) else None


MOVED_MODULES = _Former("kubus")


def find_moved_modules() -> None:
    """Resolve the names in `MOVED` from now on."""
    if MOVED_MODULES not in sys.meta_path:
        sys.meta_path.insert(0, MOVED_MODULES)


def stand_for(package: str) -> None:
    """Make a former package what it is now; called by that package when it is imported."""
    find_moved_modules()
    sys.meta_path.insert(0, _Former(package))
    sys.modules[package] = import_module(f"kubus.{package}")
