"""Serves the bus requests for key rotation, and fetches missing keys from other API servers.

The requests report, replace and reload key files and re-encrypt objects. `storage.encryption` holds the keys and does
the encryption.

A machine lacks the newest keys if it joined with outdated credentials or was restored from an old snapshot. Its API
server queries its peers at startup, and again while it finds objects that it cannot decrypt.
"""

import asyncio
import fcntl
import os
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import orjson

from kubus.actors.apiserver.authentication.tokens import ServiceAccountTokens
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.consistent_read import ConsistentReadBarrier
from kubus.actors.apiserver.storage.encryption.client import EncryptingStateClient
from kubus.actors.apiserver.storage.encryption.keyring import Keyring
from kubus.actors.apiserver.storage.encryption.reencryption import read_key_usage, reencrypt_page
from kubus.actors.state.messages import COMPACTED, Range
from kubus.api.messages import (
    ADMIN_LEASE_KEY,
    REPORTED_KEYS,
    SHARED_KEYS,
    CaCertificate,
    CaCertificateRequest,
    CompactHistoryRequest,
    KeyringReply,
    KeyringRequest,
    KeyUsageReply,
    KeyUsageRequest,
    RewriteReply,
    RewriteRequest,
)
from kubus.api.shared_keys import (
    ENCRYPTION_FILE,
    TOKEN_KEY_FILE,
    TOKEN_PUBLIC_FILE,
    KeyFileError,
    digest_of,
    file_mode,
    merge_encryption,
    merge_token_keys,
)
from kubus.bus import BusError, Client, Context, Directory, RemoteError
from kubus.bus.periodic import next_period
from kubus.bus.record import Empty
from kubus.bus.server import Server
from kubus.runtime.system.files import Fingerprint, file_fingerprint, write_if_changed

TOKEN_KEY_POLL_INTERVAL_S = 2.0  # interval between checks for changed token keys
LOCK_POLL_INTERVAL_S = 0.02  # while another API server process of this machine writes the files


class KeyRotationHandler:
    def __init__(
        self, pki: Path, keyring: Keyring, state: EncryptingStateClient, cache: WatchCache, tokens: ServiceAccountTokens
    ) -> None:
        self._pki = pki
        self._keyring = keyring
        self._state = state
        self._cache = cache
        self._tokens = tokens
        self._barrier = ConsistentReadBarrier(state, cache)
        self._fingerprints = self._token_key_fingerprints()
        self._busy = asyncio.Lock()  # a request of an interrupted command finishes before the next command's begins

    def register(self, server: Server) -> None:
        server.register(KeyringRequest, self.handle_keyring)
        server.register(RewriteRequest, self.handle_reencrypt_request)
        server.register(KeyUsageRequest, self.key_usage)
        server.register(CompactHistoryRequest, self.compact_history)
        server.register(CaCertificateRequest, self.ca_certificate)

    async def watch_token_key_files(self) -> None:
        """Reload the ServiceAccount token keys whenever another process changes their files."""
        while True:
            await next_period(TOKEN_KEY_POLL_INTERVAL_S)
            self._reload_token_keys()

    async def handle_keyring(self, request: KeyringRequest, context: Context) -> KeyringReply:
        if unknown := request.files.keys() - SHARED_KEYS:
            raise RemoteError(f"{min(unknown)!r} is not a key file that control-plane nodes share")
        if request.files:
            async with self._busy:
                await self._check_admin_lock_holder(request.holder)
                await self._replace_key_files(request.files, request.expected)
        fault = self._reload_key_files()
        revision = await self._wait_for_pending_writes() if request.settle else 0
        chain = self._keyring.selection.for_resource_name("secrets") or self._keyring.selection.plain
        reads = [prefix.decode().rstrip(":") for prefix in chain.prefixes]
        files = {name: self._read_key_file(name) for name in REPORTED_KEYS}
        unreadable = len(self._cache.unreadable)
        return KeyringReply(str(self._keyring.file), reads[0], reads, unreadable, fault, files, revision)

    async def handle_reencrypt_request(self, request: RewriteRequest, context: Context) -> RewriteReply:
        async with self._busy:
            return await reencrypt_page(self._state.unencrypted, self._keyring.selection, request.start)

    async def key_usage(self, request: KeyUsageRequest, context: Context) -> KeyUsageReply:
        return await read_key_usage(self._state.unencrypted, request.start)

    def ca_certificate(self, request: CaCertificateRequest, context: Context) -> CaCertificate:
        try:
            return CaCertificate((self._pki / "ca.crt").read_bytes())
        except OSError as error:
            raise RemoteError(f"cannot read the CA certificate: {error}") from error

    async def compact_history(self, request: CompactHistoryRequest, context: Context) -> Empty:
        try:
            await self._state.compact(request.revision)
        except RemoteError as error:
            if error.kind != COMPACTED:
                raise
        return Empty()

    async def merge_peer_keys(self, files: Mapping[str, bytes]) -> bool:
        """Add another API server's keys to the key files. Return True if any is new. Raises KeyFileError, OSError."""
        async with self._busy, self._lock_key_files():
            own = {name: self._read_key_file(name) for name in REPORTED_KEYS}
            merged = {
                TOKEN_PUBLIC_FILE: merge_token_keys(own[TOKEN_PUBLIC_FILE], files[TOKEN_PUBLIC_FILE]),
                ENCRYPTION_FILE: merge_encryption(
                    own[ENCRYPTION_FILE].decode(), files[ENCRYPTION_FILE].decode()
                ).encode(),
            }
            changed = {name: content for name, content in merged.items() if content != own[name]}
            self._write_key_files(changed)
        self._reload_key_files()
        return bool(changed)

    async def _check_admin_lock_holder(self, holder: str) -> None:
        """Reject a request from a `kubus` command that no longer holds the Lease for cluster administration.

        A cluster on a single machine does not use that Lease.
        """
        if not holder:
            return
        found = (await self._state.range(Range(ADMIN_LEASE_KEY))).result.kvs
        try:
            current = orjson.loads(found[0].value)["spec"]["holderIdentity"]
        except LookupError, ValueError:
            current = ""
        if current != holder:
            raise RemoteError("the command no longer holds the administrative lock")

    async def _replace_key_files(self, files: Mapping[str, bytes], expected: Mapping[str, str]) -> None:
        async with self._lock_key_files():
            for name in files.keys() & expected.keys():
                current = self._read_key_file(name)
                if current != files[name] and digest_of(current) != expected[name]:
                    raise RemoteError(f"{name} has changed since the command read it; run the command again")
            try:
                self._write_key_files(files)
            except OSError as error:
                raise RemoteError(f"cannot write to {self._pki}: {error.strerror}") from error

    async def _wait_for_pending_writes(self) -> int:
        async with self._busy:
            await self._state.drain()
            await self._barrier.wait_until_fresh()
            return self._cache.revision

    @asynccontextmanager
    async def _lock_key_files(self) -> AsyncIterator[None]:
        """Lock the key files against the other API server processes that use the same data directory."""
        descriptor = os.open(self._pki, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            while not _try_lock_file(descriptor):  # noqa: ASYNC110 - the kernel has no event for a released lock
                await asyncio.sleep(LOCK_POLL_INTERVAL_S)
            yield
        finally:
            os.close(descriptor)

    def _read_key_file(self, name: str) -> bytes:
        try:
            return (self._pki / name).read_bytes()
        except FileNotFoundError:
            return b""
        except OSError as error:
            raise RemoteError(f"cannot read {self._pki / name}: {error.strerror}") from error

    def _write_key_files(self, files: Mapping[str, bytes]) -> None:
        for name, content in files.items():
            write_if_changed(self._pki / name, content, file_mode(name))

    def _reload_key_files(self) -> str:
        """Reload the changed key files, and return an error message or ""."""
        return self._keyring.reload() or self._reload_token_keys()

    def _reload_token_keys(self) -> str:
        """Reload the ServiceAccount token keys if their files changed. Return an error message, or "" on success."""
        fingerprints = self._token_key_fingerprints()
        if fingerprints == self._fingerprints:
            return ""
        try:
            private, public = (self._pki / TOKEN_KEY_FILE).read_bytes(), (self._pki / TOKEN_PUBLIC_FILE).read_bytes()
            self._tokens.reload_keys(private, public)
        except (OSError, ValueError) as error:
            return f"could not reload the ServiceAccount token keys: {error}"
        self._fingerprints = fingerprints
        return ""

    def _token_key_fingerprints(self) -> list[Fingerprint]:
        return [file_fingerprint(self._pki / name) for name in (TOKEN_KEY_FILE, TOKEN_PUBLIC_FILE)]


def _try_lock_file(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


CONNECT_TIMEOUT_S = 0.2  # peers may be down, and this delays the start
RESPONSE_TIMEOUT_S = 2.0
RETRY_INTERVAL_S = 2.0


class PeerKeyFetcher:
    """Fetches keys from the API servers on other machines."""

    def __init__(self, keys: KeyRotationHandler, client: Client, directory: Directory, log: Any) -> None:
        self._keys = keys
        self._client = client
        self._directory = directory
        self._log = log
        self._reached_peers: set[str] = set()

    @property
    def _peers(self) -> list[str]:
        return [name for name in self._directory.of_role("apiserver") if name in self._directory.remote]

    async def fetch_from_all_peers(self) -> None:
        """Fetch the key files of every other API server that responds, and add the keys that are missing here."""
        await asyncio.gather(*map(self._fetch_from_peer, self._peers))

    async def run(self, has_unreadable: Callable[[], bool]) -> None:
        """Fetch the keys of each other API server once, and again for as long as some objects cannot be decrypted."""
        while True:
            await asyncio.sleep(RETRY_INTERVAL_S)
            due = (name for name in self._peers if has_unreadable() or name not in self._reached_peers)
            await asyncio.gather(*map(self._fetch_from_peer, due))

    async def _fetch_from_peer(self, name: str) -> None:
        endpoint = self._directory.work(name)
        try:
            if not await self._client.reaches(endpoint, CONNECT_TIMEOUT_S):
                return
            reply: KeyringReply = await self._client.request(endpoint, KeyringRequest(), timeout_s=RESPONSE_TIMEOUT_S)
        except BusError as error:  # the peer is starting
            self._log.debug("failed to fetch keys from a peer API server", peer=name, error=error.message)
            return
        self._reached_peers.add(name)
        try:
            if await self._keys.merge_peer_keys(reply.files):
                self._log.info("fetched missing keys from a peer API server", peer=name)
        except (KeyFileError, BusError, OSError, UnicodeError) as error:
            self._log.warning("failed to merge the keys of a peer API server", peer=name, error=str(error))
