"""Tests of the steps that change the cluster's encryption key file."""

import datetime

import pytest
import yaml

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.shared_keys import ENCRYPTION_FILE, KeyFileError, merge_encryption, merge_token_keys
from kubus.cluster.keys import encryption
from kubus.cluster.keys.pki import ensure_pki

pytestmark = pytest.mark.processes

NOON = datetime.datetime(2026, 3, 1, 12, tzinfo=datetime.UTC)
HOUR = datetime.timedelta(hours=1)


def names(text: str) -> list[str]:
    return [key["name"][:15] for key in encryption.encryption_keys(text)]


def test_new_key_is_distributed_before_use_and_the_previous_one_is_kept():
    text = encryption.initial_config(NOON)
    assert encryption.is_encryption_enabled(text)
    known = encryption.with_new_decrypt_only_key(text, NOON + HOUR)
    assert names(known) == ["20260301-120000", "20260301-130000"]
    assert encryption.with_new_decrypt_only_key(known, NOON + 2 * HOUR) == known, "broken off, and begun again"
    writing = encryption.with_newest_key_first(known)
    assert names(writing) == ["20260301-130000", "20260301-120000"]
    third = encryption.with_newest_key_first(encryption.with_new_decrypt_only_key(writing, NOON + 2 * HOUR))
    assert names(third) == ["20260301-140000", "20260301-130000", "20260301-120000"], "until all is stored anew"
    assert names(encryption.without_old_keys(third, in_use=())) == ["20260301-140000", "20260301-130000"]


def test_encryption_can_be_enabled_and_disabled_in_an_older_cluster():
    known = encryption.with_new_decrypt_only_key("", NOON)
    assert not encryption.is_encryption_enabled(known)
    on = encryption.with_newest_key_first(known)
    assert encryption.is_encryption_enabled(on)
    off = encryption.with_encryption_disabled(on)
    assert not encryption.is_encryption_enabled(off)
    assert encryption.encryption_keys(off) == encryption.encryption_keys(on)
    again = encryption.with_newest_key_first(encryption.with_new_decrypt_only_key(off, NOON + HOUR))
    assert encryption.encryption_keys(again) == encryption.encryption_keys(on)


def test_manually_extended_file_is_not_changed():
    document = yaml.safe_load(encryption.initial_config(NOON))
    document["resources"][0]["providers"].insert(0, {"kms": {"name": "ours"}})
    with pytest.raises(KeyFileError, match="more than the cluster's own keys"):
        encryption.with_new_decrypt_only_key(yaml.safe_dump(document), NOON)


def test_manually_added_resources_are_kept():
    document = yaml.safe_load(encryption.initial_config(NOON))
    document["resources"][0]["resources"].append("configmaps")
    changed = encryption.with_new_decrypt_only_key(yaml.safe_dump(document), NOON + HOUR)
    assert yaml.safe_load(changed)["resources"][0]["resources"] == ["secrets", "configmaps"]


def test_keys_created_within_one_second_stay_ordered():
    text = encryption.initial_config(NOON)
    for _ in range(3):
        before = encryption.newest_key_name(encryption.encryption_keys(text))
        text = encryption.with_newest_key_first(encryption.with_new_decrypt_only_key(text, NOON))
        assert encryption.encryption_keys(text)[0]["name"] > before


def test_no_key_is_created_if_the_clock_went_back():
    with pytest.raises(KeyFileError, match="the clock is behind"):
        encryption.with_new_decrypt_only_key(encryption.initial_config(NOON), NOON - HOUR)


def test_only_a_new_cluster_without_supplied_keys_gets_a_key(tmp_path):
    config = ClusterConfig(nodes={"m1": NodeConfig(roles=["apiserver"])})
    made = ensure_pki(tmp_path / "new", config).directory
    assert encryption.is_encryption_enabled(encryption.read(made))
    (made / ENCRYPTION_FILE).unlink()
    ensure_pki(tmp_path / "new", config)
    assert not encryption.read(made)
    brought = tmp_path / "brought" / "pki"
    brought.mkdir(parents=True)
    text = encryption.initial_config(NOON)
    encryption.write(brought, text)
    ensure_pki(tmp_path / "brought", config)
    assert encryption.read(brought) == text


def test_a_cluster_that_lost_all_keys_gets_no_new_encryption_key(tmp_path):
    (tmp_path / "actors/apiserver@m1").mkdir(parents=True)
    (tmp_path / "actors/apiserver@m1/encrypts").touch()
    pki = ensure_pki(tmp_path, ClusterConfig(nodes={"m1": NodeConfig(roles=["apiserver"])}))
    assert not encryption.read(pki.directory)


def rotated(text: str, now: datetime.datetime) -> str:
    return encryption.with_newest_key_first(encryption.with_new_decrypt_only_key(text, now))


def test_an_old_key_is_kept_while_an_object_needs_it():
    first = encryption.initial_config(NOON)
    text = rotated(rotated(rotated(first, NOON + HOUR), NOON + 2 * HOUR), NOON + 3 * HOUR)
    in_use = {f"k8s:enc:aesgcm:v1:{encryption.encryption_keys(first)[0]['name']}"}
    assert names(encryption.without_old_keys(text, in_use)) == ["20260301-150000", "20260301-140000", "20260301-120000"]


def test_a_copy_that_missed_a_rotation_follows_the_other_and_no_key_is_dropped():
    stale = encryption.initial_config(NOON)
    current = encryption.without_old_keys(rotated(rotated(stale, NOON + HOUR), NOON + 2 * HOUR), in_use=())
    for merged in (merge_encryption(stale, current), merge_encryption(current, stale)):
        assert names(merged) == ["20260301-140000", "20260301-130000", "20260301-120000"]
        assert encryption.is_encryption_enabled(merged)
    assert merge_encryption("", current) == current
    assert merge_encryption(current, "") == current


def test_a_merge_does_not_start_to_use_a_key_that_is_only_being_distributed():
    first = encryption.initial_config(NOON)
    assert (
        names(merge_encryption(first, encryption.with_new_decrypt_only_key(first, NOON + HOUR)))[0] == "20260301-120000"
    )
    assert not encryption.is_encryption_enabled(merge_encryption("", encryption.with_new_decrypt_only_key("", NOON)))


def test_newer_token_keys_are_merged_and_revoked_ones_are_not():
    old, own, new = (b"-----BEGIN PUBLIC KEY-----\n%d\n-----END PUBLIC KEY-----\n" % number for number in range(3))
    assert merge_token_keys(own, new + own + old) == new + own
    assert merge_token_keys(new + own, own + old) == new + own


@pytest.mark.parametrize("text", ["[", "- a", "resources: []", "resources: [{providers: [{aesgcm: {keys: [7]}}]}]"])
def test_a_damaged_file_is_refused(text):
    with pytest.raises(KeyFileError, match="not a valid EncryptionConfiguration"):
        encryption.with_new_decrypt_only_key(text, NOON)


def test_manually_named_key_is_not_changed():
    text = encryption.initial_config(NOON)
    with pytest.raises(KeyFileError, match="did not create the key 'key1'"):
        encryption.with_new_decrypt_only_key(text.replace(encryption.encryption_keys(text)[0]["name"], "key1"), NOON)
