"""The route of a request to a datastore member, which is direct unless a partition requires a relay.

If the leader answers through another member but not directly, requests go through that member until the direct route
works again. A leader that is dead, paused or overloaded is equally slow on all routes, and so gets no relay.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from kubus.actors.state.messages import RelayRequest, StatusRequest
from kubus.bus import BusError, Client, Request, Unavailable
from kubus.bus.record import decode, encode
from kubus.runtime.background import spawn

CONNECT_TIMEOUT_S = 0.2  # connection timeout; short, so that a dead member costs less time than an election
RELAY_TIMEOUT_S = 0.25  # for a member to show that it reaches the leader
USED_ROUTE_TIMEOUT_S = 0.6  # longer, because the direct connection or the current relay may have a backlog
CHECK_PAUSE_S = 0.25  # between two checks of a member's routes


class MemberRoutes:
    """`on_change` is called with a member whose pending requests should be sent again, on its new route."""

    def __init__(
        self, client: Client, members: Sequence[str], endpoints: Mapping[str, str], on_change: Callable[[str], None]
    ) -> None:
        self.relays: dict[str, str] = {}  # by the member that is unreachable
        self._client, self._members, self._endpoints, self._on_change = client, members, endpoints, on_change
        self._checked: set[str] = set()  # the members for which a task is running

    async def request(self, member: str, request: Request, message_id: str, timeout_s: float) -> Any:
        """Send a request once. Raises BusError."""
        first_hop = self.relays.get(member, member)
        if not await self._client.reaches(self._endpoints[first_hop], min(CONNECT_TIMEOUT_S, timeout_s)):
            raise Unavailable(f"{member} cannot be reached")
        return await self._send(first_hop, member, request, message_id, timeout_s)

    def check(self, member: str) -> None:
        """Look for a better route to a member that is slow to respond."""
        if member not in self._checked:
            self._checked.add(member)
            spawn(self._maintain_route(member), f"route to {member}")

    async def _maintain_route(self, member: str) -> None:
        while True:
            relays = await self._find_relays(member)
            if not relays:
                self.relays.pop(member, None)
            elif self.relays.get(member) not in relays:
                self.relays[member] = relays[0]
                self._on_change(member)
            await asyncio.sleep(CHECK_PAUSE_S)
            if not relays:
                self._checked.remove(member)
                return

    async def _find_relays(self, member: str) -> list[str]:
        """Return the members through which `member` answers, or none if it answers directly."""
        names = list(self._members) if member in self._members else []
        answers = await asyncio.gather(*(self._answers_through(name, member) for name in names))
        working = [name for name, has_answered in zip(names, answers, strict=True) if has_answered]
        return [] if member in working else working

    async def _answers_through(self, first_hop: str, member: str) -> bool:
        timeout_s = USED_ROUTE_TIMEOUT_S if first_hop in (member, self.relays.get(member)) else RELAY_TIMEOUT_S
        try:
            await self._send(first_hop, member, StatusRequest(), "", timeout_s)
        except BusError:
            return False
        return True

    async def _send(self, first_hop: str, member: str, request: Request, message_id: str, timeout_s: float) -> Any:
        endpoint = self._endpoints[first_hop]
        if first_hop == member:
            return await self._client.request(endpoint, request, timeout_s=timeout_s, message_id=message_id)
        # The envelope has an ID of its own, or the relay's late reply to a direct attempt could be taken for its reply.
        envelope = RelayRequest(member, request.method, encode(request), message_id)
        return decode((await self._client.request(endpoint, envelope, timeout_s=timeout_s)).body, request.reply)
