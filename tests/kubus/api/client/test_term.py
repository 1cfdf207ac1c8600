"""Which term the writes of a client carry, and what a refusal does."""

import asyncio

import orjson
import pytest

from kubus.api.client import ApiClient
from kubus.api.client.events import EventBroadcaster, EventRecorder
from kubus.api.client.term import Term, TermScope
from kubus.api.errors import ApiError
from kubus.api.messages import TERM_ENDED, ApiBatchReply, ApiBatchRequest, ApiReply, LeaderTerm
from kubus.bus.errors import LeadershipLostError
from kubus.runtime.clock import ManualClock

POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "namespace": "default", "uid": "u"}, "count": 1}


class Bus:
    """Declines each item of a batch, and refuses the terms in `ended`."""

    sender = "controller-manager@m1"

    def __init__(self):
        self.terms, self.batched_terms, self.ended = [], [], []

    async def reaches(self, endpoint, timeout_s):
        return True

    async def request(self, endpoint, request, timeout_s):
        if isinstance(request, ApiBatchRequest):
            self.batched_terms += [each.term for each in request.requests]
            return ApiBatchReply([None] * len(request.requests))
        self.terms.append(request.term)
        if request.term in self.ended:
            return ApiReply(412, "application/json", orjson.dumps(ApiError(412, TERM_ENDED, "ended").status()))
        return ApiReply(200, "application/json", orjson.dumps(POD))


def term_of(api, acquire_time="1", is_confirmed=lambda: True):
    return Term(api, LeaderTerm("kube-system", "l", "u", "me", acquire_time), is_confirmed)


def create_in(term, api):
    with TermScope(term):
        return asyncio.ensure_future(api.create("pods", POD))


def run(scenario):
    async def main():
        bus = Bus()
        await scenario(bus, ApiClient(bus, ["server"]))

    asyncio.run(main())


def test_only_writes_to_the_cluster_of_the_lease_carry_the_term():
    async def scenario(bus, api):
        term = term_of(api)
        with TermScope(term):
            await api.delete("pods", "p", "default")
            await api._as_service_account("a").delete("pods", "p", "default")
            await api.get("pods", "p", "default")
            await ApiClient(bus, ["other"]).delete("pods", "p", "default")
        await api.delete("pods", "p", "default")
        assert bus.terms == [term.record, term.record, None, None, None]

    run(scenario)


def test_a_refusal_ends_only_the_term_of_its_write_and_cancels_its_work():
    async def scenario(bus, api):
        old, new = term_of(api, "1"), term_of(api, "2")
        bus.ended.append(old.record)
        old.work, other, later = create_in(old, api), create_in(old, api), create_in(new, api)
        await asyncio.wait((old.work, other, later))
        assert bus.batched_terms == [old.record, old.record, new.record]
        assert old.work.cancelled() and isinstance(other.exception(), LeadershipLostError) and later.result() == POD
        assert old.has_ended and new.is_active

    run(scenario)


@pytest.mark.parametrize("is_renewed", [True, False])
def test_a_write_waits_for_an_overdue_renewal(is_renewed):
    async def scenario(bus, api):
        renewals = []
        term = term_of(api, is_confirmed=lambda: bool(renewals))
        write = create_in(term, api)
        for _ in range(10):
            await asyncio.sleep(0)
        assert not write.done() and not bus.terms
        if is_renewed:
            renewals.append(1)
            term.note_renewal()
        else:
            term.end()
        await asyncio.wait((write,))
        expected = ([term.record], type(None)) if is_renewed else ([], LeadershipLostError)
        assert (bus.terms, type(write.exception())) == expected

    run(scenario)


def test_an_event_is_sent_after_the_term_has_ended():
    async def scenario(bus, api):
        term, broadcaster = term_of(api), EventBroadcaster(api, ManualClock())
        with TermScope(term):
            EventRecorder(broadcaster, "c", "", ManualClock()).event(POD, "Normal", "Scheduled", "done")
        term.end()
        await broadcaster.flush()
        assert bus.terms == [None]

    run(scenario)
