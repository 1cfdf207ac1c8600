"""`kubus.temporary_cluster()`: a cluster that exists only as long as the program that has started it."""

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Literal

import msgspec

from kubus.api.config import ClusterConfig
from kubus.chaos.recording.blocks import end_blocks
from kubus.client.cluster import Cluster
from kubus.cluster.machine.node_choice import NodesUnavailableError, choose_nodes, with_remedies
from kubus.cluster.machine.simulate import has_real_nodes, with_simulated_nodes
from kubus.cluster.up.default_nodes import with_default_nodes
from kubus.cluster.up.kubernetes_version import version_of, with_version
from kubus.cluster.up.plan import load_cluster, validated_cluster, with_absolute_paths, with_overrides
from kubus.cluster.up.records import running_config
from kubus.harness import network
from kubus.harness.guardian import Guardian
from kubus.harness.launched_cluster import LaunchedCluster
from kubus.harness.pull_proxy import PullProxy, with_pull_proxy
from kubus.runtime.config import parse

ConfigKeys = Mapping[str, object]  # the content of a config file


def load_cluster_config(
    path: Path | ConfigKeys | None, root: Path, kubernetes_version: str | None = None
) -> ClusterConfig:
    """Load the user's config, or the built-in default. Raises ConfigError.

    `python_path` is resolved against both the working directory and the project's `root`.
    """
    if isinstance(path, Mapping):
        content = msgspec.json.encode(dict(path), enc_hook=os.fspath)
        loaded = validated_cluster(parse(content, "config", ClusterConfig, with_default_nodes), Path.cwd())
    else:
        loaded = load_cluster(path)
    config = with_version(loaded.value, requested=kubernetes_version)
    config = msgspec.structs.replace(config, kubernetes_version=version_of(config))  # it is a new cluster's config
    directories = dict.fromkeys(
        str((place / directory).absolute()) for directory in config.python_path for place in (Path(), root)
    )
    return with_absolute_paths(msgspec.structs.replace(config, python_path=list(directories)))


def adapt_config_for_tests(config: ClusterConfig, address: str, *, real: bool) -> str:
    """Return the cluster config as text, adapted so that several test clusters can run on one machine.

    The API server is bound to `address`. A simulated cluster also uses free ports.
    """
    if not real:
        config = with_overrides(with_simulated_nodes(config), port=0)
    listeners = {
        "apiserver": msgspec.structs.replace(config.apiserver, bind=address),
        "balancer": msgspec.structs.replace(config.balancer, bind=address),
    }
    made: ClusterConfig = msgspec.structs.replace(config, **listeners)
    return msgspec.json.format(msgspec.json.encode(made), indent=2).decode()


class TemporaryCluster(Cluster):
    """A `kubus.Cluster` that `end` or the end of a `with` block removes. So does the death of this process.

    kubernetes_version  the version that the cluster serves
    """

    def __init__(
        self,
        *,
        real: bool,
        config: Path | ConfigKeys | ClusterConfig | None = None,
        root: Path = Path(),
        kubernetes_version: str | None = None,
        in_docker: bool = False,
    ) -> None:
        """Start a cluster. `root` is the root directory of the user's project. `in_docker` selects that provider."""
        wanted = config if isinstance(config, ClusterConfig) else load_cluster_config(config, root, kubernetes_version)
        self.kubernetes_version = version_of(wanted)
        real = real and has_real_nodes(wanted)
        in_docker = in_docker and real
        is_rootless = real and not in_docker and os.geteuid() != 0
        if is_rootless or in_docker:  # its API server listens on the host
            wanted = with_overrides(wanted, port=0)
        is_isolated = real and not is_rootless and not in_docker
        self._pull_proxy: PullProxy | None = None
        self._launched = LaunchedCluster(
            lambda address: adapt_config_for_tests(
                with_pull_proxy(wanted, address) if is_isolated else wanted, address, real=real
            ),
            network.create_namespace_with_veth if is_isolated else None,
            rootless=is_rootless,
        )
        self._cleanup: contextlib.ExitStack | None = contextlib.ExitStack()  # what follows the purge; None after it
        try:
            self._cleanup.callback(_guard(self._launched).close)
            self._cleanup.callback(self._launched.forget)
            if self._launched.network:
                self._pull_proxy = PullProxy(wanted, self._launched.network.path)
                self._cleanup.callback(self._pull_proxy.close)
                self._pull_proxy.open_ports()
            self._launched.up("--temporary", in_docker=in_docker)
            super().__init__(self._launched.data_dir)
            self._async._enter_network = self._launched.inside([])
        except BaseException:
            self._remove()
            raise

    def _connect_to_running(self, data_dir: Path) -> None:
        """Replace `__init__` for a running cluster that its owner removes."""
        self.kubernetes_version = version_of(running_config(data_dir))
        self._pull_proxy = self._cleanup = None
        super().__init__(data_dir)

    def end(self) -> None:
        """Stop the cluster and remove all its resources. A forked child only closes its connections."""
        try:
            end_blocks(self.data_dir)
            self.close()
        finally:
            if self._async._pid == os.getpid():
                self._remove()

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        self.end()

    def _remove(self) -> None:
        cleanup, self._cleanup = self._cleanup, None
        if cleanup is not None:
            with cleanup:
                try:
                    self._launched.purge()
                except KeyboardInterrupt:
                    cleanup.pop_all()  # the guardian needs the data directory to repeat the purge
                    raise


def _guard(launched: LaunchedCluster) -> Guardian:
    commands = [launched.inside(launched.command("down", "--purge", "--yes")), ["rm", "-f", str(launched.config)]]
    if launched.namespace:
        commands.append(["ip", "netns", "del", launched.namespace])
    return Guardian(*commands, environment=launched.environment())


def start_on_chosen_nodes[AnyCluster: "TemporaryCluster"](
    cluster_class: type[AnyCluster],
    nodes: str,
    config: Path | ConfigKeys | None = None,
    *,
    root: Path = Path(),
    kubernetes_version: str | None = None,
    docker_obstacle: str = "",
) -> AnyCluster:
    """Start a cluster on the nodes of `choose_nodes`. Raises its errors, ConfigError and CommandFailedError."""
    wanted = load_cluster_config(config, root, kubernetes_version)
    provider = choose_nodes(nodes, wanted, docker_obstacle=docker_obstacle).provider
    return cluster_class(real=provider is not None, config=wanted, in_docker=provider == "docker")


def temporary_cluster(
    config: str | os.PathLike[str] | ConfigKeys | None = None,
    *,
    nodes: Literal["auto", "real", "simulated", "docker"] = "auto",
    kubernetes_version: str | None = None,
) -> TemporaryCluster:
    """Start a cluster in a temporary directory, for use with `with`. Several can run on one machine.

    `config` is a file, its content as a dict, or a name such as "ha". With `nodes="auto"`, the nodes are those of the
    config. With "real", containers run on this machine or else in Docker. With "docker", the nodes are Docker
    containers. With "simulated", none run. `kubernetes_version`, such as "1.34", replaces that of the config.

    Raises RuntimeError if the nodes need containers but none can run, ConfigError for an invalid config,
    and AssertionError with the output of `kubus up` if the cluster does not start.
    """
    path = config if config is None or isinstance(config, Mapping) else Path(config)
    try:
        return start_on_chosen_nodes(TemporaryCluster, nodes, path, kubernetes_version=kubernetes_version)
    except NodesUnavailableError as error:
        raise NodesUnavailableError(with_remedies(f"nodes is {nodes}, but {error}", 'nodes="simulated"')) from None
