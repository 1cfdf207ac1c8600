"""Options and error handling that several commands share."""

import functools
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn, cast

import click
from click.core import ParameterSource

from kubus.cli import ROUTER_KEY
from kubus.cli.parameter_types import PathType
from kubus.cluster import exits, named_clusters
from kubus.path_checks import is_directory
from kubus.runtime import release
from kubus.runtime.names import InvalidNameError
from kubus.runtime.printable import printable_lines, terminal_columns, wrap
from kubus.runtime.supervisor.datadir import ROOTLESS_DIR, DataDirError, default_data_dir, has_provider, lock_holder_pid
from kubus.runtime.system.user_namespace import is_rootless

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig
    from kubus.runtime.system.output_files import OwnFilePredicate


NAME_KEY = "cluster_name"  # the parameter of --name, and the key of the selected name in click's `Context.meta`
DATA_DIR_KEY = "selected_data_dir"  # in `Context.meta`


def data_dir_option[Function: Callable[..., Any]](function: Function) -> Function:
    """Add --data-dir and --name. The command receives the selected data directory as `data_dir`.

    If the nodes of that cluster are containers, the command runs in them instead.
    """
    function = _in_containers_if_any(function)
    function = click.option(
        "--name",
        NAME_KEY,
        metavar="NAME",
        envvar="KUBUS_NAME",
        show_envvar=True,
        is_eager=True,
        expose_value=False,
        callback=_store_cluster_name,
        help="Name of the cluster. Default: that of kubectl's current context, else `default`.",
    )(function)
    return click.option(
        "--data-dir",
        type=PathType(file_okay=False),
        default=default_data_dir,
        envvar="KUBUS_DATA_DIR",
        show_envvar=True,
        callback=_select_data_dir,
        help="The cluster's data directory, as an alternative to --name.",
    )(function)


def _in_containers_if_any[Function: Callable[..., Any]](function: Function) -> Function:
    @functools.wraps(function)
    def route_and_run(*arguments: Any, **options: Any) -> Any:
        context = click.get_current_context()
        if _is_unselected(context):
            options["data_dir"] = context.params["data_dir"] = _follow_kubectl(context, options["data_dir"])
        if has_provider(options["data_dir"]):
            context.meta[ROUTER_KEY](context, options["data_dir"])
        else:
            _warn_if_package_was_replaced(options["data_dir"])
        try:
            return function(*arguments, **options)
        except Exception as error:
            from kubus.cluster.up.records import LostConfigError  # too slow to import for every command

            if isinstance(error, LostConfigError):
                fail(error.message)
            raise

    return cast(Function, route_and_run)


def _warn_if_package_was_replaced(data_dir: Path) -> None:
    if click.get_current_context().command.name == "down":  # the first half of the remedy
        return
    if (difference := release.describe_replacement(data_dir)) and lock_holder_pid(data_dir):
        echo(
            f"Warning: {difference}. Actors load code on demand, and can fail after their package was replaced. "
            "Restart the cluster with `kubus down` and `kubus up --detach`, or restart its systemd service.",
            err=True,
        )


def _store_cluster_name(context: click.Context, _: click.Parameter, name: str | None) -> None:
    context.meta[NAME_KEY] = name


def _select_data_dir(context: click.Context, _: click.Parameter, data_dir: Path) -> Path:
    """Return the data directory that the options select.

    Options take precedence over variables. $KUBUS_DATA_DIR takes precedence over $KUBUS_NAME, because the pytest plugin
    selects its temporary cluster with that variable before it purges the cluster.
    """
    if context.resilient_parsing or _is_unselected(context):
        return data_dir
    name, source = context.meta[NAME_KEY], context.get_parameter_source("data_dir")
    has_name_option = context.get_parameter_source(NAME_KEY) is ParameterSource.COMMANDLINE
    if has_name_option and source is ParameterSource.COMMANDLINE:
        raise click.UsageError("--name and --data-dir both select a cluster; use only one of them", context)
    try:
        if name is not None and (has_name_option or source is ParameterSource.DEFAULT):
            data_dir = named_clusters.data_dir_for(name)
    except InvalidNameError as error:
        raise click.UsageError(str(error), context) from error
    return _open_data_dir(context, data_dir)


def _is_unselected(context: click.Context) -> bool:
    return context.meta.get(NAME_KEY) is None and context.get_parameter_source("data_dir") is ParameterSource.DEFAULT


def _follow_kubectl(context: click.Context, default: Path) -> Path:
    from kubus.cli.kubectl_context import AmbiguousClusterError, choose_data_dir

    given = {name for name in context.params if context.get_parameter_source(name) is ParameterSource.COMMANDLINE}
    with exit_on_error(AmbiguousClusterError, status=exits.USAGE):
        data_dir, note = choose_data_dir(command_name(context), given, default)
    if note:
        echo(printable_lines(note), err=True, dim=True)
    return _open_data_dir(context, data_dir)


def _open_data_dir(context: click.Context, data_dir: Path) -> Path:
    """Make it the cluster of the command's messages. Exit if only a newer release can open it."""
    if ".." in data_dir.parts:  # after a symbolic link, it has different meanings for Python and for the kernel
        data_dir = Path(os.path.realpath(data_dir))
    if blocking := next(filter(os.path.isfile, (data_dir, *data_dir.parents)), None):
        fail(f"data directory {data_dir}: {blocking} is not a directory")
    context.meta[DATA_DIR_KEY] = data_dir.absolute()
    with exit_on_error(release.IncompatibleDataError):
        release.check_data_dir(data_dir)
    return data_dir


def command_name(context: click.Context) -> str:
    """Return a name such as "snapshot save", also if the user typed an alias."""
    if context.parent is None:
        return ""
    return f"{command_name(context.parent)} {context.command.name}".strip()


def is_rootless_data_dir(data_dir: Path) -> bool:
    """Return whether a data directory belongs to a rootless cluster, even from inside that cluster's namespaces."""
    try:
        return (data_dir / ROOTLESS_DIR).stat().st_uid != 0
    except OSError:  # the command itself reports a missing or inaccessible data directory
        return False


def join_cluster_namespaces(data_dir: Path, *, files_only: bool = False) -> None:
    """Join the namespaces of the cluster's nodes, or exit. `files_only` keeps the host's network and mounts."""
    from kubus.runtime.system import outside_commands

    if command_socket := outside_commands.socket_for(data_dir):
        with exit_on_error(OSError):
            raise SystemExit(outside_commands.repeat_outside(command_socket))
    if not is_rootless() and not is_rootless_data_dir(data_dir):
        if os.geteuid() == 0:
            from kubus.cluster.machine.confinement import undo_ip_netns_mounts

            undo_ip_netns_mounts(data_dir)
        return
    from kubus.cluster.rootless import namespaces

    if namespaces.is_inside(data_dir):
        return
    if is_rootless():
        fail(f"this command runs inside another rootless cluster; exit that cluster's shell to use {data_dir}")
    if (owner := (data_dir / ROOTLESS_DIR).stat().st_uid) != os.geteuid():
        fail(f"{data_dir} contains a rootless cluster of user {owner}; run this command as that user")
    with exit_on_error(namespaces.RootlessError, DataDirError):
        join = namespaces.join_user_namespace if files_only else namespaces.join
        join(data_dir.absolute(), lambda message: echo(message, err=True))


def prepare_real_nodes(
    config: ClusterConfig, data_dir: Path, *, install_missing: bool, report: Callable[[str], None]
) -> str:
    """Return why this user cannot run the config's containers, or "". May create namespaces."""
    from kubus.cluster.machine import runtime_choice

    if os.geteuid() == 0:
        join_cluster_namespaces(data_dir)  # the checks must see the cgroups that `ip netns exec` hides
    with exit_on_error(DataDirError):
        obstacle = runtime_choice.prepare_real_nodes(config, data_dir, install_missing=install_missing, report=report)
    if is_rootless_data_dir(data_dir):
        from kubus.cluster.rootless import namespaces

        click.get_current_context().call_on_close(functools.partial(namespaces.discard_if_unused, data_dir))
    return obstacle


def in_cluster_namespaces[Function: Callable[..., Any]](function: Function) -> Function:
    """Run a command that works with containers or their files in the namespaces of the cluster's nodes."""

    @functools.wraps(function)
    def join_and_run(*arguments: Any, **options: Any) -> Any:
        join_cluster_namespaces(options["data_dir"])
        return function(*arguments, **options)

    return cast(Function, join_and_run)


def output_option[Function: Callable[..., Any]](function: Function) -> Function:
    """Add the --output option to a command whose output contains private keys."""
    return click.option(
        "--output", "-o",
        type=PathType(dir_okay=False),
        help="Write the output to this file with mode 0600. A file that Kubus did not create is never overwritten.",
    )(function)  # fmt: skip


output_format_option = click.option(
    "-o", "--output", type=click.Choice(["table", "json"]), default="table", show_default=True, help="Output format."
)


def format_table(rows: Sequence[Sequence[str]], separator: str = "  ") -> list[str]:
    """Return the lines of a table with left-aligned columns."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [separator.join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows]


def check_output_path(output: Path | None, is_own: OwnFilePredicate) -> None:
    """Exit if writing `output` would overwrite a file that Kubus did not create. Call this before making any change."""
    from kubus.runtime.system.output_files import check_can_overwrite

    if output is None:
        return
    try:
        check_can_overwrite(output, is_own)
    except OSError as error:
        fail(f"{output} was not written: {error.strerror}")
    if not is_directory(output.absolute().parent):
        fail(f"{output} was not written: there is no directory {output.parent}")


def print_or_write(text: str | bytes, output: Path | None, is_own: OwnFilePredicate, mode: int = 0o600) -> None:
    """Print `text`, or write it to `output`. An existing file is replaced only if `is_own` returns True for it."""
    from kubus.runtime.system.output_files import write_output_file

    if output is None:
        click.echo(text, nl=False)
        return
    try:
        write_output_file(output, text, is_own, mode)
    except OSError as error:
        fail(f"{output} was not written: {error.strerror}")


def fail(message: str, status: int = exits.FAILURE) -> NoReturn:
    """Print an error message and exit. It can quote a server or a Pod, so its control codes are shown as text."""
    echo(printable_lines(f"kubus: {message}".expandtabs()), err=True)
    raise SystemExit(status)


@contextmanager
def exit_on_error(*error_types: type[Exception], status: int = exits.FAILURE) -> Iterator[None]:
    """Print the message of an error of these types, and exit."""
    try:
        yield
    except error_types as error:
        fail(str(error), status)


def echo(message: object = "", **options: Any) -> None:
    """Print a message, in which the suggested commands select the cluster of the running command.

    The options are those of `click.secho`.
    """
    echo_wrapped(with_selected_cluster(str(message)), **options)


def echo_wrapped(text: str, **options: Any) -> None:
    """Print text in which a terminal must not break a word."""
    echo_data(wrap(text, terminal_columns(sys.stderr if options.get("err") else sys.stdout)), **options)


def with_selected_cluster(value: Any) -> Any:
    """Select the running command's cluster in the commands that a message, or a JSON document of messages, suggests."""
    if isinstance(value, dict):
        return {key: with_selected_cluster(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [with_selected_cluster(item) for item in value]
    context = click.get_current_context(silent=True)
    data_dir = context.meta.get(DATA_DIR_KEY) if context else None
    return named_clusters.address_cluster(value, data_dir) if data_dir and isinstance(value, str) else value


def echo_data(data: str | bytes, **options: Any) -> None:
    """Print a document or a user's text unchanged."""
    (click.secho if options.keys() - {"err", "nl"} else click.echo)(data, **options)


def require_running_cluster(data_dir: Path) -> tuple[Path, int]:
    """Return the run directory and the supervisor's PID. Exit if the cluster is not running."""
    from kubus.runtime.supervisor.rundir import find_run_dir

    data_dir = Path(os.path.abspath(data_dir))
    pid = lock_holder_pid(data_dir)
    if not pid:
        exit_if_excluded(data_dir)
        fail(named_clusters.describe_not_running(data_dir), exits.NOT_RUNNING)
    return find_run_dir(data_dir), pid


def exit_if_excluded(data_dir: Path) -> None:
    """Exit with the cause if a removal or a reset has excluded this machine, which no start can undo."""
    from kubus.cluster.placement import has_roster, local_nodes
    from kubus.cluster.up.records import recorded_config_if_readable, recorded_local_nodes

    if (config := recorded_config_if_readable(data_dir)) is None:
        return
    from kubus.cluster.control_plane.founders import members_with_data
    from kubus.cluster.up.after_reset import excluded_member_message

    message = excluded_member_message(data_dir, members_with_data(data_dir))
    if not message and has_roster(config):
        from kubus.cluster.control_plane.roster_store import exclusion_message

        nodes = local_nodes(config, recorded_local_nodes(data_dir))
        message = exclusion_message(data_dir, nodes)
        if not message and not any("state" in node.roles for node in nodes.values()) and not lock_holder_pid(data_dir):
            from kubus.cluster.nodes.rejection import describe_rejection

            message = describe_rejection(data_dir, nodes)
    if message:
        fail(message, exits.NOT_RUNNING)


def require_recorded_config(data_dir: Path) -> ClusterConfig:
    """Return the config that the cluster last ran with. Exit if it never ran."""
    from kubus.cluster.up.records import config_if_started

    if config := config_if_started(data_dir):
        return config
    fail(f"no cluster has run on {data_dir}{named_clusters.describe_unknown_name(data_dir)}", exits.NOT_RUNNING)
