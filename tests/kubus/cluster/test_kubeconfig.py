"""`kubus kubeconfig` writes and merges without destroying anything that Kubus did not write."""

import stat
import subprocess
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner, Result

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cli import root
from kubus.cluster.keys import kubeconfig, pki, renewal
from kubus.cluster.up import records
from tests.support.pages import examples, words_of

pytestmark = pytest.mark.processes

PRODUCTION = """\
apiVersion: v1
kind: Config
# Ask the platform team for a new token.
clusters:
- name: production
  cluster: {server: "https://production.example#main"}  # behind the VPN
users:
- name: me
  user:
    token: "1e3"
    auth-provider: {name: oidc, config: {expiry: 2020-01-02T03:04:05Z}}
contexts:
- name: production
  context: {cluster: production, user: me, namespace: "no"}
current-context: production
"""


def new_cluster(data_dir: Path, name: str = "kubus") -> Path:
    config = ClusterConfig(name=name, nodes={"m1": NodeConfig(roles=["state", "apiserver"])})
    pki.ensure_pki(data_dir, config)
    records.write_config_records(data_dir, config, ())
    kubeconfig.write(data_dir, config)
    return data_dir


@pytest.fixture
def data_dir(tmp_path, monkeypatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    return new_cluster(tmp_path / "data")


@pytest.fixture
def file(tmp_path) -> Path:
    return tmp_path / "config"


def run(data_dir: Path, *words: str | Path, status: int = 0) -> Result:
    result = CliRunner().invoke(root.kubus, ["kubeconfig", "--data-dir", str(data_dir), *map(str, words)])
    assert result.exit_code == status, result.output
    assert not isinstance(result.exception, Exception), "a traceback"
    return result


def kubectl_config(file: Path, *words: str) -> str:
    return subprocess.check_output(["kubectl", "--kubeconfig", str(file), "config", *words], text=True)


def contexts(file: Path) -> set[str]:
    return set(kubectl_config(file, "get-contexts", "-o", "name").split())


@pytest.mark.parametrize("content", [PRODUCTION.encode(), b"notes", b"[", b"\xff\xfe", b"users: [{name: a, user: 1}]"])
def test_output_refuses_a_foreign_file(data_dir, file, content):
    file.write_bytes(content)
    assert "add --merge" in run(data_dir, "-o", file, status=1).output
    assert file.read_bytes() == content


def test_output_replaces_the_kubeconfig_of_an_earlier_cluster_or_user(data_dir, file, tmp_path):
    run(new_cluster(tmp_path / "earlier"), "--user", "jane", "-o", file)
    kubectl_config(file, "use-context", "kubus")  # rewrites the file in kubectl's own layout
    run(data_dir, "-o", file)
    assert file.read_text() == run(data_dir).output


@pytest.mark.parametrize(
    "words",
    [
        ("set-context", "--current", "--namespace", "web"),
        ("set-context", "mine", "--cluster", "kubus", "--user", "kubus-admin"),
        ("set-credentials", "me", "--token", "t"),
        ("set-cluster", "other", "--server", "https://other.example"),
    ],
)
def test_output_refuses_its_own_file_after_the_user_added_to_it_and_merge_keeps_the_addition(data_dir, file, words):
    run(data_dir, "-o", file)
    kubectl_config(file, *words)
    before = kubectl_config(file, "view", "--raw")
    run(data_dir, "-o", file, status=1)
    run(data_dir, "-o", file, "--merge")
    assert kubectl_config(file, "view", "--raw") == before


def test_merge_keeps_entries_values_comments_and_the_current_context(data_dir, file):
    file.write_text(PRODUCTION)
    before = kubectl_config(file, "view", "--raw", "--minify")
    assert "kubectl config use-context kubus" in run(data_dir, "--merge", "-o", file).output
    assert kubectl_config(file, "view", "--raw", "--minify") == before
    assert contexts(file) == {"production", "kubus"}
    merged = file.read_text()
    assert merged.startswith("# Ask the platform team for a new token.\n# behind the VPN\napiVersion")
    run(data_dir, "--merge", "-o", file)
    assert file.read_text() == merged


def test_merge_updates_a_recreated_cluster_and_keeps_a_second_one(data_dir, file, tmp_path):
    for earlier in (new_cluster(tmp_path / "earlier"), new_cluster(tmp_path / "second", "second"), data_dir):
        run(earlier, "--merge", "-o", file)
    assert contexts(file) == {"kubus", "second"}
    minified = ("view", "--raw", "--minify")
    assert kubectl_config(file, *minified) == kubectl_config(data_dir / "kubeconfig", *minified)
    run(data_dir, "-o", file, status=1)


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (PRODUCTION.replace("- name: production\n  cluster", "- name: kubus\n  cluster"), "different cluster named"),
        (PRODUCTION.replace("- name: production\n  context", "- name: kubus\n  context"), "different context named"),
        (PRODUCTION.replace("name: me", "name: kubus-admin"), "different user named"),
        ("kind: Pod", "not a kubeconfig"),
        ("token: [", "not valid YAML"),
    ],
)
def test_merge_refuses_what_it_would_damage(data_dir, file, content, reason):
    file.write_text(content)
    assert reason in run(data_dir, "--merge", "-o", file, status=1).output
    assert file.read_text() == content


def test_merge_uses_the_file_that_kubectl_would(data_dir, file, tmp_path, monkeypatch):
    file.write_text(PRODUCTION)
    monkeypatch.setenv("KUBECONFIG", f"{tmp_path / 'missing'}:{file}")
    run(data_dir, "--merge")
    assert contexts(file) == {"production", "kubus"}


def test_additions_to_the_data_directory_s_kubeconfig_survive_a_renewal_and_are_not_exported(data_dir):
    own = data_dir / "kubeconfig"
    before = own.read_text()
    kubectl_config(own, "set-credentials", "me", "--token", "private")
    kubectl_config(own, "set-context", "--current", "--namespace", "web")
    assert run(data_dir).output == before
    renewal.renew(data_dir, ["admin"])
    merged, exported = yaml.safe_load(own.read_text()), yaml.safe_load(run(data_dir).output)
    assert merged["users"] == [*exported["users"], {"name": "me", "user": {"token": "private"}}]
    assert exported["users"] != yaml.safe_load(before)["users"]
    assert merged["contexts"][0]["context"]["namespace"] == "web"


def test_a_damaged_kubeconfig_in_the_data_directory_is_saved_and_replaced(data_dir):
    own = data_dir / "kubeconfig"
    before = own.read_text()
    own.write_text("token: [")
    renewal.renew(data_dir)
    assert own.read_text() == before
    assert [path.read_text() for path in data_dir.glob("admin/kubeconfig.saved-*")] == ["token: ["]


def test_the_examples_of_the_page(data_dir, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (example,) = examples("access.md", "Kubeconfigs")
    for line in example.splitlines():
        run(data_dir, *words_of(line)[1:])
    default = tmp_path / ".kube" / "config"
    assert contexts(default) == {"kubus", "jane@kubus"}
    assert yaml.safe_load(default.read_text())["current-context"] == "kubus"
    assert stat.S_IMODE(default.stat().st_mode) == 0o600
    assert contexts(tmp_path / "admin.conf") == {"kubus"}
