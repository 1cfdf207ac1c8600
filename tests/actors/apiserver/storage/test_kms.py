"""Tests for KMS encryption with a fake plugin."""

import asyncio
import socket
from contextlib import asynccontextmanager

import grpc
import pytest
import structlog
import yaml
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.encryption import offline
from kubus.actors.apiserver.storage.encryption.client import EncryptingStateClient
from kubus.actors.apiserver.storage.encryption.configuration import Provider
from kubus.actors.apiserver.storage.encryption.keyring import MANAGED_CONFIG_FILE, Keyring
from kubus.actors.apiserver.storage.encryption.kms import HEALTHY_STATUS_TTL_S, KmsCipher
from kubus.actors.apiserver.storage.encryption.offline import KeyFile, decrypt_objects
from kubus.actors.apiserver.storage.encryption.proto import kms_pb2 as pb
from kubus.actors.apiserver.storage.encryption.reencryption import reencrypt_page
from kubus.runtime.clock import ManualClock
from tests.actors.apiserver import states
from tests.actors.apiserver.api_harness import serving
from tests.actors.apiserver.storage.encrypted_secrets import KEY, SECRET, SECRETS, configuration, in_loop, stored

PREFIX = b"k8s:enc:kms:v2:ours:"


class Plugin:
    """A fake KMS plugin that reverses the bytes and reports its key ID."""

    def __init__(self) -> None:
        self.key_id = "first"
        self.healthz = "ok"
        self.calls: list[str] = []

    async def status(self, request, context):
        return pb.StatusResponse(version="v2", healthz=self.healthz, key_id=self.key_id)

    async def encrypt(self, request, context):
        self.calls.append("encrypt")
        return pb.EncryptResponse(
            ciphertext=request.plaintext[::-1], key_id=self.key_id, annotations={"v.example.com": b"1"}
        )

    async def decrypt(self, request, context):
        self.calls.append(f"decrypt with {request.key_id}")
        assert dict(request.annotations) == {"v.example.com": b"1"}
        return pb.DecryptResponse(plaintext=request.ciphertext[::-1])


@asynccontextmanager
async def listening(plugin: Plugin, socket):
    def method(call, request):
        return grpc.unary_unary_rpc_method_handler(
            call, request_deserializer=request.FromString, response_serializer=lambda reply: reply.SerializeToString()
        )

    handlers = {
        "Status": method(plugin.status, pb.StatusRequest),
        "Encrypt": method(plugin.encrypt, pb.EncryptRequest),
        "Decrypt": method(plugin.decrypt, pb.DecryptRequest),
    }
    server = grpc.aio.server()
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("v2.KeyManagementService", handlers),))
    server.add_insecure_port(f"unix:{socket}")
    await server.start()
    try:
        yield
    finally:
        await server.stop(None)


def keyring(folder, clock: ManualClock) -> Keyring:
    kms = {"kms": {"apiVersion": "v2", "name": "ours", "endpoint": f"unix://{folder}/kms.sock", "timeout": "2s"}}
    (folder / MANAGED_CONFIG_FILE).write_text(yaml.safe_dump(configuration(kms, {"identity": {}})))
    return Keyring(folder, None, REGISTRY, clock, structlog.get_logger())


@in_loop
async def test_plugin_is_called_per_seed_and_not_per_secret(tmp_path):
    plugin, clock = Plugin(), ManualClock()
    async with states.opened() as beneath, listening(plugin, tmp_path / "kms.sock"):
        keys = keyring(tmp_path, clock)
        await keys.check_kms_plugins()
        async with serving(EncryptingStateClient(beneath, keys)) as api:
            for name in ("one", "two", "three"):
                await api.must("POST", SECRETS, SECRET | {"metadata": {"name": name}})
            assert len((await api.must("GET", SECRETS))["items"]) == 3
        assert plugin.calls == ["encrypt"]
        assert opened_as_documented(await stored(beneath)).startswith(b'{"kind":"Secret"')
        await keys.close()

        later = keyring(tmp_path, clock)  # an API server that has not written them
        await later.check_kms_plugins()
        async with serving(EncryptingStateClient(beneath, later)) as api:
            assert len((await api.must("GET", SECRETS))["items"]) == 3
        assert plugin.calls == ["encrypt", "encrypt", "decrypt with first"]

        plugin.key_id = "second"
        await later.check_kms_plugins()
        assert (await reencrypt_page(beneath, later.selection, b"")).rewritten == 3
        assert (await reencrypt_page(beneath, later.selection, b"")).rewritten == 0
        assert pb.EncryptedObject.FromString((await stored(beneath))[len(PREFIX) :]).keyID == "second"
        await later.close()

        snapshot = {KEY: await stored(beneath)}, KeyFile(tmp_path / MANAGED_CONFIG_FILE), None
        assert list((await asyncio.to_thread(decrypt_objects, *snapshot)).objects) == [KEY]
    assert "failed to decrypt DEK" in (await asyncio.to_thread(decrypt_objects, *snapshot)).problems[0]


@in_loop
async def test_a_fork_encrypts_through_the_plugin_or_fails(tmp_path):
    await keyring(tmp_path, ManualClock()).close()
    keys, secret = offline.KeyFile(tmp_path / MANAGED_CONFIG_FILE), b'{"kind":"Secret"}'
    async with listening(Plugin(), tmp_path / "kms.sock"):
        values = await asyncio.to_thread(offline.encrypt_objects, {KEY: secret}, None, keys)
    assert opened_as_documented(values[KEY]) == secret
    with pytest.raises(offline.EncryptionError, match="the KMS provider ours cannot encrypt"):
        await asyncio.to_thread(offline.encrypt_objects, {KEY: secret}, None, keys)


@in_loop
async def test_unavailable_plugin_fails_writes_and_reports_read_errors(tmp_path):
    plugin, clock = Plugin(), ManualClock()
    async with states.opened() as beneath:
        async with listening(plugin, tmp_path / "kms.sock"):
            keys = keyring(tmp_path, clock)
            await keys.check_kms_plugins()
            async with serving(EncryptingStateClient(beneath, keys)) as api:
                await api.must("POST", SECRETS, SECRET)
                plugin.healthz = "no money"
                await keys.check_kms_plugins()
                assert keys.kms_plugin_errors() == {"kms-provider-0": "got unexpected healthz status: no money"}
                await api.must("POST", SECRETS, SECRET | {"metadata": {"name": "two"}})
                clock.advance(HEALTHY_STATUS_TTL_S + 1)
                status, answer = await api.post(SECRETS, SECRET | {"metadata": {"name": "three"}})
                assert (status, "cannot encrypt: got unexpected healthz status" in answer["message"]) == (500, True)
                assert (await api.get(f"{SECRETS}/one"))[0] == 200
            await keys.close()
        keys = keyring(tmp_path, clock)
        await keys.check_kms_plugins()
        async with serving(EncryptingStateClient(beneath, keys)) as api:
            assert "failed to decrypt DEK" in (await api.get(SECRETS))[1]["message"]
            plugin.healthz = "ok"
            async with listening(plugin, tmp_path / "kms.sock"):
                async with asyncio.timeout(10):
                    while any(keys.kms_plugin_errors().values()):
                        await keys.check_kms_plugins()
                await api.must("POST", "/api/v1/namespaces/default/configmaps", {"metadata": {"name": "any"}})
                async with asyncio.timeout(10):
                    while (await api.get(SECRETS))[0] != 200:
                        await asyncio.sleep(0.01)
                await keys.close()


def opened_as_documented(value: bytes) -> bytes:
    """Read a value by nothing but Kubernetes' description of it."""
    assert value.startswith(PREFIX)
    found = pb.EncryptedObject.FromString(value[len(PREFIX) :])
    assert (found.keyID, found.encryptedDEKSourceType) == ("first", pb.HKDF_SHA256_XNONCE_AES_GCM_SEED)
    info, nonce, sealed = found.encryptedData[:32], found.encryptedData[32:44], found.encryptedData[44:]
    own_key = HKDFExpand(SHA256(), 32, info).derive(found.encryptedDEKSource[::-1])
    return AESGCM(own_key).decrypt(nonce, sealed, KEY)


@in_loop
async def test_requests_have_the_authority_localhost(tmp_path):
    """gRPC hides this header from a server, so the test reads the first request from the socket."""
    received = asyncio.get_running_loop().create_future()

    async def read_request(reader, writer):
        writer.write(b"\0\0\0\4\0\0\0\0\0")  # an empty HTTP/2 SETTINGS frame
        received.set_result(await reader.readuntil(b"application/grpc"))
        writer.close()

    keys = keyring(tmp_path, ManualClock())
    async with await asyncio.start_unix_server(read_request, tmp_path / "kms.sock"):
        await keys.check_kms_plugins()
    await keys.close()
    assert b":authority\x09localhost" in received.result()


def test_the_handshake_has_no_shorter_timeout_than_the_call(tmp_path):
    async def check() -> str:
        cipher = KmsCipher(Provider("kms", name="ours", socket=str(tmp_path / "s"), timeout_s=0.3), ManualClock())
        await cipher.check_status()
        return cipher.fault

    with socket.create_server(str(tmp_path / "s"), family=socket.AF_UNIX):
        assert asyncio.run(check()) == "KMS provider ours: the plugin did not respond in time"
