"""What the pytest plugin prints.

A worker of pytest-xdist has no terminal, and the main process collects no tests. Messages therefore travel as
attributes of test reports.
"""

import os
import re
from collections.abc import Generator, Sequence
from typing import TYPE_CHECKING, Any

import pytest

from kubus.testing import options, terminal
from kubus.testing.resets import ClusterManager, uses_cluster
from kubus.testing.tracebacks import hide_kubus_frames

if TYPE_CHECKING:
    from kubus.testing.cluster import Cluster
    from kubus.testing.redirected_suite import RedirectedSuite

MAX_EXAMINED_FAILURES = 10  # each takes about a second, and hundreds of failures usually have one cause
MAX_DIRECTORY_NAME = 150  # file systems allow 255 bytes


class Reporter:
    """Announces the cluster, and adds its state to the reports of failed tests."""

    def __init__(self, config: pytest.Config, clusters: ClusterManager, suite: RedirectedSuite | None) -> None:
        self._config, self._clusters, self._suite = config, clusters, suite
        self._printed = {""}
        self._failures = 0
        self._has_run_test = self._has_skipped_test = False
        self._summary: list[str] = []

    @pytest.hookimpl(trylast=True)
    def pytest_sessionstart(self) -> None:
        if self._suite:
            for line in (self._suite.nodes, *self._suite.notices):
                self._print_once(line)

    def pytest_report_collectionfinish(self, items: Sequence[pytest.Item]) -> list[str]:
        """End pytest's header. Only after collection is it known whether a test needs a cluster."""
        if self._config.option.verbose < 0 or not any(map(uses_cluster, items)):
            return []
        if options.explain_broken_installation("kubus.testing.cluster") or self._clusters.running_data_dir:
            return []
        self._printed.add(nodes := options.predict_nodes(self._config))
        return [terminal.wrapped(self._config, f"kubus: {nodes}")] if nodes else []

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: Any) -> Generator[None, Any]:
        if call.excinfo and not self._config.getoption("fulltrace", False):
            hide_kubus_frames(call.excinfo)
        outcome = yield
        if outcome.excinfo:
            return
        report, cluster = outcome.get_result(), self._clusters.cluster_of(item)
        if report.failed:
            report.kubus_summary = self._examine_failure(report, cluster)
        if cluster is None:
            return
        nodes = report.kubus_nodes = self._clusters.nodes
        if report.failed:
            with terminal.waiting(self._config, "examining the cluster"):
                parts = (nodes and f"The cluster has {nodes}.", cluster.picture())
            report.sections.append(("the cluster", "\n\n".join(filter(None, parts))))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        is_skipped = report.skipped and not hasattr(report, "wasxfail")
        self._has_skipped_test |= is_skipped
        self._has_run_test |= report.when == "call" and not is_skipped
        self._summary += getattr(report, "kubus_summary", ())
        nodes = getattr(report, "kubus_nodes", "")
        if nodes not in self._printed and self._config.getoption("verbose", 0) >= 0:
            self._summary.append(f"the tests ran on {nodes}")

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """The fixtures' own requests would otherwise make the run look as if it had used its cluster."""
        is_idle = self._has_skipped_test and not self._has_run_test and not hasattr(self._config, "workerinput")
        if is_idle and self._clusters.is_attached and not session.exitstatus:
            from kubus.cluster import exits

            session.exitstatus = exits.INCONCLUSIVE
            self._summary.append("inconclusive: every test was skipped")

    def pytest_terminal_summary(self) -> None:
        for line in self._summary:
            self._print_once(line)

    def _examine_failure(self, report: pytest.TestReport, cluster: Cluster | None) -> list[str]:
        """Examine the cluster before a teardown or a reset deletes the evidence. Return lines for pytest's summary."""
        if self._suite is None and cluster is None:
            return []
        from kubus.harness.suite import ARTIFACTS_VARIABLE, save_artifacts

        directory = options.option(self._config, "kubus_artifacts") or os.environ.get(ARTIFACTS_VARIABLE)
        self._failures += 1
        if self._failures > MAX_EXAMINED_FAILURES and (self._suite or directory):
            return [f"The cluster was examined only for the first {MAX_EXAMINED_FAILURES} failures."]
        lines = []
        if self._suite:
            with terminal.waiting(self._config, "examining the cluster"):
                problems = self._suite.cluster.describe_problems()
            report.sections.append(("kubus problems", terminal.wrapped(self._config, problems)))
        if directory:
            name = re.sub(r"[^\w.]+", "-", report.nodeid, flags=re.ASCII)[-MAX_DIRECTORY_NAME:].strip("-.")
            target = self._config.invocation_params.dir / directory / name
            with terminal.waiting(self._config, "saving the cluster's logs and objects"):
                if self._suite:
                    lines.append(self._suite.cluster.save_artifacts(target))
                elif cluster:
                    lines.append(save_artifacts(cluster.data_dir, target))
        if self._suite and options.option(self._config, "kubus_keep"):
            lines.append(self._suite.cluster.keep())
        return lines

    def _print_once(self, line: str) -> None:
        if line not in self._printed and (reporter := self._config.pluginmanager.get_plugin("terminalreporter")):
            self._printed.add(line)
            reporter.write_line(terminal.wrapped(self._config, f"kubus: {line}"))
            reporter.flush()
