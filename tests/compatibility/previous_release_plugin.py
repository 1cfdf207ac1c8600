"""The pytest plugin under which an earlier release's tests run. It is copied beside them, and records their results.

Those tests also import internal names, which a release may change. A name that is gone is replaced with a stand-in, so
that it stops only the tests that use it, and not their whole file. Such a test says nothing about behaviour, and is
recorded as `internal`. This cannot hide the loss of a public name, which test_interface.py finds.
"""

import builtins
import json
import os
import re
import shutil
import subprocess
import sys
import types
import uuid
from pathlib import Path

import pytest

RESULTS_VARIABLE, WHEEL_VARIABLE = "KUBUS_TEST_EARLIER_RESULTS", "KUBUS_TEST_EARLIER_WHEEL"
SOURCES_VARIABLE = "KUBUS_TEST_EARLIER_SOURCES"
PUBLIC_MODULES = ("kubus.bus", "kubus.runtime.actor", "kubus.api.")  # those with former names
MISSING_NAME = re.compile(r"No module named 'kubus\.|^<?module 'kubus\.[\w.]+'.* (has no|does not have the) attribute")
OTHER_SIGNATURE = re.compile(r"\(\) (got an unexpected keyword argument|missing \d+ required|takes .* positional)")
OUTDATED_STUB = re.compile(
    rf"test_\w+\.<locals>\.\S+{OTHER_SIGNATURE.pattern}"
)  # a test has replaced a function with it

_import = builtins.__import__


class InternalNameError(BaseException):
    """It is no Exception, so that a test which expects an error does not pass because of it."""


class StandIn:
    def __init__(self, name: str) -> None:
        self.__name = name

    def _refuse(self, *arguments, **options):
        raise InternalNameError(f"{self.__name} no longer exists")

    def __getattr__(self, attribute: str):
        if attribute.startswith(("_", "pytest")):  # pytest inspects all names of a module
            raise AttributeError(attribute)
        self._refuse()

    __call__ = __getitem__ = __iter__ = __bool__ = __eq__ = __str__ = _refuse
    __hash__ = object.__hash__


def import_with_stand_ins(name, globals=None, locals=None, fromlist=(), level=0):
    if not (fromlist and name.startswith("kubus.") and (globals or {}).get("__name__", "").startswith("tests.")):
        return _import(name, globals, locals, fromlist, level)
    try:
        module = _import(name, globals, locals, fromlist, level)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):  # the module exists, and its own import has failed
            raise
        module = None
    return types.SimpleNamespace(**{each: getattr(module, each, StandIn(f"{name}.{each}")) for each in fromlist})


def _is_fake(instance: object) -> bool:
    """A subclass of a public class is no fake, because users write those too."""
    own, *bases = type(instance).__mro__
    public_names = sys.modules["kubus"].__all__
    has_public_base = any(each.__name__ in public_names or each.__module__.startswith(PUBLIC_MODULES) for each in bases)
    return own.__module__.startswith("tests.") and not has_public_base


def changed_internal(error: BaseException, raised_in: Path, package: Path) -> str:
    """Return the message of an error that only a changed name or signature has caused, and otherwise ""."""
    if isinstance(error, InternalNameError) or (isinstance(error, TypeError) and OUTDATED_STUB.match(str(error))):
        return str(error)
    if isinstance(error, AttributeError) and _is_fake(error.obj) and error.name.startswith("_"):
        return str(error)  # it imitates the private attributes of the earlier release
    pattern = {ModuleNotFoundError: MISSING_NAME, AttributeError: MISSING_NAME, TypeError: OTHER_SIGNATURE}.get(
        type(error)
    )
    return str(error) if pattern and pattern.search(str(error)) and not raised_in.is_relative_to(package) else ""


def _record(**entry: str) -> None:
    with open(os.environ[RESULTS_VARIABLE], "a") as file:
        file.write(json.dumps(entry) + "\n")


def _package() -> Path:
    return Path(sys.modules["kubus"].__file__).resolve().parent


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests() -> None:
    builtins.__import__ = import_with_stand_ins


def pytest_sessionstart() -> None:
    from tests.support import installed

    # The tests that install Kubus themselves would build it with the earlier metadata.
    installed.built_wheel = lambda: Path(os.environ[WHEEL_VARIABLE])
    installed.copy_sources = lambda: shutil.copytree(
        os.environ[SOURCES_VARIABLE], installed.temporary_directory(), symlinks=True, dirs_exist_ok=True
    )
    # Containers mount the environments of the first two entries. In an editable checkout, the wheel's environment takes
    # its dependencies from another one, so that must come second.
    if not Path(pytest.__file__).is_relative_to(sys.prefix):
        first = f"{Path(sys.executable).parent}{os.pathsep}{Path(pytest.__file__).parents[4] / 'bin'}{os.pathsep}"
        search_path = installed.search_path
        installed.search_path = lambda **options: first + search_path(**options)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    """The image cache is on, as it is for users, but each test has its own."""
    os.environ["KUBUS_IMAGE_CACHE"] = str(Path(os.environ[RESULTS_VARIABLE]).with_name(f"images-{uuid.uuid4()}"))


def pytest_exception_interact(node, call, report) -> None:
    *_, last = (entry for entry in call.excinfo.traceback if entry.name != "__getattr__")
    if message := changed_internal(call.excinfo.value, Path(last.path).resolve(), _package()):
        _record(test=report.nodeid, internal=message)


def pytest_collectreport(report) -> None:
    if not report.passed:
        _record(test=report.nodeid, outcome=report.outcome)


def pytest_runtest_logreport(report) -> None:
    if report.when == "call" or not report.passed:
        _record(test=report.nodeid, outcome=report.outcome)


def pytest_sessionfinish() -> None:
    """Record where this process, and the command that the tests start, have found Kubus."""
    from tests.support import installed

    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] == "kubus" and (file := vars(module).get("__file__")):
            _record(origin=os.path.realpath(file))
    verbose = os.environ | {"PYTHONVERBOSE": "1"}
    imports = subprocess.run(installed.command("version"), env=verbose, capture_output=True, text=True, check=True)
    _record(command_origin=os.path.realpath(re.search(r"(/\S+/kubus)/(__pycache__/)?__init__\.", imports.stderr)[1]))
