"""The member list of etcd's API, with members that respond slowly."""

import asyncio
from types import SimpleNamespace

from kubus.actors.state.etcd.members import ClusterService
from kubus.bus import DeadlineExceeded

LATENCY_S = {"state@m1": 0.0, "state@m2": 1.0, "state@m3": float("inf")}


class SlowGroup:
    async def request(self, request):
        return SimpleNamespace(members=[SimpleNamespace(name=name, votes=True) for name in LATENCY_S])

    async def request_from_member(self, name, request, timeout_s):
        if LATENCY_S[name] > timeout_s:
            raise DeadlineExceeded(name)
        return SimpleNamespace(etcd_url=f"https://{name[-2:]}:2379")


def test_a_slow_voter_is_listed_with_its_client_url():
    service = ClusterService(SlowGroup(), SimpleNamespace(create=lambda: None), spawn=None, log=None)
    members = asyncio.run(service.MemberList(None, None)).members
    assert {member.name: list(member.clientURLs) for member in members} == {
        "state@m1": ["https://m1:2379"],
        "state@m2": ["https://m2:2379"],
        "state@m3": [],
    }
