"""Bootstrap of a new Raft group, in which the initial members (founders) verify that they share a cluster ID.

A member with an empty directory may have been added to the config after the cluster was created. Two such members could
form the quorum of a second group. A founder therefore neither votes nor campaigns until all other founders have
confirmed its cluster ID. On a mismatch, the process exits with instructions for joining.

All founders must be running for the first start. After that, a quorum is enough.

A founder stores the incarnation ID of each one that it confirms, so all of them recognize a founder that loses its disk
after its first vote. That founder is not confirmed again. It waits until it is removed and added, and then joins.
"""

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from kubus.actors.state import errors
from kubus.actors.state.group.peer_messages import ClusterIdCheckRequest
from kubus.actors.state.group.peers import PeerTransport
from kubus.actors.state.messages import LOST_DATA, MEMBER_NOT_FOUND, WRONG_CLUSTER, MemberListRequest, MembersReply
from kubus.actors.state.wal.data_dir import Storage
from kubus.backoff import ExponentialBackoff
from kubus.bus.errors import BusError, RemoteError, Unavailable
from kubus.bus.record import Empty, Request
from kubus.bus.server import Context, Server
from kubus.runtime.actor import CannotServe

REQUEST_TIMEOUT_S = 1.0  # timeout per request
INITIAL_RETRY_DELAY_S = 0.05  # initial backoff between attempts; doubles
MAX_RETRY_DELAY_S = 1.0
ADDED_POLL_S = 0.5  # between requests for the members of a group that may be running already


class BootstrapHandshake:
    """The handshake in which the initial members of a new Raft group verify that they have the same cluster ID."""

    def __init__(
        self,
        name: str,
        storage: Storage,
        peers: PeerTransport,
        on_data_loss_reported: Callable[[str, str], None],
        *,
        term: int,
        log: Any,
    ):
        self._name = name
        self._storage = storage
        self._peers = peers
        self._on_data_loss_reported = on_data_loss_reported
        self._has_data = term > 0
        self._log = log

    @property
    def is_pending(self) -> bool:
        """Whether this member still has to complete the bootstrap."""
        return not self._has_data and self._storage.group.begun is False

    def register(self, server: Server) -> None:
        server.register(ClusterIdCheckRequest, self.handle_cluster_id_check)

    async def handle_cluster_id_check(self, request: ClusterIdCheckRequest, context: Context) -> Empty:
        group = self._storage.group
        if not group.cluster_id:
            raise Unavailable(f"{self._name} is waiting to be added to a cluster")
        if request.cluster_id != group.cluster_id:
            raise errors.wrong_cluster(request.cluster_id, group.cluster_id)
        if request.birth:
            if self.is_pending:  # a first start that was given up may be repeated with new directories
                self._storage.incarnations.note(context.sender, request.birth)
            await self._peers.admit(context.sender, request.birth)
            if not self._peers.is_voter(context.sender):  # it would elect a leader among the initial members
                raise errors.member_not_found(context.sender)
        return Empty()

    async def found_or_join(self, configured: Iterable[str]) -> None:
        """Wait for the other initial members, or until one of the `configured` members leads and has added this one.

        A member that was added gives up the list of initial members, in which it would be a voter. Raises CannotServe.
        """
        founding = asyncio.create_task(self.wait_for_initial_members())
        joining = asyncio.create_task(self._wait_until_added([name for name in configured if name != self._name]))
        try:
            done, _ = await asyncio.wait((founding, joining), return_when=asyncio.FIRST_COMPLETED)
        finally:
            founding.cancel()
            joining.cancel()
        storage = self._storage
        if founding in done:
            founding.result()
            record, event = storage.mark_bootstrapped, "the Raft group is bootstrapped"
        else:
            joining.result()
            record, event = partial(storage.record_cluster_id, storage.group.cluster_id), "joining the running group"
        await storage.space_waiter.retry_while_full("record the bootstrap", lambda: asyncio.to_thread(record))
        self._log.info(event, members=list(storage.group.founders))

    async def _wait_until_added(self, others: list[str]) -> None:
        while True:
            await asyncio.sleep(ADDED_POLL_S)
            if any(await asyncio.gather(*map(self._lists_as_learner, others))):
                return

    async def _lists_as_learner(self, other: str) -> bool:
        try:
            await self._request_confirmation(other)
            reply: MembersReply = await self._request(other, MemberListRequest())
        except BusError:  # it is down, does not lead, or belongs to another cluster
            return False
        return any(member.name == self._name and not member.votes for member in reply.members)

    async def _request_confirmation(self, other: str) -> bool:
        """Return whether a member of the same cluster takes this one for a voter. Raises BusError."""
        group, is_confirmed = self._storage.group, True
        try:
            await self._request(other, ClusterIdCheckRequest(group.cluster_id, group.birth))
        except RemoteError as error:
            if error.kind == LOST_DATA:
                self._on_data_loss_reported(other, error.message)
            if error.kind != MEMBER_NOT_FOUND:
                raise
            is_confirmed = False
        self._on_data_loss_reported(other, "")
        return is_confirmed

    async def _request(self, other: str, request: Request) -> Any:
        return await self._peers.client.request(self._peers.endpoint_of(other), request, timeout_s=REQUEST_TIMEOUT_S)

    async def wait_for_initial_members(self) -> None:
        """Wait until all other initial members confirm the cluster ID. Raises CannotServe on a mismatch."""
        others = [name for name in self._storage.group.founders if name != self._name]
        try:
            async with asyncio.TaskGroup() as requests:
                for name in others:
                    requests.create_task(self._confirm_cluster_id(name))
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None  # the first error is enough

    async def _confirm_cluster_id(self, other: str) -> None:
        backoff = ExponentialBackoff(INITIAL_RETRY_DELAY_S, MAX_RETRY_DELAY_S)
        while True:
            try:
                if await self._request_confirmation(other):
                    return
            except RemoteError as error:
                if error.kind == WRONG_CLUSTER:
                    raise CannotServe(_cluster_id_mismatch_message(self._name, other)) from error
                if error.kind != LOST_DATA:
                    raise
            except BusError as error:
                self._log.info("waiting for another initial member to start", founder=other, error=error.message)
            await asyncio.sleep(backoff.step())


def _cluster_id_mismatch_message(name: str, other: str) -> str:
    return (
        f"{other} belongs to a cluster that was bootstrapped without {name}, so {name} would start a second cluster. "
        "To add it to the existing cluster, run `kubus down`, then `kubus up --join`"
    )
