"""A pytest plugin that selects tests by their tier, and fails a fast test that starts a process.

Only its markers decide a test's tier. `tox` runs `fast` and `smoke`, and every other tier has a tox environment with
its name. Without `--tier`, pytest collects everything except the files that are marked `long` as a whole.
"""

import argparse
import functools
import re
from collections.abc import Collection, Iterator
from pathlib import Path

import pytest

from tests.support.process_guard import guard

TIERS = ("fast", "smoke", "full", "long")
# The first of these markers that a test has decides. A test with none of them is fast.
TIER_BY_MARKER = {"long": "long", "smoke": "smoke", "real": "full", "processes": "full", "sweep": "full"}
PROCESS_MARKERS = TIER_BY_MARKER.keys() - {"sweep"}
MODULE_MARKERS = re.compile(r"^pytestmark = (?:\[\n(?s:.*?)^\]|.*)", re.M)
OTHER_TIERS = """These were the fast tests and a few with real processes. To run the others:
    tox -e full     # the rest of what CI runs
    tox -e gate     # the release gate; `-- --status` prints its last results"""

_fixtures_with_processes: set[pytest.FixtureDef] = set()


def starts_no_processes(item: pytest.Item) -> bool:
    return PROCESS_MARKERS.isdisjoint(marker.name for marker in item.iter_markers())


def tier_of(item: pytest.Item) -> str:
    return _tier_for({marker.name for marker in item.iter_markers()})


def _tier_for(markers: Collection[str]) -> str:
    return next((tier for marker, tier in TIER_BY_MARKER.items() if marker in markers), "fast")


@functools.cache
def possible_tiers(path: Path) -> set[str]:
    """Return the tiers that the tests of a file or directory can have, without importing anything.

    `tox` lacks the packages that the other tiers import.
    """
    if path.is_dir():
        return set().union(*map(possible_tiers, filter(_has_tests, path.rglob("*.py"))))
    assignment = MODULE_MARKERS.search(path.read_text())
    tier = _tier_for(re.findall(r"\bpytest\.mark\.(\w+)", assignment[0]) if assignment else ())
    return {"fast", "full", "long"} if tier == "fast" else {tier, "long"}


def _has_tests(path: Path) -> bool:
    return path.match("test_*.py") or path.match("long_*.py")


def _parse_tiers(text: str) -> set[str]:
    if unknown := [name for name in text.split(",") if name not in TIERS]:
        raise argparse.ArgumentTypeError(f"unknown tier {unknown[0]!r}; choose from {', '.join(TIERS)}")
    return set(text.split(","))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", dest="tiers", type=_parse_tiers, help=f"run only these of {','.join(TIERS)}")
    parser.addoption("--fast", dest="tiers", action="store_const", const={"fast"}, help="the same as --tier fast")


def pytest_configure() -> None:
    guard.install()


def pytest_unconfigure(config: pytest.Config) -> None:
    if config.option.tiers == {"fast", "smoke"} and not hasattr(config, "workerinput"):
        print(OTHER_TIERS)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import files without selected tests. pytest does not ask about the paths on its command line."""
    if not collection_path.is_dir() and not _has_tests(collection_path):
        return None
    return None if possible_tiers(collection_path) & (config.option.tiers or set(TIERS) - {"long"}) else True


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    for item in items:
        if (tier := tier_of(item)) not in possible_tiers(item.path):
            raise pytest.UsageError(f"{item.nodeid} would never run: `--tier {tier}` does not collect its file")
    if config.option.tiers:
        deselected = {item for item in items if tier_of(item) not in config.option.tiers}
        config.hook.pytest_deselected(items=list(deselected))
        items[:] = [item for item in items if item not in deselected]


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef):
    """Record the shared fixtures that start a process. Only their first user sets them up, but each needs a marker."""
    attempt_count = guard.attempt_count
    try:
        return (yield)
    finally:
        if fixturedef.scope != "function" and guard.attempt_count > attempt_count:
            _fixtures_with_processes.add(fixturedef)


@pytest.fixture(autouse=True)
def _no_processes_in_fast_tests(request: pytest.FixtureRequest) -> Iterator[None]:
    """Guard the test and its own fixtures. A shared fixture is torn down after whichever test happens to be last."""
    guard.is_forbidding = starts_no_processes(request.node)
    try:
        _check_shared_fixtures(request)
        yield
        _check_shared_fixtures(request)  # the test may have requested more of them by name
    finally:
        guard.is_forbidding = False


def _check_shared_fixtures(request: pytest.FixtureRequest) -> None:
    for fixture in _fixtures_with_processes.intersection(request._fixture_defs.values()):
        guard.check(f"the fixture {fixture.argname}")


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    """Fail the test even if a thread, a task or a handler swallowed the refusal."""
    was_forbidding, guard.is_forbidding = guard.is_forbidding, False  # other hooks run kubectl to describe a failure
    try:
        report = yield
    finally:
        guard.is_forbidding = was_forbidding
    if guard.refusals and not report.failed:
        report.outcome, report.longrepr = "failed", guard.refusals[0]
    report.sections += [("the fast tier", refusal) for refusal in guard.refusals[:1]]
    guard.refusals.clear()
    return report
