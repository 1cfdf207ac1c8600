"""Which ports a restore publishes for a cluster in containers."""

import contextlib
from pathlib import Path
from unittest import mock

import pytest
from msgspec.structs import replace

from kubus.api.config import ClusterConfig, PortMappingConfig
from kubus.cluster.provider import lifecycle, record, resources, restoration
from tests.kubus.provider_records import builtin, planned

PUBLIC, PRIVATE = PortMappingConfig(30080, 9080, "0.0.0.0"), PortMappingConfig(30080, 9080)


def config_with(ports: list[PortMappingConfig], bind: str) -> ClusterConfig:
    config = builtin("single")
    nodes = config.nodes | {"w1": replace(config.nodes["w1"], port_mappings=ports)}
    return replace(config, nodes=nodes, apiserver=replace(config.apiserver, bind=bind))


@pytest.mark.parametrize("has_rejoined", [False, True])
@pytest.mark.parametrize(("ports", "bind"), [([], "127.0.0.1"), ([PRIVATE], "127.0.0.1"), ([PUBLIC], "0.0.0.0")])
def test_a_restore_reopens_no_port(tmp_path: Path, monkeypatch, ports, bind, has_rejoined):
    saved, present = (
        planned(each, str(tmp_path)) for each in (config_with([PUBLIC], "0.0.0.0"), config_with(ports, bind))
    )
    saved.machine_of("w1").has_rejoined = has_rejoined
    record.save(tmp_path, present)
    daemon = mock.Mock(**{"create_first_network.return_value": saved.subnet})
    cluster = lifecycle.LockedCluster(tmp_path, present, daemon, print)
    monkeypatch.setattr(lifecycle, "locked", lambda *_: contextlib.nullcontext(cluster))
    monkeypatch.setattr(lifecycle, "FreePorts", lambda *_, **__: mock.Mock(choose=lambda first: first))
    monkeypatch.setattr(resources, "containers", lambda _: {})
    for owner, name in ((cluster, "begin_restore"), (restoration, "Session"), (restoration, "_restore_machine")):
        monkeypatch.setattr(owner, name, mock.MagicMock())

    restoration.restore(mock.Mock(record=saved), tmp_path, print, has_images=False)
    restored = record.load(tmp_path)
    assert [port for port in restored.machine_of("w1").ports if port.node_port == PUBLIC.node_port] == ports
    assert (restored.requested.nodes["w1"].port_mappings or []) == ports
    assert restored.requested.apiserver.bind == bind
