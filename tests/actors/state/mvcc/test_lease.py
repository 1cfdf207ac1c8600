"""Leases: granted and revoked by commands, ended by a clock that the test moves."""

import pickle

import pytest

from kubus.actors.state.messages import DeleteRange, Put, Txn
from kubus.actors.state.mvcc.lease import LeaseExpiryTracker, LeaseTable, check_ttl
from kubus.actors.state.state_machine.commands import GrantCommand, RevokeCommand, TxnCommand
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.bus.errors import RemoteError


def apply(machine, command):
    return machine.apply(machine.applied + 1, command)


def put(key, lease):
    return TxnCommand(Txn([], [Put(key, b"v", lease)]))


def test_a_revoked_lease_takes_its_keys_along_under_one_revision():
    machine = StateMachine()
    for command in (GrantCommand(7, 60), put(b"b", 7), put(b"a", 7), put(b"c", 0)):
        apply(machine, command)
    outcome = apply(machine, RevokeCommand(7))
    assert [(kv.key, kv.mod_revision, kv.version) for kv in outcome.changes] == [(b"a", 5, 0), (b"b", 5, 0)]
    assert 7 not in machine.store.leases
    assert apply(machine, RevokeCommand(7)).result.kind == "lease_not_found"
    assert apply(machine, put(b"d", 7)).result.kind == "lease_not_found"


def test_a_key_leaves_its_lease_when_it_is_put_without_it_or_deleted():
    machine = StateMachine()
    for command in (GrantCommand(7, 60), GrantCommand(8, 60), put(b"a", 7), put(b"b", 7), put(b"a", 8), put(b"b", 0)):
        apply(machine, command)
    assert machine.store.leases.keys(7) == []
    assert machine.store.leases.keys(8) == [b"a"]
    outcome = apply(machine, RevokeCommand(7))
    assert (outcome.changes, outcome.revision) == ([], 5)


def test_a_lease_is_granted_once():
    machine = StateMachine()
    apply(machine, GrantCommand(7, 60))
    assert apply(machine, GrantCommand(7, 5)).result.kind == "lease_exists"
    assert machine.store.leases.ttl_s(7) == 60


@pytest.mark.parametrize("ttl_s", [0, -1, 9_000_000_001])
def test_impossible_times_to_live_are_refused(ttl_s):
    with pytest.raises(RemoteError) as refused:
        check_ttl(ttl_s)
    assert refused.value.kind == "invalid"


def test_leases_expire_in_time_and_once():
    lessor = LeaseExpiryTracker()
    lessor.renew(1, 10, now_s=100.0)
    lessor.renew(2, 5, now_s=100.0)
    assert lessor.pop_expired(104.9) == []
    assert lessor.pop_expired(105.0) == [2]
    assert lessor.pop_expired(200.0) == [1]
    assert lessor.pop_expired(300.0) == []


def test_a_renewed_lease_lives_on():
    lessor = LeaseExpiryTracker()
    lessor.renew(1, 10, now_s=0.0)
    lessor.renew(1, 10, now_s=9.0)
    assert lessor.pop_expired(18.9) == []
    assert lessor.remaining_s(1, 18.0) == 1.0
    assert lessor.pop_expired(19.0) == [1]


def test_an_expired_lease_cannot_be_renewed_once_its_revocation_is_proposed():
    lessor = LeaseExpiryTracker()
    lessor.renew(1, 10, now_s=0.0)
    lessor.pop_expired(10.0)
    with pytest.raises(RemoteError) as refused:
        lessor.renew(1, 10, now_s=10.0)
    assert refused.value.kind == "lease_not_found"
    lessor.forget(1)
    with pytest.raises(RemoteError):
        lessor.remaining_s(1, 10.0)


def test_failed_revocation_is_retried():
    lessor = LeaseExpiryTracker()
    lessor.renew(1, 10, now_s=0.0)
    assert lessor.pop_expired(10.0) == [1]
    lessor.retry_revocation(1, now_s=11.0)
    assert lessor.pop_expired(11.0) == [1]


def test_after_a_restart_every_lease_has_its_full_time():
    lessor = LeaseExpiryTracker()
    lessor.renew(1, 10, now_s=0.0)
    lessor.renew_all([(1, 10), (2, 20)], now_s=1000.0)
    assert lessor.remaining_s(1, 1000.0) == 10.0
    assert lessor.pop_expired(1019.0) == [1]


def test_many_renewals_do_not_pile_up():
    lessor = LeaseExpiryTracker()
    for now_s in range(10_000):
        lessor.renew(1, 10, now_s=float(now_s))
    assert len(lessor._heap) < 100


def test_the_table_lists_its_leases_and_keeps_the_keys_of_each():
    machine = StateMachine()
    for command in (GrantCommand(8, 80), GrantCommand(7, 70), *(put(key, 7) for key in (b"a", b"b", b"c", b"c"))):
        apply(machine, command)
    apply(machine, TxnCommand(Txn([], [DeleteRange(b"a")])))
    leases = machine.store.leases
    assert (len(leases), leases.ids(), dict(leases.items())) == (2, [7, 8], {7: 70, 8: 80})
    assert (leases.keys(7), leases.keys(8)) == ([b"b", b"c"], [])
    for lease in leases.ids():
        apply(machine, RevokeCommand(lease))
    assert pickle.dumps(leases) == pickle.dumps(LeaseTable()), "nothing is left of revoked leases"


def test_the_shortest_and_the_longest_time_to_live_are_allowed():
    assert (check_ttl(1), check_ttl(9_000_000_000)) == (None, None)


def test_leases_expire_in_order_after_a_restart_and_after_many_renewals():
    lessor = LeaseExpiryTracker()
    lessor.renew(9, 1, now_s=0.0)
    lessor.renew_all([(1, 30), (2, 20), (3, 10)], now_s=100.0)
    assert lessor.sort_by_expiry([9, 1, 2, 3]) == [3, 2, 1, 9]
    assert (lessor.pop_expired(109.0), lessor.pop_expired(110.0)) == ([], [3])
    for _ in range(200):
        lessor.renew(4, 50, now_s=110.0)
    assert [lessor.pop_expired(now_s) for now_s in (119.0, 120.0, 200.0)] == [[], [2], [1, 4]]
    assert lessor.remaining_s(1, 200.0) == 0


@pytest.mark.parametrize(
    "reset", [lambda lessor: lessor.forget(1), lambda lessor: lessor.renew_all([(1, 10)], 10.0)], ids=["revoked", "new"]
)
def test_a_revocation_does_not_affect_a_later_lease_or_term(reset):
    lessor = LeaseExpiryTracker()
    lessor.renew(1, 10, now_s=0.0)
    assert lessor.pop_expired(10.0) == [1]
    reset(lessor)
    lessor.renew(1, 10, now_s=11.0)
    lessor.retry_revocation(1, now_s=12.0)
    assert (lessor.pop_expired(20.0), lessor.pop_expired(21.0)) == ([], [1])


def test_a_revoked_lease_does_not_expire():
    lessor = LeaseExpiryTracker()
    lessor.renew(1, 10, now_s=0.0)
    lessor.forget(1)
    lessor.forget(2)
    assert lessor.pop_expired(99.0) == []
