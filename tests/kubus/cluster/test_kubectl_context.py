"""A command that names no cluster works on that of kubectl's current context."""

import json
import os
import shutil
from datetime import UTC, datetime
from pathlib import Path

import click
import pytest
import yaml
from click.testing import CliRunner

import kubus
from kubus.api.certificate_fields import CA_NAME
from kubus.cli import kubectl_context
from kubus.cli.root import kubus as kubus_command
from kubus.cluster.keys import pki
from kubus.cluster.keys.kubeconfig import build_kubeconfig
from kubus.cluster.keys.pki_files import PkiPaths
from kubus.cluster.named_clusters import address_cluster, data_dir_for, implied_data_dir
from kubus.runtime.user_files import documents

FOREIGN = """\
clusters:
- cluster:
    server: https://prod.invalid
  name: prod
contexts:
- context:
    cluster: prod
  name: prod
current-context: prod
"""


def create(data_dir: Path, port: int, like: Path | None = None) -> Path:
    """Return the kubeconfig of a new, stopped cluster."""
    (data_dir / "pki").mkdir(parents=True)
    for name in ("kubus-data-dir", "pki/admin.crt", "pki/admin.key"):
        (data_dir / name).write_text("x")
    if like:
        shutil.copy(like / "pki/ca.crt", data_dir / "pki")
    else:
        pki._ensure_ca(PkiPaths(data_dir / "pki"), "ca", CA_NAME, pki.RenewalOptions(datetime.now(UTC)))
    text = build_kubeconfig(PkiPaths(data_dir / "pki"), f"https://127.0.0.1:{port}", f"kubus-{data_dir.name}")
    (data_dir / "kubeconfig").write_text(text)
    return data_dir / "kubeconfig"


@pytest.fixture
def blog(tmp_path, monkeypatch) -> Path:
    """There is also a default cluster, but kubectl works on this one."""
    monkeypatch.setenv("KUBUS_DATA_HOME", str(tmp_path))
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("KUBUS_DATA_DIR", "KUBUS_NAME"):
        monkeypatch.delenv(name, raising=False)
    create(data_dir_for("default"), 1)
    monkeypatch.setenv("KUBECONFIG", str(create(data_dir_for("blog"), 2)))
    return data_dir_for("blog")


def run(words: str, **variables: str) -> tuple[int, str]:
    result = CliRunner().invoke(kubus_command, words.split(), env=variables)
    return result.exit_code, result.output


def test_commands_and_the_client_follow_kubectl_unless_a_cluster_is_named(blog):
    assert f"is running in {blog}; run `kubus up --name blog`" in run("problems")[1]
    with pytest.raises(kubus.NotRunning, match="kubus-clusters/blog"):
        kubus.connect()
    for output in (run("problems --name default")[1], run("problems", KUBUS_NAME="default")[1]):
        assert "run `kubus up --name default`" in output and "blog" not in output
    assert address_cluster("`kubus status`", data_dir_for("default")) == "`kubus status --name default`"


@pytest.mark.parametrize(
    "words", ["down --purge --yes", "stop", "kill state", "node remove w1", "image prune", "chaos"]
)
def test_a_command_that_stops_or_deletes_asks_for_the_name(blog, words):
    status, output = run(words)
    assert status == 2 and "--name blog for that cluster, or --name default" in output
    assert "--name default for" not in run("down", KUBECONFIG=str(data_dir_for("default") / "kubeconfig"))[1]


def test_every_command_that_sounds_destructive_asks():
    def names(group: click.Group, prefix: str = "") -> list[str]:
        found = {prefix + name: group.get_command(None, name) for name in group.list_commands(None)}
        inner = [each for name, one in found.items() if isinstance(one, click.Group) for each in names(one, f"{name} ")]
        return [name for name, one in found.items() if any(each.name == "data_dir" for each in one.params)] + inner

    verbs = {"stop", "remove", "delete", "prune", "clear", "reset", "restore", "revoke", "uninstall", "drain"}
    commands = set(names(kubus_command))
    assert {name for name in commands if name.split()[-1] in verbs} <= kubectl_context.STOPPING_OR_DELETING <= commands


def test_up_follows_only_to_resume_a_stopped_cluster(blog, monkeypatch):
    default = data_dir_for("default")
    assert kubectl_context.choose_data_dir("up", {"detach"}, default)[0] == blog
    assert kubectl_context.choose_data_dir("up", {"detach", "config"}, default)[0] == default
    monkeypatch.setattr(kubectl_context, "lock_holder_pid", lambda data_dir: 1)
    assert kubectl_context.choose_data_dir("up", {"detach"}, default)[0] == default


@pytest.mark.parametrize(
    "dump",
    [
        yaml.safe_dump,
        json.dumps,
        lambda document: yaml.safe_dump(document, default_flow_style=True),
        lambda document: yaml.safe_dump(document, default_style="'"),
        lambda document: yaml.safe_dump(document, sort_keys=False, indent=4),
        lambda document: yaml.safe_dump(document).replace("\n", "\r\n"),
        lambda document: yaml.safe_dump(document).replace("name: mine\n", "name: mine  # a comment\n"),
    ],
)
def test_a_renamed_copy_in_any_layout_is_recognized(blog, tmp_path, monkeypatch, dump):
    document = yaml.safe_load((blog / "kubeconfig").read_text().replace("kubus-blog", "mine"))
    for section, entries in yaml.safe_load(FOREIGN.replace("current-context: prod", "")).items():
        document[section] = [*entries, *document[section], entries[0] | {"name": "mine-too"}]
    (tmp_path / ".kube").mkdir()
    (tmp_path / ".kube/config").write_text(dump(document))
    monkeypatch.delenv("KUBECONFIG")
    assert implied_data_dir() == blog


def test_status_reads_the_kubeconfig_only_if_there_is_a_choice(blog, monkeypatch):
    default = data_dir_for("default")
    assert kubectl_context.choose_data_dir("status", set(), default)[0] == blog
    shutil.rmtree(blog)
    monkeypatch.setenv("KUBECONFIG", str(default / "kubeconfig"))
    monkeypatch.setattr(documents, "parse_document", None)
    assert kubectl_context.choose_data_dir("status", set(), default) == (default, "")


def test_the_first_file_with_a_value_wins(blog, tmp_path, monkeypatch):
    files = {"foreign": FOREIGN, "choice": "current-context: kubus-blog\n", "unset": 'a: b\ncurrent-context: ""\n'}
    for name, text in (files | {"broken": "{[", "list": "- current-context: a"}).items():
        (tmp_path / name).write_text(text)

    def follows(*names: str) -> bool:
        monkeypatch.setenv(
            "KUBECONFIG", os.pathsep.join(str(tmp_path / name) for name in (*names, blog / "kubeconfig"))
        )
        return implied_data_dir() == blog

    assert follows("missing", "unset", "broken", "list") and follows("choice", "foreign") and not follows("foreign")
    assert run("down")[0] == 3, "a foreign context is no reason to ask"


def test_the_address_tells_a_restored_cluster_from_its_original(blog, tmp_path, monkeypatch):
    for name in ("a", "z"):
        create(data_dir_for(name), ord(name), like=blog)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "copy"))
    for name in ("a", "blog", "z"):
        shutil.copy(data_dir_for(name) / "kubeconfig", tmp_path / "copy")
        assert implied_data_dir() == data_dir_for(name)


def test_a_cluster_without_a_name_is_found_by_its_own_file(blog, tmp_path, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", str(create(tmp_path / "elsewhere", 3)))
    assert implied_data_dir() == tmp_path / "elsewhere"


@pytest.mark.parametrize("fate", ["deleted", "another user's"])
def test_the_default_cluster_does_not_silently_stand_in_for_another(blog, tmp_path, monkeypatch, fate):
    if fate == "deleted":
        monkeypatch.setenv("KUBECONFIG", str(shutil.copy(blog / "kubeconfig", tmp_path / "copy")))
        shutil.rmtree(blog)
    else:
        monkeypatch.setattr(os, "geteuid", lambda: 4242)
    assert "Using the default cluster, because kubectl's current context kubus-blog" in run("problems")[1]
    assert run("down")[0] == 2


@pytest.mark.parametrize("is_named", [True, False])
def test_the_exported_kubeconfig_of_a_purged_cluster_does_not_select_the_default_one(blog, monkeypatch, is_named):
    purged = blog if is_named else create(blog.parents[1] / "elsewhere", 3).parent
    monkeypatch.setenv("KUBECONFIG", str(purged / "kubeconfig"))
    shutil.rmtree(purged)
    assert "Using the default cluster, because" in run("status")[1]
    status, output = run("down --purge --yes")
    assert status == 2 and "Add --name default" in output
