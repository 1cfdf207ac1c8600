"""`kubus kind`: kind's command line. Scripts read its output, so the lines that they match are the same as kind's."""

import os
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click
from click.core import ParameterSource

from kubus import progress
from kubus.cli.parameter_types import ANY_TEXT, OPTIONAL_PATH, PathType
from kubus.cli.program.kind_conventions import QUIET_KEY, KindGroup, log
from kubus.cli.shared_options import DATA_DIR_KEY, echo_data, join_cluster_namespaces
from kubus.kind import KindError
from kubus.runtime import release
from kubus.runtime.supervisor.datadir import has_provider
from kubus.runtime.system.architecture import go_architecture

if TYPE_CHECKING:
    from kubus.kind.translation import Translation

KIND_VERSION = "0.32.0"  # the release whose command line this is; scripts compare it with a minimum
NOTHING_TO_LOAD = "No image was loaded, because the nodes are simulated. They run no containers, and need no images."


def _parse_wait(context: click.Context, parameter: click.Parameter, text: str) -> float:
    from kubus.cli.debugging.time import parse_duration_s

    return 0.0 if text == "0" else parse_duration_s(context, parameter, text)


def _is_name_empty() -> bool:
    """Return whether the name is given but empty, as from an unset shell variable. That selects the default name."""
    context = click.get_current_context()
    if context.get_parameter_source("name") is ParameterSource.COMMANDLINE:
        return not context.params["name"]
    return os.environ.get("KIND_CLUSTER_NAME") == ""


name_option = click.option(
    "--name", "-n", envvar="KIND_CLUSTER_NAME", show_envvar=True, callback=lambda _, __, name: name or "kind",
    type=ANY_TEXT, help="Name of the cluster. Default: kind.",
)  # fmt: skip
new_name_option = click.option(
    "--name", "-n", envvar="KIND_CLUSTER_NAME", show_envvar=True, default="",
    help="Name of the cluster. Default: the name in the config, or kind.",
)  # fmt: skip
config_option = click.option("--config", type=OPTIONAL_PATH, default="", help="A kind config, or - for standard input.")
image_option = click.option(
    "--image", default="", help="A node image, such as kindest/node:v1.33.1. Its tag selects the Kubernetes version."
)
set_option = click.option(
    "--set", "overrides", multiple=True, metavar="YAML",
    help="A map of Kubus' config keys. They override $KUBUS_KIND_SETTINGS and the values that come from the kind "
"config. Repeatable.",
)  # fmt: skip
kubeconfig_option = click.option(
    "--kubeconfig", type=OPTIONAL_PATH, default="", help="The file to update instead of $KUBECONFIG or ~/.kube/config."
)
internal_option = click.option(
    "--internal",
    is_flag=True,
    help="Use the API server's address on the Docker network named `kind`. The nodes must be containers.",
)
nodes_option = click.option(
    "--nodes", "node_lists", multiple=True, type=ANY_TEXT,
    help="Nodes that get the images, separated by commas. Default: all.",
)  # fmt: skip


@click.group("kind", cls=KindGroup)
@click.version_option(KIND_VERSION, message="kind version %(version)s")
def command() -> None:
    """Manage clusters with kind's commands and config files."""


@command.command("install")
@click.argument("directory", type=PathType(file_okay=False))
@click.option("--install-missing", is_flag=True, help="Also install the prerequisites of real nodes, with apt.")
def install(directory: Path, install_missing: bool) -> None:
    """Install `kubus kind` as DIRECTORY/kind. Another program of that name is never overwritten."""
    from kubus.kind import script
    from kubus.runtime.system.output_files import own_file_predicate_by_prefix, write_output_file

    path = directory.absolute() / "kind"
    try:
        directory.mkdir(parents=True, exist_ok=True)
        write_output_file(path, script.script(), own_file_predicate_by_prefix(script.HEADER), 0o755)
    except OSError as error:
        raise KindError(f"{path} was not written: {error.strerror}") from error
    if install_missing:
        from kubus.cluster.machine import kubectl, runtime_choice

        if obstacle := runtime_choice.why_real_nodes_cannot_run(True, log):
            raise KindError(obstacle)
        kubectl.install_if_missing(log)
    echo_data(str(path))


@command.command("version")
def version() -> None:
    """Print the versions of kind's command line and of Kubus."""
    echo_data(KIND_VERSION if click.get_current_context().meta.get(QUIET_KEY) else _version_line())


def _version_line() -> str:
    architecture = go_architecture(os.uname().machine)
    return f"kind v{KIND_VERSION} kubus{release.VERSION} {sys.platform}/{architecture}"


@command.command("convert")
@new_name_option
@config_option
@image_option
@set_option
def convert(name: str, config: str, image: str, overrides: Sequence[str]) -> None:
    """Print the Kubus config for a kind config, and start nothing."""
    from kubus.runtime.user_files.writing import dump_yaml

    echo_data(dump_yaml(_translate(name, config, image, overrides).settings), nl=False)


def _translate(name: str, config: str, image: str, overrides: Sequence[str]) -> Translation:
    from kubus.kind import schema, translation
    from kubus.runtime.config import ConfigError
    from kubus.runtime.user_files.files import MAX_SETTINGS_BYTES, UserFileError, read_bytes

    try:
        cluster, problems = schema.DEFAULT_CLUSTER, list[str]()
        if config == "-":
            cluster, problems = schema.parse_cluster(sys.stdin.buffer.read(MAX_SETTINGS_BYTES + 1), "standard input")
        elif config:
            content = read_bytes(Path(config), MAX_SETTINGS_BYTES, allow_pipe=True)
            cluster, problems = schema.parse_cluster(content, config)
        translated = translation.translate(cluster, name, image, os.environ, problems, overrides)
    except (ConfigError, UserFileError) as error:
        raise KindError(str(error)) from error
    except OSError as error:
        raise KindError(f"{error.filename}: {error.strerror}") from error
    for warning in translated.warnings:
        log(f"WARNING: {warning}")
    return translated


@command.group("create")
def create() -> None:
    """Create a cluster."""


@create.command("cluster")
@new_name_option
@config_option
@image_option
@set_option
@kubeconfig_option
@click.option("--retain", is_flag=True, help="Keep the cluster and its logs if it fails to start.")
@click.option(
    "--wait",
    "duration",
    default="0",
    callback=_parse_wait,
    help="Give the nodes at least this long to become ready, such as 5m.",
)
def create_cluster(
    name: str, config: str, image: str, overrides: Sequence[str], kubeconfig: str, retain: bool, duration: float
) -> None:
    """Create a cluster, wait until its nodes are ready, and make the context kind-NAME current."""
    from kubus.cli.program import kind_lifecycle
    from kubus.kind import clusters

    try:
        in_docker = kind_lifecycle.uses_containers()
        translated = _translate(name, config, image, overrides)
        kind_lifecycle.create_cluster(
            translated.name, translated.loaded, kubeconfig, duration, retain=retain, in_docker=in_docker
        )
    except KindError as error:
        raise KindError(f"failed to create cluster: {error}") from error
    if _is_name_empty():
        clusters.record_empty_name(translated.name)
    selection = f" --kubeconfig {shlex.quote(kubeconfig)}" if kubeconfig else ""
    log(f"You can now use your cluster with:\n\nkubectl cluster-info --context kind-{translated.name}{selection}")


@command.group("delete")
def delete() -> None:
    """Delete clusters."""


@delete.command("cluster")
@click.option(
    "--name", "-n", envvar="KIND_CLUSTER_NAME", show_envvar=True, type=ANY_TEXT,
    help="Name of the cluster. Default: kind.",
)  # fmt: skip
@kubeconfig_option
def delete_cluster(name: str | None, kubeconfig: str) -> None:
    """Delete a cluster with its volumes and its context. It is not an error if the cluster does not exist."""
    from kubus.cli.program import kind_lifecycle
    from kubus.kind import clusters

    name = name or "kind"
    if _is_name_empty() and not clusters.has_empty_name(name):  # the script may have meant another cluster
        if clusters.exists(name):
            raise KindError("the name is empty; to delete the default cluster, use --name kind")
        return
    log(f'Deleting cluster "{name}" ...')
    kind_lifecycle.delete_cluster_and_stale_context(name, kubeconfig)


@delete.command("clusters")
@click.argument("names", nargs=-1)
@click.option("--all", "-A", "is_all", is_flag=True, help="Delete all clusters that `kubus kind` created.")
@kubeconfig_option
def delete_clusters(names: Sequence[str], is_all: bool, kubeconfig: str) -> None:
    """Delete several clusters."""
    from kubus.cli.program import kind_lifecycle
    from kubus.kind import clusters

    if not names and not is_all:
        raise KindError("no cluster names provided")
    deleted, failures = [], []
    for name in clusters.cluster_names() if is_all else names:
        try:
            kind_lifecycle.delete_cluster_and_stale_context(name, kubeconfig)
            deleted.append(name)
        except KindError as error:
            failures.append(str(error))
    log(f"Deleted clusters: {kind_lifecycle.quoted_list(deleted)}")
    if failures:
        raise KindError("\n".join(failures))


@command.group("get")
def get() -> None:
    """Print clusters, nodes or a kubeconfig."""


@get.command("clusters")
def get_clusters() -> None:
    """List the clusters that `kubus kind` created."""
    from kubus.kind import clusters

    _print_names(clusters.cluster_names(), "No kind clusters found.")


@get.command("nodes")
@name_option
@click.option("--all-clusters", "-A", is_flag=True, help="List the nodes of all clusters.")
def get_nodes(name: str, all_clusters: bool) -> None:
    """List the nodes of a cluster."""
    from kubus.kind import clusters

    if all_clusters:
        nodes = [node for cluster in clusters.cluster_names() for node in clusters.node_names(cluster)]
        _print_names(nodes, "No kind nodes for any cluster.")
    else:
        _print_names(clusters.node_names(name), f'No kind nodes found for cluster "{name}".')


def _print_names(names: list[str], if_none: str) -> None:
    echo_data("\n".join(names) or if_none, err=not names)


@get.command("kubeconfig")
@name_option
@internal_option
def get_kubeconfig(name: str, internal: bool) -> None:
    """Print the administrator's kubeconfig."""
    from kubus.cli.program import kind_lifecycle

    echo_data(kind_lifecycle.render_kubeconfig(name, internal=internal))


@command.group("export")
def export() -> None:
    """Export a kubeconfig or logs."""


@export.command("kubeconfig")
@name_option
@kubeconfig_option
@internal_option
def export_kubeconfig(name: str, kubeconfig: str, internal: bool) -> None:
    """Add the context kind-NAME to your kubeconfig, and make it current."""
    from kubus.cli.program import kind_lifecycle

    kind_lifecycle.export_kubeconfig(name, kubeconfig, internal=internal)


@export.command("logs")
@click.argument("directory", type=PathType(file_okay=False), required=False)
@name_option
def export_logs(directory: Path | None, name: str) -> None:
    """Copy the logs of all actors and Pods to DIRECTORY, or to a new temporary directory."""
    import tempfile

    from kubus.kind import clusters

    if not (data_dir := clusters.selected_data_dir(name)):
        raise KindError(f'unknown cluster "{name}"')
    if not has_provider(data_dir):
        join_cluster_namespaces(data_dir)  # before any output, because this can start the command again
    directory = directory or Path(tempfile.mkdtemp(prefix="kind-logs-"))
    directory.mkdir(parents=True, exist_ok=True)
    log(f'Exporting logs for cluster "{name}" to:')
    echo_data(str(directory))
    if has_provider(data_dir):
        from kubus.cli.provider.kind import fetched_logs

        with progress.waiting("Copying the logs"), fetched_logs(data_dir) as copy:
            clusters.export_logs(name, copy, directory, _version_line())
    else:
        with progress.waiting("Copying the logs"):
            clusters.export_logs(name, data_dir, directory, _version_line())


@command.group("load")
def load() -> None:
    """Load images into the nodes."""


@load.command("docker-image")
@click.argument("names", nargs=-1, required=True)
@name_option
@nodes_option
def load_docker_image(names: Sequence[str], name: str, node_lists: Sequence[str]) -> None:
    """Load images from Docker, or from the program that $KIND_EXPERIMENTAL_PROVIDER names."""
    from kubus.kind.local_images import saved_images

    data_dir, nodes = _select_nodes(name, node_lists)
    if _has_only_simulated_nodes(data_dir):
        log(NOTHING_TO_LOAD)
        return
    with saved_images(names, data_dir) as archives:
        _import_archives(data_dir, nodes, archives)


@load.command("image-archive")
@click.argument("archive", nargs=-1, required=True, type=PathType(exists=True, dir_okay=False))
@name_option
@nodes_option
def load_image_archive(archive: Sequence[Path], name: str, node_lists: Sequence[str]) -> None:
    """Load all images of OCI or Docker archives."""
    data_dir, nodes = _select_nodes(name, node_lists)
    if _has_only_simulated_nodes(data_dir):
        log(NOTHING_TO_LOAD)
        return
    _import_archives(data_dir, nodes, archive)


def _select_nodes(name: str, node_lists: Sequence[str]) -> tuple[Path, list[str]]:
    from kubus.kind import clusters

    data_dir = clusters.selected_data_dir(name)
    if not data_dir or not (nodes := clusters.nodes_in(data_dir)):
        raise KindError(f'no nodes found for cluster "{name}"')
    selected = [node for names in node_lists for node in names.split(",") if node]
    for node in selected:
        if node not in nodes:
            raise KindError(f'unknown node: "{node}"; the cluster has {", ".join(nodes)}')
    return data_dir, selected or nodes


def _has_only_simulated_nodes(data_dir: Path) -> bool:
    from kubus.cluster.machine.simulate import has_real_nodes
    from kubus.cluster.up.records import recorded_config_if_readable

    config = recorded_config_if_readable(data_dir)
    return config is not None and not has_real_nodes(config)


def _import_archives(data_dir: Path, nodes: list[str], archives: Sequence[Path]) -> None:
    click.get_current_context().meta[DATA_DIR_KEY] = data_dir
    if has_provider(data_dir):
        from kubus.cli.provider.kind import import_archives

        import_archives(data_dir, nodes, archives)
        return
    join_cluster_namespaces(data_dir)
    from kubus.images import image_commands

    for archive in archives:
        try:
            with progress.waiting("Loading the image into the nodes"):
                images = image_commands.import_archive_sync(data_dir, str(archive.absolute()), nodes)
        except image_commands.ImageCommandError as error:
            raise KindError(f"failed to load image: {error}") from error
        for image in images:
            log(f'Image: "{image}" loaded into {", ".join(nodes)}')
