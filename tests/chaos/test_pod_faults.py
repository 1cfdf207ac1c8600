"""Faults of real Pods, as the Pods see them. `long_pod_faults.py` has the other faults."""

import asyncio

import pytest

import kubus
from tests.chaos.disk_workload import READ_BOTH, WRITE_BOTH, DiskPods
from tests.chaos.pod_workload import deployed
from tests.support.cluster import Cluster

pytestmark = pytest.mark.real


def test_a_partition_separates_only_its_two_sides(real_cluster: Cluster):
    with deployed(real_cluster) as workload:
        db = workload.ip("db"), workload.service_ip("db")
        with workload.connection.partition("app=db", "app=web") as proof:
            assert workload.reachable("web", *db) == [False, False]
            assert workload.reachable("other", *db, workload.ip("web"), limit_s=20) == [True, True, True]
        assert len(proof.pods) == 2 and "packets were dropped" in proof.evidence
        assert workload.reachable("web", *db, limit_s=20) == [True, True]

        async def leave_a_partition_by_an_error():
            async with workload.connection.connect_async() as cluster, cluster.partition("app=db", "app=web") as proof:
                assert workload.reachable("web", db[0]) == [False]
                raise LookupError(proof.evidence)

        with pytest.raises(LookupError, match="packets were dropped"):
            asyncio.run(leave_a_partition_by_an_error())
        assert workload.reachable("web", db[0], limit_s=5) == [True]  # sooner than the fault's lease expires


def test_a_power_loss_keeps_only_synced_writes(real_cluster: Cluster):
    with kubus.connect(real_cluster.data_dir) as client:
        pods = DiskPods(real_cluster, client)
        try:
            pods.start("unpowered")
            pods.shell("unpowered", WRITE_BOTH)
            client.power_loss("name=unpowered")
            pods.wait("unpowered")
            assert pods.shell("unpowered", READ_BOTH) == "synced"
        finally:
            real_cluster.kubectl("delete", "pod/unpowered", "pvc/unpowered")
