"""Provides Kubus' former top-level packages `actors`, `bus` and `runtime`, unless something else has such a name.

setup.py installs a copy of this file beside `kubus`, with a `.pth` file that imports it. It therefore runs at each
start of Python in the user's environment, and must import nothing until a program asks for one of these names.

pytest warns about a module of a plugin's distribution that is imported before it, unless its docstring has this word:
PYTEST_DONT_REWRITE
"""

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType
    from typing import Any

PACKAGES = ("actors", "bus", "runtime")


class BusNamespaceLoader:
    """Loads a directory `bus/` without `__init__.py` as Python does, and adds the missing names of `kubus.bus`."""

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        from importlib.machinery import PathFinder
        from importlib.util import module_from_spec

        def find_attribute(name: str) -> object:
            # `from bus import own` asks for an attribute before it looks for the user's module.
            is_hidden = name.startswith("_") and name != "__all__"
            if not is_hidden and PathFinder.find_spec(f"bus.{name}", module.__path__) is None:
                from kubus import bus

                if name == "__all__":
                    return [*(own for own in vars(module) if not own.startswith("_")), *bus.__all__]
                if hasattr(bus, name):
                    return getattr(bus, name)
            raise AttributeError(f"module 'bus' has no attribute {name!r}", name=name, obj=module)

        assert module.__spec__ is not None, "an import has created the module"
        module.__spec__.loader = None  # so that it gets Python's own loader, which `importlib.resources` needs
        vars(module).update(vars(module_from_spec(module.__spec__)), __getattr__=find_attribute)


class FormerPackageFinder:
    """An import hook that prefers the answer of any later hook."""

    @classmethod
    def find_spec(cls, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        package, _, submodule = name.partition(".")
        if package not in PACKAGES or (path is not None and not submodule):  # pytest searches single directories
            return None
        hooks: list[Any] = [*sys.meta_path]
        for hook in hooks[hooks.index(cls) + 1 :] if cls in hooks else ():
            if hasattr(hook, "find_spec") and (spec := hook.find_spec(name, path, target)):
                if name == "bus" and spec.loader is None:
                    spec.loader = BusNamespaceLoader()
                return spec
        try:
            from kubus.former_names import find_former_package
        except ImportError:  # something else with the name `kubus` comes first on the path
            return None
        return find_former_package(name)


def install() -> None:
    if FormerPackageFinder not in sys.meta_path:  # a virtual environment can read its `.pth` files twice
        names = [getattr(hook, "__name__", "") for hook in sys.meta_path]
        position = names.index("PathFinder") if "PathFinder" in names else len(names)  # it finds namespace packages
        sys.meta_path.insert(position, FormerPackageFinder)
