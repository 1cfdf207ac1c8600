"""A test fails if it ignores a verdict that is no pass, or never begins a fault. These tests start no cluster."""

import copy
import importlib

import pytest

from kubus import unchecked
from kubus.verdict import Evidence, decide

pytest_plugins = ["pytester"]

CONFTEST = """
from unittest import mock

import pytest

import kubus
from kubus.chaos.programs import run, scripted
from kubus.client.faults import FaultMethods
from kubus.explore.report import Report
from kubus.unchecked import expect_check
from kubus.verdict import Evidence, decide


def timeline(failures):
    made = kubus.Timeline(0, 1.0, [])
    made.result = decide(Evidence("the store", ("kept 1 write",), ("kill",)), failures=failures)
    return made


@pytest.fixture(scope="session")
def client(tmp_path_factory):
    made = mock.AsyncMock(data_dir=tmp_path_factory.mktemp("data"))

    async def run_chaos(client, data_dir, run_dir, options, on_event):
        return timeline(["a write was lost"] * options.seed)

    with (
        mock.patch.object(run, "run_chaos", run_chaos),
        mock.patch.object(scripted, "record_script", lambda *_: contextlib.nullcontext(timeline(["it was lost"]))),
    ):
        yield made


@pytest.fixture(scope="session")
def chaos(client):
    return lambda failures=1: asyncio.run(FaultMethods.chaos(client, seed=failures))


@pytest.fixture
def inconclusive():
    expect_check("explore", report := Report(), report.verdict)
    return report
"""
IMPORTS = "import asyncio, contextlib, pytest\nfrom kubus import AsyncCluster, Cluster\n"


@pytest.fixture
def run_tests(pytester, monkeypatch):
    for name in ("chaos.programs.scripted", "explore.report", "harness.cluster"):
        importlib.import_module(f"kubus.{name}")  # otherwise, pytester would unload its libraries after each run
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makeconftest(IMPORTS + CONFTEST)

    def run(code):
        pytester.makepyfile(test_it=IMPORTS + code)
        return pytester.runpytest_inprocess("-p", "kubus.testing.plugin", "-Wignore::RuntimeWarning")

    return run


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("chaos()", "the result of chaos() was ignored"),
        ("print(chaos().result)", "failed: a write was lost"),
        ("assert chaos().json()", "`assert not result`"),
        ("assert chaos().result.evidence.work", "was ignored"),
        ("first, second = chaos(), chaos(); assert not first and not first", "was ignored"),
        ("with Cluster.record(client): pass", "test_it.py:4: the result of record() was ignored"),
        ("Cluster.record(client)", "record(): it never began"),
        ("Cluster.keep_down(client, 'state@m1')", "test_it.py:4: keep down state@m1: it never began"),
        ("Cluster.partition(client, 'app=a', 'app=b')", "`with` statement"),
        ("Cluster.rollout(client, 'app=a')", "it never began"),
        ("AsyncCluster.pause(client, 'state')", "pause(): it never began"),
        ("AsyncCluster.crash(client, 'state')", "crash(): it never began. Put `await`"),
        ("AsyncCluster.wait(client)", "wait(): it never began"),
    ],
)
def test_what_is_ignored_fails_only_its_test(run_tests, body, message):
    result = run_tests(f"def test_it(client, chaos):\n    {body}\ndef test_next(): pass")
    result.assert_outcomes(failed=1, passed=1)
    assert message in result.stdout.str()


@pytest.mark.parametrize(
    "body",
    [
        "chaos(failures=0)",
        "assert not chaos()",
        "assert not chaos().result",
        "assert not chaos().result.passed",
        "assert chaos().result.outcome == 'failed'",
        "assert 'lost' in chaos().result.reasons[0]",
        "assert 'lost' in str(chaos().result)",
        "with Cluster.record(client) as run: pass\n    assert not run",
    ],
)
def test_a_pass_or_a_checked_verdict_fails_no_test(run_tests, body):
    run_tests(f"def test_it(client, chaos):\n    {body}").assert_outcomes(passed=1)


@pytest.mark.parametrize(
    ("check", "outcome"),
    [
        ("not inconclusive.findings", "failed"),
        ("inconclusive", "failed"),
        ("not inconclusive", "passed"),
        ("inconclusive.verdict.outcome == 'inconclusive'", "passed"),
    ],
)
def test_the_absence_of_findings_is_no_check(run_tests, check, outcome):
    run_tests(f"def test_it(inconclusive):\n    assert {check}").assert_outcomes(**{outcome: 1})


@pytest.mark.parametrize(
    ("scope", "last", "outcomes"),
    [
        ("module", "assert not run", {"passed": 2}),
        ("module", "pass", {"passed": 2, "errors": 1}),
        ("function", "assert not run", {"failed": 1, "passed": 1}),
    ],
)
def test_a_fixture_can_leave_the_check_to_its_tests(run_tests, scope, last, outcomes):
    fixture = f"@pytest.fixture(scope={scope!r})\ndef run(chaos): return chaos()\n"
    run_tests(f"{fixture}def test_first(run): pass\ndef test_last(run): {last}").assert_outcomes(**outcomes)


def test_a_test_that_ends_early_keeps_its_outcome(run_tests):
    tests = "def test_skip(chaos): chaos(); pytest.skip()\ndef test_error(chaos): chaos(); 1 / 0\ndef test_next(): pass"
    result = run_tests(tests)
    result.assert_outcomes(skipped=1, failed=1, passed=1)
    assert "was ignored" not in result.stdout.str()


def test_a_script_is_told_at_its_exit_what_it_has_not_seen(capsys):
    unseen, printed = (decide(Evidence("it", (), None), failures=[reason]) for reason in ("unseen", "printed"))
    for verdict in (unseen, printed):
        unchecked.expect_check("chaos", verdict, verdict)
    print(printed)
    assert type(copy.copy(str(printed))) is str
    unchecked._print_open_duties()
    assert not unseen and not printed
    errors = capsys.readouterr().err
    assert errors.startswith(f"kubus: {__file__}:") and errors.endswith("failed: unseen\n")
