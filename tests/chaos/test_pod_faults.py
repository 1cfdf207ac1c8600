"""Faults of real Pods, as the Pods see them. `long_pod_faults.py` has the other faults."""

from kubus.chaos import pod_faults
from tests.chaos.pod_workload import deployed
from tests.cluster import Cluster


def test_a_partition_separates_only_its_two_sides(real_cluster: Cluster):
    with deployed(real_cluster) as workload:
        db = workload.ip("db"), workload.service_ip("db")
        with pod_faults.partition(workload.connection, "app=db", "app=web") as proof:
            assert workload.reachable("web", *db) == [False, False]
            assert workload.reachable("other", *db, workload.ip("web"), limit_s=20) == [True, True, True]
        assert len(proof.pods) == 2 and "packets were dropped" in proof.evidence
        assert workload.reachable("web", *db, limit_s=20) == [True, True]
