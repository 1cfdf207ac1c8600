"""`kubus member reset`: continue with one member after the loss of quorum."""

import contextlib
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus import progress
from kubus.cli.admin_lock import Scope, admin_lock
from kubus.cli.shared_options import data_dir_option, echo, fail, require_recorded_config
from kubus.cluster import exits
from kubus.runtime.supervisor.datadir import DataDir, DataDirError, DataDirInUseError

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig
    from kubus.cluster.control_plane.reset_record import ResetRecord


@click.command("reset")
@data_dir_option
@click.option("--yes", "-y", is_flag=True, help="Skip the confirmation prompt.")
def command(data_dir: Path, yes: bool) -> None:
    """Recover from a permanent loss of quorum.

    The datastore restarts from this machine's copy. Run this command after `kubus down` on a control-plane machine that
    still has its data. The command fails if the datastore still has a quorum. The previous data is kept under
    DATA/replaced/. If the command is interrupted, run it again.
    """
    from kubus.actors.state.snapshots.offline import UnreadableStateError
    from kubus.bus import BadKeys
    from kubus.cluster.control_plane import reset
    from kubus.cluster.up.records import recorded_local_nodes

    data_dir = data_dir.absolute()
    with admin_lock(data_dir, Scope.MACHINE):
        config = require_recorded_config(data_dir)
        try:
            with contextlib.closing(DataDir(data_dir)):
                _reset_to_single_member(data_dir, config, recorded_local_nodes(data_dir), yes=yes)
        except DataDirInUseError as error:
            fail(f"{error}. Stop it with `kubus down` first; containers keep running", exits.IN_USE)
        except (reset.ResetError, DataDirError) as error:
            fail(str(error))
        except (OSError, BadKeys, UnreadableStateError) as error:
            fail(f"the reset did not finish: {error}. Fix the cause and run `kubus member reset` again")


def _reset_to_single_member(data_dir: Path, config: ClusterConfig, here: tuple[str, ...], *, yes: bool) -> None:
    from kubus.cluster.control_plane import reset, reset_record

    record = reset_record.read(data_dir)
    if record is None or record.is_finished:
        plan = reset.plan_reset(data_dir, config, here)
        if not plan.lost:
            echo(f"{plan.survivor} is already the only member. Nothing was changed.")
            return
        echo(f"{plan.survivor} continues alone, with its data at revision {plan.revision}.")
        echo(f"{', '.join(plan.lost)} will be removed. Writes that {plan.survivor} did not receive are lost.")
        if not yes and sys.stdin.isatty() and not click.confirm("Reset the cluster?"):
            fail("nothing was changed")
        with progress.waiting("Copying the datastore"):
            record = reset.begin_reset(data_dir, plan)
    with progress.waiting("Resetting the datastore"):
        reset.finish_reset(data_dir, record)
    _print_next_steps(data_dir, record, config)


def _print_next_steps(data_dir: Path, record: ResetRecord, config: ClusterConfig) -> None:
    nodes = [name.partition("@")[2] for name in record.lost]
    has_local_members = any(node in config.nodes and node not in record.fenced_nodes for node in nodes)
    echo(f"The reset is complete. The previous data is in {data_dir / record.copy}.")
    echo(f"Start the cluster with `kubus up{' --join' if has_local_members else ''}`.")
    if elsewhere := [node for node in record.fenced_nodes if node in config.nodes]:
        echo(
            f"To replace {', '.join(elsewhere)}, run `kubus bundle create NODE --replace -o FILE` here, "
            "then `kubus up --bundle FILE --join` on that machine."
        )
