"""A full disk costs log lines, and nothing that a process does."""

import errno
import io
import json
import os
import shutil
from pathlib import Path

import pytest

from kubus.runtime.supervisor import journal, records
from kubus.runtime.supervisor.journal import SupervisorLog, rotate_logs
from kubus.runtime.supervisor.records import ChildRecorder
from kubus.runtime.system.full_disk import DiskFullError, FullDiskTolerantLog, explain_full_disk


class Disk:
    """Refuses with an errno for as long as one is set."""

    def __init__(self):
        self.errno = 0

    def check(self):
        if self.errno:
            raise OSError(self.errno, os.strerror(self.errno))

    def before(self, call):
        def checked(*arguments, **named):
            self.check()
            return call(*arguments, **named)

        return checked


@pytest.fixture
def disk():
    return Disk()


class File(io.StringIO):
    def __init__(self, disk):
        super().__init__()
        self._disk = disk

    def flush(self):
        self._disk.check()


def test_logging_survives_a_full_disk_and_reports_lost_lines(disk):
    out = File(disk)
    log = FullDiskTolerantLog(out)
    log.write("one\n")
    disk.errno = errno.ENOSPC
    log.write("two\n")
    log.write("three\n")
    disk.errno = 0
    log.write("four\n")
    log.write("five\n")
    lines = out.getvalue().splitlines()
    assert lines[-2:] == ["four", "five"] and json.loads(lines[-3])["lines"] == 2


@pytest.mark.parametrize("what", ["log", "journal", "records"])
def test_other_disk_errors_are_raised(disk, tmp_path, monkeypatch, what):
    disk.errno = errno.EIO
    monkeypatch.setattr(journal.os, "write", disk.before(os.write))
    monkeypatch.setattr(records.os, "replace", disk.before(os.replace))
    with pytest.raises(OSError, match="Input/output error"):
        match what:
            case "log":
                FullDiskTolerantLog(File(disk)).write("x")
            case "journal":
                SupervisorLog(tmp_path / "supervisor.log").write("x")
            case "records":
                ChildRecorder(tmp_path).add("a@n", os.getpid())


def test_supervisor_continues_when_its_log_cannot_be_written(disk, tmp_path, monkeypatch):
    path = tmp_path / "supervisor.log"
    log = SupervisorLog(path)
    monkeypatch.setattr(journal.os, "write", disk.before(os.write))
    log.write("one")
    disk.errno = errno.ENOSPC
    log.write("two")
    disk.errno = 0
    monkeypatch.setattr(journal.os, "write", lambda out, line: os.pwrite(out, line[:7], 0) if line else 0)
    log.write("three")  # for which there is only half of the room
    monkeypatch.undo()
    log.write("four")
    log.write("five")
    lines = [json.loads(line) for line in path.read_text().splitlines()]
    assert [(line["event"], line.get("lost_lines_before")) for line in lines] == [
        ("one", None),
        ("four", 2),
        ("five", None),
    ]


def test_child_records_are_written_once_space_is_free(disk, tmp_path, monkeypatch):
    monkeypatch.setattr(Path, "write_bytes", disk.before(Path.write_bytes))
    kept = ChildRecorder(tmp_path)
    kept.add("a@n", os.getpid())
    disk.errno = errno.ENOSPC
    kept.remove("a@n")
    kept.add("b@n", os.getpid())
    kept.retry_failed_save()
    assert [child.name for child in kept.list_records()] == ["b@n"]
    assert [child.name for child in ChildRecorder(tmp_path)._load()] == ["a@n"]
    disk.errno = 0
    kept.retry_failed_save()
    assert [child.name for child in ChildRecorder(tmp_path)._load()] == ["b@n"]


def test_large_log_is_truncated_on_a_full_disk(disk, tmp_path, monkeypatch):
    monkeypatch.setattr(journal.shutil, "copyfileobj", disk.before(shutil.copyfileobj))
    (tmp_path / "a@n.log").write_bytes(bytes(2000))
    disk.errno = errno.EDQUOT
    assert rotate_logs(tmp_path, limit_bytes=1000) == ["a@n.log"]
    assert [(path.name, path.stat().st_size) for path in tmp_path.iterdir()] == [("a@n.log", 0)]


def test_disk_full_error_names_the_path_and_a_remedy(tmp_path):
    place = tmp_path / "not" / "there" / "yet"
    with pytest.raises(
        DiskFullError, match=rf"no space is left on the disk of {place} \(.* MB free\): do this"
    ) as caught:
        with explain_full_disk(place, "do this"):
            with explain_full_disk(tmp_path, "do that"):
                pass
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    assert caught.value.errno == errno.ENOSPC
    with pytest.raises(DiskFullError, match="of inner .*: do that"), explain_full_disk(place, "do this"):
        explain_full_disk(Path("inner"), "do that")(Disk.check)(full_of(errno.ENOSPC))
    with pytest.raises(DiskFullError, match="this user's disk quota is used up"), explain_full_disk(place):
        full_of(errno.EDQUOT).check()
    with pytest.raises(DiskFullError, match="has reached this process's file size limit"), explain_full_disk(place):
        full_of(errno.EFBIG).check()
    with pytest.raises(PermissionError), explain_full_disk(place):
        full_of(errno.EACCES).check()


def full_of(number):
    disk = Disk()
    disk.errno = number
    return disk
