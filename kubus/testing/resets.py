"""Starts the fixtures' cluster, and decides when it is reset.

A reset undoes what a test with `kubus_cluster` has done, together with its function-scoped fixtures. With `--kubus` or
`kubus_session_cluster`, the cluster is *shared*: wider fixtures and other tests change it too, and their changes last.
The two kinds of change are kept apart in time. The cluster is reset before such other code runs, and its baseline is
saved again before the next test with `kubus_cluster`.
"""

from __future__ import annotations

import contextlib
import warnings
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pytest

from kubus.testing import options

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
        self._is_shared = suite is not None
        self._needs_reset = False  # a test with `kubus_cluster` has run since the last reset
        self._is_in_test = False  # such a test is running
        self._is_ending = False  # no further reset is wanted
        self._item: pytest.Item | None = None  # the current test
        self._served_item: pytest.Item | None = None  # the last test that has received a clean cluster
        self._reset_error = ""  # why the baseline of a shared cluster is lost

    def cluster_of(self, item: pytest.Item) -> Cluster | None:
        """Return the cluster if a test uses it. The teardown of the last test has stopped it."""
        return self.cluster if item is self._served_item or uses_cluster(item) else None

    def get_clean_cluster(self) -> Cluster:
        if self._suite and self._suite.is_shared_by_workers:
            message = f"kubus_cluster cannot reset the cluster that xdist's workers share with {options.HIDING_OPTION}"
            pytest.fail(message, pytrace=False)
        if self._is_shared:
            self._begin_test()
        elif self.cluster is not None:
            self._reset_or_stop(self.cluster)
        if self._reset_error:
            pytest.fail(f"cannot reset the cluster, which other code shares: {self._reset_error}", pytrace=False)
        self.cluster = self.cluster or self._start_cluster()
        self._mark_start_of_test()
        return self.cluster

    def get_shared_cluster(self) -> Cluster:
        if self.cluster is not None and not self._is_shared and not self._is_in_test:
            self._reset_or_stop(self.cluster)
        self.cluster = self.cluster or self._start_cluster()
        self._is_shared = True
        return self.cluster

    def stop_cluster(self) -> None:
        if self._suite:  # its wider fixtures may be torn down later
            self._allow_lasting_changes()
        cluster, self.cluster = self.cluster, None
        self._is_shared, self._needs_reset, self._reset_error = self._suite is not None, False, ""
        if cluster is not None:
            cluster.end()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._item, self._is_in_test, self._is_ending = item, False, False
        if not uses_cluster(item, FIXTURE_NAME) and (self._suite or uses_cluster(item)):
            self._allow_lasting_changes()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: Any) -> Generator[None, Any, None]:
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

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, nextitem: pytest.Item | None) -> None:
        self._is_in_test = False
        self._is_ending = nextitem is None and self._suite is not None and self._suite.cluster.is_kept

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self) -> None:
        self._is_ending = True

    def _begin_test(self) -> None:
        if self._is_in_test or self._reset_error:
            return
        with self._recording_errors():
            if self.cluster is None:
                self.cluster = self._start_cluster()
            elif self._needs_reset:
                self.cluster.clean()
            else:
                self.cluster.keep()
                self.cluster._mark_start_of_test()
        self._mark_start_of_test()

    def _mark_start_of_test(self) -> None:
        self._needs_reset, self._is_in_test, self._served_item = True, True, self._item

    def _allow_lasting_changes(self) -> None:
        if self.cluster and self._is_shared and self._needs_reset and not (self._is_ending or self._reset_error):
            with self._recording_errors():
                self.cluster.clean()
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

    def _reset_or_stop(self, cluster: Cluster) -> None:
        with self._recording_errors():
            cluster.clean()
        self._needs_reset = False
        if error := self._reset_error:
            self.stop_cluster()
            warnings.warn(pytest.PytestWarning(f"recreating the cluster: {error}"), stacklevel=1)

    def _start_cluster(self) -> Cluster:
        """Start the test cluster. Invalid options or missing prerequisites fail the test without a traceback."""
        from kubus.cluster.machine.node_choice import NodesUnavailableError
        from kubus.harness.launched_cluster import CommandFailedError
        from kubus.harness.temporary import start_on_chosen_nodes
        from kubus.runtime.config import ConfigError
        from kubus.runtime.supervisor.datadir import has_provider
        from kubus.testing.cluster import AttachedCluster, Cluster

        if self._suite:
            self.nodes = self._suite.nodes
            return AttachedCluster(self._suite.cluster.data_dir)
        config, version = self._config, self.kubernetes_version
        try:
            nodes, path = options.node_type(config), options.cluster_config_path(config)
            cluster = start_on_chosen_nodes(Cluster, nodes, path, root=config.rootpath, kubernetes_version=version)
        except NodesUnavailableError as error:
            fault = options.explain_unavailable_nodes(nodes, error)
        except (pytest.UsageError, ConfigError, CommandFailedError) as error:
            fault = str(error)
        else:
            provider = "docker" if has_provider(cluster.data_dir) else "native" if cluster.real else None
            self.nodes = options.describe_nodes(nodes, provider)
            return cluster
        pytest.fail(fault, pytrace=False)
