"""`kubus envtest`: print a directory with the programs that controller-runtime's envtest starts."""

from pathlib import Path

import click

from kubus.cli.parameter_types import KUBERNETES_VERSION, PathType
from kubus.cli.shared_options import echo, fail


@click.command("envtest")
@click.option(
    "--controllers", is_flag=True, help="Also run the built-in controllers, the scheduler and three simulated nodes."
)
@click.option(
    "--dir",
    "directory",
    type=PathType(file_okay=False),
    help="Directory for the programs. By default, a directory in ~/.cache/kubus/envtest.",
)
@click.option(
    "--kubernetes-version", type=KUBERNETES_VERSION, help="Kubernetes version of the API server, such as 1.33."
)
def command(controllers: bool, directory: Path | None, kubernetes_version: str | None) -> None:
    """Print a directory with the programs for envtest suites.

    The directory contains replacements for etcd and kube-apiserver that accept the flags of controller-runtime's
    envtest, and kubectl. To run a suite on Kubus, set KUBEBUILDER_ASSETS to the printed path.
    """
    from kubus.envtest import assets

    directory = (
        directory or assets.default_directory(has_controllers=controllers, version=kubernetes_version)
    ).absolute()
    try:
        assets.create(directory, has_controllers=controllers, version=kubernetes_version)
    except assets.ForeignFileError as error:
        fail(str(error))
    except OSError as error:
        fail(f"cannot create the programs in {directory}: {error.strerror}; name another directory with --dir")
    if assets.find_real_kubectl() is None:
        echo(f"kubus: warning: tests that use kubectl will fail, because {assets.NO_KUBECTL}", err=True)
    echo(directory)
