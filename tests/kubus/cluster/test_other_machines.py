"""A starting machine's check that its datastore member votes."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from kubus.actors.state.messages import MembersReply, StatusReply
from kubus.cluster.up import other_machines
from kubus.cluster.up.readiness import NotReadyError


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
