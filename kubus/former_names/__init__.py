"""The names and definitions of earlier releases, which keep the programs that were written for them working.

attributes                   the former names of functions, classes and constants
definitions                  released functions and constants that have no successor
cel_methods, manifest_yaml   released modules that have no successor
startup                      the hook for the former top-level packages, which Python loads when it starts

This module has the former names of modules, and the import hooks. The first import of a former module installs them,
so no other program pays for them.

Kubus itself depends on one former name: `kubus.chaos.faults.nodes` runs `python -m kubus.chaos.nodes` in the container
of a node, because that container may have an earlier release.

Importing an old name returns the same module object as the current name, so that no class exists twice. Any other
package or module with the name `actors`, `bus` or `runtime` takes precedence.
"""

import functools
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import InspectLoader, Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec
from pathlib import Path
from types import CodeType, ModuleType

from kubus.former_names.attributes import FORMER_ATTRIBUTES

# Applied in this order, each to the result of the rules before it. A rule for a package also moves its modules.
RENAMED_MODULES = {
    "kubus.actors.cluster.cli": "kubus.cli.main",  # installed systemd units run it with `python -m`
    "kubus.actors.cluster": "kubus.cluster",
    "kubus.actors.api": "kubus.api",
    "kubus.api.cel": "kubus.cel",
    "kubus.api.client_servers": "kubus.api.client.client_servers",
    "kubus.api.codegen": "kubus.api.protobuf.codegen",
    "kubus.api.election": "kubus.api.client.election",
    "kubus.api.events": "kubus.api.client.events",
    "kubus.api.hurry": "kubus.api.loop_budget",
    "kubus.api.manifest_yaml": "kubus.former_names.manifest_yaml",
    "kubus.api.network": "kubus.api.machine.network",
    "kubus.api.node_selector": "kubus.api.objects.node_selector",
    "kubus.api.protobuf_wire": "kubus.api.protobuf.wire",
    "kubus.api.qos": "kubus.api.objects.qos",
    "kubus.api.quota": "kubus.api.objects.quota",
    "kubus.cel.checker": "kubus.cel.program",
    "kubus.cel.constants": "kubus.cel.literal_checks",
    "kubus.cel.evaluation.methods": "kubus.former_names.cel_methods",
    "kubus.cel.evaluation.reading": "kubus.cel.evaluation.field_access",
    "kubus.cel.library.authorizing": "kubus.cel.library.authorization",
    "kubus.cel.library.declaring": "kubus.cel.library.declarations",
    "kubus.chaos.actions": "kubus.chaos.programs.actions",
    "kubus.chaos.actor_faults": "kubus.chaos.programs.actor_faults",
    "kubus.chaos.actor_state": "kubus.chaos.faults.actor_state",
    "kubus.chaos.blocks": "kubus.chaos.recording.blocks",
    "kubus.chaos.chaos_mesh": "kubus.chaos.planning.chaos_mesh",
    "kubus.chaos.chart": "kubus.chaos.reports.chart",
    "kubus.chaos.crashes": "kubus.chaos.observing.crashes",
    "kubus.chaos.custom_actors": "kubus.chaos.observing.custom_actors",
    "kubus.chaos.disk_faults": "kubus.chaos.programs.disk_faults",
    "kubus.chaos.fault_names": "kubus.chaos.planning.fault_names",
    "kubus.chaos.hosts": "kubus.chaos.faults.hosts",
    "kubus.chaos.injector": "kubus.chaos.faults.injector",
    "kubus.chaos.links": "kubus.chaos.faults.links",
    "kubus.chaos.nodes": "kubus.chaos.faults.nodes",
    "kubus.chaos.observations": "kubus.chaos.checks.observations",
    "kubus.chaos.observer": "kubus.chaos.recording.observer",
    "kubus.chaos.observers": "kubus.chaos.observing.observers",
    "kubus.chaos.options": "kubus.chaos.programs.options",
    "kubus.chaos.plan": "kubus.chaos.planning.plan",
    "kubus.chaos.pod_faults": "kubus.chaos.programs.pod_faults",
    "kubus.chaos.pod_injector": "kubus.chaos.faults.pod_injector",
    "kubus.chaos.pod_selection": "kubus.chaos.faults.pod_selection",
    "kubus.chaos.pods": "kubus.chaos.faults.pods",
    "kubus.chaos.probe": "kubus.chaos.observing.probe",
    "kubus.chaos.processes": "kubus.chaos.faults.processes",
    "kubus.chaos.recovery": "kubus.chaos.observing.recovery",
    "kubus.chaos.replay": "kubus.chaos.programs.replay",
    "kubus.chaos.report": "kubus.chaos.reports.report",
    "kubus.chaos.run": "kubus.chaos.programs.run",
    "kubus.chaos.run_lock": "kubus.chaos.programs.run_lock",
    "kubus.chaos.schedule": "kubus.chaos.programs.schedule",
    "kubus.chaos.scripted": "kubus.chaos.programs.scripted",
    "kubus.chaos.site": "kubus.chaos.faults.site",
    "kubus.chaos.steady_state": "kubus.chaos.observing.steady_state",
    "kubus.chaos.timeline": "kubus.chaos.recording.timeline",
    "kubus.chaos.verdict": "kubus.chaos.checks.verdict",
    "kubus.chaos.web.blocks": "kubus.chaos.programs.disruptions",
    "kubus.chaos.workflows": "kubus.chaos.planning.workflows",
    "kubus.chaos.workload.account": "kubus.chaos.checks.workload",
    "kubus.chaos.workload.outages": "kubus.chaos.checks.outages",
    "kubus.client.wait_timeout": "kubus.client.objects",
    "kubus.testing.clean_state": "kubus.harness.clean_state",
    "kubus.testing.failure_report": "kubus.client.failure_report",
    "kubus.testing.launched_cluster": "kubus.harness.launched_cluster",
    "kubus.testing.network": "kubus.harness.network",
    "kubus.testing.pod_access": "kubus.client.pod_access",
    "kubus.testing.redaction": "kubus.diagnosis.redaction",
    "kubus.testing.resource_names": "kubus.client.resource_names",
    "kubus.testing.waiting": "kubus.client.waiting",
}
MODULES_TURNED_PACKAGES = {"actors.api.client": "kubus.api.client.api_client"}  # the current name is a package
PROMISED_MODULES = ("bus.", "runtime.actor.", "actors.api.")  # prefixes that a user's namespace package does not hide


def _current_module_name(name: str) -> str:
    """Return the current name of a module, given a name that the module had in an earlier release."""
    if name in MODULES_TURNED_PACKAGES:
        return MODULES_TURNED_PACKAGES[name]
    name = name if name.startswith("kubus.") else f"kubus.{name}"
    for former, now in RENAMED_MODULES.items():
        if name == former or name.startswith(f"{former}."):
            name = f"{now}{name.removeprefix(former)}"
    return name


def _namespace_package_dirs(package: str) -> list[str]:
    """Return the directories on `sys.path` that have the name of `package` but contain no `__init__.py`."""
    found = (Path(place, package) for place in sys.path)
    return [str(directory) for directory in found if directory.is_dir() and not (directory / "__init__.py").exists()]


class _RenamedModuleFinder(MetaPathFinder, InspectLoader):
    """An import hook that resolves the old names of one package's modules to the modules' current locations."""

    def __init__(self, package: str):
        self._prefix = f"{package}."

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if not fullname.startswith(self._prefix) or _current_module_name(fullname) == fullname:
            return None
        package = fullname.rpartition(".")[0]
        if getattr(sys.modules.get(package), "__name__", "").partition(".")[0] != "kubus":
            return None  # the module is in one of the user's own packages
        own = (
            PathFinder.find_spec(fullname, _namespace_package_dirs(package)) if f"{package}." == self._prefix else None
        )
        if own is not None or find_spec(_current_module_name(fullname)) is None:
            return own
        return ModuleSpec(fullname, self)

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(_current_module_name(module.__name__))

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the code of the module under its current name, so that `python -m` works with the old name."""
        found = find_spec(_current_module_name(fullname))
        assert found is not None and isinstance(found.loader, InspectLoader), "find_spec already found this module"
        return found.loader.get_code(found.name)

    def get_source(self, fullname: str) -> str | None:
        found = find_spec(_current_module_name(fullname))
        return found.loader.get_source(found.name) if found and isinstance(found.loader, InspectLoader) else None


def _former_attribute(module: ModuleType, name: str) -> object:
    """The `__getattr__` of a module with former attributes. It is lazy, because a successor may import the module."""
    successors = FORMER_ATTRIBUTES[module.__name__]
    if name == "__all__":  # for `import *`
        return [*(current for current in vars(module) if not current.startswith("_")), *successors]
    if name not in successors:
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}", name=name, obj=module)
    place, _, successor = successors[name].rpartition(":")
    return getattr(import_module(place) if place else module, successor)


def _add_former_attributes(module: ModuleType) -> None:
    vars(module)["__getattr__"] = functools.partial(_former_attribute, module)


class _FormerAttributeLoader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        _add_former_attributes(module)
        super().exec_module(module)


class _FormerAttributeFinder(MetaPathFinder):
    """An import hook for current module names, because `from actors.api import meta` imports `kubus.api.meta`."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(fullname, path) if fullname in FORMER_ATTRIBUTES else None
        if spec is not None and spec.origin is not None:
            spec.loader = _FormerAttributeLoader(fullname, spec.origin)
        return spec


_RENAMED_MODULE_FINDER = _RenamedModuleFinder("kubus")


def _install_hooks() -> None:
    if _RENAMED_MODULE_FINDER not in sys.meta_path:
        sys.meta_path[:0] = [_RENAMED_MODULE_FINDER, _FormerAttributeFinder()]
        for name in FORMER_ATTRIBUTES.keys() & sys.modules.keys():
            _add_former_attributes(sys.modules[name])


def find_renamed_module(name: str) -> ModuleSpec | None:
    """Return the spec for the former name of a module below `kubus`, or None if no release had that module."""
    spec = _RENAMED_MODULE_FINDER.find_spec(name, None)
    if spec is not None:
        _install_hooks()
    return spec


def install_package_alias(package: str) -> None:
    """Make the top-level name `package` an alias of `kubus.<package>`."""
    _install_hooks()
    sys.meta_path.insert(0, _RenamedModuleFinder(package))
    sys.modules[package] = import_module(f"kubus.{package}")


class _PackageAliasLoader(Loader):
    def exec_module(self, module: ModuleType) -> None:
        install_package_alias(module.__name__)


def find_former_package(name: str) -> ModuleSpec | None:
    """Return the spec for a former top-level package, or for one of its modules. Nothing else provides the name.

    Any directory on `sys.path` is a namespace package, so a directory `runtime/` with logs must not end an old program.
    Like another portion of that package, Kubus adds the promised names that it lacks.
    """
    package = name.rpartition(".")[0]
    if not package:
        return ModuleSpec(name, _PackageAliasLoader(), is_package=True)
    parent = sys.modules.get(package)
    is_namespace = parent is not None and "." not in package and getattr(parent, "__file__", None) is None
    if not is_namespace or not f"{name}.".startswith(PROMISED_MODULES):
        return None
    _install_hooks()
    if find_spec(_current_module_name(name)) is None:
        return None
    sys.meta_path.insert(0, finder := _RenamedModuleFinder(package))
    return ModuleSpec(name, finder)
