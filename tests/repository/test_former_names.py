"""Programs that import `bus`, `runtime` and `actors.api` keep working, from an installation and from a checkout."""

import os
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

pytestmark = pytest.mark.processes

ROOT = Path(__file__).resolve().parents[2]
INSTALLED = ""  # without a PYTHONPATH

PROGRAM = """
import bus, kubus.actors.api.errors, kubus.bus, kubus.runtime.actor
from bus import Client, Server
from bus.errors import BusError
from runtime.actor import Actor, Setup, run
from actors.api.client import ApiClient
from actors.api.errors import ApiError
assert Client is kubus.bus.Client and BusError is kubus.bus.BusError
assert Actor is kubus.runtime.actor.Actor and ApiError is kubus.actors.api.errors.ApiError
from actors.api import cel, events
import kubus.api.errors, kubus.cel
assert ApiError is kubus.api.errors.ApiError and cel is kubus.cel and events.EventRecorder
print(Actor.__name__, ApiClient.__name__, ApiError.__name__)
"""


EACH_NAME = """
import sys
from importlib import import_module
from pathlib import Path
for line in Path(sys.argv[1]).read_text().splitlines():
    module, _, names = line.partition(": ")
    found = import_module(module)
    print(*(f"{module}.{name}" for name in names.split() if not hasattr(found, name)), end="")
"""


def python(place: Path, path: str, *words: str) -> str:
    environment = os.environ | {"PYTHONPATH": path}
    done = subprocess.run(
        [sys.executable, *words], cwd=place, env=environment, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize("path", [INSTALLED, str(ROOT)], ids=["installed", "checkout"])
def test_a_program_with_former_names_runs(tmp_path, path):
    assert python(tmp_path, path, "-c", PROGRAM) == "Actor ApiClient ApiError\n"


@pytest.mark.parametrize("path", [INSTALLED, str(ROOT)], ids=["installed", "checkout"])
def test_every_promised_name_of_the_first_release_is_imported(tmp_path, path):
    assert python(tmp_path, path, "-c", EACH_NAME, str(ROOT / "tests/repository/released_names.txt")) == ""


@pytest.mark.parametrize(
    "imports",
    [
        "from actors.api.meta import copied",
        "from actors.api.meta import *",
        "from actors.api import meta; copied = meta.copied",
        "import kubus.api.meta, actors.api; copied = actors.api.meta.copied",
        "from kubus.actors.api.meta import copied",
    ],
)
def test_a_former_attribute_is_found_by_every_form_of_import(tmp_path, imports):
    assert python(tmp_path, INSTALLED, "-c", f"{imports}; print(copied.__name__)") == "deep_copy\n"


def test_only_the_import_of_a_former_module_loads_the_former_names(tmp_path):
    code = """
import sys, kubus.actors, kubus.api.meta, kubus.cli.main
assert "kubus.former_names" not in sys.modules
from kubus.api.manifest_yaml import ManifestLoader
from kubus.testing import waiting
print(waiting.__name__)
"""
    assert python(tmp_path, INSTALLED, "-c", code) == "kubus.client.waiting\n"


def test_the_command_line_runs_under_its_former_name(tmp_path):
    for path in (INSTALLED, str(ROOT)):
        for name in ("actors.cluster.cli", "kubus.actors.cluster.cli"):
            assert "kubus" in python(tmp_path, path, "-m", name, "version")


def test_user_packages_with_former_names_are_not_shadowed(tmp_path):
    for name in ("actors", "bus", "configs", "runtime"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text("OWN = True\n")
    path = str(tmp_path)
    assert python(tmp_path, path, "-c", "import actors, bus, runtime; print(actors.OWN, bus.OWN, runtime.OWN)") == (
        "True True True\n"
    )
    code = "from kubus.cluster.up.plan import load_cluster; print(load_cluster(None).value.name)"
    assert python(tmp_path, path, "-c", code) == "kubus\n"


@pytest.mark.parametrize("is_package", [True, False])
def test_user_modules_in_a_directory_with_a_former_name_are_found(tmp_path, is_package):
    """This includes a directory without `__init__.py`, and one from the config key `python_path`."""
    shop = tmp_path / "actors" / "shop"
    shop.mkdir(parents=True)
    (tmp_path / "actors" / "greeter.py").write_text("import actors.shop.cart\nOWN = actors.shop.cart.OWN\n")
    (shop / "cart.py").write_text("OWN = True\n")
    if is_package:
        (tmp_path / "actors" / "__init__.py").touch()
    code = "from actors.greeter import OWN; print(OWN)"
    assert python(tmp_path, str(tmp_path), "-c", code) == "True\n"
    of_config = f"from kubus.runtime.user_modules import add_to_sys_path; add_to_sys_path([{str(tmp_path)!r}]); {code}"
    assert python(shop, INSTALLED, "-c", of_config) == "True\n"


@pytest.mark.parametrize("name", ["actors", "bus", "runtime"])
@pytest.mark.parametrize("file", ["{}/__init__.py", "{}/own.py", "{}.py"], ids=["package", "namespace", "module"])
@pytest.mark.parametrize("kind", ["path", "hook"])
def test_an_editable_project_keeps_its_name(tmp_path, name, file, kind):
    """Both kinds of editable installation come after Kubus. long_guest.py uses real build backends."""
    source = tmp_path / "src" / file.format(name)
    source.parent.mkdir(parents=True)
    source.touch()
    module = f"{name}.own" if "own" in file else name
    code = f"""
import os, sys
from importlib.machinery import PathFinder
class Hook:
    find_spec = lambda name, path, target: PathFinder.find_spec(name, [os.path.abspath("src")])
sys.meta_path.append(Hook) if {kind == "hook"} else sys.path.append(os.path.abspath("src"))
import {module}
print({name}.__name__, {module}.__file__, "kubus" in sys.modules)
"""
    assert python(tmp_path, INSTALLED, "-c", code) == f"{name} {source} False\n"


def test_directories_with_former_names_do_not_end_an_old_program(tmp_path):
    for name in ("actors", "bus", "runtime"):
        (tmp_path / name).mkdir()
    unpromised = "import importlib.util; print(importlib.util.find_spec('runtime.config'))"
    assert python(tmp_path, INSTALLED, "-c", PROGRAM + unpromised) == "Actor ApiClient ApiError\nNone\n"


@pytest.mark.parametrize(
    "program",
    [
        "import bus; found = bus.Client",
        "import bus; found = bus.client.Client",
        "from bus import *; found = Client",
        "import bus, importlib; found = importlib.reload(bus).Client",
    ],
)
def test_a_directory_named_bus_does_not_hide_the_attributes_of_the_former_package(tmp_path, program):
    (tmp_path / "bus").mkdir()
    assert python(tmp_path, INSTALLED, "-c", f"{program}; print(found.__module__)") == "kubus.bus.client\n"


def test_a_directory_named_bus_stays_the_users_namespace_package(tmp_path):
    (tmp_path / "bus").mkdir()
    for name in ("Client.py", "errors.py", "stops.txt"):
        (tmp_path / "bus" / name).write_text("OWN = True")
    code = """
import bus, importlib.resources, sys
from bus import Client, errors
print(Client.OWN, errors.OWN, "kubus" in sys.modules, bus.__file__, type(bus.__loader__).__name__)
print((importlib.resources.files("bus") / "stops.txt").read_text(), hasattr(bus, "missing"))
"""
    assert python(tmp_path, INSTALLED, "-c", code) == "True True False None NamespaceLoader\nOWN = True False\n"


def test_a_users_package_gains_no_module(tmp_path):
    (tmp_path / "actors").mkdir()
    (tmp_path / "actors/__init__.py").touch()
    code = "import importlib.util; print(importlib.util.find_spec('actors.api'))"
    assert python(tmp_path, INSTALLED, "-c", code) == "None\n"


def test_without_pth_files_the_former_names_follow_the_import_of_kubus(tmp_path):
    (tmp_path / "kubus").symlink_to(ROOT / "kubus")
    libraries = sysconfig.get_path("purelib")
    assert python(tmp_path, libraries, "-S", "-c", f"import kubus{PROGRAM}") == "Actor ApiClient ApiError\n"


def test_the_hook_imports_nothing_when_python_starts():
    code = "import sys; before = {*sys.modules}; import startup; startup.install(); print({*sys.modules} - before)"
    assert python(ROOT / "kubus/former_names", INSTALLED, "-S", "-c", code) == "{'startup'}\n"
