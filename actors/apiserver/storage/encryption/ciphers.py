"""The encryption providers with local keys: identity, aesgcm, aescbc and secretbox.

A stored value starts with a prefix such as `k8s:enc:aesgcm:v1:KEYNAME:`. aesgcm authenticates the storage key, so it
detects a value that was copied to another key. As in Kubernetes, aescbc and secretbox do not.
"""

import os
from collections.abc import Callable
from typing import Any, Protocol

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import padding
from cryptography.hazmat.primitives.ciphers import Cipher as BlockCipher
from cryptography.hazmat.primitives.ciphers import algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError
from kubus.actors.apiserver.storage.encryption import configuration
from kubus.actors.apiserver.storage.encryption.configuration import EncryptionKey, Provider

ENCRYPTED_PREFIX = b"k8s:enc:"  # prefix of all encrypted values
NONCE_BYTES = 12  # for AES-GCM
BLOCK_BYTES = 16  # for AES
TOO_SHORT_MESSAGE = "the stored data was shorter than the required size"
AUTHENTICATION_FAILED = "cipher: message authentication failed"


class TransformError(Exception):
    """A value cannot be encrypted or decrypted."""


class DekSeedRequiredError(Exception):
    """A stored value cannot be decrypted until the KMS plugin has decrypted the seed of its data encryption key."""

    def __init__(self, source: DekSeedFetcher, stored: Any) -> None:
        super().__init__()
        self.source = source
        self.stored = stored


class DekSeedFetcher(Protocol):
    async def fetch(self, stored: Any) -> None: ...


class Cipher(Protocol):
    prefix: bytes

    def seal(self, key: bytes, value: bytes) -> bytes:
        """Encrypt the value for a datastore key. The result has no `k8s:enc:` prefix. Raises TransformError."""

    def open(self, key: bytes, data: bytes) -> bytes:
        """Decrypt stored data whose prefix is removed. Raises TransformError or DekSeedRequiredError."""

    def is_current(self, data: bytes) -> bool:
        """Return whether a stored value, which has this cipher's prefix, is encrypted with the current key."""


class IdentityCipher:
    """The identity provider, which stores plaintext."""

    prefix = b""

    def seal(self, key: bytes, value: bytes) -> bytes:
        return value

    def open(self, key: bytes, data: bytes) -> bytes:
        if data.startswith(ENCRYPTED_PREFIX):
            raise TransformError("identity transformer tried to read encrypted data")
        return data

    def is_current(self, data: bytes) -> bool:
        return not data.startswith(ENCRYPTED_PREFIX)


class _StaticKeyCipher:
    """A cipher with one fixed encryption key, whose name is in the prefix of each encrypted value."""

    def is_current(self, data: bytes) -> bool:
        return True


class AesGcm(_StaticKeyCipher):
    def __init__(self, prefix: bytes, secret: bytes) -> None:
        self.prefix = prefix
        self._cipher = AESGCM(secret)

    def seal(self, key: bytes, value: bytes) -> bytes:
        nonce = os.urandom(NONCE_BYTES)
        return nonce + self._cipher.encrypt(nonce, value, key)

    def open(self, key: bytes, data: bytes) -> bytes:
        if len(data) < NONCE_BYTES:
            raise TransformError(TOO_SHORT_MESSAGE)
        try:
            return self._cipher.decrypt(data[:NONCE_BYTES], data[NONCE_BYTES:], key)
        except InvalidTag:
            raise TransformError(AUTHENTICATION_FAILED) from None


class AesCbc(_StaticKeyCipher):
    def __init__(self, prefix: bytes, secret: bytes) -> None:
        self.prefix = prefix
        self._algorithm = algorithms.AES(secret)

    def seal(self, key: bytes, value: bytes) -> bytes:
        start = os.urandom(BLOCK_BYTES)
        padder = padding.PKCS7(BLOCK_BYTES * 8).padder()
        encryptor = BlockCipher(self._algorithm, modes.CBC(start)).encryptor()
        return start + encryptor.update(padder.update(value) + padder.finalize()) + encryptor.finalize()

    def open(self, key: bytes, data: bytes) -> bytes:
        if len(data) < BLOCK_BYTES:
            raise TransformError(TOO_SHORT_MESSAGE)
        if len(data) % BLOCK_BYTES:
            raise TransformError("the stored data is not a multiple of the block size")
        decryptor = BlockCipher(self._algorithm, modes.CBC(data[:BLOCK_BYTES])).decryptor()
        unpadder = padding.PKCS7(BLOCK_BYTES * 8).unpadder()
        try:
            return unpadder.update(decryptor.update(data[BLOCK_BYTES:]) + decryptor.finalize()) + unpadder.finalize()
        except ValueError:
            raise TransformError("invalid padding on input") from None


class Secretbox(_StaticKeyCipher):
    """The secretbox provider (XSalsa20 and Poly1305). It needs PyNaCl, because `cryptography` lacks this cipher."""

    def __init__(self, prefix: bytes, secret: bytes) -> None:
        try:
            from nacl.secret import SecretBox
        except ImportError as error:
            raise InvalidConfigurationError(
                "the provider secretbox needs PyNaCl, which is not installed: pip install 'kubus[secretbox]'"
            ) from error
        self.prefix = prefix
        self._box = SecretBox(secret)

    def seal(self, key: bytes, value: bytes) -> bytes:
        return bytes(self._box.encrypt(value))

    def open(self, key: bytes, data: bytes) -> bytes:
        from nacl.exceptions import CryptoError

        try:
            return self._box.decrypt(data)
        except CryptoError, ValueError:
            raise TransformError(AUTHENTICATION_FAILED) from None


_CIPHERS: dict[str, Callable[[bytes, bytes], Cipher]] = {
    configuration.AESCBC: AesCbc,
    configuration.AESGCM: AesGcm,
    configuration.SECRETBOX: Secretbox,
}


def ciphers_for_provider(provider: Provider) -> list[Cipher]:
    """Return one cipher for each key of a provider. Raises InvalidConfigurationError."""
    if provider.kind == configuration.IDENTITY:
        return [IdentityCipher()]
    return [_CIPHERS[provider.kind](_value_prefix(provider.kind, key), key.secret) for key in provider.keys]


def _value_prefix(kind: str, key: EncryptionKey) -> bytes:
    return b"%b%b:v1:%b:" % (ENCRYPTED_PREFIX, kind.encode(), key.name.encode())
