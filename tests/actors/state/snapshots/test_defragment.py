"""`state.defragment` removes compacted history from a member's files and loses nothing else."""

import pytest

from kubus.actors.state import messages as m
from tests.actors.state.state_group import StateGroup

OLD = b"the superseded value"


def put(key: bytes, value: bytes) -> m.TxnRequest:
    return m.TxnRequest(m.Txn([], [m.Put(key, value)]))


@pytest.mark.processes
@pytest.mark.parametrize("size", [1, 3])
def test_no_file_holds_compacted_history_and_a_restart_finds_the_rest(tmp_path, size):
    def files_with_old_value() -> list[str]:
        return [str(path) for path in tmp_path.rglob("*") if path.is_file() and OLD in path.read_bytes()]

    def defragment() -> None:
        for member in group.members.values():
            member.send_request(m.DefragmentRequest(), sender="cli@test")

    group = StateGroup(tmp_path, size, is_patient=True).start()
    try:
        leader = group.wait_for_leader()
        leader.send_request(put(b"key", OLD))
        revision = leader.send_request(put(b"key", b"new")).revision
        defragment()
        assert len(files_with_old_value()) == size, "history that is not compacted is in each snapshot"
        leader.send_request(m.CompactRequest(revision))
        defragment()
        assert files_with_old_value() == []
        defragment()
        leader.send_request(put(b"later", b"value"))
        group.stop()
        group.start()
        found = group.send_to_leader(m.RangeRequest(m.Range(b"\0", b"\0"))).result.kvs
        assert [(kv.key, kv.value) for kv in found] == [(b"key", b"new"), (b"later", b"value")]
    finally:
        group.stop()
