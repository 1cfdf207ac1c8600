"""A custom actor runs as a user of its own, and can do only what RBAC allows. Its code is readable only by root."""

import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

import kubus
from kubus.bus import keys
from kubus.cluster.up.custom_users import DEFAULT_FIRST_USER_ID
from kubus.runtime.supervisor.datadir import lock_holder_pid
from kubus.testing.cluster import Cluster as PluginCluster
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.ports import own_ports

pytestmark = [
    pytest.mark.processes,
    pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="only root can change users"),
]

ACTOR = """
import os
from pathlib import Path

import kubus
from kubus.api.messages import ApiRequest
from kubus.bus import Client, ZmqTransport


class Probe(kubus.Actor):
    @kubus.method
    def identity(self) -> list:
        return [*os.getresuid(), *os.getresgid(), *os.getgroups()]

    @kubus.method
    def pid(self) -> int:
        return os.getpid()

    @kubus.method
    def readable(self, paths: list[str]) -> list[str]:
        return [path for path in paths if os.access(path, os.R_OK)]

    @kubus.method
    def writable(self, paths: list[str]) -> list[str]:
        return [path for path in paths if os.access(path, os.W_OK)]

    @kubus.method
    def count(self) -> int:
        with (self.dir / "calls").open("a") as file:
            file.write("x")
            return file.tell()

    @kubus.method
    def version(self) -> str:
        import helper

        return helper.VERSION

    @kubus.method
    async def relay(self, actor: str, method: str) -> object:
        try:
            return await self.call(actor, method)
        except kubus.BusError as error:
            return error.message

    @kubus.method
    async def list_secrets(self, sender: str, endpoint: str = "") -> object:
        client = Client(sender, ZmqTransport(self.setup.keyring))
        endpoint = endpoint or self.setup.directory.work("apiserver@m1")
        try:
            return (await client.request(endpoint, ApiRequest("GET", "/api/v1/secrets"), timeout_s=10)).status
        except kubus.BusError as error:
            return error.message
        finally:
            client.close()
"""
ACTORS = {"first": "probes.probe:Probe", "second": "probes.probe:Probe"}


def write_project(project: Path, **more) -> dict:
    (project / "probes").mkdir(mode=0o700)
    for name, text in {"probes/probe.py": ACTOR, "helper.py": "VERSION = 'one'", "probes/token": "secret"}.items():
        (project / name).write_text(text)
        (project / name).chmod(0o600)
    project.chmod(0o700)
    nodes = {
        "m1": {"roles": ["state", "apiserver", "controller-manager"]},
        "w1": {"roles": ["kubelet"], "runtime": "simulated", "actors": ACTORS},
    }
    return {"nodes": nodes, "python_path": [str(project)], "apiserver": {"port": 0}} | more


@pytest.fixture(scope="module")
def project(tmp_path_factory) -> Path:
    return tmp_path_factory.mktemp("project")


@pytest.fixture(scope="module")
def launched(project) -> Iterator[Cluster]:
    """The nodes have addresses, so the actors have bus keys."""
    config = write_project(project, apiserver={"port": own_ports()[0]})
    for node in config["nodes"].values():
        node |= {"address": "127.0.0.1", "bus_port": own_ports()[0]}
    made = Cluster(real=False, config=yaml.safe_dump(config))
    try:
        made.up()
        yield made
    finally:
        made.purge()
        made.forget()


@pytest.fixture
def cluster(launched) -> Iterator[kubus.Cluster]:
    with kubus.connect(launched.data_dir) as running:
        yield running


def test_each_role_has_its_own_user(cluster):
    assert cluster.call("first", "identity") == [DEFAULT_FIRST_USER_ID] * 6
    assert cluster.call("second", "identity") == [DEFAULT_FIRST_USER_ID + 1] * 6


def test_an_actor_has_no_resource_limits_of_its_own(cluster):
    def limits(pid):
        names = ("Max cpu time", "Max file size", "Max data size", "Max address space")
        rows = [row for row in Path(f"/proc/{pid}/limits").read_text().splitlines() if row.startswith(names)]
        assert len(rows) == len(names)
        return rows, Path(f"/proc/{pid}/cgroup").read_text()

    assert limits(cluster.call("first", "pid")) == limits(lock_holder_pid(cluster.data_dir))


def test_an_actor_reaches_no_files_of_the_cluster_but_its_own(cluster, project):
    cluster.call("second", "count")
    data = cluster.data_dir
    paths = [str(path) for top in (data, project) for path in top.rglob("*") if not path.is_dir()]
    assert {f"{data}/pki/ca.key", f"{data}/pki/bus/second@w1.key", f"{data}/run/apiserver@m1.work"} <= set(paths)
    own = (f"{data}/actors/first@w1/", f"{data}/run/u{DEFAULT_FIRST_USER_ID}/")
    readable = cluster.call("first", "readable", paths=paths)
    assert [path for path in readable if not path.startswith(own)] == []
    assert [Path(path).name for path in readable if path.endswith((".key", "token"))] == ["first@w1.key"]
    directories = [str(path) for path in (data, *data.rglob("*")) if path.is_dir()]
    writable = cluster.call("first", "writable", paths=paths + directories)
    assert [path for path in writable if not path.endswith((".work", ".control"))] == [f"{data}/actors/first@w1"]
    assert [path for path in writable if not f"{path}/".startswith(own)] == []


@pytest.mark.parametrize("over_tcp", [False, True])
def test_an_actor_has_only_its_own_identity_on_the_bus(cluster, over_tcp):
    config = yaml.safe_load((cluster.data_dir / "cluster.json").read_text())
    endpoint = f"tcp://127.0.0.1:{config['nodes']['m1']['bus_port'] + 2}/apiserver@m1" if over_tcp else ""
    assert cluster.call("first", "list_secrets", sender="first@w1", endpoint=endpoint) == 403
    for other in ("cli@m1", "supervisor", "controller-manager@m1", "second@w1"):
        assert f"may not send requests as {other}" in cluster.call(
            "first", "list_secrets", sender=other, endpoint=endpoint
        )


def test_rbac_grants_access(launched, cluster):
    launched.kubectl("create", "clusterrolebinding", "second", "--clusterrole=cluster-admin", "--user=kubus:second")
    assert cluster.call("second", "list_secrets", sender="second@w1") == 200


def test_an_actor_calls_what_its_role_may_call(cluster):
    def relay(actor: str, method: str):
        return cluster.call("first", "relay", {"actor": actor, "method": method})

    assert relay("second", "identity") == [DEFAULT_FIRST_USER_ID + 1] * 6
    assert relay("state", "control.health")["state"] == "serving"
    assert relay("supervisor", "supervisor.status")["actors"]
    for actor, method in (("state", "state.status"), ("supervisor", "supervisor.stop"), ("second", "control.stop")):
        assert relay(actor, method) == f"first@w1 may not call {method}"


def test_added_and_withdrawn_bus_keys_reach_the_actor(cluster):
    directory, copies = cluster.data_dir / "pki/bus", cluster.data_dir / f"run/u{DEFAULT_FIRST_USER_ID}/keys"
    keys.ensure_key_pair(directory, "kubelet@new")
    eventually(lambda: "kubelet@new" in keys.trusted_keys(copies), "the key is copied")
    assert not keys.has_secret_key(copies, "kubelet@new")
    keys.revoke_keys(directory, "kubelet@new")
    eventually(lambda: "kubelet@new" not in keys.trusted_keys(copies), "the copy is removed")


def test_a_restart_runs_the_current_code_and_reports_an_import_error(cluster, project):
    assert cluster.call("first", "version") == "one"
    (project / "helper.py").write_text("VERSION = 'two'")
    cluster.kill("first")
    eventually(lambda: cluster.call("first", "version", timeout_s=1) == "two", "the new code runs")
    (project / "probes/probe.py").write_text("import missing_module")
    cluster.kill("first")
    eventually(lambda: "missing_module" in cluster.status()["first@w1"].reason, "the status has the reason")


def test_the_pytest_plugin_confines_actors_of_a_private_project(tmp_path):
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(write_project(tmp_path, python_path=["."])))
    cluster = PluginCluster(real=False, config=tmp_path / "cluster.yaml", root=tmp_path)
    try:
        assert cluster.call("first", "identity") == [DEFAULT_FIRST_USER_ID] * 6
        assert cluster.call("first", "version") == "one"
    finally:
        cluster.end()


def test_an_actor_that_ran_as_root_keeps_its_files_under_another_user(tmp_path):
    cluster = Cluster(real=False, config=yaml.safe_dump(write_project(tmp_path, custom_actor_user=0)))

    def user_and_count(config: dict) -> tuple[int, int]:
        cluster.config.write_text(yaml.safe_dump(config))
        cluster.up()
        with kubus.connect(cluster.data_dir) as running:
            found = running.call("first", "identity")[0], running.call("first", "count")
        cluster.kubus("down")
        return found

    try:
        config = yaml.safe_load(cluster.config.read_text())
        assert user_and_count(config) == (0, 1)
        del config["custom_actor_user"]
        assert user_and_count(config) == (DEFAULT_FIRST_USER_ID, 2)
        assert user_and_count(config | {"custom_actor_user": 61000}) == (61000, 3)
    finally:
        cluster.purge()
        cluster.forget()
