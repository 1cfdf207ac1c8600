"""Runs pytest on small test files to check the tiers' markers, process guard and scheduling."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.pages import ROOT

pytestmark = pytest.mark.processes

# Each parametrized test runs with the marker first, so that it fills the caches and sets up the shared fixture.
STARTING_TESTS = """
import asyncio, contextlib, ctypes.util, functools, multiprocessing, os, subprocess
import pytest, uvloop
from tests.support.process_guard import guard

@pytest.fixture(params=[pytest.param("marked", marks=pytest.mark.processes), "fast"])
def tier(): pass

def run(): subprocess.run(["true"], check=True)
async def wait(starting): await (await starting).wait()
cached = guard.starts_processes(functools.cache(run))

@pytest.fixture(scope="session")
def shared():
    run()
    yield
    run()

def test_subprocess(tier): run()
def test_system(tier): os.system("true")
def test_fork(tier): os.waitpid(os.fork() or os._exit(0), 0)
def test_spawn(tier): os.waitpid(os.posix_spawnp("true", ["true"], os.environ), 0)
def test_asyncio(tier): asyncio.run(wait(asyncio.create_subprocess_exec("true")))
def test_uvloop(tier): uvloop.run(wait(asyncio.create_subprocess_exec("true")))
def test_uvloop_shell(tier): uvloop.run(wait(asyncio.create_subprocess_shell("true")))
def test_multiprocessing(tier): multiprocessing.get_context("spawn").Process(target=int).start()
def test_cached(tier): cached()
def test_shared(tier, shared): pass
def test_shared_by_name(tier, request): request.getfixturevalue("shared")
def test_teardown(tier, request): request.addfinalizer(run)
def test_swallowed(tier):
    with contextlib.suppress(BaseException): run()

def test_library_lookup(): ctypes.util.find_library("c")
def test_last_before_the_teardown_of_the_shared_fixture(): pass
"""

MARKED_TESTS = """
import pytest

def test_plain(): pass
@pytest.mark.processes
def test_simulated(): pass
@pytest.mark.real
def test_containers(): pass
@pytest.mark.long
def test_long(): pass
"""

IMITATED_LOAD = """
from tests.support import admission

def busy_percent():
    with open("measurements", "a") as file:
        file.write(".")
    return {}

admission.busy_percent, admission.WINDOW_S = busy_percent, 0.01
"""
# It waits until as many tests run as should, and then until the others have had chances to start.
COUNTING_TEST = """
import os, pathlib
from tests.support.polling import eventually

def count(pattern):
    return len(list(pathlib.Path().glob(pattern)))

def test_it():
    pathlib.Path(f"{{__name__}}.began").touch()
    measured = os.path.getsize("measurements")
    eventually(lambda: count("*.began") >= {0})
    eventually(lambda: count("*.began") == 3 or os.path.getsize("measurements") > measured + 3)
    assert count("*.began") - count("*.ended") <= {0}
    pathlib.Path(f"{{__name__}}.ended").touch()
"""


def run_pytest(directory: Path, *arguments: str) -> str:
    (directory / "pytest.ini").write_text(
        "[pytest]\npython_files = *.py\nmarkers =\n  processes\n  real\n  long\n  sweep\n"
    )
    environment = os.environ | {
        "COLUMNS": "300",
        "KUBUS_TEST_PROCESS_WORKERS": "1",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTHONPATH": str(ROOT),
    }
    command = [sys.executable, "-m", "pytest", "-p", "tests.support.tiers", "--tb=no", "-v", *arguments]
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    return done.stdout + done.stderr


def test_only_a_marked_test_can_start_a_process(tmp_path):
    (tmp_path / "test_starting.py").write_text(STARTING_TESTS)
    output = run_pytest(tmp_path)
    failures = dict(re.findall(r"^(?:FAILED|ERROR) \S+::(\S+)(.*)", output, re.M))
    assert set(failures) == {f"{name}[fast]" for name in re.findall(r"(test_\w+)\(tier", STARTING_TESTS)}, output
    assert all("Add @pytest.mark.processes" in message for message in failures.values()), output


@pytest.mark.parametrize(
    ("option", "selected"),
    [
        ("--fast", ["plain"]),
        ("--tier=full", ["simulated", "containers"]),
        ("--tier=fast,long", ["plain", "long"]),
    ],
)
def test_only_markers_decide_the_tier(tmp_path, option, selected):
    (tmp_path / "smoke").mkdir()
    (tmp_path / "smoke/long_marked.py").write_text(MARKED_TESTS)
    assert re.findall(r"::test_(\w+) PASSED", run_pytest(tmp_path, option)) == selected


def test_the_fast_tier_omits_sweeps_and_does_not_import_marked_files(tmp_path):
    (tmp_path / "browser").mkdir()
    (tmp_path / "browser/conftest.py").write_text("import not_installed")
    (tmp_path / "browser/test_pages.py").write_text("pytestmark = [\n    pytest.mark.real,\n]")
    (tmp_path / "test_client.py").write_text("import not_installed\npytestmark = pytest.mark.sweep")
    (tmp_path / "test_seeds.py").write_text(f"{MARKED_TESTS}@pytest.mark.sweep\ndef test_more_seeds(): pass")
    assert " 1 passed, 4 deselected in " in run_pytest(tmp_path, "--fast")


def test_a_test_that_its_tier_would_not_collect_stops_the_run(tmp_path):
    (tmp_path / "test_hidden.py").write_text("pytestmark = [] # no pytest.mark.real\ndef test_plain(): pass")
    assert "test_hidden.py::test_plain would never run" in run_pytest(tmp_path, "--tier=full")


@pytest.mark.parametrize(("busy_percent", "most_at_once"), [(100, 1), (0, 3)])
def test_workers_without_a_slot_run_only_while_cores_are_idle(tmp_path, busy_percent, most_at_once):
    (tmp_path / "conftest.py").write_text(IMITATED_LOAD.format(busy_percent))
    for number in range(3):
        (tmp_path / f"test_{number}.py").write_text(COUNTING_TEST.format(most_at_once))
    plugins = ("-p", "xdist.plugin", "-p", "tests.support.admission")
    output = run_pytest(tmp_path, *plugins, "--numprocesses=3", "--dist=loadfile")
    assert " 3 passed " in output, output
