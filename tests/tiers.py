"""A pytest plugin that assigns each test to a tier, and fails a fast test that starts a process.

A test is fast unless it has the marker `processes` or `long`. Every `real` test also gets the marker `processes`.
`--fast` selects the fast tests, except for the further seeds that have the marker `sweep`.
"""

import functools
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process_guard import guard

TESTS = Path(__file__).parent

# Tests in these directories, and tests that use these fixtures, need no explicit marker. The administrative commands
# of kubus/cluster inspect the machine, so whether one of their tests starts a process depends on what is installed.
PROCESS_DIRECTORIES = {
    TESTS / name
    for name in ("apps", "chaos", "clients", "e2e", "envtest", "kubus/cluster", "operators", "postgresql", "real_nodes")
} | {TESTS / "conformance/control_plane/processes"}
PROCESS_FIXTURES = {"shared_actor", "shared_cluster", "shared_etcd", "simulated_cluster"}
REAL_FIXTURES = {"own_real_cluster", "real_cluster"}
MARKED_MODULE = re.compile(r"^pytestmark = .*\bpytest\.mark\.(processes|real|long)\b", re.M)

_fixtures_with_processes: set[pytest.FixtureDef] = set()


def is_fast(item: pytest.Item) -> bool:
    return not any(marker.name in ("processes", "long") for marker in item.iter_markers())


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--fast", action="store_true", help="run only the fast tier, which starts no processes")


def pytest_configure() -> None:
    guard.install()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """With --fast, do not import files without fast tests. `tox -e fast` does not install their dependencies."""
    if not config.option.fast:
        return None
    is_marked = collection_path.match("test_*.py") and MARKED_MODULE.search(collection_path.read_text())
    return True if is_marked or _is_in_process_directory(collection_path) else None


@functools.cache
def _is_in_process_directory(path: Path) -> bool:
    return not PROCESS_DIRECTORIES.isdisjoint((path, *path.parents))


def pytest_itemcollected(item: pytest.Item) -> None:
    fixtures = getattr(item, "fixturenames", ())
    if REAL_FIXTURES.intersection(fixtures):
        item.add_marker("real")
    is_campaign = not item.path.name.startswith("test_")
    if (
        is_campaign
        or item.get_closest_marker("real")
        or _is_in_process_directory(item.path)
        or PROCESS_FIXTURES.intersection(fixtures)
    ):
        item.add_marker("processes")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.option.fast:
        deselected = {item for item in items if not is_fast(item) or item.get_closest_marker("sweep")}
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
    guard.is_forbidding = is_fast(request.node)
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
