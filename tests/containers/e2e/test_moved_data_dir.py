"""Running containers stay tracked when their data directory is copied, moved or deleted."""

import subprocess
from collections.abc import Iterator

import pytest

from kubus.cluster import exits
from tests.containers.e2e.sleeping_pod import POD, sleepers
from tests.support import traces
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(240)]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """A stopped cluster whose container is still running."""
    need_real()
    cluster = Cluster(real=True)
    try:
        cluster.up()
        cluster.apply(POD)
        cluster.kubectl("wait", "--for=condition=Ready", "pod/stays", "--timeout=60s")
        cluster.kubus("down")
        yield cluster
    finally:
        cluster.purge()
        left = traces.of_cluster(cluster.data_dir, cluster.namespace)
        cluster.forget()
        assert left == []


def test_copied_directory_is_rejected_and_moved_directory_starts(cluster: Cluster):
    home, copy = cluster.data_dir, cluster.data_dir.with_name(f"{cluster.data_dir.name}-copy")
    before = sleepers(home)
    assert len(before) == 1
    subprocess.run(["cp", "-a", "--one-file-system", home, copy], check=False)  # no network namespace can be copied
    refused = cluster.kubus("up", "--detach", "--data-dir", str(copy), status=exits.BAD_CONFIG)
    assert f"{copy} is a copy of {home}, which still exists" in refused.stderr
    cluster.kubus("down", "--purge", "--yes", "--data-dir", str(copy))
    assert not copy.exists()
    assert sleepers(home) == before

    cluster.data_dir = home.with_name(f"moved-{home.name}")
    home.rename(cluster.data_dir)
    assert f"{cluster.data_dir} was moved from {home}" in cluster.up()
    assert sleepers(home) == []
    assert traces.of_cluster(home) == []
    eventually(lambda: len(sleepers(cluster.data_dir)) == 1, "the pod runs at the new place", 60)
    cluster.kubectl("wait", "--for=condition=Ready", "pod/stays", "--timeout=30s")


def test_leftovers_of_a_deleted_data_directory_are_purged(cluster: Cluster):
    """Container mounts prevent `rm -rf` from removing the whole directory."""
    assert len(sleepers(cluster.data_dir)) == 1
    subprocess.run(["rm", "-rf", "--one-file-system", cluster.data_dir], check=False, capture_output=True)
    assert not (cluster.data_dir / "lock").exists()
    cluster.kubus("down", "--purge", "--yes")
    assert sleepers(cluster.data_dir) == []
    assert traces.of_cluster(cluster.data_dir, cluster.namespace) == []
    assert "Nothing to purge" in cluster.kubus("down", "--purge", "--yes").stdout
