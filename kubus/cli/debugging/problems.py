"""`kubus problems`: list everything that does not work, with one cause each."""

import gc
import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus import progress
from kubus.cli.debugging.trace import HEALTH_COLORS
from kubus.cli.shared_options import data_dir_option, echo, echo_data, echo_wrapped, exit_on_error
from kubus.cluster import exits
from kubus.runtime.printable import printable

if TYPE_CHECKING:
    from kubus.cluster.client.connection import AsyncConnection
    from kubus.cluster.control_plane.tolerance import Tolerance
    from kubus.diagnosis.problems import Problem


@click.command("problems")
@click.option("-n", "--namespace", help="Check only this namespace. Default: the whole cluster.")
@click.option(
    "-o", "--output", type=click.Choice(["text", "json"]), default="text", show_default=True, help="Output format."
)
@data_dir_option
def command(namespace: str | None, output: str, data_dir: Path) -> None:
    """List the objects that do not work, and why.

    Checks nodes, workloads, Pods, claims, Services, Ingresses, autoscalers and custom resources. A workload is listed
    in place of its Pods. If a NetworkPolicy drops a workload's packets, the workload is listed even if it works.
    `kubus trace TYPE/NAME` shows more about one object. A custom actor is listed if it keeps crashing, or if its
    reconcile keeps raising exceptions. A degraded control plane is mentioned, but does not change the exit status. Use
    `kubus status` to see the details of the control plane, and any injected faults.

    The exit status is 0 if everything works, 1 if something has failed, and 7 if nothing has failed but some objects do
    not work yet.
    """
    import msgspec

    from kubus.api.client import ApiClient
    from kubus.api.errors import ApiError
    from kubus.cli.running_cluster import connect_to_cluster
    from kubus.cluster.client.cluster_status import fetch_control_plane_health
    from kubus.diagnosis.custom_actors import find_failing_actors
    from kubus.diagnosis.model import Health
    from kubus.diagnosis.port_conflicts import find_port_conflicts
    from kubus.diagnosis.problems import find_problems

    async def find(connection: AsyncConnection) -> tuple[list[Problem], Tolerance | None]:
        servers = (await connection._current_names()).work_of_role("apiserver")
        api = ApiClient(connection._actor_client, servers)
        survey = await connection._machines.survey()
        problems = await find_failing_actors(api, survey, namespace) + await find_port_conflicts(survey, namespace)
        problems += await find_problems(api, namespace)
        return problems, (await fetch_control_plane_health(connection, survey))[1]

    with progress.waiting("Examining the cluster"), connect_to_cluster(data_dir) as cluster, exit_on_error(ApiError):
        gc.disable()  # each collection would visit all listed objects, none of which is garbage
        try:
            problems, tolerance = cluster._run(find)
        finally:
            gc.enable()
    failures = sum(problem.diagnosis.health is Health.FAILED for problem in problems)
    progressing = sum(problem.diagnosis.health is Health.PROGRESSING for problem in problems)
    noted = len(problems) - failures - progressing
    degraded = {"control_plane": tolerance} if tolerance is not None and tolerance.is_degraded else {}
    if output == "json":
        echo_data(json.dumps(msgspec.to_builtins({"problems": problems, **degraded}), indent=2))
    elif problems:
        echo_wrapped("\n".join(map(_describe, problems)))
        echo(f"\n{failures} failed, {progressing} progressing{f', {noted} working with a note' if noted else ''}.")
    else:
        echo(f"No problems found in {f'the namespace {namespace}' if namespace else 'the cluster'}.")
    for each in degraded.values() if output == "text" else ():
        echo("\n".join([*map(printable, each.describe()), "`kubus status` has the details."]), fg="yellow", err=True)
    sys.exit(exits.FAILURE if failures else exits.INCONCLUSIVE if progressing else exits.OK)


def _describe(problem: Problem) -> str:
    verdict, *details = map(printable, str(problem).splitlines())
    return "\n".join([click.style(verdict, fg=HEALTH_COLORS[problem.diagnosis.health], bold=True), *details])
