"""Collects the document that `kubus status` prints from all machines and from the datastore."""

import asyncio
from http import HTTPStatus
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import asdict

from kubus.api.addresses import MASTER_ROLES
from kubus.api.supervisor_messages import CheckRequest, Findings
from kubus.bus.address import node_of, role_of
from kubus.bus.errors import BusError
from kubus.cluster.client.active_faults import active_faults
from kubus.cluster.client.connection import AsyncConnection
from kubus.cluster.client.machine import ABSENT, SERVING, UNREACHABLE, UNSUPPORTED, MachineStatus
from kubus.cluster.client.record_json import to_json_value
from kubus.cluster.control_plane import datastore_health
from kubus.cluster.control_plane.datastore_health import DatastoreHealth
from kubus.cluster.control_plane.roster_messages import ReachableServersRequest
from kubus.cluster.control_plane.tolerance import Tolerance, evaluate_tolerance
from kubus.cluster.machine.findings import check_machine
from kubus.cluster.machine.simulate import describe_simulation
from kubus.cluster.placement import has_roster
from kubus.cluster.up.exposure import describe_exposure
from kubus.cluster.up.records import recorded_config_if_readable
from kubus.runtime.supervisor.messages import StatusRequest

CHECK_TIMEOUT_S = 30.0  # the checks of a machine wait a few seconds for each process that hangs
API_TIMEOUT_S = 3.0  # to connect to an API server, and again for its reply
PROBLEM_LISTS = ("firewall_problems", "access_problems", "runtime_problems")

StatusDocument = dict[str, Any]


async def fetch_cluster_status(connection: AsyncConnection) -> StatusDocument:
    """Raises BusError if the supervisor of this machine does not respond."""
    survey = await connection._machines.survey()
    # A supervisor takes as long to measure memory and to find the leaders as the checks take, and they need neither.
    detailed, findings, (datastore, tolerance), api_problem = await asyncio.gather(
        connection._machines.ask_again(survey, StatusRequest()),
        asyncio.gather(*(_fetch_findings(connection.data_dir, each) for each in survey)),
        fetch_control_plane_health(connection, survey),
        _find_api_problem(connection, survey),
    )
    document = merge_statuses(detailed, findings)
    document |= msgspec.to_builtins({"datastore": datastore, "control_plane": tolerance, "api_problem": api_problem})
    config = recorded_config_if_readable(connection.data_dir)
    document["simulation"] = describe_simulation(config) if config else ""
    document["exposure"] = describe_exposure(config, connection.data_dir) if config else ""
    if not connection._machines.selected:
        document["warnings"] += filter(None, [connection._machines.warning])
    return document


def merge_statuses(survey: list[MachineStatus], findings: list[Findings]) -> StatusDocument:
    nearest = next((to_json_value(each.status.supervisor) for each in survey if each.status), None)
    lists = ("supervisors", "actors", "localhost_ports", *PROBLEM_LISTS, "warnings")
    document: StatusDocument = {"supervisor": nearest, **{key: [] for key in lists}, "snapshot_problem": ""}
    for each, found in zip(survey, findings, strict=True):
        machine = each.machine
        document["supervisors"].append(
            (to_json_value(each.status.supervisor) if each.status else {})
            | {"name": machine.name, "nodes": list(machine.nodes), "health": each.health, "reason": each.reason}
        )
        for child in each.status.actors if each.status else ():
            row = asdict(child) | {"supervisor": machine.name, "user_name": found.users.get(child.name)}
            row["problems"] = found.problems.get(child.name, [])
            row["recent_warnings"] = found.recent_warnings.get(child.name, [])
            document["actors"].append(row)
        place = "" if machine.is_local else f"on {node_of(machine.name)}: "
        for key in PROBLEM_LISTS:
            document[key] += [place + problem for problem in getattr(found, key)]
        document["warnings"] += [place + warning for warning in found.warnings]
        if machine.is_local:
            document["localhost_ports"], document["snapshot_problem"] = found.localhost_ports, found.snapshot_problem
        elif found.snapshot_problem:
            document["warnings"].append(place + found.snapshot_problem)
    holds = [hold for each in survey if each.status for hold in each.status.supervisor.holds]
    document["faults"] = list(map(to_json_value, active_faults(holds, [row["name"] for row in document["actors"]])))
    return document


def is_healthy(document: StatusDocument) -> bool:
    return (
        not any(each["health"] == UNREACHABLE or each.get("problems") for each in document["supervisors"])
        and all(actor["health"] == SERVING for actor in document["actors"])
        and not (document["runtime_problems"] or document["api_problem"])
        and (document["datastore"] is None or document["datastore"]["health"] == datastore_health.OK)
    )


async def _fetch_findings(data_dir: Path, found: MachineStatus) -> Findings:
    if found.status is None:
        return Findings()
    if found.machine.is_local:
        return await check_machine(found.machine.client, data_dir, found.status)
    try:
        findings: Findings = await found.machine.request(CheckRequest(), CHECK_TIMEOUT_S)
    except BusError as error:
        return Findings(runtime_problems=[f"the machine could not be checked: {error.message}"])
    return findings


async def fetch_control_plane_health(
    connection: AsyncConnection, survey: list[MachineStatus]
) -> tuple[DatastoreHealth | None, Tolerance | None]:
    """The tolerance is None for a client that does not see the whole control plane, such as one on a worker."""
    actors = {child.name: child.health == SERVING for each in survey if each.status for child in each.status.actors}
    if connection._machines.selected or MASTER_ROLES.isdisjoint(map(role_of, actors)):
        return await _fetch_datastore_health(connection, survey), None
    config = recorded_config_if_readable(connection.data_dir)
    asked = [each for each in survey if each.health != ABSENT] if config and has_roster(config) else []
    datastore, reached = await asyncio.gather(
        _fetch_datastore_health(connection, survey, asks_others=bool(asked)),
        asyncio.gather(*map(_fetch_reachable_servers, asked)),
    )
    member_nodes = {node_of(member.name) for member in datastore.members} if datastore else set()
    for each in survey:
        if not each.status and (each.health != ABSENT or not member_nodes.isdisjoint(each.machine.nodes)):
            actors |= dict.fromkeys(each.machine.actors, each.health == UNSUPPORTED)
    servers = {
        node_of(each.machine.name) or each.machine.nodes[0]: names
        for each, names in zip(asked, reached, strict=True)
        if each.health != UNREACHABLE
    }
    return datastore, evaluate_tolerance(datastore, actors, servers)


async def _fetch_reachable_servers(found: MachineStatus) -> list[str] | None:
    """Return None for a machine that cannot tell."""
    try:
        return list((await found.machine.request(ReachableServersRequest())).names) if found.status else None
    except BusError:
        return None


async def _fetch_datastore_health(
    connection: AsyncConnection, survey: list[MachineStatus], *, asks_others: bool = False
) -> DatastoreHealth | None:
    """Without `asks_others`, return None if neither this machine nor one of its containers runs a member."""
    nearby = {
        child.name: each.machine.endpoint_of(child.name, "work")
        for each in survey
        if each.status and not each.machine.address
        for child in each.status.actors
        if child.role == "state"
    }
    if not nearby and not asks_others:
        return None
    endpoints = {name: connection._names.work(name) for name in connection._names.of_role("state")} | nearby
    running = [child.name for each in survey if each.status for child in each.status.actors if child.pid]
    running += [name for each in survey if each.health == UNSUPPORTED for name in each.machine.actors]
    running = [name for name in endpoints if name in running or name in nearby]
    return await datastore_health.poll_datastore_health(connection._actor_client, endpoints, running)


async def _find_api_problem(connection: AsyncConnection, survey: list[MachineStatus]) -> str:
    """Return why a worker machine has no ready API server, or "". Its key permits no closer look at the others."""
    roles = {child.role for each in survey if each.status for child in each.status.actors}
    servers = connection._names.of_role("apiserver")
    if connection._machines.selected or len(survey) > 1 or not MASTER_ROLES.isdisjoint(roles) or not servers:
        return ""
    from kubus.api.messages import ApiRequest

    async def ask(name: str) -> str:
        client, endpoint = connection._actor_client, connection._names.work(name)
        if trouble := await client.trouble_with(endpoint, API_TIMEOUT_S):
            return trouble.replace(endpoint, name)
        try:
            reply = await client.request(endpoint, ApiRequest("GET", "/readyz"), timeout_s=API_TIMEOUT_S)
        except BusError as error:
            return f"{name}: {error.message}"
        return "" if reply.status == HTTPStatus.OK else f"{name} is not ready"

    causes = await asyncio.gather(*map(ask, servers))
    return f"no API server can serve this machine: {'; '.join(causes)}" if all(causes) else ""
