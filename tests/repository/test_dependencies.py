"""The ranges of the dependencies contain the tested versions, and name what the source imports."""

import itertools
import re
import subprocess
import sys
from importlib.metadata import distributions, packages_distributions
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.tools.constraints import EXTRAS, FILE, NODE_FILE, ROOT, declared

# Imported without a requirement: by the pytest plugin, and from extras.
NOT_REQUIRED = {"kubus", "pytest", "nacl", "opentelemetry", "requests", "grpc_tools"}


# One thread pauses inside msgspec's analysis of a type, which a forked child and another thread then decode.
FIRST_DECODE = """
import msgspec, os, threading
paused = threading.Event()
def annotation():
    if threading.current_thread().daemon:
        paused.set()
        threading.Event().wait()
    return int
class Inner(msgspec.Struct):
    number: "annotation()"
class Outer(msgspec.Struct):
    inner: Inner
def decode():
    assert msgspec.json.decode(b'{"inner": {"number": 1}}', type=Outer) == Outer(Inner(1))
threading.Thread(target=decode, daemon=True).start()
paused.wait()
child = os.fork()
decode()
os._exit(child and os.wait()[1] != 0)
"""


def applies(requirement: Requirement, **environment: str) -> bool:
    return requirement.marker is None or requirement.marker.evaluate(environment)


def pins(file: Path) -> dict[str, str]:
    """Return the pinned versions for this Python on Linux."""
    lines = [Requirement(line) for line in file.read_text().splitlines() if not line.startswith("#")]
    return {one.name: str(one.specifier).removeprefix("==") for one in lines if applies(one, sys_platform="linux")}


def test_every_range_has_a_lower_bound():
    assert [one for one in declared([*EXTRAS, "codegen"]) if ">=" not in str(one.specifier)] == []


def test_every_upper_bound_has_a_reason():
    lines = map(str.strip, (ROOT / "setup.cfg").read_text().splitlines())
    bounded = {line: before for before, line in itertools.pairwise(lines) if re.match(r"[\w.-]+ [^;#]*(<|==|~=)", line)}
    assert bounded and [line for line, before in bounded.items() if not before.startswith("# ")] == []


def test_installed_versions_are_within_the_ranges():
    found = [(one, each.version) for one in filter(applies, declared(EXTRAS)) for each in distributions(name=one.name)]
    assert found and [pair for pair in found if not pair[0].specifier.contains(pair[1], prereleases=True)] == []


def test_pinned_versions_are_within_the_ranges():
    pinned, wanted = pins(FILE), filter(applies, declared(EXTRAS))
    assert [one for one in wanted if not one.specifier.contains(pinned[canonicalize_name(one.name)])] == []


@pytest.mark.processes
def test_threads_can_decode_a_new_msgspec_type_at_the_same_time():
    """msgspec 0.22 crashes."""
    subprocess.run([sys.executable, "-W", "ignore", "-c", FIRST_DECODE], check=True, timeout=60)


def test_the_node_image_has_the_pinned_version_of_every_requirement():
    in_image = pins(NODE_FILE)
    assert in_image.items() <= pins(FILE).items(), "run `tox -e pin`"
    assert {canonicalize_name(one.name) for one in filter(applies, declared(["kubectl"]))} <= in_image.keys()


def test_the_requirements_are_exactly_what_the_source_imports():
    """An unused requirement costs space. An undeclared one works here only because a test tool installs it."""
    sources = [path for top in ("actors", "bus", "runtime", "kubus") for path in (ROOT / top).rglob("*.py")]
    statement = re.compile(r"^ *(?:import (\w+)[\w.]*(?: as \w+)?(?:  #.*)?$|from (\w+)[\w.]* import )", re.M)
    modules = {plain or source for path in sources for plain, source in statement.findall(path.read_text())}
    providers = packages_distributions()
    imported = {
        module: {canonicalize_name(name) for name in providers.get(module, [module])}
        for module in modules - sys.stdlib_module_names - NOT_REQUIRED
    }
    required = {canonicalize_name(one.name) for one in filter(applies, declared())}
    assert [module for module, names in imported.items() if not names & required] == []
    assert required - set().union(*imported.values()) == {"tzdata"}, "zoneinfo loads tzdata if the system lacks a zone"
