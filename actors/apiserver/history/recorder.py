"""Collects the writes of this API server process, and passes them to the journal in batches.

A request only appends a record to a list. The record refers to the bytes that the watch cache holds anyway. If the disk
is slow or full, records are dropped and counted, and requests are not affected.

An object of an encrypted resource is encrypted with the same key as in the datastore. When the encryption configuration
changes, the recorder erases the recorded objects that the new configuration would have stored differently.
"""

import asyncio
import shutil
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import orjson

from kubus.actors.apiserver.history import journal
from kubus.actors.apiserver.history.journal import RECORD_OVERHEAD_BYTES, Journal, without_body
from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.encryption.ciphers import ENCRYPTED_PREFIX, TransformError
from kubus.actors.apiserver.storage.encryption.client import SECRETS_PREFIXES, decrypt_value
from kubus.actors.apiserver.storage.encryption.keyring import Keyring
from kubus.actors.apiserver.storage.encryption.selection import CipherSelector
from kubus.api.messages import HistoryRecord, HistoryRequest
from kubus.path_checks import path_exists
from kubus.runtime.clock import Clock

DEFAULT_SIZE_MB = 64  # about 8,000 revisions of Pods, and as many of other objects
FLUSH_DELAY_S = 0.1  # a process that is killed loses the records of this period
MAX_PENDING_BYTES = 16 << 20  # further records are dropped until the disk has caught up
MIN_FREE_BYTES = 128 << 20  # the rest of an almost full disk is left to the datastore
MAX_HEADER_CHARS = 256  # clients choose the user agent and the content type
ENCRYPTION_MARKER = "encryption.json"  # the write key of each resource when the records were last checked

EVENTS_PREFIX, LEASES_PREFIX = b"/registry/events/", b"/registry/coordination.k8s.io/leases/"
_FILTERED_PREFIXES = frozenset({EVENTS_PREFIX, LEASES_PREFIX})
_HOLDER_FIELD = b'"holderIdentity":"'


class HistoryRecorder:
    def __init__(self, directory: Path, size_mb: int, keyring: Keyring, clock: Clock, log: Any) -> None:
        self._directory = directory
        self._limit_bytes = size_mb << 20
        self._keyring = keyring
        self._clock = clock
        self._log = log
        self._pending: list[HistoryRecord] = []
        self._pending_bytes = 0
        self._has_work = asyncio.Event()
        self._writing = asyncio.Lock()
        self._journal: Journal | None = None
        self._checked_selection: CipherSelector | None = None
        self._start_revision: int | None = None  # until the existing files have been checked against it
        self.dropped = 0
        self.drop_reason = ""
        keyring.on_reload = self._has_work.set

    @property
    def is_enabled(self) -> bool:
        return self._limit_bytes > 0

    def record(
        self, resource: Resource, entry: Entry, old: Entry | None, call: ApiCall | None, deleted_at: int = 0
    ) -> None:
        """Record that `entry` has replaced `old`, or that the object was deleted at the revision `deleted_at`."""
        if resource.storage_prefix in _FILTERED_PREFIXES and _is_routine(resource, entry, old, deleted_at):
            return
        if not self._pending:
            self._has_work.set()
        elif self._pending_bytes > MAX_PENDING_BYTES:
            self._count_dropped(1, "the disk was too slow")
            return
        self._pending_bytes += len(entry.body) + RECORD_OVERHEAD_BYTES
        revision, previous, now = deleted_at or entry.revision, old.revision if old else 0, self._clock.wall()
        name, is_deleted = resource.group_resource, deleted_at > 0
        if call is None:
            record = HistoryRecord(entry.key, revision, previous, now, name, is_deleted, entry.body)
        else:
            record = HistoryRecord(
                entry.key, revision, previous, now, name, is_deleted, entry.body, "", call.identity.user,
                call.user_agent[:MAX_HEADER_CHARS], call.method, call.raw_path, call.content_type[:MAX_HEADER_CHARS],
                call.impersonator.user if call.impersonator else "", call.trigger,
            )  # fmt: skip
        self._pending.append(record)

    async def run(self, start_revision: int, unused: Sequence[Path] = ()) -> None:
        """Write the records until cancelled. `start_revision` is that of the datastore before the first write.

        `unused` are the history directories of processes that no longer exist, which nothing else would erase.
        """
        self._start_revision = start_revision
        self._has_work.set()  # the encryption keys may have changed while this process was not running
        for directory in unused if self.is_enabled else [*unused, self._directory]:
            try:
                await asyncio.to_thread(journal.remove, directory)
            except OSError as error:
                self._log.warning("could not remove the object history", error=str(error))
        while True:
            await self._has_work.wait()
            await asyncio.sleep(FLUSH_DELAY_S)
            await self.flush()

    async def flush(self) -> None:
        """Write the pending records."""
        await asyncio.shield(self._flush())  # the lock must be held until the thread has finished

    async def _flush(self) -> None:
        async with self._writing:
            self._has_work.clear()
            records, self._pending, self._pending_bytes = self._pending, [], 0
            selection = self._keyring.selection
            if not self.is_enabled or (not records and selection is self._checked_selection):
                return
            sensitive = selection.starts + SECRETS_PREFIXES
            records = [_encrypt(one, selection) if one.key.startswith(sensitive) else one for one in records]
            try:
                await asyncio.to_thread(self._write, records, selection)
            except OSError as error:
                self._journal = None
                self._count_dropped(len(records), error.strerror or str(error))

    async def search(self, request: HistoryRequest) -> tuple[list[HistoryRecord], bool]:
        """Return decrypted records, newest first, and whether older ones may exist. Raises OSError."""
        await self.flush()
        records, has_more = await asyncio.to_thread(journal.search, self._directory, request)
        return [await _decrypt(record, self._keyring.selection) for record in records], has_more

    def _write(self, records: list[HistoryRecord], selection: CipherSelector) -> None:
        if self._start_revision is not None:
            if journal.highest_revision(self._directory) > self._start_revision:
                self._log.warning("discarding the object history, because the datastore is at an earlier revision")
                journal.remove(self._directory)
            self._start_revision = None
        if selection is not self._checked_selection or self._journal is None:
            self._erase_outdated_objects(selection)
            self._journal, self._checked_selection = Journal(self._directory, self._limit_bytes), selection
        if records and shutil.disk_usage(self._directory).free < MIN_FREE_BYTES:
            self._count_dropped(len(records), f"the disk had less than {MIN_FREE_BYTES >> 20} MB of free space")
        else:
            self._journal.append(records)

    def _erase_outdated_objects(self, selection: CipherSelector) -> None:
        marker = self._directory / ENCRYPTION_MARKER
        current = orjson.dumps({name: prefix.decode() for name, prefix in selection.write_prefixes().items()})
        if not path_exists(marker) or marker.read_bytes() != current:
            self._directory.mkdir(mode=0o700, exist_ok=True)
            journal.rewrite(self._directory, partial(_erase_if_outdated, selection))
            marker.write_bytes(current)

    def _count_dropped(self, count: int, reason: str) -> None:
        if reason != self.drop_reason:
            self._log.warning("writes are missing from the object history", reason=reason)
        self.dropped += count
        self.drop_reason = reason


def _is_routine(resource: Resource, entry: Entry, old: Entry | None, deleted_at: int) -> bool:
    """Return whether a write of an Event or a Lease is left out. Only a Lease's lifetime and holders are recorded."""
    if resource.storage_prefix == EVENTS_PREFIX:
        return True
    return old is not None and not deleted_at and _lease_holder(old.body) == _lease_holder(entry.body)


def _lease_holder(body: bytes) -> bytes:
    start = body.rfind(_HOLDER_FIELD)
    return body[start : body.find(b'"', start + len(_HOLDER_FIELD))] if start >= 0 else b""


def _encrypt(record: HistoryRecord, selection: CipherSelector) -> HistoryRecord:
    chain = selection.for_key(record.key)
    if chain is not None and chain.prefixes[0]:
        try:
            return msgspec.structs.replace(record, body=chain.seal(record.key, record.body))
        except TransformError as error:
            return without_body(record, f"the object could not be encrypted: {error}")
    if record.key.startswith(SECRETS_PREFIXES):
        return without_body(record, "Secrets are recorded only if they are encrypted at rest")
    return record


async def _decrypt(record: HistoryRecord, selection: CipherSelector) -> HistoryRecord:
    if not record.body.startswith(ENCRYPTED_PREFIX):
        return record
    chain = selection.for_key(record.key) or selection.plain
    try:
        return msgspec.structs.replace(record, body=await decrypt_value(chain, record.key, record.body))
    except TransformError as error:
        return without_body(record, f"the object cannot be decrypted: {error}")


def _erase_if_outdated(selection: CipherSelector, record: HistoryRecord) -> HistoryRecord:
    chain = selection.for_key(record.key)
    prefix = chain.prefixes[0] if chain is not None else b""
    is_current = record.body.startswith(prefix) if prefix else not record.body.startswith(ENCRYPTED_PREFIX)
    return record if is_current or not record.body else without_body(record, "erased when the encryption key changed")
