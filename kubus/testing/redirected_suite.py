"""`pytest --kubus`: directs the pytest process and its children to a temporary cluster, as `kubus run` does."""

from __future__ import annotations

import os
import re
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

import pytest

from kubus.harness import python_clients, suite_environment
from kubus.harness.cluster_usage import UNUSED_NOTICE
from kubus.harness.hidden_kubeconfigs import HidingError
from kubus.harness.suite import DEFAULT_CONFIG, StartError, SuiteCluster
from kubus.testing import early_readers, options, restart

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig

# These run no test, but import the suite, which may query the API meanwhile. Simulated nodes are enough for that.
LISTING_OPTIONS = ("collectonly", "showfixtures", "show_fixtures_per_test", "markers", "setupplan")
MAX_EXAMINED_FAILURES = 10  # each takes about a second, and hundreds of failures usually have one cause
MAX_DIRECTORY_NAME = 150  # file systems allow 255 bytes
# `kubus up` chooses free values for these keys if the config omits them.
MACHINE_WIDE_KEYS = (("network", "pod_cidr"), ("network", "service_cidr"), ("proxy", "healthz_bind_address"))
WORKER_OUTPUT_KEY = "kubus_usage"


class RedirectedSuite:
    """Starts the cluster, and changes the environment until pytest ends. Raises UsageError."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._failures = 0
        self.nodes = ""
        self.notices: list[str] = []
        self._hides = bool(options.optional(config, options.HIDING_OPTION))
        self._inherited_kubeconfig = os.environ.get("KUBECONFIG")
        self._can_restart = restart.can_restart(config)
        self._last_lines: list[str] = []
        self._is_used_by_worker = False
        handover = restart.take_handover(shares_cluster=self._hides)
        self._is_restarted = handover is not None
        self.cluster = SuiteCluster(Path(handover["data_dir"]) if handover else None)
        self._cleanup = ExitStack()
        self._cleanup.callback(self._remove_cluster)
        config.add_cleanup(self.close)
        if handover:
            self.nodes, self.notices = handover["nodes"], handover["notices"]
        elif options.option(config, "help") or options.option(config, "version"):
            self.cluster.skip_start()
        elif problem := options.explain_broken_installation("kubus.harness.temporary"):
            raise pytest.UsageError(problem)
        else:
            needs_restart = self._needs_restart()
            self._start_cluster()
            if needs_restart:
                self._restart()
        self._redirect_clients()

    @property
    def is_shared_by_workers(self) -> bool:
        return self._hides and hasattr(self._config, "workerinput")

    @pytest.hookimpl(tryfirst=True)
    def pytest_configure(self, config: pytest.Config) -> None:
        """In a process that cannot be restarted, such as an xdist worker, plugins may have stored the former path."""
        if hasattr(config, "workerinput") or not (self._can_restart or self._is_restarted):
            default = suite_environment.DEFAULT_KUBECONFIG
            inherited = self._inherited_kubeconfig
            for path in [inherited] if inherited else [default, os.path.expanduser(default)]:
                early_readers.replace_inherited_path(config, path, str(self.cluster.kubeconfig))

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        """A worker that has crashed has no output, and may have used its cluster."""
        lines = getattr(node, "workeroutput", {}).get(WORKER_OUTPUT_KEY, [])
        if not any(line.startswith(UNUSED_NOTICE) for line in lines):
            self._is_used_by_worker = True
            self._last_lines += lines

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self) -> None:
        if any(options.option(self._config, name) for name in LISTING_OPTIONS):
            return
        if not self._is_used_by_worker or self.cluster.is_used():
            self._last_lines += self.cluster.describe_usage("" if self._hides else options.HIDING_OPTION)
        if hasattr(self._config, "workeroutput"):
            self._config.workeroutput[WORKER_OUTPUT_KEY], self._last_lines = self._last_lines, []

    def close(self) -> None:
        """Restore the environment, and remove the cluster."""
        self._cleanup.close()

    def describe_lost_redirection(self) -> str:
        kubeconfig = os.environ.get("KUBECONFIG", "")
        if kubeconfig == str(self.cluster.kubeconfig):
            return ""
        return "the suite has changed $KUBECONFIG, so its clients may reach another cluster than that of --kubus"

    def handle_failure(self, report: pytest.TestReport) -> list[str]:
        """Examine the cluster before the test's teardown deletes the evidence. Return lines for pytest's summary."""
        self._failures += 1
        if self._failures > MAX_EXAMINED_FAILURES:
            return [f"The cluster was examined only for the first {MAX_EXAMINED_FAILURES} failures."]
        report.sections.append(("kubus problems", self.cluster.describe_problems()))
        lines = []
        if directory := options.optional(self._config, "--kubus-artifacts"):
            name = re.sub(r"[^\w.]+", "-", report.nodeid, flags=re.ASCII)[-MAX_DIRECTORY_NAME:].strip("-.")
            lines.append(self.cluster.save_artifacts(self._config.invocation_params.dir / directory / name))
        if options.optional(self._config, "--kubus-keep"):
            lines.append(self.cluster.keep())
        return lines

    def _needs_restart(self) -> bool:
        """Return whether it is too late to redirect this process. Raises UsageError if no restart is possible."""
        if self._can_restart:
            return self._hides or early_readers.has_possible_readers()
        remedy = "start pytest as a command, or run this program with `kubus run` instead of --kubus"
        if self._hides:
            raise pytest.UsageError(f"{options.HIDING_OPTION} cannot act inside another program; {remedy}")
        is_worker = "PYTEST_XDIST_WORKER" in os.environ and "KUBUS_DATA_DIR" in os.environ  # it is redirected already
        if not is_worker and (plugin := early_readers.find_reading_plugin(self._config)):
            problem = f"the plugin {plugin} has already used the settings of a cluster"
            if suite_environment.selects_cluster(os.environ):
                raise pytest.UsageError(f"--kubus: {problem}; {remedy}")
            self.notices.append(f"{problem}; if it needs the temporary cluster, {remedy}")
        return False

    def _restart(self) -> NoReturn:
        """Exit at once afterwards, so that a tool such as coverage does not overwrite the results of the child."""
        description = {"nodes": self.nodes, "notices": self.notices}
        try:
            if self._hides:
                self.cluster.hide_kubeconfigs()
            status = restart.run_again(self._config, self.cluster, description)
        except (HidingError, OSError) as error:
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

    def _redirect_clients(self) -> None:
        environment = self.cluster.redirect(os.environ) if self._is_restarted else self.cluster.prepare_environment()
        patch = pytest.MonkeyPatch()
        self._cleanup.callback(patch.undo)
        for name in os.environ.keys() - environment.keys():
            patch.delenv(name)
        for name, value in environment.items() - os.environ.items():
            patch.setenv(name, value)
        python_clients.redirect_imported_clients(patch.setattr)
        sys.meta_path.insert(0, finder := python_clients.ClientFinder())
        self._cleanup.callback(lambda: sys.meta_path.remove(finder))

    def _remove_cluster(self) -> None:
        if error := self.cluster.close():
            print(f"kubus: {error}", file=sys.stderr)
        sys.stdout.flush()  # these lines follow pytest's summary
        for line in dict.fromkeys(self._last_lines):
            print(f"kubus: {line}", file=sys.stderr)


def _encode_config(config: ClusterConfig) -> bytes:
    """Return a config file with which several clusters can share a machine."""
    import msgspec

    content, defaults = msgspec.to_builtins(config), type(config)(nodes={})
    for section, key in MACHINE_WIDE_KEYS:
        if content[section][key] == getattr(getattr(defaults, section), key):
            del content[section][key]
    return msgspec.json.encode(content)
