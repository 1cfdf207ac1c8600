"""`kubus kubectl`: run kubectl against a cluster, also if kubectl is not on the PATH."""

import os
import signal
from pathlib import Path

import click

from kubus.cli.parameter_types import ANY_TEXT
from kubus.cli.shared_options import data_dir_option, fail
from kubus.cluster import exits, named_clusters
from kubus.cluster.machine import kubectl
from kubus.path_checks import path_exists


@click.command("kubectl", context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False})
@data_dir_option
@click.argument("arguments", nargs=-1, type=ANY_TEXT)
def command(data_dir: Path, arguments: tuple[str, ...]) -> None:
    """Run kubectl as the cluster's administrator.

    If you have installed Kubus with the extra `kubectl`, the command runs the kubectl of that extra. pipx and `uv tool`
    do not put that kubectl on the PATH. Without the extra, the command runs the kubectl on your PATH. The command
    exits with kubectl's status. Put --name or --data-dir before kubectl's own arguments.
    """
    if (program := kubectl.find_extra() or kubectl.find_kubectl()) is None:
        fail(f"kubectl is not installed: {kubectl.INSTALL_ADVICE}")
    kubeconfig = data_dir.absolute() / "kubeconfig"
    if not path_exists(kubeconfig):  # kubectl would fall back to localhost:8080, or to the cluster of its own Pod
        if path_exists(data_dir):
            fail(f"{kubeconfig} does not exist; `kubus up` writes it on a control-plane machine", exits.NOT_RUNNING)
        fail(named_clusters.describe_not_running(data_dir.absolute()), exits.NOT_RUNNING)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # kubectl would inherit that Python ignores it
    try:
        os.execve(program, [program, *arguments], os.environ | {"KUBECONFIG": str(kubeconfig)})
    except OSError as error:
        fail(f"cannot run {program}: {error.strerror}")
