"""Volumes survive the conversion to archive parts and back, and an archive cannot write outside its directory."""

import contextlib
import os
import socket
import stat
import struct
from pathlib import Path

import pytest
from msgspec.structs import replace

from kubus.actors.state.snapshots.archive import FileExtent, InvalidArchiveError, VolumeFileEntry
from kubus.cluster.backup import file_trees

pytestmark = pytest.mark.processes

FILE = VolumeFileEntry(0, b"file", stat.S_IFREG | 0o644, os.getuid(), os.getgid(), 0, 0, size_bytes=4)
DIRECTORY = replace(FILE, name=b"directory", mode=stat.S_IFDIR | 0o755, size_bytes=0)
LINK = replace(FILE, name=b"link", mode=stat.S_IFLNK | 0o777, size_bytes=0, target=b"../outside")


def extract(parts, directory: Path) -> None:
    directory.mkdir()
    with contextlib.closing(file_trees.TreeWriter(directory)) as writer:
        for part in parts:
            writer.add(part)
        writer.finish()


def described(top: Path) -> dict:
    found = {}
    for path in (top, *top.rglob("*")):
        status = path.lstat()
        content = os.readlink(path) if path.is_symlink() else path.read_bytes() if path.is_file() else status.st_rdev
        names = os.listxattr(path, follow_symlinks=False)
        xattrs = {name: os.getxattr(path, name, follow_symlinks=False) for name in names}
        metadata = status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns, status.st_nlink
        found[path.relative_to(top)] = metadata, xattrs, content
    return found


@pytest.fixture
def volume(tmp_path: Path) -> Path:
    path = tmp_path / "source" / "volume"
    path.mkdir(parents=True)
    return path


def test_every_file_type_and_its_metadata_is_preserved(volume, tmp_path, monkeypatch):
    (volume / "sub" / "empty").mkdir(parents=True)
    (volume / "sub" / "large").write_bytes(os.urandom(file_trees.EXTENT_BYTES * 2 + 5))
    (volume / "zero").touch()
    (volume / os.fsdecode(b"not utf-8 \xff\n")).write_text("odd")
    os.link(volume / "sub" / "large", volume / "twin")
    (volume / "absolute").symlink_to("/nowhere")
    os.mkfifo(volume / "fifo")
    monkeypatch.chdir(volume)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("socket")
    os.setxattr(volume / "zero", "user.origin", b"\0\1")
    (volume / "sub").chmod(0o2550)
    for number, path in enumerate((volume, *volume.rglob("*"))):
        os.utime(path, ns=(1, 10**18 + number), follow_symlinks=False)

    parts = list(file_trees.read_tree(volume.parent, "volume"))
    extract(parts, tmp_path / "copy")

    assert described(tmp_path / "copy" / "volume") == described(volume)
    assert (tmp_path / "copy/volume/twin").samefile(tmp_path / "copy/volume/sub/large")
    sizes = [len(part.data) for part in parts if isinstance(part, FileExtent)]
    assert max(sizes) == file_trees.EXTENT_BYTES
    assert sum(sizes) == file_trees.disk_usage(volume.parent, "volume") == file_trees.EXTENT_BYTES * 2 + 5 + 3


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can set owners and capabilities")
def test_owners_do_not_clear_setuid_bits_or_capabilities(volume, tmp_path):
    program = volume / "program"
    program.write_text("code")
    (volume / "link").symlink_to("program")
    for path in (volume, program, volume / "link"):
        os.chown(path, 999, 70, follow_symlinks=False)
    program.chmod(0o6755)
    os.setxattr(program, "security.capability", struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0))
    extract(file_trees.read_tree(volume.parent, "volume"), tmp_path / "copy")
    assert described(tmp_path / "copy" / "volume") == described(volume)


def test_holes_are_neither_stored_nor_filled(volume, tmp_path):
    with (volume / "sparse").open("wb") as file:
        file.seek(1 << 30)
        file.write(b"middle")
        file.truncate(1 << 32)
    parts = list(file_trees.read_tree(volume.parent, "volume"))
    assert sum(len(part.data) for part in parts if isinstance(part, FileExtent)) < 1 << 22
    extract(parts, tmp_path / "copy")
    with (tmp_path / "copy/volume/sparse").open("rb") as file:
        assert os.pread(file.fileno(), 8, (1 << 30) - 1) == b"\0middle\0"
        assert os.fstat(file.fileno()).st_size == 1 << 32
        assert os.fstat(file.fileno()).st_blocks * 512 < 1 << 22


def test_only_the_link_that_is_the_volume_itself_is_followed(volume, tmp_path):
    (volume / "data").write_text("data")
    (volume / "up").symlink_to(tmp_path)
    (volume.parent / "migrated").symlink_to(volume)
    entries = [part for part in file_trees.read_tree(volume.parent, "migrated") if isinstance(part, VolumeFileEntry)]
    found = [(entry.name, stat.S_IFMT(entry.mode)) for entry in entries]
    assert found == [(b"migrated", stat.S_IFDIR), (b"data", stat.S_IFREG), (b"up", stat.S_IFLNK)]


def test_a_file_that_exists_but_cannot_be_read_is_an_error_not_a_gap(volume, monkeypatch):
    monkeypatch.setattr(file_trees, "_proc_fd_path", lambda parent, name: b"/proc/is/not/mounted")
    with pytest.raises(FileNotFoundError, match="volume"):
        list(file_trees.read_tree(volume.parent, "volume"))


def test_a_tree_that_is_too_deep_is_an_error(volume, monkeypatch):
    monkeypatch.setattr(file_trees, "MAX_DEPTH", 3)
    (volume / "a/b/c").mkdir(parents=True)
    with pytest.raises(OSError, match=r"nested more than 3 deep.*volume/a/b"):
        list(file_trees.read_tree(volume.parent, "volume"))


@pytest.mark.parametrize(
    "parts",
    [
        [replace(FILE, name=b"../outside/new")],
        [replace(DIRECTORY, name=b".."), replace(FILE, depth=1)],
        [LINK, replace(FILE, depth=1)],
        [LINK, replace(DIRECTORY, name=b"link"), replace(FILE, depth=1)],
        [replace(LINK, target=b"../outside/kept"), replace(FILE, name=b"link"), FileExtent(0, b"lost")],
        [replace(FILE, hard_link_to=[b"..", b"outside", b"kept"])],
        [LINK, replace(FILE, hard_link_to=[b"link", b"kept"])],
        [FILE, replace(FILE, depth=1)],
        [FILE, FileExtent(2, b"long")],
        [DIRECTORY, FileExtent(0, b"data")],
        [replace(LINK, target=b"a\0b")],
    ],
)
def test_invalid_parts_are_rejected_and_change_nothing_outside(tmp_path, parts):
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "kept").write_text("kept")
    before = described(outside)
    with pytest.raises((InvalidArchiveError, OSError)):
        extract(parts, tmp_path / "copy")
    assert described(outside) == before
    assert sorted(os.listdir(tmp_path)) == ["copy", "outside"]
