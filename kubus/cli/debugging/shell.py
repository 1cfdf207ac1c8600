"""`kubus shell`: run a command in the network of the cluster's nodes, or inside one node."""

import os
import signal
from pathlib import Path

import click

from kubus.cli.parameter_types import NODE_NAME
from kubus.cli.shared_options import data_dir_option, fail, join_cluster_namespaces, require_running_cluster

COMMAND_NOT_FOUND, COMMAND_NOT_EXECUTABLE = 127, 126  # the exit statuses of a POSIX shell
DEFAULT_SHELL = "/bin/sh"


@click.command("shell", context_settings={"allow_interspersed_args": False})
@click.argument("words", metavar="[COMMAND]...", nargs=-1)
@click.option("--node", type=NODE_NAME, help="Run the command inside this node, with its files, host name and network.")
@data_dir_option
def command(words: tuple[str, ...], node: str | None, data_dir: Path) -> None:
    """Run a command in the Pod network, or inside a node.

    Without COMMAND, it starts your shell. The addresses of a rootless cluster exist only in the cluster's network
    namespace, so the command runs in that namespace, as user ID 0. For any other cluster, the command runs on the host.
    """
    data_dir = data_dir.absolute()
    require_running_cluster(data_dir)
    join_cluster_namespaces(data_dir)
    shell = os.environ.get("SHELL") or DEFAULT_SHELL
    words = (words or (shell,)) if node is None else _command_inside_node(data_dir, node, words, shell)
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores these, and the command would inherit that
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execvpe(words[0], words, os.environ | {"KUBUS_DATA_DIR": str(data_dir)})
    except OSError as error:
        status = COMMAND_NOT_FOUND if isinstance(error, FileNotFoundError) else COMMAND_NOT_EXECUTABLE
        fail(f"cannot run {words[0]}: {error.strerror}", status)


def _command_inside_node(data_dir: Path, node: str, words: tuple[str, ...], shell: str) -> tuple[str, ...]:
    """Return the command line that enters the namespaces that a node has. Exit if it cannot be entered."""
    from kubus.cluster.machine.simulate import runs_containers
    from kubus.cluster.node_namespaces.selection import needs_containerd
    from kubus.cluster.node_network.desired_state import namespace_path
    from kubus.cluster.up.records import recorded_local_nodes, running_config
    from kubus.containerd.paths import containerd_paths
    from kubus.runtime.system.node_init import find_running

    config, here = running_config(data_dir), recorded_local_nodes(data_dir)
    names = [name for name, each in config.nodes.items() if runs_containers(each) and (not here or name in here)]
    if node not in names:
        fail(f"{node} is not a node that runs containers on this machine; those are: {', '.join(names) or 'none'}")
    paths = containerd_paths(data_dir, node)
    if not paths.has_namespaces and config.private_host_paths:
        reason = f"{node} has no mount namespace, so the command would run on this machine's files"
        recreation = f"`kubus down`, `kubus down --purge --only {node} --keep-files` and `kubus up --detach`"
        remedy = f". To give it one, run {recreation}" if needs_containerd(config.nodes[node]) else ""
        fail(f"{reason} and not on those in {paths.private_root}{remedy}")
    if not paths.has_namespaces:
        network = ("nsenter", f"--net={namespace_path(data_dir, node)}", "--") if config.nodes[node].own_network else ()
        return (*network, *(words or (shell,)))
    if (init := find_running(paths.init_record)) is None:
        fail(f"node {node} is restarting; try again")
    if init.is_private and not os.path.exists(f"/proc/{init.pid}/root{shell}"):
        shell = DEFAULT_SHELL
    kinds = ("--mount", "--uts", "--net", *(("--pid",) if init.is_private else ()))
    return ("nsenter", f"--target={init.pid}", *kinds, "--", *(words or (shell,)))
