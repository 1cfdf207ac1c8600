"""The files of the image cache, without a registry."""

import hashlib
import os
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from kubus.actors.kubelet.volumes.cluster_keys import create_cluster_key_masker
from kubus.cli.nodes.image_cache import cache
from kubus.containerd.image_cache import store as module
from kubus.containerd.image_cache.store import BlobStore, CacheError
from kubus.node.images import cache_location
from kubus.node.images.archive import Blob


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> BlobStore:
    monkeypatch.setenv(cache_location.VARIABLE, str(tmp_path))
    monkeypatch.setattr(module, "RESERVED_BYTES", 0)
    return BlobStore(*cache_location.prepare_cache())


def read(store: BlobStore, content: bytes, download: Callable[[], Iterable[bytes]] | None = None) -> bytes:
    blob = Blob("", f"sha256:{hashlib.sha256(content).hexdigest()}", len(content))
    with store.open("r.example/a:1", blob, lambda: None, download or (lambda: [content]), threading.Event()) as file:
        return file.read()


def contents(store: BlobStore) -> set[bytes]:
    return {entry.path.read_bytes() for entry in store.entries()}


def test_the_least_recently_used_entry_makes_room(store: BlobStore):
    store.set_limit(4)
    for used_s, content in enumerate((b"aa", b"bb")):
        read(store, content)
        os.utime(store.entries()[-1].path, (used_s, used_s))
    read(store, b"aa")
    read(store, b"cc")
    with pytest.raises(CacheError, match="exceeds the size limit"):
        read(store, b"large")
    assert contents(store) == {b"aa", b"cc"}


def test_the_reserve_of_the_disk_stays_free(store: BlobStore, monkeypatch: pytest.MonkeyPatch):
    read(store, b"aa")
    monkeypatch.setattr(module.shutil, "disk_usage", lambda _: SimpleNamespace(free=103 - store.size_bytes()))
    monkeypatch.setattr(module, "RESERVED_BYTES", 100)
    read(store, b"bb")
    assert contents(store) == {b"bb"}


@pytest.mark.parametrize("chunks", [[], [b"a"], [b"ab"], iter(lambda: b"a", None)], ids=range(4))
def test_a_wrong_or_endless_download_leaves_nothing(store: BlobStore, chunks: Iterable[bytes]):
    with pytest.raises(CacheError, match="incomplete or damaged"):
        read(store, b"aa", lambda: chunks)
    assert os.listdir(store.directory) == []


def test_a_digest_is_not_a_path(store: BlobStore):
    with pytest.raises(CacheError, match="not supported"):
        store.open("r.example/a:1", Blob("", "sha256:../x", 1), list, list, threading.Event())


def test_concurrent_reads_survive_the_emptying_of_the_cache(store: BlobStore):
    def read_and_empty(_: int) -> bytes:
        content = read(store, b"aa")
        store.shrink_to(0)
        return content

    with ThreadPoolExecutor(4) as threads:
        assert set(threads.map(read_and_empty, range(100))) == {b"aa"}


def test_a_stalled_download_blocks_nobody_for_long(store: BlobStore, monkeypatch: pytest.MonkeyPatch):
    def download() -> Iterator[bytes]:
        yield b"a"
        with pytest.raises(CacheError, match="no progress"):
            read(store, b"aa")
        yield b"a"

    monkeypatch.setattr(module, "STALL_TIMEOUT_S", 0.01)
    assert read(store, b"aa", download) == b"aa"


def test_other_users_and_host_path_volumes_cannot_read_it(store: BlobStore, tmp_path: Path, monkeypatch):
    store.directory.chmod(0o755)
    cache_location.prepare_cache()
    assert store.directory.stat().st_mode & 0o077 == 0
    masker = create_cluster_key_masker(tmp_path / "data", [], tmp_path / "empty", tmp_path / "run/socket")
    assert [mount.container_path for mount in masker.mounts_hiding_cluster_keys(tmp_path, "/host")] == ["/host/v1"]
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    assert cache_location.prepare_cache() == []


def test_commands_refuse_bad_input_and_delete_only_entries(store: BlobStore, tmp_path: Path, monkeypatch):
    def run(verb: str, *words: str, status: int = 0, **variables: str) -> str:
        result = CliRunner().invoke(cache, [verb, f"--data-dir={tmp_path}", "--", *words], env=variables)
        assert result.exit_code == status, result.output
        return result.output

    read(store, b"aa")
    (store.directory / "notes").touch()
    for size in ("", "20", "500m", "-1G", "many"):
        run("limit", size, status=2)
    assert "absolute path or off" in run("clear", status=1, KUBUS_IMAGE_CACHE="false")
    assert "switched off" in run("clear", status=1, KUBUS_IMAGE_CACHE="off")
    assert "is damaged" not in run("list")
    (store.directory / "limit").write_bytes(b"\xff")
    assert "is damaged" in run("list") and store.limit_bytes() == module.DEFAULT_LIMIT_BYTES
    assert "2 B of 1.5 GB" in run("limit", "1.5G")
    assert "2 B of 2.0 GB" in run("limit", "2.0 GB")
    monkeypatch.setattr(cache_location, "user_cache_directory", lambda: tmp_path)
    for words in (["clear"], ["limit", "0"]):
        assert "is empty" in run(*words, status=2, KUBUS_IMAGE_CACHE="")
    monkeypatch.setattr(module, "RESERVED_BYTES", 1 << 60)
    assert "can hold only 0 B" in run("list")
    with pytest.raises(CacheError, match="would leave less than"):
        read(store, b"bb")
    assert "switched off" in run("limit", "0")
    assert sorted(os.listdir(store.directory)) == ["limit", "notes"]


@pytest.mark.processes
def test_a_kubelet_starts_without_the_code_of_the_cache():
    program = "import sys, kubus.actors.kubelet.actor, kubus.actors.kubelet.containerd.driver; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert cache_location.__name__ in loaded and module.__package__ not in loaded
