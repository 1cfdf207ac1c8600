"""The cluster object that tests use: a temporary cluster that is reset between tests, and describes itself."""

import contextlib
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from kubus.api.config import ClusterConfig
from kubus.bus.blocking import BlockingClient
from kubus.bus.client import Client
from kubus.bus.errors import BusError
from kubus.client import failure_report
from kubus.cluster.client.actor_problems import fetch_problems
from kubus.harness.baseline_workloads import BaselineWorkloads
from kubus.harness.clean_state import CleanState
from kubus.harness.temporary import TemporaryCluster
from kubus.runtime.supervisor.datadir import has_provider

DATASTORE_WRITER_IDENTITY = "apiserver@clean-state"  # a bus identity with an API server's write access to the datastore
INSPECTOR_IDENTITY = "cli@clean-state"  # the supervisor of a container relays only the requests of this role


class ResettableCluster(TemporaryCluster):
    """A `kubus.Cluster` for tests, which can be reset to a baseline."""

    def __init__(
        self,
        *,
        real: bool,
        config: Path | ClusterConfig | None = None,
        root: Path = Path(),
        kubernetes_version: str | None = None,
        in_docker: bool = False,
    ) -> None:
        super().__init__(
            real=real, config=config, root=root, kubernetes_version=kubernetes_version, in_docker=in_docker
        )
        self._prepare_resets()

    def _prepare_resets(self) -> None:
        try:
            self._writer = self._opened.enter_context(BlockingClient(DATASTORE_WRITER_IDENTITY))
            self._inspector = Client(INSPECTOR_IDENTITY) if has_provider(self.data_dir) else None
            if self._inspector is not None:
                self._opened.callback(self._writer.run, self._close_inspector)
            self._clean: CleanState | None = None
            self._workloads = BaselineWorkloads()
            self.keep()
            self._mark_start_of_test()
        except BaseException:
            self.end()
            raise

    def picture(self) -> str:
        """Return diagnostics for a failed test: actors, custom resources, Warning Events, logs and history.

        This is the section "the cluster" in a test's report. It also has denied requests, unready Pods and workloads,
        and the test's last 25 writes.

        In the report and in the errors of `wait`, the values of Secrets are replaced with `<redacted>`, with the same
        limits as in a diagnosis. The test's own output is not redacted, nor is that of `logs`, `exec` and `run`. While
        the API server is down, the actors' logs are not redacted either.
        """
        actors = {"Actors": self._describe_actors()}
        objects, redactor = self._with_api(failure_report.read_api_sections)
        history = {} if failure_report.INCOMPLETE in objects else {"Recent history": self._describe_history()}
        logs = failure_report.read_actor_logs(self.data_dir, self._log_sizes)
        return failure_report.format_report(actors | objects | history | logs, redactor)

    def keep(self) -> None:
        """Save the current objects as the baseline that the cluster is reset to before each test.

        The reset then also leaves the controllers that are paused now, and other faults of bus calls without a lease.
        """
        self._run(lambda cluster: cluster._keep_faults())
        self._writer.run(lambda client: self._get_clean_state(client).keep())
        self._workloads.clear()
        self._with_api(self._workloads.add_working)

    @contextlib.contextmanager
    def _keeping_changes(self) -> Iterator[None]:
        """Add only the changes of a block to the baseline."""
        before = self._writer.run(lambda client: self._get_clean_state(client).read_objects())
        yield
        self._writer.run(lambda client: self._get_clean_state(client).keep_changes_since(before))
        self._with_api(self._workloads.add_working)

    def clean(self) -> None:
        """Revert the faults, reset the cluster to its baseline, and wait for the workloads that worked then.

        Raises ResetTimeoutError or BusError.
        """
        self._run(lambda cluster: cluster._undo_all_faults())
        revisions = self._writer.run(lambda client: self._get_clean_state(client).restore())
        if self._pull_proxy:
            self._pull_proxy.open_ports()
        assert self._clean is not None
        if not self._clean.has_paused_work:  # otherwise, a workload could wait for that controller forever
            self._with_api(lambda api: self._workloads.wait(api, revisions))
        self._mark_start_of_test()

    def _get_clean_state(self, client: Client) -> CleanState:
        if self._clean is None:
            self._clean = CleanState(client, self._names, self.data_dir, inspector=self._inspector)
        return self._clean

    async def _close_inspector(self, _writer: Client) -> None:
        """Its sockets belong to the writer's event loop."""
        assert self._inspector is not None
        self._inspector.close()

    def _mark_start_of_test(self) -> None:
        """Keep the log entries and writes of earlier tests out of `picture`."""
        self.verdicts.clear()
        self._log_sizes = failure_report.log_sizes(self.data_dir)
        listed = self._with_api(lambda api: api.list("namespaces", limit=1))
        self._start_revision = int(listed["metadata"]["resourceVersion"])

    def _describe_history(self) -> list[str]:
        try:
            revisions = self.recent_history(failure_report.MAX_REVISIONS)
        except BusError as error:
            return [f"cannot read the history: {error}"]
        return failure_report.describe_history(revisions, self._start_revision)

    def _describe_actors(self) -> list[str]:
        try:
            actors = self.status().values()
        except BusError as error:
            return [f"the supervisor did not respond: {error}"]
        lines = []
        for actor in actors:
            problems = self._actor_client.run(partial(fetch_problems, directory=self._names, actor=actor))
            lines += [f"{actor.name}: {problem}" for problem in problems]
            if actor.health != "serving" and not problems:
                lines.append(f"{actor.name}: {actor.health}" + (actor.reason and f": {actor.reason}"))
        return lines
