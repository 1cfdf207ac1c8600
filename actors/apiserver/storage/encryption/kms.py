"""The KMS v2 encryption provider, which calls a plugin over gRPC on a Unix socket.

The plugin encrypts only a seed. Each value has its own key, derived (RFC 5869) from the seed and from random bytes
stored with the value. The plugin therefore encrypts once at startup and after each key change, and decrypts each other
seed once. If it has been unhealthy for HEALTHY_STATUS_TTL_S, its key may have been revoked, so writes fail while cached
seeds can still decrypt.

gRPC starts threads, so this module must not be imported before the API server process is forked.
"""

import os
import uuid
from collections.abc import Mapping
from typing import Any

import grpc
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand
from google.protobuf.message import DecodeError, Message
from grpc import aio

from kubus.actors.apiserver.storage.encryption.ciphers import (
    AUTHENTICATION_FAILED,
    ENCRYPTED_PREFIX,
    NONCE_BYTES,
    TOO_SHORT_MESSAGE,
    DekSeedRequiredError,
    TransformError,
)
from kubus.actors.apiserver.storage.encryption.configuration import Provider
from kubus.actors.apiserver.storage.encryption.proto import kms_pb2 as pb
from kubus.runtime.clock import Clock

SEED_BYTES = 32
INFO_BYTES = 32  # random bytes stored with each value to derive its key
MAX_SOURCE_BYTES = 1024  # for an encrypted seed and for a key ID, as in Kubernetes
MAX_ANNOTATION_BYTES = 32 << 10
HEALTHY_STATUS_TTL_S = 180.0  # how long a seed may encrypt after the last healthy status, as in Kubernetes
MAX_SEEDS = 4096  # cached seeds; each API server start since the last re-encryption adds one
_GRPC_OPTIONS = [
    ("grpc.enable_http_proxy", 0),
    ("grpc.default_authority", "localhost"),  # some gRPC servers reject the default, which is the socket's path
    ("grpc.initial_reconnect_backoff_ms", 50),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.use_local_subchannel_pool", 1),
]
GRPC_SERVICE_PATH = "/v2.KeyManagementService/"


class KmsCipher:
    """A cipher backed by one KMS plugin."""

    def __init__(self, provider: Provider, clock: Clock) -> None:
        self.name = provider.name
        self.prefix = b"%bkms:v2:%b:" % (ENCRYPTED_PREFIX, provider.name.encode())
        self.fault = "the plugin's status has not been checked yet"  # the plugin's last error, or "" if healthy
        self._clock = clock
        self._timeout_s = provider.timeout_s
        path = provider.socket
        target = f"unix-abstract:{path[2:]}" if path.startswith("/@") else f"unix:{path}"
        self._channel = aio.insecure_channel(target, options=_GRPC_OPTIONS)
        self._own: pb.EncryptedObject | None = None  # template with the encrypted seed for new values
        self._own_seed = b""
        self._healthy_at = -HEALTHY_STATUS_TTL_S
        self._key_id = ""
        self._seeds: dict[tuple[bytes, str], tuple[int, bytes]] = {}

    async def check_status(self) -> None:
        """Check the KMS plugin's health. If its key changed, generate a new seed for deriving data encryption keys."""
        try:
            status = await self._call_plugin("Status", pb.StatusRequest(), pb.StatusResponse)
            if fault := _status_error(status):
                raise TransformError(fault)
            if self._own is None or status.key_id != self._key_id:
                await self._generate_seed()
            self._key_id = status.key_id
        except TransformError as error:
            self.fault = str(error)
        else:
            self.fault, self._healthy_at = "", self._clock.monotonic()

    def seal(self, key: bytes, value: bytes) -> bytes:
        if self._own is None or self._clock.monotonic() - self._healthy_at > HEALTHY_STATUS_TTL_S:
            raise TransformError(
                f"the KMS provider {self.name} cannot encrypt: {self.fault or 'its last healthy status is too old'}"
            )
        info, nonce = os.urandom(INFO_BYTES), os.urandom(NONCE_BYTES)
        data = info + nonce + AESGCM(_derive_key(self._own_seed, info)).encrypt(nonce, value, key)
        result = pb.EncryptedObject()
        result.CopyFrom(self._own)
        result.encryptedData = data
        return result.SerializeToString()

    def open(self, key: bytes, data: bytes) -> bytes:
        stored = _parse_encrypted_object(data)
        known = self._seeds.get((stored.encryptedDEKSource, stored.keyID))
        if known is None:
            raise DekSeedRequiredError(self, stored)
        kind, seed = known
        sealed = stored.encryptedData
        if kind == pb.HKDF_SHA256_XNONCE_AES_GCM_SEED:
            if len(sealed) < INFO_BYTES:
                raise TransformError(TOO_SHORT_MESSAGE)
            seed, sealed = _derive_key(seed, sealed[:INFO_BYTES]), sealed[INFO_BYTES:]
        if len(sealed) < NONCE_BYTES:
            raise TransformError(TOO_SHORT_MESSAGE)
        try:
            return AESGCM(seed).decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], key)
        except InvalidTag, ValueError:
            raise TransformError(AUTHENTICATION_FAILED) from None

    def is_current(self, data: bytes) -> bool:
        return _parse_encrypted_object(data).keyID == self._key_id

    async def fetch(self, stored: Any) -> None:
        """Call the KMS plugin to decrypt the key seed of a stored value, and cache the seed. Raises TransformError."""
        request = pb.DecryptRequest(
            ciphertext=stored.encryptedDEKSource,
            uid=str(uuid.uuid4()),
            key_id=stored.keyID,
            annotations=dict(stored.annotations),
        )
        try:
            response = await self._call_plugin("Decrypt", request, pb.DecryptResponse)
        except TransformError as error:
            self.fault = str(error)
            raise TransformError(f"failed to decrypt DEK, error: {error}") from error
        self._cache_seed(stored, response.plaintext)

    async def close(self) -> None:
        await self._channel.close()

    async def _generate_seed(self) -> None:
        seed = os.urandom(SEED_BYTES)
        request = pb.EncryptRequest(plaintext=seed, uid=str(uuid.uuid4()))
        response = await self._call_plugin("Encrypt", request, pb.EncryptResponse)
        result = pb.EncryptedObject(
            keyID=response.key_id,
            encryptedDEKSource=response.ciphertext,
            annotations=dict(response.annotations),
            encryptedDEKSourceType=pb.HKDF_SHA256_XNONCE_AES_GCM_SEED,
        )
        _validate_encrypted_object(result)
        self._cache_seed(result, seed)
        self._own, self._own_seed = result, seed

    def _cache_seed(self, stored: Any, seed: bytes) -> None:
        if len(self._seeds) >= MAX_SEEDS:
            self._seeds.clear()
        self._seeds[stored.encryptedDEKSource, stored.keyID] = stored.encryptedDEKSourceType, seed

    async def _call_plugin(self, method: str, request: Message, reply: Any) -> Any:
        call = self._channel.unary_unary(
            GRPC_SERVICE_PATH + method,
            request_serializer=type(request).SerializeToString,
            response_deserializer=reply.FromString,
        )
        try:
            return await call(request, timeout=self._timeout_s, wait_for_ready=False)
        except aio.AioRpcError as error:
            what = (
                error.details()
                if error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED
                else "the plugin did not respond in time"
            )
            raise TransformError(f"KMS provider {self.name}: {what}") from error


def _derive_key(seed: bytes, info: bytes) -> bytes:
    return HKDFExpand(SHA256(), 32, info).derive(seed)


def _status_error(status: Any) -> str:
    """Return the upstream error message for an unhealthy plugin status, or "" if it is healthy."""
    faults = []
    if status.healthz != "ok":
        faults.append(f"got unexpected healthz status: {status.healthz}")
    if status.version not in ("v2", "v2beta1"):
        faults.append(f"expected KMSv2 API version v2, got {status.version}")
    if not status.key_id:
        faults.append("expected KMSv2 KeyID to be set")
    return ", ".join(faults)


def _parse_encrypted_object(data: bytes) -> Any:
    try:
        stored = pb.EncryptedObject.FromString(data)
    except DecodeError as error:
        raise TransformError(f"the stored data is not an EncryptedObject: {error}") from error
    _validate_encrypted_object(stored)
    return stored


def _validate_encrypted_object(stored: Any) -> None:
    """Raise TransformError if an EncryptedObject violates the limits that Kubernetes enforces."""
    annotations: Mapping[str, bytes] = stored.annotations
    if not 0 < len(stored.keyID.encode()) <= MAX_SOURCE_BYTES:
        raise TransformError("failed to validate key id: it is empty or too long")
    if not 0 < len(stored.encryptedDEKSource) <= MAX_SOURCE_BYTES:
        raise TransformError("failed to validate encrypted DEK source: it is empty or too long")
    if sum(len(name) + len(value) for name, value in annotations.items()) > MAX_ANNOTATION_BYTES:
        raise TransformError("failed to validate annotations: they are too long")
