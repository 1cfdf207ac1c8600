"""How the record of a cluster in containers changes with its config."""

import copy
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from kubus.api import features
from kubus.api.config import ClusterConfig, MountConfig, PortMappingConfig
from kubus.api.network_config import NetworkConfig
from kubus.cluster.provider import container_layer, layout, reconfiguration, resources
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.record import Record
from tests.kubus.provider_records import builtin, planned

FREE_PORT = 50_000


def running(config: ClusterConfig) -> Record:
    record = planned(config)
    for machine in record.machines:
        machine.has_joined = True
    return record


def change(record: Record, config: ClusterConfig) -> list[str]:
    """Return the machines whose containers are replaced."""
    reconfiguration.begin(record, reconfiguration.plan(record, config, lambda first: FREE_PORT, is_port_fixed=False))
    assert msgspec.json.decode(msgspec.json.encode(record), type=Record) == record
    return [machine.name for machine in record.machines if machine.is_outdated]


def with_worker(config: ClusterConfig, **settings) -> ClusterConfig:
    return replace(config, nodes=config.nodes | {"w1": replace(config.nodes["w1"], **settings)})


def config_in(record: Record, node: str) -> ClusterConfig:
    content, _ = reconfiguration.config_files(record, record.machine_of(node)).values()
    return msgspec.json.decode(content, type=ClusterConfig)


def test_a_new_port_replaces_one_container_and_moves_only_a_port_that_it_takes():
    record = running(builtin("single"))
    assert change(record, with_worker(record.requested, port_mappings=[PortMappingConfig(30080, 8080)])) == ["w1"]
    ports = {port.node_port: port.host_port for machine in record.machines for port in machine.ports}
    assert ports == {6443: 7000, 30080: 8080, 80: FREE_PORT, 443: 8443}


def test_the_order_of_the_nodes_changes_nothing():
    record = running(config := builtin("ha"))
    assert change(record, replace(config, nodes=dict(reversed(config.nodes.items())))) == []
    assert record.fallback is None and list(record.requested.nodes) == list(config.nodes)


def test_a_cluster_with_one_balancer_accepts_the_config_with_two():
    config = builtin("ha")
    w2 = replace(config.nodes["w2"], roles=["kubelet", "proxy", "dns"])
    assert change(running(replace(config, nodes=config.nodes | {"w2": w2})), config) == []


def test_a_path_can_be_mounted_both_read_only_and_writable():
    record = running(builtin("single"))
    config = with_worker(record.requested, mounts=[MountConfig("/a,b/", "/in", True), MountConfig("/a,b", "/out")])
    assert layout.unsupported_settings(config, Path("/data")) == []
    change(record, config)
    first, second = (mount.host_path for mount in config_in(record, "w1").nodes["w1"].mounts)
    assert first != second
    assert [word for word in resources.container_options(record, record.machine_of("w1")) if "=bind" in word] == [
        f'--mount=type=bind,"source=/a,b","target={first}",readonly',
        f'--mount=type=bind,"source=/a,b","target={second}"',
    ]


def test_two_unfinished_changes_return_to_the_config_that_last_started():
    record = running(config := builtin("single"))
    before = copy.deepcopy(record)
    change(record, replace(config, kubernetes_version="1.38", manifests=["/app.yaml"]))
    change(record, with_worker(config, port_mappings=[PortMappingConfig(80)], labels={"a": "b"}))
    assert "has not finished" in record.describe_release_mismatch()
    reconfiguration.revert(record)
    assert (record.requested, record.fallback) == (config, None)
    assert record.machines == [replace(machine, is_outdated=True) for machine in before.machines]
    assert config_in(record, "m1").kubernetes_version == features.UNRECORDED_VERSION
    assert container_layer.user_changes(["A /host", "A /host/app.yaml"], record) == ([], [])


@pytest.mark.parametrize("workers", [1, 2], ids=["omitted", "named"])
def test_an_added_node_stays_and_only_it_has_itself_in_its_config(workers):
    record = running(builtin("single", 2))
    record.requested = builtin("single")
    assert change(record, replace(builtin("single", workers), tracing=True)) == ["m1", "w1", "w2"]
    assert [list(config_in(record, node).nodes) for node in ("m1", "w2")] == [["m1", "w1"], ["m1", "w1", "w2"]]


def test_a_removed_node_stays_removed_and_the_others_keep_their_addresses():
    record = running(builtin("single", 3))
    record.machines.remove(record.machine_of("w2"))
    change(record, replace(record.requested, tracing=True))
    addresses = {name: node.address for name, node in config_in(record, "m1").nodes.items()}
    assert addresses == {"m1": "172.30.0.2", "w1": "172.30.0.3", "w3": "172.30.0.5"}


@pytest.mark.parametrize(
    ("edit", "message"),
    [
        (lambda config: builtin("single", 1), "kubus node remove w2"),
        (lambda config: builtin("single", 3), "kubus node add w3"),
        (lambda config: with_worker(config, actors={"own": "a:B"}), "add or remove own@w1"),
        (lambda config: replace(config, name="other"), "keeps its name"),
        (lambda config: replace(config, network=NetworkConfig(service_cidr="10.1.0.0/16")), "service_cidr"),
    ],
)
def test_a_refused_config_leaves_the_record_unchanged(edit, message):
    record = running(builtin("single", 2))
    before = copy.deepcopy(record)
    with pytest.raises(ProviderError, match=message):
        change(record, edit(record.requested))
    assert record == before


def test_containers_of_an_unsupported_release_must_be_upgraded_first():
    record = running(builtin("single"))
    replace(record, release="1.1.0").check_image_is_supported()
    with pytest.raises(ProviderError, match="run Kubus 1.0.0; first upgrade them with `kubus up --node-image IMAGE`"):
        replace(record, release="1.0.0").check_image_is_supported()
