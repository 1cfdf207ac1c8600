"""The datastore commits a leader's write only while the Lease shows that leader's term."""

import asyncio
import math
from functools import partial

import orjson
import pytest

from kubus.actors.apiserver.authentication.bus_identity import BusIdentities
from kubus.actors.apiserver.request.bus_requests import BusRequestHandler
from kubus.actors.apiserver.storage import fence
from kubus.actors.state.messages import Put, Range, Txn
from kubus.api.errors import ApiError
from kubus.api.messages import TERM_ENDED, ApiBatchRequest, ApiRequest, LeaderTerm
from kubus.api.meta import rfc3339_micro
from kubus.bus import Context
from tests.actors.apiserver.api_harness import config_map, on_every_state, pod, serving

pytestmark = on_every_state

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
DEFAULT = "/api/v1/namespaces/default"
BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
JSON, MERGE, APPLY = "application/json", "application/merge-patch+json", "application/apply-patch+yaml"
BINDING = {"metadata": {"name": "new"}, "target": {"kind": "Node", "name": "n"}}
EVICTION = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "running"}}
SERVICE = {"metadata": {"name": "s"}, "spec": {"type": "NodePort", "ports": [{"port": 80}]}}
WRITES = {
    "create": ("POST", f"{DEFAULT}/configmaps", config_map("b")),
    "create with allocations": ("POST", f"{DEFAULT}/services", SERVICE),
    "create with a lifetime": ("POST", f"{DEFAULT}/events", {"metadata": {"name": "e"}}),
    "update": ("PUT", f"{DEFAULT}/configmaps/a", config_map("a", data={"k": "w"})),
    "patch": ("PATCH", f"{DEFAULT}/configmaps/a", {"data": {"k": "w"}}, MERGE),
    "apply": ("PATCH", f"{DEFAULT}/configmaps/b?fieldManager=m", config_map("b"), APPLY),
    "status": ("PATCH", f"{DEFAULT}/pods/new/status", {"status": {"message": "m"}}, MERGE),
    "delete": ("DELETE", f"{DEFAULT}/configmaps/a", {}),
    "delete in two steps": ("DELETE", f"{DEFAULT}/pods/new", {}),
    "deletecollection": ("DELETE", f"{DEFAULT}/configmaps", {}),
    "binding": ("POST", f"{DEFAULT}/pods/new/binding", BINDING),
    "eviction": ("POST", f"{DEFAULT}/pods/running/eviction", EVICTION),
}


class Leader:
    """The holder of a Lease. `before_txn` runs between the API server's work on each of its writes and the commit."""

    def __init__(self, api):
        self.api, self.before_txn, self.txns, self.renewals = api, None, 0, 0
        self._handler = BusRequestHandler(api.handler, BusIdentities(api.server.config))
        self._context = Context("cli", "", "", math.inf, api.clock.monotonic)
        api.state.txn = partial(self._txn, api.state.txn)

    async def acquire(self):
        spec = {"holderIdentity": "me", "acquireTime": rfc3339_micro(1), "renewTime": rfc3339_micro(1)}
        self.term = LeaderTerm.of(await self.api.must("POST", LEASES, {"metadata": {"name": "l"}, "spec": spec}))
        await self.renew()

    async def renew(self):
        self.renewals += 1
        self.api.clock.advance(2)
        await self.edit({"managedFields": [{}]}, renewTime=rfc3339_micro(1 + self.renewals))

    async def edit(self, metadata=None, **spec):
        await self.api.must("PATCH", f"{LEASES}/l", {"metadata": metadata or {}, "spec": spec}, content_type=MERGE)

    async def recreate(self):
        lease = await self.api.must("GET", f"{LEASES}/l")
        await self.api.must("DELETE", f"{LEASES}/l")
        await self.api.must("POST", LEASES, {"metadata": {"name": "l"}, "spec": lease["spec"]})
        await self.renew()

    def request(self, verb, url, body, content_type=JSON):
        path, _, query = url.partition("?")
        return ApiRequest(verb, path, query, content_type, body=orjson.dumps(body), term=self.term)

    async def write(self, *request):
        """Return the reason of the failure, or ""."""
        reply = await self._handler.handle_request(self.request(*request), self._context)
        return "" if reply.status < 300 else orjson.loads(reply.body)["reason"]

    async def batch(self, *request):
        message = ApiBatchRequest([self.request(*request)])
        return (await self._handler.handle_batch(message, self._context)).replies[0]

    async def objects(self):
        found = (await self.api.state.range(Range(b"/registry/", b"/registry0"))).result.kvs
        return {kv.key: kv.mod_revision for kv in found if b"/leases/" not in kv.key}

    async def _txn(self, send, txn):
        if b"/leases/" not in txn.success[0].key:
            self.txns += 1
            if self.before_txn is not None:
                await asyncio.create_task(self.before_txn())  # a task handles one request at a time
        return await send(txn)


def run(scenario):
    async def main():
        async with serving() as api:
            await api.must("POST", f"{DEFAULT}/configmaps", config_map("a"))
            await api.must("POST", f"{DEFAULT}/serviceaccounts", {"metadata": {"name": "default"}})
            await api.must("POST", f"{DEFAULT}/pods", pod("new"))
            await api.must("POST", f"{DEFAULT}/pods", pod("running", "n", labels={"app": "a"}))
            ready = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
            await api.must("PATCH", f"{DEFAULT}/pods/running/status", {"status": ready}, content_type=MERGE)
            spec = {"selector": {"matchLabels": {"app": "a"}}, "maxUnavailable": 1}
            await api.must("POST", BUDGETS, {"metadata": {"name": "b"}, "spec": spec})
            status = {"observedGeneration": 1, "disruptionsAllowed": 1}
            await api.must("PATCH", f"{BUDGETS}/b/status", {"status": status}, content_type=MERGE)
            await api.server.barrier.wait_until_fresh()
            leader = Leader(api)
            await leader.acquire()
            await scenario(leader)

    asyncio.run(main())


@pytest.mark.parametrize("write", WRITES)
def test_a_write_is_refused_if_the_term_ends_just_before_its_transaction(write):
    async def scenario(leader):
        before = await leader.objects()
        leader.before_txn = partial(leader.edit, holderIdentity="successor")
        assert await leader.write(*WRITES[write]) == TERM_ENDED
        assert leader.txns and await leader.objects() == before

    run(scenario)


@pytest.mark.parametrize("write", WRITES)
def test_a_renewal_before_each_transaction_does_not_fail_a_write(write):
    async def scenario(leader):
        before, leader.before_txn = await leader.objects(), leader.renew
        assert await leader.write(*WRITES[write]) == ""
        assert await leader.objects() != before

    run(scenario)


ENDINGS = {
    "release": lambda leader: leader.edit(holderIdentity=""),
    "successor whose name begins alike": lambda leader: leader.edit(holderIdentity="me2"),
    "successor whose name sorts first": lambda leader: leader.edit(holderIdentity="a"),
    "new term of the same holder": lambda leader: leader.edit(acquireTime=rfc3339_micro(2)),
    "coordinated election": lambda leader: leader.edit(acquireTime=None),
    "deletion": lambda leader: leader.api.must("DELETE", f"{LEASES}/l"),
    "copy of the Lease": lambda leader: leader.recreate(),
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_each_ending_of_a_term_stops_its_writes(ending):
    async def scenario(leader):
        assert await leader.write(*WRITES["create"]) == ""
        await ENDINGS[ending](leader)
        assert [await leader.write(*WRITES["patch"]) for _ in range(2)] == [TERM_ENDED] * 2

    run(scenario)


def test_a_renewal_causes_no_retry_and_another_change_of_the_lease_causes_one():
    async def scenario(leader):
        leader.before_txn = leader.renew
        assert (await leader.write(*WRITES["create"]), leader.txns) == ("", 1)
        await leader.edit({"labels": {"a": "b"}})
        assert (await leader.write(*WRITES["patch"]), leader.txns) == ("", 3)

    run(scenario)


def test_a_conflict_during_the_term_is_reported_as_usual():
    async def scenario(leader):
        assert await leader.write("POST", f"{DEFAULT}/configmaps", config_map("a")) == "AlreadyExists"
        assert leader.txns == 1

    run(scenario)


def test_the_retry_after_a_conflict_is_fenced_too():
    async def scenario(leader):
        async def interfere():
            if leader.txns == 1:
                (stored,) = (await leader.api.state.range(Range(b"/registry/configmaps/default/a"))).result.kvs
                await leader.api.state.txn(Txn([], [Put(stored.key, stored.value)]))
            elif leader.txns == 3:
                await leader.edit(holderIdentity="successor")

        leader.before_txn = interfere
        assert await leader.write(*WRITES["patch"]) == TERM_ENDED
        assert (await leader.api.must("GET", f"{DEFAULT}/configmaps/a"))["data"] == {"k": "v"}

    run(scenario)


@pytest.mark.parametrize("write", ["binding", "status"])
def test_a_batch_writes_only_during_the_term(write):
    async def scenario(leader):
        assert await leader.batch(*WRITES[write]) is None, "the API server has not read the Lease yet"
        assert await leader.write(*WRITES["create"]) == ""
        before, leader.txns = await leader.objects(), 0
        leader.before_txn = partial(leader.edit, holderIdentity="successor")
        assert await leader.batch(*WRITES[write]) is None
        assert leader.txns == 1 and await leader.objects() == before
        await leader.edit(holderIdentity="me")
        leader.before_txn = leader.renew
        assert (await leader.batch(*WRITES[write])).status < 300

    run(scenario)


def test_the_value_of_an_encrypted_lease_is_never_compared():
    async def scenario(leader):
        guarded, sent = fence.Fence(leader.api.state, lambda key: True), []

        def commit():
            txn = Txn([], [Put(b"/registry/ranges/x", b"")])
            return guarded.commit(txn, leader.term, lambda txn: sent.append(txn) or leader.api.state.txn(txn))

        assert (await commit()).result.succeeded
        await leader.renew()
        assert (await commit()).result.succeeded
        leader.before_txn = leader.renew
        with pytest.raises(ApiError, match="changed too often"):
            await commit()
        leader.before_txn = partial(leader.edit, holderIdentity="successor")
        with pytest.raises(ApiError, match="has ended"):
            await commit()
        assert {compare.target for txn in sent for compare in txn.compare} == {"mod"}

    run(scenario)
