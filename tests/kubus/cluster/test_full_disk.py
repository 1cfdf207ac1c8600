"""Tests that commands name the full disk and suggest a fix, whatever they were writing."""

import subprocess

import pytest

from kubus.cluster import exits
from tests.kubus.cluster.command_runner import Kubus, unmount
from tests.support.cluster import Cluster
from tests.support.full_disk import full_disk


@pytest.fixture
def kubus(tmp_path):
    """Provide a command line whose data directory is on a dedicated disk."""
    disk = tmp_path / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32k", "kubus-tests", disk], check=True)
    try:
        cluster = Kubus(tmp_path)
        cluster.env["KUBUS_DATA_DIR"] = str(disk / "data")
        yield cluster
    finally:
        unmount(disk)


@pytest.mark.real
@pytest.mark.parametrize("free_pages", [0, 3, 6])
@pytest.mark.parametrize("how", [[], ["--detach"]], ids=["here", "detached"])
def test_up_names_the_full_disk(kubus, tmp_path, free_pages, how):
    with full_disk(tmp_path / "disk", free_bytes=free_pages * 4096):
        failed = kubus.run("up", "--config", str(kubus.config), *how, check=1)
    assert f"no space is left on the disk of {tmp_path}/disk/data (0." in failed.stderr
    assert failed.stderr.strip().endswith("free up space or choose another --data-dir"), failed.stderr
    assert "Traceback" not in failed.stderr


@pytest.mark.real
def test_full_disk_under_stdout_is_reported(kubus, tmp_path):
    with full_disk(tmp_path / "disk"), open(tmp_path / "disk" / "out", "w") as out:
        failed = subprocess.run(
            kubus.command("version"), env=kubus.env, stdout=out, stderr=subprocess.PIPE, text=True, timeout=60
        )
    assert (failed.returncode, failed.stderr) == (1, "kubus: cannot write the output: no space left on device\n")


@pytest.mark.real
def test_disk_that_fills_while_actors_start_is_reported():
    """The state actor cannot write its log, and its exit status alone would not explain why."""
    cluster = Cluster(real=False)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "kubus-tests", cluster.data_dir], check=True)
    try:
        words = ("up", "--detach", "--config", str(cluster.config))
        stderr = cluster.kubus(*words, status=exits.NOT_READY).stderr
        assert f"state@m1: no space is left on the disk of {cluster.data_dir}" in stderr
        assert "free up space or choose another --data-dir" in stderr
    finally:
        cluster.purge()
        unmount(cluster.data_dir)
        cluster.forget()
