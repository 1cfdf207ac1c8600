"""Fixtures for the storage backends of API server tests, with one process of each per test worker."""

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.actors.apiserver import states
from tests.actors.state.etcd.etcd_group import EtcdGroup
from tests.support.real_etcd import RealEtcd

MEMORY = Path("/dev/shm")  # where there is one: these tests are not about disks


@pytest.fixture(scope="session")
def folder_in_memory() -> Iterator[Path]:
    path = Path(tempfile.mkdtemp(prefix="kubus-state-", dir=MEMORY if MEMORY.is_dir() else None))
    yield path
    shutil.rmtree(path)


@pytest.fixture(scope="session")
def shared_actor(folder_in_memory: Path) -> Iterator[EtcdGroup]:
    group = EtcdGroup(folder_in_memory, tls=False)
    try:
        group.start("state@m1")
        yield group
    finally:
        group.stop()


@pytest.fixture(scope="session")
def shared_etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealEtcd]:
    with RealEtcd(tmp_path_factory.mktemp("etcd")) as etcd:
        yield etcd


@pytest.fixture(params=["memory", *(pytest.param(name, marks=pytest.mark.processes) for name in ("actor", "etcd"))])
def every_state(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run the test on each backend: in memory for the fast tier, on a state actor, and on a real etcd."""
    if request.param == "actor":
        group: EtcdGroup = request.getfixturevalue("shared_actor")
        endpoint = group.directory.work("state@m1")
        monkeypatch.setattr(states, "opened", lambda: states.emptied(states.ActorState(endpoint)))
    elif request.param == "etcd":
        etcd: RealEtcd = request.getfixturevalue("shared_etcd")
        monkeypatch.setattr(states, "opened", lambda: states.emptied(states.EtcdState(etcd.endpoints)))
