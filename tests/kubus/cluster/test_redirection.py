"""Directing programs to one cluster. tests/containers/e2e/test_own_cluster.py runs whole suites."""

import contextlib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from kubus.cluster.redirection import namespace, other_clusters
from kubus.cluster.redirection import variables as client_variables
from kubus.cluster.redirection.redirection import OtherClusterError, Redirection, Scope, lasting_redirection
from kubus.cluster.redirection.variables import KUBECONFIG_VARIABLES, redirected, users_search_path
from kubus.runtime.system import outside_commands
from tests.support.real_tier import need_real

UNRELATED = {"KUBERNETES_VERSION": "1.33", "USE_KUBECONFIG": "true", "DOCKER_CONTEXT": "own", "HELM_DEBUG": "1"}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (UNRELATED, UNRELATED),
        ({"KUBECONFIG": "a:b", "HELM_KUBETOKEN": "t", "K8S_AUTH_HOST": "h", "KUBE_CONFIG_PATHS": "a"}, {}),
        ({"HELM_KUBECONTEXT": "own", "E2E_KUBECONFIG": __file__}, {"HELM_KUBECONTEXT": "new", "E2E_KUBECONFIG": "/k"}),
        (
            {"https_proxy": "p", "NO_PROXY": "a"},
            {"https_proxy": "p", "NO_PROXY": "a,127.0.0.1,localhost", "no_proxy": "a,127.0.0.1,localhost"},
        ),
        ({"HTTPS_PROXY": "p", "no_proxy": "*"}, {"HTTPS_PROXY": "p", "NO_PROXY": "*", "no_proxy": "*"}),
    ],
)
def test_only_the_settings_of_another_cluster_change(before: dict[str, str], after: dict[str, str], monkeypatch):
    monkeypatch.setattr(client_variables, "_read_context", lambda kubeconfig: "new")
    assert redirected(before, Path("/k")) == after | dict.fromkeys(KUBECONFIG_VARIABLES, "/k")


@pytest.mark.parametrize(
    ("variables", "search_path"),
    [
        ({"UV": "uv"}, "/bin"),
        ({"UV": "uv", "VIRTUAL_ENV": "/project"}, "/bin"),
        ({"UV": "uv", "VIRTUAL_ENV": "/tool"}, "/tool/bin:/bin"),
        ({}, "/tool/bin:/bin"),
    ],
)
def test_only_the_directory_of_uvx_leaves_the_path(variables: dict[str, str], search_path: str, monkeypatch):
    monkeypatch.setattr(sys, "prefix", "/tool")
    assert users_search_path({"PATH": "/tool/bin:/bin", **variables}) == search_path


OWN, LOCAL, REMOTE = "https://127.0.0.1:6443", "https://localhost:7443", "https://production.invalid"


def write_kubeconfig(path: Path, *servers: str, current: str = "0") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    clusters = [{"name": str(number), "cluster": {"server": server}} for number, server in enumerate(servers)]
    contexts = [{"name": each["name"], "context": {"cluster": each["name"]}} for each in clusters]
    path.write_text(json.dumps({"current-context": current, "clusters": clusters, "contexts": contexts}))


@pytest.fixture
def home(tmp_path: Path, monkeypatch) -> Path:
    """The home of a user who has no kubeconfig yet."""
    (home := tmp_path / "home").mkdir()
    for name in [name for name in os.environ if "KUBE" in name or name.startswith("KUBUS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("KUBUS_DATA_HOME", str(tmp_path / "data"))
    monkeypatch.setattr(other_clusters, "account_homes", lambda environment: [home])
    monkeypatch.setattr(other_clusters, "SYSTEM_KUBECONFIGS", ())
    monkeypatch.setattr(other_clusters, "SERVICE_ACCOUNT_DIR", tmp_path / "account")
    return home


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    write_kubeconfig(tmp_path / "cluster/kubeconfig", OWN)
    return tmp_path / "cluster"


@pytest.mark.parametrize("servers", [None, [], [OWN]])
def test_without_another_cluster_nothing_is_hidden(home: Path, data_dir: Path, servers):
    if servers is not None:
        write_kubeconfig(home / ".kube/config", *servers)
    environment, enter = Redirection(data_dir, Scope.COMMAND).launch()
    assert (environment["HOME"], environment["KUBECONFIG"], enter) == (str(home), str(data_dir / "kubeconfig"), None)


@pytest.mark.parametrize(("servers", "current"), [([LOCAL], "0"), ([LOCAL, REMOTE], "0"), ([REMOTE], "")])
def test_the_stand_in_for_the_home_lacks_only_the_kubeconfigs(home: Path, data_dir: Path, servers, current):
    write_kubeconfig(home / ".kube/config", *servers, current=current)
    (home / ".gitconfig").write_text("own")
    redirection = Redirection(data_dir, Scope.ENVIRONMENT)
    stand_in = Path(redirection.launch().environment["HOME"])
    assert (stand_in / ".gitconfig").read_text() == "own"
    assert (stand_in / ".kube/config").samefile(data_dir / "kubeconfig")
    (stand_in / "report").write_text("new")
    redirection.close()
    assert (home / "report").read_text() == "new" and (home / ".gitconfig").read_text() == "own"
    assert not stand_in.exists() and (home / ".kube/config").exists()


def test_nothing_is_lost_if_a_program_replaces_an_entry_of_its_home(home: Path, data_dir: Path, capsys):
    write_kubeconfig(home / ".kube/config", LOCAL)
    (home / "backup").mkdir()
    for name, text in {"db": "old", "backup/db": "only copy", "db.replaced-1": "older"}.items():
        (home / name).write_text(text)
    redirection = Redirection(data_dir, Scope.ENVIRONMENT)
    stand_in = Path(redirection.launch().environment["HOME"])
    (stand_in / "backup/db").replace(stand_in / "db")
    redirection.close()
    assert [path.read_text() for path in sorted(home.glob("db*"))] == ["only copy", "older", "old"]
    assert f"{home}/db.replaced-2" in capsys.readouterr().err


@pytest.fixture
def temporary(tmp_path: Path, monkeypatch) -> Path:
    (temporary := tmp_path / "tmp").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(temporary))
    return temporary


@pytest.mark.parametrize("scope", [Scope.ENVIRONMENT, Scope.COMMAND])
@pytest.mark.parametrize("name", [".kube/keys/only-copy", ".kube/config", "report"])
def test_files_that_cannot_go_to_the_home_are_kept(home, data_dir, temporary, scope, name, monkeypatch, capsys):
    write_kubeconfig(home / ".kube/config", LOCAL)
    monkeypatch.setattr(namespace, "can_enter", lambda covers: True)
    monkeypatch.setattr(outside_commands, "serving", lambda *_: contextlib.nullcontext({}))
    monkeypatch.setattr(os, "access", lambda path, mode: mode != os.W_OK)
    redirection = Redirection(data_dir, scope)
    (file := next(temporary.glob("*/home")) / name).parent.mkdir(exist_ok=True)
    file.unlink(missing_ok=True)
    file.write_text("data")
    redirection.close()
    (kept,) = temporary.iterdir()
    assert (kept / name).read_text() == "data" and str(kept) in capsys.readouterr().err
    assert list(home.rglob("*")) == [home / ".kube", home / ".kube/config"]
    assert LOCAL in (home / ".kube/config").read_text()


@pytest.mark.parametrize(
    ("name", "is_kept"),
    [
        ("cache/discovery/127.0.0.1_6443/servergroups.json", False),
        ("cache/discovery/127.0.0.1_6443/v1/serverresources.json", False),
        ("cache/discovery/127.0.0.1_6443/apps/v1/serverresources.json.40213", False),
        (f"cache/http/{'0a' * 32}", False),
        ("cache/http/.diskv-temp/40213", False),
        (f"http-cache/{'0a' * 16}", False),
        ("cache/report.json", True),
        ("cache/oidc-login/token", True),
        ("cache/discovery/127.0.0.1_6443/notes.json", True),
        ("cache/http/page.html", True),
        ("http-cache/results", True),
    ],
)
def test_only_the_cache_entries_of_kubectl_are_deleted(home, data_dir, temporary, name, is_kept, capsys):
    write_kubeconfig(home / ".kube/config", LOCAL)
    redirection = Redirection(data_dir, Scope.ENVIRONMENT)
    write_kubeconfig(Path(redirection.launch().environment["HOME"], ".kube", name))
    redirection.close()
    assert [(kept / ".kube" / name).is_file() for kept in temporary.iterdir()] == ([True] if is_kept else [])
    assert (str(temporary) in capsys.readouterr().err) == is_kept


def test_a_lasting_redirection_follows_the_users_kubeconfigs(home: Path, data_dir: Path, temporary: Path, monkeypatch):
    monkeypatch.setattr(namespace, "can_enter", lambda covers: False)
    assert lasting_redirection(data_dir, Scope.COMMAND).launch().environment["HOME"] == str(home)
    write_kubeconfig(home / ".kube/config", LOCAL)
    hiding = lasting_redirection(data_dir, Scope.COMMAND)
    assert hiding is lasting_redirection(data_dir, Scope.COMMAND)
    assert Path(hiding.launch().environment["HOME"]).is_relative_to(temporary)
    write_kubeconfig(home / ".kube/config", REMOTE)
    with pytest.raises(OtherClusterError):
        lasting_redirection(data_dir, Scope.COMMAND)
    stand_in = Path(hiding.launch().environment["HOME"])
    shutil.rmtree(data_dir)
    lasting_redirection(None, Scope.ENVIRONMENT, hides=False).close()
    assert not stand_in.exists()


@pytest.mark.parametrize("scope", Scope)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_remote_cluster_that_cannot_be_hidden_is_refused(home: Path, data_dir: Path, scope, encoding, monkeypatch):
    monkeypatch.setattr(namespace, "can_enter", lambda covers: False)
    write_kubeconfig(path := home / ".kube/config", REMOTE)
    path.write_text(path.read_text(), encoding)
    with pytest.raises(
        OtherClusterError, match=f"(?s){path}.*unset current-context --kubeconfig {path}.*KUBUS_HIDE_KUBECONFIGS=0"
    ):
        Redirection(data_dir, scope)
    monkeypatch.setenv("KUBUS_HIDE_KUBECONFIGS", "0")
    assert Redirection(data_dir, scope).launch().environment["HOME"] == str(home)


def test_a_variable_endangers_only_a_process_that_may_have_read_it(home: Path, data_dir: Path, monkeypatch):
    write_kubeconfig(home / "selection", current="0")
    write_kubeconfig(home / "definition", REMOTE, current="other")
    monkeypatch.setenv("KUBECONFIG", f"{home}/selection:{home}/definition")
    assert Redirection(data_dir, Scope.ENVIRONMENT).launch().environment["KUBECONFIG"] == str(data_dir / "kubeconfig")
    with pytest.raises(OtherClusterError, match=f"context '0' of {home}/selection"):
        Redirection(data_dir, Scope.PROCESS)


def test_a_misspelled_value_of_the_variable_is_an_error(home: Path, data_dir: Path, monkeypatch):
    monkeypatch.setenv("KUBUS_HIDE_KUBECONFIGS", "no")
    with pytest.raises(OtherClusterError, match="must be 0 or 1"):
        Redirection(data_dir, Scope.COMMAND)


@pytest.mark.real
@pytest.mark.parametrize("is_requested", [False, True])
def test_a_command_finds_its_cluster_at_the_absolute_path(home: Path, data_dir: Path, is_requested: bool):
    need_real()
    if not is_requested:
        write_kubeconfig(home / ".kube/config", REMOTE)
    redirection = Redirection(data_dir, Scope.COMMAND, hides=is_requested or None)
    environment, enter = redirection.launch()
    assert OWN in subprocess.check_output(["cat", home / ".kube/config"], env=environment, preexec_fn=enter, text=True)
