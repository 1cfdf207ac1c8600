"""`pytest --kubus`: directs the pytest process and its children to a temporary cluster, as `kubus run` does."""

import os
import sys
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any, NoReturn

import pytest

from kubus import progress
from kubus.cluster import exits
from kubus.cluster.redirection import variables
from kubus.cluster.redirection.redirection import HIDING_VARIABLE, Launch, OtherClusterError, Scope
from kubus.harness.suite import (
    DEFAULT_CONFIG,
    UNUSED_REASON,
    StartError,
    SuiteCluster,
    describe_doubts,
    mark_as_used,
    surrounding_run,
)
from kubus.runtime.printable import terminal_columns, wrap
from kubus.testing import options, process_redirection, restart, terminal

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig

# These run no test, but import the suite, which may query the API meanwhile. Simulated nodes are enough for that.
LISTING_OPTIONS = ("collectonly", "showfixtures", "show_fixtures_per_test", "markers", "setupplan")
SELECTING_OPTIONS = ("file_or_dir", "keyword", "markexpr", "deselect", "lf")
DEFAULT_KUBECONFIG = "~/.kube/config"
# `kubus up` chooses free values for these keys if the config omits them.
MACHINE_WIDE_KEYS = (("network", "pod_cidr"), ("network", "service_cidr"), ("proxy", "healthz_bind_address"))
WORKER_OUTPUT_KEY = "kubus_usage"


class RedirectedSuite:
    """Starts the cluster, and restarts pytest in its environment or changes this process's. Raises UsageError."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self.nodes = ""
        self.notices: list[str] = []
        self._stored_paths: list[str] = []  # what plugins may have stored before this process was redirected
        self._is_used_by_worker = False
        self._conflicts: list[str] = []
        self._last_lines: list[str] = []
        handover, run = restart.take_handover(), surrounding_run()
        self._is_part_of_run = handover is None and run is not None and options.accepts_cluster(config, run)
        self.cluster = SuiteCluster(run if handover or self._is_part_of_run else None)
        self._cleanup = ExitStack()
        self._cleanup.callback(self._remove_cluster)
        config.add_cleanup(self.close)
        if handover:
            self.nodes, self.notices = handover["nodes"], handover["notices"]
        elif options.option(config, "help") or options.option(config, "version"):
            self._redirect_this_process(hides=False)
        elif problem := options.explain_broken_installation("kubus.harness.temporary"):
            raise pytest.UsageError(problem)
        elif not self._is_part_of_run:
            if not (can_restart := restart.can_restart(config)) and run is None:
                self._refuse_named_kubeconfigs()
            with terminal.waiting(config, "starting a temporary cluster"):
                self._start_cluster()
            if run and not options.is_worker():
                mark_as_used(run)  # this process gives the verdict
            if can_restart:
                self._restart()
            self._redirect_this_process(options.hides_kubeconfigs(config))

    @pytest.hookimpl(tryfirst=True)
    def pytest_configure(self, config: pytest.Config) -> None:
        for path in self._stored_paths:
            process_redirection.replace_stored_path(config, path, str(self.cluster.kubeconfig))

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        """A worker that has crashed has no output, and may have used its cluster."""
        is_used, conflicts, lines = getattr(node, "workeroutput", {}).get(WORKER_OUTPUT_KEY, (True, [], []))
        self._is_used_by_worker |= is_used
        self._conflicts += conflicts
        self._last_lines += lines

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._is_part_of_run or any(options.option(self._config, name) for name in LISTING_OPTIONS):
            return
        is_used = self._is_used_by_worker or self.cluster.is_used()
        doubts, lines = (
            self._conflicts + self.cluster.describe_port_conflicts(),
            self.cluster.describe_created_clusters(),
        )
        if hasattr(self._config, "workeroutput"):
            self._config.workeroutput[WORKER_OUTPUT_KEY] = is_used, doubts, lines
            return
        if not is_used and not self._is_selection_of_unit_tests():
            doubts.append(UNUSED_REASON)
        self._last_lines += [*lines, *describe_doubts(doubts, has_passed=not session.exitstatus)]
        if doubts and not session.exitstatus:
            session.exitstatus = exits.INCONCLUSIVE

    def close(self) -> None:
        """Restore the environment, and remove the cluster."""
        self._cleanup.close()

    def _is_selection_of_unit_tests(self) -> bool:
        """The config key applies to every run of a project, so it does not say that these tests need a cluster."""
        is_selection = any(options.option(self._config, name) for name in SELECTING_OPTIONS)
        return is_selection and not options.option(self._config, "kubus")

    def _refuse_named_kubeconfigs(self) -> None:
        """Plugins such as kubetest read $KUBECONFIG when they are loaded."""
        if options.hides_kubeconfigs(self._config) is False or os.environ.get(HIDING_VARIABLE) == "0":
            return
        for name, paths in variables.named_kubeconfigs(os.environ).items():
            if any(map(os.path.isfile, paths)):
                raise pytest.UsageError(
                    f"--kubus: a plugin may have read ${name} already, and pytest cannot be restarted inside another "
                    f"program; unset {name}, or start that program with `kubus run`"
                )

    def _redirect(self, scope: Scope, hides: bool | None) -> Launch:
        try:
            return self.cluster.redirect(scope, hides)
        except (OtherClusterError, OSError) as error:
            raise pytest.UsageError(f"--kubus: {error}") from None

    def _redirect_this_process(self, hides: bool | None) -> None:
        inherited = os.environ.get("KUBECONFIG")
        self._stored_paths = [inherited] if inherited else [DEFAULT_KUBECONFIG, os.path.expanduser(DEFAULT_KUBECONFIG)]
        process_redirection.change_environment(self._redirect(Scope.PROCESS, hides).environment, self._cleanup)

    def _restart(self) -> NoReturn:
        """Exit at once afterwards, so that a tool such as coverage does not overwrite the results of the child."""
        config = self._config
        has_workers = options.option(config, "numprocesses") or options.option(config, "tx")
        scope = Scope.WORKERS if has_workers and options.node_type(config) != "simulated" else Scope.COMMAND
        try:
            environment, enter = self._redirect(scope, options.hides_kubeconfigs(config))
            status = restart.run_again(config, environment, enter, {"nodes": self.nodes, "notices": self.notices})
        except OSError as error:
            raise pytest.UsageError(f"--kubus: {error}") from error
        finally:
            self.close()
        os._exit(status)

    def _start_cluster(self) -> None:
        from kubus.cluster.machine.node_choice import NodesUnavailableError, choose_nodes
        from kubus.cluster.machine.simulate import describe_simulation, with_simulated_nodes
        from kubus.harness.temporary import load_cluster_config
        from kubus.runtime.config import ConfigError

        config, nodes = self._config, options.node_type(self._config)
        if len(versions := options.kubernetes_versions(config)) > 1:
            raise pytest.UsageError("--kubus takes one Kubernetes version, because a suite is imported only once")
        if is_listing := any(options.option(config, name) for name in LISTING_OPTIONS):
            nodes = "simulated"
        path, notices = self.cluster.scratch_dir / "cluster.yaml", list[str]()
        try:
            wanted = load_cluster_config(
                options.cluster_config_path(config) or DEFAULT_CONFIG, config.rootpath, *versions
            )
            provider = choose_nodes(nodes, wanted).provider
            simulated = with_simulated_nodes(wanted)
            path.write_bytes(_encode_config(wanted if provider else simulated))
            self.cluster.start([f"--config={path}", f"--provider={provider or 'native'}"], notices.append)
        except NodesUnavailableError as error:
            raise pytest.UsageError(options.explain_unavailable_nodes(nodes, error)) from error
        except (ConfigError, StartError) as error:
            raise pytest.UsageError("\n".join([f"--kubus: {error}", *notices])) from error
        if not is_listing:  # programs read those lists
            self.nodes = options.describe_nodes(nodes, provider)
            self.notices += [line for line in notices if line != describe_simulation(simulated)]

    def _remove_cluster(self) -> None:
        sys.stdout.flush()  # these lines follow pytest's summary
        with (
            progress.enabled(None if options.is_worker() else sys.stderr),
            progress.waiting("kubus: removing the cluster"),
        ):
            error = self.cluster.close()
        for line in filter(None, dict.fromkeys([error, *self._last_lines])):
            print(wrap(f"kubus: {line}", terminal_columns(sys.stderr)), file=sys.stderr)


def _encode_config(config: ClusterConfig) -> bytes:
    """Return a config file with which several clusters can share a machine."""
    import msgspec

    content, defaults = msgspec.to_builtins(config), type(config)(nodes={})
    for section, key in MACHINE_WIDE_KEYS:
        if content[section][key] == getattr(getattr(defaults, section), key):
            del content[section][key]
    return msgspec.json.encode(content)
