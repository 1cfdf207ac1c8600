"""The record of the control-plane nodes, and what it does to a machine's config and keys."""

import asyncio
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from msgspec.structs import replace

from kubus.actors.state.group.group import FILE_NAME, Group
from kubus.actors.state.messages import StoredRoster
from kubus.api.config import ApiServerConfig, ClusterConfig, NodeConfig, StateConfig
from kubus.bus import keys
from kubus.cluster.control_plane import growth, roster_store
from kubus.cluster.control_plane.roster import (
    SHARED_KEY_NAME,
    Roster,
    decode_roster,
    disputed_nodes,
    key_changes,
    with_master,
    with_roster,
    without_master,
)
from kubus.cluster.control_plane.roster_follower import RosterFollower
from kubus.cluster.control_plane.roster_messages import OfferRosterRequest
from kubus.cluster.keys.bus_keys import key_directory
from kubus.cluster.nodes.machines import JoinError
from kubus.cluster.up.checks import check
from kubus.runtime.config import LoadedConfig

ROLES = ["state", "apiserver", "scheduler", "controller-manager"]
OLD, NEW, OTHER = (keys.generate_key_pair()[0].decode() for _ in range(3))


def master(number):
    return NodeConfig(ROLES, address=f"10.0.0.{number}")


def config_of(*numbers, **settings):
    nodes = {f"m{number}": master(number) for number in numbers} | {"w1": NodeConfig(["kubelet"], address="10.0.1.1")}
    return ClusterConfig(nodes, apiserver=ApiServerConfig(port=6444), **settings)


def roster_of(*numbers, removed=()):
    roster = Roster()
    for number in numbers:
        roster = with_master(roster, f"m{number}", master(number), {})
    for number in removed:
        roster = without_master(roster, f"m{number}", master(number), ())
    return decode_roster(msgspec.json.encode(roster))


def merged(config, roster, here=("w1",), moved=()):
    result = with_roster(config, roster, here, moved)
    check(LoadedConfig(result, "the merged config"))  # the next start validates it
    return result


def test_a_config_gains_the_new_nodes_and_loses_the_removed_ones():
    assert list(merged(config_of(1, 2), roster_of(3, removed=[1])).nodes) == ["m2", "w1", "m3"]


def test_a_machine_keeps_its_own_nodes():
    roster = with_master(roster_of(removed=[1]), "m2", master(9), {})
    assert merged(config_of(1, 2), roster, here=("m1", "m2"), moved=["m2"]) == config_of(1, 2)


def test_a_worker_may_have_the_name_of_a_removed_node():
    roster = without_master(Roster(), "w1", master(7), ())
    assert merged(config_of(1), roster, here=("m1",)) == config_of(1)


def test_a_renumbered_config_keeps_its_address_until_the_node_is_found_elsewhere():
    config, roster = config_of(1), with_master(Roster(), "m1", master(9), {})
    assert disputed_nodes(config, roster, ["w1"]) == ["m1"]
    assert merged(config, roster).nodes["m1"].address == "10.0.0.1"
    assert merged(config, roster, moved=["m1"]).nodes["m1"].address == "10.0.0.9"


def test_a_new_node_displaces_one_that_only_an_old_config_has():
    at_the_address_of_m2 = with_master(roster_of(1), "n2", master(2), {})
    assert list(merged(config_of(1, 2), at_the_address_of_m2).nodes) == ["m1", "w1", "n2"]
    assert list(merged(config_of(1, 2, 3, 4, 5), roster_of(1, 5, 6)).nodes) == ["m1", "m2", "m3", "m5", "w1", "m6"]


def test_a_new_node_displaces_neither_an_own_nor_a_recorded_node():
    assert "n2" not in merged(config_of(1, 2), with_master(Roster(), "n2", master(2), {}), here=("m2",)).nodes
    assert "m6" not in merged(config_of(1), roster_of(1, 2, 3, 4, 5, 6)).nodes


def test_the_settings_of_a_removed_founder_go_with_it():
    config = config_of(1, 2, state=StateConfig(initial_members=["state@m1", "state@m2"]), manifests=["/on/m1"])
    assert merged(config, roster_of(3)).manifests == ["/on/m1"]
    after = merged(config, roster_of(3, removed=[1]))
    assert (after.state.initial_members, after.manifests) == ([], msgspec.UNSET)


def test_entering_the_same_node_again_changes_nothing():
    once = decode_roster(msgspec.json.encode(with_master(Roster(), "m1", master(1), {"state@m1": OLD})))
    assert with_master(once, "m1", master(1), {"state@m1": OLD}) == once


def test_a_node_from_a_later_release_keeps_its_address():
    data = msgspec.json.encode({"masters": {"m1": {"config": {"roles": ROLES, "address": "10.0.0.1", "novel": 1}}}})
    assert decode_roster(data).masters["m1"].node == master(1)


@pytest.mark.parametrize(
    "masters",
    [
        {"m1": {"config": {"roles": ["kubelet"], "address": "10.0.0.1"}}},
        {"m1": {"config": {"roles": ROLES}}},
        {"m1": {"config": {"roles": 7}}},
        {"../m1": {"config": {"roles": ROLES, "address": "10.0.0.1"}}},
        {"m1": {"config": {"roles": ROLES, "address": "10.0.0.1"}, "keys": {"state@m2": OLD}}},
        {"m1": {"config": {"roles": ROLES, "address": "10.0.0.1"}, "keys": {"state@m1": "short"}}},
        [],
    ],
)
def test_an_invalid_roster_is_refused(masters):
    with pytest.raises(ValueError, match="the record of the control-plane nodes is invalid"):
        decode_roster(msgspec.json.encode({"masters": masters}))


FIRST = with_master(Roster(), "m1", master(1), {"state@m1": OLD})
REPLACED = with_master(FIRST, "m1", master(1), {"state@m1": NEW})
REMOVED = without_master(FIRST, "m1", master(1), ())


@pytest.mark.parametrize(
    ("before", "roster", "trusted", "expected"),
    [
        pytest.param(Roster(), FIRST, None, ({"state@m1": OLD}, []), id="added"),
        pytest.param(FIRST, REPLACED, OLD, ({"state@m1": NEW}, []), id="replaced"),
        pytest.param(FIRST, REMOVED, OLD, ({}, ["state@m1"]), id="removed"),
        pytest.param(REPLACED, REPLACED, OLD, ({"state@m1": NEW}, []), id="old bundle after a replacement"),
        pytest.param(REMOVED, REMOVED, OLD, ({}, ["state@m1"]), id="old bundle after a removal"),
        pytest.param(FIRST, FIRST, OTHER, ({}, []), id="replaced without a quorum"),
        pytest.param(FIRST, FIRST, None, ({}, []), id="revoked without a quorum"),
        pytest.param(Roster(), REMOVED, OTHER, ({}, []), id="the name was reused"),
    ],
)
def test_which_keys_a_machine_trusts(before, roster, trusted, expected):
    assert key_changes(before, roster, {"state@m1": trusted} if trusted else {}, ["w1"]) == expected
    assert key_changes(before, roster, {"state@m1": trusted} if trusted else {}, ["m1"]) == ({}, [])


def test_machines_with_the_same_ca_share_a_key(tmp_path):
    found = []
    for name, content in (("a", "key\n"), ("b", "key\r\n"), ("c", "other\n")):
        (tmp_path / name / "pki").mkdir(parents=True)
        (tmp_path / name / "pki" / "ca.key").write_text(content)
        found.append(roster_store.SharedKeyring(tmp_path / name).public_key)
    assert found[0] == found[1] != found[2]
    assert key_changes(Roster(), Roster(shared_key=found[0]), {}, []) == ({SHARED_KEY_NAME: found[0]}, [])


def store(data_dir, roster):
    roster_store.write_copy(data_dir, StoredRoster("id", 7, msgspec.json.encode(roster)))


def test_a_start_with_the_first_config_runs_only_the_nodes_of_that_config(tmp_path):
    assert roster_store.with_known_masters(tmp_path, config_of(1), ()) == (config_of(1), ())
    store(tmp_path, roster_of(1, 2))
    config, here = roster_store.with_known_masters(tmp_path, config_of(1), ())
    assert (list(config.nodes), here) == (["m1", "w1", "m2"], ("m1", "w1"))


def test_a_worker_outlives_the_removed_node_beside_it(tmp_path):
    keys.trust_key(key_directory(tmp_path), "state@m1", OLD.encode())
    store(tmp_path, with_master(REMOVED, "m2", master(2), {}))
    config, here = roster_store.with_known_masters(tmp_path, config_of(1), ())
    assert (list(config.nodes), here) == (["w1", "m2"], ("w1",))
    assert roster_store.exclusion_message(tmp_path, ["m1", "w1"]) == ""
    assert roster_store.exclusion_message(tmp_path, ["m1"]).startswith("m1 was removed from the cluster")


@pytest.mark.parametrize("content", [b"", b"\x93", msgspec.msgpack.encode(["id", 7, b"{"])])
def test_a_damaged_copy_counts_as_none(tmp_path, content):
    store(tmp_path, FIRST)
    (tmp_path / "cache" / "roster").write_bytes(content)
    assert roster_store.read_copy(tmp_path) == StoredRoster()


def test_a_new_node_gets_the_roles_that_its_model_has_from_a_worker_beside_it():
    beside = NodeConfig(["kubelet", "proxy"], address="10.0.0.1", bus_port=7500)
    config = replace(config_of(1), nodes={"m1": replace(master(1), bus_port=7600), "w0": beside})
    added = growth.with_new_master(config, (), "m2", "10.0.0.2", None).nodes["m2"]
    assert added == replace(master(2), roles=[*ROLES, "proxy"])


@pytest.mark.parametrize(
    ("config", "name", "address", "like", "message"),
    [
        (config_of(1), "m1", "10.0.0.2", None, "m1 is a node of this machine"),
        (config_of(1), "w1", "10.0.0.2", None, "w1 is a worker"),
        (config_of(1), "m2", "", None, "give the address of its machine with --address"),
        (config_of(1), "m2", "10.0.1.1", None, "10.0.1.1 is the address of w1"),
        (config_of(1), "m2", "127.0.0.1", None, "the other machines cannot reach a node at 127.0.0.1"),
        (config_of(1), "m2", "0.0.0.0", None, "the other machines cannot reach a node at 0.0.0.0"),
        (config_of(1), "m2", "host", None, "expected an IP address"),
        (config_of(1), "m2", "10.0.0.2", "w1", "no control-plane node w1; available nodes: m1"),
        (config_of(1, 2, 3, 4, 5), "m6", "10.0.0.6", None, "first remove one of m1, m2, m3, m4, m5"),
        (config_of(1, state=StateConfig(backend="etcd")), "m2", "10.0.0.2", None, "with an external etcd"),
        (ClusterConfig({"m1": NodeConfig(ROLES)}), "m2", "10.0.0.2", None, "other machines cannot reach m1"),
    ],
)
def test_a_node_that_cannot_join_is_refused(config, name, address, like, message):
    with pytest.raises(JoinError, match=message):
        growth.with_new_master(config, ["m1"], name, address, like)


def test_a_removal_needs_another_machine_and_a_successor_for_each_role():
    config = config_of(1, 2)
    growth.check_removal(config, ["m1"], "m2")
    with pytest.raises(JoinError, match="run this command on another control-plane machine"):
        growth.check_removal(config, ["m1"], "m1")
    config.nodes["m1"] = replace(master(1), roles=["state", "apiserver", "scheduler"])
    with pytest.raises(JoinError, match="m2 is the only control-plane node with the role controller-manager"):
        growth.check_removal(config, ["m1"], "m2")


def follower_on(data_dir, node):
    supervisor, nodes = Mock(), Mock(config=config_of(1, 2), here=(node,))
    supervisor.cluster.data_dir = data_dir
    roster_store.write_copy(data_dir, StoredRoster("first", 7, msgspec.json.encode(roster_of(1))))
    return RosterFollower(supervisor, nodes, Mock(), Mock(), Mock())


@pytest.mark.parametrize(("replaced_ids", "is_accepted"), [(["first"], True), (["other"], False), ([], False)])
def test_a_worker_follows_a_reset_of_its_datastore_but_not_a_restored_copy(tmp_path, replaced_ids, is_accepted):
    group = Group("second", {"state@m2": True}, replaced_ids=replaced_ids)
    for path, content in (("pki/ca.key", b"key"), (f"actors/state@m2/{FILE_NAME}", msgspec.json.encode(group))):
        (tmp_path / "m2" / path).parent.mkdir(parents=True)
        (tmp_path / "m2" / path).write_bytes(content)
    entered = follower_on(tmp_path / "m2", "m2")._with_own_nodes(roster_of())
    worker = follower_on(tmp_path / "w1", "w1")
    worker._adopt = AsyncMock()
    asyncio.run(
        worker._handle_offer(OfferRosterRequest(StoredRoster("second", 9, msgspec.json.encode(entered))), Mock())
    )
    assert worker._adopt.called == is_accepted
    assert ("`kubus node remove w1 --force`" in worker._describe_refusal()) != is_accepted
