"""The notice and the confirmation that precede the deletion of volume data."""

import sys
from collections.abc import Collection
from pathlib import Path

import click

from kubus.cli.shared_options import Function, fail
from kubus.runtime.supervisor.datadir import LOCK_FILE


def yes_option(function: Function) -> Function:
    """Add --yes."""
    return click.option("--yes", "-y", is_flag=True, help="Do not ask before deleting volume data.")(function)


def confirm_volume_deletion(data_dir: Path, *, yes: bool, only: Collection[str] | None = None) -> None:
    """Print the volumes of this machine that are about to be deleted. On a terminal, exit unless the user agrees.

    Args:
        data_dir: The data directory that holds the volumes.
        yes: Whether to skip the question.
        only: The names of the PersistentVolumes that will be deleted. None means all.
    """
    from kubus.api.machine.volume_store import VOLUMES
    from kubus.cluster.backup import inventory

    directory = data_dir / VOLUMES
    try:
        if not (data_dir / LOCK_FILE).exists():
            return
        sizes = {name: size for name, size in inventory.volume_sizes(data_dir).items() if only is None or name in only}
        claims = inventory.recorded_claims(data_dir)
    except OSError as error:
        fail(f"cannot list the volumes in {directory}: {error.strerror}")
    for name in [name for name in sizes if (directory / name).resolve().parent != data_dir.resolve() / VOLUMES]:
        click.echo(f"The data of volume {name} stays in {(directory / name).resolve()}.", err=True)
        del sizes[name]
    if not sizes:
        return
    count = f"{len(sizes)} volume{'' if len(sizes) == 1 else 's'}"
    click.echo(f"This deletes the data of {count} in {directory}:", err=True)
    click.echo("\n".join(inventory.format_size_lines(sizes, claims)), err=True)
    if yes or not (sys.stdin and sys.stdin.isatty() and sys.stderr.isatty()):
        return
    click.echo("`kubus snapshot save FILE --volumes` saves this data.", err=True)
    if not click.confirm("Delete it?", err=True):
        fail("canceled; nothing was stopped or deleted")
