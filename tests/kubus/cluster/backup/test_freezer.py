"""Tests of which Pods are paused for a volume copy, and that they always resume."""

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from kubus.api.machine.network import instance_id
from kubus.cluster.backup import freezer
from kubus.cluster.purge import purge
from kubus.runtime.system.mountinfo import parse_mountinfo
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = pytest.mark.processes

HOST = parse_mountinfo(
    "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 8:2 /srv /var/lib/my\\040kubus rw,noatime - ext4 /dev/sda2 rw\n"
)
HOLD = """
import pathlib, sys
from kubus.cluster.backup import freezer
freezer.CGROUP_ROOT = pathlib.Path(sys.argv[2])
with freezer.freeze_pods([pathlib.Path(sys.argv[1])]):
    print(flush=True)
    sys.stdin.read()
"""


@pytest.mark.parametrize(
    ("mount", "expected"),
    [
        ("8:2 /srv/volumes/a /data rw", True),
        ("8:2 /srv/volumes/a/sub\\040path /data rw", True),
        ("8:2 /srv /host rw", True),
        ("8:2 /srv/volumes/a /data ro", False),
        ("8:2 /srv/volumes/ab /data rw", False),
        ("8:1 / /host rw", False),
    ],
)
def test_a_pod_is_paused_if_it_can_write_to_the_volume(mount, expected):
    mounts = parse_mountinfo(f"9 1 {mount} - ext4 /dev/sda2 rw\n")
    assert freezer.can_write_volume(mounts, HOST, Path("/var/lib/my kubus/volumes/a")) is expected


def test_volumes_that_share_a_pod_are_copied_together():
    one, two, three = map(Path, "123")
    writers = {"a": {one}, "b": {two}, "c": {three}, "both": {one, two}, "unused": set()}
    groups = freezer.group_volumes_by_shared_pods({name: frozenset(pods) for name, pods in writers.items()})
    assert {(group.volumes, group.pods) for group in groups} == {
        (frozenset({"a", "b", "both"}), frozenset({one, two})),
        (frozenset({"c"}), frozenset({three})),
        (frozenset({"unused"}), frozenset()),
    }


def is_frozen(pod: Path) -> bool:
    interface = freezer.detect_freezer()
    return interface.status_frozen in (pod / interface.status_file).read_text().splitlines()


@pytest.fixture
def pod(tmp_path: Path, request, monkeypatch) -> Iterator[Path]:
    """The cgroup of a Pod of the data directory `tmp_path`, with one process."""
    need_real()
    if getattr(request, "param", 1) == 2 and (freezer.CGROUP_ROOT / "unified").is_dir():  # both versions are mounted
        monkeypatch.setattr(freezer, "CGROUP_ROOT", freezer.CGROUP_ROOT / "unified")
    cgroup = freezer.detect_freezer().root / f"kubus-{instance_id(tmp_path)}" / "w1" / "pod1234"
    cgroup.mkdir(parents=True)
    with subprocess.Popen(["sleep", "infinity"]) as process:
        (cgroup / "cgroup.procs").write_text(str(process.pid))
        yield cgroup
        freezer.thaw_all_pods(instance_id(tmp_path))
        process.kill()
    for path in (cgroup, *cgroup.parents[:2]):
        with contextlib.suppress(FileNotFoundError):
            path.rmdir()


@contextlib.contextmanager
def command_that_froze(pod: Path) -> Iterator[psutil.Process]:
    pipe = subprocess.PIPE
    with subprocess.Popen(
        [sys.executable, "-c", HOLD, pod, freezer.CGROUP_ROOT], stdin=pipe, stdout=pipe, start_new_session=True
    ) as command:
        command.stdout.readline()
        assert is_frozen(pod)
        yield psutil.Process(command.pid)


@pytest.mark.real
@pytest.mark.parametrize("pod", [1, 2], indirect=True, ids="cgroup v{} if available".format)
def test_pods_resume_when_the_command_is_killed(pod):
    with command_that_froze(pod) as command:
        os.killpg(command.pid, 9)
    eventually(lambda: not is_frozen(pod), "the guard thaws the Pod")


@pytest.mark.real
def test_a_purge_removes_pods_that_were_left_frozen(pod, tmp_path):
    with command_that_froze(pod) as command:
        for process in (*command.children(), command):
            process.kill()
    assert is_frozen(pod)
    assert purge.purge_data_dir(tmp_path) == []
    assert not pod.exists()
