"""The repair of recreatable files, and the completeness of the table in `tests/containers/e2e/recovery.py`."""

import os
import shutil
from contextlib import closing
from itertools import chain

import pytest

from kubus.api.machine.state_inventory import DATA_DIRECTORY, classify
from kubus.cluster.compose import ACTOR_CLASS_BY_ROLE
from kubus.cluster.up.file_repair import CLUSTER_PATHS, NODE_PATHS, ROOTLESS_PATHS
from kubus.runtime.supervisor.datadir import DataDir, lock_holder_pid
from kubus.runtime.system.file_copies import FileCopies
from tests.containers.e2e.recovery import NOT_TESTED, OF_OTHER_CLUSTERS, ON_DEMAND, PROCESSES, RECREATED

pytestmark = pytest.mark.processes


def test_table_has_every_role_and_every_recreatable_path():
    listed = chain(*RECREATED.values(), OF_OTHER_CLUSTERS.values(), ON_DEMAND, *NOT_TESTED.values())
    assert sorted(listed) == sorted(entry.pattern for entry in DATA_DIRECTORY if entry.is_recreatable)
    assert set(chain(*PROCESSES)) >= ACTOR_CLASS_BY_ROLE.keys()


def test_only_recreatable_paths_and_issued_certificates_are_repaired():
    for path in (*CLUSTER_PATHS, *ROOTLESS_PATHS, *(f"nodes/w1/{name}" for name in chain(*NODE_PATHS.values()))):
        assert classify(path).is_recreatable or (path.endswith(".crt") and not path.endswith("ca.crt")), path


def test_latest_content_comes_back_with_its_mode(tmp_path):
    directory, copies = tmp_path / "admin", FileCopies()
    file, link, emptied = directory / "file", directory / "link", tmp_path / "emptied"
    paths = [*map(str, (file, link, emptied, directory, tmp_path / "never created"))]
    directory.mkdir(0o710)
    link.symlink_to("file")
    file.touch(0o640)
    for content in ("first", "second"):
        file.write_text(content)
        emptied.write_text(content)
        assert copies.find_lost(paths) == []
    modes = directory.stat().st_mode, file.stat().st_mode
    shutil.rmtree(directory)
    emptied.write_text("")
    for path in copies.find_lost(paths):
        copies.recreate(path)
    assert link.read_text() == emptied.read_text() == "second"
    assert (directory.stat().st_mode, file.stat().st_mode) == modes
    assert copies.find_lost(paths) == []


@pytest.mark.parametrize("damage", [os.unlink, lambda path: os.truncate(path, 0)])
def test_lock_is_restored(tmp_path, damage):
    with closing(DataDir(tmp_path / "data")) as locked:
        damage(locked.path / "lock")
        assert not locked.is_lock_intact()
        locked.restore_lock()
        assert locked.is_lock_intact() and lock_holder_pid(locked.path) == os.getpid()
