"""`kubus image`: manage container images without a registry."""

import os
import signal
import sys
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus.cli.nodes.image_cache import cache
from kubus.cli.nodes.image_prune import MIB, prune
from kubus.cli.parameter_types import PathType
from kubus.cli.shared_options import (
    data_dir_option,
    echo,
    exit_on_error,
    fail,
    in_cluster_namespaces,
    is_rootless_data_dir,
    join_cluster_namespaces,
)
from kubus.cluster import exits
from kubus.path_checks import is_regular_file
from kubus.runtime.supervisor.datadir import lock_holder_pid

if TYPE_CHECKING:
    from kubus.images.logins import Logins
    from kubus.runtime.objects import Object


class ImageCommandGroup(click.Group):
    """A group that accepts `load`, the name that Docker and minikube use, as an alias of `import`."""

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        return super().get_command(ctx, "import" if cmd_name == "load" else cmd_name)


@click.group("image", cls=ImageCommandGroup)
def command() -> None:
    """Build, import, list and remove the nodes' images."""


@command.command("build")
@click.argument("folder", type=PathType(file_okay=False, exists=True))
@click.argument("name", required=False)
@data_dir_option
@click.option(
    "--tag", "-t", "tags", multiple=True, metavar="NAME", help="Another way to pass NAME, as in `docker build`."
)
@click.option(
    "--file",
    "-f",
    type=PathType(dir_okay=False),
    help="Path of the Dockerfile. Default: FOLDER/Dockerfile.",
)
@click.option(
    "--build-arg",
    "arguments",
    multiple=True,
    metavar="NAME=VALUE",
    help="Set a Dockerfile ARG. Without VALUE, the environment variable NAME is used.",
)
@click.option(
    "--secret",
    "secrets",
    multiple=True,
    metavar="id=ID,src=FILE",
    help="A secret for `RUN --mount=type=secret`. Use `env=NAME` instead of `src` for an environment variable.",
)
@click.option("--target", default="", metavar="STAGE", help="The Dockerfile stage to build. Default: the last stage.")
@click.option("--no-cache", is_flag=True, help="Execute every instruction, even if its result is cached.")
@click.option(
    "--output",
    "-o",
    type=PathType(dir_okay=False),
    help="Write an archive instead of importing the image.",
)
@click.option(
    "--restart/--no-restart",
    default=None,
    help="Restart the workloads that run an earlier build of the image. By default, the command asks in a terminal, "
    "and otherwise only lists these workloads.",
)
@click.option("--watch", is_flag=True, help="Build again whenever a file changes, until you press Ctrl-C.")
def build(
    folder: Path,
    name: str | None,
    data_dir: Path,
    tags: tuple[str, ...],
    file: Path | None,
    arguments: tuple[str, ...],
    secrets: tuple[str, ...],
    target: str,
    no_cache: bool,
    output: Path | None,
    restart: bool | None,
    watch: bool,
) -> None:
    """Build an image from FOLDER and import it into every node.

    Base images are pulled if no node has them. RUN instructions run in a container on a node of this machine. A
    directory without a Dockerfile becomes an image of its files. The command prints the image's name and ID.
    """
    name = image_name(name, tags)
    if watch:
        from kubus.cli.nodes.image_watch import build_after_each_edit

        build_after_each_edit(folder, file, has_output=output is not None)
    logins = fetch_logins(folder, file, arguments, target) if is_rootless_data_dir(data_dir) else None
    join_cluster_namespaces(data_dir)
    from kubus.images import build_command

    if restart and output is not None:
        fail("--restart has no effect with --output, because the nodes do not get the image", exits.USAGE)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the build also cleans up on SIGTERM
    with exit_on_error(build_command.ImageCommandError):
        image_id = build_command.build_image(
            data_dir.absolute(),
            folder,
            name,
            dockerfile=file,
            arguments=_parse_build_args(arguments),
            target=target,
            output=output,
            use_cache=not no_cache,
            secrets=secrets,
            logins=logins,
            warn=lambda message: echo(f"warning: {message}", err=True),
        )
    echo(f"{name}  {image_id}")
    if output is None:
        _warn_about_latest_tag(name)
        if restart or lock_holder_pid(data_dir):  # Docker runs without the cluster
            restart_outdated_workloads(data_dir, name, image_id, restart)


def image_name(name: str | None, tags: Sequence[str]) -> str:
    """Return the name that was given as the argument or with --tag, or exit."""
    names = {*tags} if name is None else {name, *tags}
    if not names:
        fail("the image needs a name; pass NAME or --tag NAME", exits.USAGE)
    if len(names) > 1:
        fail("a build gives the image one name; build again for each further name", exits.USAGE)
    return names.pop()


def fetch_logins(folder: Path, file: Path | None, arguments: Sequence[str], target: str) -> Logins:
    """Return the user's credentials for the base images of a build, or exit."""
    from kubus.images.dockerfile import load_dockerfile
    from kubus.images.errors import BuildError
    from kubus.images.logins import logins_for

    if file is not None and not is_regular_file(file):  # a pipe can be read only once
        return {}
    with exit_on_error(BuildError, OSError):
        return logins_for(load_dockerfile(folder, file, _parse_build_args(arguments), target))


def _warn_about_latest_tag(name: str) -> None:
    from kubus.images.workloads import latest_tag_warning

    if warning := latest_tag_warning(name):
        echo(warning, err=True)


def restart_outdated_workloads(data_dir: Path, name: str, image_id: str, restart: bool | None) -> None:
    """Report the workloads that run an earlier build of an image, and restart them if the user agrees."""
    if restart is False:
        return
    import asyncio

    from kubus.api.client import ApiClient
    from kubus.api.errors import ApiError
    from kubus.bus.errors import BusError
    from kubus.cli.running_cluster import run_with_api_client
    from kubus.cluster.client.method_calls import NotRunning
    from kubus.images import workloads

    try:
        found, pulling = workloads.outdated_workloads(asyncio.run(_list_pods(data_dir.absolute())), name, image_id)
    except (ApiError, BusError) as error:  # a worker machine may not list Pods, and the control plane may be down
        if restart:
            fail(error.message, exits.NOT_RUNNING if isinstance(error, NotRunning) else exits.FAILURE)
        echo(f"Warning: cannot check which workloads use {name}: {error.message}", err=True)
        return
    for workload in pulling:
        echo(f"Warning: {workload} has imagePullPolicy Always, so it does not use this build.", err=True)
    outdated: list[workloads.Workload] = []
    for workload in found:
        if workload.kind in workloads.RESOURCE_BY_KIND:
            outdated.append(workload)
        else:
            echo(f"{workload} does not run this build yet. To update it, delete and recreate it.", err=True)

    async def restart_outdated(api: ApiClient) -> None:
        for workload in outdated:
            await workloads.restart_workload(api, workload)
            echo(f"Restarted {workload}.", err=True)

    if outdated and (restart or _confirm_restart(", ".join(map(str, outdated)))):
        run_with_api_client(data_dir, restart_outdated)


async def _list_pods(data_dir: Path) -> list[Object]:
    """Raises ApiError or BusError."""
    from kubus.api.client import ApiClient
    from kubus.cluster.client.connection import create_async_client, load_actor_directory, open_run_dir

    with open_run_dir(data_dir) as run_dir, closing(create_async_client(data_dir)) as client:
        api = ApiClient(client, load_actor_directory(data_dir, run_dir).work_of_role("apiserver"))
        return list((await api.list("pods"))["items"])


def _confirm_restart(workloads: str) -> bool:
    echo(f"These workloads do not run this build yet: {workloads}.", err=True)
    if sys.stdin and sys.stdin.isatty() and sys.stderr.isatty():
        return click.confirm("Restart them?", err=True)
    echo("To restart them, repeat the build with --restart.", err=True)
    return False


def _parse_build_args(options: Sequence[str]) -> dict[str, str]:
    """Parse the --build-arg options. SOURCE_DATE_EPOCH and names without a value are read from the environment."""
    arguments = {}
    for option in ("SOURCE_DATE_EPOCH", *options):
        name, has_value, value = option.partition("=")
        if not name:
            fail(f"--build-arg {option}: the name is empty; use NAME=VALUE")
        if has_value or name in os.environ:
            arguments[name] = value if has_value else os.environ[name]
    return arguments


@command.command("import")
@click.argument("archive", metavar="SOURCE", type=PathType(allow_dash=True, readable=False, path_type=str))
@data_dir_option
@in_cluster_namespaces
def import_archive(archive: str, data_dir: Path) -> None:
    """Import an image into every node.

    SOURCE is an OCI or Docker image archive, which may be compressed. It can be a file, a pipe, or `-` for the standard
    input. If no such file exists, SOURCE is the name of an image in the local Docker daemon.
    """
    from kubus.images import image_commands

    with exit_on_error(image_commands.ImageCommandError):
        names = image_commands.import_archive_sync(data_dir.absolute(), archive)
    for name in names:
        echo(name)
        _warn_about_latest_tag(name)


@command.command("list")
@data_dir_option
@in_cluster_namespaces
def list_images(data_dir: Path) -> None:
    """List the images of every node."""
    from kubus.images import image_commands

    with exit_on_error(image_commands.ImageCommandError):
        rows = image_commands.list_images_sync(data_dir.absolute())
    width = max((len(row.name) for row in rows), default=0)
    for row in rows:
        echo(f"{row.node}  {row.name.ljust(width)}  {row.size_bytes / MIB:8.1f} MiB  {row.id[:19]}")


@command.command("remove")
@click.argument("names", nargs=-1, required=True)
@data_dir_option
@click.option("--force", is_flag=True, help="Also remove the pause image and images that containers use.")
@in_cluster_namespaces
def remove_images(names: tuple[str, ...], data_dir: Path, force: bool) -> None:
    """Remove images from every node.

    If you name a tag, only that tag is removed, and the image is removed together with its last tag. If you name an ID,
    the image is removed with all its names. An image that a running or stopped container uses is removed only with
    --force. On a node that uses Docker, --force has no effect.
    """
    from kubus.images import image_commands

    with exit_on_error(image_commands.ImageCommandError):
        rows = image_commands.remove_images_sync(data_dir.absolute(), names, force=force)
    for row in rows:
        echo(f"{row.node}  {row.name}")


command.add_command(prune)
command.add_command(cache)
