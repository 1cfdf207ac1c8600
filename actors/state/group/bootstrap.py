"""Bootstrap of a new Raft group, in which the initial members (founders) verify that they share a cluster ID.

A member with an empty directory may have been added to the config after the cluster was created. Two such members could
form the quorum of a second group. A founder therefore neither votes nor campaigns until all other founders have
confirmed its cluster ID. On a mismatch, the process exits with instructions for joining.

All founders must be running for the first start. After that, a quorum is enough.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from kubus.actors.state import errors
from kubus.actors.state.group.peer_messages import ClusterIdCheckRequest
from kubus.actors.state.messages import WRONG_CLUSTER
from kubus.actors.state.wal.data_dir import Storage
from kubus.bus.client import Client
from kubus.bus.errors import BusError, RemoteError
from kubus.bus.record import Empty
from kubus.bus.server import Context, Server
from kubus.runtime.actor import CannotServe

REQUEST_TIMEOUT_S = 1.0  # timeout per request
INITIAL_RETRY_DELAY_S = 0.05  # initial backoff between attempts; doubles
MAX_RETRY_DELAY_S = 1.0


class BootstrapHandshake:
    """The handshake in which the initial members of a new Raft group verify that they have the same cluster ID."""

    def __init__(
        self, name: str, storage: Storage, client: Client, endpoint_of: Callable[[str], str], *, term: int, log: Any
    ):
        self._name = name
        self._storage = storage
        self._client = client
        self._endpoint_of = endpoint_of
        self._has_data = term > 0
        self._log = log

    @property
    def is_pending(self) -> bool:
        """Whether this member still has to complete the bootstrap."""
        return not self._has_data and self._storage.group.begun is False

    def register(self, server: Server) -> None:
        server.register(ClusterIdCheckRequest, self.handle_cluster_id_check)

    def handle_cluster_id_check(self, request: ClusterIdCheckRequest, context: Context) -> Empty:
        group = self._storage.group
        if request.cluster_id != group.cluster_id:
            raise errors.wrong_cluster(request.cluster_id, group.cluster_id)
        return Empty()

    async def wait_for_initial_members(self) -> None:
        """Wait until all other initial members confirm the cluster ID. Raises CannotServe on a mismatch."""
        others = [name for name in self._storage.group.founders if name != self._name]
        try:
            async with asyncio.TaskGroup() as requests:
                for name in others:
                    requests.create_task(self._confirm_cluster_id(name))
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None  # the first error is enough
        await self._storage.space_waiter.retry_while_full(
            "record the bootstrap", lambda: asyncio.to_thread(self._storage.mark_bootstrapped)
        )
        self._log.info("the Raft group is bootstrapped", members=list(self._storage.group.founders))

    async def _confirm_cluster_id(self, other: str) -> None:
        pause_s = INITIAL_RETRY_DELAY_S
        while True:
            try:
                request = ClusterIdCheckRequest(self._storage.group.cluster_id)
                await self._client.request(self._endpoint_of(other), request, timeout_s=REQUEST_TIMEOUT_S)
            except RemoteError as error:
                if error.kind != WRONG_CLUSTER:
                    raise
                raise CannotServe(_cluster_id_mismatch_message(self._name, other)) from error
            except BusError as error:
                self._log.info("waiting for another initial member to start", founder=other, error=error.message)
            else:
                return
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, MAX_RETRY_DELAY_S)


def _cluster_id_mismatch_message(name: str, other: str) -> str:
    return (
        f"{other} belongs to a cluster that was bootstrapped without {name}, so {name} would start a second cluster. "
        "To add it to the existing cluster, run `kubus down`, then `kubus up --join`"
    )
