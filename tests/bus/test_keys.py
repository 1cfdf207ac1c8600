"""Key files, the keyring that follows their changes, and the handler that names the owner of a key in a handshake."""

import os
import shutil
import stat
import time
from pathlib import Path

import pytest
import zmq
from zmq.utils import z85

from kubus.bus import BadKeys, Keyring, keys
from kubus.bus.zeromq.authentication import ZAP_ADDRESS, authenticator
from kubus.bus.zeromq.socket import open_socket
from tests.bus.scripted import in_virtual_time, settle

SECRET, OTHER, THIRD = b"5" * 40, b"0" * 40, b"z" * 40
PUBLIC = zmq.curve_public(SECRET)
CORRUPT = [b"", PUBLIC[:35], PUBLIC + PUBLIC[:5], b"\xff" * 40, b'"' * 40, b"#" * 40]


@pytest.fixture
def directory(tmp_path):
    """Has the key pair of a@m1, and the public key of b@m2."""
    assert keys.store_secret_key(tmp_path / "pki/bus", "a@m1", SECRET) == PUBLIC
    keys.trust_key(tmp_path / "pki/bus", "b@m2", OTHER)
    return tmp_path / "pki/bus"


def files(directory):
    return {path.name: path.read_bytes().removesuffix(b"\n") for path in directory.iterdir()}


def test_a_key_pair_is_generated_once_and_only_its_owner_can_read_the_secret(tmp_path):
    directory = tmp_path / "keys"
    public = keys.ensure_key_pair(directory, "a@m1")
    secret = Keyring(directory, "a@m1").secret()
    assert zmq.curve_public(secret) == public != keys.ensure_key_pair(tmp_path, "a@m1")
    (directory / "a@m1.pub").unlink()
    (directory / "a@m1.key").chmod(0o644)
    assert keys.ensure_key_pair(directory, "a@m1") == public == Keyring(directory, "b@m2").public_of("a@m1")
    assert files(directory) == {"a@m1.key": secret, "a@m1.pub": public}
    assert [stat.S_IMODE(path.stat().st_mode) for path in (directory, directory / "a@m1.key")] == [0o700, 0o600]


def test_a_key_is_synced_before_and_after_it_gets_its_name_and_an_unchanged_one_is_not_written(directory, monkeypatch):
    synced, path = [], directory / "a@m1.key"

    def record(descriptor):
        status = os.fstat(descriptor)
        synced.append((descriptor, "directory" if stat.S_ISDIR(status.st_mode) else status.st_size, path.exists()))

    monkeypatch.setattr(os, "fsync", record)
    path.unlink()
    for _ in range(2):
        keys.store_secret_key(directory, "a@m1", SECRET)
    assert [each[1:] for each in synced] == [(41, False), ("directory", True)]
    with pytest.raises(OSError, match="Bad file descriptor"):
        os.fstat(synced[-1][0])


@pytest.mark.parametrize("name", ["../a@m1", "a", "@m1", "a@", "a@m1/b", "a@..", "a@m1\n"])
def test_an_invalid_name_never_becomes_a_path(directory, name):
    with pytest.raises(BadKeys, match="not a valid actor name"):
        keys.ensure_key_pair(directory, name)


@pytest.mark.parametrize("corrupt", CORRUPT)
def test_a_corrupt_key_is_rejected_before_anything_changes(directory, corrupt):
    before = files(directory)
    for change in (keys.store_secret_key, keys.trust_key):
        with pytest.raises(BadKeys, match="corrupt"):
            change(directory, "a@m1", corrupt)
    with pytest.raises(BadKeys, match="corrupt"):
        keys.update_trusted_keys(directory, {"c@m3": THIRD.decode(), "d@m4": corrupt.decode("latin-1")}, ["a@m1"])
    assert files(directory) == before


def test_a_damaged_secret_is_reported_and_never_replaced(directory):
    (directory / "a@m1.key").write_bytes(b"damaged")
    (directory / "b@m2.key").mkdir()
    for name, reason in [("a@m1", "not a CURVE key"), ("b@m2", "cannot be read")]:
        with pytest.raises(BadKeys, match=reason):
            keys.ensure_key_pair(directory, name)
    with pytest.raises(BadKeys, match="does not exist"):
        Keyring(directory, "c@m3").secret()


@pytest.mark.parametrize(
    ("trusted", "revoked", "left"),
    [
        ({"a@m1": PUBLIC}, ["b@m2", "unknown@m9"], {"a@m1.key": SECRET, "a@m1.pub": PUBLIC}),
        ({"a@m1": THIRD}, [], {"a@m1.pub": THIRD, "b@m2.pub": OTHER}),
        ({"a@m1": OTHER}, ["b@m2"], {"a@m1.pub": OTHER}),
        ({"c@m3": THIRD}, ["a@m1"], {"b@m2.pub": OTHER, "c@m3.pub": THIRD}),
        ({"b@m2": THIRD}, ["a@m1", "b@m2"], {"b@m2.pub": THIRD}),
    ],
)
def test_an_update_revokes_first_and_keeps_a_secret_only_with_its_public_key(directory, trusted, revoked, left):
    keys.update_trusted_keys(directory, {name: key.decode() for name, key in trusted.items()}, revoked)
    assert files(directory) == left
    assert keys.has_secret_key(directory, "a@m1") == ("a@m1.key" in left)


def test_damaged_files_invalid_names_and_keys_with_two_names_are_not_trusted(directory):
    for name, content in {
        "0@m1": b"damaged",
        "c@m1": b"damaged",
        "Invalid": PUBLIC,
        "d@m11": OTHER,
        "e@m1": THIRD,
    }.items():
        (directory / f"{name}.pub").write_bytes(content)
    assert keys.trusted_keys(directory) == keys.node_public_keys(directory, "m1") == {"a@m1": PUBLIC, "e@m1": THIRD}


def test_a_keyring_follows_revocation_and_the_loss_of_its_directory(directory):
    keyring = Keyring(directory, "a@m1")
    assert keyring.name_of(OTHER)
    keys.revoke_keys(directory, "b@m2")
    assert not keyring.name_of(OTHER)
    keys.trust_key(directory, "b@m2", OTHER)
    os.utime(directory, (0, 0))
    assert (keyring.name_of(OTHER), keyring.name_of(THIRD)) == ("b@m2", "")
    away = directory.rename(directory.with_name("away"))
    assert not keyring.name_of(OTHER)
    away.rename(directory)
    assert keyring.name_of(OTHER)


@pytest.mark.parametrize(("age_s", "reads_again"), [(0, True), (3600, False), (-3600, False)])
def test_a_keyring_relies_on_an_unchanged_timestamp_only_if_that_is_not_recent(
    directory, monkeypatch, age_s, reads_again
):
    keyring, changed_ns = Keyring(directory, "a@m1"), directory.stat().st_mtime_ns
    monkeypatch.setattr(time, "time_ns", lambda: changed_ns + age_s * 10**9)
    assert keyring.name_of(OTHER)
    keys.revoke_keys(directory, "b@m2")
    os.utime(directory, ns=(0, changed_ns))
    assert bool(keyring.name_of(OTHER)) != reads_again


def test_a_recent_timestamp_does_not_make_a_keyring_read_its_keys_for_every_message(directory, monkeypatch):
    keyring, changed_ns, reads = Keyring(directory, "a@m1"), directory.stat().st_mtime_ns, []
    monkeypatch.setattr(time, "time_ns", lambda: changed_ns)
    assert keyring.name_of(OTHER) == "b@m2"
    monkeypatch.setattr(Path, "read_bytes", lambda path, read=Path.read_bytes: reads.append(path) or read(path))
    assert (keyring.name_of(OTHER), reads) == ("b@m2", [])
    keys.trust_key(directory, "b@m2", THIRD)
    os.utime(directory, ns=(0, changed_ns))
    assert (keyring.name_of(OTHER), keyring.name_of(THIRD)) == ("", "b@m2")


def test_a_keyring_notices_another_timestamp_or_another_directory_with_the_same(directory):
    keyring, copy = Keyring(directory, "a@m1"), shutil.copytree(directory, directory.with_name("copy"))
    os.utime(directory, (0, 0))
    assert keyring.name_of(OTHER)
    keys.revoke_keys(directory, "b@m2")
    for path in (directory, copy):
        os.utime(path, (1, 1))
    assert not keyring.name_of(OTHER)
    directory.rename(directory.with_name("old"))
    copy.rename(directory)
    assert keyring.name_of(OTHER)


@in_virtual_time
async def test_a_handshake_gets_a_user_only_for_a_curve_key_that_the_keyring_of_its_socket_trusts(directory):
    handler, keyring, key = authenticator(), Keyring(directory, "a@m1"), z85.decode(OTHER)
    released, empty = (handler.register_keyring(Keyring(path, "a@m1")) for path in (directory, directory / "none"))
    domain, shared = handler.register_keyring(keyring), handler.register_keyring(keyring)
    for each in (released, shared):
        handler.release_domain(each)
    with open_socket(zmq.DEALER) as socket:
        socket.connect(ZAP_ADDRESS)
        socket.send_multipart([b"", b"1.0", b"too short", domain, b"", b""])
        for version, asked, credentials, user in [
            (b"1.0", domain, [b"CURVE", key], OTHER),
            (b"1.0", domain, [b"CURVE", z85.decode(THIRD)], b""),
            (b"1.0", domain, [b"CURVE", key[1:]], b""),
            (b"1.0", domain, [b"CURVE", key, key], b""),
            (b"1.0", domain, [b"PLAIN", key], b""),
            (b"1.0", domain, [b"NULL"], b""),
            (b"1.0", domain, [b"CURVE"], b""),
            (b"2.0", domain, [b"CURVE", key], b""),
            (b"1.0", empty, [b"CURVE", key], b""),
            (b"1.0", released, [b"CURVE", key], b""),
        ]:
            socket.send_multipart([b"", version, b"7", asked, b"127.0.0.1", b"", *credentials])
            await settle()
            reply = socket.recv_multipart(zmq.DONTWAIT)
            assert reply[:4] + reply[5:] == [b"", b"1.0", b"7", b"200" if user else b"400", user, b""]
    for each in (domain, empty):
        handler.release_domain(each)


@in_virtual_time
async def test_the_handler_can_reopen_as_soon_as_it_has_closed(directory, opened_sockets):
    for _ in range(50):
        authenticator().release_domain(authenticator().register_keyring(Keyring(directory, "a@m1")))
    assert [socket.closed for socket in opened_sockets] == [True] * 50


def test_another_event_loop_or_a_forked_child_gets_its_own_handler(monkeypatch):
    @in_virtual_time
    async def collect():
        handlers.append(authenticator())
        assert authenticator() is handlers[-1]

    @in_virtual_time
    async def collect_around_a_fork():
        handlers.append(authenticator())
        monkeypatch.setattr(os, "getpid", lambda: -1)
        handlers.append(authenticator())

    handlers = []
    collect()
    collect_around_a_fork()
    assert len(set(handlers)) == 3
