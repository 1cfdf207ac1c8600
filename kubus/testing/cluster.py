"""The object that the `kubus_cluster` fixture returns."""

import os
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kubus.harness import cluster
from kubus.runtime.supervisor.datadir import has_provider

if TYPE_CHECKING:
    from kubus.explore.report import Report


class Cluster(cluster.ResettableCluster):
    """A `kubus.Cluster` for tests, which can also explore faults. See docs/guides/pytest.md.

    The fixtures `kubus_cluster` and `kubus_session_cluster` return it. `kubernetes_version` is the cluster's version.
    """

    def explore(self, command: Sequence[str | os.PathLike[str]] = (), **options: Any) -> Report:
        """Run an operator through a scenario once for each fault. Raises AssertionError unless it passes.

        `command` starts the operator, as in `["python", "my_operator.py"]`. The `options` include `scenario`, a
        file with the steps to run, and `raise_on_finding=False`, which returns the report of a failure instead. See
        docs/reference/exploration.md for all of them.
        """
        __tracebackhide__ = True
        from kubus.explore.inputs import explore_in_test

        if has_provider(self.data_dir):
            raise ValueError(
                "explore() is not available for a cluster whose nodes are containers; use --kubus-nodes simulated"
            )
        return explore_in_test(self, command, **options)


class AttachedCluster(Cluster):
    """The fixtures' client for the cluster of `--kubus` or `kubus run`, which has started before them."""

    def __init__(self, data_dir: Path) -> None:
        self._connect_to_running(data_dir)
        self._prepare_resets()
