"""The address that discovery gives for the API server."""

import json

import pytest

from tests.support.cluster import Cluster

pytestmark = pytest.mark.processes


def test_discovery_names_the_address_at_which_the_server_listens(shared_cluster: Cluster):
    [found] = json.loads(shared_cluster.kubectl("get", "--raw", "/api"))["serverAddressByClientCIDRs"]
    server = shared_cluster.kubectl("config", "view", "--minify", "-ojsonpath={.clusters[0].cluster.server}")
    assert f"https://{found['serverAddress']}" == server
