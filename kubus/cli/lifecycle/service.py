"""`kubus service`: install and remove the systemd service that starts the cluster at boot."""

import os
from pathlib import Path

import click

from kubus import progress
from kubus.cli.parameter_types import NODE_NAME, PathType
from kubus.cli.shared_options import data_dir_option, echo, echo_data, exit_on_error, fail, is_rootless_data_dir
from kubus.cluster import exits

PROXY_VARIABLES = ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy")


@click.group("service")
def command() -> None:
    """Let systemd start the cluster at each boot."""


@command.command("install")
@click.option("--config", type=PathType(), help="Cluster config file that the service reads at each start.")
@data_dir_option
@click.option(
    "--only",
    multiple=True,
    type=NODE_NAME,
    metavar="NODE",
    help="Run only this node of the config on this machine. Repeatable.",
)
@click.option("--start", is_flag=True, help="Also start the service, and wait until the cluster is ready.")
@click.option("--print", "only_print", is_flag=True, help="Print the unit instead of installing it.")
def install(config: Path | None, data_dir: Path, only: tuple[str, ...], start: bool, only_print: bool) -> None:
    """Install a systemd service that runs `kubus up`.

    Without --config, the service starts the cluster that last ran in the data directory. Containers keep running when
    the service is stopped or restarted, as they do after `kubus down`. The service takes scheduled snapshots unless the
    config disables them.
    """
    from kubus.cluster.backup import schedule
    from kubus.cluster.machine import service
    from kubus.cluster.up.plan import check_local_nodes, is_config_file, load_for_data_dir, resolve_config_path
    from kubus.cluster.up.records import last_config_path
    from kubus.runtime.config import ConfigError

    data_dir = data_dir.absolute()
    with exit_on_error(ConfigError, status=exits.BAD_CONFIG):
        cluster = load_for_data_dir(config or last_config_path(data_dir), data_dir).value
        check_local_nodes(cluster, only)
    file = resolve_config_path(config) if config is not None else None
    options = ["--config", str(file.absolute() if is_config_file(file) else file)] if file is not None else []
    text = service.render_unit(data_dir, cluster, [*options, *(word for node in only for word in ("--only", node))])
    if not cluster.registry_proxy and any(os.environ.get(name) for name in PROXY_VARIABLES):
        echo(
            "Warning: the service does not inherit the proxy variables of this shell. To pull images through the "
            "proxy, set `registry_proxy` in the config.",
            err=True,
        )
    if only_print:
        if start:
            echo("Warning: --start has no effect with --print, which installs nothing.", err=True)
        echo_data(text, nl=False)
        return
    if is_rootless_data_dir(data_dir):
        fail(
            f"{data_dir} contains a rootless cluster, which the service cannot start because it runs as root; "
            "run `kubus up --detach` after each boot, or install the service as root with another --data-dir"
        )
    with exit_on_error(service.ServiceError), progress.waiting("Waiting for systemd"):
        path = service.install(data_dir, text, start=start)
    echo(f"Installed {path}. The cluster will start at boot.")
    if cluster.takes_snapshots(is_service=True):
        echo(
            f"The service saves scheduled snapshots in "
            f"{schedule.snapshot_directory(data_dir, schedule.snapshot_settings(cluster))}."
        )
    if not start:
        echo(f"To start it now, run: systemctl start {path.stem}")


@command.command("uninstall")
@data_dir_option
def uninstall(data_dir: Path) -> None:
    """Stop the service and remove it.

    The cluster's containers keep running, and its data is not deleted.
    """
    from kubus.cluster.machine import service

    with exit_on_error(service.ServiceError), progress.waiting("Waiting for systemd"):
        path = service.uninstall(data_dir.absolute())
    if path is None:
        fail(f"no systemd service is installed for {data_dir.absolute()}")
    echo(f"Removed {path}.")
