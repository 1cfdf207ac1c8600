"""`kubus status`: the actors and the datastore, as a table or as JSON."""

import contextlib
import json
import re
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

from kubus import progress
from kubus.cli.overview import REFERENCE_NOTE
from kubus.cli.parameter_types import SecondsRange
from kubus.cli.shared_options import (
    data_dir_option,
    echo,
    echo_data,
    fail,
    format_table,
    is_rootless_data_dir,
    output_format_option,
    require_running_cluster,
    with_selected_cluster,
)
from kubus.cluster import exits
from kubus.runtime.printable import printable
from kubus.runtime.supervisor.datadir import has_provider, lock_holder_pid

if TYPE_CHECKING:
    from kubus.cluster.client.connection import SyncConnection

CLEAR_SCREEN = "\x1b[H\x1b[J"
LIVE_COLUMNS = ("NAME", "HEALTH", "LEADER", "RESTARTS", "PSS", "CPU", "REQ/S", "QUEUED", "OLDEST")
WIDE_TERMINAL_COLUMNS = 100  # a narrower one has no room for PSS in the live table
TABLE_COLUMNS = ("NAME", "PID", "HEALTH", "LEADER", "UPTIME", "RESTARTS", "PSS", "USER")
NO_QUORUM_ADVICE = (
    "The cluster accepts no writes. Start or reconnect the missing members; if they are lost for good, run "
    "`kubus down`, then `kubus member reset`."
)
REJECTED_ADVICE = (
    "Other machines reject the keys of this one, so its node may have been removed or replaced, and the cluster may be "
    "healthy. Check the status on another control-plane machine."
)
COLOR_BY_HEALTH = {
    "serving": "green",
    **dict.fromkeys(("failed", "unhealthy", "no-quorum", "alarm"), "red"),
    **dict.fromkeys(("backoff", "starting", "behind", "no-leader", "unreachable", "degraded"), "yellow"),
    **dict.fromkeys(("stopped", "paused"), "yellow"),
}


@click.command("status", epilog=REFERENCE_NOTE)
@data_dir_option
@output_format_option
@click.option("--local", "is_local", is_flag=True, help="Check only this machine and the datastore.")
@click.option("--watch", "-w", is_flag=True, help="Refresh until Ctrl-C, and show the load of each actor.")
@click.option(
    "--interval", type=SecondsRange(0.1, 3600), default=2.0, show_default=True, help="Seconds between refreshes."
)
def command(data_dir: Path, output: str, is_local: bool, watch: bool, interval: float) -> None:
    """Show the health of each actor.

    The table lists each actor's process ID, health, leadership, uptime, restarts, memory as proportional set size
    (PSS), and user. The exit status is 1 if an actor or the datastore is unhealthy. For the health of your own objects,
    use `kubus problems`.
    \f
    On a control-plane machine, the command covers all machines, and checks that the datastore has quorum and that no
    member lags. If the cluster has several control-plane nodes, the command says how many of them can fail now without
    stopping the cluster. This number takes into account which API servers each machine can reach. The command then says
    what other hosts can reach, lists the Service and Ingress ports at 127.0.0.1, and warns if a firewall blocks Pods.

    The health of an actor is that of the supervisor's last checks, so an actor that hangs is shown as `serving` for a
    few more seconds.

    An actor is `degraded` while part of its work keeps failing, for example because a port is in use, or because RBAC
    denies the requests of a custom actor. The command prints the causes. A degraded actor counts as serving. For actors
    that are not degraded, the command prints the warnings and errors that they have logged in about the last five
    minutes. For an actor that has crashed or hung, it prints the exception or the line of code.

    The exit status is 1 in any of these cases:

    \b
    - An actor is not serving.
    - The supervisor is paused, or cannot repair something.
    - The datastore has no quorum, or one of its members is unhealthy.
    - On a worker machine, no API server is ready and accepts its keys.
    - A Pod's containerd shim, a node's Docker daemon or a Node's machine
      does not respond.

    With --watch, the table shows the load of each actor. CPU is the share of one core, and REQ/S counts the bus and
    HTTPS requests that the actor receives. QUEUED is the number of items that wait in the actor's work queues. OLDEST
    shows the age of the oldest waiting or running item, and the name of its queue. A dash means that there is no
    measurement. The JSON output has one line for each refresh. If the terminal is too small, the table omits PSS and
    some healthy actors.
    """
    if not watch and click.get_current_context().get_parameter_source("interval") is not ParameterSource.DEFAULT:
        raise click.UsageError("--interval requires --watch")
    data_dir = data_dir.absolute()
    if not has_provider(data_dir):
        _require_responsive_supervisor(data_dir)
    from kubus.cli.running_cluster import connect_to_machines
    from kubus.cluster.client.cluster_status import fetch_cluster_status, is_healthy

    with connect_to_machines(data_dir, is_local=is_local) as cluster:
        if watch:
            with contextlib.suppress(KeyboardInterrupt):
                _watch(cluster, output, interval)
            return
        with progress.waiting("Waiting for the actors to respond"):
            document = cluster._run(fetch_cluster_status)
    if output == "json":
        echo_data(json.dumps(with_selected_cluster(document), indent=2))
    else:
        document = _escaped(document)
        echo(_format_status(document))
        _print_notes(data_dir, document)
    if not is_healthy(document):
        raise SystemExit(exits.FAILURE)


def _watch(cluster: SyncConnection, output: str, interval_s: float) -> None:
    from msgspec.structs import asdict

    from kubus.cli.running_cluster import with_machines
    from kubus.cluster.client.actor_load import Load, Sample, load_between, take_samples
    from kubus.cluster.client.cluster_status import fetch_cluster_status

    samples: dict[str, Sample] = {}
    while True:
        document = cluster._run(fetch_cluster_status)
        earlier, samples = samples, with_machines(cluster, take_samples)
        loads = {name: load_between(earlier.get(name), sample) for name, sample in samples.items()}
        for actor in document["actors"]:
            actor |= asdict(loads.get(actor["name"], Load()))
        if output == "json":
            echo_data(json.dumps(with_selected_cluster(document)))
        else:
            _print_frame(_escaped(document))
        time.sleep(interval_s)


def _print_frame(document: dict[str, Any]) -> None:
    import shutil

    if sys.stdout.isatty():
        width, height = shutil.get_terminal_size()
        echo(CLEAR_SCREEN + "\n".join(fit_to_screen(document, width, height - 1)))  # the cursor takes the last line
    else:
        echo(f"{_format_status(document, LIVE_COLUMNS)}\n")


def fit_to_screen(document: dict[str, Any], width: int, height: int) -> list[str]:
    """Return the live status within a size. Healthy actors give way to problems, and those that lead go last."""
    actors = _actors_of(document)
    notes = [line for note in _format_notes(document, actors) for line in note.splitlines()]
    notes += [_format_supervisor(each, actors) for each in document["supervisors"] if each["health"] == "serving"]
    note_room = max(height - 1 - len(actors), height // 4, 1)
    if len(notes) > note_room:
        notes[note_room - 1 :] = [f"({len(notes) - note_room + 1} more lines do not fit)"]
    if len(actors) > (room := max(height - 1 - len(notes), 1)):
        ranked = sorted(actors, key=lambda each: (each["health"] == "serving", not each["leader"], not each["queued"]))
        hidden = {each["name"]: each["health"] for each in ranked[room - 1 :]}
        notes.insert(0, f"({len(hidden)} more actors do not fit: {', '.join(dict.fromkeys(hidden.values()))})")
        actors = [each for each in actors if each["name"] not in hidden]
    if width >= WIDE_TERMINAL_COLUMNS:
        table = _format_actors(actors, LIVE_COLUMNS)
    else:
        table = _format_actors(actors, tuple(column for column in LIVE_COLUMNS if column != "PSS"), " ")
    return [_clip(line, width) for line in (*table, *notes)]


def _clip(line: str, width: int) -> str:
    """Shorten a line, and keep its colors."""
    if len(click.unstyle(line)) <= width:
        return line
    parts, room = re.split(r"(\x1b\[\d+m)", line), width - 1
    for index in range(0, len(parts), 2):
        parts[index] = parts[index][:room]
        room -= len(parts[index])
    return "".join(parts) + "\N{HORIZONTAL ELLIPSIS}"


def _require_responsive_supervisor(data_dir: Path) -> None:
    if not lock_holder_pid(data_dir):
        _exit_if_rootlesskit_has_exited(data_dir)
    _, pid = require_running_cluster(data_dir)
    from kubus.runtime.supervisor.process import is_stopped

    if is_stopped(pid):
        fail(f"the supervisor is paused by a signal, so it restarts no actor; resume it with `kill -CONT {pid}`")


def _exit_if_rootlesskit_has_exited(data_dir: Path) -> None:
    if is_rootless_data_dir(data_dir):
        from kubus.cluster.rootless.namespaces import has_exited

        if has_exited(data_dir):
            fault = f"no Kubus cluster is running in {data_dir}, and its RootlessKit has exited"
            fail(f"{fault}; run `kubus up` to start both", exits.NOT_RUNNING)


def _print_notes(data_dir: Path, document: dict[str, Any]) -> None:
    warnings = [*document["firewall_problems"], *document["access_problems"], *document["warnings"]]
    if has_provider(data_dir):
        from kubus.cli.provider.lifecycle import describe_ports
        from kubus.cluster.provider import record

        for line in (line for machine in record.load(data_dir).machines for line in describe_ports(machine)):
            echo(line, err=True)
    else:
        from kubus.cluster.machine.findings import key_warnings

        warnings += key_warnings(data_dir)
    if document["snapshot_problem"]:
        warnings.append(f"{document['snapshot_problem']}. Run `kubus snapshot trigger` to retry.")
    for warning in warnings:
        echo(warning, fg="yellow", err=True)


def _escaped(value: Any) -> Any:
    """Show the control characters in a document, part of which workers have sent."""
    if isinstance(value, dict):
        return {key: _escaped(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(_escaped, value))
    return "\n".join(map(printable, value.split("\n"))) if isinstance(value, str) else value


def _actors_of(document: dict[str, Any]) -> list[dict[str, Any]]:
    return [_with_degraded_health(_with_raft_member_health(each, document["datastore"])) for each in document["actors"]]


def _format_status(document: dict[str, Any], columns: tuple[str, ...] = TABLE_COLUMNS) -> str:
    actors = _actors_of(document)
    lines = _format_actors(actors, columns)
    lines += [_format_supervisor(each, actors) for each in document["supervisors"] if each["health"] == "serving"]
    lines += filter(None, [document.get("simulation"), document.get("exposure")])
    return "\n".join([*lines, *_format_notes(document, actors)])


def _format_actors(actors: list[dict[str, Any]], columns: tuple[str, ...], separator: str = "  ") -> list[str]:
    rows = [_format_actor_row(each) if columns == TABLE_COLUMNS else _format_live_row(each, columns) for each in actors]
    lines = format_table([columns, *rows], separator)
    for index, actor in enumerate(actors, start=1):
        health = actor["health"]
        lines[index] = lines[index].replace(health, click.style(health, fg=COLOR_BY_HEALTH.get(health)), 1)
        if actor["reason"] and health != "serving" and not actor.get("problems"):
            lines[index] += f"  {actor['reason']}"
    return lines


def _format_notes(document: dict[str, Any], actors: list[dict[str, Any]]) -> list[str]:
    lines = [_format_supervisor(each, actors) for each in document["supervisors"] if each["health"] != "serving"]
    faults = [each for each in document["faults"] if each["kind"] not in ("paused", "down")]  # the table has those
    lines += [click.style(f"injected fault: {fault['description']}", fg="yellow") for fault in faults]
    ports = map(_format_localhost_port, document.get("localhost_ports", ()))
    problems = [f"{actor['name']}: {problem}" for actor in actors for problem in actor.get("problems", ())]
    problems += [f"{each['name']}: {text}" for each in document["supervisors"] for text in each.get("problems", ())]
    problems += filter(None, [*document.get("runtime_problems", ()), document.get("api_problem")])
    problems += [
        f"last failure of {actor['name']}: {actor['last_failure']}"
        for actor in actors
        if actor.get("last_failure") and actor["last_failure"] != actor["reason"]
    ]
    warnings = [
        f"recently logged by {actor['name']}: {warning}"
        for actor in actors
        if not actor.get("problems")  # a problem is logged too
        for warning in actor.get("recent_warnings", ())
    ]
    is_rejected = any("does not trust this actor's key" in each["reason"] for each in document["supervisors"])
    lines += _format_datastore_lines(document["datastore"], REJECTED_ADVICE if is_rejected else NO_QUORUM_ADVICE)
    lines += _format_tolerance(document.get("control_plane"))
    return [*lines, *ports, *problems, *warnings]


def _format_tolerance(found: dict[str, Any] | None) -> list[str]:
    from kubus.cluster.control_plane.tolerance import Tolerance

    if found is None or found["nodes"] == 1:
        return []
    summary, *details = Tolerance(**found).describe()
    return [click.style(summary, fg="yellow" if found["is_degraded"] or not found["may_fail"] else None), *details]


def _format_supervisor(supervisor: dict[str, Any], actors: list[dict[str, Any]]) -> str:
    name, health = supervisor["name"], supervisor["health"]
    if health != "serving":
        return click.style(f"{name}: {health}: {supervisor['reason']}", fg="yellow")
    sizes_mb = [
        supervisor["pss_mb"],
        *(each["pss_mb"] for each in actors if each["supervisor"] == name and each["pid"]),
    ]
    total = f"{'' if all(sizes_mb) else 'at least '}{sum(sizes_mb) + supervisor['warm_parent_pss_mb']:.0f} MB in all"
    return f"{name} {supervisor['pid']}, up {_format_duration(supervisor['uptime_s'])}, {total}"


def _with_degraded_health(actor: dict[str, Any]) -> dict[str, Any]:
    return actor | {"health": "degraded"} if actor["health"] == "serving" and actor.get("problems") else actor


def _format_localhost_port(port: dict[str, Any]) -> str:
    subject = f"Service {port['service']} port {port['port']}/{port['protocol']}"
    if port["localhost_port"] is None:
        return f"{subject}: not at 127.0.0.1, because another program or Service uses the port"
    return f"{subject}: 127.0.0.1:{port['localhost_port']}"


def _with_raft_member_health(actor: dict[str, Any], datastore: dict[str, Any] | None) -> dict[str, Any]:
    """Return a component's status row. For a running datastore member, show its health in the Raft group."""
    if datastore is None or actor["health"] != "serving":
        return actor
    member = next((each for each in datastore["members"] if each["name"] == actor["name"]), None)
    if member is None or member["health"] == "ok":
        return actor
    return actor | {"health": "no-quorum" if datastore["health"] == "no-quorum" else member["health"]}


def _format_datastore_lines(datastore: dict[str, Any] | None, no_quorum_advice: str) -> list[str]:
    """Return the output lines about the datastore's health. A datastore with a single healthy member needs none."""
    if datastore is None or (datastore["health"] == "ok" and len(datastore["members"]) == 1):
        return []
    members = datastore["members"]
    unhealthy = [each for each in members if each["health"] != "ok"]
    details = [f"  {each['name']}: {each['health']}" + (each["reason"] and f": {each['reason']}") for each in unhealthy]
    if datastore["health"] == "no-quorum":
        advice = [no_quorum_advice] if len(members) > 1 else []
        return [click.style("datastore: NO QUORUM", fg="red"), *details, *filter(None, [datastore["reason"]]), *advice]
    summary = f"{len(members) - len(unhealthy)} of {len(members)} members healthy, leader {datastore['leader']}"
    return [click.style(f"datastore: {summary}", fg="yellow" if unhealthy else None), *details]


def _format_actor_row(actor: dict[str, Any]) -> tuple[str, ...]:
    leader = {True: "yes", False: "no", None: "-"}[actor["leader"]]
    running = actor["pid"] != 0
    return (
        actor["name"],
        str(actor["pid"]) if running else "-",
        actor["health"],
        leader,
        _format_duration(actor["uptime_s"]) if running else "-",
        str(actor["restarts"]),
        f"{actor['pss_mb']:.1f} MB" if running and actor["pss_mb"] else "-",  # 0 if it could not be read
        actor["user_name"] or ("-" if actor["user"] is None else str(actor["user"])),
    )


def _format_live_row(actor: dict[str, Any], columns: tuple[str, ...]) -> tuple[str, ...]:
    def measured(key: str, template: str) -> str:
        return "-" if actor[key] is None else template.format(actor[key], queue=actor["oldest_queue"])

    cells = dict(zip(TABLE_COLUMNS, _format_actor_row(actor), strict=True)) | {
        "CPU": measured("cpu_percent", "{:.1f}%"),
        "REQ/S": measured("requests_per_s", "{:.1f}"),
        "QUEUED": measured("queued", "{}"),
        "OLDEST": measured("oldest_work_s", "{:.1f}s ({queue})"),
    }
    return tuple(cells[column] for column in columns)


def _format_duration(seconds: float) -> str:
    whole = int(seconds)
    if whole < 120:
        return f"{whole}s"
    if whole < 7200:
        return f"{whole // 60}m{whole % 60}s"
    return f"{whole // 3600}h{whole % 3600 // 60}m" if whole < 172800 else f"{whole // 86400}d{whole % 86400 // 3600}h"
