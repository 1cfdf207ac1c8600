"""A snapshot's encryption file has the keys of its objects."""

import asyncio
import datetime
from collections.abc import Callable
from pathlib import Path

import pytest

from kubus.api.messages import KeyringReply
from kubus.api.shared_keys import ENCRYPTION_FILE, encryption_keys
from kubus.bus import Directory
from kubus.cluster.backup.snapshot_writer import ensure_encryption_keys_unchanged
from kubus.cluster.keys import encryption
from kubus.cluster.keys.masters import KeyChangeError

pytestmark = pytest.mark.processes

NOW = datetime.datetime.now(datetime.UTC)
OLD = encryption.initial_config(NOW)
NEW = encryption.with_newest_key_first(encryption.with_new_decrypt_only_key(OLD, NOW))
REMOTE = {"apiserver@m1": {"work": "tcp://10.0.0.1:7442"}}


class ApiServer:
    """Stands in for the bus client, and responds as an API server with the file NEW."""

    def __init__(self, *, is_up: bool = True) -> None:
        self._is_up = is_up

    async def reaches(self, endpoint: str, limit_s: float) -> bool:
        return self._is_up

    async def request(self, endpoint: str, request: object, timeout_s: float) -> KeyringReply:
        return KeyringReply("", "", [], files={ENCRYPTION_FILE: NEW.encode()})


def save(pki: Path, server: ApiServer, remote: dict, meanwhile: Callable[[], None] = lambda: None) -> list[str]:
    async def run() -> None:
        async with ensure_encryption_keys_unchanged(
            server, Directory(pki, ["apiserver@m1"], remote), pki, warnings.append
        ):
            meanwhile()

    warnings: list[str] = []
    encryption.write(pki, OLD)
    asyncio.run(run())
    return warnings


def test_a_rotation_during_the_save_fails_it(tmp_path):
    with pytest.raises(KeyChangeError, match="keys changed while the datastore was being read"):
        save(tmp_path, ApiServer(), {}, lambda: encryption.write(tmp_path, NEW))


def test_a_machine_without_an_api_server_fetches_the_current_keys(tmp_path):
    assert save(tmp_path, ApiServer(), REMOTE) == []
    assert encryption_keys(encryption.read(tmp_path)) == encryption_keys(NEW)


def test_it_warns_if_the_api_servers_are_down(tmp_path):
    (warning,) = save(tmp_path, ApiServer(is_up=False), REMOTE)
    assert "keys may be outdated" in warning
