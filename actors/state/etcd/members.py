"""etcd's Cluster service, which lists and changes the members of the group.

A member is named `state@NODE`. etcd clients identify it by a numeric ID, and a new member by the peer URL
`http://NODE:PORT`. The port is ignored, because members communicate over the bus. Every new member starts as a learner,
so that it cannot break the quorum. MemberAdd returns before the member has caught up and been promoted.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable
from typing import Any
from urllib.parse import urlsplit

from kubus.actors.state import messages as m
from kubus.actors.state.etcd.fault import EtcdError
from kubus.actors.state.etcd.forwarding import RequestForwarder
from kubus.actors.state.etcd.header import ResponseHeaderFactory, member_id
from kubus.actors.state.group.membership import CATCH_UP_TIMEOUT_S
from kubus.api.etcd import faults
from kubus.api.etcd.proto import rpc_pb2
from kubus.bus.errors import BusError

PEER_PORT = 2380  # etcd's default, used only for display in peer URLs
STATUS_TIMEOUT_S = 2.0  # timeout for a member's status; etcdctl waits five seconds for the whole command
LEARNER_STATUS_TIMEOUT_S = 0.5  # a learner often has not started yet, and is then listed as unstarted
TaskSpawner = Callable[[Coroutine[Any, Any, None], str], Any]


class ClusterService:
    def __init__(self, forwarding: RequestForwarder, headers: ResponseHeaderFactory, spawn: TaskSpawner, log: Any):
        self._forwarding = forwarding
        self._headers = headers
        self._spawn = spawn
        self._log = log

    async def MemberList(self, request: rpc_pb2.MemberListRequest, context: Any) -> rpc_pb2.MemberListResponse:
        members = await self._list_members()
        return rpc_pb2.MemberListResponse(header=self._headers.create(), members=members)

    async def MemberAdd(self, request: rpc_pb2.MemberAddRequest, context: Any) -> rpc_pb2.MemberAddResponse:
        name = member_name_from_urls(request.peerURLs)
        reply = await self._forwarding.request(m.MemberAddRequest(name, as_learner=True))
        if not request.isLearner:
            self._spawn(self._promote_learner(name), f"promotion of {name}")
        members = await self._describe_members(reply.members)
        added = next(described for described, member in zip(members, reply.members, strict=True) if member.name == name)
        return rpc_pb2.MemberAddResponse(header=self._headers.create(), member=added, members=members)

    async def MemberRemove(self, request: rpc_pb2.MemberRemoveRequest, context: Any) -> rpc_pb2.MemberRemoveResponse:
        name = await self.name_by_id(request.ID)
        reply = await self._forwarding.request(m.MemberRemoveRequest(name))
        members = await self._describe_members(reply.members)
        return rpc_pb2.MemberRemoveResponse(header=self._headers.create(), members=members)

    async def MemberUpdate(self, request: rpc_pb2.MemberUpdateRequest, context: Any) -> rpc_pb2.MemberUpdateResponse:
        """Handle etcd's MemberUpdate by rejecting any change, because a member's peer URL is derived from its name."""
        if member_name_from_urls(request.peerURLs) != await self.name_by_id(request.ID):
            raise EtcdError(faults.BAD_MEMBER_URLS)
        return rpc_pb2.MemberUpdateResponse(header=self._headers.create(), members=await self._list_members())

    async def MemberPromote(self, request: rpc_pb2.MemberPromoteRequest, context: Any) -> rpc_pb2.MemberPromoteResponse:
        name = await self.name_by_id(request.ID)
        before = (await self._forwarding.request(m.MemberListRequest())).members
        if any(member.name == name and member.votes for member in before):
            raise EtcdError(faults.NOT_A_LEARNER)
        reply = await self._forwarding.request(m.MemberPromoteRequest(name))
        members = await self._describe_members(reply.members)
        return rpc_pb2.MemberPromoteResponse(header=self._headers.create(), members=members)

    async def name_by_id(self, number: int) -> str:
        """Return the name of the member with this ID. Raises EtcdError if there is none."""
        reply = await self._forwarding.request(m.MemberListRequest())
        for member in reply.members:
            if member_id(member.name) == number:
                return member.name
        raise EtcdError(faults.MEMBER_NOT_FOUND)

    async def _list_members(self) -> list[rpc_pb2.Member]:
        return await self._describe_members((await self._forwarding.request(m.MemberListRequest())).members)

    async def _describe_members(self, members: Iterable[m.Member]) -> list[rpc_pb2.Member]:
        return list(await asyncio.gather(*map(self._describe_member, members)))

    async def _describe_member(self, member: m.Member) -> rpc_pb2.Member:
        described = rpc_pb2.Member(
            ID=member_id(member.name), peerURLs=[peer_url(member.name)], isLearner=not member.votes, name=member.name
        )
        timeout_s = STATUS_TIMEOUT_S if member.votes else LEARNER_STATUS_TIMEOUT_S
        try:
            status = await self._forwarding.request_from_member(member.name, m.StatusRequest(), timeout_s)
        except BusError:
            if described.isLearner:
                described.name = ""  # etcd lists an unstarted member without a name
            return described
        if status.etcd_url:
            described.clientURLs.append(status.etcd_url)
        return described

    async def _promote_learner(self, name: str) -> None:
        try:
            await self._forwarding.request(m.MemberAddRequest(name), CATCH_UP_TIMEOUT_S)
        except BusError as error:
            self._log.warning("could not promote a new member to voter", member=name, reason=error.message)


def member_name_from_urls(peer_urls: Iterable[str]) -> str:
    """Return the member name for a list of peer URLs, which must all have the same host."""
    hosts = {_url_hostname(url) for url in peer_urls}
    if len(hosts) != 1 or not (host := hosts.pop()):
        raise EtcdError(faults.BAD_MEMBER_URLS)
    return f"state@{host}"


def peer_url(name: str) -> str:
    return f"http://{name.partition('@')[2]}:{PEER_PORT}"


def _url_hostname(url: str) -> str:
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""
