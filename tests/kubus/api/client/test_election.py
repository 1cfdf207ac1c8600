"""Leader election decisions, based on a Lease and the time at which it was first observed."""

import asyncio

import pytest

from kubus.api.client.election import LeaderElector, NotLeader, Observation, Step, decide, release_dead_holder
from kubus.api.errors import ApiError, conflict, not_found
from kubus.runtime.clock import ManualClock
from kubus.runtime.process.logging import actor_logger


def lease(holder, duration_s=15, version="1"):
    return {
        "metadata": {"resourceVersion": version},
        "spec": {"holderIdentity": holder, "leaseDurationSeconds": duration_s},
    }


@pytest.mark.parametrize(
    ("found", "seen_at", "now", "step"),
    [
        (None, None, 100, Step.CREATE),
        (lease("me"), 0, 100, Step.RENEW),
        (lease(""), 100, 100, Step.TAKE),
        (lease("other"), 90, 100, Step.WAIT),
        (lease("other"), 84, 100, Step.TAKE),
        (lease("other"), 85, 100, Step.WAIT),
        (lease("other"), None, 100, Step.WAIT),
    ],
)
def test_candidate_action_follows_from_the_lease(found, seen_at, now, step):
    seen = None if seen_at is None else Observation("1", seen_at)
    assert decide(found, seen, "me", now) is step


class Leases:
    """A single Lease with optimistic concurrency."""

    def __init__(self):
        self.found = None
        self.broken = False

    async def get(self, resource, name, namespace):
        self._check()
        if self.found is None:
            raise not_found(resource, name)
        return self.found

    async def create(self, resource, made):
        self._check()
        if self.found is not None:
            raise conflict(resource, "x")
        return self._put(made, 1)

    async def update(self, resource, made):
        self._check()
        if self.found["metadata"]["resourceVersion"] != made["metadata"]["resourceVersion"]:
            raise conflict(resource, "x")
        return self._put(made, int(made["metadata"]["resourceVersion"]) + 1)

    def _put(self, made, version):
        self.found = made | {"metadata": made["metadata"] | {"uid": "u", "resourceVersion": str(version)}}
        return self.found

    def _check(self):
        if self.broken:
            raise ApiError(503, "ServiceUnavailable", "away")


def elector(leases, identity, clock):
    return LeaderElector(leases, "l", identity, clock, actor_logger(identity), lease_duration_s=15, renew_deadline_s=10)


def test_only_one_leads_and_a_deposed_leader_is_fenced():
    async def scenario():
        leases, clock = Leases(), ManualClock()
        first, second = elector(leases, "a", clock), elector(leases, "b", clock)
        assert await first._try_acquire_or_renew()
        assert not await second._try_acquire_or_renew()
        first.fence()
        leases.broken = True
        clock.advance(10)
        with pytest.raises(NotLeader):
            first.fence()
        leases.broken = False
        assert not await second._try_acquire_or_renew()
        clock.advance(5.5)
        assert await second._try_acquire_or_renew()
        assert not await first._try_acquire_or_renew()
        assert not first.is_leader
        assert leases.found["spec"]["leaseTransitions"] == 1

    asyncio.run(scenario())


def test_a_leader_that_gives_up_lets_the_next_lead_at_once():
    async def scenario():
        leases, clock = Leases(), ManualClock()
        first, second = elector(leases, "a", clock), elector(leases, "b", clock)
        assert await first._try_acquire_or_renew()
        await first.release()
        assert not first.is_leader
        assert await second._try_acquire_or_renew()

    asyncio.run(scenario())


def test_the_lead_of_a_dead_leader_is_given_up_unless_it_lives_again():
    async def scenario():
        leases, clock = Leases(), ManualClock()
        first, second = elector(leases, "a", clock), elector(leases, "b", clock)
        assert not await release_dead_holder(leases, "l", "a", lambda: True), "there is no lease yet"
        assert await first._try_acquire_or_renew()
        assert not await release_dead_holder(leases, "l", "b", lambda: True), "another one leads"
        assert not await release_dead_holder(leases, "l", "a", lambda: False), "its successor lives already"
        stale = leases.found
        assert await first._try_acquire_or_renew()
        leases.get, get = lambda *names: asyncio.sleep(0, stale), leases.get
        assert not await release_dead_holder(leases, "l", "a", lambda: True), "it was renewed in the meantime"
        leases.get = get
        assert await release_dead_holder(leases, "l", "a", lambda: True)
        assert await second._try_acquire_or_renew()

    asyncio.run(scenario())


def test_renewal_takes_one_request_unless_the_lease_has_changed():
    async def scenario():
        leases, reads = Leases(), []
        leader, get = elector(leases, "a", ManualClock()), leases.get
        assert await leader._try_acquire_or_renew()
        leases.get = lambda *names: reads.append(names) or get(*names)
        assert await leader._try_acquire_or_renew()
        assert not reads
        await leases.update("leases", leases.found)
        assert await leader._try_acquire_or_renew()
        assert len(reads) == 1

    asyncio.run(scenario())


def test_renewal_times_out_before_the_lease_expires():
    clock = ManualClock()
    leader = elector(Leases(), "a", clock)
    assert asyncio.run(leader._try_acquire_or_renew())
    for elapsed_s in (2, 6, 12):
        assert elapsed_s + leader._attempt_timeout_s(clock.monotonic() + elapsed_s) < 15
