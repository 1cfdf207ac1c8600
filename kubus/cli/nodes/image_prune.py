"""`kubus image prune`: remove old builds."""

import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus.cli.parameter_types import PathType
from kubus.cli.shared_options import data_dir_option, echo, exit_on_error, fail, in_cluster_namespaces
from kubus.cluster import exits

if TYPE_CHECKING:
    from kubus.api.client import ApiClient
    from kubus.images.prune_plan import Decision
    from kubus.runtime.objects import Object

MIB = 1024 * 1024


@click.command("prune")
@click.argument("repositories", nargs=-1)
@data_dir_option
@click.option(
    "--keep",
    type=click.IntRange(min=0),
    default=1,
    show_default=True,
    metavar="N",
    help="Keep the N images of each repository that were built or imported last.",
)
@click.option("--ignore-history", is_flag=True, help="Also remove images that only `kubectl rollout undo` needs.")
@click.option("--cache", is_flag=True, help="Also delete the build cache.")
@click.option("--dry-run", is_flag=True, help="Print what would be removed, and change nothing.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option(
    "--workloads",
    type=PathType(dir_okay=False, exists=True),
    help="Read the cluster's workloads from this file, which is a List in JSON. Use this on a worker machine, "
    "which is not allowed to list workloads.",
)
@in_cluster_namespaces
def prune(
    repositories: tuple[str, ...],
    data_dir: Path,
    keep: int,
    ignore_history: bool,
    cache: bool,
    dry_run: bool,
    yes: bool,
    workloads: Path | None,
) -> None:
    """Remove old built and imported images from every node.

    REPOSITORIES are image names without a tag. If you name none, the command prunes all repositories, and in a terminal
    it first asks for confirmation. If a later build has taken over an image's name, the older image still belongs to
    that repository. An image stays if a container or a Pod refers to it, or if a workload's template or revision
    history does. The command does not look for references in custom resources or Dockerfiles.
    """
    import asyncio

    from kubus.images.image_commands import ImageCommandError
    from kubus.images.prune_command import prune_images
    from kubus.images.prune_plan import Selection

    data_dir, selection = data_dir.absolute(), Selection(list(map(_parse_repository, repositories)), keep)

    def run(dry_run: bool, confirmed: list[Decision] | None = None) -> list[Decision]:
        needed, report = _find_needed(data_dir, workloads, ignore_history), partial(_print_decision, dry_run=dry_run)
        return asyncio.run(prune_images(data_dir, selection, needed, report, dry_run=dry_run, confirmed=confirmed))

    asks = not (repositories or yes or dry_run) and bool(sys.stdin and sys.stdin.isatty() and sys.stderr.isatty())
    with exit_on_error(ImageCommandError, OSError):
        if cache and not asks:  # first, because a runtime on a full disk needs space to record a removal
            _prune_cache(data_dir, dry_run)
        plan = run(dry_run or asks)
        removes = not all(decision.reason_to_keep for decision in plan)
        if not removes:
            echo("No image to remove.", err=True)
        elif asks and not click.confirm("These images cannot be pulled again. Remove them?", err=True):
            fail("canceled; nothing was removed")
        if cache and asks:
            _prune_cache(data_dir, dry_run)
        if removes and asks:
            run(False, plan)  # decides again, because the cluster has kept running


def _parse_repository(text: str) -> str:
    from kubus.node.images.image_names import full_repository_of, is_valid_reference, split_reference

    if not is_valid_reference(text) or split_reference(text)[0] != text:
        fail(f"{text!r} is not an image name without a tag; to remove one tag, use `kubus image remove`", exits.USAGE)
    return full_repository_of(text)


def fetch_workloads(data_dir: Path) -> list[Object]:
    """Return the cluster's objects that can name an image, or exit."""
    from kubus.api.errors import ApiError
    from kubus.bus.errors import BusError
    from kubus.cli.running_cluster import run_with_api_client
    from kubus.images.prune_command import list_workloads

    async def fetch(api: ApiClient) -> list[Object]:
        try:
            return await list_workloads(api)
        except (ApiError, BusError) as error:
            return fail(f"cannot find out which images the workloads need: {error.message}. {_workloads_advice()}")

    return run_with_api_client(data_dir, fetch)


def _workloads_advice() -> str:
    from kubus.images.prune_plan import WORKLOAD_KINDS

    command = f"kubectl get {','.join(WORKLOAD_KINDS).lower()} -A -o json"
    return f"For a worker machine, run `{command}` on a control-plane machine, and pass its output with --workloads"


def _find_needed(data_dir: Path, file: Path | None, ignore_history: bool) -> dict[str, str]:
    import orjson

    from kubus.api.errors import DATA_ERRORS
    from kubus.images.prune_plan import needed_references

    if file is None:
        return needed_references(fetch_workloads(data_dir), ignore_history=ignore_history)
    try:
        return needed_references(orjson.loads(file.read_bytes())["items"], ignore_history=ignore_history)
    except DATA_ERRORS as error:
        return fail(f"{file} is not a JSON List of workloads ({error!r}). {_workloads_advice()}")


def _print_decision(decision: Decision, dry_run: bool) -> None:
    names = ", ".join(decision.names) or decision.image.id[:19]
    if decision.reason_to_keep:
        echo(f"{decision.node}  kept {names}: {decision.reason_to_keep}", err=True)
    else:
        size = "the image has other names" if decision.has_other_names else f"{decision.image.size_bytes / MIB:.1f} MiB"
        echo(f"{decision.node}  {'would remove' if dry_run else 'removed'} {names} ({size})")


def _prune_cache(data_dir: Path, dry_run: bool) -> None:
    from kubus.images.stale_builds import clear_builds_directory

    try:
        size_bytes = clear_builds_directory(data_dir, dry_run=dry_run)
    except BlockingIOError:
        echo("kept the build cache: a build or an import is running", err=True)
    else:
        echo(f"{'would remove' if dry_run else 'removed'} the build cache ({size_bytes / MIB:.1f} MiB)")
