"""Tests for each encryption provider, its configuration, and errors for missing keys."""

import asyncio
import base64
import os

import orjson
import pytest
import structlog
import yaml
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError
from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.serializer.protobuf.encode import encode as protobuf
from kubus.actors.apiserver.storage.encryption.client import EncryptingStateClient
from kubus.actors.apiserver.storage.encryption.configuration import parse_rules
from kubus.actors.apiserver.storage.encryption.keyring import MANAGED_CONFIG_FILE, Keyring
from kubus.actors.apiserver.storage.encryption.reencryption import reencrypt_page
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.actors.state.messages import Put, Txn
from kubus.api import features
from kubus.runtime.clock import ManualClock
from tests.actors.apiserver import states
from tests.actors.apiserver.api_harness import on_every_state, serving
from tests.actors.apiserver.storage.encrypted_secrets import KEY, SECRET, SECRETS, configuration, in_loop, stored
from tests.support.pages import examples


def key(name: str, size: int = 32) -> dict:
    return {"name": name, "secret": base64.b64encode(bytes([len(name)]) * size).decode()}


def keyring(folder, *providers: dict, resources: tuple[str, ...] = ("secrets",)) -> Keyring:
    write(folder, *providers, resources=resources)
    return Keyring(folder, None, REGISTRY, ManualClock(), structlog.get_logger())


def write(folder, *providers: dict, resources: tuple[str, ...] = ("secrets",)) -> None:
    (folder / MANAGED_CONFIG_FILE).write_text(yaml.safe_dump(configuration(*providers, resources=resources)))


AESCBC, AESGCM = {"aescbc": {"keys": [key("cbc")]}}, {"aesgcm": {"keys": [key("gcm", 16)]}}
SECRETBOX, IDENTITY = {"secretbox": {"keys": [key("box")]}}, {"identity": {}}


async def message_of(answer) -> str:
    status, body = await answer
    assert status == 500, body
    return body["message"]


@pytest.mark.parametrize("provider", [AESCBC, AESGCM, SECRETBOX], ids=["aescbc", "aesgcm", "secretbox"])
@on_every_state
@in_loop
async def test_secrets_are_stored_encrypted_and_read_as_they_were(tmp_path, provider):
    if provider is SECRETBOX:
        pytest.importorskip("nacl")
    ((kind, its),) = provider.items()
    async with states.opened() as beneath, serving(EncryptingStateClient(beneath, keyring(tmp_path, provider))) as api:
        await api.must("POST", SECRETS, SECRET)
        raw = await stored(beneath)
        assert raw.startswith(f"k8s:enc:{kind}:v1:{its['keys'][0]['name']}:".encode())
        assert b"Y29ycmVjdA" not in raw
        assert (await api.must("GET", f"{SECRETS}/one"))["data"] == SECRET["data"]
        changed = await api.patch(f"{SECRETS}/one", {"data": {"b": "Yg=="}})
        assert changed[1]["data"] == {"a": "Y29ycmVjdA==", "b": "Yg=="}
        assert len((await api.must("GET", SECRETS))["items"]) == 1
        await api.must("POST", "/api/v1/namespaces/default/configmaps", {"metadata": {"name": "plain"}})
        assert (await stored(beneath, b"/registry/configmaps/default/plain")).startswith(b'{"kind":"ConfigMap"')
        await api.must("DELETE", f"{SECRETS}/one")


@on_every_state
@in_loop
async def test_missing_key_is_named_and_affects_no_other_object(tmp_path):
    keys = keyring(tmp_path, AESGCM, IDENTITY)
    async with states.opened() as beneath:
        async with serving(EncryptingStateClient(beneath, keys)) as api:
            await api.must("POST", SECRETS, SECRET)
        write(tmp_path, {"aesgcm": {"keys": [key("other")]}}, IDENTITY)
        assert keys.reload() == ""
        async with serving(EncryptingStateClient(beneath, keys)) as api:
            missing = 'the value was written by the provider aesgcm (v1) with the key "gcm"'
            (example,) = examples("security.md", "Missing encryption key")
            expected = " ".join(example.replace("/registry/secrets/shop/password", KEY.decode()).split())
            expected = expected.replace("20261223-125659-af9590", "gcm")
            assert await message_of(api.get(f"{SECRETS}/one")) == expected
            for call in (api.get(SECRETS), api.get("/api/v1/secrets"), api.delete(f"{SECRETS}/one")):
                assert missing in await message_of(call)
            assert (await api.get(f"{SECRETS}?watch=1"))[0] == 500
            assert (await api.post(SECRETS, SECRET))[0] == 409
            await api.must("POST", SECRETS, SECRET | {"metadata": {"name": "two"}})
            assert (await api.must("GET", f"{SECRETS}/two"))["data"] == SECRET["data"]
            assert (await api.get("/api/v1/namespaces/kube-system/secrets"))[0] == 200
            assert (await api.get("/api/v1/configmaps"))[0] == 200
            write(tmp_path, {"aesgcm": {"keys": [key("other"), key("gcm", 16)]}}, IDENTITY)
            assert keys.reload() == ""
            await api.must("POST", SECRETS, SECRET | {"metadata": {"name": "three"}})  # triggers a watch event
            async with asyncio.timeout(10):
                while (await api.get(SECRETS))[0] != 200:
                    await asyncio.sleep(0.01)
            assert len((await api.must("GET", SECRETS))["items"]) == 3


@on_every_state
@in_loop
async def test_unreadable_external_write_ends_watches_with_an_error(tmp_path):
    keys = keyring(tmp_path, AESGCM, IDENTITY)
    async with states.opened() as beneath, serving(EncryptingStateClient(beneath, keys)) as api:
        await api.must("POST", SECRETS, SECRET)
        watch = await api.watch(f"{SECRETS}?watch=1")
        assert await watch.names(1) == [("ADDED", "one")]
        await beneath.txn(Txn([], [Put(KEY, b"k8s:enc:aescbc:v1:theirs:" + bytes(48))]))
        kind, status = await watch.next()
        assert (kind, status["code"]) == ("ERROR", 500)
        assert 'with the key "theirs"' in status["message"]
        assert 'with the key "theirs"' in await message_of(api.get(f"{SECRETS}/one"))
        await beneath.txn(Txn([], [Put(KEY, keys.selection.for_key(KEY).seal(KEY, encode_stored(SECRET)))]))
        await api.server.barrier.wait_until_fresh()
        assert (await api.must("GET", f"{SECRETS}/one"))["data"] == SECRET["data"]


@in_loop
async def test_value_moved_to_another_storage_key_is_detected(tmp_path):
    async with states.opened() as beneath, serving(EncryptingStateClient(beneath, keyring(tmp_path, AESGCM))) as api:
        await api.must("POST", SECRETS, SECRET)
        await beneath.txn(Txn([], [Put(KEY + b"-copy", await stored(beneath))]))
        await api.server.barrier.wait_until_fresh()
        assert "message authentication failed" in await message_of(api.get(f"{SECRETS}/one-copy"))


@on_every_state
@in_loop
async def test_rewriting_stores_everything_with_the_first_key_and_can_be_repeated(tmp_path):
    keys = keyring(tmp_path, IDENTITY)
    async with states.opened() as beneath, serving(EncryptingStateClient(beneath, keys)) as api:
        for number in range(450):
            await api.must("POST", SECRETS, SECRET | {"metadata": {"name": f"s{number}"}})
        assert (await stored(beneath, b"/registry/secrets/default/s7")).startswith(b'{"kind"')
        write(tmp_path, AESGCM, IDENTITY)
        keys.reload()
        for expected in (450, 0):
            done, start = 0, b""
            while True:
                page = await reencrypt_page(beneath, keys.selection, start)
                done, start = done + page.rewritten, page.following
                assert page.unreadable == 0
                if not start:
                    break
            assert done == expected
        assert (await stored(beneath, b"/registry/secrets/default/s7")).startswith(b"k8s:enc:aesgcm:v1:gcm:")
        assert len((await api.must("GET", SECRETS))["items"]) == 450


@in_loop
async def test_update_without_a_change_is_written_only_if_the_key_is_outdated(tmp_path):
    keys = keyring(tmp_path, IDENTITY)
    async with states.opened() as beneath, serving(EncryptingStateClient(beneath, keys)) as api:
        created = await api.must("POST", SECRETS, SECRET)
        write(tmp_path, AESGCM, IDENTITY)
        keys.reload()
        rewritten = await api.must("PUT", f"{SECRETS}/one", created)
        assert (await stored(beneath)).startswith(b"k8s:enc:aesgcm:v1:gcm:")
        assert await api.must("PUT", f"{SECRETS}/one", rewritten) == rewritten


@features.using(features.FeatureSet.of("1.37"))
@in_loop
async def test_unsafe_deletion_needs_its_verb_and_removes_only_unreadable_objects(tmp_path):
    unsafe = {"ignoreStoreReadErrorWithClusterBreakingPotential": True}
    rbac, metadata = "/apis/rbac.authorization.k8s.io/v1", {"metadata": {"name": "deleter"}}
    rules = [{"verbs": ["delete"], "apiGroups": [""], "resources": ["secrets"]}]
    binding = {"roleRef": {"kind": "ClusterRole", "name": "deleter"}, "subjects": [{"kind": "User", "name": "ann"}]}
    async with states.opened() as beneath, serving(EncryptingStateClient(beneath, keyring(tmp_path, AESGCM))) as api:
        await api.must("POST", f"{rbac}/clusterroles", metadata | {"rules": rules})
        await api.must("POST", f"{rbac}/clusterrolebindings", metadata | binding)
        await api.must("POST", SECRETS, SECRET)
        await beneath.txn(Txn([], [Put(KEY + b"-copy", await stored(beneath))]))
        _, denied = await api.call("DELETE", f"{SECRETS}/one-copy", unsafe, identity=Identity("ann"))
        assert "cannot unsafe-delete-ignore-read-errors" in denied["message"]
        for path, options, code in [
            ("/one", unsafe, 409),
            ("", unsafe, 422),
            ("/one-copy", {}, 500),
            ("/one-copy", unsafe | {"gracePeriodSeconds": 0}, 422),
            ("/one-copy", unsafe | {"dryRun": ["All"]}, 200),
            ("/one-copy", unsafe, 200),
            ("/one-copy", unsafe, 404),
        ]:
            assert (await api.call("DELETE", SECRETS + path, options))[0] == code
        assert len((await api.must("GET", SECRETS))["items"]) == 1


@in_loop
async def test_objects_that_kubernetes_stored_are_read(tmp_path):
    """In JSON and in Protobuf, encrypted as Kubernetes' documentation of aescbc has it."""
    as_json = b'{"kind":"Secret","apiVersion":"v1","metadata":{"name":"one","namespace":"default"},"data":{"a":"YQ=="}}'
    as_protobuf = protobuf(orjson.loads(as_json.replace(b'"one"', b'"two"')))
    keys = keyring(tmp_path, AESCBC, IDENTITY)
    async with states.opened() as beneath:
        for name, value in ((b"one", as_json), (b"two", as_protobuf)):
            start, pad = os.urandom(16), 16 - len(value) % 16
            sealing = Cipher(algorithms.AES(bytes([3]) * 32), modes.CBC(start)).encryptor()
            data = start + sealing.update(value + bytes([pad]) * pad) + sealing.finalize()
            await beneath.txn(Txn([], [Put(b"/registry/secrets/default/" + name, b"k8s:enc:aescbc:v1:cbc:" + data)]))
        async with serving(EncryptingStateClient(beneath, keys)) as api:
            assert [item["data"] for item in (await api.must("GET", SECRETS))["items"]] == [{"a": "YQ=="}] * 2


def test_wildcards_select_as_in_kubernetes(tmp_path):
    def prefix(resources: tuple[str, ...], at: bytes) -> bytes:
        chain = keyring(tmp_path, AESGCM, resources=resources).selection.for_key(at)
        return chain.prefixes[0] if chain else b""

    pod, deployment, cart = b"/registry/pods/a/b", b"/registry/apps/deployments/a/b", b"/registry/x.io/carts/a/b"
    assert [bool(prefix(("*.*",), at)) for at in (pod, deployment, cart)] == [True, True, True]
    assert [bool(prefix(("*.",), at)) for at in (pod, deployment, cart)] == [True, False, False]
    assert [bool(prefix(("*.apps",), at)) for at in (pod, deployment, cart)] == [False, True, False]
    assert [bool(prefix(("carts.x.io",), at)) for at in (pod, deployment, cart)] == [False, False, True]
    assert not prefix(("*.*",), b"/registry/ranges/nodeports/30000")
    assert not prefix(("*.*",), b"compact_rev_key")


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"resources": []}, "resources: Required value: at least one resources is required"),
        ({"kind": "Other"}, "expected apiserver.config.k8s.io/v1, kind EncryptionConfiguration"),
        (("secrets", "*."), "using overlapping resources such as 'secrets' and '*.' in the same resource list"),
        (("secrets", "secrets"), "the same resource cannot be specified multiple times"),
        (("Secrets",), 'resources[0].resources[0]: Invalid value: "Secrets": resource name should not contain capital'),
        (("*",), "use '*.' to encrypt all the resources from core API group or *.* to encrypt all resources"),
        (("pods.*",), "encrypting the same resource across groups is not supported"),
        (("events.events.k8s.io",), "are stored using the 'events' API group in etcd"),
        ({}, "provider does not contain any of the expected providers: KMS, AESGCM, AESCBC, Secretbox, Identity"),
        ({**AESCBC, **IDENTITY}, "more than one provider specified in a single element"),
        ({"aescbc": {"keys": []}}, "resources[0].providers[0].aescbc.keys: Required value: at least one keys is"),
        ({"aescbc": {"keys": [{"secret": "c2hvcnQ="}]}}, "keys[0].name: Required value: name is a mandatory field"),
        (
            {"aescbc": {"keys": [{"name": "a", "secret": "c2hvcnQ="}]}},
            'Invalid value: "REDACTED": secret is not of the expected length, got 5, expected one of [16 24 32]',
        ),
        ({"secretbox": {"keys": [{"name": "a", "secret": "?"}]}}, '"REDACTED": secrets must be base64 encoded'),
        ({"kms": {"name": "a", "endpoint": "unix:///a"}}, "Use KMSv2 instead"),
        ({"kms": {"apiVersion": "v2", "name": "a:b", "endpoint": "unix:///a"}}, "must not contain ':'"),
        (
            {"kms": {"apiVersion": "v2", "name": "a", "endpoint": "http://a"}},
            'unsupported scheme "http" for KMS provider, only unix is supported',
        ),
    ],
)
def test_invalid_configuration_is_rejected_with_upstream_messages(change, words):
    if isinstance(change, tuple):
        source = configuration(AESCBC, resources=change)
    elif change.keys() & {"resources"} or "kind" in change:
        source = configuration(AESCBC) | change
    else:
        source = configuration(change)
    with pytest.raises(InvalidConfigurationError) as refused:
        parse_rules(source, "file")
    assert words in str(refused.value)


def test_invalid_file_change_keeps_the_previous_keys(tmp_path):
    keys = keyring(tmp_path, AESGCM)
    before = keys.selection
    (tmp_path / MANAGED_CONFIG_FILE).write_text("kind: [")
    assert keys.reload() == f"{tmp_path / MANAGED_CONFIG_FILE}, line 1: not YAML"
    assert keys.selection is before


def test_cluster_keys_still_decrypt_when_another_file_is_configured(tmp_path):
    value = keyring(tmp_path, AESGCM).selection.for_key(KEY).seal(KEY, b"{}")
    named = tmp_path / "named.yaml"
    named.write_text(yaml.safe_dump(configuration(AESCBC)))
    chain = Keyring(tmp_path, named, REGISTRY, ManualClock(), structlog.get_logger()).selection.for_key(KEY)
    assert chain.seal(KEY, b"{}").startswith(b"k8s:enc:aescbc:")
    assert chain.open(KEY, value) == b"{}"


def test_a_deleted_key_file_does_not_turn_encryption_off(tmp_path):
    def start() -> Keyring:
        return Keyring(tmp_path, None, REGISTRY, ManualClock(), structlog.get_logger(), tmp_path / "marker")

    keys, provider = start(), {"aesgcm": {"keys": [key("a")]}}
    write(tmp_path, provider)
    assert keys.reload() == ""
    (tmp_path / MANAGED_CONFIG_FILE).unlink()
    assert "No such file" in keys.reload()
    assert keys.selection.write_prefixes() == {"secrets": b"k8s:enc:aesgcm:v1:a:"}
    with pytest.raises(InvalidConfigurationError, match="No such file"):
        start()

    write(tmp_path, {"identity": {}}, provider)
    assert keys.reload() == ""
    (tmp_path / MANAGED_CONFIG_FILE).unlink()
    assert start().selection.write_prefixes() == {}
