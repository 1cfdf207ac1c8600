"""Scheduled snapshots: when they are due, which are kept, the hook, and how failures become visible."""

import os
import re
import shutil
import time
from pathlib import Path

import msgspec
import pytest

from kubus.api.config import ClusterConfig
from kubus.cluster.backup import file_trees, schedule, schedule_status
from kubus.cluster.backup.schedule_status import ScheduleStatus
from kubus.cluster.up.checks import check
from kubus.runtime.config import ConfigError, parse
from kubus.runtime.system.output_files import open_output_file
from tests.kubus.cluster.backup import snapshots

pytestmark = pytest.mark.processes

NODES = "nodes: {m1: {roles: [state, apiserver]}}\n"


def configure(data_dir: Path, **settings) -> None:
    snapshots.configure(data_dir, snapshots=settings)


def config_of(text: str) -> ClusterConfig:
    loaded = parse(f"{NODES}{text}".encode(), "config", ClusterConfig)
    check(loaded)
    return loaded.value


@pytest.mark.parametrize(
    ("text", "by_hand", "as_service"),
    [
        ("", False, True),
        ("snapshots: {retention: 3}", False, True),
        ("snapshots: {enabled: true}", True, True),
        ("snapshots: {enabled: false}", False, False),
    ],
)
def test_the_schedule_is_on_by_default_for_a_service(text, by_hand, as_service):
    config = config_of(text)
    assert (config.takes_snapshots(is_service=False), config.takes_snapshots(is_service=True)) == (by_hand, as_service)


def test_a_config_without_the_section_is_stored_without_it_for_the_previous_release():
    assert b"snapshots" not in msgspec.json.encode(config_of(""))


@pytest.mark.parametrize("setting", ["retention: 0", "interval_s: 0", "directory: backups", "hook: cp", "keep: 3"])
def test_invalid_settings_are_rejected(setting):
    with pytest.raises(ConfigError, match=f"snapshots.{setting.partition(':')[0]}"):
        config_of(f"snapshots: {{{setting}}}")


@pytest.mark.parametrize(
    ("record", "expected_s"),
    [
        (ScheduleStatus(), 0),
        (ScheduleStatus(saved_at=99_000), 2600),
        (ScheduleStatus(saved_at=90_000, failed_at=99_900), 500),
        (ScheduleStatus(saved_at=99_900, failed_at=99_900), 3500),  # a failed hook must not use up the retention
        (ScheduleStatus(saved_at=500_000), 0),
    ],
)
def test_when_the_next_snapshot_is_due(record, expected_s):
    assert schedule.seconds_until_next_snapshot(record, 3600, 100_000) == expected_s


def test_a_snapshot_is_overdue_only_while_its_scheduler_runs():
    record = ScheduleStatus(scheduler_pid=7, overdue_at=1000)
    assert "overdue: no snapshot has been saved" in schedule_status.schedule_warning(record, 7, 1001)
    assert [schedule_status.schedule_warning(record, *case) for case in ((7, 999), (8, 1001), (0, 1001))] == [
        "",
        "",
        "",
    ]


def test_retention_removes_only_the_oldest_of_this_cluster_and_a_purge_keeps_all(stopped, kubus, monkeypatch):
    data_dir = stopped()
    configure(data_dir, retention=2)

    def trigger(day: int) -> None:
        monkeypatch.setattr(time, "time", lambda: day * 86400.0)
        kubus("snapshot trigger")

    trigger(0)
    (data_dir / "pki" / "ca.crt").write_text("of the next cluster")
    Path("data-snapshots/manual.snapshot").touch()
    for day in (5, 6, 7, 1):  # then the clock is set back
        trigger(day)
    assert f"Kept 3 scheduled snapshots in {data_dir}-snapshots" in kubus("down --purge --yes")
    listed = [line.split()[0].rpartition("-")[2] for line in kubus("snapshot list").splitlines()]
    assert listed == [f"1970010{day}T000000Z.snapshot" for day in (1, 2, 8)]
    assert Path("data-snapshots/manual.snapshot").exists()
    assert Path("data-snapshots").stat().st_mode & 0o777 == 0o700


def test_the_temporary_file_of_a_killed_save_is_removed_and_that_of_a_running_one_is_not(stopped, kubus):
    stopped()
    kubus("snapshot trigger")
    (first,) = Path("data-snapshots").iterdir()
    first.unlink()
    series = first.name.rpartition("-")[0]
    with open_output_file(Path(f"data-snapshots/{series}-running"), lambda path: True):
        (running,) = os.listdir("data-snapshots")
        Path("data-snapshots", running.replace("running", "killed")).touch()
        foreign = running.replace(series, "another-cluster")
        Path("data-snapshots", foreign).touch()
        kubus("snapshot trigger")
        assert {name for name in os.listdir("data-snapshots") if name.startswith(".")} == {running, foreign}


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"hook": ["sh", "-c", "echo no route >&2; exit 3"]}, "but the hook sh exited with status 3: no route"),
        ({"hook": ["sh", "-c", "sleep 600"], "hook_timeout_s": 0.05}, "did not finish within 0.05 s"),
        ({"hook": ["/no/such/program"]}, "did not start: No such file"),
        ({"directory": "DATA/backups"}, "snapshots.directory must be outside"),
        ({"directory": "DATA/../seed/backups"}, "Not a directory"),
    ],
)
def test_a_failure_is_reported_until_the_next_success(stopped, kubus, settings, message):
    data_dir = stopped()
    if "directory" in settings:
        settings = {"directory": settings["directory"].replace("DATA", str(data_dir))}
    configure(data_dir, **settings)
    assert message in kubus("snapshot trigger", status=1)
    assert message in kubus("snapshot list", status=1)
    configure(data_dir, hook=["sh", "-c", 'cp "$0" copy'])
    kubus("snapshot trigger")
    newest = kubus("snapshot list").splitlines()[-1].split()[0]
    assert os.path.getsize(newest) > 0 and Path("copy").read_bytes() == Path(newest).read_bytes()


@pytest.fixture
def trigger(kubus, monkeypatch):
    """Take a scheduled snapshot on a day of January 1970. Return the days of all, with `!` for an incomplete one."""

    def run(day: int, status: int = 0, data_dir: str = "data") -> list[str]:
        monkeypatch.setattr(time, "time", lambda: (day - 1) * 86400.0)
        kubus(f"snapshot trigger --data-dir {data_dir}", status)
        listing = kubus(f"snapshot list --data-dir {data_dir}", status)
        rows = re.findall(r"^/\S+-1970010(\d)T.*?(  incomplete)?$", listing, re.MULTILINE)
        return [day + ("!" if mark else "") for day, mark in rows]

    return run


def test_incomplete_snapshots_fail_and_displace_only_each_other(stopped, trigger):
    data_dir = stopped(objects=[snapshots.placed_volume("db")])
    configure(data_dir, retention=2, volumes=True, hook=["sh", "-c", "echo >>hooked"])
    (data_dir / "volumes/db").mkdir()
    trigger(1), trigger(2)
    (data_dir / "volumes/db").rmdir()
    assert [trigger(day, status=1) for day in (3, 4, 5)][-1] == ["1", "2", "4!", "5!"]
    assert "lacks the data of volume db" in schedule_status.read_schedule_status(data_dir).error
    assert Path("hooked").read_text() == "\n" * 2
    (data_dir / "volumes/db").mkdir()
    assert trigger(6) == ["2", "4!", "5!", "6"]
    assert trigger(7) == ["6", "7"]


def test_snapshots_from_before_the_clock_was_set_back_expire_first(stopped, trigger):
    configure(stopped(), retention=2)
    assert [trigger(day) for day in (7, 8, 1, 2, 3)][2:] == [["1", "8"], ["1", "2"], ["2", "3"]]


def test_the_last_snapshot_of_a_volume_store_outlives_the_retention(stopped, trigger):
    data_dir = stopped("w1")
    configure(data_dir, retention=1, volumes=True)
    stores = data_dir / "volumes/.stores"
    stores.mkdir()
    (stores / "disk").touch()
    trigger(1, data_dir="w1"), trigger(2, data_dir="w1")
    (stores / "disk").rename(stores / "empty")
    assert [trigger(day, data_dir="w1") for day in (3, 4)] == [["2", "3"], ["2", "4"]]


def test_a_restored_cluster_deletes_no_snapshot_of_the_original(stopped, kubus, trigger):
    """The original can still run on another machine, with the same keys, paths and snapshot directory."""
    configure(stopped(), retention=1)
    trigger(1)
    Path("data").rename("original")
    kubus(f"snapshot restore {next(Path('data-snapshots').iterdir())}")
    assert [trigger(day) for day in (2, 3)] == [["1", "2"], ["1", "3"]]


def test_the_cluster_name_cannot_lead_out_of_the_snapshot_directory(stopped, kubus):
    snapshots.configure(stopped(), name="../shop")
    assert "cannot be part of a file name" in kubus("snapshot trigger", status=1)


@pytest.mark.parametrize(("change", "status"), [("created", 0), ("deleted", 0), ("lost", 1)])
def test_a_volume_that_comes_or_goes_during_a_save_fails_it_only_if_lost(stopped, kubus, monkeypatch, change, status):
    configure(stopped("w1"), volumes=True)
    read_tree = file_trees.read_tree

    def read_and_change(volumes: Path, name: str, *selection):
        if name == ".claims" and change == "created":
            (volumes / "new").mkdir()
            (volumes / ".claims/new").write_text("shop/new\n")
        yield from read_tree(volumes, name, *selection)
        if name == ".claims" and change != "created" and (volumes / "pv-w1").exists():
            shutil.rmtree(volumes / "pv-w1")
            if change == "deleted":
                (volumes / ".claims/pv-w1").unlink()

    monkeypatch.setattr(file_trees, "read_tree", read_and_change)
    assert ("lacks the data of volume" in kubus("snapshot trigger --data-dir w1", status)) == bool(status)
