"""`kubus fork`: start a copy of the cluster beside it."""

import os
import shlex
import signal
import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus.cli.shared_options import (
    data_dir_option,
    echo,
    fail,
    is_rootless_data_dir,
    join_cluster_namespaces,
    require_recorded_config,
)
from kubus.cluster import named_clusters
from kubus.path_checks import path_exists
from kubus.runtime.names import InvalidNameError
from kubus.runtime.system.user_namespace import is_rootless

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig
    from kubus.cluster.backup.snapshot_restore import RestorePlan


@click.command("fork")
@click.argument("name")
@data_dir_option
@click.option(
    "--allow-shared",
    is_flag=True,
    help="Fork even if both clusters would use the same host paths, host ports, external volumes or addresses.",
)
def command(name: str, data_dir: Path, allow_shared: bool) -> None:
    """Start a copy of the cluster under a new NAME.

    The copy has the objects, volumes and images of the original, and its own ports and networks. The original keeps
    running, but Pods that write to volumes are paused while the volumes are copied. The options --name and --data-dir
    select the original.
    """
    begun = time.monotonic()
    source, target = Path(os.path.abspath(data_dir)), _data_dir_of_copy(name)
    config = _load_original_config(source)
    from kubus.cluster.fork import marker
    from kubus.cluster.fork.forking import ForkError, ForkOptions, fork_cluster

    if marker.is_abandoned(source):
        fail(marker.abandoned_message(source))
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that an unfinished copy is removed
    options = ForkOptions(source, target, config, is_rootless_data_dir(source), allow_shared, _print_to_stderr)
    try:
        plan = fork_cluster(options)
    except ForkError as error:
        fail(f"cannot fork the cluster in {source}: {error}")
    _print_summary(plan, config, time.monotonic() - begun)


def _data_dir_of_copy(name: str) -> Path:
    if name == named_clusters.DEFAULT_NAME:
        raise click.UsageError(f"the name {name} belongs to the default cluster; choose another name for the copy")
    try:
        return named_clusters.data_dir_for(name)
    except InvalidNameError as error:
        raise click.UsageError(str(error)) from error


def _load_original_config(source: Path) -> ClusterConfig:
    """Return the config of the cluster to fork. Exit if there is none, or if it belongs to another user."""
    import msgspec

    if is_rootless():
        fail("this command cannot run inside a rootless cluster; exit that cluster's shell")
    try:
        config = require_recorded_config(source)
        owner = source.stat().st_uid
    except (msgspec.MsgspecError, OSError) as error:
        fail(f"cannot read the config in {source}: {error}")
    if owner != os.geteuid():
        fail(f"{source} belongs to user {owner}; run this command as that user")
    if not is_rootless_data_dir(source):
        join_cluster_namespaces(source)
    return config


def _print_to_stderr(message: str) -> None:
    echo(message, err=True)


def _print_summary(plan: RestorePlan, original: ClusterConfig, seconds: float) -> None:
    from kubus.cluster.keys import kubeconfig, user_kubeconfig
    from kubus.cluster.machine.simulate import has_real_nodes

    target, config, contents = plan.data_dir, plan.config, plan.archive.manifest.inventory
    server = kubeconfig.server_url(target, config, plan.nodes)
    echo(f"Forked in {seconds:.2f} s: {target.name} is ready at {server}.")
    if has_real_nodes(config):
        volumes, images = len(contents.volumes), sum("@" not in name for name in contents.images)
        copied = f"{volumes} volume{'' if volumes == 1 else 's'} and {images} image{'' if images == 1 else 's'}"
        if nodes := sorted({path.partition(":")[0] for path in contents.node_files}):
            copied += f", and the files of node {', '.join(nodes)}"
        echo(f"Copied {copied}. The Pods are starting.")
    for title, old, new in (
        ("Pod IPs", original.network.pod_cidr, config.network.pod_cidr),
        ("Service IPs", original.network.service_cidr, config.network.service_cidr),
        ("Node ports", original.network.node_ports, config.network.node_ports),
        ("Load balancer IPs", ",".join(original.load_balancer.addresses), ",".join(config.load_balancer.addresses)),
    ):
        if new != old.replace(" ", ""):
            echo(f"  {title + ':':<19}{new}" + (f" instead of {old}" if old else ""))
    selection = f"--kubeconfig {shlex.quote(str(kubeconfig.path(target)))}"
    if path_exists(target / user_kubeconfig.MERGE_RECORD):
        selection = f"--context {kubeconfig.context_name(target, config)}"
    echo(f"\n    kubectl {selection} get pods --all-namespaces")
    echo(f"    kubus status --name {target.name}\n    kubus down --purge --name {target.name}\n")
