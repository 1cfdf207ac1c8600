"""A datastore member recovers from a full disk without a restart."""

import pytest


@pytest.mark.parametrize("full_s", [7, 10])
def test_a_follower_with_a_slow_disk_catches_up_when_space_returns(start_cluster, full_s):
    """Retried writes alternate with checks for free space, so either can be the first to succeed."""
    cluster = start_cluster(nodes=1, control_plane_nodes=3)
    node = "m2" if cluster.leaders("state") == ["state@m3"] else "m3"
    follower = f"state@{node}"
    loop, disk = cluster.machines[node].processes[follower].loop, cluster.disk(follower)
    actor, normal_delay_s = cluster.actors[follower], loop.thread_delay_s
    loop.thread_delay_s, disk.rejects_writes = (2.5, 2.5), True
    assert cluster.request("POST", "/api/v1/namespaces", {"metadata": {"name": "written"}}).status == 201
    cluster.advance(full_s)
    assert actor.service.committer.alarm is not None
    revision = cluster.feed.revision

    loop.thread_delay_s, disk.rejects_writes = normal_delay_s, False
    cluster.advance(15)

    assert actor.service.store.revision >= revision
    assert actor.service.committer.alarm is None
