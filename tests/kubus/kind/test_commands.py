"""The commands of `kubus kind` that need no running cluster. tests/containers/e2e/test_kind.py covers the others."""

import os
import signal
import subprocess
import time
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner, Result

from kubus.cli.program import kind_lifecycle
from kubus.cli.root import kubus
from kubus.cluster import named_clusters
from kubus.cluster.keys import kubeconfig, user_kubeconfig
from kubus.cluster.keys.generation import prepare_keys
from kubus.cluster.machine import kubectl, runtime_choice
from kubus.cluster.up.plan import load_cluster
from kubus.cluster.up.records import running_config, write_config_records
from kubus.kind import SUITE_VARIABLE, KindError, clusters, real_kind, schema, suite, translation
from kubus.runtime.config import ConfigError
from kubus.runtime.supervisor.datadir import DataDir
from tests.support.pages import examples, words_of

OTHER_KUBECONFIG = """
clusters: [{name: work, cluster: {server: 'https://work.example'}}]
users: [{name: work, user: {token: secret}}]
contexts: [{name: work, context: {cluster: work, user: work}}]
current-context: work
"""


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBUS_DATA_HOME", str(tmp_path))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    monkeypatch.delenv("KIND_CLUSTER_NAME", raising=False)
    monkeypatch.setattr(real_kind, "find_program", lambda name: None)  # the machine's own engines are never asked


def kind(line: str, status: int = 0, **options) -> Result:
    result = CliRunner().invoke(kubus, ["kind", *line.split()], catch_exceptions=False, **options)
    assert result.exit_code == status, result.output
    return result


def stopped_cluster(name: str, data_dir: Path | None = None) -> Path:
    data_dir = data_dir or clusters.data_dir_of(name)
    DataDir(data_dir).close()
    write_config_records(data_dir, translation.translate(schema.DEFAULT_CLUSTER, name, "", {}).loaded.value, ())
    return data_dir


@pytest.mark.parametrize(
    ("line", "status", "message"),
    [
        ("get clusters", 0, "No kind clusters found."),
        ("get nodes", 0, 'No kind nodes found for cluster "kind".'),
        ("-v 3 --name a get nodes", 0, '"a"'),
        ("get nodes -n=a -v=3 -A=false", 0, '"a"'),
        ("get nodes -A", 0, "any cluster"),
        ("delete cluster", 0, 'Deleting cluster "kind" ...'),
        ("delete clusters a b", 0, 'Deleted clusters: ["a" "b"]'),
        ("delete clusters", 1, "ERROR: no cluster names provided"),
        ("delete cluster -n ../kubus", 1, "not a valid cluster name"),
        ("get kubeconfig", 1, "could not locate any control plane nodes"),
        ("get kubeconfig --internal", 1, "apiServerAddress"),
        ("export logs", 1, 'unknown cluster "kind"'),
        ("load docker-image a", 1, 'no nodes found for cluster "kind"'),
        ("create", 1, "ERROR"),
        ("create cluster --wait 5", 1, "not a duration"),
        ("create cluster --unknown", 1, "--unknown"),
        ("create cluster --config absent", 1, "failed to create cluster: absent: No such file"),
        ("create cluster --image kindest/node:v1.20.0", 1, "use one of"),
        ("build node-image", 1, "--image"),
    ],
)
def test_messages_go_to_standard_error_unless_quiet(line: str, status: int, message: str):
    result = kind(line, status)
    assert message in result.stderr and result.stdout == ""
    assert kind(f"{line} -q", status).output == kind(f"--quiet {line}", status).output == ""
    assert os.listdir() == []


def test_version_has_the_fields_that_scripts_read():
    program, version, _, _ = kind("version").stdout.split()
    assert (program, version) == ("kind", f"v{kind('version -q').stdout.strip()}")
    assert kind("--version").stdout == f"kind version {version[1:]}\n"


def test_the_flag_overrides_the_variable_which_overrides_the_config():
    def name(flags: str, **variables: str) -> str:
        config = "{kind: Cluster, apiVersion: kind.x-k8s.io/v1alpha4, name: file}"
        return yaml.safe_load(kind(f"convert --config - {flags}", input=config, env=variables).stdout)["kind_name"]

    assert [name(""), name("", KIND_CLUSTER_NAME="a"), name("-n b", KIND_CLUSTER_NAME="a")] == ["file", "a", "b"]


def test_only_own_clusters_are_listed_and_deleted():
    names = ["a-name-that-is-too-long-for-kubus", "v1-33", "v1.33"]
    for name in names:
        stopped_cluster(name)
    copy = stopped_cluster("v1-33", named_clusters.data_dir_for("kind-copy"))
    assert kind("get clusters").stdout.split() == names
    assert kind("get nodes -A").stdout.split() == [f"{name}-control-plane" for name in names]
    assert 'unknown node: "w1"' in kind("load docker-image a -n v1.33 --nodes w1", 1).stderr
    assert "already exist" in kind("create cluster -n copy", 1).stderr
    assert "did not create" in kind("delete cluster -n copy", 1).stderr
    assert kubeconfig.context_name(copy, running_config(copy)) == "kubus-kind-copy"


@pytest.mark.processes
@pytest.mark.parametrize(("flag", "variables"), [("--name=", {}), ("", {"KIND_CLUSTER_NAME": ""})])
def test_an_empty_name_deletes_only_a_cluster_that_was_created_with_one(monkeypatch, flag, variables):
    monkeypatch.setattr(kind_lifecycle, "uses_containers", lambda: False)
    monkeypatch.setattr(kind_lifecycle, "create_cluster", lambda name, *_, **__: stopped_cluster(name))
    kind(f"delete cluster {flag}", env=variables)
    kind("create cluster")
    assert "the name is empty" in kind(f"delete cluster {flag}", 1, env=variables).stderr
    assert kind("get clusters").stdout == "kind\n"
    kind("delete cluster")
    kind(f"create cluster {flag}", env=variables)
    kind(f"delete cluster {flag}", env=variables)
    assert kind("get clusters").stdout == ""


def test_an_export_keeps_the_users_entries_and_files():
    data_dir = stopped_cluster("a")
    prepare_keys(data_dir, running_config(data_dir), ())
    Path("config").write_text(OTHER_KUBECONFIG)
    kind("export kubeconfig -n a")
    merged = yaml.safe_load(Path("config").read_text())
    assert merged["current-context"] == "kind-a"
    for section in ("clusters", "users", "contexts"):
        assert [entry["name"] for entry in merged[section]] == ["work", "kind-a"]

    (data_dir / "logs/supervisor.log").write_text("log")
    for file, content, line in (
        ("notes", "mine", "export kubeconfig -n a --kubeconfig notes"),
        ("config", OTHER_KUBECONFIG.replace("work", "kind-a"), "export kubeconfig -n a"),
        ("supervisor.log", "mine", "export logs -n a ."),
        ("kind", "mine", "install ."),
    ):
        Path(file).write_text(content)
        kind(line, 1)
        assert Path(file).read_text() == content
    for _ in range(2):
        kind("export logs -n a logs")
        kind("install bin")
    assert Path("logs/supervisor.log").read_text() == "log" and os.access("bin/kind", os.X_OK)


@pytest.mark.processes
def test_nodes_are_never_simulated_and_only_retain_keeps_a_failed_cluster(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(runtime_choice, "why_real_nodes_cannot_run", lambda *_: "real nodes need containerd")
    kind("create cluster", 1)
    assert os.listdir() == []
    kind("create cluster --retain", 1)
    assert clusters.exists("kind")
    kind("delete cluster")
    assert os.listdir() == []


def test_a_name_is_free_again_if_its_creation_was_killed_before_the_start():
    with clusters.claim("a"):
        assert "already exist" in kind("create cluster -n a", 1).stderr
    supervisor = DataDir(clusters.data_dir_of("a"))
    assert "already exist" in kind("create cluster -n a", 1).stderr
    supervisor.close()
    with clusters.claim("a"):
        (clusters.data_dir_of("a") / "actors/state@m1").mkdir(parents=True)
    assert "already exist" in kind("create cluster -n a", 1).stderr


def test_a_directory_with_the_users_files_is_not_claimed():
    (data_dir := clusters.data_dir_of("a")).mkdir(parents=True)
    (data_dir / "notes").touch()
    with pytest.raises(KindError, match="already exist"), clusters.claim("a"):
        pass
    assert os.listdir(data_dir) == ["notes"]


@pytest.mark.processes
def test_sigterm_stops_the_start_and_deletes_the_cluster(monkeypatch: pytest.MonkeyPatch):
    def start(*_) -> None:
        stopped_cluster("kind")
        os.kill(os.getppid(), signal.SIGTERM)
        signal.pause()

    monkeypatch.setattr(kind_lifecycle, "_start", start)
    kind("create cluster", 130)
    assert not clusters.exists("kind")


def test_deletion_frees_the_name_of_a_cluster_that_kind_left_in_the_kubeconfig():
    document, stale = (yaml.safe_load(OTHER_KUBECONFIG.replace("work", name)) for name in ("work", "kind-a"))
    both = stale | {section: document[section] + stale[section] for section in ("clusters", "users", "contexts")}
    Path("config").write_text(content := yaml.safe_dump(both))
    kind("delete cluster -n b")
    kind("delete cluster -n a --kubeconfig absent")
    assert Path("config").read_text() == content
    assert "Removing the entries kind-a" in kind("delete cluster -n a").stderr
    assert yaml.safe_load(Path("config").read_text()) == document | {"current-context": ""}
    assert os.listdir() == ["config"]


@pytest.mark.parametrize(("nodes", "is_kept"), [(b"", False), (b"0123abcd\n", True), (None, False)])
def test_deletion_keeps_the_context_of_a_cluster_that_an_engine_has(monkeypatch, nodes, is_kept):
    def list_containers(words, **_):
        assert words[0] == "podman" and "--filter=label=io.x-k8s.kind.cluster=a" in words and "--all" in words
        if nodes is None:
            raise subprocess.CalledProcessError(1, words)
        return subprocess.CompletedProcess(words, 0, nodes)

    monkeypatch.setattr(real_kind, "find_program", {"podman": "podman"}.get)
    monkeypatch.setattr(subprocess, "run", list_containers)
    Path("config").write_text(content := OTHER_KUBECONFIG.replace("work", "kind-a"))
    assert ("Keeping the entries kind-a" in kind("delete cluster -n a").stderr) == is_kept
    assert (Path("config").read_text() == content) == is_kept
    assert bool(real_kind.why_cluster_may_exist("a", is_silence_enough=False)) == (nodes != b"")  # as `create` asks


def test_the_directory_for_registries_gets_no_warning():
    patch = "[plugins.'io.containerd.grpc.v1.cri'.registry]\nconfig_path = '/etc/containerd/certs.d'"
    config = yaml.safe_dump(
        {"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4", "containerdConfigPatches": [patch]}
    )
    result = kind("convert --config -", input=config)
    assert result.exit_code == 0 and "config_path" not in result.stderr


def test_deletion_keeps_the_context_of_a_namesake_in_another_data_home():
    data_dir = stopped_cluster("a")
    prepare_keys(data_dir, running_config(data_dir), ())
    kind("export kubeconfig -n a")
    kind("delete cluster -n a", env={"KUBUS_DATA_HOME": "other"})
    assert yaml.safe_load(Path("config").read_text())["current-context"] == "kind-a"


def test_the_kubeconfig_is_read_and_written_under_the_lock_of_kubectl(monkeypatch: pytest.MonkeyPatch):
    def finish_edit(_: float) -> None:
        Path("config").write_text(OTHER_KUBECONFIG)
        lock.unlink()

    data_dir, lock = stopped_cluster("a"), Path("config.lock")
    prepare_keys(data_dir, running_config(data_dir), ())
    lock.touch()
    with monkeypatch.context() as patch:
        patch.setattr(user_kubeconfig, "LOCK_FILE_TIMEOUT_S", 0)
        assert "config.lock exists" in kind("export kubeconfig -n a", 1).stderr
    assert lock.exists() and not Path("config").exists()
    monkeypatch.setattr(time, "sleep", finish_edit)
    kind("export kubeconfig -n a")
    assert [user["name"] for user in yaml.safe_load(Path("config").read_text())["users"]] == ["work", "kind-a"]
    assert not os.path.lexists(lock)


def test_the_lock_of_a_killed_command_stops_kubectl_but_not_the_next_command():
    data_dir, lock = stopped_cluster("a"), Path("config.lock")
    prepare_keys(data_dir, running_config(data_dir), ())
    user_kubeconfig._create_lock_file(lock)
    with pytest.raises(FileExistsError):
        os.open(lock, os.O_CREAT | os.O_EXCL)  # as client-go does
    kind("export kubeconfig -n a")
    assert "kind-a" in Path("config").read_text() and not os.path.lexists(lock)


def test_up_recognizes_the_configs_of_kind_and_k3d():
    Path("k3d.yaml").write_text("{apiVersion: k3d.io/v1alpha5, kind: Simple, agents: 2}")
    with pytest.raises(ConfigError, match="k3d config; use --nodes"):
        load_cluster(Path("k3d.yaml"))
    Path("kind.yaml").write_text("{kind: Cluster, apiVersion: kind.x-k8s.io/v1alpha4}")
    with pytest.raises(ConfigError, match="kubus kind create cluster --config"):
        load_cluster(Path("kind.yaml"))
    Path("kubus.yaml").write_text(kind("convert --config kind.yaml").stdout)
    assert "kind-control-plane" in load_cluster(Path("kubus.yaml")).value.nodes


@pytest.mark.processes
def test_a_missing_program_is_installed_without_starting_another_cluster(monkeypatch: pytest.MonkeyPatch, capfd):
    def obstacle(install_missing: bool, _) -> str:
        return "" if install_missing else "run `kubus up --install-missing`"

    installations = []
    monkeypatch.setattr(runtime_choice, "why_real_nodes_cannot_run", obstacle)
    monkeypatch.setattr(kubectl, "install_if_missing", installations.append)
    with pytest.raises(SystemExit):
        kubus.main(["kind", "create", "cluster"])
    kind(capfd.readouterr().err.split("`")[1].removeprefix("kubus kind"))
    assert installations and os.listdir() == ["DIRECTORY"]


@pytest.fixture
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The stopped cluster of a run, beside the user's cluster `dev` and the cluster `left` of an earlier run."""
    stopped_cluster("dev")
    monkeypatch.setenv(SUITE_VARIABLE, str(tmp_path / "earlier"))
    suite.record_creation(stopped_cluster("left"))
    monkeypatch.setenv(SUITE_VARIABLE, str(tmp_path / "run"))
    return stopped_cluster("run", tmp_path / "run")


def test_inside_a_run_every_name_selects_its_cluster_until_the_suite_creates_one(temporary: Path):
    assert kind("get clusters").stdout == "kind\n"
    assert kind("get clusters", env={"KIND_CLUSTER_NAME": "e2e"}).stdout == "e2e\n"
    for name in ("kind", "dev", "left", "new"):
        assert kind(f"get nodes --name {name}").stdout == "run-control-plane\n"
    suite.record_creation(stopped_cluster("new"))
    assert kind("get clusters").stdout == "kind\nnew\n"
    assert kind("get nodes --name new").stdout == "new-control-plane\n"


def test_inside_a_run_the_user_s_cluster_is_not_deleted(temporary: Path, monkeypatch: pytest.MonkeyPatch):
    deleted: list[str] = []
    monkeypatch.setattr(kind_lifecycle, "delete_cluster", lambda name, _: deleted.append(name))
    assert "Nothing was deleted" in kind("delete cluster --name dev").output
    kind("delete clusters dev left")
    assert deleted == ["left"]


@pytest.mark.parametrize("image", ["kindest/node:v1.25.3", "kindest/node@sha256:0123"])
def test_a_version_among_the_settings_replaces_an_unusable_image(image: str):
    assert "set kubernetes_version in the file that $KUBUS_KIND_SETTINGS" in kind(f"convert --image {image}", 1).output
    (recipe,) = examples("kind.md", "Old Kubernetes versions")
    echo, _, convert = recipe.splitlines()
    Path("kubus.yaml").write_text(words_of(echo)[0])
    output = kind(" ".join([*words_of(convert)[1:-1], image]), env={"KUBUS_KIND_SETTINGS": "kubus.yaml"}).output
    assert f"{image} has no effect" in output and "kubernetes_version: '1.32'" in output


def test_set_overrides_the_file_of_settings():
    Path("kubus.yaml").write_text("{resource_metrics: true, ingress_controller: true}")
    output = kind('convert --set {"resource_metrics":false}', env={"KUBUS_KIND_SETTINGS": "kubus.yaml"}).stdout
    assert "resource_metrics: false" in output and "ingress_controller: true" in output
    for text, message in (("a=b", "expected a map"), ("{", "--set"), ('{"kubernetes_version":"1.2"}', "not supported")):
        assert message in kind(f"convert --set {text}", 1).output
