"""The datastore's side of the roster."""

import pytest

from kubus.actors.state import messages as m
from kubus.actors.state.group.roster import PREFIX, PREFIX_END
from kubus.bus import Refused, RemoteError
from tests.actors.state.group.simulated_group import simulated_group, state


def write(group, revision, data, machine="m1"):
    cluster = group.cluster
    request = cluster.bus.request(cluster.directory.work(state(machine)), m.SetRosterRequest(revision, data))
    return group.result(cluster.client_process.spawn(request))


def test_a_write_needs_the_current_revision_and_any_member_serves_it_without_a_quorum():
    with simulated_group(3) as group:
        first = write(group, 0, b"first")
        assert write(group, 0, b"late") == first
        second = write(group, first.revision, b"second")
        assert second.data == b"second" and second.revision > first.revision
        group.cluster.advance(0.5)
        group.isolate("m3")
        group.cluster.advance(2)
        assert group.request(m.RosterRequest(), "m3") == second
        with pytest.raises(RemoteError, match="not the leader"):
            group.request(m.RosterRequest(from_leader=True), "m3")


def test_the_roster_of_a_former_group_does_not_count_and_goes_with_the_next_write():
    with simulated_group(1) as group:
        group.request(m.TxnRequest(m.Txn([], [m.Put(PREFIX + name, b"former") for name in (b"0", b"z")])))
        empty = group.request(m.RosterRequest())
        assert (empty.revision, empty.data) == (0, b"")
        write(group, 0, b"present")
        assert [kv.value for kv in group.request(m.RangeRequest(m.Range(PREFIX, PREFIX_END))).result.kvs] == [
            b"present"
        ]


def test_an_api_server_cannot_use_the_method_that_writes_it():
    with simulated_group(1) as group, pytest.raises(Refused):
        group.request(m.SetRosterRequest(0, b"{}"))
