"""Tests of `kubus down --purge` on data directories in which no cluster runs."""

import contextlib
import itertools
import os
import shlex
import shutil
import sys

import msgspec
import pytest
from click.testing import CliRunner

from kubus.api.machine import data_dir_location
from kubus.cli.root import kubus
from kubus.cluster.keys import user_kubeconfig
from kubus.cluster.named_clusters import address_cluster
from kubus.cluster.purge import purge
from kubus.cluster.purge.data_files import remove_data_dir
from kubus.runtime.supervisor.datadir import DataDir, DataDirError
from kubus.runtime.system.ownership import MARKER_FILE
from tests.support.advice import commands_in

pytestmark = pytest.mark.processes

DRY_RUN = "kubus down --purge --dry-run"
FILES = ("pki/ca.crt", "actors/state@m1/group", "volumes/pvc-1/data", "nodes/w1/pods/data", "notes.txt")


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("KUBUS_DATA_HOME", str(tmp_path))
    for variable in ("KUBUS_DATA_DIR", "KUBUS_NAME"):
        monkeypatch.delenv(variable, raising=False)


def create_cluster(path):
    DataDir(path).close()
    for name in FILES:
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_text(str(path))
    (path / data_dir_location.RECORD).write_bytes(msgspec.json.encode(data_dir_location.current_location(path)))
    return path


def is_whole(path):
    return all((path / name).exists() for name in FILES)


def run(line, status=0):
    result = CliRunner().invoke(kubus, shlex.split(line)[1:], catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result.output


def test_a_dry_run_prints_the_plan_and_changes_nothing(tmp_path):
    data_dir = create_cluster(tmp_path / "kubus")
    before = sorted(data_dir.rglob("*"))
    plan, lost = run("kubus down --purge --dry-run").split("These files cannot be recreated:")
    assert plan == f"A purge would:\n  remove data directory {data_dir}\n"
    paths = [line.split()[0] for line in lost.splitlines() if line.startswith(" ")]
    assert paths == ["actors/state@m1", "notes.txt", "pki/ca.crt", "volumes/pvc-1"]
    assert f"  remove tree {data_dir}/nodes/w1\n" in run("kubus down --purge --dry-run --only w1")
    assert "requires --purge" in run("kubus down --dry-run", status=2)
    assert sorted(data_dir.rglob("*")) == before
    assert "that Kubus did not create:\n  notes.txt\n" in run("kubus down --purge --yes")
    assert not data_dir.exists()


@pytest.mark.parametrize("variable", ["KUBUS_DATA_DIR", "KUBUS_NAME"])
def test_an_empty_variable_does_not_select_the_default_cluster(tmp_path, monkeypatch, variable):
    data_dir = create_cluster(tmp_path / "kubus")
    monkeypatch.setenv(variable, "")
    assert f"${variable} is empty" in run("kubus down --purge", status=2)
    assert is_whole(data_dir)
    run("kubus down --purge --yes --name default")
    assert not data_dir.exists()


def test_a_cluster_inside_the_data_directory_stops_the_purge(tmp_path):
    outer, inner = create_cluster(tmp_path / "kubus"), create_cluster(tmp_path / "kubus/drills/first")
    assert f"move or purge {inner} first" in run("kubus down --purge", status=1)
    assert is_whole(outer) and is_whole(inner)
    run(f"kubus down --purge --yes --data-dir {inner}")
    assert is_whole(outer) and not inner.exists()


def test_a_copy_owns_nothing_that_its_files_name(tmp_path):
    original = create_cluster(tmp_path / "kubus")
    (tmp_path / "kubus-0-0123456789ab").mkdir()
    (original / "run.path").write_text(f"{tmp_path}/kubus-0-0123456789ab\n")
    copy = shutil.copytree(original, tmp_path / "copy")
    (original / "pki/ca.crt").write_text("the original has been created again")
    for scope in (*purge.cluster_scopes(copy), purge.node_scope(copy, "w1")):
        assert not scope.nodes and not scope.run_dirs


def test_a_copy_does_not_purge_the_node_that_it_shares_through_a_link(tmp_path):
    original = create_cluster(tmp_path / "kubus")
    (original / "nodes").symlink_to((original / "nodes").rename(tmp_path / "disk"))
    copy = shutil.copytree(original, tmp_path / "copy", symlinks=True)
    assert f"belongs to the cluster in {original}" in run(f"{DRY_RUN} --only w1 --data-dir {copy}", status=1)
    assert "remove tree" in run(f"{DRY_RUN} --only w1")


def test_a_copy_of_hard_links_does_not_stop_the_original(tmp_path):
    original = create_cluster(tmp_path / "kubus")
    copy = shutil.copytree(original, tmp_path / "copy", copy_function=os.link)
    with contextlib.closing(DataDir(original)):
        assert f"running cluster in {original}" in run(f"{DRY_RUN} --data-dir {copy}", status=1)
        assert "stop the supervisor" in run(DRY_RUN)


def test_a_copy_keeps_the_context_of_the_original(tmp_path, monkeypatch):
    original, edited = create_cluster(tmp_path / "kubus-clusters/dev"), []
    (original / "admin").mkdir()
    (original / user_kubeconfig.MERGE_RECORD).write_text(f'["{tmp_path}/config"]')
    (tmp_path / "config").touch()
    monkeypatch.setattr(user_kubeconfig, "render_admin_kubeconfig", str)
    monkeypatch.setattr(user_kubeconfig, "_update_file", lambda path, *_: edited.append(path))
    copy = shutil.copytree(original, tmp_path / "backup/kubus-clusters/dev")
    for data_dir, expected in ((copy, []), (original, [tmp_path / "config"])):
        user_kubeconfig.remove_named_cluster_context(data_dir, pytest.fail)
        assert edited == expected


def test_a_directory_that_was_replaced_by_a_link_counts_as_moved(tmp_path):
    old = create_cluster(tmp_path / "kubus")
    (before,) = purge.cluster_scopes(old)
    old.symlink_to(old.rename(tmp_path / "disk"))
    assert f"remove data directory {tmp_path}/disk\n" in run(DRY_RUN)
    at_old_path, at_new_path = purge.cluster_scopes(old)
    assert (at_old_path.instance, at_old_path.bridge) == (before.instance, before.bridge)
    assert at_new_path.nodes and at_new_path.instance != before.instance


@pytest.mark.parametrize("disk", ["volumes", "cache", "actors"])
def test_a_cluster_on_a_dedicated_disk_stops_the_purge_unless_the_disk_is_linked(tmp_path, disk):
    outer, inner = create_cluster(tmp_path / "kubus"), create_cluster(tmp_path / "kubus" / disk / "drill")
    assert f"move or purge {inner} first" in run(DRY_RUN, status=1)
    (outer / disk).symlink_to((outer / disk).rename(tmp_path / "disk"))
    assert "drill" not in run(DRY_RUN)


def test_an_empty_data_home_does_not_select_the_default_cluster(tmp_path, monkeypatch):
    monkeypatch.setattr("kubus.runtime.supervisor.datadir.is_root", lambda: False)
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    monkeypatch.setenv("KUBUS_DATA_HOME", "")
    assert "$KUBUS_DATA_HOME is empty" in run(DRY_RUN, status=2)


@pytest.mark.parametrize("has_marker", [True, False], ids=["this release", "earlier release"])
def test_a_purge_that_is_killed_at_any_step_can_be_repeated(tmp_path, monkeypatch, has_marker):
    default, advice = create_cluster(tmp_path / "kubus"), None
    for last_step in itertools.count():
        data_dir, steps = create_cluster(tmp_path / "a drill"), itertools.count()
        if not has_marker:
            (data_dir / MARKER_FILE).unlink()

        def until_killed(call, steps=steps, last_step=last_step):
            return lambda *arguments, **options: call(*arguments, **options) if next(steps) < last_step else sys.exit()

        with monkeypatch.context() as patch:
            for name in ("rename", "unlink", "rmdir"):
                patch.setattr(os, name, until_killed(getattr(os, name)))
            try:
                remove_data_dir(data_dir)
                break
            except SystemExit:
                pass
        if not is_whole(data_dir) and os.listdir(data_dir):
            with pytest.raises(DataDirError, match="has not finished") as refusal:
                DataDir(data_dir)
            if advice is None:
                (advice,) = commands_in(str(refusal.value))
                run(advice)
                assert not data_dir.exists()
        remove_data_dir(data_dir)
        assert not data_dir.exists()
    assert last_step > 2 * len(FILES) and advice and is_whole(default)


@pytest.mark.parametrize(
    ("directory", "variable", "selection"),
    [
        ("kubus", "", ""),
        ("kubus", "KUBUS_NAME", " --name default"),
        ("kubus-clusters/dev", "", " --name dev"),
        ("ada/kubus-clusters/dev", "", " --data-dir {top}/ada/kubus-clusters/dev"),
        ("a drill", "", " --data-dir '{top}/a drill'"),
    ],
)
def test_a_suggested_command_selects_its_cluster(tmp_path, monkeypatch, directory, variable, selection):
    if variable:
        monkeypatch.setenv(variable, "other")
    output = run(f"kubus status --data-dir '{tmp_path / directory}'", status=3)
    assert commands_in(output) == ["kubus up" + selection.format(top=tmp_path)]


def test_kubectl_gets_the_kubeconfig_and_other_machines_get_no_local_path(tmp_path):
    (tmp_path / "kubeconfig").touch()
    assert commands_in(address_cluster("`kubectl delete node w1`, `kubus shell curl x`", tmp_path)) == [
        f"kubectl delete node w1 --kubeconfig {tmp_path}/kubeconfig",
        f"kubus shell --data-dir {tmp_path} curl x",
    ]
    unchanged = "`kubus member reset` on m2, `kubus down` there, `kubus list`, `kubus up --name x`"
    assert address_cluster(unchanged, tmp_path) == unchanged


def test_a_link_to_a_missing_data_directory_is_reported(tmp_path):
    (tmp_path / "kubus").symlink_to(tmp_path / "disk")
    assert "Nothing to purge" in run("kubus down --purge")
    with pytest.raises(DataDirError, match=f"is a link to {tmp_path}/disk, which does not exist"):
        DataDir(tmp_path / "kubus")
