"""A Pod update, a kubelet restart and a second Pod leave the files of a running container alone."""

import errno
import os
import stat
from pathlib import Path
from typing import Any

import pytest
import structlog

from kubus.actors.kubelet.environment.environment import PodEnvironment
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes.claims import VolumeLocation
from kubus.actors.kubelet.volumes.volumes import VolumeError, Volumes
from kubus.node import mounting
from tests.actors.kubelet.sample_pods import pod

CLAIM = {"name": "claim", "persistentVolumeClaim": {"claimName": "data"}}
AROUND = PodEnvironment(lookup=lambda kind, name: None)


def pod_with(uid: str, volume: dict[str, Any], **security: Any) -> dict[str, Any]:
    made = pod(volumes=[volume], securityContext={"fsGroup": os.getgid(), **security})
    return made | {"metadata": made["metadata"] | {"uid": uid}}


class Kubelet:
    """The volume manager of one kubelet process. A new instance is a restart."""

    def __init__(self, data_dir: Path, node: str = "w1"):
        self.places = KubeletPaths(data_dir / "nodes" / node)
        location = VolumeLocation(data_dir / "disk", "Directory", is_owned=True, name="pv")
        find = lambda uid, name: location if name == "claim" else None  # noqa: E731
        self.volumes = Volumes(self.places, find, structlog.get_logger())

    def prepare(self, uid: str, volume: dict[str, Any] = CLAIM, **security: Any) -> Path:
        made = pod_with(uid, volume, **security)
        assert self.volumes.prepare(made, AROUND, lambda source: "") == []
        return self.volumes.path(made, volume)


@pytest.fixture
def pgdata(tmp_path: Path) -> Path:
    (tmp_path / "disk").mkdir()
    (tmp_path / "disk/pgdata").mkdir(mode=0o700)
    return tmp_path / "disk/pgdata"


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def test_fs_group_is_applied_at_mount_but_not_after_an_update_or_a_restart(tmp_path: Path, pgdata: Path) -> None:
    kubelet = Kubelet(tmp_path)
    kubelet.prepare("a")
    assert mode(pgdata) == 0o2770
    pgdata.chmod(0o700)
    kubelet.prepare("a")
    Kubelet(tmp_path).prepare("a")
    assert mode(pgdata) == 0o700


def test_fs_group_is_not_applied_to_a_pod_that_an_earlier_release_started(tmp_path: Path, pgdata: Path) -> None:
    kubelet = Kubelet(tmp_path)
    kubelet.places.termination_log("a", "c", 0).parent.mkdir(parents=True)
    kubelet.prepare("a")
    assert mode(pgdata) == 0o700


@pytest.mark.parametrize("node", ["w1", "w2"])
def test_a_second_pod_does_not_apply_fs_group_while_the_first_runs(tmp_path: Path, pgdata: Path, node: str) -> None:
    Kubelet(tmp_path).prepare("a")
    pgdata.chmod(0o700)
    Kubelet(tmp_path, node).prepare("b")
    assert mode(pgdata) == 0o700


def test_a_second_pod_with_another_group_gets_a_warning(tmp_path: Path, pgdata: Path) -> None:
    kubelet = Kubelet(tmp_path)
    kubelet.prepare("a")
    (warning,) = kubelet.volumes.prepare(pod_with("b", CLAIM, fsGroup=os.getgid() + 1), AROUND, lambda source: "")
    assert "was not applied, because another Pod uses the volume" in str(warning)
    assert pgdata.stat().st_gid == os.getgid()


@pytest.mark.parametrize(("policy", "expected"), [("Always", 0o2770), ("OnRootMismatch", 0o700)])
def test_the_next_pod_follows_its_change_policy(tmp_path: Path, pgdata: Path, policy: str, expected: int) -> None:
    kubelet = Kubelet(tmp_path)
    kubelet.prepare("a")
    pgdata.chmod(0o700)
    kubelet.volumes._remove(kubelet.places.pod("a"))
    kubelet.prepare("b", fsGroupChangePolicy=policy)
    assert mode(pgdata) == expected


@pytest.mark.parametrize("source", [{}, {"medium": "Memory"}])
def test_an_empty_dir_keeps_its_mode(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: dict[str, str]) -> None:
    mounted: set[Path] = set()
    monkeypatch.setattr(mounting, "mount_tmpfs", lambda path, size_bytes: mounted.add(path))
    monkeypatch.setattr(os.path, "ismount", mounted.__contains__)
    volume, kubelet = {"name": "scratch", "emptyDir": source}, Kubelet(tmp_path)
    path = kubelet.prepare("a", volume)
    assert mode(path) == (0o3777 if source else 0o2777)
    kubelet.places.containers("a").mkdir()
    path.chmod(0o700)
    kubelet.prepare("a", volume)
    Kubelet(tmp_path).prepare("a", volume)
    assert mode(path) == 0o700


@pytest.mark.parametrize(
    "source",
    [
        {"projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}},
        {"emptyDir": {"medium": "Memory"}},
    ],
)
def test_a_volume_in_memory_never_goes_to_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: Any) -> None:
    def deny(*_: Any) -> None:
        raise OSError(errno.EPERM, "Operation not permitted")

    monkeypatch.setattr(mounting, "mount_tmpfs", deny)
    kubelet = Kubelet(tmp_path)
    for uid in "ab":
        with pytest.raises(VolumeError, match=r"cannot mount a tmpfs.*: Operation not permitted"):
            kubelet.volumes.prepare(pod_with(uid, {"name": "v", **source}), AROUND, lambda source: "a token")
    assert [path for path in tmp_path.rglob("*") if path.is_file()] == []


def test_an_empty_dir_that_a_killed_kubelet_left_unfinished_is_completed(tmp_path: Path) -> None:
    kubelet = Kubelet(tmp_path)
    kubelet.places.volume("a", "empty-dir", "scratch").mkdir(parents=True)
    assert mode(kubelet.prepare("a", {"name": "scratch", "emptyDir": {}})) == 0o2777


def test_an_update_does_not_recreate_a_host_path_that_was_removed(tmp_path: Path) -> None:
    volume = {"name": "lock", "hostPath": {"path": str(tmp_path / "lock"), "type": "FileOrCreate"}}
    kubelet = Kubelet(tmp_path)
    kubelet.prepare("a", volume).unlink()
    assert len(kubelet.volumes.prepare(pod_with("a", volume), AROUND, lambda source: "")) == 1
    assert not (tmp_path / "lock").exists()
