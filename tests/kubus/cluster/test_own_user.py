"""Tests of the control-plane user's file access."""

import asyncio
import os
import pkgutil
import stat
import sys
from functools import partial
from unittest import mock

import msgspec
import pytest

from kubus.actors.apiserver.monitoring.audit.file import RotatingFile
from kubus.api.config import AccessConfig, ApiServerConfig, AuditConfig, ClusterConfig, NodeConfig
from kubus.api.machine.file_opener import named_file_fingerprint
from kubus.cluster.compose import compose
from kubus.cluster.keys.child_process import ChildProcess
from kubus.cluster.up import bringup, control_plane_user, custom_users
from kubus.cluster.up.bringup import StartupError
from kubus.runtime.clock import ManualClock
from kubus.runtime.config import ConfigError
from kubus.runtime.forkserver.drop_privileges import drop_privileges
from kubus.runtime.forkserver.messages import PrivilegeDropSpec
from kubus.runtime.linux import libc
from kubus.runtime.system.files import file_fingerprint
from kubus.runtime.user_files.files import read_bytes
from tests.simulated.faults.virtual_time import run

pytestmark = [
    pytest.mark.processes,
    pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="root alone has more users"),
]

USER = control_plane_user.DEFAULT_USER_ID


def config(**apiserver):
    nodes = {
        "m1": NodeConfig(["state", "apiserver"]),
        "w1": NodeConfig(["kubelet", "dns"], runtime="simulated"),
    }
    return ClusterConfig(nodes, apiserver=ApiServerConfig(**apiserver))


@pytest.fixture
def data_dir(tmp_path):
    """Provide a data directory that only root has used."""
    data = tmp_path / "data"
    for name in ("pki/bus", "actors/state@m1", "actors/kubelet@w1", "run", "logs", "nodes/w1"):
        (data / name).mkdir(parents=True, mode=0o700)
    for name in ("pki/ca.key", "pki/bus/state@m1.key", "actors/state@m1/0.log", "logs/audit-2026.log", "logs/m1.log"):
        (data / name).write_text("{}")
        (data / name).chmod(0o600)
    return data


def given(data_dir, cluster):
    privilege_drop = control_plane_user.privilege_drop_for(cluster, data_dir, data_dir / "run")
    return control_plane_user.grant_and_verify_access(privilege_drop, cluster, data_dir, data_dir / "run", ())


def test_root_owned_data_dir_is_handed_to_the_user(data_dir):
    (data_dir / "pki/link").symlink_to("/etc/hostname")
    assert given(data_dir, config(audit=AuditConfig())) == ""
    owners = {str(path.relative_to(data_dir)): path.lstat().st_uid for path in data_dir.rglob("*")}
    assert {path for path, owner in owners.items() if owner == USER} == {
        "pki", "pki/ca.key", "pki/bus", "pki/bus/state@m1.key", "pki/link", "logs/audit-2026.log",
        "actors/state@m1", "actors/state@m1/0.log", "actors/apiserver@m1", "actors/dns@w1",
    }  # fmt: skip
    assert os.stat("/etc/hostname").st_uid == 0
    modes = {name: (data_dir / name).stat().st_mode & 0o7777 for name in (".", "actors", "run", "logs", "nodes/w1")}
    assert modes == {".": 0o710, "actors": 0o710, "run": 0o1770, "logs": 0o1770, "nodes/w1": 0o700}


def test_keys_that_root_adds_later_are_handed_to_the_user(data_dir, tmp_path):
    """A hard link to another user's file keeps its owner."""
    given(data_dir, config())
    elsewhere = tmp_path / "shadow"
    elsewhere.write_text("root:x")
    (data_dir / "pki/shadow").hardlink_to(elsewhere)
    (data_dir / "pki/tokens.csv").write_text("")
    privilege_drop = PrivilegeDropSpec(USER)

    async def look() -> None:
        async with asyncio.timeout(control_plane_user.POLL_INTERVAL_S * 1.5):
            await control_plane_user.maintain_key_ownership(privilege_drop, config(), data_dir)

    with pytest.raises(TimeoutError):
        run(look())
    assert (data_dir / "pki/tokens.csv").stat().st_uid == USER
    assert elsewhere.stat().st_uid == 0


def authorization_config(directory, key) -> ClusterConfig:
    """Return a config that names `key` through two documents in `directory`."""
    (directory / "kubeconfig.yaml").write_text(f"users: [user: {{client-key: {key}}}]\n")
    webhook = f"{{connectionInfo: {{kubeConfigFile: {directory}/kubeconfig.yaml}}}}"
    (directory / "policy.yaml").write_text(f"authorizers: [webhook: {webhook}]\n")
    return config(authorization=AccessConfig(config_file=str(directory / "policy.yaml")))


def start(data_dir, cluster):
    """Return the privileges that `kubus up` chooses. It must not report a fallback to root."""
    options = mock.Mock(config=cluster, here=())
    return bringup._prepare_control_plane_user(options, data_dir, data_dir / "run", pytest.fail)


def run_as_api_server(data_dir, cluster, work) -> None:
    restraint = start(data_dir, cluster)
    setup = {"name": "apiserver@m1", "role": "apiserver", "data_dir": str(data_dir)}
    setup["settings"] = {"cluster": msgspec.to_builtins(cluster)}
    prepare = partial(pkgutil.resolve_name(restraint.prepare), setup, restraint.user)
    ChildProcess([prepare, partial(drop_privileges, restraint), work]).wait()


def test_root_opens_only_the_private_files_that_the_config_names(data_dir, tmp_path):
    key, other = tmp_path / "webhook.key", tmp_path / "other.key"
    for path in (key, other):
        path.write_text(path.name)
        path.chmod(0o600)
    fingerprint = file_fingerprint(key)

    def work() -> None:
        assert os.geteuid() == USER and read_bytes(key) == b"webhook.key"
        assert named_file_fingerprint(key) == fingerprint  # so that a replaced file is reloaded
        with pytest.raises((PermissionError, FileNotFoundError)):
            read_bytes(other)

    run_as_api_server(data_dir, authorization_config(tmp_path, key), work)
    assert (key.stat().st_uid, key.stat().st_mode & 0o777) == (0, 0o600)


def test_private_file_that_a_document_of_the_user_names_is_an_error(data_dir, tmp_path):
    """The user could otherwise name any file in that document."""
    (tmp_path / "webhook.key").touch(0o600)
    with pytest.raises(StartupError, match="webhook.key is not readable. Give that user access"):
        start(data_dir, authorization_config(data_dir, tmp_path / "webhook.key"))


def test_private_socket_is_an_error(data_dir, tmp_path):
    os.mknod(tmp_path / "kms.sock", stat.S_IFSOCK | 0o600)
    (tmp_path / "keys.yaml").write_text(f"resources: [providers: [kms: {{endpoint: 'unix://{tmp_path}/kms.sock'}}]]")
    with pytest.raises(StartupError, match="kms.sock is not readable. Give that user access"):
        start(data_dir, config(encryption_provider_config=str(tmp_path / "keys.yaml")))


def test_control_plane_runs_as_root_on_a_machine_that_cannot_switch_users(data_dir, monkeypatch):
    monkeypatch.setattr(control_plane_user, "drop_privileges", mock.Mock(side_effect=OSError("no other users")))
    notes, options = [], mock.Mock(config=config(), here=())
    assert bringup._prepare_control_plane_user(options, data_dir, data_dir / "run", notes.append) is None
    assert notes == [f"the control plane runs as root because it cannot run as user {USER}: no other users"]


def start_with_library(data_dir, library, monkeypatch, *, has_namespaces=True):
    """Return what the start decides for the control plane and for a custom actor, each as a function."""
    monkeypatch.setattr(msgspec, "__file__", str(library))
    monkeypatch.setattr(sys, "prefix", str(library.parents[1]))
    monkeypatch.syspath_prepend(library.parent)
    if not has_namespaces:
        monkeypatch.setattr(libc, "unshare_mounts", mock.Mock(side_effect=PermissionError("no CAP_SYS_ADMIN")))
    cluster = ClusterConfig({"m1": NodeConfig(["state", "apiserver"], actors={"greeter": "greeter:Greeter"})})
    places = data_dir, data_dir / "run", pytest.fail
    return {
        "control_plane_user": lambda: bringup._prepare_control_plane_user(mock.Mock(config=cluster, here=()), *places),
        "custom_actor_user": lambda: custom_users.prepare_custom_users(cluster, *places),
    }


@pytest.fixture
def library(tmp_path):
    """A file in a private environment, inside pytest's private directory."""
    (tmp_path / "environment").mkdir(mode=0o700)
    (tmp_path / "environment/packages").mkdir(mode=0o755)
    (tmp_path / "environment/packages/library.py").touch(mode=0o644)
    return tmp_path / "environment/packages/library.py"


def test_actors_are_confined_if_python_is_in_private_directories(data_dir, library, monkeypatch):
    decide = start_with_library(data_dir, library, monkeypatch)
    assert decide["control_plane_user"]().user == USER
    assert decide["custom_actor_user"]() == {"greeter": custom_users.DEFAULT_FIRST_USER_ID}


@pytest.mark.parametrize(("mode", "has_namespaces"), [(0o600, True), (0o644, False)])
@pytest.mark.parametrize("key", ["control_plane_user", "custom_actor_user"])
def test_an_unreadable_python_is_an_error(data_dir, library, monkeypatch, key, mode, has_namespaces):
    library.chmod(mode)
    with pytest.raises(ConfigError, match=f"cannot read Python.*below /opt, or set `{key}: 0`"):
        start_with_library(data_dir, library, monkeypatch, has_namespaces=has_namespaces)[key]()


def test_audit_log_rotates_in_a_private_directory(data_dir, tmp_path):
    def work() -> None:
        for name in ("audit.log", "audit.log", "audit.2.log"):
            RotatingFile(tmp_path / name, ManualClock(), max_bytes=3, max_backups=1, max_age_days=0).write(b"ab\n")
        with pytest.raises(PermissionError):
            RotatingFile(tmp_path / "other", ManualClock(), max_bytes=0, max_backups=0, max_age_days=0).write(b"a")

    run_as_api_server(data_dir, config(audit=AuditConfig(log_file=str(tmp_path / "audit.log"))), work)
    assert [path.read_text() for path in tmp_path.glob("audit*.log")] == ["ab\n"] * 3


def test_unprivileged_roles_drop_privileges(tmp_path):
    cluster = config(port=443)
    specs = compose(cluster, tmp_path, tmp_path, privilege_drop=PrivilegeDropSpec(7)).specs
    found = {spec.name: spec.launch.restraint for spec in specs}
    assert found == {
        "state@m1": PrivilegeDropSpec(7),
        "apiserver@m1": PrivilegeDropSpec(7, low_ports=True),
        "dns@w1": PrivilegeDropSpec(7, low_ports=True),
        "kubelet@w1": None,
    }


def test_control_plane_runs_as_root_if_configured(tmp_path):
    cluster = msgspec.structs.replace(config(), control_plane_user=0)
    assert control_plane_user.privilege_drop_for(cluster, tmp_path, tmp_path) is None
    assert (
        control_plane_user.privilege_drop_for(
            msgspec.structs.replace(cluster, control_plane_user=9), tmp_path, tmp_path
        ).user
        == 9
    )
