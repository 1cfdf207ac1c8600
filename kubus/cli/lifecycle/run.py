"""`kubus run`: run a command, such as a test suite, on a temporary cluster."""

import contextlib
import os
import shutil
import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

from kubus import progress
from kubus.cli.brief_help import BriefCommand
from kubus.cli.lifecycle import up
from kubus.cli.parameter_types import ANY_TEXT, PathType
from kubus.cli.shared_options import echo_wrapped, exit_on_error, fail
from kubus.cluster import exits
from kubus.path_checks import path_exists

if TYPE_CHECKING:
    from kubus.harness.suite import SuiteCluster

UP_OPTION_NAMES = (
    *("config", "nodes", "real_nodes", "kubernetes_version", "provider", "node_image"),
    *("install_missing", "private_host_paths", "simulated_nodes"),
)
UP_OPTIONS = [option for option in up.command.params if option.name in UP_OPTION_NAMES]
COMMON_OPTIONS = ("--config", "--nodes", "--simulated-nodes", "--kubernetes-version", "--artifacts", "--keep")
NOT_EXECUTABLE, NOT_FOUND = 126, 127  # the exit statuses of a shell
SIGNAL_EXIT_KEY = "signal_exit"  # in click's `Context.meta`


@click.command(
    "run",
    cls=BriefCommand,
    common=COMMON_OPTIONS,
    params=[*UP_OPTIONS],
    context_settings={"allow_interspersed_args": False},
)
@click.option(
    "--artifacts",
    type=PathType(file_okay=False),
    help="After a failure, save the cluster's logs and objects below this directory.",
)
@click.option(
    "--hide-kubeconfigs/--no-hide-kubeconfigs",
    default=None,
    help="Let COMMAND find the temporary cluster in place of your kubeconfigs, such as ~/.kube/config. "
    "Default: if you have another cluster.",
)
@click.option("--keep", is_flag=True, help="If COMMAND fails, leave the cluster running.")
@click.argument("words", nargs=-1, required=True, type=ANY_TEXT, metavar="COMMAND...")
def command(
    words: tuple[str, ...], artifacts: Path | None, keep: bool, hide_kubeconfigs: bool | None, **up_values: Any
) -> None:
    """Run a command on a temporary cluster.

    For example, `kubus run -- make e2e` starts a cluster, runs the tests, and removes the cluster. COMMAND gets
    environment variables that direct kubectl, Helm, the client libraries and kubus to this cluster. Your own
    kubeconfigs are hidden from it, and are never changed. By default, the cluster has the built-in config `stock`.

    Kubus passes on the input, output and signals of COMMAND, and writes its own messages only to stderr. If COMMAND
    fails, Kubus lists the objects that do not work.

    The exit status is that of COMMAND, or 128 plus the number of the signal that ended it. It is 127 if COMMAND is not
    found. If the cluster does not start, the exit status is that of `kubus up`. If COMMAND succeeds, but has sent
    no request to the cluster, or another cluster has held one of its ports, the run is inconclusive (7).
    """
    from kubus.harness.suite import UNUSED_REASON, SuiteCluster, describe_doubts
    from kubus.harness.suite_command import SignalExit

    context = click.get_current_context()
    context.meta[SIGNAL_EXIT_KEY] = context.with_resource(SignalExit())
    if words[0] not in ("kubus", "kubectl", "kind") and not shutil.which(words[0]) and not os.path.exists(words[0]):
        advice = "; for a shell's syntax, use `sh -c`" if {" ", "="} & set(words[0]) else ""
        fail(f"{words[0]}: command not found{advice}", NOT_FOUND)
    with exit_on_error(OSError):
        cluster = SuiteCluster()
    last_lines: list[str] = []
    try:
        if not (status := _start(cluster, up_values)):
            status = _run_suite(cluster, words, artifacts, keep=keep, hides=hide_kubeconfigs)
            doubts = cluster.describe_port_conflicts() if cluster.is_used() else [UNUSED_REASON]
            last_lines = [*cluster.describe_created_clusters(), *describe_doubts(doubts, has_passed=not status)]
            status = status or (exits.INCONCLUSIVE if doubts else exits.OK)
        if artifacts and status not in (exits.OK, exits.INTERRUPTED) and any(cluster.data_dir.glob("*")):
            with progress.waiting("Saving the cluster's logs and objects"):
                _report(cluster.save_artifacts(artifacts / "cluster"))
    finally:
        with progress.waiting("Removing the temporary cluster"):
            removal_error = cluster.close()
        if removal_error:
            _report(removal_error)
        for line in last_lines:
            _report(line)
    sys.exit(status or (exits.FAILURE if removal_error else exits.OK))


def _start(cluster: SuiteCluster, up_values: dict[str, Any]) -> int:
    """Pass the options that the user has typed to `kubus up`, and return its exit status."""
    from kubus.harness.suite import DEFAULT_CONFIG, StartError

    context, arguments, descriptors = click.get_current_context(), [], []
    for option in UP_OPTIONS:
        if option.name and context.get_parameter_source(option.name) is ParameterSource.COMMANDLINE:
            value = up_values[option.name]
            if (
                isinstance(value, Path) and value.is_relative_to("/dev") and path_exists(value)
            ):  # as in `--config <(...)`
                descriptors.append(context.with_resource(value.open("rb")).fileno())
                value = f"/dev/fd/{descriptors[-1]}"
            name = option.secondary_opts[0] if value is False else option.opts[0]
            arguments.append(name if isinstance(value, bool) else f"{name}={value}")
    if up_values["config"] is None:
        arguments.append(f"--config={DEFAULT_CONFIG}")
    may_prompt = up_values["install_missing"] and os.geteuid() != 0  # a display would draw over sudo's question
    try:
        with contextlib.nullcontext() if may_prompt else progress.waiting("Starting a temporary cluster"):
            cluster.start(arguments, _report, descriptors)
    except StartError as error:
        advice = "" if context.params["artifacts"] else " To keep its logs, pass --artifacts DIRECTORY."
        _report(f"The cluster did not start, so the command was not run.{advice}")
        return error.status
    return exits.OK


def _run_suite(
    cluster: SuiteCluster, words: Sequence[str], artifacts: Path | None, *, keep: bool, hides: bool | None
) -> int:
    from kubus.cluster.redirection.redirection import OtherClusterError, Scope
    from kubus.harness.suite import ARTIFACTS_VARIABLE
    from kubus.harness.suite_command import run_command

    with exit_on_error(OtherClusterError, OSError):
        environment, enter = cluster.redirect(Scope.COMMAND, hides)
    if artifacts:
        environment = {**environment, ARTIFACTS_VARIABLE: str(artifacts.absolute())}
    try:
        status, signals, fatal_signal = run_command(words, environment, enter)
    except OSError as error:
        reason = f"cannot run {words[0]}: {error.strerror}"
        fail(reason, NOT_FOUND if isinstance(error, FileNotFoundError) else NOT_EXECUTABLE)
    click.get_current_context().meta[SIGNAL_EXIT_KEY].number = fatal_signal
    if status and signal.SIGINT not in signals:  # SIGTERM often means that a hanging suite has run out of time
        with progress.waiting("Looking for the cause in the cluster"):
            problems = cluster.describe_problems()
        _report(f"{words[0]} exited with status {status}. `kubus problems` reports:\n{problems}")
        if keep and not signals & {signal.SIGTERM, signal.SIGHUP}:
            _report(cluster.keep())
    return status


def _report(message: str) -> None:
    with contextlib.suppress(OSError):  # a closed stderr must not replace the command's exit status
        echo_wrapped(f"kubus: {message}", err=True)
