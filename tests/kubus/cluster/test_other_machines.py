"""Tests of the startup checks of a multi-machine cluster: unreachable peers and voting membership."""

import asyncio
import time
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from kubus.actors.state.messages import Member, MemberListRequest, MembersReply, StatusReply
from kubus.bus import Directory
from kubus.cluster.up import other_machines
from kubus.cluster.up.readiness import NotReadyError

pytestmark = pytest.mark.processes

REMOTE = {"state@m1": {"work": "tcp://10.0.0.1:7440"}, "state@m3": {"work": "tcp://10.0.0.3:7440"}}
CLUSTER = Directory(Path("/run"), ["state@m1", "state@m2", "state@m3"], remote=REMOTE)
WHOLE = [Member(f"state@m{number}", votes=True) for number in (1, 2, 3)]


class Client:
    """A bus client with scripted replies from state actors. m1 is reachable, and m3 is not."""

    def __init__(self, members: list[Member] = WHOLE, **status: object) -> None:
        fields = {"leader": "", "alarms": [], "is_learner": True} | status
        self.status = StatusReply("state@m2", fields.pop("leader"), 1, 0, 0, 0, 2, **fields)
        self.members = MembersReply("state@m1", members)

    async def request(self, endpoint: str, request: object, timeout_s: float) -> object:
        return self.members if isinstance(request, MemberListRequest) else self.status

    async def reaches(self, endpoint: str, timeout_s: float) -> bool:
        return True

    async def trouble_with(self, endpoint: str, timeout_s: float) -> str:
        return "tcp://10.0.0.3:7440/state@m3: no server is listening" if "m3" in endpoint else ""


def until_votes(client: Client, within_s: float = 20.0) -> None:
    asyncio.run(other_machines.wait_until_voting_members(client, CLUSTER, time.monotonic() + within_s))


def test_voting_member_is_ready():
    until_votes(Client(leader="state@m1", is_learner=False))


def test_member_reinstalled_under_its_old_name_is_not_ready():
    with pytest.raises(NotReadyError, match="remove it and add it"):
        until_votes(Client(alarms=["LOSTDATA: remove it and add it"]))


def test_state_actor_that_is_not_a_member_is_not_ready():
    with pytest.raises(NotReadyError, match="add it with `kubus member add state@m2`"):
        until_votes(Client(members=[WHOLE[0], WHOLE[2]]))


def test_initial_member_is_not_advised_to_be_added_during_its_bootstrap():
    client = Client(members=[WHOLE[0], WHOLE[2]])
    client.status = msgspec.structs.replace(client.status, members=[member.name for member in WHOLE])
    with pytest.raises(NotReadyError, match="state@m2 is not a voting member"):
        until_votes(client, within_s=0.0)


def test_member_that_never_catches_up_is_not_ready():
    with pytest.raises(NotReadyError, match="state@m2 is not a voting member"):
        until_votes(Client(leader="state@m1"), within_s=0.0)


def test_slow_start_reports_unreachable_peers(monkeypatch):
    monkeypatch.setattr(other_machines, "UNREACHABLE_REPORT_DELAY_S", 0.0)
    monkeypatch.setattr(other_machines, "CONNECT_TIMEOUT_S", 0.0)

    async def first_words() -> str:
        message = asyncio.get_running_loop().create_future()
        reporting = asyncio.create_task(other_machines.report_unreachable(Client(), CLUSTER, message.set_result))
        try:
            return await asyncio.wait_for(message, 20)
        finally:
            reporting.cancel()

    assert "state@m3: no server is listening" in asyncio.run(first_words())


def test_a_member_that_has_yet_to_learn_of_a_reset_is_not_advised_to_add_itself(monkeypatch):
    def is_voting(leader_cluster_id):
        async def request(endpoint, request, timeout_s):
            cluster_id = leader_cluster_id if endpoint == "m2" else "old"
            return StatusReply(endpoint, "", 1, 0, 0, 0, 2, term=3, cluster_id=cluster_id)

        endpoints = {"state@m2": "m2", "state@m3": "m3"}
        return asyncio.run(other_machines._is_voting_member(Mock(request=request), endpoints, "state@m3"))

    monkeypatch.setattr(other_machines.members, "call_leader", AsyncMock(return_value=MembersReply("state@m2", [])))
    assert is_voting("new") is False
    with pytest.raises(NotReadyError, match="kubus member add state@m3"):
        is_voting("old")


def test_a_voter_without_data_is_replaced_only_if_this_start_has_moved_its_data_away(monkeypatch):
    calls = AsyncMock()
    monkeypatch.setattr(other_machines.members, "remove_member", calls.remove)
    monkeypatch.setattr(other_machines.members, "add_member", calls.add)

    def join(client, outdated):
        calls.reset_mock()
        asyncio.run(other_machines.join_datastore(client, CLUSTER, ["state@m2"], Mock(), outdated))
        return [call[0] for call in calls.mock_calls]

    assert join(Client(), ["state@m2"]) == ["remove", "add"]
    assert join(Client(members=[WHOLE[0], WHOLE[2]]), ["state@m2"]) == ["add"]
    with pytest.raises(NotReadyError, match="kubus member remove state@m2"):
        join(Client(), [])
