"""A write is acknowledged only when a majority has synced it, whichever disk is the slow one."""

import pytest

from kubus.actors.state import messages as m
from kubus.actors.state.raft.members import Members
from kubus.simulation.invariants.violation import Violation
from tests.actors.state.group.simulated_group import simulated_group

WRITE_S = 0.5  # shorter than the time after which a leader takes its disk for hung


@pytest.mark.parametrize(("slow", "waits"), [("m1", True), ("m2", True), ("m3", False)])
def test_write_waits_for_both_disks_of_the_only_majority(slow, waits):
    with simulated_group(3) as group:
        group.isolate("m3")
        group.slow_down_disks(slow, write_s=WRITE_S)
        began_s, commit = group.cluster.now_s, group.status().commit_index
        writing = group.send(m.TxnRequest(m.Txn([], [m.Put(b"k", b"v")])))
        group.cluster.advance(WRITE_S / 2)
        assert group.status().commit_index == commit + (not waits)
        group.result(writing)
        assert (group.cluster.now_s - began_s >= WRITE_S) is waits


def test_the_simulation_notices_a_commit_that_no_majority_has_synced(monkeypatch):
    with simulated_group(3) as group:
        monkeypatch.setattr(Members, "quorum_match_index", lambda self, match: max(match.values()))
        group.slow_down_disks("m2", "m3", write_s=WRITE_S)
        with pytest.raises(Violation, match=r"commit-is-durable.*only by state@m1$"):
            group.put()
