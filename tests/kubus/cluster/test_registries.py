"""Validation of the registry settings, and the containerd configuration that results from them."""

import tomllib
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from kubus.api.config import ClusterConfig
from kubus.api.registries import STORED_FILES
from kubus.cli.root import kubus
from kubus.cluster.keys import machine_bundle
from kubus.cluster.keys.generation import prepare_keys
from kubus.cluster.up.plan import load_cluster
from kubus.cluster.up.registries import store_registry_files
from kubus.containerd import registry_logins
from kubus.containerd.paths import containerd_paths
from kubus.containerd.registries import NodeRegistries
from kubus.node.records import ImageAuth
from kubus.runtime.config import ConfigError

pytestmark = pytest.mark.processes

NODES = """
nodes: {m1: {roles: [state, apiserver]}, w1: {roles: [kubelet]}, w2: {roles: [kubelet, proxy], own_network: true}}
"""
MACHINES = "nodes: {m1: {roles: [state, apiserver], address: 192.0.2.1}, w1: {roles: [kubelet], address: 192.0.2.2}}\n"
PRIVATE = "registries: {private.example: {ca_file: ca.pem, username: me, password_file: password}}\n"
PASSWORD = 'p"\\ @:/%\N{KEY}\n[grpc]'
PEM = "-----BEGIN CERTIFICATE-----\n"


def prepare(directory: Path, text: str, nodes: str = NODES) -> ClusterConfig:
    """Load a config, and copy its files into `directory`, which also serves as the data directory."""
    (directory / "password").write_text(f"{PASSWORD}\n")
    (directory / "ca.pem").write_text(PEM)
    (directory / "cluster.yaml").write_text(nodes + text)
    config = load_cluster(directory / "cluster.yaml").value
    store_registry_files(config, directory, print)
    return config


def write_hosts(config: ClusterConfig, node: str, data_dir: Path) -> dict[str, dict]:
    root = data_dir / "certs.d"
    root.mkdir(exist_ok=True)
    NodeRegistries(config, node, data_dir).write_hosts_files(root)
    return {path.parent.name: tomllib.loads(path.read_text()) for path in root.glob("*/hosts.toml")}


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("registries: {../etc: {}}", "expected a lower-case host"),
        ("registries: {'https://a.example': {}}", "expected a lower-case host"),
        ("registries: {'a.example:70000': {}}", "expected a lower-case host"),
        ("registries: {a.example: {mirrors: [b.example]}}", r"mirrors\[0\]: expected an HTTP or HTTPS URL"),
        ("registries: {a.example: {mirrors: ['http://b:port']}}", "expected an HTTP or HTTPS URL"),
        ("registries: {a.example: {username: me}}", "username and password_file must be set together"),
        ("registries: {a.example: {plain_http: true, ca_file: ca.pem}}", "cannot have TLS settings"),
        ("registries: {'*': {insecure_skip_verify: true}}", "only `mirrors`"),
        ("registries: {a.example: {ca_file: missing}}", "registries.a.example.ca_file: .*missing does not exist"),
        ("registries: {a.example: {ca_file: password}}", "is not a PEM file"),
        ("registry_proxy: {url: 'http://me:hunter2@proxy'}", "must not contain credentials"),
        ("registry_proxy: {url: 'http://proxy', no_proxy: ['a, b']}", "expected one host"),
    ],
)
def test_invalid_settings_are_rejected(tmp_path, text, error):
    with pytest.raises(ConfigError, match=error) as raised:
        prepare(tmp_path, text)
    assert "hunter2" not in str(raised.value)


def logins_for(config, data_dir, node: str, image: str) -> list[tuple[str, str, str]]:
    paths = containerd_paths(data_dir, node)
    paths.base_dir.mkdir(parents=True, exist_ok=True)
    registry_logins.save(paths, NodeRegistries(config, node, data_dir).logins())
    return [(auth.server_address, auth.username, auth.password) for auth in registry_logins.for_image(paths, image)]


def test_each_source_of_an_image_gets_only_its_own_login(tmp_path):
    config = prepare(
        tmp_path,
        """registries:
  a.example: {mirrors: ['https://open.example', 'http://localhost:7000'], username: a, password_file: password}
  b.example: {}
  'localhost:7000': {username: mirror, password_file: password}
  '*': {mirrors: ['http://localhost:7000']}
""",
    )
    mirror = ("http://localhost:7000", "mirror", PASSWORD)
    assert logins_for(config, tmp_path, "w1", "a.example/app") == [mirror, ("https://a.example", "a", PASSWORD)]
    assert logins_for(config, tmp_path, "w1", "b.example/app") == []
    assert logins_for(config, tmp_path, "w2", "app") == [("http://localhost:61001", *mirror[1:]), mirror]
    assert logins_for(prepare(tmp_path, ""), tmp_path, "w1", "a.example/app") == []


def test_password_reaches_containerd_unchanged_and_is_not_in_the_config(tmp_path):
    config = prepare(tmp_path, PRIVATE.replace("private.example", "docker.io"))
    assert logins_for(config, tmp_path, "w1", "nginx") == [("https://registry-1.docker.io", "me", PASSWORD)]
    assert b"[grpc]" not in msgspec.json.encode(config) and (tmp_path / STORED_FILES).stat().st_mode & 0o777 == 0o600


def test_only_a_node_with_its_own_network_uses_relays(tmp_path):
    config = prepare(tmp_path, "registry_proxy: {url: 'http://127.0.0.1:3128', username: me, password_file: password}")
    assert write_hosts(config, "w1", tmp_path) == {}
    (hosts,) = write_hosts(config, "w2", tmp_path).values()
    assert (hosts["server"], list(hosts["host"])) == ("http://localhost:5000", ["http://localhost:61001"])
    proxies = [NodeRegistries(config, node, tmp_path).proxy_environment()["HTTPS_PROXY"] for node in ("w1", "w2")]
    login = "me:p%22%5C%20%40%3A%2F%25%F0%9F%94%91%0A%5Bgrpc%5D"
    assert proxies == [f"http://{login}@127.0.0.1:3128", f"http://{login}@127.0.0.1:61000"]


def test_removed_registries_are_deleted_and_the_users_directories_are_kept(tmp_path):
    own = tmp_path / "certs.d" / "localhost:5000" / "hosts.toml"
    own.parent.mkdir(parents=True)
    own.write_text("server = 'mine'")
    assert write_hosts(prepare(tmp_path, PRIVATE), "w2", tmp_path).keys() == {"private.example", "localhost:5000"}
    assert write_hosts(prepare(tmp_path, ""), "w2", tmp_path) == {"localhost:5000": {"server": "mine"}}
    assert not (tmp_path / STORED_FILES).exists()
    with pytest.raises(OSError, match="was not created by Kubus"):
        write_hosts(prepare(tmp_path, "registries: {'localhost:5000': {}}"), "w2", tmp_path)


def test_machine_without_the_files_uses_the_copies_in_its_bundle(tmp_path):
    config, worker, notes = prepare(tmp_path, PRIVATE, MACHINES), tmp_path / "worker", []
    prepare_keys(tmp_path, config, ["m1"])
    bundle = machine_bundle.create_bundle(tmp_path, config, ["w1"])
    (tmp_path / "password").unlink()
    worker.mkdir()
    machine_bundle.unpack_bundle(worker, config, ["w1"], bundle)
    store_registry_files(config, worker, notes.append)
    assert NodeRegistries(config, "w1", worker).logins()["private.example"][-1].password == PASSWORD
    assert len(notes) == 1 and "using the copy" in notes[0]


@pytest.mark.parametrize("runtime", ["containerd_socket: /run/other.sock", "runtime: docker"])
def test_node_with_an_existing_runtime_gets_a_warning(tmp_path, capsys, runtime):
    prepare(tmp_path, PRIVATE, NODES.replace("[kubelet]", f"[kubelet], {runtime}"))
    assert "do not apply to the node w1" in capsys.readouterr().out


def test_service_install_warns_that_the_unit_lacks_the_shells_proxy(tmp_path):
    words = ["service", "install", "--print", "--data-dir", str(tmp_path)]
    assert "registry_proxy" in CliRunner().invoke(kubus, words, env={"HTTPS_PROXY": "http://proxy.example"}).stderr


def secret_servers(config, data_dir, node: str, image: str) -> list[str]:
    """Return the servers that get a Pod's pull Secret, or a build's login."""
    paths = containerd_paths(data_dir, node)
    paths.base_dir.mkdir(parents=True, exist_ok=True)
    registry_logins.save_servers(paths, NodeRegistries(config, node, data_dir).servers())
    return [auth.server_address for auth in registry_logins.for_image(paths, image, ImageAuth("me", "pw"))]


def test_pull_secrets_are_for_the_registry_and_its_relay_but_not_for_mirrors(tmp_path):
    config = prepare(tmp_path, "registries: {docker.io: {mirrors: ['http://cache.example']}}")
    assert secret_servers(config, tmp_path, "w2", "nginx:1") == ["https://registry-1.docker.io"]
    assert secret_servers(config, tmp_path, "w2", "a.example:8443/app:1") == ["https://a.example:8443"]
    assert secret_servers(config, tmp_path, "w1", "localhost:5000/app:1") == ["http://localhost:5000"]
    local = write_hosts(config, "w2", tmp_path)["localhost:5000"]
    assert secret_servers(config, tmp_path, "w2", "localhost:5000/app:1") == [*local["host"], local["server"]]


def test_the_login_of_a_local_registry_is_not_offered_to_its_mirrors_on_localhost(tmp_path):
    mirrors = "{mirrors: ['http://localhost:6000', 'http://cache.example']}"
    config = prepare(tmp_path, f"registries: {{'localhost:5000': {mirrors}, docker.io: {mirrors}}}")
    assert secret_servers(config, tmp_path, "w1", "localhost:5000/app:1") == ["http://localhost:5000"]
    assert secret_servers(config, tmp_path, "w1", "nginx:1") == ["https://registry-1.docker.io"]


def test_files_that_the_user_added_to_a_generated_directory_are_kept(tmp_path):
    config, directory = prepare(tmp_path, PRIVATE), tmp_path / "certs.d" / "private.example"
    hosts = write_hosts(config, "w1", tmp_path)
    (directory / "ca.crt").write_text(PEM)
    assert write_hosts(config, "w1", tmp_path) == hosts
    assert write_hosts(prepare(tmp_path, ""), "w1", tmp_path) == {}
    assert [path.name for path in directory.iterdir()] == ["ca.crt"]


@pytest.mark.parametrize(("path", "is_api_root"), [("", False), ("/v2/", False), ("/cache", False), ("/v2/hub", True)])
def test_a_mirror_with_a_project_path_gets_no_further_v2(tmp_path, path, is_api_root):
    url = f"https://harbor.example{path}"
    config = prepare(tmp_path, f"registries: {{docker.io: {{mirrors: ['{url}']}}}}")
    assert write_hosts(config, "w1", tmp_path)["docker.io"]["host"][url].get("override_path", False) is is_api_root


@pytest.mark.parametrize(
    ("setting", "urls"),
    [
        ("", ["http://localhost:7000", "https://a.localhost:7000"]),
        ("plain_http: true", ["http://localhost:7000", "http://a.localhost:7000"]),
        ("plain_http: false", ["https://a.localhost:7000"]),
        ("ca_file: ca.pem", ["https://a.localhost:7000"]),
    ],
)
def test_a_name_under_localhost_needs_no_resolver_unless_it_has_tls(tmp_path, setting, urls):
    config = prepare(
        tmp_path, f"registries: {{'a.localhost:7000': {{username: me, password_file: password, {setting}}}}}"
    )
    hosts = write_hosts(config, "w1", tmp_path)["a.localhost:7000"]
    assert [*hosts["host"], hosts["server"]] == secret_servers(config, tmp_path, "w1", "a.localhost:7000/app") == urls
    assert [login[0] for login in logins_for(config, tmp_path, "w1", "a.localhost:7000/app")] == urls


@pytest.mark.parametrize("node", ["w1", "w2"])
def test_wildcard_mirrors_skip_listed_registries_and_the_local_one(tmp_path, node):
    hosts = write_hosts(prepare(tmp_path, "registries: {'*': {mirrors: ['http://m']}, a.example: {}}"), node, tmp_path)
    is_mirrored = {name: "http://m" in settings["host"] for name, settings in hosts.items()}
    assert is_mirrored == {"_default": True, "a.example": False, "localhost:5000": False}
