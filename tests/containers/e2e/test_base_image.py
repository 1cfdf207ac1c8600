"""The build of the base image for the tests of the Docker provider."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.support.docker_desktop import write_base_image
from tests.support.real_tier import need_real

pytestmark = pytest.mark.real

# Like the real program, it mounts /proc of the new system, and is killed before it can unmount it.
KILLED_DEBOOTSTRAP = '#!/bin/sh -e\nmkdir -p "$3/proc"; mount -t tmpfs tmpfs "$3/proc"; touch "$0.ran"; kill -9 $$\n'


def test_an_interrupted_build_leaves_no_mount(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    need_real()
    (tmp_path / "debootstrap").write_text(KILLED_DEBOOTSTRAP)
    (tmp_path / "debootstrap").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    try:
        with pytest.raises(subprocess.CalledProcessError):
            write_base_image(tmp_path / "base.tar")
        assert sorted(os.listdir(tmp_path)) == ["debootstrap", "debootstrap.ran"]
    finally:
        for mount in tmp_path.glob("*/root/proc"):
            subprocess.run(["umount", mount], check=True)
