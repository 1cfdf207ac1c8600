"""Validation of a node's mounts and port mappings."""

from pathlib import Path
from typing import Any

import pytest

from kubus.api.config import ClusterConfig
from kubus.cluster.up.plan import validated_cluster
from kubus.runtime.config import ConfigError, from_value

pytestmark = pytest.mark.processes


PORT, MOUNT = {"host_port": 8080, "node_port": 80}, {"host_path": "/srv", "node_path": "/data"}


def validate(node: dict[str, Any], *, is_private: bool = True) -> ClusterConfig:
    nodes = {
        "m1": {"roles": ["state", "apiserver", "scheduler", "controller-manager"]},
        "w1": {"roles": ["kubelet", "proxy"], "own_network": True, **node},
    }
    return validated_cluster(
        from_value({"nodes": nodes, "private_host_paths": is_private}, "test", ClusterConfig), Path()
    ).value


@pytest.mark.parametrize(
    ("node", "message"),
    [
        ({"port_mappings": [PORT], "own_network": False}, "only for a node with `own_network`"),
        ({"port_mappings": [PORT | {"node_port": 0}]}, "expected 1 to 65535"),
        ({"port_mappings": [PORT | {"address": "::1"}]}, "expected an IPv4 address"),
        ({"port_mappings": [PORT | {"address": "0.0.0.0"}, PORT]}, "8080 is mapped twice"),
        ({"mounts": [MOUNT | {"host_path": "srv"}]}, "expected an absolute path"),
        ({"mounts": [MOUNT | {"node_path": "/a/../b"}]}, "must not contain"),
        ({"mounts": [MOUNT, MOUNT | {"node_path": "/data/"}]}, "already has a mount at /data"),
    ],
)
def test_an_invalid_setting_is_rejected(node: dict[str, Any], message: str):
    with pytest.raises(ConfigError, match=message):
        validate(node)


def test_mounts_need_private_host_paths():
    with pytest.raises(ConfigError, match="private_host_paths: true"):
        validate({"mounts": [MOUNT]}, is_private=False)


def test_a_port_can_be_mapped_for_each_protocol_and_address():
    ports = [PORT, PORT | {"protocol": "UDP"}, PORT | {"address": "127.0.0.2"}, {"node_port": 1}, {"node_port": 2}]
    assert len(validate({"port_mappings": ports}).nodes["w1"].port_mappings) == 5
