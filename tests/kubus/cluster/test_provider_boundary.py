"""The rules with which a node's container keeps other hosts out. The namespace `b` is the container."""

import os
import re

import pytest

from kubus.api.config import ClusterConfig, PortMappingConfig
from kubus.api.network_config import NetworkConfig
from kubus.cluster.provider import boundary
from kubus.cluster.provider.record import Machine
from tests.actors.proxy.network import B, Net
from tests.support.pages import ROOT

PUBLIC, PRIVATE = 8080, 8081


@pytest.mark.real
def test_another_host_reaches_only_the_ports_that_are_published_to_it(request: pytest.FixtureRequest):
    if os.geteuid() != 0:
        pytest.skip("network namespaces need root")
    net = Net()
    request.addfinalizer(net.down)
    net.up()
    for port in (PUBLIC, PRIVATE):
        net.serve("b", port)
    assert not net.is_dropped("outside", B, PRIVATE)
    machine = Machine("w1", 2, {}, [PortMappingConfig(PUBLIC, 80, "0.0.0.0"), PortMappingConfig(PRIVATE, 81)])
    config = ClusterConfig({}, network=NetworkConfig(pod_cidr="10.245.0.0/16"))
    script = (ROOT / "kubus/cluster/provider/kubus-node.sh").read_text()
    (function,) = re.findall(r"^keep_out_other_hosts\(\) \{.*?^END\n\}", script, re.M | re.S)
    variable = f"{boundary.VARIABLE}={boundary.admitting_rules(config, machine)}"
    net.inside("b", "env", variable, "bash", "-euc", f"{function}\nkeep_out_other_hosts; keep_out_other_hosts")
    assert net.is_dropped("outside", B, PRIVATE)
    for client, port in (("outside", PUBLIC), ("node", PRIVATE), ("a", PRIVATE)):
        assert net.fetch(client, B, port)[0].startswith("b ")
    assert net.fetch("b", "192.0.2.2", PRIVATE) == ["ConnectionRefusedError"]  # replies arrive
