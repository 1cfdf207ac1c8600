"""`kubus chaos`: inject faults into the running cluster and check that it survives them."""

import os
import random
import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from kubus import progress
from kubus.cli.brief_help import BriefCommand
from kubus.cli.debugging.chaos_simulation import MAX_SEED, given_parameters, refuse_given, with_simulation
from kubus.cli.debugging.chaos_traffic import read_traffic_options, with_traffic_options
from kubus.cli.debugging.chaos_workload import read_workload_options, with_workload_options
from kubus.cli.parameter_types import PathType, SecondsRange
from kubus.cli.shared_options import (
    check_output_path,
    data_dir_option,
    echo,
    echo_data,
    exit_on_error,
    fail,
    in_cluster_namespaces,
    print_or_write,
)
from kubus.cluster import exits
from kubus.path_checks import is_directory

if TYPE_CHECKING:
    from kubus.chaos.checks.observations import Event
    from kubus.chaos.planning.workflows import Plan
    from kubus.chaos.programs.options import ChaosOptions
    from kubus.chaos.recording.timeline import Timeline

MAX_DURATION_S = 3600.0
REPORT_FILE_MODE = 0o666  # the umask decides, as for the redirected output of the command
HEADER_BYTES = 4096  # identify an earlier report, which with a long history can have any size
# Manifests take the place of these.
TARGET_PARAMETERS = ("faults", "actors", "pods", "peers", "ports", "targets", "fault_duration", "overlap", "thorough")
RECORDED_PARAMETERS = (*TARGET_PARAMETERS, "seed", "duration", "namespace", "manifests")  # a replay's file has them
COMMON_OPTIONS = (
    "--name",
    "--pods",
    "--namespace",
    "--url",
    "--workload",
    "--faults",
    "--duration",
    "--seed",
    "--page",
)
# A test compares these with the planner's tables, whose import would slow down `--help`.
FAULTS = {
    "Faults of Pods": "kill, kill-container, pause, partition, loss, delay, bandwidth, dns, cpu, memory, rollout, "
    "scale-down, drain, power-loss, node-power-loss, torn-write, disk-stall, disk-slow, disk-fill",
    "Faults of the cluster": "kill, pause, keep-down, failpoint, clock, disk-full, slow-disk, isolate, delay-messages, "
    "lose-messages, partition, slow-link, containerd-down, node-down",
}


@click.command("chaos", cls=BriefCommand, common=COMMON_OPTIONS, values=FAULTS)
@data_dir_option
@click.option(
    "--seed",
    type=click.IntRange(0, MAX_SEED),
    help="Random seed. The same seed gives the same faults. Default: random.",
)
@click.option(
    "--duration",
    type=SecondsRange(1, MAX_DURATION_S),
    default=30.0,
    show_default=True,
    help="Total duration of the fault injection, in seconds. A test of a workload takes longer, because it injects "
    "each kind of fault and waits for recoveries. If you set this option, it also limits the duration of the "
    "faults in --filename.",
)
@click.option(
    "--faults",
    help="Fault types and failpoints to inject, separated by commas. The defaults are kill, pause and failpoint, "
    "without any type that cannot affect the selected actors or Pods. With --target or --leader, the defaults "
    "are kill and partition. With a workload, they also pause and restart each Pod, crash all Pods, and cut their "
    "power.",
)
@click.option(
    "--thorough/--no-thorough",
    default=None,
    help="Whether the default faults of a workload also crash all members at once, and cut their power. By default, "
    "they do, and the verdict says if the Pods lack the virtual disks for a power loss. With --thorough, such a test "
    "is inconclusive.",
)
@click.option(
    "--action",
    "actions",
    multiple=True,
    metavar="NAME=COMMAND|FILE:NAME",
    help="Your own fault, which is injected in addition to --faults. It is a shell command, a Python function or a "
    "kubus.Action. Can be repeated.",
)
@click.option(
    "--overlap",
    is_flag=True,
    help="Inject a second fault during each fault of Pods that leaves the containers running, such as a partition.",
)
@click.option(
    "--recovery-timeout",
    type=SecondsRange(0, MAX_DURATION_S, min_open=True),
    help="Seconds to wait for the recovery from a fault. By default, Kubus waits for a workload as long as the "
    "workload's own recovery timeout, and for Pods at least 90 seconds.",
)
@click.option(
    "--actor",
    "actors",
    multiple=True,
    metavar="NAME",
    help="Inject faults only into this actor, role or node. Can be repeated, and combined with --pods.",
)
@click.option("--pods", metavar="SELECTOR", help="Inject faults only into the Pods that match this label selector.")
@click.option(
    "--peers",
    metavar="SELECTOR",
    help="Let network faults affect the packets between these Pods and the Pods that --pods selects. With this "
    "option, the default of --faults is `partition`.",
)
@click.option(
    "--port",
    "ports",
    type=click.IntRange(1, 65535),
    multiple=True,
    help="Let the network faults of the selected Pods affect only the packets from or to this port. Can be repeated.",
)
@click.option(
    "-n",
    "--namespace",
    default="default",
    show_default=True,
    help="Namespace in which --pods and --peers select Pods. It is also the default for manifests.",
)
@click.option(
    "-f",
    "--filename",
    "manifests",
    type=PathType(),
    multiple=True,
    help="Inject the faults of the Chaos Mesh manifests in this file or directory. With --simulate, the manifests "
    "can be of any kind, and are applied to the simulated cluster. Can be repeated.",
)
@with_traffic_options
@with_workload_options
@click.option(
    "--probe",
    default="",
    metavar="COMMAND_OR_URL",
    help="A command or URL that must keep responding during the faults. Needs --gap.",
)
@click.option(
    "--gap",
    type=SecondsRange(0),
    help="Longest tolerated outage of the probe, in seconds. A workload that only writes is judged as a probe, so "
    "the limit also applies to it.",
)
@click.option(
    "--probe-timeout",
    type=SecondsRange(0, min_open=True),
    help="Time after which one attempt of --probe fails, in seconds. Default: 30.",
)
@click.option(
    "--replay",
    type=PathType(exists=True, dir_okay=False),
    help="Repeat the run that --timeline has recorded in this file, with its faults and its probe.",
)
@click.option(
    "--run-recorded-probe",
    is_flag=True,
    help="If the probe in the file of --replay is a shell command, allow that command to run. Without this option, "
    "such a replay cannot pass.",
)
@click.option(
    "--repeat", type=click.IntRange(1), default=1, help="Run the faults this many times, and count the failures."
)
@click.option("--shrink", is_flag=True, help="If the run fails, find the fewest faults that reproduce the failure.")
@click.option("--timeline", type=PathType(dir_okay=False), help="Write the events of the run to this JSON file.")
@click.option("--page", type=PathType(dir_okay=False), help="Write an HTML report of the run to this file.")
@click.option(
    "--history",
    type=PathType(dir_okay=False),
    help="Write the workload's operations to this file as a Jepsen history: EDN for *.edn, otherwise JSON Lines. "
    "If the file name contains {key}, each key of a register workload gets its own file.",
)
@click.option("-v", "--verbose", is_flag=True, help="Print every event of the run, with the evidence of each fault.")
@with_simulation
@in_cluster_namespaces
def command(
    data_dir: Path, shrink: bool, timeline: Path | None, page: Path | None, verbose: bool, **values: Any
) -> None:
    """Inject faults and check that the cluster or an application survives them.

    \b
    kubus chaos --pods app=shop --url http://shop/         a web service
    kubus chaos --pods app=db --workload db.py:workload    a database
    kubus chaos --seed 7 --duration 60                     the cluster itself

    The exit status is 1 if a check failed, and 7 if the run is inconclusive.
    \f
    The seed determines the faults. While they are injected, the command creates objects and repeatedly rolls out a
    Deployment in a dedicated namespace. It also runs the probe that --probe sets. The run passes if no acknowledged
    write is lost, the last rollout converges, and no outage of the probe exceeds the time that --gap sets. Even after
    Ctrl-C, every fault is reverted and the reports are written.

    Here, a workload means the functions or commands that write and read your application's data, which you pass with
    --workload or --write. If a test has a workload, its writes go to your application instead. The members of a
    workload are the Pods to which it connects.

    \b
    kubus chaos --faults kill,pause --probe http://10.96.0.12/ --gap 2
    kubus chaos --faults state.persisted --probe 'kubectl get nodes' --gap 5
    kubus chaos --actor greeter --pods app=web
    kubus chaos --pods app=web --peers app=db --faults partition,loss
    kubus chaos --pods app=db --workload db.py:workload --leader role=primary
    kubus chaos -f network-chaos.yaml
    kubus chaos --simulate --seeds 0:100
    kubus chaos --simulate --config cluster.yaml -f app.yaml --actor sites --check checks:check_sites

    A run is inconclusive in these cases:

    \b
    - A fault did not take effect.
    - A selected custom actor did no work.
    - The workload could not read from a member.
    - The selected Pods are on simulated nodes.
    - A replay did not run the recorded probe.
    - The only failure was a missed deadline while the machine was short of CPU.
    """
    _check_usage(click.get_current_context().params)
    from kubus.chaos.faults import InvalidFaultsError
    from kubus.chaos.observing.probe import InvalidProbeError
    from kubus.chaos.programs.options import ChaosOptions

    runs: list[Timeline] = []
    fields = read_workload_options(values) | read_traffic_options(values)
    fields |= {
        "overlap": values["overlap"],
        "thorough": values["thorough"],
        "recovery_timeout_s": values["recovery_timeout"],
        "on_verdict": runs.append,
    }
    with exit_on_error(InvalidFaultsError, InvalidProbeError, status=exits.USAGE):
        fields |= _plan_run(values, fields) if values["replay"] is None else _plan_replay(values, fields)
    options = ChaosOptions(faults=fields.pop("faults", None), shrink=shrink, repeat=values["repeat"], **fields)
    if options.workload is None:
        refuse_given(["history"], "needs a workload")
    report = partial(_report_result, timeline=timeline, page=page, history=values["history"])
    _install_signal_handlers()
    if not options.disrupts_once:
        echo(f"seed {options.seed}")
    found = _run_on_cluster(Path(os.path.abspath(data_dir)), options, _reporting_early_end(runs, report), verbose)
    raise SystemExit(report(found, shrink=shrink))


def _run_on_cluster(
    data_dir: Path, options: ChaosOptions, reporting: AbstractContextManager[None], verbose: bool
) -> Timeline:
    """Run the test inside `reporting`, and exit if it cannot run."""
    from kubus.chaos.faults import InvalidFaultsError
    from kubus.chaos.observing.probe import InvalidProbeError
    from kubus.chaos.programs.run import run_chaos
    from kubus.chaos.recording.observer import NotSteady
    from kubus.cli.running_cluster import exit_on_bus_error
    from kubus.cluster.client.connection import create_blocking_client, open_run_dir
    from kubus.cluster.client.method_calls import NotRunning
    from kubus.cluster.redirection.redirection import OtherClusterError

    try:
        with (
            reporting,
            open_run_dir(data_dir) as run_dir,
            create_blocking_client(data_dir) as bus,
            exit_on_bus_error(),
            _showing_events(verbose) as on_event,
        ):
            return bus.run(lambda client: run_chaos(client, data_dir, run_dir, options, on_event))
    except (InvalidFaultsError, InvalidProbeError, OtherClusterError) as error:
        fail(str(error), exits.USAGE)
    except NotRunning as error:
        fail(str(error), exits.NOT_RUNNING)
    except NotSteady as error:
        fail(f"no faults were injected: {error}", exits.NOT_READY)


@contextmanager
def _showing_events(verbose: bool) -> Iterator[Callable[[Event], None]]:
    """On a terminal, the phases of the run are steps."""
    from kubus.chaos.checks.observations import WAITING_EVENT
    from kubus.chaos.recording.timeline import ProgressPrinter

    print_event = _print_event if verbose else ProgressPrinter(echo)

    def show(event: Event) -> None:
        if event.what != WAITING_EVENT:
            print_event(event)
        elif progress.can_redraw():
            phases.begin(f"Waiting {event.text}")
        else:
            phases.close()
            print_event(event)

    with progress.Phases() as phases:
        phases.begin("Preparing the test")
        yield show


@contextmanager
def _reporting_early_end(runs: Sequence[Timeline], report: Callable[[Timeline], object]) -> Iterator[None]:
    """After Ctrl-C or an error, report the last run that has failed, or else the one that was interrupted."""
    try:
        yield
    except BaseException:
        failed = [run for run in runs if run.result is not None and run.result.outcome == "failed"]
        for run in (failed or [run for run in runs if run.interrupted])[-1:]:
            report(run)
        raise


def _check_usage(values: dict[str, Any]) -> None:
    if values["replay"] is not None:
        refuse_given(RECORDED_PARAMETERS, "cannot be used with --replay, which repeats the recorded faults")
        if values["probe"]:
            refuse_given(["run_recorded_probe"], "cannot be used with --probe")
    else:
        refuse_given(["run_recorded_probe"], "needs --replay")
        limits_workload = (values["workload"] or values["write"]) and not values["read"] and not values["probe"]
        if bool(values["probe"]) != (values["gap"] is not None) and not limits_workload:
            raise click.UsageError("--probe and --gap must be used together")
        if not values["probe"]:
            refuse_given(["probe_timeout"], "needs --probe")
    if values["manifests"]:
        refuse_given(
            [*TARGET_PARAMETERS, "actions"], "cannot be used with --filename, whose manifests define the faults"
        )
        if values["leader"]:
            echo("warning: --leader has no effect with --filename, whose manifests select the Pods", err=True)
    _check_report_paths(values["timeline"], values["page"], values["history"])


def _plan_run(values: dict[str, Any], given: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of the `ChaosOptions` of a run that is not a replay."""
    from kubus.chaos.observing.probe import PROBE_TIMEOUT_S

    seed = random.randrange(MAX_SEED) if values["seed"] is None else values["seed"]
    fields = {"seed": seed, "probe": values["probe"], "gap_s": values["gap"] or 0.0}
    fields["probe_timeout_s"] = values["probe_timeout"] or PROBE_TIMEOUT_S
    if values["manifests"]:
        plan, fields["skipped"] = _read_manifests(values["manifests"], seed, values["namespace"], values["duration"])
        fields |= {"namespace": values["namespace"]} if given["workload"] and given["workload"].members else {}
        return fields | {"steps": plan.steps, "duration_s": plan.duration_s}
    kinds = None if values["faults"] is None else tuple(word.strip() for word in values["faults"].split(","))
    fields |= {"duration_s": values["duration"], "faults": kinds, "actors": values["actors"], "ports": values["ports"]}
    return fields | {"pods": values["pods"] or "", "peers": values["peers"] or "", "namespace": values["namespace"]}


def _read_manifests(
    paths: Sequence[Path], seed: int, namespace: str, duration_s: float
) -> tuple[Plan, tuple[str, ...]]:
    """Return the steps, and the reason for each fault that is not among them."""
    from kubus.chaos.planning.chaos_mesh import read_faults

    limit_s = duration_s if given_parameters(["duration"]) else None
    skipped: list[str] = []
    with exit_on_error(OSError, ValueError, status=exits.USAGE):
        plan = read_faults(
            paths, seed, namespace, duration_s, limit_s, lambda text: echo(f"warning: {text}", err=True), skipped.append
        )
    return plan, tuple(skipped)


def _check_report_paths(timeline: Path | None, page: Path | None, history: Path | None) -> None:
    from kubus.chaos.reports.report import is_html_report

    for path in filter(None, (timeline, page, history)):
        if not is_directory(path.absolute().parent):  # fail now rather than after the run
            raise click.UsageError(f"directory {path.parent} does not exist")
    check_output_path(timeline, _is_timeline)
    check_output_path(history, _is_history)
    check_output_path(page, is_html_report)


def _report_result(
    found: Timeline, timeline: Path | None, page: Path | None, history: Path | None, *, shrink: bool = False
) -> int:
    """Write the reports, print the verdict, and return its exit status."""
    from kubus.chaos.checks.verdict import evaluate_timeline
    from kubus.chaos.reports.report import is_html_report, summarize
    from kubus.runtime.printable import printable
    from kubus.verdict import Outcome, last_lines

    result = evaluate_timeline(found)
    reasons = result.reasons or [result.evidence.summary]
    if history is not None:
        for key in {each.key for each in found.history} if "{key}" in history.name else [None]:
            text = found.export_history("edn" if history.suffix == ".edn" else "jsonl", key=key)
            path = history.with_name(history.name.replace("{key}", key or "set"))
            print_or_write(text, path, _is_history, REPORT_FILE_MODE)
    if timeline is not None:
        print_or_write(found.json(), timeline, _is_timeline, REPORT_FILE_MODE)
    if page is not None:
        print_or_write(found.html(), page, is_html_report, REPORT_FILE_MODE)
    for line in summarize(found):
        echo(last_lines(line))
    if shrink and result.outcome == Outcome.FAILED:
        echo(
            "fewest faults: "
            + (", ".join(str(step) for step in found.steps) or "none; the test also fails without faults")
        )
    echo(text := str(result))
    if "\n" in text:  # scripts and the logs of CI show only the last line
        echo(printable(f"{result.outcome}: " + "; ".join(each.partition("\n")[0] for each in reasons)))
    return result.exit_status


def _plan_replay(values: dict[str, Any], given: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of the `ChaosOptions` of a replay, and show the recorded probe with what becomes of it."""
    from kubus.chaos.programs.replay import plan_replay, read_timeline

    path, probe, gap_s = values["replay"], values["probe"], values["gap"]
    recorded = read_timeline(path)
    replay = plan_replay(
        recorded,
        may_run_command=values["run_recorded_probe"],
        probe=probe,
        gap_s=gap_s,
        probe_timeout_s=values["probe_timeout"],
        workload=given["workload"],
        leader=given["leader"],
        traffic=given["traffic"],
        recovery_timeout_s=given["recovery_timeout_s"],
    )
    for warning in replay.warnings:
        echo(f"Warning: {warning}.", err=True)
    if recorded_probe := recorded.probe or recorded.omitted_probe:
        fate = "not run" if replay.omitted_probe else "replaced by --probe" if probe else "used"
        # Control characters could hide a part of the command.
        echo_data(
            f"recorded probe ({fate}): {recorded_probe if recorded_probe.isprintable() else ascii(recorded_probe)}"
        )
    elif not probe:
        unused = ["gap"] if recorded.workload is None or recorded.workload.has_read else []
        refuse_given([*unused, "probe_timeout", "run_recorded_probe"], f"needs a probe, and {path} has none")
    elif gap_s is None:
        raise click.UsageError("--probe and --gap must be used together")
    return replay.options | {"omitted_probe": replay.omitted_probe}


def _print_event(event: Event) -> None:
    echo(f"{event.at_s:7.2f} s  {event.what:<9} {event.text}")


def _is_history(path: Path) -> bool:
    return _read_start(path).startswith((b'{"index": 0, "time": ', b"{:index 0, :time "))


def _read_start(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(HEADER_BYTES)


def _is_timeline(path: Path) -> bool:
    import msgspec

    from kubus.chaos.recording.timeline import Timeline

    if b'"seed"' not in _read_start(path):
        return False
    try:
        msgspec.json.decode(path.read_bytes(), type=Timeline)
    except msgspec.MsgspecError, UnicodeError:
        return False
    return True


def _install_signal_handlers() -> None:
    """Treat SIGTERM and SIGHUP like Ctrl-C, which reverts all faults. Also enable SIGINT in a background job."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:  # nohup ignores SIGHUP
            signal.signal(number, lambda *_: signal.raise_signal(signal.SIGINT))
