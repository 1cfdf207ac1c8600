"""A cluster with every feature that writes files creates only declared paths, and starts from its snapshot.

The tests that back up and fork real containers check the paths of real nodes.
"""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.cluster import exits
from kubus.cluster.up.control_plane_user import DEFAULT_USER_ID
from tests.kubus.cluster.backup.snapshots import key_file
from tests.support.cluster import Cluster, undeclared_paths

pytestmark = pytest.mark.processes

ACTOR = """
import kubus

class Notes(kubus.Actor):
    async def start(self):
        (self.dir / "notes").write_text("mine")
"""
CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager, balancer]}
  w1: {roles: [kubelet], runtime: simulated, actors: {notes: "notes:Notes"}}
pools: {spare: {count: 1, node: {roles: [kubelet], runtime: simulated}}}
apiserver:
  port: 0
  processes: 2
  encryption_provider_config: PROJECT/keys.yaml
  audit: {policy: {apiVersion: audit.k8s.io/v1, kind: Policy, rules: [level: Metadata]}}
balancer: {port: 0}
state: {etcd: {port: 0}}
registries: {registry.example: {username: shop, password_file: PROJECT/password}}
manifests: [PROJECT/secret.yaml]
python_path: [PROJECT]
snapshots: {directory: PROJECT/snapshots, volumes: true}
"""
SECRET = "{apiVersion: v1, kind: Secret, metadata: {name: password}, stringData: {value: secret}}"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    for name, content in {"notes.py": ACTOR, "keys.yaml": key_file(), "password": "x", "secret.yaml": SECRET}.items():
        (tmp_path / name).write_text(content)
    cluster = Cluster(real=False, config=CONFIG.replace("PROJECT", str(tmp_path)))
    try:
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


@pytest.mark.timeout(300)
def test_every_path_is_declared_and_a_missing_key_stops_the_restored_cluster(cluster: Cluster, tmp_path: Path):
    cluster.up()
    assert os.geteuid() != 0 or str(DEFAULT_USER_ID) in cluster.kubus("status").stdout  # although keys.yaml is private
    cluster.kubus("time", "advance", "1m")
    secret = cluster.get("secret", "password")
    saved = cluster.kubus("snapshot", "trigger").stdout
    assert undeclared_paths(cluster.data_dir) == []
    for path in ("actors/notes@w1", "logs/audit.log", tmp_path / "keys.yaml", tmp_path / "secret.yaml", tmp_path):
        assert f"\n  {path}  (" in saved
    (file,) = map(str, (tmp_path / "snapshots").iterdir())
    assert "keys.yaml, which is not in the snapshot" in cluster.kubus("snapshot", "verify", file).stderr
    lost = json.loads(cluster.kubectl("create", "configmap", "lost", "-o", "json"))["metadata"]["resourceVersion"]

    cluster.purge()
    (tmp_path / "keys.yaml").unlink()
    cluster.kubus("snapshot", "restore", file)
    assert "keys.yaml does not exist" in cluster.kubus("up", "--detach", status=exits.BAD_CONFIG).stderr

    (tmp_path / "keys.yaml").write_text(key_file())
    cluster.up()
    assert cluster.get("secret", "password")["metadata"]["uid"] == secret["metadata"]["uid"]
    watch = f"/api/v1/configmaps?watch=1&timeoutSeconds=10&resourceVersion={lost}"
    assert json.loads(cluster.kubectl("get", "--raw", watch))["object"]["code"] == 410
    assert undeclared_paths(cluster.data_dir) == []
