"""The wheel contains every source file, however it is built, and the clusters of end-to-end tests run it."""

import json
import os
import subprocess
import sys
import urllib.request
import zipfile
from collections.abc import Iterator
from importlib.metadata import entry_points
from pathlib import Path

import pytest

from kubus.dashboard.server import CONTENT_TYPES
from tests.kubus.dashboard.browser import served
from tests.support import distributions, installed
from tests.support.cluster import Cluster
from tests.support.pages import ROOT
from tests.tools import command_coverage

pytestmark = [pytest.mark.processes, pytest.mark.timeout(installed.BUILD_LIMIT_S)]

CONFIG = """
apiserver: {port: 0}
python_path: [%s]
nodes:
  m1: {roles: [state, apiserver], actors: {origin: "origin:Origin"}}
"""
ORIGIN = """
import sys
import kubus

class Origin(kubus.Actor):
    @kubus.method
    async def modules(self) -> list[str]:
        return [module.__file__ for name, module in sys.modules.items() if name.partition(".")[0] == "kubus"]
"""


@pytest.fixture(scope="module")
def package() -> Path:
    """The directory of the `kubus` package that was installed from the wheel."""
    (found,) = installed.bin_directory(wheel=True).parent.glob("lib/python*/site-packages/kubus")
    return found


def source_files() -> dict[Path, Path]:
    """Return the files that Git tracks or would add, by their path in the package."""
    listing = ["git", "-c", f"safe.directory={ROOT}", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run([*listing, *installed.SOURCES], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    files = [name for name in names.split("\0") if (ROOT / name).is_file()]
    return {Path(name.removeprefix("kubus/")): ROOT / name for name in files}


@pytest.mark.long
def test_a_zip_archive_builds_the_installed_wheel(package: Path):
    """tox installs from the source distribution.

    tests/processes/e2e/long_installers.py starts a cluster from every form.
    """
    with zipfile.ZipFile(installed.build_wheel(distributions.FORMS["zip"]())) as wheel:
        built = {package.parent / name: wheel.read(name) for name in wheel.namelist() if ".dist-info/" not in name}
    assert built.keys() == {package / name for name in source_files()}
    assert [path for path, content in built.items() if path.read_bytes() != content] == []


def test_the_wheel_contains_exactly_the_source_files(package: Path):
    expected = {package / name: source for name, source in source_files().items()}
    found = {path for path in package.rglob("*") if path.is_file() and path.suffix != ".pyc"}
    assert sorted(expected.keys() - found) == [], "add these files to [options.package_data] in setup.cfg"
    assert sorted(found - expected.keys()) == []
    assert [path for path, source in expected.items() if path.read_bytes() != source.read_bytes()] == []


def test_the_wheel_takes_no_other_name(package: Path):
    (record,) = package.parent.glob("kubus-*.dist-info/RECORD")
    tops = {Path(line.partition(",")[0]).parts[0] for line in record.read_text().splitlines()}
    assert tops - {"..", "__pycache__", record.parent.name} == {"kubus"}


def test_the_wheel_causes_no_warning_in_another_projects_pytest(tmp_path: Path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nfilterwarnings = error\n")
    (tmp_path / "test_own.py").write_text(
        "def test(pytestconfig): assert pytestconfig.pluginmanager.has_plugin('kubus')"
    )
    others = [f"-pno:{each.name}" for each in entry_points(group="pytest11") if each.name != "kubus"]
    installed.run(installed.bin_directory(wheel=True) / "python", "-m", "pytest", *others, tmp_path)


def test_tox_runs_the_wheel():
    if "TOX_ENV_NAME" not in os.environ:
        pytest.skip("outside tox, the environment can be editable")
    assert not installed.is_editable()
    assert installed.command() == installed.command(wheel=True)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    project = tmp_path_factory.mktemp("project")
    (project / "origin.py").write_text(ORIGIN)
    started = Cluster(real=False, config=CONFIG % project, wheel=True)
    try:
        started.up()
        yield started
    finally:
        started.purge()
        started.forget()


def test_actors_import_the_installed_package(cluster: Cluster, package: Path):
    """Actors get their module search path from the supervisor, so this covers the `kubus` command too."""
    modules = json.loads(cluster.kubus("call", "origin", "modules").stdout)
    assert str(package / "runtime" / "forkserver" / "parent.py") in modules
    assert [module for module in modules if not Path(module).is_relative_to(package)] == []


def test_the_installed_ui_serves_every_file_of_its_page(cluster: Cluster):
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with served(cluster) as (address, _):
        for name in CONTENT_TYPES:
            with direct.open(address if name == "index.html" else address.replace("/?", f"/{name}?")) as response:
                assert response.read() == (ROOT / "kubus/dashboard/page" / name).read_bytes()


def run_examples(directory: Path, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(installed.command("examples", *words), cwd=directory, capture_output=True, text=True)


def test_examples_copies_every_example_and_can_be_repeated(tmp_path: Path):
    expected = {name: source for name, source in source_files().items() if name.parts[0] == "examples"}
    for _ in range(2):
        done = run_examples(tmp_path)
        assert (done.returncode, sorted(done.stdout.split())) == (0, sorted(map(str, expected))), done.stderr
    for name, source in expected.items():
        assert (tmp_path / name).read_bytes() == source.read_bytes()
        assert os.access(tmp_path / name, os.X_OK) == os.access(source, os.X_OK)


def test_the_examples_add_no_test_to_a_project(tmp_path: Path):
    assert run_examples(tmp_path).returncode == 0
    assert [*tmp_path.rglob("test_*.py"), *tmp_path.rglob("*_test.py")] == []


def test_examples_does_not_overwrite_a_changed_file(tmp_path: Path):
    (tmp_path / "web.yaml").write_text("edited")
    done = run_examples(tmp_path, ".")
    assert done.returncode == 1 and "differ from the examples: web.yaml" in done.stderr
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"web.yaml": "edited"}


def test_examples_reports_a_directory_that_cannot_be_created(tmp_path: Path):
    (tmp_path / "file").touch()
    done = run_examples(tmp_path, "file/examples")
    assert done.returncode == 1 and "cannot copy the examples to file/examples: Not a directory" in done.stderr


def test_command_coverage_names_a_command_that_did_not_run():
    recorded = [f"{name} --data-dir" for name in command_coverage.commands() if name not in ("up", "snapshot save")]
    assert command_coverage.not_run([*recorded, "upgrade", "snapshot"]) == ["up", "snapshot save"]


def test_command_coverage_records_only_real_runs_of_the_installed_script(tmp_path: Path):
    script, other, log = tmp_path / "kubus", tmp_path / "other", tmp_path / "log"
    for program in (script, other):
        program.write_text(f"import site; site.addsitedir({str(tmp_path)!r})")
    (link := tmp_path / "link").symlink_to(script)
    command_coverage.start(tmp_path, script, log)
    for words in ([script, "snapshot", "save"], [script, "up", "--help"], [other, "down"], [link, "list"]):
        assert subprocess.run([sys.executable, *words], capture_output=True, check=True).stderr == b""
    assert log.read_text() == "snapshot save\nlist\n"
