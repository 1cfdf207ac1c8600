"""The settings that a temporary cluster gets unless its user has chosen."""

from pathlib import Path

import pytest
from msgspec import UNSET

from kubus.cluster.up.plan import with_overrides
from kubus.cluster.up.temporary_defaults import with_temporary_defaults
from kubus.harness.temporary import load_cluster_config
from kubus.node import disk_images
from kubus.runtime.config import ConfigError

MASTER = {"roles": ["state", "apiserver", "scheduler", "controller-manager"]}


@pytest.mark.parametrize(
    ("keys", "has_loop_devices", "private", "disks"),
    [
        ({}, True, True, True),
        ({}, False, True, UNSET),
        ({"private_host_paths": False}, True, False, True),
        ({"virtual_disks": False}, True, True, False),
        ({"virtual_disks": True}, False, True, True),
        ({"default_storage_class": "standard"}, True, True, UNSET),
        ({"nodes": {"m1": MASTER, "w1": {"roles": ["kubelet"], "runtime": "simulated"}}}, True, UNSET, UNSET),
    ],
)
def test_defaults_fill_only_what_the_config_leaves_open(monkeypatch, tmp_path, keys, has_loop_devices, private, disks):
    monkeypatch.setattr(disk_images, "can_create", lambda directory: has_loop_devices)
    config = with_temporary_defaults(load_cluster_config(keys, Path()), tmp_path)
    assert (config.private_host_paths, config.virtual_disks) == (private, disks)


def test_the_negative_option_overrides_a_config_unless_it_has_mounts():
    private = load_cluster_config({"private_host_paths": True}, Path())
    assert with_overrides(private, private_host_paths=False).private_host_paths is False
    worker = {"roles": ["kubelet"], "mounts": [{"host_path": "/srv", "node_path": "/srv"}]}
    mounting = load_cluster_config({"private_host_paths": True, "nodes": {"m1": MASTER, "w1": worker}}, Path())
    with pytest.raises(ConfigError, match="need private nodes"):
        with_overrides(mounting, private_host_paths=False)


def test_a_machine_without_loop_devices_has_no_virtual_disks(monkeypatch, tmp_path):
    monkeypatch.setattr(disk_images.loop, "LOOP_CONTROL", tmp_path / "missing")
    assert not disk_images.can_create(tmp_path)
