"""`kubus member`: manage the members of the datastore's Raft group."""

import asyncio
import functools
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Any

import click

from kubus import progress
from kubus.cli.admin_lock import Scope, admin_lock
from kubus.cli.nodes import member_reset
from kubus.cli.parameter_types import ACTOR_NAME, SecondsRange
from kubus.cli.shared_options import (
    data_dir_option,
    echo,
    echo_data,
    fail,
    format_table,
    output_format_option,
    require_running_cluster,
)
from kubus.cluster import exits

LEADER_TIMEOUT_S = 10.0  # time allowed to find the leader and commit a change


@click.group("member")
def command() -> None:
    """List, add and remove members of the datastore.

    The datastore replaces etcd. Each of its members is a process named state@NODE.
    """


command.add_command(member_reset.command)


@command.command("list")
@data_dir_option
@output_format_option
def list_(data_dir: Path, output: str) -> None:
    """List the members, as reported by the leader."""
    from kubus.actors.state.messages import MemberListRequest
    from kubus.cluster.control_plane import members

    list_members = functools.partial(members.call_leader, request=MemberListRequest(), within_s=LEADER_TIMEOUT_S)
    _print_members(_run_with_bus_client(data_dir, list_members), output)


@command.command("add")
@click.argument("name", type=ACTOR_NAME)
@data_dir_option
@click.option(
    "--timeout",
    type=SecondsRange(1),
    default=600.0,
    show_default=True,
    help="Seconds to wait for the member to catch up.",
)
def add(name: str, data_dir: Path, timeout: float) -> None:
    """Add the running state actor NAME as a member.

    The new datastore member joins as a non-voting learner, and starts to vote when it has caught up with the leader.
    `kubus up --join` starts a control-plane node and adds its member for you.

    If a Python test keeps the actor stopped with `keep_down`, the command adds the learner and does not wait for it.
    The member starts to vote when the test's `keep_down` block ends.
    """
    from kubus.actors.state.messages import MemberListRequest
    from kubus.cluster.client.machine import Machine
    from kubus.cluster.control_plane import members

    name = _state_actor_name(name)

    async def add_configured_member(client: Any, endpoints: Mapping[str, str]) -> Any:
        if name not in endpoints:
            fail(f"no state actor {name} in this cluster's config; valid names are {', '.join(endpoints)}")
        holds = (await Machine.local(client, require_running_cluster(data_dir)[0]).processes()).supervisor.holds
        if not any(hold.mode == "kill" and name in hold.names for hold in holds):
            with progress.waiting(f"Waiting for {name} to copy the datastore and become a voter"):
                return await members.add_member(client, endpoints, name, within_s=timeout)
        reply = await members.call_leader(client, endpoints, MemberListRequest(), within_s=LEADER_TIMEOUT_S)
        if any(member.name == name for member in reply.members):
            return reply
        return await members.add_learner(client, endpoints, name, within_s=timeout)

    timeout_message = (
        f"{name} has not become a voter within {timeout:g} s, and may remain a learner. `kubus status` shows whether "
        "it is stopped or has lost its data. When that is solved, run this command again"
    )
    with admin_lock(data_dir, Scope.REPAIR):
        _print_members(_run_with_bus_client(data_dir, add_configured_member, timeout_message), "table")


@command.command("remove")
@click.argument("name", type=ACTOR_NAME)
@data_dir_option
def remove(name: str, data_dir: Path) -> None:
    """Remove the member NAME from the datastore.

    The request is rejected if the remaining members would have no quorum. The node's other actors keep running.
    `kubus member add` adds the member again. `kubus node remove` removes the whole node.
    """
    from kubus.cluster.control_plane import members

    name = _state_actor_name(name)
    remove_member = functools.partial(members.remove_member, name=name, within_s=LEADER_TIMEOUT_S)
    timeout_message = (
        f"the removal of {name} was not confirmed within {LEADER_TIMEOUT_S:g} s, and may still take effect. Start any "
        "members that are down, and list the members"
    )
    with admin_lock(data_dir, Scope.REPAIR):
        _print_members(_run_with_bus_client(data_dir, remove_member, timeout_message), "table")


def _state_actor_name(name: str) -> str:
    return name if "@" in name else f"state@{name}"


def _run_with_bus_client(data_dir: Path, work: Any, timeout_message: str = "the datastore has not responded") -> Any:
    """Call `work` with a message bus client and the endpoints of the datastore members, and return its result."""
    run_dir, _ = require_running_cluster(data_dir)
    from kubus.bus.errors import BusError, DeadlineExceeded
    from kubus.cli.running_cluster import load_actor_directory
    from kubus.cluster.client.connection import create_async_client
    from kubus.cluster.control_plane.members import NoLeaderError

    data_dir = data_dir.absolute()
    directory = load_actor_directory(data_dir, run_dir)
    endpoints = {name: directory.work(name) for name in directory.of_role("state")}
    if not endpoints:
        fail("this cluster uses an external etcd; run `etcdctl member list` to list its members")

    async def call_with_client() -> Any:
        with closing(create_async_client(data_dir)) as client:
            return await work(client, endpoints)

    try:
        with progress.waiting("Waiting for the datastore"):
            return asyncio.run(call_with_client())
    except NoLeaderError as error:
        return fail(f"the datastore has no leader: {error}", exits.NOT_READY)
    except DeadlineExceeded:
        return fail(timeout_message)
    except BusError as error:
        return fail(error.message)


def _print_members(reply: Any, output: str) -> None:
    import json

    import msgspec

    if output == "json":
        echo_data(json.dumps(msgspec.to_builtins([msgspec.structs.asdict(each) for each in reply.members]), indent=2))
        return
    rows = [("NAME", "ROLE", "ACTIVE", "BEHIND")]
    for each in reply.members:
        role = "leader" if each.name == reply.leader else "voter" if each.votes else "learner"
        rows.append((each.name, role, "yes" if each.is_active else "no", str(each.behind)))
    echo("\n".join(format_table(rows)))
