"""Tests that both storage backends, state actors over the bus and etcd over gRPC, behave alike.

The gRPC client runs against both a real etcd and the state actor's etcd endpoint.
"""

import asyncio
import contextlib
import shutil
import signal
from pathlib import Path

import pytest

from kubus.actors.apiserver.storage.client import BusStateClient
from kubus.actors.apiserver.storage.etcd import client as etcd_client
from kubus.actors.apiserver.storage.etcd import watch as watching
from kubus.actors.apiserver.storage.etcd.client import EtcdStateClient
from kubus.actors.apiserver.storage.etcd.compaction import COMPACT_REVISION_KEY, Compactor
from kubus.actors.apiserver.storage.etcd.peers import InvalidEndpointError, MemberConnections
from kubus.actors.state.messages import (
    COMPACTED,
    DUPLICATE_KEY,
    FUTURE_REVISION,
    LEASE_NOT_FOUND,
    REQUEST_TOO_LARGE,
    TOO_MANY_OPERATIONS,
    Compare,
    DeleteRange,
    Put,
    Range,
    Txn,
    WatchRequest,
)
from kubus.api.config import EtcdTlsConfig
from kubus.bus import Client, DeadlineExceeded, RemoteError, StreamLost, Unavailable
from tests.actors.state.etcd.etcd_group import EtcdGroup
from tests.support.real_etcd import RealEtcd

LIMIT_S = 60.0


@pytest.fixture(scope="module")
def etcd(tmp_path_factory):
    with RealEtcd(tmp_path_factory.mktemp("etcd")) as etcd:
        yield etcd


@pytest.fixture(scope="module")
def face(tmp_path_factory):
    group = EtcdGroup(tmp_path_factory.mktemp("group"), tls=False)
    try:
        group.start("state@m1")
        yield group
    finally:
        group.stop()


@pytest.fixture(params=["actor", "etcd", "face"])
def driver(request):
    """A context of a client, to be made in the loop that uses it."""
    if request.param == "actor":
        group = request.getfixturevalue("face")
        return lambda: _bus_client(group.directory.work("state@m1"))
    if request.param == "etcd":
        endpoints = request.getfixturevalue("etcd").endpoints
    else:
        endpoints = [request.getfixturevalue("face").url("state@m1")]
    return lambda: _etcd_client(endpoints)


@contextlib.asynccontextmanager
async def _bus_client(endpoint):
    client = Client("apiserver@test")
    yield BusStateClient(client, {"state@m1": endpoint})
    client.close()


@contextlib.asynccontextmanager
async def _etcd_client(endpoints):
    client = EtcdStateClient(MemberConnections(endpoints, None, Path()))
    yield client
    await client.close()


def run(driver, test):
    async def main():
        async with driver() as state, asyncio.timeout(LIMIT_S):
            await test(state)

    asyncio.run(main())


async def refused(call):
    with pytest.raises(RemoteError) as error:
        await call
    return error.value


async def put(state, key, value=b"v"):
    return await state.txn(Txn([], [Put(key, value)]))


async def take(batches, count):
    """Return so many events."""
    events = []
    while len(events) < count:
        events += (await anext(batches)).events
    return events


@pytest.mark.processes
def test_range_requests_return_matching_keys(driver, request):
    prefix = f"/{request.node.name}/".encode()
    end = prefix[:-1] + b"0"

    async def test(state):
        for name in (b"a", b"b", b"c"):
            written = await put(state, prefix + name, name)
        page = await state.range(Range(prefix, end, limit=2))
        assert [kv.value for kv in page.result.kvs] == [b"a", b"b"]
        assert (page.result.count, page.result.more, page.revision) == (3, True, written.revision)
        backwards = await state.range(Range(prefix, end, descending=True, keys_only=True))
        assert [(kv.key[-1:], kv.value) for kv in backwards.result.kvs] == [(b"c", b""), (b"b", b""), (b"a", b"")]
        assert (await state.range(Range(prefix, end, count_only=True))).result.count == 3
        past = await state.range(Range(prefix, end, revision=written.revision - 1))
        assert [kv.value for kv in past.result.kvs] == [b"a", b"b"]
        assert (await state.revision()).revision == written.revision
        future = Range(prefix, revision=written.revision + 1000)
        assert (await refused(state.range(future))).kind == FUTURE_REVISION

    run(driver, test)


@pytest.mark.processes
def test_transactions_apply_the_matching_branch(driver, request):
    key = f"/{request.node.name}".encode()

    async def test(state):
        create = Txn([Compare(key, "mod", "=", 0)], [Put(key, b"1")], [Range(key)])
        first = await state.txn(create)
        assert first.result.succeeded
        again = await state.txn(create)
        kv = again.result.responses[0].kvs[0]
        assert (again.result.succeeded, kv.value, kv.mod_revision) == (False, b"1", first.revision)
        swap = Txn(
            [Compare(key, "value", "=", b"1"), Compare(key, "version", "<", 2), Compare(key, "lease", "=", 0)],
            [Put(key, b"2", prev_kv=True), Txn([], [Range(key)])],
        )
        done = (await state.txn(swap)).result
        assert done.responses[0].prev_kv.value == b"1"
        assert done.responses[1].responses[0].kvs[0].value == b"2"
        gone = (await state.txn(Txn([], [DeleteRange(key, prev_kv=True)]))).result.responses[0]
        assert (gone.deleted, gone.prev_kvs[0].value) == (1, b"2")
        twice = Txn([], [Put(key, b"1"), Put(key, b"2")])
        assert (await refused(state.txn(twice))).kind == DUPLICATE_KEY
        many = Txn([], [Range(key)] * 129)
        assert (await refused(state.txn(many))).kind == TOO_MANY_OPERATIONS
        for size_bytes in (1_700_000, 3 << 20):
            large = Txn([], [Put(key, bytes(size_bytes))])
            assert (await refused(state.txn(large))).kind == REQUEST_TOO_LARGE
        leased = Txn([], [Put(key, b"", lease=404)])
        assert (await refused(state.txn(leased))).kind == LEASE_NOT_FOUND

    run(driver, test)


@pytest.mark.processes
def test_watch_yields_past_and_future_events(driver, request):
    prefix = f"/{request.node.name}/".encode()

    async def test(state):
        first = await put(state, prefix + b"a", b"1")
        await state.txn(Txn([], [Put(prefix + b"b", b"2"), Put(prefix + b"c", b"3")]))
        watch = WatchRequest(prefix, prefix[:-1] + b"0", start_revision=first.revision, prev_kv=True, progress_ms=100)
        async with state.watch(watch) as batches:
            start = await anext(batches)
            assert (start.revision, start.events) == (first.revision - 1, [])
            assert [event.kv.value for event in await take(batches, 3)] == [b"1", b"2", b"3"]
            last = await state.txn(Txn([], [DeleteRange(prefix + b"a")]))
            (deleted,) = await take(batches, 1)
            assert (deleted.deleted, deleted.kv.mod_revision, deleted.prev_kv.value) == (True, last.revision, b"1")
            idle = await anext(batches)
            assert idle.events == []

    run(driver, test)


@pytest.mark.processes
def test_watch_of_all_keys_reaches_every_revision(driver, request):
    key = f"/{request.node.name}".encode()

    async def test(state):
        async with state.watch(WatchRequest(b"\0", b"\0")) as batches:
            assert (await anext(batches)).revision == (await state.revision()).revision
            written = await put(state, key)
            while (batch := await anext(batches)).revision < written.revision:
                pass
            assert batch.events[-1].kv.key == key

    run(driver, test)


@pytest.mark.processes
def test_compacted_revision_error_includes_the_compact_revision(driver, request):
    key = f"/{request.node.name}".encode()

    async def test(state):
        for _ in range(3):
            written = await put(state, key)
        await _compact(state, driver, written.revision)
        refusal = await refused(state.range(Range(key, revision=written.revision - 1)))
        assert (refusal.kind, refusal.detail) == (COMPACTED, {"compact_revision": written.revision})
        assert (await state.revision()).compact_revision == written.revision

        async def watch():
            async with state.watch(WatchRequest(key, start_revision=written.revision - 1)) as batches:
                async for _ in batches:
                    pass

        refusal = await refused(watch())
        assert (refusal.kind, refusal.detail) == (COMPACTED, {"compact_revision": written.revision})

    run(driver, test)


@pytest.mark.processes
def test_keys_expire_with_their_lease(etcd, face):
    async def ends(context, key):
        async with context as state:
            lease = await state.lease_grant(3)
            written = await state.txn(Txn([], [Put(key, b"", lease)]))
            assert (await state.range(Range(key))).result.kvs[0].lease == lease
            async with state.watch(WatchRequest(key, start_revision=written.revision + 1)) as batches:
                (event,) = await take(batches, 1)
                assert event.deleted

    async def main():
        url = await asyncio.to_thread(face.url, "state@m1")
        async with asyncio.timeout(LIMIT_S):
            await asyncio.gather(
                ends(_bus_client(face.directory.work("state@m1")), b"/leased-by-bus"),
                ends(_etcd_client([url]), b"/leased"),
                ends(_etcd_client(etcd.endpoints), b"/leased"),
            )

    asyncio.run(main())


async def _compact(state, driver, revision):
    if isinstance(state, EtcdStateClient):
        await state.compact(revision)
    else:
        from kubus.actors.state.messages import CompactRequest

        await state._request_with_retries(CompactRequest(revision), 5.0)


@pytest.mark.processes
def test_api_servers_share_the_compaction_of_an_etcd(etcd):
    async def test(state):
        mine, others = Compactor(state, 1, None), Compactor(state, 1, None)
        assert await mine.compact_once() == 0  # the first look
        assert await others.compact_once() == 0
        looked = (await state.revision()).revision
        await put(state, b"/compaction")
        assert await mine.compact_once() in (0, looked)
        assert await others.compact_once() in (0, looked)
        await put(state, b"/compaction")
        done = [await each.compact_once() for each in (mine, others, mine, others)]
        assert sum(1 for revision in done if revision) >= 1
        last = max(done)
        assert (await refused(state.range(Range(COMPACT_REVISION_KEY, revision=last - 1)))).kind == COMPACTED
        await state.range(Range(COMPACT_REVISION_KEY, revision=last))

    run(lambda: _etcd_client(etcd.endpoints), test)


def test_invalid_etcd_settings_are_rejected_immediately():
    async def main():
        for endpoint in ("10.0.0.1:2379", "ftp://10.0.0.1:2379", "http://10.0.0.1"):
            with pytest.raises(InvalidEndpointError):
                MemberConnections([endpoint], None, Path())

    asyncio.run(main())


@pytest.mark.processes
def test_tls_certificates_are_presented_and_verified(tmp_path):
    group = EtcdGroup(tmp_path)

    async def test(state):
        await put(state, b"/secret", b"1")
        assert (await state.range(Range(b"/secret"))).result.count == 1

    @contextlib.asynccontextmanager
    async def client(tls):
        state = EtcdStateClient(MemberConnections([url], tls, tmp_path / "pki"))
        yield state
        await state.close()

    async def refused_without():
        async with client(EtcdTlsConfig(ca="etcd/ca.crt")) as state:
            with pytest.raises(Unavailable):
                await asyncio.wait_for(state._peers.get_connected_member(), 10)

    try:
        group.start("state@m1")
        url = group.url("state@m1")
        run(lambda: client(EtcdTlsConfig(ca="etcd/ca.crt", cert="etcd/client.crt", key="etcd/client.key")), test)
        asyncio.run(refused_without())
    finally:
        group.stop()
    with pytest.raises(InvalidEndpointError, match="state.tls"):
        MemberConnections(["https://h:1"], EtcdTlsConfig(ca="missing"), tmp_path)


@pytest.mark.processes
def test_client_fails_over_from_dead_members(tmp_path):
    etcd = RealEtcd(tmp_path, 3)

    async def test(state):
        await put(state, b"/k", b"0")
        value = written = 0
        for name in etcd.names:
            if etcd.names.index(name):
                etcd.launch(etcd.names[etcd.names.index(name) - 1])
                await asyncio.to_thread(etcd.wait, etcd.names[etcd.names.index(name) - 1])
            etcd.kill(name)
            for _ in range(3):
                before = await state.range(Range(b"/k"))
                assert int(before.result.kvs[0].value) >= written
                value += 1
                with contextlib.suppress(DeadlineExceeded):  # then nobody knows, which a read finds out
                    await put(state, b"/k", b"%d" % value)
                    written = value
        assert (await state.range(Range(b"/k"))).result.kvs[0].version >= 1

    try:
        etcd.start()
        run(lambda: _etcd_client(etcd.endpoints), test)
    finally:
        etcd.stop()


@pytest.mark.processes
def test_a_quiet_watch_from_the_next_revision_stays_open(tmp_path):
    """From 3.5.22, etcd ignores the progress requests of such a watch. CI has a current etcd on the PATH."""

    async def test(state):
        revision = (await state.revision()).revision
        async with state.watch(WatchRequest(b"\0", b"\0", start_revision=revision + 1, progress_ms=50)) as batches:
            assert [(await anext(batches)).revision for _ in range(4)] == [revision] * 4
            await put(state, b"/k")
            while not (events := (await anext(batches)).events):
                pass
            assert [event.kv.key for event in events] == [b"/k"]

    with RealEtcd(tmp_path, program=shutil.which("etcd")) as etcd:
        run(lambda: _etcd_client(etcd.endpoints), test)


@pytest.mark.processes
def test_a_watch_ends_when_its_member_dies_or_hangs(tmp_path, monkeypatch):
    etcd = RealEtcd(tmp_path)
    monkeypatch.setattr(watching, "HEALTH_TIMEOUT_S", 0.3)
    monkeypatch.setattr(etcd_client, "WRITE_TIMEOUT_S", 0.5)

    async def test(state):
        watch = WatchRequest(b"\0", b"\0", progress_ms=100)
        process = etcd.processes[etcd.names[0]]
        with pytest.raises(StreamLost, match="did not respond to a health check"):
            async with state.watch(watch) as batches:
                await anext(batches)
                process.send_signal(signal.SIGSTOP)
                while True:
                    await anext(batches)
        with pytest.raises(DeadlineExceeded, match="may have been applied"):
            await put(state, b"/unknown")
        process.send_signal(signal.SIGCONT)
        assert (await state.range(Range(b"/unknown"))).result.count in (0, 1)
        with pytest.raises(StreamLost):
            async with state.watch(watch) as batches:
                await anext(batches)
                etcd.kill(etcd.names[0])
                while True:
                    await anext(batches)
        with pytest.raises(Unavailable):
            async with state.watch(watch):
                pass

    try:
        etcd.start()
        run(lambda: _etcd_client(etcd.endpoints), test)
    finally:
        etcd.stop()
