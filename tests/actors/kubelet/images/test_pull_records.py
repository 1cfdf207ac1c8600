"""Tests for access control on cached private images."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from kubus.actors.kubelet.runtime.runtime import ImageAuth, ImagePullError
from kubus.node.images.pull_records import PullRecords, VerificationPolicy

NAME, ID = "r.test:5000/team/app:1", "sha256:1"
OWNER = ImageAuth(username="u", password="p", secret="uid-1/a/pull")
SAME_ELSEWHERE = replace(OWNER, secret="uid-2/b/pull")
RENEWED = replace(OWNER, password="new")
BY_DEFAULT = VerificationPolicy()
STRANGER = ImageAuth(username="x", password="y", secret="uid-3/b/other")


def pulled(folder: Path, auth: ImageAuth | None, verification: VerificationPolicy = BY_DEFAULT) -> PullRecords:
    records = PullRecords(folder, verification)
    with records.record_pull_intent(NAME):
        records.record_pull(NAME, ID, auth, 0.0)
    return PullRecords(folder, verification)  # as after a kubelet restart


def test_image_pulled_with_a_secret_requires_matching_credentials(tmp_path: Path) -> None:
    records = pulled(tmp_path, OWNER)
    assert not records.can_use_cached_image(NAME, ID, [])
    assert not records.can_use_cached_image(NAME, ID, [STRANGER])
    assert records.can_use_cached_image(NAME, ID, [STRANGER, OWNER])
    assert records.can_use_cached_image(NAME, ID, [SAME_ELSEWHERE]), "the same credentials"
    assert records.can_use_cached_image(NAME, ID, [RENEWED]), "the same secret"
    assert records.can_use_cached_image(NAME, ID, [ImageAuth("u", "new", secret="uid-9/c/d")]), "and what it has become"
    assert not records.can_use_cached_image("r.test:5000/other/app:1", ID, [OWNER]), (
        "the same image under another name is another"
    )
    texts = [path.read_text() for path in tmp_path.rglob("*") if path.is_file()]
    assert all(json.loads(text)["kind"] == "ImagePulledRecord" for text in texts)
    assert "new" not in "".join(texts)
    assert {path.stat().st_mode & 0o777 for path in tmp_path.rglob("*") if path.is_file()} == {0o600}


def test_anonymously_pulled_image_is_available_to_all_pods(tmp_path: Path) -> None:
    assert pulled(tmp_path, None).can_use_cached_image(NAME, ID, [])
    assert pulled(tmp_path, OWNER).can_use_cached_image(NAME, ID, []), "and stays so"


def test_preloaded_image_is_available_to_all_pods(tmp_path: Path) -> None:
    assert PullRecords(tmp_path).can_use_cached_image(NAME, ID, [])
    records = pulled(tmp_path, OWNER)
    records.record_imported_images([NAME, "docker.io/library/busybox:latest"])
    assert records.can_use_cached_image(NAME, ID, [])
    pulled(tmp_path, OWNER)
    assert not records.can_use_cached_image(NAME, ID, []), "the name means what was pulled last"
    with records.record_pull_intent("busybox"):
        assert records.can_use_cached_image("busybox", ID, [])


def test_interrupted_pull_grants_no_access(tmp_path: Path) -> None:
    records = PullRecords(tmp_path)
    with pytest.raises(KeyboardInterrupt), records.record_pull_intent(NAME):
        raise KeyboardInterrupt
    assert not PullRecords(tmp_path).can_use_cached_image(NAME, ID, [OWNER])
    with pytest.raises(ImagePullError), records.record_pull_intent(NAME), records.record_pull_intent(NAME):
        raise ImagePullError("no")
    assert records.can_use_cached_image(NAME, ID, [])


def test_corrupt_record_grants_no_access(tmp_path: Path) -> None:
    records = pulled(tmp_path, OWNER)
    next((tmp_path / "pulled").iterdir()).write_text("{")
    assert not records.can_use_cached_image(NAME, ID, [OWNER])
    records.record_pull(NAME, ID, OWNER, 0.0)
    assert records.can_use_cached_image(NAME, ID, [OWNER])


@pytest.mark.parametrize(
    ("verification", "preloaded", "pulled_by_another"),
    [
        (VerificationPolicy("NeverVerify"), True, True),
        (VerificationPolicy("AlwaysVerify"), False, False),
        (VerificationPolicy("NeverVerifyAllowlistedImages", ["r.test:5000/team/*"]), True, True),
        (VerificationPolicy("NeverVerifyAllowlistedImages", ["r.test:5000/team/app"]), True, True),
        (VerificationPolicy("NeverVerifyAllowlistedImages", ["r.test:5000/te"]), False, False),
    ],
)
def test_the_verification_policy_decides_who_may_use_an_image(
    tmp_path: Path, verification: VerificationPolicy, preloaded: bool, pulled_by_another: bool
) -> None:
    assert PullRecords(tmp_path, verification).can_use_cached_image(NAME, ID, [STRANGER]) is preloaded
    assert pulled(tmp_path, OWNER, verification).can_use_cached_image(NAME, ID, [STRANGER]) is pulled_by_another


@pytest.mark.parametrize(("allowed", "image"), [("alpine", "docker.io/library/alpine:3"), ("alpine", "alpine:3")])
def test_short_names_match_the_allowlist(allowed: str, image: str) -> None:
    assert not VerificationPolicy("NeverVerifyAllowlistedImages", [allowed]).requires_verification(image, False)


def test_records_of_removed_images_are_pruned(tmp_path: Path) -> None:
    records = pulled(tmp_path, OWNER)
    records.prune({ID}, 1e12)
    records.prune({"sha256:2"}, 0.0)
    assert not records.can_use_cached_image(NAME, ID, [])
    records.prune({"sha256:2"}, 1e12)
    assert list((tmp_path / "pulled").iterdir()) == []
