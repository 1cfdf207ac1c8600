"""Tests for request classification, seat borrowing and freedom from starvation."""

import collections
import random

import pytest

from kubus.actors.apiserver.flowcontrol import defaults
from kubus.actors.apiserver.flowcontrol.fairness import FairnessDispatcher, RequestRejectedError
from kubus.actors.apiserver.flowcontrol.queues import shuffle_shard_queues
from kubus.actors.apiserver.request.call import ANONYMOUS, AUTHENTICATED, SYSTEM_MASTERS_GROUP, Identity
from kubus.actors.apiserver.request.request_info import parse_request_info
from tests.actors.apiserver.flowcontrol.objects import level, schema

ADMIN = Identity("admin", (SYSTEM_MASTERS_GROUP, AUTHENTICATED))
CONTROLLERS = Identity("system:kube-controller-manager", (AUTHENTICATED,))
NODE = Identity("system:node:w1", ("system:nodes", AUTHENTICATED))
ACCOUNT = Identity("system:serviceaccount:shop:web", ("system:serviceaccounts", AUTHENTICATED))
SYSTEM_ACCOUNT = Identity("system:serviceaccount:kube-system:dns", ("system:serviceaccounts", AUTHENTICATED))
JANE = Identity("jane", (AUTHENTICATED,))
PODS = parse_request_info("GET", "/api/v1/namespaces/default/pods", "")
LEASE = parse_request_info("PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/x", "")
NODE_STATUS = parse_request_info("PATCH", "/api/v1/nodes/w1/status", "")


def user(name: str) -> Identity:
    return Identity(name, (AUTHENTICATED,))


def started(seats: int = 600) -> FairnessDispatcher:
    fairness = FairnessDispatcher(seats)
    fairness.configure(
        [*defaults.MANDATORY_SCHEMAS, *defaults.SUGGESTED_SCHEMAS],
        [*defaults.MANDATORY_LEVELS, *defaults.SUGGESTED_LEVELS],
    )
    return fairness


@pytest.mark.parametrize(
    ("identity", "info", "wanted"),
    [
        (ADMIN, PODS, "exempt"),
        (JANE, parse_request_info("GET", "/healthz", ""), "probes"),
        (ANONYMOUS, parse_request_info("GET", "/livez", ""), "probes"),
        (JANE, parse_request_info("GET", "/metrics", ""), "global-default"),
        (CONTROLLERS, LEASE, "system-leader-election"),
        (CONTROLLERS, PODS, "kube-controller-manager"),
        (CONTROLLERS, parse_request_info("PUT", "/api/v1/namespaces/a/endpoints/b", ""), "kube-controller-manager"),
        (NODE, NODE_STATUS, "system-node-high"),
        (
            NODE,
            parse_request_info("PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/w1", ""),
            "system-node-high",
        ),
        (NODE, PODS, "system-nodes"),
        (SYSTEM_ACCOUNT, LEASE, "system-leader-election"),
        (SYSTEM_ACCOUNT, PODS, "kube-system-service-accounts"),
        (ACCOUNT, LEASE, "service-accounts"),
        (JANE, PODS, "global-default"),
        (Identity("nobody", ()), PODS, "catch-all"),
    ],
)
def test_requests_are_classified_as_in_kubernetes(identity, info, wanted):
    assert started().classifier.classify(identity, info).name == wanted


def test_nominal_seats_follow_the_shares():
    levels = started(245).seats.levels
    assert {name: one.nominal for name, one in levels.items()} == {
        "exempt": 0, "catch-all": 5, "system": 30, "node-high": 40, "leader-election": 10, "workload-high": 40,
        "workload-low": 100, "global-default": 20,
    }  # fmt: skip
    assert levels["workload-low"].reserved == 10


def test_system_masters_requests_are_never_queued():
    fairness = started(8)
    turns = [fairness.seat_or_enqueue(ADMIN, PODS, 10, 0.0) for _ in range(1000)]
    assert all(turn.seated for turn in turns)
    for turn in turns:
        assert not fairness.finish_request(turn, 1.0)
    assert fairness.seats.levels["exempt"].in_use == 0


def two_levels(**more) -> FairnessDispatcher:
    fairness = FairnessDispatcher(20)
    fairness.configure(
        [schema("a", "low", ["ann", "bob", "eve"]), schema("z", "high", ["zoe"])],
        [level("exempt", 0), level("catch-all", 0), level("low", 10, **more), level("high", 10, lendable=50, queues=4)],
    )
    return fairness


def test_a_level_borrows_what_others_lend_and_no_more():
    fairness = two_levels(lendable=0)
    turns = []
    with pytest.raises(RequestRejectedError, match="concurrency-limit"):
        for _ in range(100):
            turns.append(fairness.seat_or_enqueue(user("ann"), PODS, 1, 0.0))
    assert len(turns) == 15  # its own ten, and half of the other's
    high = [fairness.seat_or_enqueue(user("zoe"), PODS, 1, 0.0) for _ in range(8)]
    assert [turn.seated for turn in high] == [True] * 5 + [False] * 3
    # What the borrower frees goes to the lender, until it has its own ten.
    assert fairness.finish_request(turns[0], 1.0) == [high[5]]
    assert fairness.finish_request(turns[1], 1.0) == [high[6]]


def test_borrowing_limit_is_enforced():
    fairness = two_levels(borrowing=20)
    seated = 0
    with pytest.raises(RequestRejectedError):
        for _ in range(100):
            fairness.seat_or_enqueue(user("ann"), PODS, 1, 0.0)
            seated += 1
    assert seated == 12


def test_seat_count_is_conserved():
    """Whatever enters, leaves and gives up, in the end every seat is free and every pool is empty."""
    choose = random.Random(11)
    fairness = started(40)
    inside, now = [], 0.0
    who = [ADMIN, CONTROLLERS, NODE, ACCOUNT, SYSTEM_ACCOUNT, JANE, user("bob")]
    for step in range(5000):
        now += choose.random() / 100
        waiting = [turn for turn in inside if not turn.seated]
        seated = [turn for turn in inside if turn.seated]
        if step == 2500:
            fairness.configure(
                defaults.SUGGESTED_SCHEMAS, [level("workload-low", 3, queues=2), *defaults.SUGGESTED_LEVELS[:3]]
            )
        if choose.random() < 0.55:
            try:
                inside.append(fairness.seat_or_enqueue(choose.choice(who), PODS, choose.choice((1, 1, 1, 7)), now))
            except RequestRejectedError:
                pass
        elif waiting and choose.random() < 0.1:
            turn = choose.choice(waiting)
            fairness.cancel_waiting(turn)
            inside.remove(turn)
        elif seated:
            turn = choose.choice(seated)
            inside.remove(turn)
            fairness.finish_request(turn, now)
        assert fairness.waiting == sum(not turn.seated for turn in inside)
    while inside:
        turn = next(turn for turn in inside if turn.seated)
        inside.remove(turn)
        fairness.finish_request(turn, now)
    assert fairness.waiting == 0
    assert all((one.in_use, one.executing, one.waiting) == (0, 0, 0) for one in fairness.seats.levels.values())
    assert fairness.seats._pool_used == 0


def test_a_greedy_client_does_not_starve_others():
    """One keeps twenty times as many requests open as each of the others: all get the same share of a full level."""
    fairness = FairnessDispatcher(10)
    names = ["greedy", *(f"modest-{i}" for i in range(4))]
    fairness.configure([schema("all", "level", names)], [level("catch-all", 0), level("level", 10, queues=64)])
    wants = collections.Counter({name: 5 for name in names}) + collections.Counter(greedy=60)
    served, waits = collections.Counter(), collections.defaultdict(list)
    open_, running, now = collections.Counter(), [], 0.0
    for _ in range(6000):
        now += 0.001
        for name in names:
            while open_[name] < wants[name]:
                try:
                    turn = fairness.seat_or_enqueue(user(name), PODS, 1, now)
                except RequestRejectedError:
                    break
                open_[name] += 1
                if turn.seated:
                    running.append((now + 0.01, name, turn))
                else:
                    waits[name].append((now, turn))
        for done in [one for one in running if one[0] <= now]:
            running.remove(done)
            open_[done[1]] -= 1
            served[done[1]] += 1
            for turn in fairness.finish_request(done[2], now):
                running.append((now + 0.01, turn.flow[1], turn))
    shares = {name: served[name] / sum(served.values()) for name in names}
    assert all(0.15 < share < 0.25 for share in shares.values()), shares


def test_a_wide_request_gets_its_seats_while_others_borrow():
    """A level that keeps borrowing must not starve a level that waits for its own seats."""
    fairness = FairnessDispatcher(20)
    fairness.configure(
        [schema("a", "low", ["ann"]), schema("z", "high", ["zoe"])],
        [level("catch-all", 0), level("low", 10, lendable=90, queues=8), level("high", 10, lendable=90, queues=8)],
    )
    running = [fairness.seat_or_enqueue(user("zoe"), PODS, 1, 0.0) for _ in range(19)]
    assert all(turn.seated for turn in running)
    wide = fairness.seat_or_enqueue(user("ann"), PODS, 10, 0.0)
    assert wide.width == 10 and not wide.seated
    for now in range(1, 12):
        fairness.finish_request(running.pop(), float(now))
        again = fairness.seat_or_enqueue(user("zoe"), PODS, 1, float(now))
        if again.seated:
            running.append(again)
        if wide.seated:
            break
    assert wide.seated and fairness.seats.levels["high"].in_use == 10


def test_request_that_cannot_get_seats_does_not_block_other_levels():
    fairness = FairnessDispatcher(10)
    fairness.configure(
        [schema("a", "jail", ["ann"]), schema("z", "free", ["zoe"])],
        [
            level("catch-all", 0),
            level("jail", 0, borrowing=0, queues=1),
            level("free", 5),
            level("lender", 5, lendable=100),
        ],
    )
    assert not fairness.seat_or_enqueue(user("ann"), PODS, 1, 0.0).seated
    assert [fairness.seat_or_enqueue(user("zoe"), PODS, 1, 0.0).seated for _ in range(10)] == [True] * 10


def test_full_queue_rejects_and_abandoned_request_is_never_seated():
    fairness = FairnessDispatcher(1)
    fairness.configure([schema("a", "level", ["ann"])], [level("catch-all", 0), level("level", 1, queues=1)])
    first = fairness.seat_or_enqueue(user("ann"), PODS, 1, 0.0)
    waiting = [fairness.seat_or_enqueue(user("ann"), PODS, 1, 0.0) for _ in range(20)]
    with pytest.raises(RequestRejectedError, match="queue-full"):
        fairness.seat_or_enqueue(user("ann"), PODS, 1, 0.0)
    fairness.cancel_waiting(waiting[0])
    assert fairness.finish_request(first, 1.0) == [waiting[1]]
    counted = fairness.classifier.classify(user("ann"), PODS)
    assert (counted.dispatched, counted.rejected) == (2, {"queue-full": 1, "time-out": 1})


def test_hands_have_distinct_queues_and_are_deterministic():
    hands = {shuffle_shard_queues(("schema", f"user-{i}"), 64, 6) for i in range(500)}
    assert all(len(set(hand)) == 6 and max(hand) < 64 for hand in hands)
    assert len(hands) > 495
    assert shuffle_shard_queues(("a", "b"), 64, 6) == shuffle_shard_queues(("a", "b"), 64, 6)
    assert sorted(shuffle_shard_queues(("a", "b"), 5, 9)) == [0, 1, 2, 3, 4]


def test_reconfiguration_keeps_waiting_requests():
    fairness = two_levels(queues=1)
    running = [fairness.seat_or_enqueue(user("ann"), PODS, 1, 0.0) for _ in range(15)]
    waiting = [fairness.seat_or_enqueue(user("bob"), PODS, 1, 0.0) for _ in range(3)]
    assert not any(turn.seated for turn in waiting)
    # The priority level was removed, so its queued requests are admitted.
    assert fairness.configure([], []) == waiting
    for turn in [*running, *waiting]:
        fairness.finish_request(turn, 1.0)
    assert all(one.in_use == 0 for one in fairness.seats.levels.values())
