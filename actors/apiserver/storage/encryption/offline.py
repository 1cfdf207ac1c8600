"""Decrypts and encrypts a copy of the datastore as an API server would, to verify a snapshot or to adapt a fork."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import orjson

from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.encryption import configuration
from kubus.actors.apiserver.storage.encryption.ciphers import Cipher, TransformError, ciphers_for_provider
from kubus.actors.apiserver.storage.encryption.client import decrypt_value, to_canonical_storage_json
from kubus.actors.apiserver.storage.encryption.configuration import Provider, Rule
from kubus.actors.apiserver.storage.encryption.keyring import select_ciphers
from kubus.actors.apiserver.storage.encryption.selection import ALLOCATION_KEY_PREFIX, REGISTRY_PREFIX, CipherSelector
from kubus.runtime.clock import SystemClock

MAX_REPORTED_OBJECTS = 3  # a missing key affects all Secrets alike


class EncryptionError(Exception):
    """Objects could not be encrypted. The message is for the user."""


class KeyFile(NamedTuple):
    """An EncryptionConfiguration."""

    path: Path
    content: bytes | None = None  # None: read it from `path`

    def rules(self) -> tuple[Rule, ...]:
        return configuration.read_encryption_rules(self.path, self.content)


@dataclass
class DecryptedObjects:
    objects: dict[bytes, bytes] = field(default_factory=dict)  # as JSON, by key
    problems: list[str] = field(default_factory=list)
    kms_plugins: list[str] = field(default_factory=list)


def decrypt_objects(values: Mapping[bytes, bytes], own: KeyFile | None, named: KeyFile | None) -> DecryptedObjects:
    """Decrypt the API objects with the cluster's own keys and those that its config names. KMS plugins are called."""
    return asyncio.run(_decrypt_with_keys(values, own, named))


def encrypt_objects(objects: Mapping[bytes, bytes], own: KeyFile | None, named: KeyFile | None) -> dict[bytes, bytes]:
    """Return the values that an API server would store for the objects. Raises EncryptionError."""
    try:
        return asyncio.run(_encrypt_with_keys(objects, own, named))
    except (InvalidConfigurationError, TransformError) as error:
        raise EncryptionError(str(error)) from error


async def _encrypt_with_keys(
    objects: Mapping[bytes, bytes], own: KeyFile | None, named: KeyFile | None
) -> dict[bytes, bytes]:
    async with _open_ciphers(own, named) as (selector, plugins):
        await asyncio.gather(*(plugin.check_status() for plugin in plugins))  # which generates their seeds
        return {key: (selector.for_key(key) or selector.plain).seal(key, value) for key, value in objects.items()}


async def _decrypt_with_keys(
    values: Mapping[bytes, bytes], own: KeyFile | None, named: KeyFile | None
) -> DecryptedObjects:
    try:
        async with _open_ciphers(own, named) as (selector, plugins):
            return await _decrypt_values(values, selector, plugins)
    except InvalidConfigurationError as error:
        return DecryptedObjects(problems=[f"the encryption keys cannot be used: {error}"])


@asynccontextmanager
async def _open_ciphers(own: KeyFile | None, named: KeyFile | None) -> AsyncIterator[tuple[CipherSelector, list[Any]]]:
    """Yield the ciphers, and those of them that are KMS plugins. Raises InvalidConfigurationError."""
    plugins: list[Any] = []

    def ciphers_of(provider: Provider) -> Sequence[Cipher]:
        if provider.kind != configuration.KMS:
            return ciphers_for_provider(provider)
        from kubus.actors.apiserver.storage.encryption.kms import KmsCipher  # loads gRPC

        plugins.append(KmsCipher(provider, SystemClock()))
        return plugins[-1:]

    try:
        selector = select_ciphers(own.rules() if own else (), named.rules() if named else None, REGISTRY, ciphers_of)
        yield selector, plugins
    finally:
        for plugin in plugins:
            await plugin.close()


async def _decrypt_values(
    values: Mapping[bytes, bytes], selector: CipherSelector, plugins: Sequence[Any]
) -> DecryptedObjects:
    result, failures = DecryptedObjects(kms_plugins=[plugin.name for plugin in plugins]), []
    failed_plugins: dict[bytes, TransformError] = {}  # by prefix; each further call could wait for its timeout
    for key, value in values.items():
        if not key.startswith(REGISTRY_PREFIX) or key.startswith(ALLOCATION_KEY_PREFIX):
            continue
        failure: Exception | None = next(
            (error for prefix, error in failed_plugins.items() if value.startswith(prefix)), None
        )
        if failure is None:
            try:
                result.objects[key] = await _decrypt_object(selector, key, value)
                continue
            except TransformError as error:
                failure = error
                failed_plugins |= {plugin.prefix: error for plugin in plugins if value.startswith(plugin.prefix)}
        failures.append(f"{key.removeprefix(REGISTRY_PREFIX).decode(errors='replace')} cannot be read: {failure}")
    result.problems = failures[:MAX_REPORTED_OBJECTS]
    if len(failures) > MAX_REPORTED_OBJECTS:
        result.problems.append(f"{len(failures)} objects in total cannot be read")
    return result


async def _decrypt_object(selector: CipherSelector, key: bytes, value: bytes) -> bytes:
    plain = to_canonical_storage_json(await decrypt_value(selector.for_key(key) or selector.plain, key, value))
    try:
        orjson.loads(plain)  # aescbc does not detect damage
    except orjson.JSONDecodeError as error:
        raise TransformError(f"the stored value is not an API object: {error}") from error
    return plain
