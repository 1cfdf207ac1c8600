"""Tests of which config changes between two starts are rejected because they would lose data."""

import msgspec
import pytest

from kubus.api.config import ClusterConfig, NodeConfig, StateConfig
from kubus.api.machine.network import bridge_name
from kubus.api.network_config import NetworkConfig
from kubus.cluster.up.changes import (
    ConfigChangeError,
    ExistingData,
    assign_bridge_numbers,
    check_config_change,
    store_bridge_numbers,
    summarize_existing_data,
)

pytestmark = pytest.mark.processes


MASTER, WORKER = NodeConfig(["state", "apiserver"]), NodeConfig(["kubelet"])
ONE = ClusterConfig({"m1": MASTER, "w1": WORKER})
TWO_NETWORKS = NetworkConfig(pod_cidr="10.244.0.0/16,fd01::/56", service_cidr="10.96.0.0/16,fd02::/112")
IN_ETCD = ClusterConfig({"m1": NodeConfig(["apiserver"])}, state=StateConfig(backend="etcd", endpoints=["http://e:1"]))


def test_renamed_control_plane_node_is_rejected():
    renamed = ClusterConfig({"m0": MASTER, "w1": WORKER})
    with pytest.raises(ConfigChangeError, match="state@m1, which is not in this config. The cluster would start empty"):
        check_config_change(ONE, renamed, ExistingData(["state@m1"]))
    check_config_change(ONE, renamed, ExistingData())  # it never came up
    check_config_change(ONE, renamed, ExistingData(["state@m1"]), join=True)  # others have the objects
    check_config_change(ONE, ClusterConfig({"m1": MASTER, "m2": MASTER}), ExistingData(["state@m1", "state@m3"]))


def test_changing_the_storage_backend_is_rejected():
    with pytest.raises(ConfigChangeError, match="start empty on etcd. Kubus cannot move objects"):
        check_config_change(ONE, IN_ETCD, ExistingData(["state@m1"]))
    with pytest.raises(
        ConfigChangeError, match="are in etcd at http://e:1, and this config would start without them. Kubus"
    ):
        check_config_change(IN_ETCD, ONE, ExistingData())
    check_config_change(IN_ETCD, IN_ETCD, ExistingData())


def test_missing_datastore_is_rejected_while_pods_exist(tmp_path):
    """This happens when the disk for `actors` is not mounted."""
    (tmp_path / "nodes" / "w1" / "pods" / "uid").mkdir(parents=True)
    with pytest.raises(ConfigChangeError, match="the data of state@m1 is gone, but nodes still have Pods"):
        check_config_change(ONE, ONE, summarize_existing_data(tmp_path, ONE))
    two = ClusterConfig({"m1": MASTER, "m2": MASTER})
    check_config_change(ONE, two, summarize_existing_data(tmp_path, ONE), ["m1"])  # another machine may have it
    with pytest.raises(ConfigChangeError, match="is gone"):
        check_config_change(two, two, summarize_existing_data(tmp_path, ONE))
    check_config_change(None, ONE, summarize_existing_data(tmp_path, ONE))
    check_config_change(ONE, ONE, summarize_existing_data(tmp_path, ONE), ["w1"])  # a machine of workers never had any


@pytest.mark.parametrize(
    ("nodes", "why"),
    [
        ({"m1": MASTER}, "w1 is not in this config"),
        ({"m1": MASTER, "w1": NodeConfig(["proxy"])}, "w1 has no kubelet in this config"),
        ({"m1": MASTER, "w1": NodeConfig(["kubelet"], runtime="simulated")}, "w1 would be simulated"),
    ],
)
def test_removed_node_is_rejected_while_its_containers_run(nodes, why):
    with pytest.raises(
        ConfigChangeError, match=f"{why}, but its containers run here.*give w1 its former entry.*--purge --only w1"
    ):
        check_config_change(ONE, ClusterConfig(nodes), ExistingData(["state@m1"], ["w1"]))
    check_config_change(ONE, ClusterConfig(nodes), ExistingData(["state@m1"]))


@pytest.mark.parametrize(
    ("network", "refused"),
    [
        (NetworkConfig(service_cidr="10.97.0.0/16"), "network.service_cidr is 10.96.0.0/16 in this cluster"),
        (NetworkConfig(pod_cidr="10.200.0.0/16"), "network.pod_cidr is 10.244.0.0/16 in this cluster"),
        (NetworkConfig(domain="example.org"), "network.domain is cluster.local in this cluster"),
        (NetworkConfig(pod_cidr="10.240.0.0/12", node_cidr_mask=25, node_ports="31000-31999"), ""),
        (TWO_NETWORKS, ""),
    ],
)
def test_changing_cidrs_in_use_is_rejected(network, refused):
    changed = msgspec.structs.replace(ONE, network=network)
    check_config_change(ONE, changed, ExistingData())  # nothing is stored yet
    if refused:
        with pytest.raises(ConfigChangeError, match=refused):
            check_config_change(ONE, changed, ExistingData(["state@m1"]))
    else:
        check_config_change(ONE, changed, ExistingData(["state@m1"]))


def test_changing_ipv6_cidrs_in_use_is_rejected():
    dual = msgspec.structs.replace(ONE, network=TWO_NETWORKS)
    for network, key in (
        (ONE.network, "service_cidr"),
        (msgspec.structs.replace(TWO_NETWORKS, service_cidr="10.96.0.0/16,fd03::/112"), "service_cidr"),
        (msgspec.structs.replace(TWO_NETWORKS, pod_cidr="10.244.0.0/16,fd03::/56"), "pod_cidr"),
        (msgspec.structs.replace(TWO_NETWORKS, pod_cidr="10.244.0.0/16"), "pod_cidr"),
    ):
        with pytest.raises(ConfigChangeError, match=f"network.{key} is 10"):
            check_config_change(dual, msgspec.structs.replace(ONE, network=network), ExistingData(["state@m1"]))
    wider = msgspec.structs.replace(TWO_NETWORKS, pod_cidr="10.244.0.0/16,fd01::/52")
    check_config_change(dual, msgspec.structs.replace(ONE, network=wider), ExistingData(["state@m1"]))


def test_existing_data_is_detected(tmp_path):
    for name in ("state@m1", "state@m2", "apiserver@m1"):
        (tmp_path / "actors" / name).mkdir(parents=True)
    (tmp_path / "actors" / "state@m1" / "1.log").touch()
    (tmp_path / "nodes" / "w9").mkdir(parents=True)
    assert summarize_existing_data(tmp_path, ONE) == ExistingData(["state@m1"], [])


def test_a_node_keeps_its_bridge_when_another_one_leaves(tmp_path):
    two = ClusterConfig({"w1": WORKER, "w2": WORKER})
    for name in two.nodes:
        (tmp_path / "nodes" / name).mkdir(parents=True)
    before = bridge_name(tmp_path, two, "w2")
    store_bridge_numbers(tmp_path, two, two)
    (tmp_path / "nodes" / "w1").rmdir()
    left = ClusterConfig({"w3": WORKER, "w2": WORKER})
    store_bridge_numbers(tmp_path, two, left)
    assert bridge_name(tmp_path, left, "w2") == before != bridge_name(tmp_path, left, "w3")


def test_node_numbers_are_stable():
    assert assign_bridge_numbers({}, [], {"w1": 0, "w2": 1}) == {"w1": 0, "w2": 1}
    assert assign_bridge_numbers({"w1": 0, "w2": 1}, ["w2"], {"w2": 0, "w3": 1}) == {"w2": 1, "w3": 2}
    assert assign_bridge_numbers({"w1": 0, "w2": 1}, ["w1", "w2"], {"w3": 0}) == {"w1": 0, "w2": 1, "w3": 2}
