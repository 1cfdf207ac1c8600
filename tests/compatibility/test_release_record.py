"""A release refuses a data directory that only a newer one can open, and changes nothing in it."""

import json
import os

import pytest
from click.testing import CliRunner

from kubus.cli import shared_options
from kubus.cli.root import kubus
from kubus.cluster.up import bringup
from kubus.runtime import release


def write_record(data_dir, version, oldest_reader):
    (data_dir / release.RECORD_FILE).write_text(
        json.dumps({"version": version, "oldest_reader": oldest_reader, "new": 1})
    )


@pytest.mark.parametrize("command", ["up --detach", "down --purge", "certs renew all", "snapshot save x", "status"])
def test_commands_refuse_data_of_a_newer_release(tmp_path, command):
    write_record(tmp_path, "11.0.1", "10.0.0")
    result = CliRunner().invoke(kubus, [*command.split(), "--data-dir", str(tmp_path)])
    assert result.exit_code == 1
    assert f"by Kubus 11.0.1 and needs Kubus 10.0.0 or newer, but this is Kubus {release.VERSION}" in result.output
    assert [path.name for path in tmp_path.iterdir()] == [release.RECORD_FILE]


def test_a_newer_release_that_kept_the_format_is_opened(tmp_path):
    write_record(tmp_path, "11.0.1", release.VERSION)
    assert release.record_release(tmp_path) == ("11.0.1", release.VERSION)
    assert release.check_data_dir(tmp_path) == (release.VERSION, release.OLDEST_READER)


@pytest.mark.parametrize("content", ["[]", "{}", '{"version": "1", "oldest_reader": "one"}', "\xff"])
def test_a_damaged_record_is_refused_until_it_is_deleted(tmp_path, content):
    (tmp_path / release.RECORD_FILE).write_bytes(content.encode("latin-1"))
    with pytest.raises(release.IncompatibleDataError, match="delete that file"):
        release.record_release(tmp_path)
    (tmp_path / release.RECORD_FILE).unlink()
    assert release.record_release(tmp_path) is None


def test_the_command_line_prints_the_version():
    assert CliRunner().invoke(kubus, ["version"]).output.startswith(f"kubus {release.VERSION}\n")


def test_an_empty_record_is_written_again_like_a_missing_one(tmp_path):
    (tmp_path / release.RECORD_FILE).touch()
    assert release.record_release(tmp_path) is None
    assert release.check_data_dir(tmp_path).version == release.VERSION


@pytest.mark.parametrize(("files", "is_upgrade"), [(["here.json"], True), (["here.json", "snapshot-series"], False)])
def test_a_restored_directory_is_not_taken_for_one_of_the_first_release(tmp_path, files, is_upgrade):
    for name in files:
        (tmp_path / name).touch()
    notes: list[str] = []
    bringup._record_kubus_version(tmp_path, notes.append)
    assert any("last ran with Kubus 0.1.0" in note for note in notes) == is_upgrade


@pytest.mark.parametrize(
    ("change", "warning"),
    [
        ("none", ""),
        ("earlier release", f"the cluster runs Kubus 0.9.0, but this command is Kubus {release.VERSION}"),
        ("same version", "was replaced or removed"),
        ("removed", "was replaced or removed"),
    ],
)
def test_commands_say_that_a_running_cluster_needs_a_restart(tmp_path, monkeypatch, change, warning):
    (installed := tmp_path / "release.py").touch()
    monkeypatch.setattr(release, "__file__", str(installed))
    release.record_release(tmp_path)
    if change == "earlier release":
        write_record(tmp_path, "0.9.0", "0.1.0")
    elif change == "same version":
        os.utime(installed, (1, 1))
    elif change == "removed":
        installed.unlink()
    command = ["kubeconfig", "--data-dir", str(tmp_path)]
    assert "Warning" not in CliRunner().invoke(kubus, command).output, "the cluster is stopped"
    monkeypatch.setattr(shared_options, "lock_holder_pid", lambda _: os.getpid())
    output = CliRunner().invoke(kubus, command).output
    assert warning in output and (f"`kubus down --data-dir {tmp_path}`" in output) == bool(warning)
