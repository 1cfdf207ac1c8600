"""Writes to an in-process API server, as the reader of the history reports them."""

import asyncio
import base64
import datetime
import errno
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from kubus.actors.apiserver.history import journal, recorder
from kubus.actors.apiserver.history.recorder import HistoryRecorder
from kubus.actors.apiserver.history.service import HistoryService, find_resource
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.encryption.keyring import Keyring
from kubus.api.messages import HistoryObjectReply, HistoryRecord, HistoryRequest
from kubus.bus import Directory, Refused, Unavailable
from kubus.cluster.history import revisions, text
from kubus.cluster.history.reader import object_history, recent_history
from kubus.cluster.keys import encryption
from tests.actors.apiserver.api_harness import Api, config_map, pod, serving, with_account

CMS, SECRETS = "/api/v1/namespaces/default/configmaps", "/api/v1/namespaces/default/secrets"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
FIRST, SECOND = "apiserver@m1", "apiserver@m1.2"
NOW = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)


class Processes:
    """Two API server processes on another machine, and the bus client that reaches them. One records at a time."""

    def __init__(self, api: Api, place: Path) -> None:
        self.api, self.place = api, place
        self.directory = Directory(Path("/run"), [FIRST, SECOND], {FIRST: {"work": "tcp://192.0.2.1:1"}})
        self.keyrings: dict[str, Keyring] = {}
        self.recorders: dict[str, HistoryRecorder] = {}
        self.services: dict[str, HistoryService] = {}
        self.start(SECOND)
        self.start(FIRST)

    def start(self, name: str, size_mb: int = 16) -> HistoryRecorder:
        api = self.api
        self.keyrings[name] = Keyring(self.place, None, REGISTRY, api.clock, api.log)
        made = self.recorders[name] = HistoryRecorder(
            self.place / name, size_mb, self.keyrings[name], api.clock, api.log
        )
        service = HistoryService(made, api.server, self, {SECOND: SECOND})
        self.services[self.directory.work(FIRST) if name == FIRST else SECOND] = service
        api.server.store.history = made
        return made

    async def reaches(self, endpoint: str, timeout_s: float) -> bool:
        return endpoint in self.services

    async def request(self, endpoint: str, request, timeout_s: float):
        if endpoint not in self.services:
            raise Unavailable("it is down")
        service = self.services[endpoint]
        return await (service.handle_history if isinstance(request, HistoryRequest) else service.handle_object)(
            request, None
        )

    async def history(self, resource: str, name: str, **options) -> revisions.History:
        return await object_history(self, self.directory, resource, name, **options)

    async def set_value(self, value: str) -> None:
        assert (await self.api.patch(f"{CMS}/a", {"data": {"k": value}}))[0] == 200

    def files(self) -> bytes:
        return b"".join(path.read_bytes() for path in self.place.glob("*/*.log"))


@asynccontextmanager
async def running(place: Path) -> AsyncIterator[Processes]:
    async with serving() as api:
        yield Processes(api, place)


def with_processes(test):
    def run(tmp_path, monkeypatch):
        async def main():
            async with running(tmp_path) as processes:
                await test(processes, processes.api, monkeypatch)

        asyncio.run(main())

    return run


def secret(value: str) -> dict:
    annotations = {"kubectl.kubernetes.io/last-applied-configuration": value, "kapp.k14s.io/original": value}
    return {"metadata": {"name": "s", "annotations": annotations}, "stringData": {"password": value, "user": "me"}}


@with_processes
async def test_deleted_and_recreated_object(processes, api, monkeypatch):
    await api.must("POST", CMS, config_map("a", data={"k": "1"}))
    await api.must("POST", CMS, config_map("ab"))
    await processes.set_value("2")
    await processes.set_value("2")
    await api.must("DELETE", f"{CMS}/a?dryRun=All")
    await api.must("DELETE", CMS)
    await api.must("PATCH", f"{CMS}/a?fieldManager=m", config_map("a"), content_type="application/apply-patch+yaml")
    found = await processes.history("cm", "a")
    assert [(one.event, one.verb, one.notes) for one in found] == [
        ("created", "create", ()),
        ("updated", "patch", ()),
        ("deleted", "delete", ()),
        ("created", "apply", (revisions.RECREATED,)),
    ]
    assert {one.author for one in found} == {api.identity.user} and found.warnings == []
    assert [(one.path, one.old, one.new) for one in found[1].changes] == [("data.k", "1", "2")]
    assert found[0].uid == found[2].uid != found[3].uid and found[3].changes == []
    assert "\n  @@ data\n    apiVersion: v1\n    data:\n  -   k: '1'\n  +   k: '2'\n" in "\n".join(
        text.diff_lines(found)
    )
    limited = await processes.history("cm", "a", limit=3)
    assert limited == found[1:] and limited.warnings == ["older revisions exist beyond the limit of 3"]


@with_processes
async def test_subresources_name_their_author(processes, api, monkeypatch):
    pods = "/api/v1/namespaces/default/pods"
    await with_account(api)
    await api.must("POST", pods, pod("p"))
    await api.must("POST", f"{pods}/p/binding", {"metadata": {"name": "p"}, "target": {"name": "sim"}})
    await api.patch(f"{pods}/p/status", {"status": {"phase": "Running"}})
    await api.must("POST", f"{pods}/p/eviction", {"apiVersion": "policy/v1", "metadata": {"name": "p"}})
    found = await processes.history("po", "p")
    assert [one.subresource for one in found] == ["", "binding", "status", "eviction"]
    assert {one.author for one in found} == {api.identity.user}


@with_processes
async def test_processes_are_merged_and_missing_writes_are_reported(processes, api, monkeypatch):
    monkeypatch.setattr(journal, "MAX_REPLY_BYTES", 1)  # one record in each page
    await api.must("POST", CMS, config_map("a", data={"k": "0"}))
    for value, name in enumerate([SECOND, FIRST, SECOND], 1):
        api.server.store.history = processes.recorders[name]
        await processes.set_value(str(value))
    found = await processes.history("configmap", "a")
    assert [(one.object["data"]["k"], one.notes) for one in found] == [(value, ()) for value in "0123"]
    latest = await recent_history(processes, processes.directory, 2)
    assert latest == found[2:]
    del processes.services[SECOND]
    found = await processes.history("configmap", "a")
    assert [one.notes for one in found] == [(), (revisions.WRITES_MISSING,), (revisions.CURRENT_NOT_RECORDED,)]
    assert (found[2].author, found[2].time, found[2].object["data"]) == ("", None, {"k": "3"})
    assert found.warnings == [f"the writes through {SECOND} are missing: it is down"]
    await api.must("DELETE", f"{CMS}/a")
    assert (await processes.history("configmap", "a"))[-1].notes == (revisions.DELETION_NOT_RECORDED,)
    with monkeypatch.context() as patch, pytest.raises(Unavailable, match="are missing: cli may not call it"):
        patch.setattr(HistoryService, "handle_history", AsyncMock(side_effect=Refused("cli may not call it")))
        await processes.history("configmap", "a")
    processes.services.clear()
    with pytest.raises(Unavailable, match="no API server returned its history"):
        await processes.history("configmap", "a")


@with_processes
async def test_full_or_slow_disk_drops_records_but_no_request_fails(processes, api, monkeypatch):
    def fail(*arguments):
        raise OSError(errno.ENOSPC, "No space left on device")

    await api.must("POST", CMS, config_map("a"))
    faults = [(journal, "_open_private", fail), (shutil, "disk_usage", lambda path: SimpleNamespace(free=0))]
    for fault, warning in zip(faults, ["1 of its writes: No space left", "1 of its writes: the disk had"], strict=True):
        with monkeypatch.context() as patch:
            patch.setattr(*fault)
            assert warning in (await processes.history("cm", "a")).warnings[0]
        processes.recorders[FIRST].dropped = 0
        await processes.set_value(warning)
    monkeypatch.setattr(recorder, "MAX_PENDING_BYTES", 1)
    await processes.set_value("dropped")
    found = await processes.history("cm", "a")
    assert [one.notes for one in found] == [(revisions.OLDER_MISSING,), (revisions.CURRENT_NOT_RECORDED,)]
    assert found.warnings == [f"{FIRST} did not record 1 of its writes: the disk was too slow"]


@with_processes
async def test_events_and_lease_renewals_are_not_recorded(processes, api, monkeypatch):
    await api.must("POST", LEASES, {"metadata": {"name": "l"}, "spec": {"holderIdentity": "a"}})
    for second, holder in enumerate("aabb"):
        spec = {"holderIdentity": holder, "renewTime": f"2026-01-01T00:00:0{second}.000000Z"}
        assert (await api.patch(f"{LEASES}/l", {"spec": spec}))[0] == 200
    event = {"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}}
    await api.must("POST", "/api/v1/namespaces/default/events", event)
    found = await processes.history("lease", "l")
    assert [(one.object["spec"]["holderIdentity"], one.notes) for one in found] == [("a", ()), ("b", ())]
    assert len(await recent_history(processes, processes.directory)) == 2


@with_processes
async def test_secrets_are_hidden_encrypted_and_erased_by_a_rotation(processes, api, monkeypatch):
    def leaks(content: bytes) -> bool:
        return b"swordfish" in content or base64.b64encode(b"swordfish") in content

    await api.must("POST", SECRETS, secret("swordfish0"))
    (unencrypted,) = await processes.history("secret", "s", show_secrets=True)
    assert unencrypted.object is None and "only if they are encrypted" in unencrypted.notes[0]
    encryption.write(processes.place, config := encryption.initial_config(NOW))
    processes.keyrings[FIRST].reload()
    for value in ("swordfish1", "swordfish2"):
        await api.must("PUT", f"{SECRETS}/s", secret(value))
    for found in (await processes.history("secrets", "s"), await recent_history(processes, processes.directory)):
        assert not leaks(repr(found).encode())
        assert found[2].object["data"] == {"password": "(hidden value 2)", "user": "(hidden value 1)"}
    shown = await processes.history("secrets", "s", show_secrets=True)
    assert base64.b64decode(shown[2].object["data"]["password"]) == b"swordfish2"
    assert b"k8s:enc:" in processes.files() and not leaks(processes.files())
    config = encryption.with_newest_key_first(encryption.with_new_decrypt_only_key(config, NOW))
    encryption.write(processes.place, config)
    processes.keyrings[FIRST].reload()
    erased = await processes.history("secrets", "s", show_secrets=True)
    assert [(one.object, one.author) for one in erased] == [(None, api.identity.user)] * 3
    assert b"k8s:enc:" not in processes.files()


@with_processes
async def test_plaintext_is_erased_when_a_resource_becomes_encrypted(processes, api, monkeypatch):
    await api.must("POST", CMS, config_map("a", data={"k": "swordfish"}))
    await processes.recorders[FIRST].flush()
    assert b"swordfish" in processes.files()
    encryption.write(processes.place, encryption.initial_config(NOW).replace("secrets", "configmaps"))
    processes.start(FIRST)
    await processes.set_value("swordfish2")
    assert [one.object and one.object["data"] for one in await processes.history("cm", "a")] == [
        None,
        {"k": "swordfish2"},
    ]
    assert b"swordfish" not in processes.files()


@with_processes
async def test_start_deletes_history_that_is_ahead_of_the_datastore_or_unused(processes, api, monkeypatch):
    revision = int((await api.must("POST", CMS, config_map("a")))["metadata"]["resourceVersion"])
    await processes.recorders[FIRST].flush()
    (unused := processes.place / "unused").mkdir()
    for start_revision, is_kept in ((revision, True), (revision - 1, False)):
        task = asyncio.create_task(processes.start(FIRST).run(start_revision, [unused]))
        await asyncio.sleep(0)
        assert ((await processes.history("cm", "a"))[0].time is not None) == is_kept
        async with asyncio.timeout(30):
            while await asyncio.to_thread(unused.exists):
                await asyncio.sleep(0)
        task.cancel()


def test_writes_that_a_restore_has_undone_are_omitted():
    def record(revision: int, previous: int, time: float) -> HistoryRecord:
        return HistoryRecord(b"k", revision, previous, time, "configmaps", False, b"")

    shared, undone = [record(1, 0, 1)], [record(4, 1, 2), record(7, 4, 3), record(12, 7, 4)]
    after_restore = [record(7, 1, 5), record(9, 7, 6)]
    current = HistoryObjectReply("configmaps", b"k", read_at=20, revision=9)
    found = revisions.current_timeline(after_restore + undone + shared, current)
    assert found == shared + after_restore


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        *((name, "deployments.apps") for name in ("deploy", "Deployment", "deployments.apps", "deployments.v1.apps")),
        ("hpa.autoscaling", "horizontalpodautoscalers.autoscaling"),
        ("ingress.networking", "ingresses.networking.k8s.io"),
        ("pods", "pods"),
        ("no", "nodes"),
        ("deployments.batch", None),
    ],
)
def test_resource_names_of_kubectl(given, expected):
    found = find_resource(REGISTRY, given)
    assert (found and found.group_resource) == expected
