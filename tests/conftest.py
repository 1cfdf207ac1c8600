"""Cluster fixtures, and hooks that order the tests and report failures."""

import contextlib
import gc
import importlib
import io
import os
import random
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
import structlog
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from kubus.api import features
from kubus.runtime import environment
from tests.support import leaks, programs, stock, traces
from tests.support.cluster import REAL_CONFIG, RESTARTING_CONFIG, SIMULATED_CONFIG, Cluster
from tests.support.docker_daemon import docker_cluster
from tests.support.real_tier import need_real, why_not_real

pytest_plugins = [
    "tests.support.in_process",
    "tests.support.report",
    "tests.support.tiers",
    "tests.support.admission",
]

# Child processes must react to SIGINT, even if a shell started the tests in the background and so ignores that signal.
signal.signal(signal.SIGINT, signal.default_int_handler)

programs.select()

# No test may reach this machine's own Docker daemon. Tests that need one start it with tests/support/docker_daemon.py.
os.environ["DOCKER_HOST"] = "unix:///nonexistent/docker.sock"
os.environ.pop("DOCKER_CONTEXT", None)
# Nor may a test use this user's image cache. tests/support/cluster.py gives each real cluster one of its own.
os.environ["KUBUS_IMAGE_CACHE"] = "off"
# A command must not print more on a slow machine.
os.environ["KUBUS_QUIET_WAITS"] = "1"

# A forked child must not finalize the garbage that earlier tests left in this process. The finalizer of a gRPC channel,
# for example, joins a thread that only the parent has, and so blocks the child forever.
os.register_at_fork(after_in_child=gc.freeze)
os.register_at_fork(after_in_child=lambda: environment.random().seed())  # or all children would draw the same UIDs

# Hypothesis tries the same examples in each run and has no deadline, so only a code change can make a test fail.
# By default, it would also try the constants of all modules that earlier tests happened to import.
providers._get_local_constants = lambda: providers._local_constants
settings.register_profile(
    "kubus", derandomize=True, database=None, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("kubus")

SLOW = ("e2e", "faults", "large")  # directories of tests that take seconds each

# Tests that use these fixtures get extra time, because the first one starts the cluster and the last one stops it.
REAL_CLUSTERS = {"own_real_cluster", "real_cluster"}
CLUSTERS = {*REAL_CLUSTERS, "shared_cluster", "simulated_cluster"}
SHARED_CLUSTERS = {"real_cluster", "shared_cluster"}
CLUSTER_S = 180.0

FAILURE_LINES = 12  # of a failure's traceback, printed before the summary

# With Python's default of 700, the objects of each in-process cluster are scanned again and again.
GC_THRESHOLD = 50_000

# The logs of actors in the test process are kept in memory and reported only if a test fails. pytest captures output
# in a file, which is slow for simulations that log thousands of lines.
LOG = io.StringIO()
# The default renderer prints all local variables of a traceback, which takes seconds if they hold large objects.
RENDERER = structlog.dev.ConsoleRenderer(colors=False, exception_formatter=structlog.dev.plain_traceback)
structlog.configure(
    processors=[*structlog.get_config()["processors"][:-1], RENDERER], logger_factory=structlog.PrintLoggerFactory(LOG)
)


@pytest.fixture(autouse=True)
def _restore_feature_set() -> Iterator[None]:
    """An actor that runs in the test process activates its Kubernetes version for the whole process."""
    with features.using(features.current()):
        yield


def brought_up(*, real: bool, config: str | None = None) -> Iterator[Cluster]:
    if real and os.environ.get("KUBUS_TEST_RUNTIME") == "docker":
        with docker_cluster(config or REAL_CONFIG) as on_docker:
            on_docker.up()
            yield on_docker
            on_docker.purge()
            assert on_docker.docker.run("ps", "--all", "--quiet") == "", "the cluster left containers"
            assert traces.of_cluster(on_docker.data_dir, on_docker.namespace) == [], "the cluster left traces"
        return
    if stock.IS_SELECTED:
        config = stock.for_processes(config or (REAL_CONFIG if real else SIMULATED_CONFIG))
    cluster = Cluster(real=real, config=config)
    try:
        cluster.up()
        yield cluster
        if stock.IS_SELECTED:
            assert stock.denials_in_logs(cluster.data_dir) == []
        if real:
            leaks.check_empty(cluster)
    finally:
        cluster.purge()
        left = traces.of_cluster(cluster.data_dir, cluster.namespace)
        cluster.forget()
        assert left == [], "the cluster left traces"


@pytest.fixture(scope="session")
def real_cluster() -> Iterator[Cluster]:
    """A cluster with containerd, shared by all tests that do not kill its actors."""
    need_real()
    yield from brought_up(real=True, config=RESTARTING_CONFIG + "feature_gates: {ContainerStopSignals: true}\n")


@pytest.fixture(scope="module")
def own_real_cluster() -> Iterator[Cluster]:
    """A cluster with containerd for one test file, which may kill its actors."""
    need_real()
    yield from brought_up(real=True)


@pytest.fixture(scope="module")
def simulated_cluster() -> Iterator[Cluster]:
    """A cluster with real control-plane processes and simulated nodes."""
    yield from brought_up(real=False)


@pytest.fixture(scope="session")
def shared_cluster() -> Iterator[Cluster]:
    """A simulated cluster, shared by all tests that use their own namespaces, nodes and names and clean up."""
    yield from brought_up(real=False)


@pytest.fixture(scope="module")
def little_garbage() -> None:
    """Speed up tests that run the garbage collector. Objects of earlier tests cost half a second for each run."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def no_pod_leaves_anything(request: pytest.FixtureRequest) -> Iterator[None]:
    """After each test with a real cluster, check that its nodes keep nothing of deleted Pods."""
    yield
    arguments = getattr(request.node, "funcargs", None) or {}  # pytest sets None if the test was interrupted
    for value in arguments.values():
        if isinstance(value, Cluster) and value.real:
            leaks.check(value)


def pytest_collection(session: pytest.Session) -> None:
    """Start each worker's collection at a different file, so that each file is compiled only once."""
    worker = getattr(session.config, "workerinput", None)
    if worker or session.config.option.collectonly:
        gc.disable()  # until the collection ends, which has little garbage and would spend a third of its time in GC
    if worker is None:
        return
    paths = [Path(argument.partition("::")[0]).resolve() for argument in session.config.args]
    files = sorted({file for path in paths for file in (path.rglob("test_*.py") if path.is_dir() else [path])})
    files = [
        file
        for file in files
        if not session.config.hook.pytest_ignore_collect(collection_path=file, config=session.config)
    ]
    for file in files[int(worker["workerid"].removeprefix("gw")) :: worker["workercount"]]:
        with contextlib.suppress(Exception, pytest.skip.Exception):  # pytest reports it when it collects the file
            importlib.import_module(".".join(file.relative_to(session.config.rootpath).with_suffix("").parts))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run the files first that can take longest, so that no worker ends with a long test alone.

    Those with a shared cluster come last. Each worker keeps that cluster until the end, and even an idle one uses CPU.
    """
    sharing = {item.path for item in items if SHARED_CLUSTERS.intersection(getattr(item, "fixturenames", ()))}
    ranks: dict[Path, tuple[bool, float, bool]] = {}
    for item in items:
        is_slow = bool(item.get_closest_marker("real")) or item.path.parent.name in SLOW
        rank = item.path not in sharing, _limit_s(item), is_slow
        ranks[item.path] = max(rank, ranks.get(item.path, rank))
    items.sort(key=lambda item: ranks[item.path], reverse=True)
    for item in items:
        if CLUSTERS.intersection(getattr(item, "fixturenames", ())):
            item.add_marker(pytest.mark.timeout(_limit_s(item) + CLUSTER_S), append=False)
        if REAL_CLUSTERS.intersection(getattr(item, "fixturenames", ())) and not item.get_closest_marker("real"):
            raise pytest.UsageError(f"{item.nodeid} uses a cluster with containers. Add @pytest.mark.real.")


def _limit_s(item: pytest.Item) -> float:
    marker = item.get_closest_marker("timeout")
    return float(marker.args[0] if marker else item.config.getini("timeout"))


def pytest_collection_finish(session: pytest.Session) -> None:
    """Install missing programs before the first test of the real tier."""
    gc.freeze()  # otherwise each full garbage collection scans 600,000 permanent objects, for a third of a second
    gc.set_threshold(GC_THRESHOLD)
    gc.enable()
    if not session.config.option.collectonly and any(item.get_closest_marker("real") for item in session.items):
        why_not_real()


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("real") and os.geteuid() != 0 and not os.environ.get("CI"):
        pytest.skip(f"needs root: {item.nodeid.partition('::')[0]}")  # the summary has one line for each reason
    random.seed(item.nodeid)  # so that a test sees the same jitter and choices in each run
    environment.OPERATING_SYSTEM.random = random.Random(item.nodeid)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Name a failure at once in a parallel run, whose summary can be half an hour away."""
    if report.failed and hasattr(report, "node"):  # only the reports of pytest-xdist's workers have a node
        print(f"\n{report.nodeid} failed:", *report.longreprtext.splitlines()[-FAILURE_LINES:], sep="\n", flush=True)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]):
    """Add the logs and the cluster's state to the report of a failed test."""
    report = yield
    if report.failed:
        report.sections.append(("the log", LOG.getvalue()))
        clusters = [value for value in getattr(item, "funcargs", {}).values() if isinstance(value, Cluster)]
        for cluster in clusters[:1]:
            report.sections.append(("the cluster", cluster.picture()))
    if call.when == "teardown":
        LOG.seek(0)
        LOG.truncate()
    return report
