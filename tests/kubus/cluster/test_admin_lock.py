"""Tests of the administrative lock, including key changes by a command that has lost it."""

import asyncio
import datetime
import os
import subprocess
import sys
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
import structlog

from kubus.actors.apiserver.request.key_rotation import KeyRotationHandler
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.encryption.client import EncryptingStateClient
from kubus.actors.apiserver.storage.encryption.keyring import Keyring
from kubus.actors.state.messages import Put, Range, Txn
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.errors import ApiError
from kubus.api.messages import KeyringRequest, KeyUsageRequest
from kubus.api.shared_keys import ENCRYPTION_FILE, digest_of
from kubus.bus import RemoteError
from kubus.cluster.keys import encryption, pki
from kubus.cluster.locking import cluster_lock
from kubus.cluster.locking.cluster_lock import LEASE_DURATION_S, AdminLease, LockUnavailableError
from kubus.cluster.locking.machine_lock import TIMEOUT_ENV_VAR, LockError, machine_lock
from kubus.runtime.clock import ManualClock
from tests.actors.apiserver import states
from tests.actors.apiserver.api_harness import Api, serving

pytestmark = pytest.mark.processes

HOLDER = """
import pathlib, sys
from kubus.cluster.locking.machine_lock import machine_lock
with machine_lock(pathlib.Path(sys.argv[1]), print):
    print("locked", flush=True)
    sys.stdin.read()
"""
SECRET_KEY = b"/registry/secrets/default/one"


def test_the_machine_lock_names_its_holder_and_is_free_once_that_is_killed(tmp_path, monkeypatch):
    command = [sys.executable, "-c", HOLDER, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"locked\n"
        monkeypatch.setenv(TIMEOUT_ENV_VAR, "0")
        with pytest.raises(LockError, match=f"pid {holder.pid}"), machine_lock(tmp_path, print):
            pytest.fail("two holders")
        monkeypatch.delenv(TIMEOUT_ENV_VAR)
        with machine_lock(tmp_path, lambda waiting: holder.kill()), machine_lock(tmp_path, pytest.fail):
            assert holder.wait() == -9
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("value", ["soon", "-1", "nan"])
def test_an_invalid_timeout_is_refused(tmp_path, monkeypatch, value):
    monkeypatch.setenv(TIMEOUT_ENV_VAR, value)
    with pytest.raises(LockError, match="must be a number of seconds"), machine_lock(tmp_path, print):
        pytest.fail("locked")


def test_a_command_whose_renewals_have_failed_loses_the_lock(monkeypatch):
    lease, lost, reports = AsyncMock(renew=AsyncMock(side_effect=KeyError("spec"))), threading.Event(), []
    monkeypatch.setattr(cluster_lock, "AdminLease", lambda *_: lease)
    monkeypatch.setattr(cluster_lock, "RENEW_INTERVAL_S", 0)
    with cluster_lock.cluster_lock(
        lambda: (Mock(sender="cli@me"), Mock()), "kubus", unavailable_s=1, report=reports.append, on_lost=lost.set
    ):
        assert lost.wait(20)
    assert "KeyError('spec')" in reports[0]


class DirectClient(ApiClient):
    """Sends requests to an API server in this process."""

    def __init__(self, api: Api) -> None:
        self._api = api

    async def call(self, verb: str, path: str, query: str = "", *, body: Any = None, **options: Any) -> Any:
        status, answer = await self._api.call(verb, path, body)
        if status >= 300:
            raise ApiError.from_status(answer, status)
        return answer


class Server:
    def __init__(self, api: Api, keys: KeyRotationHandler, beneath: states.FaultyState, directory: Path) -> None:
        self.api, self.keys, self.beneath, self.directory = api, keys, beneath, directory

    def lease(self, machine: str) -> AdminLease:
        return AdminLease(DirectClient(self.api), machine, "kubus encryption rotate")

    def rotation(self, holder: str = "") -> KeyringRequest:
        """Return a request that replaces the current file with one that encrypts with a new key."""
        text = encryption.read(self.directory)
        rotated = encryption.with_newest_key_first(
            encryption.with_new_decrypt_only_key(text, datetime.datetime.now(datetime.UTC))
        )
        return KeyringRequest(
            {ENCRYPTION_FILE: rotated.encode()},
            holder,
            {ENCRYPTION_FILE: digest_of(text.encode())},
        )


@asynccontextmanager
async def server_in(data_dir: Path) -> AsyncIterator[Server]:
    directory = pki.ensure_pki(data_dir, ClusterConfig(nodes={"m1": NodeConfig(roles=["apiserver"])})).directory
    keyring = Keyring(directory, None, REGISTRY, ManualClock(), structlog.get_logger())
    async with states.opened() as beneath, serving(state := EncryptingStateClient(beneath, keyring)) as api:
        yield Server(
            api, KeyRotationHandler(directory, keyring, state, api.cache, api.server.tokens), beneath, directory
        )


def with_server(test):
    def run(tmp_path):
        async def main():
            async with server_in(tmp_path) as server:
                await test(server)

        asyncio.run(main())

    return run


@with_server
async def test_a_lease_is_taken_over_only_when_it_is_released_or_not_renewed(server: Server):
    first, second, third = map(server.lease, ("m1", "m2", "m3"))
    assert await first.try_acquire(0)
    assert not await second.try_acquire(0)
    assert second.holder == f"`kubus encryption rotate` (pid {os.getpid()} on m1)"
    assert await first.renew()
    assert not await second.try_acquire(LEASE_DURATION_S + 1)
    assert await second.try_acquire(2 * LEASE_DURATION_S + 2)
    assert not await first.renew()
    await first.release()
    assert not await third.try_acquire(0)
    await second.release()
    assert await third.try_acquire(0)


@with_server
async def test_the_lease_of_a_killed_command_on_the_same_machine_is_taken_at_once(server: Server):
    assert await server.lease("m1").try_acquire(0)
    assert await server.lease("m1").try_acquire(0)


@with_server
async def test_of_simultaneous_commands_one_gets_the_lease(server: Server):
    leases = list(map(server.lease, ("m1", "m2", "m3")))
    assert sum(await asyncio.gather(*(lease.try_acquire(0) for lease in leases))) == 1


@with_server
async def test_the_lease_is_unavailable_without_quorum(server: Server):
    server.beneath.down = True
    with pytest.raises(LockUnavailableError):
        await server.lease("m1").acquire(60, 0, print)


@with_server
async def test_a_paused_command_that_lost_the_lease_cannot_change_keys(server: Server):
    paused, successor = server.lease("m1"), server.lease("m2")
    assert await paused.try_acquire(0)
    late, before = server.rotation(paused.identity), encryption.read(server.directory)
    assert [await successor.try_acquire(now) for now in (0, LEASE_DURATION_S + 1)] == [False, True]
    with pytest.raises(RemoteError, match="no longer holds the administrative lock"):
        await server.keys.handle_keyring(late, None)
    assert encryption.read(server.directory) == before
    await server.keys.handle_keyring(server.rotation(successor.identity), None)
    assert encryption.read(server.directory) != before


@with_server
async def test_a_change_that_is_based_on_an_outdated_file_is_rejected(server: Server):
    first, second = server.rotation(), server.rotation()
    await server.keys.handle_keyring(first, None)
    await server.keys.handle_keyring(first, None)  # API servers on one machine share the file
    with pytest.raises(RemoteError, match="has changed since the command read it"):
        await server.keys.handle_keyring(second, None)
    assert encryption.read(server.directory).encode() == first.files[ENCRYPTION_FILE]


@with_server
async def test_settling_waits_for_a_write_that_used_the_previous_key(server: Server):
    sent, delivered, txn = asyncio.Event(), asyncio.Event(), server.beneath.txn

    async def slow_txn(wanted: Txn) -> Any:
        sent.set()
        await delivered.wait()
        return await txn(wanted)

    server.beneath.txn = slow_txn
    secret = {"metadata": {"name": "one"}}
    writing = asyncio.ensure_future(server.api.must("POST", "/api/v1/namespaces/default/secrets", secret))
    await sent.wait()
    await server.keys.handle_keyring(server.rotation(), None)
    settling = asyncio.ensure_future(server.keys.handle_keyring(KeyringRequest(settle=True), None))
    for _ in range(10):
        await server.api.server.barrier.wait_until_fresh()
    assert not settling.done()
    delivered.set()
    assert (await settling).revision >= int((await writing)["metadata"]["resourceVersion"])


@with_server
async def test_a_process_that_missed_a_change_of_the_file_encrypts_with_the_new_key(server: Server):
    text = server.rotation().files[ENCRYPTION_FILE].decode()
    encryption.write(server.directory, text)
    await server.api.must("POST", "/api/v1/namespaces/default/secrets", {"metadata": {"name": "one"}})
    (stored,) = (await server.beneath.range(Range(SECRET_KEY))).result.kvs
    assert encryption.encryption_keys(text)[0]["name"].encode() in stored.value


@with_server
async def test_key_usage_includes_resources_that_the_file_no_longer_names(server: Server):
    await server.beneath.txn(Txn([], [Put(b"/registry/configmaps/default/one", b"k8s:enc:aesgcm:v1:old:\xff:\x00")]))
    start, prefixes = b"", []
    while not prefixes and (page := await server.keys.key_usage(KeyUsageRequest(start), None)):
        start, prefixes = page.following, page.prefixes
        assert start or prefixes
    assert prefixes == ["k8s:enc:aesgcm:v1:old"]
