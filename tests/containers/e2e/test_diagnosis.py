"""What the kubelet, the proxy and the DNS server observe about real containers reaches the diagnosis."""

import pytest

from tests.containers.e2e.diagnosis_cases import OBSERVATIONS, namespace_of, wait_for_causes
from tests.support.cluster import Cluster
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(400)]


def test_the_components_report_the_causes():
    need_real()
    cluster = Cluster(real=True)
    try:
        cluster.up()
        wait_for_causes(cluster, {name: case for name, case in OBSERVATIONS["broken"].items() if case.get("quick")})
        listing = cluster.kubus("problems", "-n", namespace_of("ready-but-dropped")).stdout
        assert "closed has dropped" in listing and "0 failed, 0 progressing, 1 working with a note" in listing
    finally:
        cluster.purge()
        cluster.forget()
