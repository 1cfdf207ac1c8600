"""`kubus list`: list the default cluster and the named clusters."""

import json
import os
from pathlib import Path

import click

from kubus.cli.shared_options import echo, echo_data, format_table, output_format_option
from kubus.cluster.named_clusters import clusters_directory, find_clusters
from kubus.path_checks import find_paths, is_directory
from kubus.runtime.supervisor.datadir import default_data_dir, has_provider, lock_holder_pid

COLUMNS = {
    "name": "NAME",
    "status": "STATUS",
    "runtime": "RUNTIME",
    "server": "SERVER",
    "context": "CONTEXT",
    "data_dir": "DATA DIRECTORY",
}


@click.command("list")
@output_format_option
def command(output: str) -> None:
    """List your clusters.

    The list contains the default cluster and the clusters that were created with --name, whether they are running or
    stopped. It does not contain clusters in other data directories.
    """
    clusters = [_describe_cluster(name, data_dir) for name, data_dir in find_clusters().items()]
    for path in (default_data_dir(), *find_paths(clusters_directory(), "*/")):
        if is_directory(path) and not os.access(path, os.R_OK | os.X_OK):
            echo(f"Warning: {path} may contain a cluster, but you have no access to it.", err=True)
    if output == "json":
        echo_data(json.dumps(clusters, indent=2))
    elif not clusters:
        echo("No clusters found. Create one with `kubus up` or `kubus up --name NAME`.", err=True)
    else:
        rows = [[*COLUMNS.values()], *([cluster[key] or "-" for key in COLUMNS] for cluster in clusters)]
        echo("\n".join(format_table(rows, separator="   ")))


def _describe_cluster(name: str, data_dir: Path) -> dict[str, str]:
    """Return a cluster's row in `kubus list`. Values that cannot be read from its data directory are empty."""
    from kubus.cluster.keys import kubeconfig
    from kubus.cluster.up.records import recorded_config_if_readable, recorded_local_nodes
    from kubus.runtime.config import ConfigError

    status = "Running" if lock_holder_pid(data_dir) else "Stopped"
    if has_provider(data_dir):
        from kubus.cli.provider.lifecycle import describe_status

        status = describe_status(data_dir)
    row = dict.fromkeys(COLUMNS, "") | {"name": name, "status": status, "data_dir": str(data_dir)}
    try:
        if (config := recorded_config_if_readable(data_dir)) is not None:
            nodes = [*config.nodes.values(), *(pool.node for pool in config.pools.values())]
            row["runtime"] = ",".join(sorted({node.runtime for node in nodes if "kubelet" in node.roles}))
            row["context"] = kubeconfig.context_name(data_dir, config)
            row["server"] = kubeconfig.server_url(data_dir, config, recorded_local_nodes(data_dir))
    except (ConfigError, OSError, kubeconfig.EndpointUnknownError) as error:
        echo(f"Warning: cannot read all details of the cluster {name}: {error}", err=True)
    return row
