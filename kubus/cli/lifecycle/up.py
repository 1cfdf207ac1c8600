"""`kubus up`: start the cluster, in the foreground or detached."""

import functools
import shutil
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

import click
from click.core import ParameterSource

from kubus import progress
from kubus.cli.brief_help import BriefCommand
from kubus.cli.parameter_types import ANY_TEXT, KUBERNETES_VERSION, NODE_NAME, PathType
from kubus.cli.shared_options import (
    DATA_DIR_KEY,
    data_dir_option,
    exit_on_error,
    fail,
    join_cluster_namespaces,
    prepare_real_nodes,
)
from kubus.cluster import exits
from kubus.cluster.machine import node_choice
from kubus.runtime.supervisor.datadir import has_provider
from kubus.runtime.system.user_namespace import is_root, is_rootless

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig
    from kubus.cluster.up.report import ConsoleReport
    from kubus.runtime.config import LoadedConfig

    ConfigLoader = Callable[[Path | None], LoadedConfig[ClusterConfig]]

CONFIG_PARAMETERS = ("config", "nodes", "port", "kubernetes_version")
COMMON_OPTIONS = (
    *("--name", "--config", "--detach", "--install-missing", "--nodes", "--simulated-nodes"),
    *("--kubernetes-version", "--provider"),
)
TEMPORARY_SIMULATION = '--simulated-nodes (to pytest, --kubus-nodes simulated; in Python, nodes="simulated")'


@click.command("up", cls=BriefCommand, common=COMMON_OPTIONS)
@click.option(
    "--config",
    type=PathType(),
    help="Cluster config: a YAML file, or the built-in single, stock, docker, ha or simulated.",
)
@data_dir_option
@click.option("--detach", "-d", is_flag=True, help="Run in the background, and return when the cluster is ready.")
@click.option("--quiet", "-q", is_flag=True, help="Print only warnings, errors and other notices.")
@click.option(
    "--install-missing",
    is_flag=True,
    help="Install missing prerequisites, such as containerd and kubectl, with apt. An ordinary user needs sudo.",
)
@click.option(
    "--nodes", type=click.IntRange(1), help="Number of workers. They are simulated if the config has simulated nodes."
)
@click.option("--real-nodes", is_flag=True, help="Fail if the config has no node that runs containers.")
@click.option("--simulated-nodes", is_flag=True, help="Simulate the nodes of the config, so that no containers run.")
@click.option(
    "--port", type=click.IntRange(0, 65535), help="Port of the API server or its load balancer. 0 selects a free port."
)
@click.option(
    "--private-host-paths/--no-private-host-paths",
    default=None,
    help="Give each node its own files and processes, as the config key private_host_paths does. This is the default "
    "only for a temporary cluster.",
)
@click.option("--temporary", is_flag=True, hidden=True, help="Apply the defaults of a temporary cluster.")
@click.option(
    "--only",
    multiple=True,
    type=NODE_NAME,
    metavar="NODE",
    help="Run only this node of the config on this machine. Repeatable.",
)
@click.option(
    "--bundle",
    type=PathType(),
    help="This machine's join bundle, from `kubus bundle create` or `kubus node add`.",
)
@click.option(
    "--join", is_flag=True, help="Join new control-plane nodes to an existing cluster instead of bootstrapping one."
)
@click.option(
    "--kubernetes-version",
    type=KUBERNETES_VERSION,
    help="Kubernetes version, such as 1.33. An existing cluster is upgraded or downgraded to it.",
)
@click.option(
    "--provider",
    type=click.Choice(node_choice.PROVIDERS),
    envvar=node_choice.PROVIDER_VARIABLE,
    show_envvar=True,
    help="Where the nodes of a new cluster run: on this machine, or as Docker containers. The default is native. "
    "On macOS, it is docker.",
)
@click.option(
    "--node-image",
    type=ANY_TEXT,
    metavar="IMAGE",
    help="Image in which the nodes of --provider docker run, as built by `kubus node image`. Default: "
    "$KUBUS_NODE_IMAGE.",
)
def command(data_dir: Path, provider: str | None, node_image: str | None, quiet: bool, **options: Any) -> None:
    """Start the cluster.

    Without --config, the command starts the cluster that last ran in the data directory. In a new data directory, it
    uses the built-in config `single`. Without --detach, it stays in the foreground until you press Ctrl-C.
    \f
    With --bundle, the bundle file provides the config and selects the nodes that run on this machine.

    If this machine cannot run containers, the command fails and says why. With --simulated-nodes, it needs only Python.

    If the config of a new cluster does not set a port or a CIDR, Kubus chooses a free one. With --name, the command
    also adds the context kubus-NAME to your kubeconfig.

    Ctrl-C stops the actors gracefully. Containers keep running, and the next `kubus up` adopts them. With
    --provider docker, however, Ctrl-C also stops the Docker containers in which the nodes run, and therefore all Pods.
    """
    begun = time.monotonic()
    from kubus.cluster.up.notify import create_console_report
    from kubus.cluster.up.plan import load_for_data_dir
    from kubus.node.images import cache_location

    with exit_on_error(ValueError):
        cache_location.check_variable()
    report = create_console_report()
    if quiet:
        progress.enable(None)
    click.get_current_context().with_resource(report.phases)
    report.is_quiet, report.keeps_failed_cluster = quiet, not options["temporary"]
    data_dir = report.data_dir = data_dir.absolute()
    _add_named_context_after_startup(data_dir, report)
    # The choice of the provider needs the config too, which may be a pipe.
    load: ConfigLoader = functools.cache(functools.partial(load_for_data_dir, data_dir=data_dir))
    if options.pop("simulated_nodes"):
        _check_can_simulate(data_dir, provider, options)
        load = functools.cache(_with_simulated_nodes(load))
    if _uses_containers(data_dir, provider, load, options, report):
        _start_in_containers(data_dir, node_image, load, options, report, begun)
    elif node_image is not None:
        fail("--node-image requires --provider docker", exits.USAGE)
    else:
        _start_on_this_machine(data_dir, load, report, begun, **options)


def _check_can_simulate(data_dir: Path, provider: str | None, options: dict[str, Any]) -> None:
    is_typed = click.get_current_context().get_parameter_source("provider") is ParameterSource.COMMANDLINE
    conflicts = {
        "--real-nodes": options["real_nodes"],
        "--bundle": options["bundle"],
        "--provider docker": is_typed and provider == "docker",
    }
    for option in filter(conflicts.get, conflicts):
        fail(f"--simulated-nodes cannot be combined with {option}", exits.USAGE)
    _refuse_simulation_of_real_cluster(data_dir)


def _refuse_simulation_of_real_cluster(data_dir: Path) -> None:
    """Its Jobs, such as backups, would complete without running."""
    if _has_run_containers(data_dir):
        message = f"the cluster in {data_dir} has real nodes; for simulated ones, choose another cluster with --name"
        fail(message, exits.BAD_CONFIG)


def _has_run_containers(data_dir: Path) -> bool:
    from kubus.cluster.machine.simulate import has_real_nodes
    from kubus.cluster.up.records import recorded_config_if_readable

    recorded = recorded_config_if_readable(data_dir)
    return has_provider(data_dir) or (recorded is not None and has_real_nodes(recorded))


def _with_simulated_nodes(load: ConfigLoader) -> ConfigLoader:
    import dataclasses

    from kubus.cluster.machine.simulate import with_simulated_nodes

    return lambda path: dataclasses.replace(load(path), value=with_simulated_nodes(load(path).value))


def _uses_containers(
    data_dir: Path, provider: str | None, load: ConfigLoader, options: dict[str, Any], report: ConsoleReport
) -> bool:
    """The variable and the default apply only to a new cluster with real nodes on one machine."""
    from kubus.cluster.up.records import last_config_path

    if click.get_current_context().get_parameter_source("provider") is ParameterSource.COMMANDLINE:
        if provider == "native" and has_provider(data_dir):
            fail(f"the cluster in {data_dir} runs in containers; choose another one with --name", exits.BAD_CONFIG)
        return provider == "docker"
    if has_provider(data_dir):
        return True
    is_existing = last_config_path(data_dir) or options["bundle"] or options["only"] or options["join"]
    if is_existing or node_choice.preferred_provider() == "native":  # that start can first install what is missing
        return False
    try:
        nodes = "real" if options["real_nodes"] else "auto"
        choice = node_choice.choose_nodes(nodes, _config_for_containers(load, options)[0], data_dir)
    except node_choice.NodesUnavailableError as error:
        if str(error) == node_choice.NO_CONTAINER_RUNTIME:
            fail(str(error), error.status)
        _fail_without_containers(str(error), error.status)
    if choice.obstacle:
        report.note(f"Warning: {choice.obstacle}")
    return choice.provider == "docker"


def _config_for_containers(
    load: ConfigLoader, options: dict[str, Any], existing: ClusterConfig | None = None
) -> tuple[ClusterConfig, bool]:
    """Return the config, and whether the user has chosen the API's port. Exit if the config is invalid."""
    from kubus.cluster.up.kubernetes_version import version_of, with_version
    from kubus.cluster.up.plan import client_port_section, with_absolute_paths, with_overrides
    from kubus.runtime.config import ConfigError, LoadedConfig

    try:
        loaded = LoadedConfig(existing, "") if existing and options["config"] is None else load(options["config"])
        config, version = with_absolute_paths(loaded.value), version_of(existing) if existing else ""
        config = with_version(config, requested=options["kubernetes_version"], existing=version)
        config = with_overrides(config, nodes=options["nodes"], port=options["port"])
    except ConfigError as error:
        fail(str(error), exits.BAD_CONFIG)
    return config, options["port"] is not None or (client_port_section(config), "port") in loaded.lines


def _start_in_containers(
    data_dir: Path,
    image: str | None,
    load: ConfigLoader,
    options: dict[str, Any],
    report: ConsoleReport,
    begun: float,
) -> None:
    from kubus.cli.provider import lifecycle, refusals
    from kubus.cluster.provider import record
    from kubus.cluster.up.kubernetes_version import version_of

    refusals.refuse_if_unavailable(click.get_current_context())
    with lifecycle.exit_on_provider_error():
        existing = record.load(data_dir).requested if has_provider(data_dir) else None
    if existing and options["config"] is None:
        report.progress("No --config given; using the config of the last start.")
    wanted, is_port_fixed = _config_for_containers(load, options, existing)
    if existing and options["config"] is not None:
        _warn_about_dropped_keys(load(options["config"]), wanted, data_dir, report)
    _provide_kubectl(report, version_of(wanted), install_missing=options["install_missing"], is_one_of_many=False)
    # A plain start must not undo a change that another command makes before this one has the lock.
    config = None if existing and all(options[name] is None for name in CONFIG_PARAMETERS) else wanted
    lifecycle.up(data_dir, config, report, begun, image=image, is_port_fixed=is_port_fixed)
    if not options["detach"]:
        lifecycle.stay_in_foreground(data_dir)


def _start_on_this_machine(
    data_dir: Path,
    load: ConfigLoader,
    report: ConsoleReport,
    begun: float,
    *,
    config: Path | None,
    detach: bool,
    install_missing: bool,
    nodes: int | None,
    real_nodes: bool,
    port: int | None,
    private_host_paths: bool | None,
    temporary: bool,
    only: tuple[str, ...],
    bundle: Path | None,
    join: bool,
    kubernetes_version: str | None,
) -> None:
    from kubus.cluster.placement import is_multi_machine
    from kubus.cluster.up.bringup import serve
    from kubus.cluster.up.kubernetes_version import resolve_version, version_of
    from kubus.cluster.up.options import UpOptions
    from kubus.cluster.up.plan import check_local_nodes, with_absolute_paths, with_overrides
    from kubus.cluster.up.records import last_config_path, recorded_local_nodes
    from kubus.cluster.up.temporary_defaults import with_temporary_defaults
    from kubus.runtime.config import ConfigError

    from_bundle = _read_bundle(bundle) if config is None and bundle is not None else None
    recorded_path = last_config_path(data_dir) if config is None and from_bundle is None else None
    try:
        path = config or recorded_path
        requested = with_absolute_paths(
            from_bundle[0] if from_bundle else with_machine_defaults(load(path), data_dir, port, nodes, report)
        )
        requested = resolve_version(requested, data_dir, kubernetes_version, is_from_bundle=from_bundle is not None)
        keeps_nodes = recorded_path is not None or (config is not None and load(path).is_completed)
        wanted = with_overrides(requested, nodes=nodes, port=port, private_host_paths=private_host_paths)
        here = only or (from_bundle[1] if from_bundle else recorded_local_nodes(data_dir) if keeps_nodes else ())
        check_local_nodes(wanted, here)
        if port == 0 and is_multi_machine(wanted) and not temporary:  # the next start would refuse the recorded config
            fail("--port 0: nodes with an `address` need a fixed port, at which other machines find them", exits.USAGE)
    except ConfigError as error:
        hint = "; this is the recorded config of the last start; specify another with --config" if recorded_path else ""
        fail(f"{error}{hint}", exits.BAD_CONFIG)
    _require_nodes(wanted, data_dir, report, install_missing=install_missing, must_be_real=real_nodes)
    if config is not None:
        _warn_about_dropped_keys(load(config), wanted, data_dir, report)
    if temporary:
        wanted = with_temporary_defaults(wanted, data_dir)
    _provide_kubectl(report, version_of(wanted), install_missing=install_missing, is_one_of_many=bool(bundle or here))
    if recorded_path:
        report.progress(f"No --config given; using the config of the last start, {recorded_path}.")
    bundle = bundle.absolute() if bundle is not None else None  # a detached process has a different working directory
    join = join or bool(from_bundle and from_bundle[2])
    up_options = UpOptions(wanted, data_dir, begun, detached=detach, here=here, join=join, bundle=bundle)
    enter_node_namespaces_and_cgroup(wanted, data_dir, report)
    if detach:
        from kubus.cluster.up.detach import run_detached

        raise SystemExit(run_detached(up_options, report))
    raise SystemExit(serve(up_options, report))


def _require_nodes(
    config: ClusterConfig, data_dir: Path, report: ConsoleReport, *, install_missing: bool, must_be_real: bool
) -> None:
    """Exit unless the nodes can run as the config describes them."""
    from kubus.cluster.machine.simulate import describe_simulation, has_real_nodes

    if describe_simulation(config) and not has_real_nodes(config):
        _refuse_simulation_of_real_cluster(data_dir)
    if must_be_real and not has_real_nodes(config):
        fail(f"--real-nodes: {node_choice.NO_CONTAINER_RUNTIME}")
    if config.network.serve_other_hosts and has_real_nodes(config) and not is_root():
        fail("network.serve_other_hosts needs root; without root, use a node's port_mappings", exits.BAD_CONFIG)
    if not (obstacle := prepare_real_nodes(config, data_dir, install_missing=install_missing, report=report.note)):
        return
    if _has_run_containers(data_dir):
        fail(node_choice.with_remedies(obstacle, "--simulated-nodes and another --name"))
    _fail_without_containers(obstacle, suggests_docker=sys.platform == "linux" and bool(shutil.which("docker")))


def _fail_without_containers(obstacle: str, status: int = exits.FAILURE, *, suggests_docker: bool = False) -> NoReturn:
    context = click.get_current_context()
    if context.params["temporary"]:
        context.meta.pop(DATA_DIR_KEY, None)  # the suggested commands must not select a directory that will be gone
        fail(node_choice.with_remedies(obstacle, TEMPORARY_SIMULATION), status)
    docker = "\nFor real nodes in Docker containers, pass --provider docker." if suggests_docker else ""
    fail(node_choice.with_remedies(obstacle) + docker, status)


def _warn_about_dropped_keys(
    loaded: LoadedConfig[ClusterConfig], config: ClusterConfig, data_dir: Path, report: ConsoleReport
) -> None:
    """A short config looks like an addition to the last one, but replaces it."""
    from kubus.cluster.up.default_nodes import dropped_keys, existing_config
    from kubus.runtime.config import ConfigError

    try:
        existing = existing_config(data_dir)
    except ConfigError:  # a complete config is the remedy for a damaged record
        return
    if existing and (keys := dropped_keys(existing, config, loaded.lines)):
        report.note(
            f"Warning: these settings return to their defaults, because {loaded.source} lacks them: {', '.join(keys)}."
        )


def _provide_kubectl(report: ConsoleReport, version: str, *, install_missing: bool, is_one_of_many: bool) -> None:
    from kubus.cluster.machine import kubectl

    if install_missing:
        kubectl.install_if_missing(report.note, version)
    elif not is_one_of_many and (problem := kubectl.describe_problem(version)):
        report.note(problem)


def _add_named_context_after_startup(data_dir: Path, report: ConsoleReport) -> None:
    """Arrange for a named cluster's context to be added to the user's kubeconfig if the cluster keeps running."""
    from kubus.cluster.named_clusters import cluster_name
    from kubus.cluster.up.notify import SystemdNotifyReport

    if cluster_name(data_dir) and not isinstance(report, SystemdNotifyReport):
        from kubus.cluster.keys.user_kubeconfig import add_named_cluster_context

        report.on_running = lambda: add_named_cluster_context(data_dir, report.note)


def with_machine_defaults(
    loaded: LoadedConfig[ClusterConfig], data_dir: Path, port: int | None, nodes: int | None, report: ConsoleReport
) -> ClusterConfig:
    """Choose the ports, CIDRs, exposure and process count that a config omits. Raises ConfigError."""
    from kubus.cluster.up.apiserver_processes import with_default_processes
    from kubus.cluster.up.exposure import with_exposure
    from kubus.cluster.up.free_settings import PortAndCidrReservations, with_free_ports_and_cidrs
    from kubus.cluster.up.plan import client_port_section, with_overrides
    from kubus.cluster.up.pool_nodes import node_names
    from kubus.cluster.up.records import recorded_config_if_readable, with_recorded_original
    from kubus.runtime.system.capacity import usable_cores

    config = with_exposure(with_overrides(loaded.value, port=port), recorded_config_if_readable(data_dir))
    config = with_recorded_original(config, data_dir)
    if ("apiserver", "processes") not in loaded.lines:
        config = with_default_processes(config, nodes or len(node_names(config)), usable_cores())
    set_keys = [*loaded.lines, *([(client_port_section(loaded.value), "port")] if port is not None else [])]
    reservations = click.get_current_context().with_resource(PortAndCidrReservations())
    return with_free_ports_and_cidrs(config, set_keys, data_dir, reservations, report.note)


def enter_node_namespaces_and_cgroup(config: ClusterConfig, data_dir: Path, report: ConsoleReport) -> None:
    """Enter the namespaces and cgroup in which the nodes will run, and report the features that Pods will lack."""
    from kubus.cluster.machine import confinement
    from kubus.cluster.machine.simulate import has_real_nodes

    join_cluster_namespaces(data_dir)
    if is_rootless():
        report.note("Running without root. Node, Pod and Service IPs are reachable only through `kubus shell`.")
    if has_real_nodes(config):
        try:
            confinement.prepare_cgroups(report.note, report.progress)
        except OSError as error:
            fail(f"cannot enable the cgroup controllers of this container: {error}")


def _read_bundle(bundle: Path) -> tuple[ClusterConfig, tuple[str, ...], bool] | None:
    """Return a bundle's config, its nodes and whether they join a datastore, or None if it contains no config."""
    from kubus.cluster.keys.machine_bundle import BundleError, parse_bundle
    from kubus.runtime.user_files.files import UserFileError, read_bytes

    try:
        found = parse_bundle(read_bytes(bundle))  # not a pipe, because the start reads it again
    except UserFileError as error:
        fail(str(error), exits.BAD_CONFIG)
    except (BundleError, OSError) as error:
        fail(f"{bundle}: {error}", exits.BAD_CONFIG)
    return (found.config, tuple(found.nodes), found.join is True) if found.config is not None else None
