"""The reset to one member, on stopped data directories."""

import contextlib
import itertools
import os
import shutil
import time

import msgspec
import pytest

from kubus.actors.state import messages as m
from kubus.actors.state.group.roster import PREFIX
from kubus.actors.state.snapshots.offline import read_stopped_member
from kubus.actors.state.snapshots.revisions import REVISIONS_PER_SECOND
from kubus.actors.state.state_machine.commands import TxnCommand
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.bus import RemoteError, keys
from kubus.cluster.control_plane import reset, reset_record
from kubus.cluster.control_plane.reset import ResetError, ResetPlan
from kubus.cluster.control_plane.roster import Roster
from kubus.cluster.keys import bus_keys, machine_bundle, pki
from kubus.cluster.up import after_reset
from kubus.cluster.up.changes import ConfigChangeError
from kubus.cluster.up.options import UpOptions
from tests.actors.state.stopped_member import NAMES, write_follower

pytestmark = pytest.mark.processes

CONFIG = ClusterConfig({node: NodeConfig(["state", "apiserver"]) for node in ("m1", "m2", "m3")})
PLAN = ResetPlan("state@m2", 6, ["state@m1", "state@m3"], ["m1", "m3"])


class Killed(BaseException):
    """Stands for SIGKILL: no handler of the product catches it."""


def start(data_dir, *, join=False):
    after_reset.handle_outdated_data(data_dir, UpOptions(CONFIG, data_dir, 0.0, join=join), print)


def status_of(survivor, name, **fields):
    status = m.StatusReply(name, "", 1, 0, 0, 0, 2, last_index=5, cluster_id=survivor.group.cluster_id)
    return {name: msgspec.structs.replace(status, **fields)}


@pytest.fixture
def data_dir(tmp_path):
    write_follower(tmp_path / "data" / "actors" / "state@m2")
    bus_keys.generate_missing_keys(bus_keys.key_directory(tmp_path / "data"), [*NAMES, "apiserver@m1", "kubelet@w1"])
    return tmp_path / "data"


def check_is_reset(data_dir, before, old_keys):
    after = read_stopped_member(data_dir / "actors" / "state@m2")
    assert after.members == {"state@m2": True}
    assert after.machine.store.current_key_values() == before.machine.store.current_key_values()
    assert after.group.replaced_ids == [before.group.cluster_id] != [after.group.cluster_id]
    assert 0 <= time.time() - after.machine.store.revision / REVISIONS_PER_SECOND < 3600
    with pytest.raises(RemoteError, match="has been compacted"):
        after.machine.store.check_readable(before.machine.store.revision + 1000)

    directory = bus_keys.key_directory(data_dir)
    changed = {name for name, key in old_keys.items() if keys.trusted_keys(directory)[name] != key}
    assert changed == {"state@m1", "apiserver@m1", "cli@m1", "state@m3", "cli@m3"}
    assert not any(keys.has_secret_key(directory, name) for name in changed)
    assert keys.trusted_keys(directory)["retired-state@m1"] == old_keys["state@m1"]

    copy = data_dir / reset_record.read(data_dir).copy
    assert list(read_stopped_member(copy / "actors" / "state@m2").chunks()) == list(before.chunks())
    assert keys.trusted_keys(bus_keys.key_directory(copy)) == old_keys


def test_a_reset_that_is_killed_at_any_file_operation_can_be_run_again(data_dir, tmp_path, monkeypatch):
    before = read_stopped_member(data_dir / "actors" / "state@m2")
    old_keys = keys.trusted_keys(bus_keys.key_directory(data_dir))
    monkeypatch.setattr(os, "fdatasync", lambda descriptor: None)
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)

    def run(directory):
        record = reset_record.read(directory) or reset.begin_reset(directory, PLAN)
        if not record.is_finished:
            reset.finish_reset(directory, record)

    def killing(real, countdown):
        def call(*arguments, **options):
            if next(countdown) == 0:
                raise Killed
            return real(*arguments, **options)

        return call

    for survived in itertools.count():
        directory = shutil.copytree(data_dir, tmp_path / f"killed-{survived}")
        countdown = itertools.count(survived, -1)
        with monkeypatch.context() as patch, contextlib.suppress(Killed):
            for name in ("rename", "replace", "unlink", "mkdir", "fdatasync"):
                patch.setattr(os, name, killing(getattr(os, name), countdown))
            run(directory)
            break
        if reset_record.read(directory) is None:
            assert list(read_stopped_member(directory / "actors" / "state@m2").chunks()) == list(before.chunks())
        else:
            with pytest.raises(ConfigChangeError, match="Run `kubus member reset` again"):
                start(directory)
        run(directory)
        check_is_reset(directory, before, old_keys)
        start(directory)
    assert survived > 20
    check_is_reset(directory, before, old_keys)


def test_a_reachable_quorum_prevents_the_reset(data_dir):
    survivor = read_stopped_member(data_dir / "actors" / "state@m2")
    with pytest.raises(ResetError, match="state@m1, state@m2 form a quorum"):
        reset.check_quorum_is_lost(survivor, [survivor], status_of(survivor, "state@m1"))


@pytest.mark.parametrize("fields", [{"last_index": 0}, {"cluster_id": "another"}, {"can_vote": False}])
def test_a_running_member_that_cannot_vote_does_not_prevent_the_reset(data_dir, fields):
    survivor = read_stopped_member(data_dir / "actors" / "state@m2")
    reset.check_quorum_is_lost(survivor, [survivor], status_of(survivor, "state@m1", **fields))


def test_a_running_member_with_newer_data_prevents_the_reset(tmp_path):
    write_follower(tmp_path / "state@m2", names=[*NAMES, "state@m4", "state@m5"])
    survivor = read_stopped_member(tmp_path / "state@m2")
    reset.check_quorum_is_lost(survivor, [survivor], status_of(survivor, "state@m4", commit_index=5))
    with pytest.raises(ResetError, match="`kubus member reset` on m4 instead"):
        reset.check_quorum_is_lost(survivor, [survivor], status_of(survivor, "state@m4", commit_index=6))


def test_on_one_machine_stopped_members_count_towards_the_quorum(data_dir):
    write_follower(data_dir / "actors" / "state@m3")
    with pytest.raises(ResetError, match="state@m2, state@m3 form a quorum"):
        reset.plan_reset(data_dir, CONFIG, ())


def test_on_one_machine_the_longest_log_survives(tmp_path):
    names = [*NAMES, "state@m4", "state@m5"]
    write_follower(tmp_path / "actors" / "state@m1", names=names)
    write_follower(tmp_path / "actors" / "state@m3", names=names, entries=7)
    assert reset.plan_reset(tmp_path, CONFIG, ()).survivor == "state@m3"


def test_a_machine_without_a_readable_member_is_refused(data_dir):
    (data_dir / "actors" / "state@m2" / "format").write_text("nonsense")
    with pytest.raises(ResetError, match="no readable member: .*format"):
        reset.plan_reset(data_dir, CONFIG, ())


def test_directories_of_the_old_group_that_reappear_are_refused_until_they_join(data_dir):
    reset.finish_reset(data_dir, reset.begin_reset(data_dir, reset.plan_reset(data_dir, CONFIG, ())))
    assert reset.plan_reset(data_dir, CONFIG, ()).lost == []
    for name in ("state@m1", "state@m3"):
        write_follower(data_dir / "actors" / name)
    with pytest.raises(ConfigChangeError, match="reset without state@m1.*`kubus up --join`"):
        start(data_dir)
    start(data_dir, join=True)
    assert list((data_dir / "actors" / "state@m1").iterdir()) == []
    (copy,) = data_dir.glob("replaced/*/actors/state@m3")
    assert read_stopped_member(copy).machine.applied == 5


def test_a_repaired_log_that_predates_the_other_members_can_be_reset(tmp_path):
    directory = tmp_path / "actors" / "state@m1"
    write_follower(directory, names=["state@m1"])
    (directory / "births").write_text('{"state@m2": "a", "state@m3": "b"}')
    (directory / "damaged").touch()
    assert reset.plan_reset(tmp_path, CONFIG, ()).lost == ["state@m2", "state@m3"]


def test_a_member_that_joined_after_a_reset_passes_that_reset_on(data_dir, monkeypatch):
    def read_with_roster(directory):
        member = read_stopped_member(directory)
        roster = m.Put(PREFIX + member.group.cluster_id.encode(), msgspec.json.encode(Roster(replaced_ids=["first"])))
        member.machine.apply(member.machine.applied + 1, TxnCommand(m.Txn([], [roster])))
        return member

    second = read_stopped_member(data_dir / "actors" / "state@m2").group.cluster_id
    monkeypatch.setattr(reset, "read_stopped_member", read_with_roster)
    reset.finish_reset(data_dir, reset.begin_reset(data_dir, PLAN))
    assert read_stopped_member(data_dir / "actors" / "state@m2").group.replaced_ids == ["first", second]


def test_a_machine_that_stayed_off_learns_of_the_reset_from_its_own_bundle(data_dir, tmp_path):
    def join(bundle, join=True):
        options = UpOptions(CONFIG, m3, 0.0, here=("m3",), join=join, bundle=tmp_path / "bundle")
        return after_reset.handle_outdated_data(m3, options, print, bundle)

    m3 = tmp_path / "m3"
    write_follower(m3 / "actors" / "state@m3")
    pki.ensure_pki(data_dir, CONFIG)
    before = machine_bundle.create_bundle(data_dir, CONFIG, ["m3"])
    machine_bundle.unpack_bundle(m3, CONFIG, ["m3"], before)
    assert b"replaced_ids" not in before and join(before) == ()

    reset.finish_reset(data_dir, reset.begin_reset(data_dir, PLAN))
    with pytest.raises(ConfigChangeError, match="the bundle is for m1"):
        join(machine_bundle.create_bundle(data_dir, CONFIG, ["m1"], replace=True))
    after = machine_bundle.create_bundle(data_dir, CONFIG, ["m3"], replace=True)
    assert join(after, join=False) == ()
    assert join(after) == ("state@m3",)
    assert list((m3 / "actors" / "state@m3").iterdir()) == [] and list(m3.glob("replaced/*/actors/state@m3/group"))

    write_follower(m3 / "actors" / "state@m3", names=["state@m3"])  # any other group, such as the one that it joins
    assert join(after) == ()
