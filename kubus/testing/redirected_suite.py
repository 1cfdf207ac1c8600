"""`pytest --kubus`: directs the pytest process and its children to a temporary cluster, as `kubus run` does."""

from __future__ import annotations

import os
import re
import sys
from contextlib import ExitStack
from typing import TYPE_CHECKING

import pytest

from kubus.harness import python_clients
from kubus.harness.suite import DEFAULT_CONFIG, StartError, SuiteCluster
from kubus.testing import options

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig

# These run no test, but import the suite, which may query the API meanwhile. Simulated nodes are enough for that.
LISTING_OPTIONS = ("collectonly", "showfixtures", "show_fixtures_per_test", "markers", "setupplan")
MAX_EXAMINED_FAILURES = 10  # each takes about a second, and hundreds of failures usually have one cause
MAX_DIRECTORY_NAME = 150  # file systems allow 255 bytes
# `kubus up` chooses free values for these keys if the config omits them.
MACHINE_WIDE_KEYS = (("network", "pod_cidr"), ("network", "service_cidr"), ("proxy", "healthz_bind_address"))


class RedirectedSuite:
    """Starts the cluster, and changes the environment until pytest ends. Raises UsageError."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._failures = 0
        self.nodes = self.fallback_reason = ""
        self.notices: list[str] = []
        self.cluster = SuiteCluster()
        self._cleanup = ExitStack()
        self._cleanup.callback(self._remove_cluster)
        config.add_cleanup(self.close)
        if options.option(config, "help") or options.option(config, "version"):
            self.cluster.skip_start()
        elif problem := options.explain_broken_installation("kubus.harness.temporary"):
            raise pytest.UsageError(problem)
        else:
            self._start_cluster()
        self._redirect_clients()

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

    def _start_cluster(self) -> None:
        from kubus.cluster.machine.node_choice import NodesUnavailableError, choose_nodes
        from kubus.cluster.machine.runtime_choice import FALLBACK_NOTICE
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
            provider, obstacle = choose_nodes(nodes, wanted)
            simulated = with_simulated_nodes(wanted)
            path.write_bytes(_encode_config(wanted if provider else simulated))
            arguments = [
                f"--config={path}",
                f"--provider={provider or 'native'}",
                *["--real-nodes"] * (nodes == "real"),
            ]
            self.cluster.start(arguments, notices.append)
        except NodesUnavailableError as error:
            raise pytest.UsageError(f"kubus_nodes is {nodes}, but {error}") from error
        except (ConfigError, StartError) as error:
            raise pytest.UsageError("\n".join([f"--kubus: {error}", *notices])) from error
        if fallback := next((line for line in notices if line.endswith(FALLBACK_NOTICE)), ""):
            provider, obstacle = None, fallback[0].lower() + fallback[1:].removesuffix(FALLBACK_NOTICE).rstrip(". ")
        self.fallback_reason = "" if provider else obstacle
        if not is_listing:  # programs read those lists
            self.nodes = options.describe_nodes(nodes, provider, obstacle)
            self.notices = [line for line in notices if line not in (fallback, describe_simulation(simulated))]

    def _redirect_clients(self) -> None:
        environment, patch = self.cluster.prepare_environment(), pytest.MonkeyPatch()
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


def _encode_config(config: ClusterConfig) -> bytes:
    """Return a config file with which several clusters can share a machine."""
    import msgspec

    content, defaults = msgspec.to_builtins(config), type(config)(nodes={})
    for section, key in MACHINE_WIDE_KEYS:
        if content[section][key] == getattr(getattr(defaults, section), key):
            del content[section][key]
    return msgspec.json.encode(content)
