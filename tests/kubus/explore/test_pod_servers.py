"""Mistakes in a scenario's `servers`, and failures in the sandbox's threads, reach the user."""

from types import SimpleNamespace

import pytest

from kubus.bus.errors import Unavailable
from kubus.explore.scenario import ExplorationError, Server
from kubus.explore.stand_in.pod_servers import PodServers


def fail(*arguments):
    raise Unavailable("the API server is gone")


def test_an_entry_that_matches_no_pod_is_named_with_the_pod(tmp_path):
    pod = {"metadata": {"namespace": "default", "name": "zk-0"}}
    network = SimpleNamespace(destinations=lambda address, port: [(pod, port)])
    servers = PodServers([Server("serve", 2181, pod="db-*")], network, tmp_path)
    with pytest.raises(ConnectionRefusedError):
        servers.connect("10.244.0.2", 2181)
    assert servers.warnings() == [
        "No entry of `servers` matches port 2181 of Pod default/zk-0.",
        "The operator did not connect to port 2181 of a Pod `db-*`.",
    ]


def test_a_failed_lookup_ends_the_exploration_and_not_the_thread(tmp_path):
    servers = PodServers([], SimpleNamespace(destinations=fail, answer=fail), tmp_path)
    servers.check()
    assert servers.answer(b"query") is None
    with pytest.raises(ExplorationError, match="cannot look up a name for the operator: .*is gone"):
        servers.check()
    with pytest.raises(ConnectionRefusedError):
        servers.connect("10.244.0.2", 2181)
    with pytest.raises(ExplorationError, match=r"cannot look up 10\.244\.0\.2:2181"):
        servers.check()
