"""Releases the leader Lease of a dead component, so that another candidate takes over before the Lease expires.

Only the supervisor that saw the process exit may do this. If a node is partitioned or its supervisor died too, the old
leader may still be running, so its Leases must expire normally.
"""

import asyncio
from collections.abc import Callable

from kubus.api.addresses import nodes_of_role
from kubus.api.client import ApiClient
from kubus.api.client.election import release_dead_holder
from kubus.api.config import ClusterConfig
from kubus.api.errors import ApiError
from kubus.bus.errors import BusError
from kubus.runtime.background import spawn

LEASES = {"scheduler": "kube-scheduler", "controller-manager": "kube-controller-manager"}  # by role
RELEASE_TIMEOUT_S = 5.0  # after this time the actor has restarted or the Lease is expiring anyway
RETRY_DELAY_S = 0.2  # pause between attempts while the API is unavailable


class LeaseReleaser:
    """Releases the leader Leases of this machine's exited components. `pid_of` returns a component's PID, or 0."""

    def __init__(
        self, config: ClusterConfig, api: ApiClient, pid_of: Callable[[str], int], report: Callable[[str], None]
    ):
        self._leases = {role: lease for role, lease in LEASES.items() if len(nodes_of_role(config, role)) > 1}
        self._api = api
        self._pid_of = pid_of
        self._report = report

    def on_actor_exited(self, name: str) -> None:
        """Start a task that releases the leader Lease of a component on this machine whose process has exited."""
        lease = self._leases.get(name.partition("@")[0])
        if lease is not None:
            spawn(self._release(lease, name), f"lead of {name}")

    async def _release(self, lease: str, name: str) -> None:
        deadline = asyncio.get_running_loop().time() + RELEASE_TIMEOUT_S
        while asyncio.get_running_loop().time() < deadline and not self._pid_of(name):
            try:
                if await release_dead_holder(self._api, lease, name, lambda: not self._pid_of(name)):
                    self._report(f"{name} has exited; its leader Lease was released")
                return
            except ApiError, BusError:
                await asyncio.sleep(RETRY_DELAY_S)
