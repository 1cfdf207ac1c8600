"""A client that updates the encryption and token signing keys that all control-plane machines share.

Files travel over the bus, which is encrypted between machines. Every API server must accept a change, because one that
missed it could not read what the others write. Each write is a compare-and-swap and names the holder of the
administrative lock, so a command that was paused cannot undo a later command's work.

`encryption` and `token_keys` define the steps. The API server's `request.key_rotation` handles the requests.
"""

import asyncio
from collections.abc import Callable, Mapping
from functools import reduce
from pathlib import Path
from typing import Any

from kubus.actors.state.messages import DefragmentRequest
from kubus.api.messages import (
    CompactHistoryRequest,
    KeyringReply,
    KeyringRequest,
    KeyUsageRequest,
    RewriteRequest,
)
from kubus.api.shared_keys import ENCRYPTION_FILE, digest_of, file_mode, merge_encryption
from kubus.bus import BusError, Client, Directory, Request, Unavailable
from kubus.path_checks import path_exists
from kubus.runtime.system.files import write_if_changed

CONNECT_TIMEOUT_S = 10.0
# The time for an API server to finish its pending writes, which time out after 20 s, and load the keys.
RESPONSE_TIMEOUT_S = 30.0
REWRITE_PAGE_TIMEOUT_S = 60.0  # for a page of objects to be rewritten
DEFRAGMENT_TIMEOUT_S = 600.0  # for a member to write a snapshot of the largest state
KEY_RELOAD_TIMEOUT_S = 5.0  # until the further processes of an API server on another machine have reloaded their files


class KeyChangeError(Exception):
    """An API server or datastore member did not complete a key change. The message is for the user."""


class KeyChangeClient:
    """A client that changes keys on all API servers. `holder` is this command's identity as lock holder."""

    def __init__(
        self, client: Client, directory: Directory, pki: Path, *, has_remote_processes: bool = False, holder: str = ""
    ) -> None:
        self._client = client
        self._directory = directory
        self._pki = pki
        self._has_remote_processes = has_remote_processes
        self._holder = holder
        self._names = directory.of_role("apiserver")
        self._local = [name for name in self._names if name not in directory.remote]

    async def status(self) -> dict[str, KeyringReply]:
        """Return the status of the encryption keys on each API server. Raises KeyChangeError."""
        return {name: await self._request_keyring(name, KeyringRequest()) for name in self._names}

    async def read_encryption_config(self) -> str:
        """Return the merged encryption config of all API servers. Raises KeyChangeError, KeyFileError, OSError."""
        return self._merge_encryption_configs(await self.status())

    async def download_encryption_config(self) -> None:
        """Copy the API servers' encryption config to this machine. Raises KeyChangeError, KeyFileError, OSError."""
        if text := merge_encryption(await self.read_encryption_config(), self._read_key_file(ENCRYPTION_FILE).decode()):
            write_if_changed(self._pki / ENCRYPTION_FILE, text, file_mode(ENCRYPTION_FILE))

    async def update_encryption_config(self, change: Callable[[str], str]) -> None:
        """Apply `change` to the encryption config on all API servers. Raises KeyChangeError, KeyFileError, OSError."""
        replies = await self.status()
        files = {ENCRYPTION_FILE: change(self._merge_encryption_configs(replies)).encode()}
        await self._write_key_files(replies, lambda current: files)

    async def update_shared_key_files(self, change: Callable[[Mapping[str, bytes]], dict[str, bytes]]) -> None:
        """Apply `change` to the shared key files of each API server's machine. Raises KeyChangeError, OSError."""
        await self._write_key_files(await self.status(), change)

    async def wait_for_pending_writes(self) -> int:
        """Wait until no API server has a pending write that used earlier keys. Raises KeyChangeError.

        Return a revision that all watch caches have reached, or 0 if an API server's release does not support this.
        """
        request = KeyringRequest(settle=True)
        return min([(await self._request_keyring(name, request)).revision for name in self._names])

    async def rewrite_objects(self, report: Callable[[int], None] = lambda done: None) -> tuple[int, int]:
        """Re-encrypt the objects that use an old key. Return the numbers of rewritten and of unreadable objects."""
        start, done, unreadable = b"", 0, 0
        while True:
            page = await self._request(self._names[0], RewriteRequest(start), REWRITE_PAGE_TIMEOUT_S)
            start, done, unreadable = page.following, done + page.rewritten, unreadable + page.unreadable
            if not start:
                return done, unreadable
            report(done)

    async def keys_in_use(self) -> set[str]:
        """Return the prefixes that identify the encryption keys of the stored objects. Raises KeyChangeError."""
        start, prefixes = b"", set[str]()
        while True:
            page = await self._request(self._names[0], KeyUsageRequest(start), REWRITE_PAGE_TIMEOUT_S)
            start, prefixes = page.following, prefixes.union(page.prefixes)
            if not start:
                return prefixes

    async def compact(self) -> bool:
        """Compact the datastore's history. Return False if an API server is too old for that. Raises KeyChangeError."""
        if revision := await self.wait_for_pending_writes():
            await self._request(self._names[0], CompactHistoryRequest(revision), RESPONSE_TIMEOUT_S)
        return bool(revision)

    async def defragment(self) -> dict[str, str]:
        """Defragment the datastore members one at a time, and return an error for each member that failed."""
        failures = {}
        for name in self._directory.of_role("state"):
            try:
                await self._send(name, DefragmentRequest(), DEFRAGMENT_TIMEOUT_S)
            except BusError as error:
                failures[name] = error.message
        return failures

    @property
    def uses_state_actors(self) -> bool:
        """Whether the cluster stores its objects in the built-in datastore instead of an external etcd."""
        return bool(self._directory.of_role("state"))

    def _merge_encryption_configs(self, replies: Mapping[str, KeyringReply]) -> str:
        """Merge the encryption configs of all API servers. An API server on this machine takes precedence."""
        names = sorted(replies, key=lambda name: name not in self._local)
        return reduce(merge_encryption, (replies[name].files[ENCRYPTION_FILE].decode() for name in names))

    async def _write_key_files(
        self, replies: Mapping[str, KeyringReply], change: Callable[[Mapping[str, bytes]], dict[str, bytes]]
    ) -> None:
        files: dict[str, bytes] = {}
        for name, reply in replies.items():
            files = change(reply.files)
            expected = {file: digest_of(content) for file, content in reply.files.items() if file in files}
            await self._request_keyring(name, KeyringRequest(files, self._holder, expected))
        if not self._local:  # otherwise an API server has written them, and a later command may have done so too
            for file, content in files.items():
                write_if_changed(self._pki / file, content, file_mode(file))
        if self._has_remote_processes:
            await asyncio.sleep(KEY_RELOAD_TIMEOUT_S)

    def _read_key_file(self, name: str) -> bytes:
        path = self._pki / name
        return path.read_bytes() if path_exists(path) else b""

    async def _request_keyring(self, name: str, request: KeyringRequest) -> KeyringReply:
        reply: KeyringReply = await self._request(name, request, RESPONSE_TIMEOUT_S)
        if reply.fault:
            raise KeyChangeError(f"{name}: {reply.fault}")
        return reply

    async def _request(self, name: str, request: Request, timeout_s: float) -> Any:
        try:
            return await self._send(name, request, timeout_s)
        except BusError as error:
            raise KeyChangeError(
                f"{name} did not complete the request: {error.message}. Key changes need all API servers; run the "
                "command again later, or first remove a node that is lost or has never joined"
            ) from error

    async def _send(self, name: str, request: Request, timeout_s: float) -> Any:
        endpoint = self._directory.work(name)
        if not await self._client.reaches(endpoint, CONNECT_TIMEOUT_S):
            raise Unavailable("the actor cannot be reached")
        return await self._client.request(endpoint, request, timeout_s=timeout_s)
