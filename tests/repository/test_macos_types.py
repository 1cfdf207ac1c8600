"""The source also passes mypy for macOS, where the system calls of Linux do not exist.

`tox` checks all modules for Linux. This test repeats the check only where the platform can change its result.
"""

import re
from pathlib import Path

import mypy
import pytest

from tests.support.pages import ROOT
from tests.support.type_check import check_types

pytestmark = [pytest.mark.long, pytest.mark.processes, pytest.mark.timeout(900)]

STUBS = Path(mypy.__file__).parent / "typeshed" / "stdlib"
PLATFORM_CHECK = re.compile(r'sys\.platform [!=]= "(darwin|linux)"')
IMPORT = re.compile(r"^ *(?:from|import) ([\w.]+)(?: import \(([^)]*)\)| import (.*))?", re.M)


def module_name(file: Path, top: Path) -> str:
    return ".".join(file.relative_to(top).with_suffix("").parts).removesuffix(".__init__")


def imported_modules(source: str) -> set[str]:
    """Return the imported modules with their parents. A name after `import` may be a module too."""
    names = set()
    for module, in_parentheses, on_line in IMPORT.findall(source):
        names |= {module, module.partition(".")[0]}
        names |= {f"{module}.{name}" for name in re.findall(r"\w+", in_parentheses + on_line)}
    return names


def modules_that_depend_on_the_platform() -> list[str]:
    """Return the modules that check the platform, and those that import such a module of Kubus or of Python."""
    files = [file for directory in (ROOT / "kubus").iterdir() for file in (directory, *directory.rglob("*"))]
    sources = {module_name(file, ROOT): file.read_text() for file in files if file.suffix == ".py"}
    stubs = {module_name(file, STUBS): file.read_text() for file in STUBS.rglob("*.pyi")}
    differing = {name for name, text in (sources | stubs).items() if PLATFORM_CHECK.search(text)}
    return sorted(name for name, text in sources.items() if name in differing or imported_modules(text) & differing)


def test_the_source_uses_no_linux_interface_without_a_check():
    modules = modules_that_depend_on_the_platform()
    assert {"kubus.runtime.system.deletion", "kubus.cli.lifecycle.down", "kubus.bus.transport"} <= set(modules)
    selection = [word for module in modules for word in ("-m", module)]
    check_types(*selection, "--follow-imports=silent", "--platform=darwin", "--cache-dir=/dev/null")
