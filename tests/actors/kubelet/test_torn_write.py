"""A torn write leaves only states that a real power loss could leave."""

import os

import pytest

from kubus.actors.kubelet.faults.torn_write import cut_appended_bytes, digest_recent_files, list_files

OLD, NEW = b"synced\n", b"in flight\n"


def tear_after(change, root) -> str:
    (root / "log").write_bytes(OLD)
    (root / "header").write_bytes(b"1")
    before = list_files([root])
    digests = digest_recent_files(before)
    change(root)
    return cut_appended_bytes([root], before, digests)


def append(root, name="log"):
    with (root / name).open("ab") as file:
        file.write(NEW)


def test_an_append_keeps_a_part_of_its_bytes(tmp_path):
    assert tear_after(append, tmp_path) == "the last write was torn in 'log' after 6 of 10 bytes"
    assert (tmp_path / "log").read_bytes() == OLD + b"in fli"


@pytest.mark.parametrize(
    "further_change",
    [
        lambda root: append(root, "header"),
        lambda root: (root / "header").unlink(),
        lambda root: (root / "header").rename(root / "footer"),
        lambda root: (root / "log").write_bytes(OLD.upper() + NEW),
        lambda root: os.replace(root / "header", root / "log") or (root / "log").write_bytes(OLD + NEW),
    ],
)
def test_nothing_is_torn_if_another_change_may_depend_on_the_append(further_change, tmp_path):
    assert tear_after(lambda root: (append(root), further_change(root)), tmp_path) == ""
    assert (tmp_path / "log").read_bytes().endswith(NEW)


def test_links_are_not_followed(tmp_path):
    (outside := tmp_path / "outside").mkdir()
    (outside / "log").write_bytes(OLD)
    (volume := tmp_path / "volume").mkdir()
    (volume / "directory").symlink_to(outside)
    (volume / "file").symlink_to(outside / "log")
    assert tear_after(lambda root: append(root, "file"), volume) == ""
    assert (outside / "log").read_bytes() == OLD + NEW
