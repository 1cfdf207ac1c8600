"""Runs the gate in a small Git repository, with its real code and units of trivial tests."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.pages import ROOT
from tests.support.polling import eventually

pytestmark = pytest.mark.processes

RECORD = Path(".gate/record.json")
GATE = [sys.executable, "-m", "tests.tools.gate"]
FILES = {
    ".gitignore": ".gate\n.pytest_cache\n__pycache__\n",
    "pytest.ini": "[pytest]\naddopts = --disable-plugin-autoload -p timeout -p xdist\nmarkers = long\n",
    "product.py": "",
    "tests/__init__.py": "",
    "tests/conftest.py": 'pytest_plugins = ["tests.support.report", "tests.support.tiers"]',
    "tests/releases.py": "LATEST = '1.0.0'",
    "tests/tools/gate/findings.json": "{}",
}


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("KUBUS_GATE_RESULTS", raising=False)
    for name in ("tests/tools/gate", "tests/tools/mutation", "tests/support"):
        shutil.copytree(ROOT / name, name, ignore=shutil.ignore_patterns("test_*", "long_*", "__pycache__"))
    subprocess.run(["git", "init", "--quiet"], check=True)
    Path(".ci").mkdir()
    Path(".ci/current-programs").symlink_to(shutil.which("true"))
    commit(FILES)


def commit(files: dict[str, str]) -> None:
    for name, text in files.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    subprocess.run("git add -A && git -c user.name=a -c user.email=a@example.com commit -qm a", shell=True, check=True)


def define(declared: str = "", **bodies: str) -> None:
    """Commit the declared units, and a file with one long test for each keyword. By default, each file is a unit."""
    declared = declared or ", ".join(f"Unit('{name}', 1, 'long_{name}.py')" for name in bodies)
    head = "import os, pytest, signal\nfrom tests.support.report import excuse\n@pytest.mark.long\ndef test_it():\n    "
    units = (
        ROOT / "tests/tools/gate/units.py"
    ).read_text() + f"rotating = partial(Unit, is_required=False)\nDECLARED = [{declared}]"
    commit(
        {"tests/tools/gate/units.py": units} | {f"tests/long_{name}.py": head + body for name, body in bodies.items()}
    )


def gate(*arguments: str, status: int = 0) -> str:
    done = subprocess.run([*GATE, *arguments], capture_output=True, text=True)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def ran(output: str) -> list[str]:
    return re.findall(r"^Running (\S+);", output, re.M)


def recorded(field: str) -> dict:
    return {name: result[field] for name, result in json.loads(RECORD.read_text() if RECORD.exists() else "{}").items()}


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_a_killed_run_loses_one_unit(number):
    define(a="pass", b="if 'HANG' in os.environ: os.symlink(str(os.getpid()), '.gate/pid'); signal.pause()")
    with subprocess.Popen(GATE, env=os.environ | {"HANG": "1"}) as process:
        try:
            eventually(Path(".gate/pid").is_symlink, "the second unit runs")
        finally:
            process.send_signal(number)
    if number == signal.SIGKILL:
        try:
            assert f"To stop b, run `kill -INT -{os.readlink('.gate/pid')}`" in gate(status=1)
        finally:
            os.kill(int(os.readlink(".gate/pid")), signal.SIGKILL)
    assert recorded("outcome") == {"a": "passed"}
    assert ran(eventually(gate, "the lock is free")) == ["b"]


def test_an_interrupted_worker_removes_its_cluster():
    """The cleanup outlasts the time that pytest-xdist gives the workers of an interrupted run, shortened here."""
    define("Unit('a', 1, 'long_a.py', workers=2)")
    impatience = "\nimport xdist.workermanage; xdist.workermanage.NodeManager.EXIT_TIMEOUT = 0.01"
    test = """import os, pytest, time
@pytest.mark.long
def test_it(request):
    request.addfinalizer(lambda: time.sleep(1) or os.rmdir('.gate/cluster'))
    os.mkdir('.gate/cluster')
    while True: time.sleep(0.1)"""
    commit({"tests/conftest.py": FILES["tests/conftest.py"] + impatience, "tests/long_a.py": test})
    with subprocess.Popen(GATE) as process:
        try:
            eventually(Path(".gate/cluster").exists, "the test runs")
        finally:
            process.terminate()
    assert not Path(".gate/cluster").exists() and recorded("outcome") == {}


def test_a_fix_keeps_the_passes_of_its_candidate():
    define(
        "Unit('a', 1, commands=['true']), Unit('b', 1, commands=['true']),Unit('c', 1, commands=['test -s product.py'])"
    )
    gate("a")
    commit({"README.md": "the candidate"})
    candidate = subprocess.check_output(["git", "rev-parse", "--short=8", "HEAD"], text=True).strip()
    gate("b", "c", status=1)
    commit({"product.py": "the fix"})
    assert re.search(rf"^b +passed .* {candidate} ", gate("--status", "b"), re.M)
    assert ran(gate("--since", candidate)) == ["c", "a"]
    assert ran(gate()) == ["b"]
    assert gate("--list").split() == ["a", "b", "c"]


def test_a_failure_stays_visible_after_reruns_pass():
    define("Unit('race', 1, commands=['test -e .gate/won || { touch .gate/won; echo lost; exit 3; }'])")
    gate(status=1)
    gate()
    gate("--again")
    assert recorded("outcome") == {"race": "passed"}
    assert re.findall(r"^race failed at (\w+) on \S+: exit status 3$", gate("--status"), re.M) == [
        recorded("commit")["race"]
    ]
    assert "lost" in Path(".gate/race.failed.log").read_text()


def test_the_results_can_outlive_the_checkout(monkeypatch, tmp_path_factory):
    monkeypatch.setenv("KUBUS_GATE_RESULTS", str(elsewhere := tmp_path_factory.mktemp("results") / "new"))
    define(a="pass")
    assert (ran(gate()), ran(gate())) == (["a"], [])
    assert (elsewhere / "a.log").exists() and not RECORD.parent.exists()


def test_a_file_that_no_unit_names_is_not_left_out():
    define("Unit('a', 1, 'long_a.py'), Unit('rest', 1, takes_the_rest=True)", a="pass", new="assert False")
    gate(status=1)
    assert recorded("failures") == {"a": [], "rest": ["tests/long_new.py::test_it"]}


def test_skips_and_excuses_are_recorded_and_limited():
    skip = "pytest.skip('no disk')\n@pytest.mark.long\ndef test_other(): pass"
    define(
        "Unit('listed', 1, 'long_listed.py', allowed_skips=['long_listed.py::test_it']),"
        "Unit('unlisted', 1, 'long_unlisted.py'), Unit('excessive', 1, 'long_excessive.py')",
        listed="excuse('retries', 'ab', limit=2); " + skip,
        unlisted=skip,
        excessive="excuse('retries', 'abc', limit=2)",
    )
    gate(status=1)
    assert recorded("outcome") == {"listed": "passed", "unlisted": "failed", "excessive": "failed"}
    assert recorded("failures")["unlisted"] == ["unlisted skip: tests/long_unlisted.py::test_it"]
    assert recorded("skips")["listed"] == {"tests/long_listed.py::test_it": "Skipped: no disk"}
    assert recorded("excuses") == {"listed": {"retries": 2}, "unlisted": {}, "excessive": {"retries": 3}}


def test_a_unit_starts_with_the_file_that_it_names_as_first():
    define("Unit('a', 1, 'long_b.py long_c.py', first='long_c.py')", b="pass", c="pass")
    gate()
    assert re.findall(r"long_(.).py::test_it PASSED", Path(".gate/a.log").read_text()) == ["c", "b"]


def test_a_parallel_unit_names_each_failure_once():
    define(
        "Unit('a', 1, 'long_crash.py long_skip.py', workers=2)",
        crash="os._exit(0)",
        skip="pass\npytest.importorskip('absent')",
    )
    gate(status=1)
    assert recorded("failures") == {"a": ["unlisted skip: tests/long_skip.py", "tests/long_crash.py::test_it"]}


def test_a_budget_goes_to_the_failed_and_then_the_oldest_units_that_fit():
    define(
        "Unit('passed', 1, commands=['true']), rotating('new', 2, commands=['true']),"
        "Unit('large', 11, commands=['true']), Unit('failed', 3, commands=['false']),"
        "type('Impatient', (Unit,), {'limit_minutes': 0.005})('hung', 4, commands=['sleep 60'])"
    )
    gate("passed", "failed", "hung", status=1)
    assert recorded("outcome") == {"passed": "passed", "failed": "failed", "hung": "timed out"}
    commit({"product.py": "changed"})
    output = gate("--minutes", "10", status=1)
    assert ran(output) == ["failed", "hung", "new", "passed"] and "did not fit into the time: 1." in output


def test_a_finding_of_the_search_becomes_a_required_unit(monkeypatch):
    monkeypatch.setenv("PYTEST_ADDOPTS", "--collect-only")  # must not reach the tests
    define("rotating('a', 1, 'long_a.py', seeds=[Seeds('SEEDS', 0, 5)])", a="assert os.environ['SEEDS'] == '0:5'")
    (finding,) = ran(gate("--search", "--minutes", "5", "a", status=1))
    assert recorded("outcome") == {}
    assert ran(gate(status=1)) == [finding]
    assert recorded("failures") == {finding: ["tests/long_a.py::test_it"]}
    gate("a")


def test_the_search_lists_the_mutants_that_survive():
    define(a="pass")
    tool = "import sys\nprint(f'survived  {sys.argv[1]}.py:1: a  ->  b')\nsys.exit(sys.argv[1] == 'chaos')"
    commit({"tests/tools/mutation/__main__.py": tool})
    output = gate("--search", "--minutes", "15", "mutants", status=1)  # the failure ends the repetitions
    assert ran(output) == ["mutants"] and "\n  survived  raft.py:1: a  ->  b\n" in output


@pytest.mark.parametrize("file", ["bus/__init__.py", "examples/new.py"])
def test_nothing_is_recorded_for_another_source_than_the_commit(file):
    define("Unit('a', 1, commands=['echo >product.py'])")
    assert "changed while a ran" in gate(status=1)
    assert "uncommitted changes" in gate(status=1)
    commit({file: "other content"})
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("KUBUS_TEST_WHEEL", raising=False)
        assert "differs from the checkout" in gate(status=1)
    assert recorded("outcome") == {}


def test_bad_input_is_refused():
    define(a="pass")
    assert "unknown unit 'b'" in gate("b", status=2)
    assert "positive number" in gate("--search", status=2)
    assert "not a commit of this branch" in gate("--since", "v9", status=2)
    RECORD.parent.mkdir()
    RECORD.write_text('{"a": {"note": "passed"}}')
    assert "record.json is damaged" in gate(status=1)


def test_a_unit_with_workers_records_each_test_and_excuse_once():
    in_worker = "assert os.environ['PYTEST_XDIST_WORKER']; excuse('retries', 'a', limit=1)"
    define("Unit('all', 1, each('long_{}.py', 'a b c'), workers=2)", a=in_worker, b=in_worker, c="pytest.skip()")
    gate(status=1)
    assert recorded("passed_tests") == {"all": 2} and recorded("excuses") == {"all": {"retries": 2}}
    assert recorded("failures") == {"all": ["unlisted skip: tests/long_c.py::test_it"]}
    summary = subprocess.check_output([sys.executable, ROOT / "tests/tools/durations.py", ".gate/all.jsonl"], text=True)
    assert summary.startswith("3 tests took") and " 1  long_a.py::test_it\n" in summary
