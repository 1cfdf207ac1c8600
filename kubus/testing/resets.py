"""Starts the fixtures' cluster, and decides when it is reset.

A reset undoes what a test with `kubus_cluster` has done, together with its function-scoped fixtures. With `--kubus`,
`kubus run` or `kubus_session_cluster`, the cluster is *shared*: wider fixtures and other tests change it too, and their
changes last. The two kinds of change are kept apart in time. The cluster is reset before such other code runs, and its
baseline is saved again before the next test with `kubus_cluster`.
"""

import contextlib
import warnings
from collections.abc import Generator, Iterator
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from kubus.testing import options, terminal
from kubus.testing.process_redirection import FixtureRedirection

if TYPE_CHECKING:
    from kubus.testing.cluster import Cluster
    from kubus.testing.redirected_suite import RedirectedSuite

FIXTURE_NAME, MANAGER_FIXTURE_NAME = "kubus_cluster", "_kubus_clusters"


def uses_cluster(test: object, fixture: str = MANAGER_FIXTURE_NAME) -> bool:
    """Return whether a test depends on a fixture of Kubus, by default on either."""
    return fixture in getattr(test, "fixturenames", ())


class ClusterManager:
    """Holds the cluster of a pytest process. If a reset fails, it replaces the cluster, unless that is shared."""

    def __init__(self, config: pytest.Config, suite: RedirectedSuite | None = None) -> None:
        self._config, self._suite = config, suite
        self.cluster: Cluster | None = None
        self.kubernetes_version: str | None = None
        self.nodes = ""  # the description of the cluster's nodes
        self._redirection = FixtureRedirection(config)
        self._is_shared = self.is_attached = suite is not None
        self._needs_reset = False  # a test with `kubus_cluster` has run since the last reset
        self._is_in_test = False  # such a test is running
        self._is_ending = False  # no further reset is wanted
        self._item: pytest.Item | None = None  # the current test
        self._served_item: pytest.Item | None = None  # the last test that has received a clean cluster
        self._reset_error = ""  # why the baseline of a shared cluster is lost

    def cluster_of(self, item: pytest.Item) -> Cluster | None:
        """Return the cluster if a test uses it. The teardown of the last test has stopped it."""
        return self.cluster if item is self._served_item or uses_cluster(item) else None

    def begin_session(self, kubernetes_version: str | None) -> None:
        self.kubernetes_version = kubernetes_version
        self._is_shared = self.is_attached = self.running_data_dir is not None

    @cached_property
    def running_data_dir(self) -> Path | None:
        """The cluster of `--kubus` or `kubus run`, unless the fixtures need one of their own."""
        from kubus.harness.suite import surrounding_run

        if self._suite:
            return self._suite.cluster.data_dir
        run = surrounding_run()
        return run if run and options.accepts_cluster(self._config, run) else None

    def get_clean_cluster(self) -> Cluster:
        if self._is_shared:
            self._begin_test()
        elif self.cluster is not None:
            self._reset_or_stop(self.cluster)
        if self._reset_error:
            pytest.fail(f"cannot reset the cluster, which other code shares: {self._reset_error}", pytrace=False)
        cluster = self._provide_cluster()
        self._mark_start_of_test()
        return cluster

    def get_shared_cluster(self) -> Cluster:
        if self.cluster is not None and not self._is_shared and not self._is_in_test:
            self._reset_or_stop(self.cluster)
        cluster = self._provide_cluster()
        self._is_shared = True
        return cluster

    def stop_cluster(self) -> None:
        if self.is_attached:  # its wider fixtures may be torn down later
            self._allow_lasting_changes()
        cluster, self.cluster = self.cluster, None
        self._is_shared, self._needs_reset, self._reset_error = self.is_attached, False, ""
        if cluster is not None:
            with terminal.waiting(self._config, "removing the test cluster"):
                cluster.end()

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Refuse before any test runs. A worker reports the refusal for each test instead."""
        is_worker = hasattr(self._config, "workerinput")
        if any(map(uses_cluster, session.items)) and not (self._config.option.collectonly or is_worker):
            self._redirect_clients()
            self._redirection.undo()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_protocol(self) -> Generator[None, Any]:
        yield
        self._redirection.undo()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._item, self._is_in_test, self._is_ending = item, False, False
        if uses_cluster(item):
            try:
                self._redirect_clients()
            except pytest.UsageError as error:
                raise pytest.fail.Exception(str(error), pytrace=False) from None
        if not uses_cluster(item, FIXTURE_NAME) and (self.is_attached or uses_cluster(item)):
            self._allow_lasting_changes()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: Any) -> Generator[None, Any]:
        if not self._is_shared or fixturedef.argname == MANAGER_FIXTURE_NAME:
            yield
        elif request.scope == "function":
            if uses_cluster(self._item, FIXTURE_NAME):  # this fixture may precede `kubus_cluster`
                self._begin_test()
            yield
        else:
            with contextlib.ExitStack() as setup:
                if self._is_in_test and self.cluster:  # through `request.getfixturevalue`
                    setup.enter_context(self._recording_errors())
                    with self._recording_errors():
                        setup.enter_context(self.cluster._keeping_changes())
                else:
                    self._allow_lasting_changes()
                yield
            request.addfinalizer(self._allow_lasting_changes)  # runs before the fixture's own teardown
        if self._redirection.is_active and request.scope != "function":  # its teardown may follow any other test
            request.addfinalizer(self._redirect_clients)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, item: pytest.Item, nextitem: pytest.Item | None) -> None:
        self._is_in_test = False
        # `kubus run` examines its cluster after a failure, and may keep it.
        is_needed = self._suite.cluster.is_kept if self._suite else self.is_attached and item.session.testsfailed > 0
        self._is_ending = nextitem is None and is_needed

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self) -> None:
        self._is_ending = True

    def _redirect_clients(self) -> None:
        """Raises UsageError. A broken installation is left for the fixture to report."""
        if not options.explain_broken_installation("kubus.testing.cluster") and self.running_data_dir is None:
            self._redirection.direct_to(self.cluster.data_dir if self.cluster else None)

    def _begin_test(self) -> None:
        if self._is_in_test or self._reset_error:
            return
        with self._recording_errors():
            if self.cluster is None:
                self._provide_cluster()
            elif self._needs_reset:
                self._clean(self.cluster)
            else:
                self.cluster.keep()
                self.cluster._mark_start_of_test()
        self._mark_start_of_test()

    def _mark_start_of_test(self) -> None:
        self._needs_reset, self._is_in_test, self._served_item = True, True, self._item

    def _allow_lasting_changes(self) -> None:
        if self.cluster and self._is_shared and self._needs_reset and not (self._is_ending or self._reset_error):
            with self._recording_errors():
                self._clean(self.cluster)
            self._needs_reset = False

    @contextlib.contextmanager
    def _recording_errors(self) -> Iterator[None]:
        """Leave an error for `kubus_cluster` to report. Raising it in a hook would break an unrelated fixture."""
        from kubus.bus.errors import BusError
        from kubus.harness.clean_state import ResetTimeoutError

        try:
            yield
        except (ResetTimeoutError, BusError) as error:
            self._reset_error = str(error) or type(error).__name__

    def _clean(self, cluster: Cluster) -> None:
        with terminal.waiting(self._config, "deleting the objects of the last test"):
            cluster.clean()

    def _reset_or_stop(self, cluster: Cluster) -> None:
        with self._recording_errors():
            self._clean(cluster)
        self._needs_reset = False
        if error := self._reset_error:
            self.stop_cluster()
            warnings.warn(pytest.PytestWarning(f"recreating the cluster: {error}"), stacklevel=1)

    def _provide_cluster(self) -> Cluster:
        if self.cluster is None:
            self._redirection.undo()  # the cluster's processes get the user's own environment
            try:
                self.cluster = self._start_cluster()
            finally:
                self._redirect_clients()
        elif not self._redirection.is_active:  # through `request.getfixturevalue`
            self._redirect_clients()
        return self.cluster

    def _start_cluster(self) -> Cluster:
        """Start the test cluster. Invalid options or missing prerequisites fail the test without a traceback."""
        from kubus.cluster.machine.node_choice import NodesUnavailableError
        from kubus.harness.launched_cluster import CommandFailedError
        from kubus.harness.suite import mark_as_used, surrounding_run
        from kubus.harness.temporary import start_on_chosen_nodes
        from kubus.runtime.config import ConfigError
        from kubus.runtime.supervisor.datadir import has_provider
        from kubus.testing.cluster import AttachedCluster, Cluster

        if self.running_data_dir:
            self.nodes = self._suite.nodes if self._suite else ""
            return AttachedCluster(self.running_data_dir)
        config, version = self._config, self.kubernetes_version
        try:
            nodes, path = options.node_type(config), options.cluster_config_path(config)
            with terminal.waiting(config, "starting the test cluster"):
                cluster = start_on_chosen_nodes(Cluster, nodes, path, root=config.rootpath, kubernetes_version=version)
        except NodesUnavailableError as error:
            fault = options.explain_unavailable_nodes(nodes, error)
        except (pytest.UsageError, ConfigError, CommandFailedError) as error:
            fault = str(error)
        else:
            provider = "docker" if has_provider(cluster.data_dir) else "native" if cluster.real else None
            self.nodes = options.describe_nodes(nodes, provider)
            if run := surrounding_run():
                mark_as_used(run)
            return cluster
        pytest.fail(fault, pytrace=False)
