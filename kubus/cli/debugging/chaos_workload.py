"""The options of `kubus chaos` that describe a workload, and the members that faults strike."""

import dataclasses
import functools
import importlib
import runpy
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from kubus.cli.debugging.chaos_simulation import refuse_given
from kubus.cli.shared_options import exit_on_error
from kubus.cluster import exits

if TYPE_CHECKING:
    from kubus.chaos.programs.actions import Action
    from kubus.chaos.workload.definition import Workload

COMMAND_PARAMETERS = ("write", "read", "model", "failures", "setup", "read_check", "clients", "rate", "timeout_s")

_OPTIONS = (
    click.option(
        "--target",
        "targets",
        help="Which of the selected Pods a fault strikes: one, leader, minority, majority or all. Separate several "
        "values with commas.",
    ),
    click.option(
        "--leader",
        metavar="SELECTOR|FILE:NAME",
        help="A label selector or a Python function that identifies the leader among the Pods. With this option, "
        "the default of --target is `leader`.",
    ),
    click.option(
        "--fault-duration",
        metavar="SECONDS|MIN:MAX",
        help="How long each fault lasts. With a workload, --target or --leader, the default is 10 to 20 seconds. "
        "Otherwise, it is at most 8 seconds.",
    ),
    click.option(
        "--workload",
        metavar="FILE:NAME",
        help="Run and check this kubus.Workload from a Python file or module, or pass `datastore` to test Kubus' own "
        "datastore.",
    ),
    click.option("--write", metavar="COMMAND", help="A workload's command that writes $VALUE to the member at $HOST."),
    click.option(
        "--read",
        metavar="COMMAND",
        help="A workload's command that prints the values that the member at $HOST has stored.",
    ),
    click.option(
        "--model",
        type=click.Choice(["set", "register", "queue"]),
        default="set",
        show_default=True,
        help="Whether --write adds to a set, replaces the value of $KEY, or adds to a queue that --read consumes.",
    ),
    click.option(
        "--failure-status",
        "failures",
        type=click.IntRange(1, 599),
        multiple=True,
        help="An exit status or HTTP status of --write that means that nothing was written. Can be repeated.",
    ),
    click.option(
        "--members",
        metavar="SELECTOR",
        help="The Pods to which the workload connects. Default: those that --pods selects.",
    ),
    click.option(
        "--route",
        "routes",
        metavar="ROUTE",
        multiple=True,
        help="What the workload calls: pods (the default), service/NAME or ingress/NAME. Can be repeated.",
    ),
    click.option(
        "--waive",
        metavar="PROMISES",
        help="The promises that the store does not make, separated by commas: fresh-reads, power-loss or crash-of-all.",
    ),
    click.option("--setup", metavar="COMMAND", help="A command that runs once before --write."),
    click.option(
        "--read-check",
        metavar="NAME",
        multiple=True,
        help="A check to run on the results of --read, such as lost. Can be repeated.",
    ),
    click.option("--clients", type=int, help="Number of clients that write to each member. Default: 2."),
    click.option("--rate", type=float, help="The operations per second of each client. Default: 25."),
    click.option(
        "--operation-timeout",
        "timeout_s",
        type=float,
        help="Seconds that each command of the workload may take. Default: 5.",
    ),
)


def with_workload_options(command: Callable[..., None]) -> Callable[..., None]:
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def read_workload_options(values: dict[str, Any]) -> dict[str, Any]:
    """Return these options as fields of `ChaosOptions`, or exit."""
    from kubus.chaos.workload.definition import check_function

    with exit_on_error(TypeError, ValueError, status=exits.USAGE):
        leader: Any = values["leader"] or ""
        if ":" in leader:  # no label has a colon
            leader = _load_object("--leader", leader)
            check_function("--leader", leader, ("db",))
        return {
            "workload": _read_workload(values),
            "leader": leader,
            "actions": tuple(map(_read_action, values["actions"])),
            "targets": tuple(word.strip() for word in values["targets"].split(",")) if values["targets"] else (),
            "fault_duration_s": _parse_range(values["fault_duration"]) if values["fault_duration"] else None,
        }


def _read_workload(values: dict[str, Any]) -> Workload | None:
    from kubus.chaos.workload.datastore import DATASTORE, DATASTORE_NAME
    from kubus.chaos.workload.definition import Workload

    called = {name: values[name] for name in ("members", "routes") if values[name]}
    waive = [word.strip() for word in values["waive"].split(",")] if values["waive"] is not None else []
    if (reference := values["workload"]) is None:
        if values["write"] is None:
            refuse_given([*COMMAND_PARAMETERS, "members", "routes", "waive"], "needs a workload with --write")
            return None
        given = {name: values[name] for name in COMMAND_PARAMETERS if values[name] is not None}
        return Workload(checks=given.pop("read_check"), waive=waive, **given, **called)
    refuse_given(COMMAND_PARAMETERS, "cannot be used with --workload")
    if reference == DATASTORE_NAME:
        refuse_given(["members", "routes", "waive"], "cannot be used with the datastore")
        return DATASTORE
    if not isinstance(workload := _load_object("--workload", reference), Workload):
        raise TypeError(f"--workload: {reference} is a {type(workload).__name__}, not a kubus.Workload")
    return dataclasses.replace(workload, waive=[*workload.waive, *waive], **called)


def _read_action(text: str) -> Action:
    from kubus.chaos.programs.actions import Action

    name, equals, command = text.partition("=")
    if equals and " " not in name:  # otherwise, the sign is a part of a command
        return Action(name, command)
    if equals or ":" not in text:
        raise ValueError(f"--action: expected NAME=COMMAND or FILE:NAME, not {text!r}")
    found: Any = _load_object("--action", text)
    return found if isinstance(found, Action) else Action(text.rpartition(":")[2], found)


def _parse_range(text: str) -> tuple[float, float]:
    shortest, colon, longest = text.partition(":")
    try:
        return float(shortest), float(longest if colon else shortest)
    except ValueError:
        raise ValueError(f"--fault-duration: expected seconds, such as 15 or 10:20, not {text!r}") from None


def _load_object(option: str, reference: str) -> object:
    source, _, name = reference.rpartition(":")
    if not source:
        raise ValueError(f"{option}: expected FILE:NAME or MODULE:NAME, such as db.py:workload, not {reference!r}")
    try:
        names = _load_source(source)
    except Exception as error:  # noqa: BLE001 - the user's code can raise anything
        raise ValueError(f"{option}: cannot load {source}: {type(error).__name__}: {error}") from None
    if name not in names:
        raise ValueError(f"{option}: {source} does not define {name!r}")
    return names[name]


@functools.cache
def _load_source(source: str) -> dict[str, object]:
    # The directory comes last, so that a file such as redis.py does not hide the driver that it imports.
    sys.path.append(str(Path(source).absolute().parent))
    return runpy.run_path(source) if source.endswith(".py") else vars(importlib.import_module(source))
