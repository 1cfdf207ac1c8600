"""Tests that batched transactions are neither lost nor applied twice."""

import asyncio

import pytest

from kubus.actors.apiserver.storage import txn_batcher as txns_of_turn
from kubus.actors.apiserver.storage.txn_batcher import TxnBatcher
from kubus.actors.state import messages as m
from kubus.actors.state import service
from kubus.bus import DeadlineExceeded, Overloaded, RemoteError, Unavailable
from tests.actors.apiserver.storage.carrier import Carrier

NOT_LEADER = RemoteError("not the leader", {"leader": "state@m2"}, m.NOT_LEADER)


def put(key, value=b"v"):
    return m.Txn([], [m.Put(key, value)])


def run(test):
    """Once with a task for each message, and once with messages that are sent without one."""

    async def main(*ways):
        carrier = Carrier()
        await test(carrier, TxnBatcher(carrier.together, carrier.once_more, *(getattr(carrier, way) for way in ways)))

    asyncio.run(main())
    asyncio.run(main("now"))


def test_each_loop_iteration_sends_one_batch_without_waiting():
    async def test(carrier, turn):
        first = [turn.add(put(b"a"), 1), turn.add(put(b"b"), 1)]
        await asyncio.sleep(0)
        second = turn.add(put(b"c"), 1)
        assert [(await one).revision for one in (*first, second)] == [1, 1, 2]
        assert carrier.messages == [[b"a", b"b"], [b"c"]]

    run(test)


def test_the_renewals_of_idle_leaders_share_a_batch_and_delay_no_other_write(monkeypatch):
    monkeypatch.setattr(txns_of_turn, "MIN_IDLE_S", -1)
    manager, scheduler = txns_of_turn.LEADER_KEYS

    async def test(carrier, turn):
        monkeypatch.setattr(txns_of_turn, "MAX_LINGER_S", 3600)
        await turn.add(put(b"a"), 1)
        for key in (scheduler, b"b"):
            first = turn.add(put(manager), 1)
            await asyncio.sleep(0)
            await asyncio.gather(first, turn.add(put(key), 1))
        await turn.add(put(b"c"), 1)
        monkeypatch.setattr(txns_of_turn, "MAX_LINGER_S", 0.001)
        await turn.add(put(manager), 1)
        assert carrier.messages == [[b"a"], [manager, scheduler], [manager, b"b"], [b"c"], [manager]]

    run(test)


def test_a_lease_that_was_just_released_is_acquired_without_delay(monkeypatch):
    monkeypatch.setattr(txns_of_turn, "MIN_IDLE_S", 3600)
    monkeypatch.setattr(txns_of_turn, "MAX_LINGER_S", 3600)

    async def test(carrier, turn):
        await turn.add(put(txns_of_turn.LEADER_KEYS[0]), 1)
        async with asyncio.timeout(10):
            await turn.add(put(txns_of_turn.LEADER_KEYS[0]), 1)
        assert len(carrier.messages) == 2

    run(test)


def test_full_batch_is_sent_immediately(monkeypatch):
    monkeypatch.setattr(txns_of_turn, "MAX_TXNS", 2)
    monkeypatch.setattr(txns_of_turn, "MAX_BYTES", 100)

    async def test(carrier, turn):
        await asyncio.gather(*(turn.add(put(key), 1) for key in (b"a", b"b", b"c")))
        await asyncio.gather(turn.add(put(b"d", bytes(100)), 1), turn.add(put(b"e"), 1))
        assert carrier.messages == [[b"a", b"b"], [b"c"], [b"d"], [b"e"]]

    run(test)


@pytest.mark.parametrize(
    ("error", "may_have_happened"),
    [(Unavailable("gone"), True), (DeadlineExceeded("late"), True), (Overloaded("busy"), False), (NOT_LEADER, False)],
)
def test_unresolved_transactions_are_retried_individually_with_their_ids(error, may_have_happened):
    async def test(carrier, turn):
        carrier.lost = error
        replies = await asyncio.gather(turn.add(put(b"a"), 7), turn.add(put(b"b"), 8))
        assert [reply.revision for reply in replies] == [100, 100]
        assert carrier.alone == [(b"a", "0", may_have_happened, 7), (b"b", "1", may_have_happened, 7)]
        carrier.errors["alone"] = DeadlineExceeded("unknown")
        with pytest.raises(DeadlineExceeded):
            await turn.add(put(b"c"), 9)

    run(test)


def test_rejected_transaction_does_not_affect_the_others():
    async def test(carrier, turn):
        carrier.errors = {b"b": RemoteError("too large", None, m.REQUEST_TOO_LARGE), b"c": Unavailable("lead lost")}
        a, b, c = (turn.add(put(key), 5) for key in (b"a", b"b", b"c"))
        assert (await a).revision == 1
        with pytest.raises(RemoteError, match="too large"):
            await b
        assert (await c).revision == 100
        assert carrier.alone == [(b"c", "2", True, 5)]

    run(test)


def test_transactions_are_retried_if_the_batch_response_is_too_large(monkeypatch):
    monkeypatch.setattr(service, "MAX_REPLY_BYTES", 100)
    found = m.RangeResult([m.KeyValue(b"k", bytes(60), 1, 1, 1)], 1)
    lost = m.TxnReply(2, m.TxnResult(False, [found]))
    done = m.TxnReply(3, m.TxnResult(True, [m.PutResult()]))

    async def main():
        later = asyncio.get_running_loop().create_future()
        later.set_result(lost)
        return await service.collect_txn_outcomes([done, lost, later, Overloaded("busy")])

    outcomes = asyncio.run(main())
    assert [outcome.reply for outcome in outcomes] == [done, lost, None, None]
    assert [outcome.error[0] for outcome in outcomes[2:]] == ["unavailable", "overloaded"]


def test_cancelled_waiter_does_not_cancel_its_transaction():
    async def test(carrier, turn):
        a, b = turn.add(put(b"a"), 1), turn.add(put(b"b"), 1)
        a.cancel()
        assert (await b).revision == 1
        assert carrier.messages == [[b"a", b"b"]]

    run(test)


def test_transactions_beyond_the_limit_wait_but_lease_writes_do_not(monkeypatch):
    monkeypatch.setattr(txns_of_turn, "MAX_TXNS_IN_FLIGHT", 2)
    lease = b"/registry/coordination.k8s.io/leases/kube-node-lease/w1"

    async def test(carrier, turn):
        writes = [turn.add(put(key), 1) for key in (b"a", b"b", b"c", b"cancelled", b"d", b"e", lease)]
        writes.pop(3).cancel()
        await asyncio.gather(*writes)
        assert carrier.messages == [[b"a", b"b", lease], [b"c", b"d"], [b"e"]]

    run(test)


@pytest.mark.parametrize("error", [Unavailable("gone"), RemoteError("invalid")])
def test_failed_transactions_stop_counting_against_the_limit(monkeypatch, error):
    monkeypatch.setattr(txns_of_turn, "MAX_BYTES_IN_FLIGHT", 1)

    async def test(carrier, turn):
        carrier.lost = carrier.errors["alone"] = error
        results = await asyncio.gather(*(turn.add(put(key), 1) for key in (b"a", b"b")), return_exceptions=True)
        assert results == [error, error]
        assert carrier.messages == [[b"a"], [b"b"]]

    run(test)
