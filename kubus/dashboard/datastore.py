"""Shows whether the datastore has a quorum. A member without one still passes the supervisor's health checks."""

import asyncio
from collections.abc import Callable

from kubus.api.quorum import describe_lost_quorum, fetch_member_statuses
from kubus.bus import Client, Directory
from kubus.dashboard.state import DashboardState

POLL_INTERVAL_S = 1.0
TIMEOUT_S = 2.0  # a member that responds later counts as missing


async def poll_quorum(state: DashboardState, client: Client, load_directory: Callable[[], Directory]) -> None:
    """Update the datastore's row until canceled. Its `missing` has the voters that each member misses."""
    while True:
        directory = load_directory()
        members = {name: directory.work(name) for name in directory.of_role("state")}
        if members.keys() - directory.remote.keys():  # the members would refuse the key of a worker
            statuses = await fetch_member_statuses(client, members, TIMEOUT_S)
            missing = {name: status.missing_voters for name, status in statuses.items() if status.missing_voters}
            state.set_row("datastore", "", {"fault": describe_lost_quorum(members, statuses), "missing": missing})
        await asyncio.sleep(POLL_INTERVAL_S)
