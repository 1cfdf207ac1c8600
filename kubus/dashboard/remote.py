"""Lists the actors on other machines, and finds the leaders among them.

Control sockets are not reachable from other machines, so the health and the counters of these actors are unknown.
"""

import asyncio
from collections.abc import Callable

from kubus.actors.state.messages import StatusReply, StatusRequest
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.bus import BusError, Client, Directory
from kubus.bus.address import node_of, role_of
from kubus.dashboard.state import DashboardState

POLL_INTERVAL_S = 2.0
TIMEOUT_S = 2.0  # a datastore member that responds later is not shown as the leader


class RemoteActorCollector:
    def __init__(
        self, state: DashboardState, api: ApiClient, client: Client, directory: Callable[[], Directory]
    ) -> None:
        self._state = state
        self._api = api
        self._client = client
        self._directory = directory

    async def run(self) -> None:
        """Update the rows of the actors on other machines until canceled."""
        names: set[str] = set()
        while True:
            directory = self._directory()
            for gone in names - directory.remote.keys():
                self._state.set_row("remote", gone, None)
            names = set(directory.remote)
            leaders = await self._find_leaders(directory) if names else set()
            for name in names:
                row = {"node": node_of(name), "role": role_of(name), "health": "remote", "leader": name in leaders}
                self._state.set_row("remote", name, row)
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _find_leaders(self, directory: Directory) -> set[str]:
        members = [name for name in directory.remote if role_of(name) == "state"]
        holders, *leading = await asyncio.gather(
            self._lease_holders(), *(self._if_raft_leader(name, directory.work(name)) for name in members)
        )
        return holders.union(*leading)

    async def _lease_holders(self) -> set[str]:
        try:
            async with asyncio.timeout(TIMEOUT_S):
                leases = await self._api.list("leases.coordination.k8s.io", "kube-system")
        except ApiError, BusError, TimeoutError:
            return set()  # without an API server, no leader can renew its Lease
        return {(lease.get("spec") or {}).get("holderIdentity", "") for lease in leases["items"]}

    async def _if_raft_leader(self, name: str, endpoint: str) -> set[str]:
        try:
            status: StatusReply = await self._client.request(endpoint, StatusRequest(), timeout_s=TIMEOUT_S)
        except BusError:
            return set()  # the member is down or unreachable
        return {name} if status.leader == name else set()
