"""`kubus envtest`: run the suites of controller-runtime's envtest on Kubus."""

from pathlib import Path

import click

from kubus.cli.parameter_types import KUBERNETES_VERSION, PathType
from kubus.cli.shared_options import echo, fail
from kubus.cluster import exits


@click.command("envtest", context_settings={"allow_interspersed_args": False})
@click.option(
    "--controllers",
    is_flag=False,
    flag_value="all",
    metavar="[LIST]",
    help="Also run these built-in controllers, such as garbage-collector,namespace. Without a list, run all "
    "controllers, the scheduler and three simulated nodes.",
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
@click.argument("words", nargs=-1, metavar="[-- COMMAND...]")
def command(
    controllers: str | None, directory: Path | None, kubernetes_version: str | None, words: tuple[str, ...]
) -> None:
    """Run envtest suites on Kubus.

    Runs COMMAND, such as `make test`, with replacements for etcd and kube-apiserver. They have the Kubernetes version
    that your project requests. Fails if COMMAND fails, starts no control plane on Kubus, or uses another one.

    Without COMMAND, prints a directory with the replacements and kubectl, for use as KUBEBUILDER_ASSETS.
    """
    from kubus.envtest import assets, components

    try:
        selected = [] if controllers is None else components.parse(controllers)
    except ValueError as error:
        fail(f"--controllers: {error}", exits.USAGE)
    directory = (directory or assets.default_directory(selected, kubernetes_version)).absolute()
    try:
        assets.create(directory, selected, kubernetes_version)
    except assets.ForeignFileError as error:
        fail(str(error))
    except OSError as error:
        fail(f"cannot create the programs in {directory}: {error.strerror}; name another directory with --dir")
    if assets.find_real_kubectl() is None:
        echo(f"kubus: warning: tests that use kubectl will fail, because {assets.NO_KUBECTL}", err=True)
    if words:
        raise SystemExit(_run_tests(words, directory))
    echo(directory)


def _run_tests(words: tuple[str, ...], directory: Path) -> int:
    from kubus.envtest import report, runner

    try:
        status, content = runner.run(words, directory)
    except OSError as error:
        fail(f"cannot run {words[0]}: {error}")
    lines, used_only_kubus = report.summarize(content)
    for line in lines:
        echo(f"kubus: {line}", err=True)
    return status or (0 if used_only_kubus else exits.FAILURE)
