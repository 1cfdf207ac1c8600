"""Tests for volume content, atomic updates, file modes and subPath containment."""

import base64
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.environment.environment import PodEnvironment
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.pods.pod import without_unused_volumes
from kubus.actors.kubelet.volumes import atomic, content
from kubus.actors.kubelet.volumes.content import VolumeFile
from kubus.actors.kubelet.volumes.volumes import VolumeError, Volumes, huge_page_bytes, memory_size_limit
from kubus.node import mounting
from kubus.runtime.system import deletion
from tests.actors.kubelet.sample_pods import container, pod
from tests.support.real_tier import need_real

BEFORE = Path.cwd()
CONFIG = {"metadata": {"name": "cm", "namespace": "default"}, "data": {"a": "1", "b": "2"}, "binaryData": {"c": "AAE="}}
SECRET = {"metadata": {"name": "s", "namespace": "default"}, "data": {"pw": base64.b64encode(b"hush").decode()}}
OBJECTS = {("configmaps", "cm"): CONFIG, ("secrets", "s"): SECRET}
AROUND = PodEnvironment(lookup=lambda kind, name: OBJECTS.get((kind, name)))


def files(volume: dict[str, Any]) -> dict[str, tuple[bytes, int]]:
    made = content.build_volume_files(
        pod(), {"name": "v", **volume}, AROUND, lambda source: f"token-{source.get('audience')}"
    )
    return {name: (file.data, file.mode) for name, file in made.items()}


def test_config_map_and_secret_data_become_files() -> None:
    assert files({"configMap": {"name": "cm"}}) == {"a": (b"1", 0o644), "b": (b"2", 0o644), "c": (b"\0\1", 0o644)}
    items = [{"key": "pw", "path": "deep/er", "mode": 0o400}]
    assert files({"secret": {"secretName": "s", "items": items}}) == {"deep/er": (b"hush", 0o400)}
    assert files({"secret": {"secretName": "s", "defaultMode": 0o600}}) == {"pw": (b"hush", 0o600)}
    closed = [{"key": "pw", "path": "pw", "mode": 0}]
    assert files({"secret": {"secretName": "s", "items": closed}}) == {"pw": (b"hush", 0)}
    field = [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}, "mode": 0}]
    assert files({"downwardAPI": {"items": field}}) == {"name": (b"p", 0)}


def test_a_missing_optional_source_is_empty_and_a_required_one_fails() -> None:
    assert files({"configMap": {"name": "no", "optional": True}}) == {}
    with pytest.raises(ConfigError, match='configmap "no" not found'):
        files({"configMap": {"name": "no"}})
    with pytest.raises(ConfigError, match="references non-existent secret key: k"):
        files({"secret": {"secretName": "s", "items": [{"key": "k", "path": "k"}]}})
    with pytest.raises(ConfigError, match="configmap references non-existent config key: k"):
        files({"configMap": {"name": "cm", "items": [{"key": "k", "path": "k"}]}})


def test_a_projected_volume_joins_its_sources() -> None:
    sources = [
        {"serviceAccountToken": {"path": "token", "audience": "x"}},
        {"configMap": {"name": "cm", "items": [{"key": "a", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [{"path": "ns", "fieldRef": {"fieldPath": "metadata.namespace"}}]}},
    ]
    made = files({"projected": {"sources": sources, "defaultMode": 0o640}})
    assert {name: data for name, (data, _) in made.items()} == {"token": b"token-x", "ca.crt": b"1", "ns": b"default"}
    assert {mode for _, mode in made.values()} == {0o640}


@pytest.mark.parametrize(
    ("spec", "mode", "owner"),
    [
        ({}, 0o644, None),
        ({"securityContext": {"fsGroup": 5}}, 0o600, None),
        ({"securityContext": {"runAsUser": 1000}}, 0o600, 1000),
        ({"securityContext": {"runAsUser": 1000, "fsGroup": 5}}, 0o600, 1000),
        ({"containers": [container(securityContext={"runAsUser": 7}), container("b")]}, 0o644, None),
        ({"containers": [container(securityContext={"runAsUser": 7})], "securityContext": {"runAsUser": 8}}, 0o600, 7),
    ],
)
def test_token_mode_follows_fs_group_and_run_as_user(spec: dict[str, Any], mode: int, owner: int | None) -> None:
    volume = {"name": "v", "projected": {"sources": [{"serviceAccountToken": {"path": "t"}}], "defaultMode": 0o644}}
    made = pod(**spec)
    (file,) = content.build_volume_files(made, volume, AROUND, lambda source: "x").values()
    assert (file.mode, file.owner) == (mode, owner)


def test_user_of_a_file_precedes_the_default_user_and_run_as_user() -> None:
    field = {"fieldRef": {"fieldPath": "metadata.name"}}
    sources = [
        {"serviceAccountToken": {"path": "token"}},
        {"serviceAccountToken": {"path": "own-token", "user": 3}},
        {"secret": {"name": "s"}},
        {"configMap": {"name": "cm", "items": [{"key": "a", "path": "a"}, {"key": "b", "path": "b", "user": 0}]}},
        {"downwardAPI": {"items": [field | {"path": "name", "user": 4}]}},
    ]
    volume = {"name": "v", "projected": {"sources": sources, "defaultUser": 2}}
    made = content.build_volume_files(pod(securityContext={"runAsUser": 1}), volume, AROUND, lambda source: "x")
    owners = {name: file.owner for name, file in made.items()}
    assert owners == {"token": 2, "own-token": 3, "pw": 2, "a": 2, "b": 0, "name": 4}


@pytest.mark.parametrize("kind", ["clusterTrustBundle", "podCertificate"])
def test_unsupported_projected_source_is_rejected(kind: str) -> None:
    with pytest.raises(ConfigError, match=f"projected volume source {kind} is not supported"):
        files({"projected": {"sources": [{kind: {"path": "p"}}]}})


@pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="gives a file to another user")
def test_a_file_has_its_owner_and_its_group(tmp_path: Path) -> None:
    wanted = {"token": VolumeFile(b"x", 0o600, 1000)}
    assert atomic.write(tmp_path, wanted, 5)
    found = (tmp_path / "token").stat()
    assert (found.st_uid, found.st_gid, found.st_mode & 0o777) == (1000, 5, 0o640)
    assert not atomic.write(tmp_path, wanted, 5)
    assert atomic.write(tmp_path, {"token": VolumeFile(b"x", 0o600, 1001)}, 5), "another owner is a change"


def test_key_that_arrives_after_a_subpath_has_taken_its_name_does_not_stop_the_update(tmp_path: Path) -> None:
    atomic.write(tmp_path, {})
    (tmp_path / "late").mkdir()
    assert atomic.write(tmp_path, {"late": VolumeFile(b"1", 0o644), "other": VolumeFile(b"2", 0o644)})
    assert (tmp_path / "late").is_dir() and (tmp_path / "other").read_bytes() == b"2"
    assert len(list(tmp_path.glob("..2*"))) == 1


def test_referenced_secrets_and_config_maps_are_listed() -> None:
    volumes = [
        {"name": "a", "secret": {"secretName": "s"}},
        {"name": "b", "projected": {"sources": [{"configMap": {"name": "cm"}}, {"secret": {"name": "t"}}]}},
        {"name": "c", "emptyDir": {}},
    ]
    assert content.referenced_objects(pod(volumes=volumes)) == {
        ("secrets", "s"),
        ("configmaps", "cm"),
        ("secrets", "t"),
    }


def visible(root: Path) -> dict[str, str]:
    found = {}
    for path in sorted(root.iterdir()):
        if path.name.startswith(".."):
            continue
        for file in [path] if path.is_file() else sorted(path.rglob("*")):
            if file.is_file():
                found[str(file.relative_to(root))] = file.read_text()
    return found


def test_volume_update_is_atomic(tmp_path: Path) -> None:
    first = {"a": VolumeFile(b"1", 0o644), "d/b": VolumeFile(b"2", 0o600)}
    assert atomic.write(tmp_path, first)
    assert visible(tmp_path) == {"a": "1", "d/b": "2"}
    assert (tmp_path / "d/b").stat().st_mode & 0o777 == 0o600
    assert os.readlink(tmp_path / "a") == "..data/a"
    before = (tmp_path / "..data").resolve()
    assert not atomic.write(tmp_path, first)
    held = (tmp_path / "a").open()
    assert atomic.write(tmp_path, {"a": VolumeFile(b"new", 0o644), "c": VolumeFile(b"3", 0o644)})
    assert held.read() == "1"
    held.close()
    assert visible(tmp_path) == {"a": "new", "c": "3"}
    assert not before.exists()
    assert len([path for path in tmp_path.iterdir() if path.name.startswith("..")]) == 2


def test_mode_change_triggers_an_update(tmp_path: Path) -> None:
    atomic.write(tmp_path, {"a": VolumeFile(b"1", 0o644)})
    assert atomic.write(tmp_path, {"a": VolumeFile(b"1", 0o400)})
    assert (tmp_path / "a").stat().st_mode & 0o777 == 0o400


def test_directories_left_by_a_crash_are_removed(tmp_path: Path) -> None:
    (tmp_path / "..2020_01_01.x").mkdir()
    (tmp_path / "..data_tmp").symlink_to("..2020_01_01.x")
    atomic.write(tmp_path, {"a": VolumeFile(b"1", 0o644)})
    assert visible(tmp_path) == {"a": "1"}
    assert not (tmp_path / "..2020_01_01.x").exists()


@pytest.mark.parametrize("name", ["../x", "/x", "a/../../x", "..data", "..x/y"])
def test_a_path_out_of_the_volume_is_refused(tmp_path: Path, name: str) -> None:
    with pytest.raises(ValueError, match="not a valid path inside"):
        atomic.write(tmp_path, {name: VolumeFile(b"", 0o644)})


def test_sub_path_cannot_escape_the_volume(tmp_path: Path) -> None:
    volume = tmp_path / "volume"
    (volume / "in").mkdir(parents=True)
    (volume / "link").symlink_to("in")
    (volume / "out").symlink_to("/etc")
    for good in ("in", "link", "in/new/er"):
        os.close(mounting._open_path_in_volume(volume, good))
    assert (volume / "in/new/er").is_dir()
    for bad in ("out", "out/passwd", "..", "in/../../x"):
        with pytest.raises(OSError, match="outside its volume|link"):
            mounting._open_path_in_volume(volume, bad)


def test_a_sub_path_may_change_its_type_between_runs(tmp_path: Path) -> None:
    for is_directory in (False, True, True, False, False):
        mounting._create_mount_target(tmp_path / "0", is_directory)
        assert ((tmp_path / "0").is_dir(), (tmp_path / "0").is_file()) == (is_directory, not is_directory)


def test_a_sub_path_in_a_missing_host_directory_is_named(tmp_path: Path) -> None:
    web = container(volumeMounts=[{"name": "v", "mountPath": "/v", "subPath": "in"}])
    made = pod(web, volumes=[{"name": "v", "hostPath": {"path": f"{tmp_path}/absent"}}])
    with pytest.raises(ConfigError, match=f"{tmp_path}/absent/in: "):
        Volumes(KubeletPaths(tmp_path), lambda uid, name: None, None).mounts(made, web, {})


def test_container_written_file_is_read_only_from_inside_the_volume(tmp_path: Path) -> None:
    volume = tmp_path / "volume"
    (volume / "in").mkdir(parents=True)
    (volume / "in/file").write_bytes(b"12345")
    (tmp_path / "secret").write_text("of the node")
    for name, target in {"link": "in/file", "out": "../secret", "away": "/etc/passwd", "loop": "loop"}.items():
        (volume / name).symlink_to(target)
    os.mkfifo(volume / "pipe")
    for good in ("in/file", "link"):
        assert mounting.read_file_in_volume(volume, good, 5) == b"12345"
    with pytest.raises(FileNotFoundError):
        mounting.read_file_in_volume(volume, "new/file", 5)
    assert not (volume / "new").exists()
    refused = {
        "out": "outside", "away": "outside", "loop": "link", "pipe": "regular", "in": "regular", "a\0b": "NUL",
    }  # fmt: skip
    for bad, why in refused.items():
        with pytest.raises(OSError, match=why):
            mounting.read_file_in_volume(volume, bad, 5)
    with pytest.raises(OSError, match="larger than 4 bytes"):
        mounting.read_file_in_volume(volume, "in/file", 4)


def test_env_file_is_read_from_an_empty_dir(tmp_path: Path) -> None:
    volumes = Volumes(KubeletPaths(tmp_path), lambda uid, name: None, None)
    made = pod(volumes=[{"name": "v", "emptyDir": {}}, {"name": "h", "hostPath": {"path": "/etc"}}])
    place = volumes.path(made, made["spec"]["volumes"][0])
    place.mkdir(parents=True)
    assert volumes.read_env_file(made, "v", "a.env") is None
    (place / "a.env").write_text("A='1'")
    assert volumes.read_env_file(made, "v", "a.env") == b"A='1'"
    (place / "a.env").write_bytes(b"#" * (64 * 1024 + 1))
    with pytest.raises(ConfigError, match='can\'t read env file "a.env" of volume "v": .* is larger than 65536 bytes'):
        volumes.read_env_file(made, "v", "a.env")
    with pytest.raises(ConfigError, match='volume "h" of env file "passwd" is not an emptyDir of the pod'):
        volumes.read_env_file(made, "h", "passwd")


def test_memory_volume_size_is_bounded() -> None:
    node = PodEnvironment(lookup=AROUND.lookup, allocatable={"memory": "8Gi"})
    limited = pod(container(resources={"limits": {"memory": "1Gi"}}))
    half = pod(container(resources={"limits": {"memory": "1Gi"}}), container("side"))
    assert memory_size_limit(limited, 1 << 20, node) == 1 << 20
    assert memory_size_limit(limited, 2 << 30, node) == 1 << 30
    assert memory_size_limit(half, 0, node) == 8 << 30, "one container has no limit, so the pod has none"
    assert memory_size_limit(pod(), 0, AROUND) == 0


def wants_huge_pages(*sizes: str) -> dict[str, Any]:
    return pod(container(resources={"requests": {f"hugepages-{size}": "4Mi" for size in sizes}}))


def test_huge_page_size_follows_the_medium() -> None:
    assert huge_page_bytes("HugePages", wants_huge_pages("2Mi")) == 2 << 20
    assert huge_page_bytes("HugePages-1Gi", wants_huge_pages("2Mi", "1Gi")) == 1 << 30
    with pytest.raises(ConfigError, match="several huge page sizes"):
        huge_page_bytes("HugePages", wants_huge_pages("2Mi", "1Gi"))
    for made in (pod(), wants_huge_pages("1Gi")):
        with pytest.raises(ConfigError, match="no huge pages"):
            huge_page_bytes("HugePages-2Mi", made)


@pytest.mark.real
@pytest.mark.skipif(not Path("/sys/kernel/mm/hugepages/hugepages-2048kB").exists(), reason="no huge pages of 2 MiB")
def test_huge_pages_are_mounted(tmp_path: Path) -> None:
    need_real()
    for _ in range(2):
        mounting.mount_huge_pages(tmp_path, 2 << 20, 4 << 20)
    try:
        assert os.statvfs(tmp_path).f_bsize == 2 << 20
        assert deletion.mounts_below(tmp_path) == [tmp_path]
    finally:
        deletion.unmount(tmp_path, inside=tmp_path.parent)


@pytest.mark.real
def test_image_layers_are_mounted_in_order_and_read_only(tmp_path: Path) -> None:
    need_real()
    for layer, text in (("upper", "new"), ("lower", "old")):
        (tmp_path / layer).mkdir()
        (tmp_path / layer / "file").write_text(text)
    (tmp_path / "lower" / "below").write_text("#!/bin/sh\n")
    (tmp_path / "lower" / "below").chmod(0o755)
    for layers, text in ((("upper", "lower"), "new"), (("lower",), "old")):
        target = tmp_path / "target"
        target.mkdir(exist_ok=True)
        mounting.mount_layers([str(tmp_path / layer) for layer in layers], target)
        try:
            assert (target / "file").read_text() == text
            with pytest.raises(PermissionError):
                subprocess.run([str(target / "below")], check=True, timeout=10)
            with pytest.raises(OSError, match="Read-only"):
                (target / "more").touch()
        finally:
            deletion.unmount(target, inside=target.parent)
    assert Path.cwd() == BEFORE, "the working directory is the process's own"


@pytest.mark.parametrize(
    "source",
    [
        {"configMap": {"name": "cm"}},
        {"secret": {"secretName": "s"}},
        {"projected": {"sources": [{"configMap": {"name": "cm"}}, {"secret": {"name": "s"}}]}},
        {"projected": {"sources": [{"configMap": {"name": "cm"}}, {"serviceAccountToken": {"path": "token"}}]}},
    ],
)
def test_volume_keeps_its_content_after_its_source_is_deleted(
    tmp_path: Path, source: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """This also holds after a kubelet restart. A Pod that never had the content cannot start."""
    monkeypatch.setattr(mounting, "mount_tmpfs", lambda path, size_bytes: None)
    volume = {"name": "v", **source}
    having = pod(container("web", volumeMounts=[{"name": "v", "mountPath": "/v"}]), volumes=[volume])
    gone = PodEnvironment(lookup=lambda kind, name: None)

    def volumes() -> Volumes:
        return Volumes(KubeletPaths(tmp_path), lambda uid, name: None, None)

    with pytest.raises(VolumeError, match="not found"):
        volumes().prepare(having, gone, lambda _: "token")
    assert not volumes().are_projected_volumes_populated(having)
    first = volumes()
    assert first.prepare(having, AROUND, lambda _: "token") == []
    before = {path.name: path.read_bytes() for path in first.path(having, volume).iterdir() if path.is_file()}
    assert before
    for later in (first, volumes()):
        (outdated,) = later.prepare(having, gone, lambda _: "token")
        assert "not found" in str(outdated)
        assert later.are_projected_volumes_populated(having)
        assert {name: (later.path(having, volume) / name).read_bytes() for name in before} == before


def test_removed_host_path_does_not_block_a_container_restart(tmp_path: Path) -> None:
    folder = tmp_path / "d"
    folder.mkdir()
    having = pod(volumes=[{"name": "v", "hostPath": {"path": str(folder), "type": "Directory"}}])
    volumes = Volumes(KubeletPaths(tmp_path), lambda uid, name: None, None)
    assert volumes.prepare(having, AROUND, lambda _: "") == []
    folder.rmdir()
    assert len(volumes.prepare(having, AROUND, lambda _: "")) == 1


def test_symlinks_missing_after_a_crash_are_recreated(tmp_path: Path) -> None:
    atomic.write(tmp_path, {"a": VolumeFile(b"1", 0o644)})
    (tmp_path / "a").unlink()
    assert not atomic.write(tmp_path, {"a": VolumeFile(b"1", 0o644)})
    assert (tmp_path / "a").read_bytes() == b"1"


def test_projected_volume_is_read_only_with_nested_mount_points_and_fs_group(tmp_path: Path) -> None:
    mounts = [{"name": "settings", "mountPath": "/etc/app/"}, {"name": "cache", "mountPath": "/etc/app/var/cache"}]
    web = container("web", volumeMounts=mounts)
    sources = [{"name": "settings", "configMap": {"name": "cm"}}, {"name": "cache", "emptyDir": {}}]
    spec = pod(web, volumes=sources, securityContext={"fsGroup": os.getgid()})
    volumes = Volumes(KubeletPaths(tmp_path), lambda uid, name: None, None)
    assert volumes.prepare(spec, AROUND, str) == []
    assert [mount.readonly for mount in volumes.mounts(spec, web, {})] == [True, False]
    root = volumes.path(spec, sources[0])
    modes = [(root / name).stat().st_mode & 0o7777 for name in (".", "..data", "var/cache")]
    assert modes == [0o2777, 0o2755, 0o2755]


def test_only_volumes_that_a_container_uses_are_set_up() -> None:
    variable = {"name": "A", "valueFrom": {"fileKeyRef": {"volumeName": "env", "path": "file", "key": "A"}}}
    web = container("web", volumeMounts=[{"name": "mounted", "mountPath": "/a"}], env=[variable])
    debug = container("debug", volumeDevices=[{"name": "device", "devicePath": "/b"}])
    volumes = [{"name": name, "emptyDir": {}} for name in ("mounted", "unused", "env", "device")]
    used = without_unused_volumes(pod(web, volumes=volumes, ephemeralContainers=[debug]))
    assert [volume["name"] for volume in used["spec"]["volumes"]] == ["mounted", "env", "device"]


def test_annotations_file_includes_the_kubelets_annotations() -> None:
    items = [{"path": "all", "fieldRef": {"fieldPath": "metadata.annotations"}}]
    assert b'kubernetes.io/config.source="api"' in files({"downwardAPI": {"items": items}})["all"][0]
