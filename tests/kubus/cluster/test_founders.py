"""Tests of which new state actors bootstrap the datastore, join it, or are rejected."""

import msgspec
import pytest

from kubus.actors.state.group.group import Group
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cluster.control_plane.founders import (
    BootstrapError,
    delete_members_waiting_to_bootstrap,
    members_without_data,
    with_initial_members,
)

pytestmark = pytest.mark.processes


def cluster(*nodes, **fields):
    return ClusterConfig({node: NodeConfig(["state", "apiserver"], **fields) for node in nodes})


def begin(data_dir, node, group):
    directory = data_dir / "actors" / f"state@{node}"
    directory.mkdir(parents=True)
    (directory / "group").write_bytes(msgspec.json.encode(group))


def initial(*arguments, **options):
    return with_initial_members(*arguments, **options).state.initial_members


def test_new_members_bootstrap_together(tmp_path):
    assert initial(cluster("m1", "m2", "m3"), tmp_path, (), join=False) == []


def test_later_members_are_rejected_without_join(tmp_path):
    begin(tmp_path, "m1", Group.with_initial_members("kubus", ["state@m1"]))
    grown = cluster("m1", "m2", "m3")
    with pytest.raises(BootstrapError, match="state@m2, state@m3 cannot start: state@m1 bootstrapped"):
        with_initial_members(grown, tmp_path, (), join=False)
    assert initial(grown, tmp_path, (), join=True) == ["state@m1"]
    assert members_without_data(grown, tmp_path, ()) == ["state@m2", "state@m3"]


def test_data_without_a_group_file_is_a_single_member_group(tmp_path):
    directory = tmp_path / "actors" / "state@m1"
    directory.mkdir(parents=True)
    (directory / "1.log").write_bytes(b"")
    with pytest.raises(BootstrapError, match="state@m2 cannot start"):
        with_initial_members(cluster("m1", "m2"), tmp_path, (), join=False)


def test_initial_member_without_data_is_not_treated_as_new(tmp_path):
    begin(tmp_path, "m1", Group.with_initial_members("kubus", ["state@m1", "state@m2"]))
    assert initial(cluster("m1", "m2"), tmp_path, (), join=False) == []


def test_join_without_other_members_is_rejected(tmp_path):
    with pytest.raises(BootstrapError, match="cannot join"):
        with_initial_members(cluster("m1", "m2"), tmp_path, (), join=True)


def test_new_member_joins_members_on_other_machines(tmp_path):
    assert initial(cluster("m1", "m2", address="10.0.0.1"), tmp_path, ("m2",), join=True) == ["state@m1"]


def test_member_whose_bootstrap_was_rejected_can_join(tmp_path):
    begin(tmp_path, "m2", Group.with_initial_members("kubus", ["state@m1", "state@m2"]))
    begin(tmp_path, "m3", Group.for_joining_member())
    grown = cluster("m1", "m2", "m3")
    delete_members_waiting_to_bootstrap(grown, tmp_path, ("m2", "m3"))
    assert members_without_data(grown, tmp_path, ("m2", "m3")) == ["state@m2"]


def test_the_only_initial_member_does_not_bootstrap_a_second_time(tmp_path):
    config = cluster("m1", "m2", "m3", address="10.0.0.1")
    config = msgspec.structs.replace(config, state=msgspec.structs.replace(config.state, initial_members=["state@m1"]))
    assert initial(config, tmp_path, ("m1",), join=False) == ["state@m1"]
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "state@m1.log").touch()
    with pytest.raises(BootstrapError, match="the data of state@m1 is gone"):
        with_initial_members(config, tmp_path, ("m1",), join=False)
    assert initial(config, tmp_path, ("m1",), join=True) == ["state@m2", "state@m3"]
