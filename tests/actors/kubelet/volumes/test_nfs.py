"""The diagnosis of a failed NFS mount. tests/containers/e2e/test_machine_programs.py mounts shares."""

import asyncio
import os
from unittest.mock import AsyncMock

import pytest

from kubus.actors.kubelet.volumes import nfs
from kubus.runtime.system import command


@pytest.mark.parametrize(
    ("file_systems", "modules", "has_client"),
    [
        ("nodev\tnfs\n", None, True),
        ("\text4\n", "kernel/fs/nfs/nfs.ko.xz: kernel/fs/lockd/lockd.ko.xz\n", True),
        ("nodev\tnfsd\n", "kernel/fs/nfsd/nfsd.ko:\n", False),
        ("\text4\n", None, False),
    ],
)
def test_a_failed_mount_blames_only_a_kernel_without_a_client(tmp_path, monkeypatch, file_systems, modules, has_client):
    (tmp_path / "filesystems").write_text(file_systems)
    if modules:
        (tmp_path / os.uname().release).mkdir()
        (tmp_path / os.uname().release / "modules.dep").write_text(modules)
    monkeypatch.setattr(nfs, "KERNEL_FILE_SYSTEMS", tmp_path / "filesystems")
    monkeypatch.setattr(nfs, "KERNEL_MODULES", tmp_path)
    monkeypatch.setattr(command, "find_program", lambda name: name)
    monkeypatch.setattr(command, "run", AsyncMock(side_effect=command.CommandError("exit status 32")))
    monkeypatch.setattr(nfs, "is_rootless", lambda: False)
    with pytest.raises(nfs.ConfigError, match="mount failed: ") as failure:
        asyncio.run(nfs.mount(nfs.Share("nas.example", "/"), tmp_path / "target"))
    assert ("kernel has no NFS client" in str(failure.value)) != has_client


@pytest.mark.parametrize(
    ("server", "has_hint"),
    [
        ("nfs.storage.svc.cluster.local", True),
        ("nfs.storage.svc", True),
        ("svc.example.org", False),
        ("10.96.0.7", False),
    ],
)
def test_a_server_that_is_named_by_its_service_gets_a_hint(server, has_hint):
    assert any("cluster IP" in each for each in nfs.likely_causes(nfs.Share(server, "/"))) == has_hint
